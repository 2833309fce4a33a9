//! Deduplicates and rate-limits audit events about offers, so that an aggregator cannot fill the disk by repeating
//! them.

use std::collections::BTreeMap;

use super::deferral::Deferral;
use crate::engine::Now;

/// Maximum number of audit events about offers per hour.
const MOST_AN_HOUR: u32 = 100;

/// Maximum bytes per hour that jobs without any release may leave on disk. Such jobs cost no budget, and may be
/// approved automatically or by a study. The limit allows more than a thousand typical jobs.
pub(crate) const MOST_UNPAID: usize = 16 << 20;

/// Maximum number of offers that are remembered.
const MOST_KNOWN: usize = 1000;

/// The outcomes and rate limits of offers since the daemon started.
#[derive(Debug, Default)]
pub(crate) struct Refusals {
    /// The last logged outcome of each offer. `None` if it was only seen.
    said: BTreeMap<[u8; 32], Option<String>>,
    hour: String,
    noted: u32,
    left_out: u32,
    /// Bytes of this hour's jobs that ended without having released anything.
    unpaid: usize,
}

impl Refusals {
    /// Whether an offer is seen for the first time.
    pub(crate) fn first_time(&mut self, job: [u8; 32]) -> bool {
        if self.said.len() >= MOST_KNOWN {
            self.said.clear();
        }
        let new = !self.said.contains_key(&job);
        self.said.entry(job).or_default();
        new
    }

    /// Returns whether this outcome differs from the last one logged for the offer.
    fn is_news(&self, job: &[u8; 32], deferral: &Deferral) -> bool {
        self.said.get(job).and_then(Option::as_ref) != Some(&outcome(deferral))
    }

    /// Returns the text of an audit event if the outcome is new and the rate limit allows it. A suppressed outcome
    /// still counts as new.
    pub(crate) fn note(&mut self, now: &Now, job: [u8; 32], deferral: &Deferral) -> Option<String> {
        if !self.is_news(&job, deferral) || !self.may_note(now) {
            return None;
        }
        if self.said.len() >= MOST_KNOWN {
            self.said.clear();
        }
        self.said.insert(job, Some(outcome(deferral)));
        Some(self.with_left_out(&deferral.local))
    }

    /// Whether the hourly limit allows another audit event.
    pub(crate) fn has_room(&mut self, now: &Now) -> bool {
        self.begin_hour(now);
        self.noted < MOST_AN_HOUR
    }

    /// Returns whether the rate limit allows an event, and counts it as written or suppressed.
    pub(crate) fn may_note(&mut self, now: &Now) -> bool {
        let room = self.has_room(now);
        self.noted += u32::from(room);
        self.left_out = self.left_out.saturating_add(u32::from(!room));
        room
    }

    /// Records the bytes left by a job that ended without any release.
    pub(crate) fn note_unpaid(&mut self, now: &Now, bytes: usize) {
        self.begin_hour(now);
        self.unpaid = self.unpaid.saturating_add(bytes);
    }

    /// Whether the hourly limit allows another job.
    pub(crate) fn may_begin(&mut self, now: &Now) -> bool {
        self.begin_hour(now);
        self.unpaid < MOST_UNPAID
    }

    /// Counts from 0 if another hour has begun.
    fn begin_hour(&mut self, now: &Now) {
        // `2026-01-01T00`: the hour of an RFC 3339 time.
        let hour = now.0.get(..13).unwrap_or_default();
        if self.hour != hour {
            (self.hour, self.noted, self.unpaid) = (hour.to_owned(), 0, 0);
        }
    }

    /// Appends the number of events that were suppressed before this one.
    fn with_left_out(&mut self, words: &str) -> String {
        match std::mem::take(&mut self.left_out) {
            0 => words.to_owned(),
            n => format!("{words} (before it, {n} entries about offers were left out)"),
        }
    }
}

fn outcome(deferral: &Deferral) -> String {
    format!("{}: {}", deferral.code, deferral.local)
}
