//! The round that measures in how many groups persons have rows, and the scales of the groups' blocks that follow.
//!
//! A person with rows in `k` groups writes `k` blocks, whose total can have a norm of `sqrt(k)`. Clipping that total
//! would give a person a weight that depends on `k`, and `k` often depends on the outcome: those who die early reach
//! fewer age bands. Each group's block is therefore divided by `sqrt(K)` for everybody, where nearly all of the group's
//! persons have rows in at most `K` groups. That multiplies the group's noise by `sqrt(K)`, and causes no bias.

use crate::descriptive::GroupReader;
use crate::distributions::normal_p_value;
use crate::{Contribution, PublishedSum, RoundProgram, Unit};

/// At most this share of a group's persons may have rows in more groups than its scale allows for. A typical block has
/// less than half of the largest norm, so the totals of most of these persons are still not clipped.
const MAX_SHARE_BEYOND: f64 = 0.05;

/// The probability that noise alone makes persons appear in any cell that has none.
const FALSE_ALARM_RATE: f64 = 0.002;

/// An upper bound on the rounding error of an exact count.
const RESOLUTION: f64 = 1e-3;

/// In how many groups the persons of one group have rows, this one included.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Overlap {
    /// The mean number.
    pub mean: f64,
    /// The number that few of them exceed. The variance of the group's noise is multiplied by it.
    pub limit: usize,
}

impl Overlap {
    /// The overlap of a group whose privacy units have rows in no other group.
    pub const NONE: Self = Self { mean: 1.0, limit: 1 };

    /// Decodes the round's sum into the overlap of each of `count` groups.
    pub(super) fn decode(sum: &PublishedSum, count: usize) -> Vec<Self> {
        let is_visible = |value: f64| {
            let chance = normal_p_value(value / sum.noise) / 2.0 * length(count) as f64;
            value > RESOLUTION && value.is_finite() && chance < FALSE_ALARM_RATE
        };
        let decode_group = |group: usize| {
            let persons = (1..=count).map(|groups| {
                let value = sum.values.get(group * count + groups - 1).copied();
                value.filter(|value| is_visible(*value)).unwrap_or(0.0) * (groups as f64).sqrt()
            });
            Self::from_counts(&persons.collect::<Vec<f64>>())
        };
        (0..count).map(decode_group).collect()
    }

    /// `persons[k]` is the number of persons who have rows in `k + 1` groups.
    fn from_counts(persons: &[f64]) -> Self {
        let total: f64 = persons.iter().sum();
        let beyond = |limit: usize| persons[limit..].iter().sum::<f64>();
        let limit = (1..persons.len()).find(|limit| beyond(*limit) <= MAX_SHARE_BEYOND * total);
        // The mean of a positive whole number is the sum of its tail probabilities. `max` replaces NaN.
        let mean = ((0..persons.len()).map(beyond).sum::<f64>() / total).max(1.0);
        Self { mean, limit: limit.unwrap_or(persons.len()) }
    }
}

/// Returns the length of the round's vector for `count` groups.
pub(super) fn length(count: usize) -> usize {
    count * count
}

/// A person with rows in `k` groups adds `1 / sqrt(k)` to the `k`-th count of each of those groups, which is a vector
/// with a norm of 1.
pub(super) struct OverlapRound<'a>(pub GroupReader<'a>);

impl RoundProgram for OverlapRound<'_> {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        let count = self.0.count;
        // The last flag takes the rows that are in no group.
        let (counts, flags) = out.dense(length(count), count + 1);
        unit.rows().for_each(|row| flags[self.0.group(row).unwrap_or(count)] = 1.0);
        let groups = flags[..count].iter().sum::<f64>().max(1.0);
        for (counts, flag) in counts.chunks_exact_mut(count).zip(flags.iter()) {
            counts[groups as usize - 1] = flag / groups.sqrt();
        }
    }
}
