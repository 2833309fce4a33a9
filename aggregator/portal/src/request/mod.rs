//! The types shared by all requests: its session and visitor, the access table, and the types of responses and errors.

pub mod access;
pub(crate) mod error;
pub(crate) mod page_content;
pub(crate) mod sessions;
pub(crate) mod throttle;
pub(crate) mod upload;
pub(crate) mod visitor;
