//! What a round with noise sums: not the gradients of each leaf but their contrasts between the sides of one level, and of
//! two.
//!
//! A tree of d levels has `2^d` leaves, and as many contrasts (Yates 1937, "The design and analysis of factorial
//! experiments"): one for each set of levels, the sum of all gradients with a minus where a record goes right an odd number
//! of times. Those of up to two levels tell nearly all that there is to learn, and without the others a record weighs less
//! against the same noise.

use super::MAX_DEPTH;

/// Weight of a contrast between two levels: they tell less than those of one.
const OF_PAIRS: f64 = std::f64::consts::FRAC_1_SQRT_2;

/// A contrast that is summed.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Contrast {
    /// The levels, as bits of a leaf's number.
    levels: usize,
    /// What every gradient in it is multiplied by.
    pub weight: f64,
}

impl Contrast {
    /// Those of a tree of so many levels.
    #[must_use]
    pub fn of(depth: usize) -> Vec<Self> {
        // Also of a job that nobody has checked yet.
        let depth = depth.min(MAX_DEPTH as usize);
        let contrast = |levels: usize| match levels.count_ones() {
            1 => Some(Self { levels, weight: 1.0 }),
            2 => Some(Self { levels, weight: OF_PAIRS }),
            _ => None,
        };
        (1..1usize << depth).filter_map(contrast).collect()
    }

    /// 1, or -1 for records in this leaf that count with a minus.
    #[must_use]
    pub fn sign(self, leaf: usize) -> f64 {
        if (self.levels & leaf).count_ones() % 2 == 1 { -1.0 } else { 1.0 }
    }

    /// The bits of a leaf's number that stand for its levels.
    pub(super) fn bits(self) -> impl Iterator<Item = usize> {
        (0..MAX_DEPTH as usize).filter(move |bit| self.levels >> bit & 1 == 1)
    }

    /// The level, counted from the last one, of a contrast that is about one alone.
    pub(super) fn level(self) -> Option<usize> {
        self.levels.is_power_of_two().then(|| self.levels.trailing_zeros() as usize)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn they_are_orthogonal_and_leave_out_the_mean() {
        let all = Contrast::of(4);
        assert_eq!(all.len(), 10);
        for (i, a) in all.iter().enumerate() {
            assert_eq!((0..16).map(|leaf| a.sign(leaf)).sum::<f64>(), 0.0);
            for b in &all[i + 1..] {
                assert_eq!((0..16).map(|leaf| a.sign(leaf) * b.sign(leaf)).sum::<f64>(), 0.0);
            }
        }
    }
}
