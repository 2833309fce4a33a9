//! Rate limiting of log lines, so that a flood of bad connections or an unavailable server cannot fill the disk.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Allows a fixed number of log lines per time window.
#[derive(Debug)]
pub struct LogThrottle {
    lines: u64,
    window: Duration,
    /// The start of the current window, and the number of lines in it, including suppressed ones.
    current_window: Mutex<Option<(Instant, u64)>>,
}

impl LogThrottle {
    /// Creates a throttle that allows `lines` log lines per `window`. The first window begins with the first line.
    pub fn new(lines: u64, window: Duration) -> Self {
        Self { lines, window, current_window: Mutex::default() }
    }

    /// Returns `None` if the line must be suppressed. For the first line of a window, returns the number of lines
    /// suppressed in the previous window, and for every other admitted line `Some(0)`.
    pub fn admit_line(&self, now: Instant) -> Option<u64> {
        let mut current_window = self.current_window.lock().unwrap_or_else(PoisonError::into_inner);
        let (since, count) = current_window.get_or_insert((now, 0));
        let mut suppressed = 0;
        if now.saturating_duration_since(*since) >= self.window {
            suppressed = count.saturating_sub(self.lines);
            (*since, *count) = (now, 0);
        }
        *count += 1;
        (*count <= self.lines).then_some(suppressed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LINES: u64 = 20;
    const WINDOW: Duration = Duration::from_secs(10);

    #[test]
    fn excess_log_lines_are_suppressed_and_counted() {
        let log_throttle = LogThrottle::new(LINES, WINDOW);
        let start = Instant::now();
        let admitted = (0..1000).filter(|_| log_throttle.admit_line(start).is_some()).count();
        assert_eq!(admitted as u64, LINES);
        assert_eq!(log_throttle.admit_line(start + WINDOW), Some(1000 - LINES));
        assert_eq!(
            log_throttle.admit_line(start + WINDOW),
            Some(0),
            "suppressed lines are reported only once"
        );
    }
}
