//! The types shared by all requests: its session and visitor, the access table, and the types of responses and errors.

pub mod access;
pub(crate) mod page_content;
pub(crate) mod sessions;
pub(crate) mod trouble;
pub(crate) mod turns;
pub(crate) mod upload;
pub(crate) mod visitor;
