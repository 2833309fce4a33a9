//! Fills a trainer's per-record cache of frozen-layer outputs in table order, so that the cache's contents do not
//! depend on which records the rounds sample.
//!
//! If sampled records were cached when they are first drawn, a round's duration would show how many of them earlier
//! rounds have drawn. Filling the whole cache before the first round could take longer than the aggregator waits for a
//! job to be accepted. So each round that samples records first caches the next rows of the table, as many as
//! [`OperationPlan::rounded_sample_rows`], until the table ends or the cache is full. Smaller steps would show the table's size
//! more exactly. The module [`padding`](crate::contribution::padding) pads the numbers of cached and uncached rows separately.

use tributary_data::Dataset;
use tributary_job::{ModelState, OperationPlan};
use tributary_training::Trainer;

use crate::contribution::ContributionError;
use crate::contribution::clipped_gradients;

/// Maximum number of rows per call to the trainer, enough to occupy several threads. If the cache fills up during a
/// call, all rows of that call count as uncached.
const ROWS_PER_CALL: usize = 64;

/// The progress of caching a table.
#[derive(Debug, Default)]
pub(super) struct CacheFill {
    /// Number of leading rows of the table that are cached.
    rows: usize,
    /// Whether the cache has rejected further rows for lack of space.
    is_full: bool,
    /// Number of cache entries after the last call of `advance`, used to detect a restart of the trainer.
    entries: u64,
}

impl CacheFill {
    /// Caches up to `max_rows` further rows and leaves the trainer's cache read-only. Returns the number of leading
    /// rows that are cached. For a trainer without a cache, every row takes equally long, so this returns the table's
    /// length.
    ///
    /// # Errors
    /// Returns errors of the trainer.
    pub(super) fn advance(
        &mut self,
        max_rows: usize,
        (operation, state): (&OperationPlan, &ModelState),
        data: &Dataset,
        trainer: &mut dyn Trainer,
    ) -> Result<usize, ContributionError> {
        let Some(mut status) = trainer.cache_status()? else { return Ok(data.len()) };
        if status.entries < self.entries {
            // The trainer program has restarted with an empty cache.
            *self = Self::default();
        }
        let end = data.len().min(self.rows.saturating_add(max_rows));
        trainer.allow_cache_writes(true);
        while self.rows < end && !self.is_full {
            let next = end.min(self.rows + ROWS_PER_CALL);
            let rows: Vec<u32> = (self.rows as u32..next as u32).collect();
            // A forward pass would be cheaper than computing gradients, but it may truncate texts differently and so
            // cache values that differ from those that training needs.
            clipped_gradients(operation, None, data, trainer, state, &rows)?;
            let rejected = status.rejected;
            status = trainer.cache_status()?.unwrap_or_default();
            self.is_full = status.rejected > rejected;
            if !self.is_full {
                self.rows = next;
            }
        }
        trainer.allow_cache_writes(false);
        self.entries = status.entries;
        Ok(self.rows)
    }
}
