//! Reports from a trainer process that its call advances, each of which restarts the caller's timeout.
//!
//! The computing threads send the reports themselves, so a trainer that hangs sends none. A report has no content, and
//! goes only to the process that started the trainer. This module is independent of the tensor library.

use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use super::call::Answer;
use super::frame;

/// The shortest time between two reports.
const MIN_INTERVAL: Duration = Duration::from_millis(250);

/// The caller of the running call. A trainer process answers one call at a time.
static CALLER: Mutex<Option<Caller>> = Mutex::new(None);

struct Caller {
    stream: Arc<UnixStream>,
    next_report: Instant,
}

/// Tells the caller that a pass over further rows begins. The caller accepts one report per row. Outside a call of the
/// trainer protocol, this does nothing.
pub fn report_progress() {
    let now = Instant::now();
    if let Some(caller) = lock_caller().as_mut().filter(|caller| now >= caller.next_report) {
        caller.next_report = now + MIN_INTERVAL;
        // If the caller has gone, writing the answer fails too.
        let _ = frame::write(&mut &*caller.stream, &Answer::Progress, &[]);
    }
}

/// Runs `work`, and sends its reports to `stream`. No report is written after this function has returned.
pub(super) fn with_reports<T>(stream: &Arc<UnixStream>, work: impl FnOnce() -> T) -> T {
    *lock_caller() = Some(Caller { stream: stream.clone(), next_report: Instant::now() });
    let result = work();
    *lock_caller() = None;
    result
}

fn lock_caller() -> MutexGuard<'static, Option<Caller>> {
    CALLER.lock().unwrap_or_else(PoisonError::into_inner)
}
