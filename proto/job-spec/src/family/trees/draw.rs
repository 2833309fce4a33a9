//! Draws the next splits deterministically from the job's seed and the per-feature statistics.
//!
//! Only integers and `+ - * / sqrt` in a fixed order are used, so all parties draw the same splits.

use super::Trees;
use super::forest::{CUTS, FEATURE_STATS_LEN};

/// Minimum mean number of evaluated splits per column before the statistics affect how often a column is drawn.
const MIN_EVALUATIONS: f32 = 5.0;

/// Fraction of splits allocated by each column's evidence (its observed signal above the noise). The rest are uniform
/// over columns.
const EVIDENCE_SHARE: f64 = 0.6;

/// Integers below this are exact in f32.
const MAX_EXACT_INTEGER: u32 = 1 << 24;

/// A deterministic random number generator, keyed by a seed and a tree count.
pub struct SplitRng {
    key: [[u8; 8]; 2],
    block: [u8; 32],
    words_drawn: usize,
}

impl SplitRng {
    /// Creates the generator for the next draws of a forest that already has `grown` trees.
    pub fn new(seed: u64, grown: usize) -> Self {
        let key = [seed.to_le_bytes(), (grown as u64).to_le_bytes()];
        Self { key, block: [0; 32], words_drawn: 0 }
    }

    fn next_u32(&mut self) -> u32 {
        let (block_index, within) = (self.words_drawn / 8, self.words_drawn % 8);
        if within == 0 {
            let parts: [&[u8]; 3] =
                [&self.key[0], &self.key[1], &(block_index as u64).to_le_bytes()];
            self.block = tributary_secagg::hash("tributary/trees/v1", &parts).0;
        }
        self.words_drawn += 1;
        let mut word = [0; 4];
        word.copy_from_slice(&self.block[within * 4..within * 4 + 4]);
        u32::from_le_bytes(word)
    }

    /// Returns a uniform integer in `0..limit`.
    pub fn uniform_index(&mut self, limit: usize) -> usize {
        ((u64::from(self.next_u32()) * limit as u64) >> 32) as usize
    }

    /// Returns a uniform number in `[0, 1)`.
    pub fn uniform_fraction(&mut self) -> f64 {
        f64::from(self.next_u32()) / 4_294_967_296.0
    }

    /// Draws a split in its stored form (column, cut, branch for missing values), choosing the column with the given
    /// probabilities. `cuts` holds `CUTS` candidate cuts for each column.
    pub fn draw_split(&mut self, probabilities: &[f64], trees: &Trees, cuts: &[f32]) -> [f32; 3] {
        let columns = &trees.columns;
        let mut remaining = self.uniform_fraction();
        let chosen = probabilities.iter().position(|probability| {
            remaining -= probability;
            remaining < 0.0
        });
        let column = chosen.unwrap_or_else(|| self.uniform_index(columns.len()));
        let (draw_of_ten, cut_index) = (self.uniform_index(10), self.uniform_index(CUTS));
        // `ranked_splits_in_ten` is the probability, in tenths, that a categorical split uses the categories' ranking.
        let splits_by_rank = draw_of_ten < trees.sum_kind().ranked_splits_in_ten();
        // A categorical split either cuts the categories' ranking by outcome, or uses a random subset. In the second
        // case, the stored cut is the negated seed for `random_subset`.
        let subset_seed = -((self.next_u32() % (MAX_EXACT_INTEGER - 1) + 1) as f32);
        // `columns` holds each column's number of categories, which is 0 for a numeric column.
        let is_numeric = columns.get(column).is_none_or(|values| *values == 0);
        let cut = if is_numeric || splits_by_rank {
            cuts[column * CUTS + cut_index]
        } else {
            subset_seed
        };
        [column as f32, cut, (self.next_u32() % 2) as f32]
    }
}

/// Returns each column's sampling probability. `statistics` holds two numbers per column: how many of its splits were
/// evaluated, and its excess signal, which is the sum over those evaluations of `signal^2 / noise variance - 1`. The
/// signal measures how much the split's two branches differ in the noisy gradient sums of a training round. Pure noise
/// has an expected excess of 0.
pub fn column_probabilities(statistics: &[f32]) -> Vec<f64> {
    let (columns, evaluations) = (
        statistics.chunks_exact(FEATURE_STATS_LEN),
        statistics.iter().step_by(FEATURE_STATS_LEN).sum::<f32>(),
    );
    let has_enough_evidence = evaluations >= MIN_EVALUATIONS * columns.len() as f32;
    probabilities_from_evidence(columns.map(|column| mean_excess(column, 1)), has_enough_evidence)
}

