//! The pages, one file each. Who looks at one is known from the gate, which lets nobody through for whom it is not.

pub mod answer;
pub mod ask;
pub mod cancel;
pub mod catalogue;
pub mod close;
pub mod dataset;
mod drawn;
pub mod enter;
mod fields;
pub mod home;
pub mod job;
pub mod jobs;
pub mod model;
mod news;
mod offer;
mod progress;
pub mod projects;
mod question;
pub mod repeated;
pub mod request;
pub mod studies;
pub mod study;
