//! Runs a long pass at the lowest processor priority, so that it yields to queries and rounds.
//!
//! A thread cannot raise its priority again, so the work gets its own. It must hold no lock for which a job waits.

use std::time::Duration;

/// Returns the result of `work`, and for how long it was waiting rather than computing.
#[cfg(target_os = "linux")]
pub(super) fn run_at_lowest<T: Send>(work: impl Fn() -> T + Sync) -> (T, Duration) {
    use rustix::time::{ClockId, clock_gettime};

    /// The nice value with the lowest priority.
    const LOWEST: i32 = 19;

    let lower_and_work = || {
        let start = std::time::Instant::now();
        // On Linux, this affects only the calling thread and those that it starts.
        if let Err(error) = rustix::process::setpriority_process(None, LOWEST) {
            tracing::debug!("cannot lower the priority of a dataset's check: {error}");
        }
        let result = work();
        let busy = Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default();
        (result, start.elapsed().saturating_sub(busy))
    };
    std::thread::scope(|scope| {
        let builder = std::thread::Builder::new().name("check-rows".into());
        match builder.spawn_scoped(scope, lower_and_work) {
            Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            Err(_) => (work(), Duration::ZERO),
        }
    })
}

/// Runs `work` as usual, because a nice value applies to the whole process on other systems.
#[cfg(not(target_os = "linux"))]
pub(super) fn run_at_lowest<T>(work: impl Fn() -> T) -> (T, Duration) {
    (work(), Duration::ZERO)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn only_the_work_gets_the_lowest_priority() {
        let priority = || rustix::process::getpriority_process(None).unwrap();
        let before = priority();
        assert_eq!(run_at_lowest(priority).0, 19);
        assert_eq!(priority(), before);
    }
}
