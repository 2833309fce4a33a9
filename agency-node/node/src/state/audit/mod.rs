//! The node's audit log. The engine defines the log's events, and the log's head is stored in a separate file.

pub mod head;
pub mod notification_kinds;

pub use tributary_engine::audit::*;
pub use tributary_process::describe_account;
