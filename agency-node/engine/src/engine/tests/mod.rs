//! Tests of what the engine refuses, persists and keeps private when the aggregator misbehaves.

mod attempts;
mod consent;
mod fairness;
mod held_out;
mod interruptions;
mod keys;
mod loading;
mod neighbours;
mod offers;
mod personal;
mod precedence;
mod projects;
mod queries;
mod queries_during_training;
mod round_time;
mod scaffold;
mod several_jobs;
mod start;
mod stopping;
mod studies;
mod sums;
