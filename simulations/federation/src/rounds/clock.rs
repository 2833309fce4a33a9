//! Virtual time, which advances only on frame exchanges and explicit waits, so that a run does not depend on the
//! machine's speed.

use tributary_coordinator as round;
use tributary_engine::engine;
use tributary_value::calendar::format_utc;

/// When every simulation begins: 2026-01-01T00:00:00Z.
const START: i64 = 1_767_225_600;

/// Duration of one exchange of frames, in milliseconds.
const EXCHANGE_MILLIS: u64 = 10;

/// The simulation's clock.
#[derive(Debug, Clone, Copy, Default)]
pub struct VirtualClock {
    millis: u64,
}

impl VirtualClock {
    /// Advances the clock by one exchange of frames.
    pub fn exchange(&mut self) {
        self.millis += EXCHANGE_MILLIS;
    }

    /// Advances the clock by `millis`.
    pub fn wait(&mut self, millis: u64) {
        self.millis += millis;
    }

    /// Returns the current time in the coordinator's representation.
    pub fn coordinator(&self) -> round::Now {
        round::Now { millis: self.millis, unix: self.unix() }
    }

    /// Returns the current time in the node engine's representation.
    pub fn node(&self) -> engine::Now {
        engine::Now(format_utc(self.unix()))
    }

    fn unix(&self) -> i64 {
        START.saturating_add((self.millis / 1000) as i64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_exchange_advances_the_clock() {
        let mut clock = VirtualClock::default();
        assert_eq!(clock.node().0, "2026-01-01T00:00:00Z");
        (0..250).for_each(|_| clock.exchange());
        assert_eq!(clock.node().0, "2026-01-01T00:00:02Z");
        assert_eq!(clock.coordinator(), round::Now { millis: 2500, unix: START + 2 });
    }
}
