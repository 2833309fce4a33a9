//! Implements `--wait` and `--timeout` for the commands of both daemons. The commands decide what they wait for.

use std::error::Error;
use std::fmt;
use std::time::Duration;

use tokio::time::Instant;
use tributary_arguments::Wait;
use tributary_messages::say;

/// The exit code after `--timeout` has passed, as that of the program `timeout`.
pub const EXIT_TIMED_OUT: u8 = 124;

/// How long a check that is under way may run beyond the timeout, so that a short timeout still gets one answer.
const GRACE: Duration = Duration::from_secs(10);

/// The time before the first note on standard error, and the shortest time between two notes.
const NOTE_INTERVAL: Duration = Duration::from_secs(3);

/// The result of one check. A check returns an error if the awaited outcome can no longer occur.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// The awaited outcome has occurred.
    Done,
    /// The outcome may still occur. The text is a clause that describes the present state.
    Pending(String),
}

impl Progress {
    /// Returns `Done` for a success, and `Pending` with the message of an error.
    pub fn from_check(check: anyhow::Result<()>) -> Self {
        check.map_or_else(|error| Self::Pending(format!("{error:#}")), |()| Self::Done)
    }
}

/// The error after `--timeout` has passed.
#[derive(Debug)]
pub struct TimedOut {
    /// The value of `--timeout`.
    pub limit: Duration,
    /// A clause that describes the last known state.
    pub state: String,
}

impl TimedOut {
    /// Returns whether a timeout is among the causes of `error`.
    pub fn is_cause_of(error: &(dyn Error + 'static)) -> bool {
        std::iter::successors(Some(error), |error| (*error).source())
            .any(|cause| cause.is::<Self>())
    }
}

impl fmt::Display for TimedOut {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "--timeout ended the wait after {:?}: {}", self.limit, self.state)
    }
}

impl Error for TimedOut {}

/// Repeats `check` until it returns [`Progress::Done`], and reports changes of the state on standard error. Without
/// `--wait` it returns at once.
///
/// # Errors
/// The first error of `check`, or [`TimedOut`].
pub async fn wait_until(
    wait: Wait,
    mut check: impl AsyncFnMut() -> anyhow::Result<Progress>,
) -> anyhow::Result<()> {
    if !wait.is_requested() {
        return Ok(());
    }
    let started = Instant::now();
    let limit = wait.timeout().unwrap_or(Duration::MAX);
    let remaining = || limit.saturating_sub(started.elapsed());
    let mut noted_state = String::new();
    let mut noted_at = started;
    loop {
        let state = match tokio::time::timeout(remaining().saturating_add(GRACE), check()).await {
            Ok(progress) => match progress? {
                Progress::Done => return Ok(()),
                Progress::Pending(state) => state,
            },
            Err(_) => "the last check got no answer".to_owned(),
        };
        if remaining().is_zero() {
            return Err(TimedOut { limit, state }.into());
        }
        if state != noted_state && noted_at.elapsed() >= NOTE_INTERVAL {
            say!("waiting: {state}");
            noted_state = state;
            noted_at = Instant::now();
        }
        // The pause grows with the wait, because a daemon starts within a second and an approval may take days.
        let pause = started.elapsed() / 20;
        let pause = pause.clamp(Duration::from_millis(200), Duration::from_secs(5));
        tokio::time::sleep(pause.min(remaining())).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pending() -> Progress {
        Progress::Pending("the job is queued".to_owned())
    }

    #[tokio::test]
    async fn the_wait_ends_with_the_first_outcome() {
        let wait = Wait::at_most(Duration::MAX);
        let mut answers = vec![Progress::Done, pending()];
        wait_until(wait, async || Ok(answers.pop().unwrap())).await.unwrap();
        assert!(answers.is_empty());
        let error = wait_until(wait, async || anyhow::bail!("the job failed")).await.unwrap_err();
        assert!(!TimedOut::is_cause_of(error.as_ref()));
        wait_until(Wait::default(), async || anyhow::bail!("no check is made")).await.unwrap();
    }

    #[tokio::test]
    async fn a_timeout_reports_the_last_state() {
        let wait = Wait::at_most(Duration::from_millis(1));
        let error = wait_until(wait, async || Ok(pending())).await.unwrap_err();
        assert!(error.to_string().ends_with("the job is queued"), "{error}");
        assert!(TimedOut::is_cause_of(error.context("job a").as_ref()));
    }
}
