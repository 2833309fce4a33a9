//! Bounds on what strangers can cause, who need no account to begin a sign-in and to come back with any code.
//!
//! They slow down and turn nobody else away: a good code is told from a bad one by the provider alone. Each process counts
//! for itself, and nothing here decides who gets in.

use std::collections::{HashMap, VecDeque};
use std::mem::{Discriminant, discriminant};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use tributary_transport::LogThrottle;

use super::{Refusal, Secret};

/// Calls of one kind at the same time; each takes a thread.
const PLACES: usize = 4;

/// How long a call that has failed keeps its place. Those who wait are served in turn, and are no more than a site's
/// 128 connections: a flood makes 8 calls a second, and costs a real person 16 seconds beside the provider's own time.
const PAUSE: Duration = Duration::from_millis(500);

/// Sign-ins that are remembered. One that is forgotten can do no more than a new one.
const REMEMBERED: usize = 4096;

/// Lines of the log about one kind of refusal in a `WINDOW`.
pub const LINES: u64 = 10;
const WINDOW: Duration = Duration::from_secs(60);

/// Calls of the provider of one kind.
pub(super) struct Calls(Arc<Semaphore>);

/// The newest sign-ins that have come back with a code, by a hash.
#[derive(Default)]
pub(super) struct Redeemed(Mutex<VecDeque<[u8; 32]>>);

/// Refusals in their present window, by kind: a flood of one kind hides no other.
#[derive(Default)]
pub(super) struct Logged(Mutex<HashMap<Discriminant<Refusal>, LogThrottle>>);

impl Calls {
    pub(super) fn new() -> Self {
        Self(Arc::new(Semaphore::new(PLACES)))
    }

    /// Makes a call that blocks, when it has a place.
    pub(super) async fn make<T: Send + 'static>(
        &self,
        call: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
    ) -> Result<T, Refusal> {
        // Goes with the call, which a browser that leaves does not end.
        let place = self.0.clone().acquire_owned().await;
        let done = tokio::task::spawn_blocking(move || {
            let done = call();
            if done.is_err() {
                tokio::spawn(async move {
                    tokio::time::sleep(PAUSE).await;
                    drop(place);
                });
            }
            done
        });
        done.await.map_err(|error| Refusal::Here(error.to_string()))?
    }
}

impl Redeemed {
    /// Whether a sign-in comes back for the first time.
    pub(super) fn is_first(&self, browser: &Secret) -> bool {
        let hash = browser.hash("redeemed");
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.contains(&hash) {
            return false;
        }
        all.truncate(REMEMBERED - 1);
        all.push_front(hash);
        true
    }
}

impl Logged {
    /// Whether a refusal gets a line, with how many of its kind have got none since the last.
    pub(super) fn next(&self, refusal: &Refusal, now: Instant) -> Option<u64> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.entry(discriminant(refusal))
            .or_insert_with(|| LogThrottle::new(LINES, WINDOW))
            .next(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn calls_that_fail_are_paced_and_a_good_one_gets_its_turn() {
        let (calls, start) = (Calls::new(), Instant::now());
        calls.make(|| Ok(())).await.unwrap();
        assert_eq!(calls.0.available_permits(), PLACES);
        for _ in 0..PLACES {
            calls.make(|| Err::<(), _>(Refusal::NotBegun)).await.unwrap_err();
        }
        calls.make(|| Ok(())).await.unwrap();
        assert!(start.elapsed() >= PAUSE, "no machine is too slow for this");
    }

    #[test]
    fn a_flood_of_one_refusal_is_counted_and_hides_no_other() {
        let (logged, now) = (Logged::default(), Instant::now());
        let lines = (0..100).filter_map(|_| logged.next(&Refusal::TooManyGroups, now)).count();
        assert_eq!(lines as u64, LINES);
        assert_eq!(logged.next(&Refusal::Audience, now), Some(0));
        assert_eq!(logged.next(&Refusal::TooManyGroups, now + WINDOW), Some(100 - LINES));
    }
}
