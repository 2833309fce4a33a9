//! Simulated noise for the confidence intervals of an answer (a parametric bootstrap).
//!
//! These draws are not secret. They are deterministic, so that all parties compute the same intervals.

/// Number of noise draws per sum.
pub(crate) const DRAWS: usize = 400;

/// Fraction of the draws that lies beyond each end of an interval.
const TAIL: f64 = 0.025;

/// Standard normal deviates, one from each of [`DRAWS`] equally likely strata, reshuffled for each sum (Latin hypercube
/// sampling). The interval of a single sum therefore has no Monte Carlo error, however the deviates are shuffled.
pub(crate) struct Draws {
    deviates: Vec<f64>,
    rng_state: u64,
}

impl Draws {
    pub(crate) fn new() -> Self {
        const STEP: f64 = 1e-3;
        let density = |x: f64| (-x * x / 2.0).exp() / std::f64::consts::TAU.sqrt();
        // Find the median of each stratum by integrating the normal density.
        let (mut x, mut cdf) = (-6.0, 0.0);
        let midpoints = (0..DRAWS).map(|draw| (draw as f64 + 0.5) / DRAWS as f64);
        let deviates = midpoints.map(|probability| {
            while cdf < probability {
                cdf += density(x + STEP / 2.0) * STEP;
                x += STEP;
            }
            x
        });
        Self { deviates: deviates.collect(), rng_state: 7 }
    }

    /// Reshuffles the deviates and returns them.
    pub(crate) fn shuffled(&mut self) -> &[f64] {
        for last in (1..self.deviates.len()).rev() {
            self.deviates
                .swap(last, (splitmix64(&mut self.rng_state) % (last as u64 + 1)) as usize);
        }
        &self.deviates
    }
}

/// Returns the next output of the SplitMix64 generator.
fn splitmix64(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let z = (*state ^ (*state >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// Returns the central 95 % interval of the values; `None` if the statistic is undefined in more than 5 % of the
/// `DRAWS` draws. `values` omits those draws. An interval from the remaining draws would be too narrow: for a
/// correlation in which one column is nearly constant, it would contain the true value in only 83 % of cases.
pub(crate) fn percentile_interval(mut values: Vec<f64>) -> Option<(f64, f64)> {
    if values.len() < DRAWS - DRAWS / 20 {
        return None;
    }
    values.sort_by(f64::total_cmp);
    let position = (TAIL * values.len() as f64 - 0.5).max(0.0);
    let (index, fraction) = (position as usize, position.fract());
    let interpolate = |a: f64, b: f64| a * (1.0 - fraction) + b * fraction;
    let last = values.len() - 1;
    let low = interpolate(*values.get(index)?, *values.get(index + 1)?);
    let high = interpolate(*values.get(last - index)?, *values.get(last - index - 1)?);
    Some((low, high))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deviates_are_normal_and_give_a_95_percent_interval() {
        let mut draws = Draws::new();
        let (low, high) = percentile_interval(draws.shuffled().to_vec()).unwrap();
        assert!((low + 1.96).abs() < 3e-3 && (high - 1.96).abs() < 3e-3, "{low} {high}");
        let square: f64 = draws.shuffled().iter().map(|z| z * z).sum();
        assert!((square / DRAWS as f64 - 1.0).abs() < 0.01);
        // The interval of a sum of two independent draws is wider by the square root of two.
        let first = draws.shuffled().to_vec();
        let sum = first.iter().zip(draws.shuffled()).map(|(a, b)| a + b).collect();
        let (low, high) = percentile_interval(sum).unwrap();
        assert!(((high - low) / 2.0 / 1.96 / 2.0_f64.sqrt() - 1.0).abs() < 0.1, "{low} {high}");
        assert!(
            percentile_interval(vec![1.0; 370]).is_none()
                && percentile_interval(vec![1.0; 390]).is_some(),
            "an interval needs values from at least 380 of the 400 draws"
        );
    }
}
