//! Schedules the calls of the `on_request` hook, which notifies data stewards of a request for approval. The first call
//! is immediate, and a limited number of retries follow with increasing delays.
//!
//! This module neither runs the hook's program nor reads the clock.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::run::PendingRequest;

/// The delay before each retry. If the last retry fails too, the hook gives up.
const RETRY_DELAYS: [Duration; 4] = [
    Duration::from_secs(10),
    Duration::from_secs(60),
    Duration::from_secs(600),
    Duration::from_secs(3600),
];

/// Interval for polling the database when nothing is due.
const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(3600);

/// The failed calls, by request.
#[derive(Debug, Default)]
pub(super) struct RetrySchedule(BTreeMap<String, Failures>);

/// The failed calls for one request.
#[derive(Debug, Default)]
struct Failures {
    count: usize,
    /// The time of the next retry, or `None` if retries have ended.
    due: Option<Instant>,
}

/// The hook's next action.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum HookAction {
    /// Call the program for this request.
    Call(PendingRequest),
    /// Wait for this duration, or until a new request arrives.
    Wait(Duration),
}

impl RetrySchedule {
    /// Selects the next pending request, and forgets the failures of requests that are no longer pending.
    pub(super) fn next_action(&mut self, waiting: Vec<PendingRequest>, now: Instant) -> HookAction {
        self.0.retain(|job, _| waiting.iter().any(|pending| pending.job == *job));
        let mut pause = IDLE_POLL_INTERVAL;
        for pending in waiting {
            match self.0.get(&pending.job).map(|failed| failed.due) {
                None => return HookAction::Call(pending),
                Some(Some(due)) if due <= now => return HookAction::Call(pending),
                Some(Some(due)) => pause = pause.min(due - now),
                Some(None) => {}
            }
        }
        HookAction::Wait(pause)
    }

    /// Records a failure and returns the delay until the next retry, if there is one.
    pub(super) fn record_failure(&mut self, job: &str, now: Instant) -> Option<Duration> {
        let failed = self.0.entry(job.to_owned()).or_default();
        let pause = RETRY_DELAYS.get(failed.count).copied();
        failed.count += 1;
        failed.due = pause.map(|pause| now + pause);
        pause
    }

    /// Stops calling the hook for an approval request. The request itself is unaffected.
    pub(super) fn give_up(&mut self, job: &str) {
        self.0.entry(job.to_owned()).or_default().due = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pending(job: &str) -> PendingRequest {
        let (kind, title) = ("job", "toy".to_owned());
        PendingRequest { job: job.into(), name: title.clone(), dataset: "d".into(), kind, title }
    }

    #[test]
    fn failed_call_is_retried_with_backoff_and_then_abandoned() {
        let (mut retries, mut now) = (RetrySchedule::default(), Instant::now());
        let all_pending = || vec![pending("a"), pending("b")];
        assert_eq!(retries.next_action(all_pending(), now), HookAction::Call(pending("a")));
        let mut previous_pause = Duration::ZERO;
        for _ in RETRY_DELAYS {
            let pause = retries.record_failure("a", now).unwrap();
            assert!(pause > previous_pause);
            // A failing call does not delay other requests.
            assert_eq!(retries.next_action(all_pending(), now), HookAction::Call(pending("b")));
            assert_eq!(
                retries.next_action(vec![pending("a")], now),
                HookAction::Wait(pause.min(IDLE_POLL_INTERVAL))
            );
            (now, previous_pause) = (now + pause, pause);
            assert_eq!(
                retries.next_action(vec![pending("a")], now),
                HookAction::Call(pending("a"))
            );
        }
        assert_eq!(retries.record_failure("a", now), None);
        assert_eq!(
            retries.next_action(vec![pending("a")], now + IDLE_POLL_INTERVAL),
            HookAction::Wait(IDLE_POLL_INTERVAL)
        );
        // The schedule forgets a request once the stewards have been notified or the request has ended. If it
        // reappears, it is treated as new.
        assert_eq!(retries.next_action(Vec::new(), now), HookAction::Wait(IDLE_POLL_INTERVAL));
        assert_eq!(retries.next_action(vec![pending("a")], now), HookAction::Call(pending("a")));
        retries.give_up("a");
        assert_eq!(
            retries.next_action(vec![pending("a")], now),
            HookAction::Wait(IDLE_POLL_INTERVAL)
        );
    }
}
