//! Implements `--wait` for the `tributary node study` commands: waits until the daemon has stored a request.

use anyhow::ensure;
use tributary_arguments::Wait;
use tributary_daemon::waiting::{Progress, wait_until};

use super::{RequestStatus, list_requests};
use crate::commands::support::context::{CommandContext, MIN_HASH_PREFIX, matching_requests};
use crate::commands::support::names::is_identifier;
use crate::data_dir::DataDir;

/// With `--wait`, waits until some request awaits a data steward's decision.
pub(super) async fn await_any(dir: &DataDir, wait: Wait) -> anyhow::Result<()> {
    wait_until(wait, async || {
        let requests = list_requests(&CommandContext::load_quietly(dir).await?, false).await?;
        Ok(if requests.iter().any(RequestStatus::is_pending) {
            Progress::Done
        } else {
            Progress::Pending("no request awaits a decision".to_owned())
        })
    })
    .await
}

/// With `--wait`, waits until this node knows a job with the identifier `name`, or a job, study or project whose hash
/// begins with it.
pub(super) async fn await_request(dir: &DataDir, name: &str, wait: Wait) -> anyhow::Result<()> {
    let is_hash = name.len() >= MIN_HASH_PREFIX
        && name.bytes().all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f'));
    wait_until(wait, async || {
        ensure!(
            is_hash || is_identifier(name),
            "{name:?} is not a hash or a job's identifier: give the identifier, or at least {MIN_HASH_PREFIX} of the \
             hexadecimal digits, that `tributary node study list` shows"
        );
        let context = CommandContext::load_quietly(dir).await?;
        let requests = list_requests(&context, true).await?;
        let is_known = requests.iter().any(|request| request.hash.starts_with(name))
            || !matching_requests(&context.storage, name).await?.is_empty();
        Ok(if is_known {
            Progress::Done
        } else {
            Progress::Pending(format!("no request {name} has reached this node"))
        })
    })
    .await
}
