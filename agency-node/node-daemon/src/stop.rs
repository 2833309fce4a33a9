//! Graceful shutdown. A running round attempt may finish first, then the session closes, and if these two steps take
//! too long, the process exits without completing them.
//!
//! No state is lost even if the process exits early, because state is persisted before anything that depends on it is
//! sent. Stopping during training is no worse than a power cut. This module handles only signals and time, not the
//! session or the engine.

use std::time::Duration;

use tokio::sync::watch;
use tributary_daemon::process::StopSignals;

/// Time from `Stop::Now` until the process exits, even if a computation is still running.
const EXIT_GRACE_PERIOD: Duration = Duration::from_secs(5);

/// How urgently this node is to stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Stop {
    /// Keep running.
    No,
    /// Stop as soon as the running round attempt has finished.
    Drain,
    /// Stop immediately.
    Now,
}

/// Tells the daemon how urgently it is to stop.
pub type ShutdownSignal = watch::Receiver<Stop>;

/// Translates SIGTERM and Ctrl-C into [`Stop`]. The first signal sets [`Stop::Drain`]. A second signal, or the expiry
/// of the `drain` timeout, sets [`Stop::Now`].
///
/// # Errors
/// Fails if the signal handlers cannot be installed.
pub fn on_signals(drain: Duration) -> anyhow::Result<ShutdownSignal> {
    let (sender, stopping) = watch::channel(Stop::No);
    let mut signals = StopSignals::listen()?;
    tokio::spawn(async move {
        signals.next().await;
        sender.send_replace(Stop::Drain);
        tokio::select! {
            () = tokio::time::sleep(drain) => {}
            () = signals.next() => {}
        }
        sender.send_replace(Stop::Now);
        tokio::time::sleep(EXIT_GRACE_PERIOD).await;
        tracing::warn!(
            "a computation was interrupted; the node's state is durable, but the attempt is lost"
        );
        std::process::exit(0);
    });
    Ok(stopping)
}

/// Waits until this node is asked to stop, either immediately or after the running attempt.
pub async fn stop_requested(stopping: &mut ShutdownSignal) {
    // A dropped sender also means that the process is exiting.
    let _ = stopping.wait_for(|stop| *stop >= Stop::Drain).await;
}

/// Returns once this node is to stop at once.
pub async fn immediate_stop_requested(stopping: &mut ShutdownSignal) {
    let _ = stopping.wait_for(|stop| *stop == Stop::Now).await;
}
