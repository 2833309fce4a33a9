//! The catalogue and SQL queries with real daemons.

mod analyses;
mod asking;
mod catalogue;
mod postgres;
mod questions;
mod questions_during_training;
