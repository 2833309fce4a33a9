//! The page handlers, one file per page. The access control middleware has identified and authorised the user before a
//! handler runs.

pub mod catalogue;
pub mod dataset;
pub(crate) mod fields;
pub mod home;
mod home_items;
pub mod jobs;
pub mod models;
pub mod notifications;
pub mod operations;
pub mod projects;
pub mod queries;
pub mod session_links;
pub mod studies;
pub mod training;
