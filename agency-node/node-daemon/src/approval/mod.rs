//! What data stewards need to approve a job or study: summaries, signing keys and the hook that notifies them of a
//! request.

pub mod briefs;
pub(crate) mod hook;
pub mod steward_key;
