//! Deduplicates and rate-limits audit events about job offers, so that an aggregator cannot fill the disk by repeating
//! offers.

use std::collections::BTreeMap;

use super::deferral::Deferral;
use crate::engine::Now;

/// Maximum number of audit events per clock hour, for all job offers together.
const MAX_EVENTS_PER_HOUR: u32 = 100;

/// Hourly limit on the total bytes left on disk by jobs that end without sending any vector. Such jobs cost no privacy
/// budget, and may be approved automatically or through the approval of their study. The limit allows more than a
/// thousand typical jobs per hour.
pub(crate) const MAX_UNCHARGED_BYTES_PER_HOUR: usize = 16 << 20;

/// Maximum number of offers that are remembered.
const MAX_TRACKED_OFFERS: usize = 1000;

/// The outcomes and rate limits of offers since the daemon started.
#[derive(Debug, Default)]
pub(crate) struct OfferLimiter {
    /// The last logged refusal or deferral of each offer. `None` if the offer was seen but has no logged outcome.
    outcomes: BTreeMap<[u8; 32], Option<String>>,
    /// The hour to which `logged` and `uncharged_bytes` refer, such as `2026-01-01T00`.
    hour: String,
    /// Number of audit events written in this hour.
    logged: u32,
    /// Number of audit events suppressed since the last logged outcome.
    suppressed: u32,
    /// Bytes stored in this hour for jobs that ended or were preempted without any privacy budget charge.
    uncharged_bytes: usize,
}

impl OfferLimiter {
    /// Marks an offer as seen, and returns whether it was new.
    pub(crate) fn mark_seen(&mut self, job: [u8; 32]) -> bool {
        if self.outcomes.len() >= MAX_TRACKED_OFFERS {
            self.outcomes.clear();
        }
        let is_new = !self.outcomes.contains_key(&job);
        self.outcomes.entry(job).or_default();
        is_new
    }

    /// Returns whether this outcome differs from the last one logged for the offer.
    fn is_new_outcome(&self, job: &[u8; 32], deferral: &Deferral) -> bool {
        self.outcomes.get(job).and_then(Option::as_ref) != Some(&outcome(deferral))
    }

    /// Returns the text of an audit event if the outcome is new and the rate limit allows it. A suppressed outcome is
    /// not remembered, so a later call can still log it.
    pub(crate) fn record_outcome(
        &mut self,
        now: &Now,
        job: [u8; 32],
        deferral: &Deferral,
    ) -> Option<String> {
        if !self.is_new_outcome(&job, deferral) || !self.admit_event(now) {
            return None;
        }
        if self.outcomes.len() >= MAX_TRACKED_OFFERS {
            self.outcomes.clear();
        }
        self.outcomes.insert(job, Some(outcome(deferral)));
        Some(self.with_suppressed_count(&deferral.local))
    }

    /// Whether the hourly limit allows another audit event.
    pub(crate) fn has_room(&mut self, now: &Now) -> bool {
        self.begin_hour(now);
        self.logged < MAX_EVENTS_PER_HOUR
    }

    /// Returns whether the rate limit allows an event, and counts the event as written or suppressed.
    pub(crate) fn admit_event(&mut self, now: &Now) -> bool {
        let is_admitted = self.has_room(now);
        self.logged += u32::from(is_admitted);
        self.suppressed = self.suppressed.saturating_add(u32::from(!is_admitted));
        is_admitted
    }

    /// Records the bytes that a job left on disk when it ended or was preempted without any privacy budget charge.
    pub(crate) fn record_uncharged_job(&mut self, now: &Now, bytes: usize) {
        self.begin_hour(now);
        self.uncharged_bytes = self.uncharged_bytes.saturating_add(bytes);
    }

    /// Whether this hour's `uncharged_bytes` are still below `MAX_UNCHARGED_BYTES_PER_HOUR`.
    pub(crate) fn may_accept_job(&mut self, now: &Now) -> bool {
        self.begin_hour(now);
        self.uncharged_bytes < MAX_UNCHARGED_BYTES_PER_HOUR
    }

    /// Resets the hourly counters if a new hour has begun.
    fn begin_hour(&mut self, now: &Now) {
        // `2026-01-01T00`: the hour of an RFC 3339 time.
        let hour = now.0.get(..13).unwrap_or_default();
        if self.hour != hour {
            (self.hour, self.logged, self.uncharged_bytes) = (hour.to_owned(), 0, 0);
        }
    }

    /// Appends the number of events that were suppressed since the last logged outcome, and resets that number.
    fn with_suppressed_count(&mut self, text: &str) -> String {
        match std::mem::take(&mut self.suppressed) {
            0 => text.to_owned(),
            n => format!("{text} ({n} earlier entries about offers were suppressed)"),
        }
    }
}

/// Returns the text by which outcomes are compared: the refusal code and the message for the node's operator.
fn outcome(deferral: &Deferral) -> String {
    format!("{}: {}", deferral.code, deferral.local)
}
