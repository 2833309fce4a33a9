//! The node's audit log. The engine defines the log's events, and the log's head (its length and last hash) is stored
//! in a file outside the database.

pub mod head;
pub mod notification_kinds;
pub mod verifier;

pub use tributary_engine::audit::*;
pub use tributary_process::describe_account;
