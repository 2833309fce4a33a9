//! The private keys of a daemon: one signs protocol messages, and the other signs released models.

pub mod release_key;
pub mod signing_key;
