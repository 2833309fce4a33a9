//! The page handlers, one file per page. The gate has identified and authorised the visitor before a handler runs.

pub mod catalogue;
pub mod dataset;
pub mod enter;
mod fields;
pub mod home;
pub mod jobs;
mod news;
pub mod notifications;
pub mod operations;
pub mod projects;
pub mod questions;
pub mod studies;
pub mod training;
