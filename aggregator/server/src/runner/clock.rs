//! A job's clock. It pauses while the aggregator is stalled, for example by a full disk, so that the stall does not
//! count against the deadlines that the aggregator sets for agencies.

use std::time::{Duration, Instant};

use tributary_coordinator::Now;

/// Each wait for the hub's next command advances the clock by at most this much. The hub, which routes the agencies'
/// messages to jobs, ticks five times a second, so a longer gap is the hub's delay and not an agency's.
const MAX_IDLE_TIME: Duration = Duration::from_secs(1);

/// The elapsed time of a job, starting at 0.
#[derive(Debug, Default)]
pub(super) struct Clock {
    /// The time counted up to `updated_at`.
    counted: Duration,
    /// When the clock was last updated.
    updated_at: Option<Instant>,
}

impl Clock {
    pub(super) fn now(&mut self) -> Now {
        self.advance(Duration::MAX);
        Now { millis: self.counted.as_millis() as u64, unix: tributary_control_plane::unix_now() }
    }

    /// Marks the start of a wait for the hub or the store.
    pub(super) fn begin_wait(&mut self) {
        self.advance(Duration::MAX);
    }

    /// Marks the arrival of a command from the hub.
    pub(super) fn wake(&mut self) {
        self.advance(MAX_IDLE_TIME);
    }

    /// Marks the end of a wait for the store. That wait does not advance the clock.
    pub(super) fn end_store_wait(&mut self) {
        self.advance(Duration::ZERO);
    }

    #[cfg(test)]
    pub(super) fn skip(&mut self, time: Duration) {
        self.counted += time;
    }

    /// Adds the time since the last update, up to `limit`.
    fn advance(&mut self, limit: Duration) {
        let now = Instant::now();
        let elapsed = self.updated_at.replace(now).map_or(Duration::ZERO, |since| now - since);
        self.counted += elapsed.min(limit);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_counts_computation_caps_hub_waits_and_ignores_store_waits() {
        let after_a_minute = |update: fn(&mut Clock)| {
            let since = Instant::now().checked_sub(Duration::from_secs(60));
            let mut clock = Clock { counted: Duration::ZERO, updated_at: since };
            update(&mut clock);
            clock.counted.as_secs()
        };
        assert!(after_a_minute(Clock::begin_wait) >= 60);
        assert_eq!(after_a_minute(Clock::wake), 1);
        assert_eq!(after_a_minute(Clock::end_store_wait), 0);
    }
}
