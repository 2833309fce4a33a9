//! The node's monotonic time: the system clock, but never earlier than the latest time observed. Expired approvals
//! therefore stay expired if the clock is set back.
//!
//! The latest time is stored in the database. A node cannot detect an expiry if the node was down when the approval
//! expired and the system clock was set back before the restart; see the threat model.

use time::format_description::well_known::Rfc3339;
use time::{Duration, OffsetDateTime};

use crate::engine::Now;

/// How far the node's time must advance before it is written to the database again.
const STORE_AFTER: Duration = Duration::seconds(30);

/// The node's administrator is warned if the system clock is more than this far behind the latest observed time.
const WARNING_THRESHOLD: Duration = Duration::minutes(5);

/// A clock that never goes backwards.
#[derive(Debug, Clone)]
pub struct Clock {
    latest: OffsetDateTime,
    stored: Option<OffsetDateTime>,
}

impl Clock {
    /// Creates a clock from the latest stored time.
    pub fn new(stored: Option<&str>) -> Self {
        let stored = stored.and_then(|text| OffsetDateTime::parse(text, &Rfc3339).ok());
        let latest = stored.unwrap_or(OffsetDateTime::UNIX_EPOCH);
        Self { latest, stored }
    }

    /// Returns the node's current time.
    pub fn now(&mut self) -> Now {
        self.at(OffsetDateTime::now_utc())
    }

    /// Returns the node's time for the system time `system`.
    pub fn at(&mut self, system: OffsetDateTime) -> Now {
        let system = system.replace_nanosecond(0).unwrap_or(system);
        self.latest = self.latest.max(system);
        Now(self.latest.format(&Rfc3339).unwrap_or_default())
    }

    /// Returns the time to persist, if it has advanced by at least `STORE_AFTER` since it was last stored.
    pub fn to_store(&mut self) -> Option<String> {
        if self.stored.is_some_and(|stored| self.latest - stored < STORE_AFTER) {
            return None;
        }
        self.stored = Some(self.latest);
        self.latest.format(&Rfc3339).ok()
    }

    /// Returns a warning if the system clock is more than `WARNING_THRESHOLD` behind the latest observed time.
    pub fn warning(&self) -> Option<String> {
        self.warning_at(OffsetDateTime::now_utc())
    }

    fn warning_at(&self, system: OffsetDateTime) -> Option<String> {
        (self.latest - system > WARNING_THRESHOLD).then(|| {
            let format = |at: OffsetDateTime| at.format(&Rfc3339).unwrap_or_default();
            format!(
                "the system's clock says {}, but this node has seen {}: approvals, permitted hours and the yearly \
                 limit use the later time. If the system clock is wrong, correct it. If the later time is wrong, stop \
                 the daemon and run `tributary node clock accept`",
                format(system),
                format(self.latest)
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn time(text: &str) -> OffsetDateTime {
        OffsetDateTime::parse(text, &Rfc3339).unwrap()
    }

    #[test]
    fn time_stays_monotonic_when_the_system_clock_is_set_back() {
        let mut clock = Clock::new(None);
        assert_eq!(clock.at(time("2026-03-01T12:00:00.9Z")).0, "2026-03-01T12:00:00Z");
        assert_eq!(clock.to_store().as_deref(), Some("2026-03-01T12:00:00Z"));
        assert_eq!(clock.at(time("2026-01-01T00:00:00Z")).0, "2026-03-01T12:00:00Z");
        assert_eq!(clock.to_store(), None);
        let warning = clock.warning_at(time("2026-01-01T00:00:00Z")).unwrap();
        assert!(warning.contains("clock accept"), "{warning}");
        assert_eq!(clock.warning_at(time("2026-03-01T11:58:00Z")), None);
        // The time also stays monotonic across a restart.
        let mut restarted = Clock::new(Some("2026-03-01T12:00:00Z"));
        assert_eq!(restarted.at(time("2026-01-01T00:00:00Z")).0, "2026-03-01T12:00:00Z");
        assert_eq!(restarted.at(time("2026-03-01T12:00:31Z")).0, "2026-03-01T12:00:31Z");
        assert!(restarted.to_store().is_some());
    }
}
