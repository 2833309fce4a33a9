//! The node's audit log. The engine defines the log's events, and the log's head (its length and last hash) is stored
//! in a file outside the database.

pub mod head;
pub mod notification_kinds;
pub mod verifier;

pub use tributary_engine::audit::*;

tokio::task_local! {
    /// The person for whom the current task works, if that is not the account that runs the process.
    static ACTOR: String;
}

/// Runs `work` on behalf of `actor`. The desk serves several data stewards under one operating system account, and the
/// audit log must name the steward.
pub async fn act_as<T>(actor: String, work: impl Future<Output = T>) -> T {
    ACTOR.scope(actor, work).await
}

/// Describes who is acting, for audit events: the actor of [`act_as`], or else the account that runs the process.
pub fn describe_account() -> String {
    ACTOR.try_with(Clone::clone).unwrap_or_else(|_| tributary_process::describe_account())
}
