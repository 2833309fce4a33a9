//! Sums of non-negative values whose usual size is unknown. Each value is added to the rung for its power of two, divided
//! by that power, so that it adds at most 1. The rungs above the largest values then hold mostly noise, and are capped.

use std::ops::Range;

/// A rung is occupied if its sum over all groups, or its sum in one group, exceeds these multiples of the standard
/// deviation of its noise. The second pair applies to the rung directly above an occupied one.
const OCCUPIED: Thresholds = Thresholds { pooled: 4.0, single: 5.0 };
const ADJACENT: Thresholds = Thresholds { pooled: 2.0, single: 3.3 };

/// This many rungs above the used ones are added at half of the limit. A larger weight or more rungs would add far more
/// noise than they recover.
const CAPPED_RUNGS: usize = 4;

/// The rungs `0..=below + above`. Rung `k` takes the values up to `2^(k - below)` that no lower rung takes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ladder {
    pub(super) below: usize,
    pub(super) above: usize,
}

#[derive(Clone, Copy)]
struct Thresholds {
    pooled: f64,
    single: f64,
}

impl Ladder {
    pub(super) fn top(self) -> usize {
        self.below + self.above
    }

    /// Returns the largest value that a rung takes.
    pub(super) fn limit(self, rung: usize) -> f64 {
        libm::scalbn(1.0, rung as i32 - self.below as i32)
    }

    /// Returns the rung of a value, or the top rung if the value is too large for it.
    pub(super) fn rung(self, value: f64) -> usize {
        let (fraction, exponent) = libm::frexp(value.max(self.limit(0)));
        let rung = exponent - i32::from(fraction == 0.5) + self.below as i32;
        usize::try_from(rung).unwrap_or(0).min(self.top())
    }

    /// Returns each rung that enters a total, and the rung whose limit is its weight, if `used` rungs count in full.
    pub(super) fn weighted_rungs(self, used: usize) -> impl Iterator<Item = (usize, usize)> {
        let rungs = 0..(used + CAPPED_RUNGS).min(self.top() + 1);
        rungs.map(move |rung| (rung, if rung < used { rung } else { used.saturating_sub(2) }))
    }

    /// Returns the rungs to sum in full, given each group's rungs and the standard deviation of their noise: those up to the
    /// highest occupied one, and one more for a tail that is too thin to stand out. The `required` lowest rungs count
    /// as occupied. If none is occupied, the rungs are all those that a single row can reach.
    pub(super) fn used_rungs(self, groups: &[&[f64]], noise: f64, required: usize) -> Range<usize> {
        let stands_out = |rung: usize, Thresholds { pooled, single }: Thresholds| {
            let sums = || groups.iter().filter_map(|rungs| rungs.get(rung));
            sums().sum::<f64>() > pooled * noise * (groups.len() as f64).sqrt()
                || sums().any(|sum| *sum > single * noise)
        };
        let highest = (0..=self.top()).rfind(|rung| stands_out(*rung, OCCUPIED));
        let mut end = highest.map_or(0, |rung| rung + 1).max(required);
        if end == 0 {
            return 0..self.below + 1;
        }
        while stands_out(end, ADJACENT) {
            end += 1;
        }
        0..end.min(self.top()) + 1
    }
}
