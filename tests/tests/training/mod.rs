//! Training jobs with real daemons.

mod continuation;
mod cut_answers;
mod dates;
mod delivery;
mod demo;
mod end_to_end;
mod evaluate;
pub(crate) mod first_job;
mod latency;
mod limits;
pub(crate) mod network;
mod one_approval;
mod queue;
mod row_account;
pub(crate) mod same_draft;
mod stages;
mod tensor_file;
mod throughput;
mod trainer;
mod tuning;
