//! Contrasts of gradients, which a noisy round sums instead of per-leaf gradients.
//!
//! A tree of depth d has `2^d` leaves and `2^d` contrasts (Yates 1937, "The design and analysis of factorial
//! experiments"). Each contrast is defined by a subset of the tree's levels. It sums the gradients of all records,
//! negating a record's gradient if the record goes right at an odd number of those levels. Contrasts of one or two
//! levels carry nearly all the signal, and omitting the rest lowers the sensitivity.

use super::MAX_DEPTH;

/// Weight of two-level contrasts, which carry less signal than single-level ones.
const PAIR_WEIGHT: f64 = std::f64::consts::FRAC_1_SQRT_2;

/// A signed combination of a tree's leaves (a Walsh basis vector), onto which a round projects the per-leaf gradient
/// sums.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct LeafContrast {
    /// The contrast's tree levels, as a bit mask over the leaf index.
    levels: usize,
    /// The factor applied to every gradient.
    pub weight: f64,
}

impl LeafContrast {
    /// Returns the contrasts that a round sums for a tree of the given depth: those of one or two levels.
    #[must_use]
    pub fn for_depth(depth: usize) -> Vec<Self> {
        // Cap the depth, because the job may not have been validated yet.
        let depth = depth.min(MAX_DEPTH as usize);
        let contrast = |levels: usize| match levels.count_ones() {
            1 => Some(Self { levels, weight: 1.0 }),
            2 => Some(Self { levels, weight: PAIR_WEIGHT }),
            _ => None,
        };
        (1..1usize << depth).filter_map(contrast).collect()
    }

    /// Returns the sign, 1 or -1, with which this leaf's records enter the contrast.
    #[must_use]
    pub fn sign(self, leaf: usize) -> f64 {
        if (self.levels & leaf).count_ones() % 2 == 1 { -1.0 } else { 1.0 }
    }

    /// Returns the bit positions in the leaf index that correspond to the contrast's levels.
    pub fn bits(self) -> impl Iterator<Item = usize> {
        (0..MAX_DEPTH as usize).filter(move |bit| self.levels >> bit & 1 == 1)
    }

    /// For a single-level contrast, returns its level, where 0 is the tree's deepest level of splits.
    pub fn level(self) -> Option<usize> {
        self.levels.is_power_of_two().then(|| self.levels.trailing_zeros() as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contrasts_are_orthogonal_and_sum_to_zero() {
        let all = LeafContrast::for_depth(4);
        // A tree of depth 4 has 16 leaves, four single-level contrasts and six two-level contrasts.
        assert_eq!(all.len(), 10);
        for (i, a) in all.iter().enumerate() {
            assert_eq!((0..16).map(|leaf| a.sign(leaf)).sum::<f64>(), 0.0);
            for b in &all[i + 1..] {
                assert_eq!((0..16).map(|leaf| a.sign(leaf) * b.sign(leaf)).sum::<f64>(), 0.0);
            }
        }
    }
}
