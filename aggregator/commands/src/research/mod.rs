//! Commands for datasets, studies, projects, queries, jobs and models.

mod agencies;
pub(crate) mod catalogue;
pub(crate) mod command;
mod continue_job;
pub(crate) mod evaluate;
pub(crate) mod fairness;
pub(crate) mod first_job;
pub(crate) mod job;
pub(crate) mod lineage;
pub(crate) mod model;
pub(crate) mod project;
pub(crate) mod query;
pub(crate) mod study;
mod study_options;
pub(crate) mod submit;
mod waiting;
