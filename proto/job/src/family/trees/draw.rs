//! Draws the next splits deterministically from the job's seed and the per-feature statistics.
//!
//! Only integers and `+ - * / sqrt` in a fixed order are used, so all parties draw the same splits.

use super::Trees;
use super::forest::{CUTS, FEATURE_STATS_LEN};

/// Mean evaluations per column before the statistics influence sampling.
const MIN_EVALUATIONS: f32 = 5.0;

/// Fraction of splits allocated by evidence; the rest are uniform over columns.
const EVIDENCE_SHARE: f64 = 0.6;

/// Numbers below this are exact in f32.
const MAX_EXACT_INTEGER: u32 = 1 << 24;

/// A deterministic random number generator, keyed by a seed and a tree count.
pub(super) struct SplitRng {
    key: [[u8; 8]; 2],
    block: [u8; 32],
    taken: usize,
}

impl SplitRng {
    /// Creates the generator for the trees after the first `grown`.
    pub(super) fn new(seed: u64, grown: usize) -> Self {
        let key = [seed.to_le_bytes(), (grown as u64).to_le_bytes()];
        Self { key, block: [0; 32], taken: 0 }
    }

    fn word(&mut self) -> u32 {
        let (number, within) = (self.taken / 8, self.taken % 8);
        if within == 0 {
            let parts: [&[u8]; 3] = [&self.key[0], &self.key[1], &(number as u64).to_le_bytes()];
            self.block = tributary_secagg::hash("tributary/trees/v1", &parts).0;
        }
        self.taken += 1;
        let mut word = [0; 4];
        word.copy_from_slice(&self.block[within * 4..within * 4 + 4]);
        u32::from_le_bytes(word)
    }

    /// A number below a limit.
    pub(super) fn below(&mut self, limit: usize) -> usize {
        ((u64::from(self.word()) * limit as u64) >> 32) as usize
    }

    /// A number in `[0, 1)`.
    pub(super) fn unit(&mut self) -> f64 {
        f64::from(self.word()) / 4_294_967_296.0
    }

    /// Draws a split in its stored form, choosing the column with the probabilities in `chances`.
    pub(super) fn split(&mut self, chances: &[f64], trees: &Trees, cuts: &[f32]) -> [f32; 3] {
        let columns = &trees.columns;
        let mut left = self.unit();
        let chosen = chances.iter().position(|chance| {
            left -= chance;
            left < 0.0
        });
        let column = chosen.unwrap_or_else(|| self.below(columns.len()));
        let (kind, at) = (self.below(10), self.below(CUTS));
        let ordered = kind < trees.sum_kind().ranked_splits_in_ten();
        let subset_seed = -((self.word() % (MAX_EXACT_INTEGER - 1) + 1) as f32);
        let is_number = columns.get(column).is_none_or(|values| *values == 0);
        let cut = if is_number || ordered { cuts[column * CUTS + at] } else { subset_seed };
        [column as f32, cut, (self.word() % 2) as f32]
    }
}

/// Returns each column's sampling probability. The input holds, per column, the times evaluated and the total squared
/// signal in noise variances, less the 1 per evaluation expected from noise.
pub(super) fn column_probabilities(statistics: &[f32]) -> Vec<f64> {
    let (columns, evaluations) = (
        statistics.chunks_exact(FEATURE_STATS_LEN),
        statistics.iter().step_by(FEATURE_STATS_LEN).sum::<f32>(),
    );
    let is_known = evaluations >= MIN_EVALUATIONS * columns.len() as f32;
    probabilities_from_evidence(columns.map(|column| mean_excess(column, 1)), is_known)
}

/// Returns a column's mean excess signal per evaluation, less two standard errors under pure noise. Each evaluation
/// averages `squares` squared values.
pub(super) fn mean_excess(column: &[f32], squares: usize) -> f64 {
    let (evaluations, sum) = (f64::from(column[0]), f64::from(column[1]));
    if evaluations > 0.0 {
        sum / evaluations - 2.0 * (2.0 / (evaluations * squares as f64)).sqrt()
    } else {
        0.0
    }
}

/// Returns probabilities that grow with the square root of each column's evidence, or uniform ones unless `is_known`.
pub(super) fn probabilities_from_evidence(
    evidence: impl Iterator<Item = f64>,
    is_known: bool,
) -> Vec<f64> {
    let roots: Vec<f64> = evidence.map(|excess| excess.max(0.0).sqrt()).collect();
    let (all, uniform) = (roots.iter().sum::<f64>(), 1.0 / roots.len().max(1) as f64);
    if all > 0.0 && is_known {
        roots
            .iter()
            .map(|root| EVIDENCE_SHARE * root / all + (1.0 - EVIDENCE_SHARE) * uniform)
            .collect()
    } else {
        vec![uniform; roots.len()]
    }
}

/// Derives a random subset of a category's values from `number`. Each goes right with probability one half, but never
/// all or none.
pub(super) fn random_subset(number: f32, values: u32) -> Vec<bool> {
    let number = number as u32;
    let mut sides = Vec::with_capacity(values as usize);
    for block in 0..values.div_ceil(256) {
        let parts: [&[u8]; 2] = [&number.to_le_bytes(), &block.to_le_bytes()];
        let bits = tributary_secagg::hash("tributary/trees/sides/v1", &parts).0;
        let left = (values - block * 256).min(256) as usize;
        sides.extend((0..left).map(|at| bits[at / 8] >> (at % 8) & 1 == 1));
    }
    if let Some(first) = sides.first().copied().filter(|first| !sides.contains(&!first)) {
        let other = number as usize % sides.len();
        sides[other] = !first;
    }
    sides
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn informative_columns_are_drawn_more_often_and_none_is_excluded() {
        assert_eq!(column_probabilities(&[1.0, 50.0, 1.0, 0.0]), [0.5, 0.5], "too early to say");
        let chances = column_probabilities(&[40.0, 400.0, 40.0, 0.0, 40.0, -30.0]);
        assert!((chances.iter().sum::<f64>() - 1.0).abs() < 1e-12);
        assert!(chances[0] > 0.7 && (chances[1] - 0.4 / 3.0).abs() < 1e-12, "{chances:?}");
        let mut draws = SplitRng::new(1, 0);
        let cuts = vec![4.0; 3 * CUTS];
        let trees = Trees { columns: vec![0; 3], ..Trees::default() };
        let drawn = (0..1000).map(|_| draws.split(&chances, &trees, &cuts)[0]);
        let first = drawn.filter(|column| *column == 0.0).count();
        assert!((680..780).contains(&first), "{first}");
    }

    #[test]
    fn random_subset_is_never_empty_or_full() {
        for values in [1, 2, 3, 300] {
            for number in 1..50u8 {
                let sides = random_subset(number.into(), values);
                assert_eq!(sides.len(), values as usize);
                assert!(values == 1 || (sides.contains(&true) && sides.contains(&false)));
            }
        }
    }
}
