//! Runs the engine's slow work on other threads, and wakes the session when it has ended.

use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::time::Duration;

use tokio::sync::Notify;

use crate::engine::Spawner;

/// How long the engine waits for work before it turns to other frames. Most work ends sooner, and needs no second pass.
const PATIENCE: Duration = Duration::from_millis(100);

/// Returns a spawner that notifies `has_ended` of work that outlasts the engine's patience.
pub(super) fn spawner(has_ended: Arc<Notify>) -> Spawner {
    Box::new(move |work| {
        // Without a buffer, sending succeeds only if the engine is still waiting.
        let ((sender, receiver), has_ended) = (sync_channel(0), has_ended.clone());
        let thread = std::thread::Builder::new().name("load".into()).spawn(move || {
            work();
            if sender.send(()).is_err() {
                has_ended.notify_one();
            }
        });
        match thread {
            Ok(_) => _ = receiver.recv_timeout(PATIENCE),
            Err(error) => tracing::error!("cannot start a thread to read a dataset: {error}"),
        }
    })
}
