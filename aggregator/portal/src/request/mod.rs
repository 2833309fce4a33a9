//! The types shared by all requests: sessions, visitors, access rules, responses and errors.

pub mod access;
pub(crate) mod error;
pub(crate) mod field_labels;
pub(crate) mod page_content;
pub(crate) mod sessions;
pub(crate) mod throttle;
pub(crate) mod upload;
pub(crate) mod visitor;
