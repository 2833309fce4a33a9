//! Commands that enrol agencies, give people roles, and sign them in.

pub(crate) mod invite;
pub(crate) mod node;
pub(crate) mod notifications;
pub(crate) mod portal;
pub(crate) mod role;