/// Returns a column's mean excess signal per evaluation, less two standard errors under pure noise. `column` holds the
/// column's two statistics. Each evaluation is the mean of `squares` squared signals, such as one per model output.
pub fn mean_excess(column: &[f32], squares: usize) -> f64 {
    let (evaluations, sum) = (f64::from(column[0]), f64::from(column[1]));
    if evaluations > 0.0 {
        sum / evaluations - 2.0 * (2.0 / (evaluations * squares as f64)).sqrt()
    } else {
        0.0
    }
}

/// Returns probabilities that grow with the square root of each column's evidence, or uniform ones unless
/// `has_enough_evidence`.
pub fn probabilities_from_evidence(
    evidence: impl Iterator<Item = f64>,
    has_enough_evidence: bool,
) -> Vec<f64> {
    let roots: Vec<f64> = evidence.map(|excess| excess.max(0.0).sqrt()).collect();
    let (total, uniform) = (roots.iter().sum::<f64>(), 1.0 / roots.len().max(1) as f64);
    if total > 0.0 && has_enough_evidence {
        roots
            .iter()
            .map(|root| EVIDENCE_SHARE * root / total + (1.0 - EVIDENCE_SHARE) * uniform)
            .collect()
    } else {
        vec![uniform; roots.len()]
    }
}

/// Derives from `subset_seed` the categories that take the right-hand branch. Each of the `values` categories does so
/// with probability one half. If all would take the same branch, one is moved to the other branch.
pub(super) fn random_subset(subset_seed: f32, values: u32) -> Vec<bool> {
    let subset_seed = subset_seed as u32;
    let mut goes_right = Vec::with_capacity(values as usize);
    for block in 0..values.div_ceil(256) {
        let parts: [&[u8]; 2] = [&subset_seed.to_le_bytes(), &block.to_le_bytes()];
        let bits = tributary_secagg::hash("tributary/trees/sides/v1", &parts).0;
        let remaining = (values - block * 256).min(256) as usize;
        goes_right.extend((0..remaining).map(|index| bits[index / 8] >> (index % 8) & 1 == 1));
    }
    if let Some(first) = goes_right.first().copied().filter(|first| !goes_right.contains(&!first)) {
        let other = subset_seed as usize % goes_right.len();
        goes_right[other] = !first;
    }
    goes_right
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn informative_columns_are_drawn_more_often_and_none_is_excluded() {
        assert_eq!(
            column_probabilities(&[1.0, 50.0, 1.0, 0.0]),
            [0.5, 0.5],
            "probabilities must stay uniform until there are enough evaluations"
        );
        // Each pair of numbers is one column's count of evaluated splits (40) and its excess signal. Only the first
        // column is informative, so it gets all of `EVIDENCE_SHARE` (0.6), and each column gets a third of the
        // remaining 0.4.
        let probabilities = column_probabilities(&[40.0, 400.0, 40.0, 0.0, 40.0, -30.0]);
        assert!((probabilities.iter().sum::<f64>() - 1.0).abs() < 1e-12);
        assert!(
            probabilities[0] > 0.7 && (probabilities[1] - 0.4 / 3.0).abs() < 1e-12,
            "{probabilities:?}"
        );
        let mut draws = SplitRng::new(1, 0);
        let cuts = vec![4.0; 3 * CUTS];
        let trees = Trees { columns: vec![0; 3], ..Trees::default() };
        let drawn = (0..1000).map(|_| draws.draw_split(&probabilities, &trees, &cuts)[0]);
        let first = drawn.filter(|column| *column == 0.0).count();
        assert!((680..780).contains(&first), "{first}");
    }

    #[test]
    fn random_subset_is_never_empty_or_full() {
        for values in [1, 2, 3, 300] {
            for number in 1..50u8 {
                let goes_right = random_subset(number.into(), values);
                assert_eq!(goes_right.len(), values as usize);
                assert!(values == 1 || (goes_right.contains(&true) && goes_right.contains(&false)));
            }
        }
    }
}
