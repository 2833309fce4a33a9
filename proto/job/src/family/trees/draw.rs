//! Which splits come next: drawn from the job's seed and what is known of the columns, by every party alike.
//!
//! Whole numbers, and `+ - * / sqrt` on floats in a fixed order.

use super::Trees;
use super::forest::{CUTS, FOUND};

/// Looks at a column until what they found says how often it is drawn.
const LOOKS: f32 = 5.0;

/// The share of splits that goes to columns by what they have told; the others go to all alike.
const BY_FINDS: f64 = 0.6;

/// Numbers below this are exact in f32.
const EXACT: u32 = 1 << 24;

/// Random words that follow from a seed and a count.
pub(super) struct Draws {
    key: [[u8; 8]; 2],
    block: [u8; 32],
    taken: usize,
}

impl Draws {
    /// Those for the trees that follow so many.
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

    /// A split as a forest's parameters have it. A column comes with its chance.
    pub(super) fn split(&mut self, chances: &[f64], trees: &Trees, cuts: &[f32]) -> [f32; 3] {
        let columns = &trees.columns;
        let mut left = self.unit();
        let chosen = chances.iter().position(|chance| {
            left -= chance;
            left < 0.0
        });
        let column = chosen.unwrap_or_else(|| self.below(columns.len()));
        let (kind, at) = (self.below(10), self.below(CUTS));
        let ordered = kind < trees.way().ordered();
        let coin = -((self.word() % (EXACT - 1) + 1) as f32);
        let is_number = columns.get(column).is_none_or(|values| *values == 0);
        let cut = if is_number || ordered { cuts[column * CUTS + at] } else { coin };
        [column as f32, cut, (self.word() % 2) as f32]
    }
}

/// The chance of each column. `found` has for each the number of looks at it, and the sum of what they found in squared
/// standard deviations of the noise, less the one that noise alone gives.
pub(super) fn chances(found: &[f32]) -> Vec<f64> {
    let (columns, looks) = (found.chunks_exact(FOUND), found.iter().step_by(FOUND).sum::<f32>());
    let is_known = looks >= LOOKS * columns.len() as f32;
    chances_by_evidence(columns.map(|column| excess_per_look(column, 1)), is_known)
}

/// The mean of what the looks at a column found, less two standard deviations of that mean under noise alone, where each
/// look is the mean of so many squares.
pub(super) fn excess_per_look(column: &[f32], squares: usize) -> f64 {
    let (looks, sum) = (f64::from(column[0]), f64::from(column[1]));
    if looks > 0.0 { sum / looks - 2.0 * (2.0 / (looks * squares as f64)).sqrt() } else { 0.0 }
}

/// Chances that grow with the root of each column's evidence; even ones until enough `is_known`.
pub(super) fn chances_by_evidence(evidence: impl Iterator<Item = f64>, is_known: bool) -> Vec<f64> {
    let roots: Vec<f64> = evidence.map(|excess| excess.max(0.0).sqrt()).collect();
    let (all, even) = (roots.iter().sum::<f64>(), 1.0 / roots.len().max(1) as f64);
    if all > 0.0 && is_known {
        roots.iter().map(|root| BY_FINDS * root / all + (1.0 - BY_FINDS) * even).collect()
    } else {
        vec![even; roots.len()]
    }
}

/// Which values of a category go right by the draw of this number: each with an even chance, but never all or none.
pub(super) fn by_chance(number: f32, values: u32) -> Vec<bool> {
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
    fn columns_that_told_something_come_more_often_and_none_dies() {
        assert_eq!(chances(&[1.0, 50.0, 1.0, 0.0]), [0.5, 0.5], "too early to say");
        let chances = chances(&[40.0, 400.0, 40.0, 0.0, 40.0, -30.0]);
        assert!((chances.iter().sum::<f64>() - 1.0).abs() < 1e-12);
        assert!(chances[0] > 0.7 && (chances[1] - 0.4 / 3.0).abs() < 1e-12, "{chances:?}");
        let mut draws = Draws::new(1, 0);
        let cuts = vec![4.0; 3 * CUTS];
        let trees = Trees { columns: vec![0; 3], ..Trees::default() };
        let drawn = (0..1000).map(|_| draws.split(&chances, &trees, &cuts)[0]);
        let first = drawn.filter(|column| *column == 0.0).count();
        assert!((680..780).contains(&first), "{first}");
    }

    #[test]
    fn a_coin_parts_every_category() {
        for values in [1, 2, 3, 300] {
            for number in 1..50u8 {
                let sides = by_chance(number.into(), values);
                assert_eq!(sides.len(), values as usize);
                assert!(values == 1 || (sides.contains(&true) && sides.contains(&false)));
            }
        }
    }
}
