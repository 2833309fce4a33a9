//! The node's audit log. The engine defines its events, and its head is stored in a separate file.

pub mod head;
pub mod notification_kinds;

pub use tributary_engine::audit::*;
pub use tributary_process::describe_account;
