//! Commands that enrol agencies, give users roles, and sign users in.

pub(crate) mod codebook;
pub(crate) mod invite;
pub(crate) mod node;
pub(crate) mod notifications;
pub(crate) mod portal;
pub(crate) mod role;
