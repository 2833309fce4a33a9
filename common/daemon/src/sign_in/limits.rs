//! Limits on the load from unauthenticated clients, which can start a sign-in and then request its callback URL with an
//! arbitrary authorization code.
//!
//! During a flood of such requests, the limits delay every sign-in but reject none, because only the identity provider
//! can distinguish a valid code from an invalid one. The limits apply per process and make no access decisions.

use std::collections::{HashMap, VecDeque};
use std::mem::{Discriminant, discriminant};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use tributary_transport::LogThrottle;

use super::{Refusal, Secret};

/// Maximum number of concurrent calls to the identity provider per `CallLimiter`. Each call occupies a thread.
const MAX_CONCURRENT_CALLS: usize = 4;

/// How long a failed call keeps its permit. Waiting calls are served in order of arrival, and their number is bounded
/// by the web server's limit of 128 connections, so a flood of failing calls causes 8 calls per second
/// (`MAX_CONCURRENT_CALLS` every 0.5 s) and delays a legitimate user by 128 / 8 = 16 seconds plus the provider's
/// response time.
const FAILURE_DELAY: Duration = Duration::from_millis(500);

/// Maximum number of entries in `RedeemedSignIns`. Replaying the callback of an evicted entry achieves no more than
/// starting a new sign-in.
const MAX_REDEEMED_SIGN_INS: usize = 4096;

/// Maximum number of log lines per kind of refusal in one `WINDOW`.
pub const MAX_LOG_LINES: u64 = 10;
const WINDOW: Duration = Duration::from_secs(60);

/// Limits concurrent calls to the identity provider. Beginning a sign-in, finishing one and back-channel logout each
/// have their own limiter.
pub(super) struct CallLimiter(Arc<Semaphore>);

/// Hashes of the browser secrets of the most recent sign-ins whose callback carried an authorization code.
#[derive(Default)]
pub(super) struct RedeemedSignIns(Mutex<VecDeque<[u8; 32]>>);

/// Throttles the logging of refusals per kind, so that a flood of one kind does not hide the others.
#[derive(Default)]
pub(super) struct RefusalLogThrottle(Mutex<HashMap<Discriminant<Refusal>, LogThrottle>>);

impl CallLimiter {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(MAX_CONCURRENT_CALLS)))
    }

    /// Waits for a permit and runs a blocking call.
    pub(super) async fn run<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        // Move the permit into the call, which continues even if the browser disconnects.
        let permit = self.0.clone().acquire_owned().await;
        let result = tokio::task::spawn_blocking(move || {
            let result = call();
            if result.is_err() {
                tokio::spawn(async move {
                    tokio::time::sleep(FAILURE_DELAY).await;
                    drop(permit);
                });
            }
            result
        });
        result.await.map_err(|error| Refusal::Internal(error.to_string()))?
    }
}

impl RedeemedSignIns {
    /// Records a sign-in's callback, and returns whether it is that sign-in's first callback. `browser` is the secret
    /// that the browser holds for this sign-in.
    pub(super) fn record_first_use(&self, browser: &Secret) -> bool {
        let hash = browser.hash("redeemed");
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.contains(&hash) {
            return false;
        }
        all.truncate(MAX_REDEEMED_SIGN_INS - 1);
        all.push_front(hash);
        true
    }
}

impl RefusalLogThrottle {
    /// Returns `None` to suppress this refusal's log line, or the number of lines of its kind suppressed since the last
    /// line that was logged.
    pub(super) fn admit_line(&self, refusal: &Refusal, now: Instant) -> Option<u64> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.entry(discriminant(refusal))
            .or_insert_with(|| LogThrottle::new(MAX_LOG_LINES, WINDOW))
            .admit_line(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn failed_calls_delay_but_do_not_block_a_valid_call() {
        let (calls, start) = (CallLimiter::new(), Instant::now());
        calls.run(|| Ok(())).await.unwrap();
        assert_eq!(calls.0.available_permits(), MAX_CONCURRENT_CALLS);
        for _ in 0..MAX_CONCURRENT_CALLS {
            calls.run(|| Err::<(), _>(Refusal::UnknownSignIn)).await.unwrap_err();
        }
        calls.run(|| Ok(())).await.unwrap();
        assert!(
            start.elapsed() >= FAILURE_DELAY,
            "the valid call must wait for a failed call's permit"
        );
    }

    #[test]
    fn flood_of_one_kind_of_refusal_is_counted_and_other_kinds_are_still_logged() {
        let (throttle, now) = (RefusalLogThrottle::default(), Instant::now());
        let lines =
            (0..100).filter_map(|_| throttle.admit_line(&Refusal::TooManyGroups, now)).count();
        assert_eq!(lines as u64, MAX_LOG_LINES);
        assert_eq!(throttle.admit_line(&Refusal::Audience, now), Some(0));
        assert_eq!(
            throttle.admit_line(&Refusal::TooManyGroups, now + WINDOW),
            Some(100 - MAX_LOG_LINES)
        );
    }
}
