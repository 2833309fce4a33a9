//! The page handlers, one file per page. The gate has identified and authorised the visitor before a handler runs.

pub mod catalogue;
pub mod dataset;
mod fields;
pub mod home;
mod home_items;
pub mod jobs;
pub mod notifications;
pub mod operations;
pub mod projects;
pub mod questions;
pub mod session_links;
pub mod studies;
pub mod training;
