//! The pages, one file each. Who looks at one is known from the gate, which lets nobody through for whom it is not.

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
