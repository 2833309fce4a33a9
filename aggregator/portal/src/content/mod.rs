//! The data that pages show and the forms that they accept. The HTML layout is in `pages`.

pub(crate) mod answers;
pub(crate) mod charts;
pub(crate) mod headline;
pub(crate) mod job_log_cache;
pub(crate) mod job_metrics;
pub(crate) mod operations;
pub(crate) mod overview;
pub(crate) mod query_form;
pub(crate) mod study_form;
pub(crate) mod training;
