//! Exact summaries of a whole [`Dataset`], which never leave the agency and so take no part in any sensitivity.

use aws_lc_rs::digest::{Context, SHA256};

use super::Dataset;

impl Dataset {
    /// Returns a hash of all split keys, which determine the holdout set for any fraction. The hash is independent of
    /// record order.
    ///
    /// The hash must stay private, because anyone who knows it can check a guess of the table's content.
    pub fn split_keys_hash(&self) -> Vec<u8> {
        let keys = self.split_keys.get_or_init(|| self.compute_split_keys());
        let mut keys = keys.clone();
        keys.sort_unstable();
        let mut context = Context::new(&SHA256);
        keys.iter().for_each(|split_key| context.update(&split_key.to_le_bytes()));
        context.finish().as_ref().to_vec()
    }

    /// Returns the unclipped [`Dataset::sum_moments`] of records, for local use, without the totals of words.
    pub fn statistics_contribution(&self, rows: &[u32]) -> Vec<f64> {
        let mut sums = self.sum_moments(rows, false, f64::INFINITY).into_values();
        sums.truncate(3 * self.numeric_count);
        sums
    }
}
