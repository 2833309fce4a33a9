//! The documentation: its commands run, its links resolve, and its generated pages are current.

mod configuration;
mod descriptive;
pub(crate) mod documents;
mod earlier_releases;
mod guide;
mod maintenance;
mod production;
pub mod readme;
mod recipes;
mod regression;
mod run_for_real;
mod second_year;
mod shared_options;
mod sql;
mod synthetic;
mod tasks;
mod use_a_model;
