//! Keeps the summaries of the started training jobs, for the metrics and for the agencies that ask for them.
//!
//! It reads the store and not the jobs' tasks, so it also knows the jobs of other processes and those that have no task.
//! The load on the store does not depend on how many agencies ask.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;
use tributary_control_plane::jobs::queue;
use tributary_control_plane::view::View;
use tributary_store::Store;
use tributary_wire::summary::JobProgress;

use crate::metrics::Metrics;

/// Interval between two readings of the store.
const INTERVAL: Duration = Duration::from_secs(1);

/// The started training jobs, each with its agencies.
pub(crate) type Board = Vec<(JobProgress, Vec<String>)>;

/// Keeps the board and the metrics up to date until the future is dropped.
pub(crate) async fn run(
    store: Store,
    metrics: Arc<Metrics>,
    board: watch::Sender<Board>,
) -> Infallible {
    loop {
        // No summary is better than an outdated one. Other tasks report an outage of the store.
        let started = queue::started_training(&View::unrestricted(&store)).await;
        let jobs = started.unwrap_or_default().into_iter().map(|(status, agencies)| {
            let summary = status.summary();
            (
                JobProgress { id: status.id, hash: status.hash.unwrap_or_default(), summary },
                agencies,
            )
        });
        let jobs: Board = jobs.collect();
        let summaries: Vec<_> = jobs.iter().map(|(job, _)| job.clone().sanitised()).collect();
        metrics.status.set(&summaries);
        board.send_replace(jobs);
        tokio::time::sleep(INTERVAL).await;
    }
}
