//! A record's exposure to the intervals of the baseline hazard, from sums over whole intervals that a round computes once.
//!
//! Let `z_k` be the whitened indicator of interval `k`, and `e_k` the record's cumulative baseline hazard there. Its score
//! and information need the mean `m = Σ e_k z_k / Σ e_k` and the scatter matrix `Σ e_k (z_k - m)(z_k - m)'`. Only the
//! last `e_k` differs between records that end in the same interval, so one weighted update (West 1979) gives both. The
//! work therefore does not depend on the record's time.

use crate::linear_algebra::{Matrix, add_scaled, dot};
use crate::regression::triangle;

/// One interval, with the sums over all earlier ones.
#[derive(Debug, Clone)]
pub struct Interval {
    /// The baseline hazard.
    hazard: f64,
    earlier_hazard: f64,
    earlier_mean: Vec<f64>,
    /// Packed like `step_product`.
    earlier_scatter: Vec<f64>,
    earlier_trace: f64,
    /// `z_k - earlier_mean`, its packed outer product, and its squared norm.
    step: Vec<f64>,
    step_product: Vec<f64>,
    step_square: f64,
}

/// The exposure of a record whose time lies in one interval.
#[derive(Debug, Clone, Copy)]
pub struct Exposure<'a> {
    last: &'a Interval,
    /// `Σ e_k`, which is positive.
    pub cumulative_hazard: f64,
    /// The last interval's part of it.
    share: f64,
}

impl Interval {
    /// Returns the intervals with these widths. Their log hazards follow the first `terms` of the `parameters`. Any
    /// further parameters are padding.
    pub fn all(widths: &[f64], parameters: &[f64], terms: usize, whitening: &Matrix) -> Vec<Self> {
        let size = parameters.len() - terms;
        let mut intervals: Vec<Self> = Vec::new();
        for (k, log_hazard) in parameters[terms..].iter().take(widths.len()).enumerate() {
            let before = intervals.last().map(|before| before.exposure(widths[k - 1]));
            let (mut mean, mut scatter) = (vec![0.0; size], vec![0.0; triangle::length(size)]);
            if let Some(before) = before {
                before.add_mean(&mut mean);
                before.add_scatter(&mut scatter, 1.0);
            }
            let step: Vec<f64> =
                (0..size).map(|row| whitening[(terms + row, terms + k)] - mean[row]).collect();
            let mut step_product = vec![0.0; scatter.len()];
            triangle::add_outer(&mut step_product, 1.0, &step);
            intervals.push(Self {
                hazard: libm::exp(*log_hazard),
                earlier_hazard: before.map_or(0.0, |before| before.cumulative_hazard),
                earlier_mean: mean,
                earlier_scatter: scatter,
                earlier_trace: before.map_or(0.0, Exposure::scatter_trace),
                step_square: dot(&step, &step),
                step,
                step_product,
            });
        }
        intervals
    }

    /// Returns the exposure of a record that leaves after this `width` of the interval.
    #[inline]
    pub fn exposure(&self, width: f64) -> Exposure<'_> {
        let own = self.hazard * width;
        let cumulative_hazard = (self.earlier_hazard + own).max(f64::MIN_POSITIVE);
        Exposure { last: self, cumulative_hazard, share: own / cumulative_hazard }
    }
}

impl Exposure<'_> {
    /// Adds `m` to `target`.
    #[inline]
    pub fn add_mean(self, target: &mut [f64]) {
        add_combination(target, [1.0, self.share], [&self.last.earlier_mean, &self.last.step]);
    }

    /// Adds `factor` times the last interval's `z_k - m` to `target`.
    #[inline]
    pub fn add_deviation(self, target: &mut [f64], factor: f64) {
        add_scaled(target, factor * (1.0 - self.share), &self.last.step);
    }

    /// Adds `factor` times the scatter matrix to the last rows of a packed matrix, unless that is empty.
    #[inline]
    pub fn add_scatter(self, packed: &mut [f64], factor: f64) {
        let Interval { earlier_hazard, earlier_scatter, step_product, .. } = self.last;
        let start = packed.len().saturating_sub(earlier_scatter.len());
        let factors = [factor, factor * (earlier_hazard * self.share)];
        add_combination(&mut packed[start..], factors, [earlier_scatter, step_product]);
    }

    /// Returns the trace of the scatter matrix.
    #[inline]
    pub fn scatter_trace(self) -> f64 {
        self.last.earlier_trace + self.last.earlier_hazard * self.share * self.last.step_square
    }
}

/// Adds a linear combination of two vectors to `target`.
#[inline]
fn add_combination(target: &mut [f64], factors: [f64; 2], [first, second]: [&[f64]; 2]) {
    for ((value, first), second) in target.iter_mut().zip(first).zip(second) {
        *value += factors[0] * first + factors[1] * second;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::regression::tests::Random;

    #[test]
    fn the_update_equals_the_sums_over_a_records_intervals() {
        const TERMS: usize = 2;
        let (widths, mut random) = ([0.3, 0.0, 1.1, 0.2], Random(1));
        // The last parameter is padding.
        let parameters = [0.5, -0.5, -1.0, 0.0, 2.0, -6.0, 0.0];
        let size = parameters.len() - TERMS;
        let whitening = Matrix::from_fn(parameters.len(), |_, _| random.uniform());
        let indicator =
            |k: usize| (0..size).map(|row| whitening[(TERMS + row, TERMS + k)]).collect();
        let indicators: Vec<Vec<f64>> = (0..widths.len()).map(indicator).collect();
        let intervals = Interval::all(&widths, &parameters, TERMS, &whitening);
        assert_eq!(intervals.len(), widths.len());
        for (last, part) in (0..widths.len()).flat_map(|last| [(last, 0.0), (last, 0.4)]) {
            let hazard = |k: usize| {
                parameters[TERMS + k].exp() * widths[k] * if k == last { part } else { 1.0 }
            };
            let total = (0..=last).map(hazard).sum::<f64>().max(f64::MIN_POSITIVE);
            let (mut mean, mut deviation) = (vec![0.0; size], Vec::new());
            (0..=last).for_each(|k| add_scaled(&mut mean, hazard(k) / total, &indicators[k]));
            let (mut scatter, mut trace) = (vec![0.0; triangle::length(size)], 0.0);
            for (k, indicator) in indicators.iter().enumerate().take(last + 1) {
                deviation.clone_from(indicator);
                add_scaled(&mut deviation, -1.0, &mean);
                triangle::add_outer(&mut scatter, 3.0 * hazard(k), &deviation);
                trace += hazard(k) * dot(&deviation, &deviation);
            }

            let exposure = intervals[last].exposure(widths[last] * part);
            let assert_close = |expected: &[f64], add: &dyn Fn(&mut [f64])| {
                let mut found = vec![0.0; expected.len()];
                add(&mut found);
                let is_close = found.iter().zip(expected).all(|(a, b)| (a - b).abs() < 1e-12);
                assert!(is_close, "interval {last}, {part}: {found:?} {expected:?}");
            };
            assert_close(&mean, &|found| exposure.add_mean(found));
            assert_close(&deviation, &|found| exposure.add_deviation(found, 1.0));
            assert_close(&scatter, &|found| exposure.add_scatter(found, 3.0));
            assert_close(&[total], &|found| found[0] = exposure.cumulative_hazard);
            assert_close(&[trace], &|found| found[0] = exposure.scatter_trace());
        }
    }
}
