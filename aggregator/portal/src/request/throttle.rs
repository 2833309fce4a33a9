//! Runs CPU-intensive page work on blocking threads with limited concurrency, so that it leaves CPU time for the secure
//! aggregation rounds, which run in the same process.

use tokio::runtime::Handle;
use tokio::sync::Semaphore;

use super::page_content::ErrorPage;

/// Limits the number of pages computed at once.
static PERMITS: Semaphore = Semaphore::const_new(2);

/// Runs `work` once a permit is free. Once started, `work` runs to completion and holds the permit even if the HTTP
/// request is cancelled.
///
/// # Errors
/// If the work panics.
pub async fn run_throttled<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Result<T, ErrorPage> {
    let permit = PERMITS.acquire().await;
    let runtime = Handle::current();
    let done = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        runtime.block_on(work)
    });
    done.await.map_err(|error| ErrorPage::internal(&error))
}
