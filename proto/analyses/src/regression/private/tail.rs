//! The upper tail of the distribution of the privacy units' score norms, extrapolated from a noisy histogram.
//!
//! A few units with large scores, hidden by the histogram's noise, can strongly influence a coefficient. A Pareto
//! distribution, fitted to the last significant bins, predicts how much of their scores a clip norm removes.

use crate::regression::scores::{NORM_BINS, norm_bin_end};

/// A bin is significant if its count exceeds this multiple of the noise's standard deviation.
pub(super) const VISIBLE_COUNT: f64 = 3.5;

/// The fitted bins should hold at least `FITTED_UNITS + FITTED_UNITS_PER_NOISE * noise` privacy units.
const FITTED_UNITS: f64 = 50.0;
const FITTED_UNITS_PER_NOISE: f64 = 20.0;

/// A first bin that adds this much to the chi-square belongs to the distribution's body, and is left out of the fit.
const MAX_BIN_MISFIT: f64 = 6.0;

/// A Pareto tail: `units * (start / norm)^index` units exceed a norm between `start` and `end`.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tail {
    start: f64,
    end: f64,
    units: f64,
    index: f64,
}

impl Tail {
    /// Fits a tail to the last significant bins and all later bins. The bins' ends are multiples of `scale`, and `end`
    /// is the largest plausible norm. Returns `None` if only the first bin, which has no lower end, is significant.
    pub fn fit(bins: &[f64], noise: f64, scale: f64, end: f64) -> Option<Self> {
        let last = (1..NORM_BINS).rfind(|bin| {
            // Noise alone occasionally lifts a single bin, so the bin before it must not look empty.
            bins[*bin] > VISIBLE_COUNT * noise && bins[bin - 1] > 2.0 * noise
        })?;
        let min_units = FITTED_UNITS + FITTED_UNITS_PER_NOISE * noise;
        // The fit stops at a peak, such as that of the units with a rare event, because a tail only falls.
        let is_first = |bin: &usize| {
            bins[*bin..=last].iter().sum::<f64>() >= min_units
                || bins[bin - 1] < bins[*bin] - VISIBLE_COUNT * noise
        };
        let fit_from = |first: usize| {
            // The indices run from 0.55 to 11.95, which avoids the pole of `excess` at 1.
            let mut candidates = (5..120).map(|step| {
                let index = (f64::from(step) + 0.5) / 10.0;
                let (units, misfit) = fit_units(&bins[first..], noise, index);
                (Self { start: scale * norm_bin_end(first - 1), end, units, index }, misfit)
            });
            let min_misfit =
                candidates.clone().map(|(_, misfit)| misfit).fold(f64::INFINITY, f64::min);
            // Underestimating the tail reduces the intervals' coverage, so choose the heaviest tail within a standard
            // error of the best fit.
            candidates
                .find(|(_, misfit)| *misfit <= min_misfit + 1.0)
                .map(|(tail, _)| (tail, min_misfit))
        };
        let first = (1..=last).rfind(is_first).unwrap_or(1);
        let (mut tail, mut misfit) = fit_from(first)?;
        for (later_tail, later_misfit) in (first + 1..=last).filter_map(fit_from) {
            if misfit - later_misfit < MAX_BIN_MISFIT {
                break;
            }
            (tail, misfit) = (later_tail, later_misfit);
        }
        Some(tail)
    }

    /// Returns the expected total by which the norms exceed `clip_norm`. The summed score loses this much if all the
    /// clipped scores point the same way.
    pub fn excess(&self, clip_norm: f64) -> f64 {
        let integral = |norm: f64| {
            self.units * norm * libm::pow(self.start / norm, self.index) / (1.0 - self.index)
        };
        (integral(self.end) - integral(clip_norm.min(self.end))).max(0.0)
    }
}

/// Returns the number of units in a tail with this index, by weighted least squares, and the chi-square of that fit.
fn fit_units(bins: &[f64], noise: f64, index: f64) -> (f64, f64) {
    let ratio = libm::pow(norm_bin_end(0) / norm_bin_end(1), index);
    let (mut share, mut shares, mut products, mut counts) = (1.0 - ratio, 0.0, 0.0, 0.0);
    for count in bins {
        let weight = 1.0 / (noise * noise + count.max(1.0));
        shares += weight * share * share;
        products += weight * share * count;
        counts += weight * count * count;
        share *= ratio;
    }
    (products / shares, counts - products * products / shares)
}
