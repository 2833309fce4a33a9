//! Runs CPU-intensive page work on blocking threads with limited concurrency, because rounds run in the same process.

use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::page_content::Problem;

/// Limits the number of pages computed at once.
static TURNS: Semaphore = Semaphore::const_new(2);

/// Runs `work` once a permit is free. It runs to completion and holds the permit even if the request is cancelled.
///
/// # Errors
/// If the work panics.
pub async fn in_turn<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, Problem> {
    let turn = TURNS.acquire().await;
    let runtime = Handle::current();
    let done = tokio::task::spawn_blocking(move || {
        let _turn = turn;
        runtime.block_on(work)
    });
    done.await.map_err(|error| Problem::broken(&error))
}
