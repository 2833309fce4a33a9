//! Tail probabilities of the hypergeometric distribution, with identical results on every processor.
//!
//! The code uses only `+ - * /` on `f64` in a fixed order, which IEEE 754 rounds deterministically, and no libm
//! function, so all parties derive the same thresholds. A weight is a probability divided by the probability of the
//! mode, so no weight overflows, and a weight that underflows is below `2^-1000` of the total. All summands are
//! positive. There are at most `2^8` of them, each a product of at most `2^8` ratios with two roundings per ratio, so
//! the relative error is below `2^-40`. [`ROUNDING_MARGIN`] is a thousand times larger and enlarges each computed tail,
//! so rounding never makes a quantile too small.

/// Relative margin by which a computed tail must stay below its bound.
const ROUNDING_MARGIN: f64 = 1.0 / (1u64 << 30) as f64;

/// An urn with `marked` marked balls among `population`, of which `draws` (at most 254) are drawn without replacement.
#[derive(Debug, Clone, Copy)]
pub(super) struct Urn {
    pub population: u16,
    pub marked: u16,
    pub draws: u16,
}

impl Urn {
    /// The smallest q such that more than q drawn balls are marked with
    /// probability at most `bound`, which must be above `2^-900`.
    pub(super) fn upper_quantile(self, bound: f64) -> u16 {
        let weights = self.weights();
        let total_weight: f64 = weights.iter().map(|(_, weight)| weight).sum();
        let mut tail = 0.0;
        for (marked, weight) in weights.iter().rev() {
            tail += weight;
            if tail * (1.0 + ROUNDING_MARGIN) > bound * total_weight {
                return *marked;
            }
        }
        0
    }

    /// Returns the distribution's support in ascending order, with unnormalised probabilities.
    fn weights(self) -> Vec<(u16, f64)> {
        let Self { population, draws, .. } = self;
        let marked = self.marked.min(population);
        let min_marked = draws.saturating_sub(population - marked);
        let max_marked = draws.min(marked);
        // The mode: floor((draws + 1)(marked + 1) / (population + 2)).
        let peak = (u32::from(draws) + 1) * (u32::from(marked) + 1) / (u32::from(population) + 2);
        let peak =
            u16::try_from(peak).unwrap_or(max_marked).clamp(min_marked, max_marked.max(min_marked));

        let mut weights = Vec::with_capacity(usize::from(max_marked) + 1);
        let mut weight = 1.0;
        weights.push((peak, weight));
        for x in (min_marked..peak).rev() {
            weight /= self.ratio(x);
            weights.push((x, weight));
        }
        weights.reverse();
        weight = 1.0;
        for x in peak..max_marked {
            weight *= self.ratio(x);
            weights.push((x + 1, weight));
        }
        weights
    }

    /// Returns `P(x + 1) / P(x)`. Both `x` and `x + 1` must be in the distribution's support. The products are exact.
    fn ratio(self, x: u16) -> f64 {
        let [x, population, marked, draws] =
            [x, self.population, self.marked.min(self.population), self.draws].map(f64::from);
        (marked - x) * (draws - x) / ((x + 1.0) * (population - marked - draws + x + 1.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn choose(n: u16, k: u16) -> u128 {
        if k > n {
            return 0;
        }
        (0..u128::from(k)).fold(1, |c, i| c * (u128::from(n) - i) / (i + 1))
    }

    /// Computes, with exact integer arithmetic, the smallest q with `P(X > q) < 2^-bits`; a tail exactly equal to the
    /// bound counts as above it.
    fn exact_quantile(urn: Urn, bits: u32) -> u16 {
        let total_combinations = choose(urn.population, urn.draws);
        let mut tail = 0u128;
        for x in (0..=urn.draws).rev() {
            tail += choose(urn.marked, x)
                * choose(urn.population - urn.marked, urn.draws.saturating_sub(x));
            if tail << bits >= total_combinations {
                return x;
            }
        }
        0
    }

    #[test]
    fn agrees_with_exact_counting() {
        // Counts the cases in which the quantile is below its trivial upper bound.
        let mut informative = 0;
        for population in [5, 12, 30, 60] {
            for marked in (0..=population).step_by(3) {
                for draws in (1..=population).step_by(4) {
                    let urn = Urn { population, marked, draws };
                    for bits in [1u32, 5, 20, 40] {
                        let q = urn.upper_quantile(0.5f64.powi(bits.cast_signed()));
                        assert_eq!(q, exact_quantile(urn, bits), "{urn:?}, 2^-{bits}");
                        informative += u32::from(q < draws.min(marked));
                    }
                }
            }
        }
        assert!(informative > 200, "{informative}");
    }

    #[test]
    fn quantiles_of_degenerate_urns() {
        let quantile = |marked, draws| Urn { population: 10, marked, draws }.upper_quantile(1e-9);
        assert_eq!(quantile(0, 4), 0);
        assert_eq!(quantile(10, 4), 4);
        assert_eq!(quantile(3, 10), 3);
        assert_eq!(quantile(99, 4), 4, "the marked count is capped at the population");
    }

    #[test]
    fn tail_equal_to_the_bound_counts_as_exceeding_it() {
        // P(X > 0) is exactly 1/4: because of `ROUNDING_MARGIN`, it counts as exceeding a bound of 1/4.
        let urn = Urn { population: 4, marked: 1, draws: 1 };
        assert_eq!(urn.upper_quantile(0.25), 1);
        assert_eq!(urn.upper_quantile(0.25 * (1.0 + 4.0 * ROUNDING_MARGIN)), 0);
    }

    #[test]
    fn the_largest_urns_do_not_overflow() {
        for marked in [1, 254, 1000, 1999] {
            for draws in [1, 127, 254] {
                let urn = Urn { population: 2000, marked, draws };
                let q = urn.upper_quantile(1e-20);
                assert!(f64::from(q) >= f64::from(marked) * f64::from(draws) / 2000.0 - 1.0);
                assert!(urn.weights().iter().all(|(_, weight)| weight.is_finite()));
            }
        }
    }
}
