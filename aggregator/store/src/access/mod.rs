//! Authentication data: members, certificates, single sign-on accounts and portal sessions.

pub mod accounts;
pub mod codes;
pub mod details;
pub(crate) mod identity;
pub mod links;
pub(crate) mod members;
pub mod revoked_members;
pub mod sessions;
#[cfg(test)]
pub(crate) mod sign_in_tests;
