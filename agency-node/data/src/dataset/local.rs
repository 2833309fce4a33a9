//! Exact summaries of a whole [`Dataset`], which never leave the agency and so take no part in any sensitivity.

use super::Dataset;

impl Dataset {
    /// Returns the unclipped [`Dataset::sum_moments`] of records, for local use, without the totals of words.
    pub fn statistics_contribution(&self, rows: &[u32]) -> Vec<f64> {
        let mut sums = self.sum_moments(rows, false, f64::INFINITY).into_values();
        sums.truncate(3 * self.numeric_count);
        sums
    }
}
