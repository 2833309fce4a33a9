//! The catalogue and SQL queries with real daemons.

mod against_duckdb;
mod analyses;
mod at_agencies;
mod catalogue;
mod postgres;
mod queries_during_training;
mod rehearsal;
