//! The retry schedule for an offered job whose dataset is briefly unreadable, for example while its file is replaced or
//! its drive is offline. A refused job is never offered again, so the node retries reading the dataset a few times
//! before it refuses the job.

use time::{Duration, OffsetDateTime};

/// The delay after the first failure. Each further failure doubles the delay.
const FIRST_RETRY_DELAY: Duration = Duration::seconds(5);

/// Maximum retry delay. If the retry after this delay fails too, the job is refused, because the other agencies are
/// waiting.
const MAX_RETRY_DELAY: Duration = Duration::seconds(20);

/// Maximum delay between two preparations, each of which reads the whole dataset.
const MAX_PREPARATION_DELAY: Duration = Duration::minutes(10);

/// The schedule for retrying to read an offer's dataset.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadRetry {
    delay: Duration,
    /// Time of the next retry. It is `None` until the first call of `is_due` after the failure. The delay starts at
    /// that call, because the failed read may itself have taken longer than the delay.
    retry_at: Option<OffsetDateTime>,
}

impl ReadRetry {
    /// Returns the schedule after another failure, or `None` if the retries are exhausted.
    pub(crate) fn after_failure(previous: Option<Self>) -> Option<Self> {
        let delay = previous.map_or(FIRST_RETRY_DELAY, |previous| previous.delay + previous.delay);
        (delay <= MAX_RETRY_DELAY).then_some(Self { delay, retry_at: None })
    }

    /// Returns a schedule that polls for a missing public file, such as a base model, for as long as the job waits.
    pub(crate) fn polling() -> Self {
        Self { delay: FIRST_RETRY_DELAY, retry_at: None }
    }

    /// Returns a schedule that repeats a failed preparation, as on a full disk, for as long as the job waits.
    pub(crate) fn after_failed_preparation(previous: Option<Self>) -> Self {
        let delay = previous.map_or(FIRST_RETRY_DELAY, |previous| previous.delay + previous.delay);
        Self { delay: delay.min(MAX_PREPARATION_DELAY), retry_at: None }
    }

    /// Returns whether the next retry is due. It is always due if the current time is unknown (`now` is `None`).
    pub(crate) fn is_due(&mut self, now: Option<OffsetDateTime>) -> bool {
        now.is_none_or(|now| now >= *self.retry_at.get_or_insert(now + self.delay))
    }
}
