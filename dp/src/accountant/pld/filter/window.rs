//! Hockey-stick curves on a grid of epsilons: composition with an earlier release, and a comparison of curves that also
//! holds between grid points.
//!
//! A hockey-stick divergence `H(e)` is convex and non-increasing in `x = exp(e)`, with `H = 1` at `x = 0`.

use super::super::grid::LossGrid;
use super::normal::Bounds;
use crate::accountant::functions::{exp, exp_m1};

/// A grid of the equidistant epsilons `(first + i) * step`, for `i` below `points`.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Window {
    step: f64,
    first: i64,
    points: usize,
}

impl Window {
    /// Creates a grid that covers the epsilons from `low` (at most 0) to `high` (at least 0), with two extra points at
    /// each end.
    pub fn new(step: f64, low: f64, high: f64) -> Self {
        let first = (low / step).floor() as i64 - 2;
        let last = (high / step).ceil() as i64 + 2;
        Self { step, first, points: (last - first + 1) as usize }
    }

    /// Evaluates a curve at the grid's epsilons.
    pub fn curve<T>(self, at: impl FnMut(f64) -> T) -> Vec<T> {
        (self.first..).take(self.points).map(|index| index as f64 * self.step).map(at).collect()
    }

    /// Returns the part of the grid from epsilon `-step` upwards, and the index in `self` at which that part starts.
    pub fn positive_part(self) -> (Self, usize) {
        let start = (-self.first - 1) as usize;
        (Self { first: -1, points: self.points - start, ..self }, start)
    }

    /// Bounds the curve of a release with loss distribution `pld` composed with later releases, whose curve H is
    /// bounded by `values`. The composed curve is the mean of `H(e - loss)`. The result is an upper bound, because the
    /// chord from `x = 0` to the first grid point lies above the curve, and the curve does not increase beyond the last
    /// grid point.
    pub fn prepend_release(self, pld: &LossGrid, values: &[f64]) -> Vec<f64> {
        let length = pld.mass.len() as i64;
        let points_below_grid = (pld.first + length - 1).max(0);
        let points_above_grid = (-pld.first).max(0);
        let (first_value, last_value) = (values.first().copied(), values.last().copied());
        let chord_drop = 1.0 - first_value.unwrap_or(1.0).min(1.0);
        let chord = (1..=points_below_grid)
            .rev()
            .map(|distance| 1.0 - chord_drop * exp(-(distance as f64) * self.step));
        let upper_padding = (0..points_above_grid).map(|_| last_value.unwrap_or(1.0));
        let padded: Vec<f64> = chord.chain(values.iter().copied()).chain(upper_padding).collect();
        let mut sums = vec![pld.infinity; values.len()];
        for (index, mass) in (pld.first..).zip(&pld.mass) {
            let from = (points_below_grid - index) as usize;
            for (sum, value) in sums.iter_mut().zip(&padded[from..]) {
                *sum += mass * value;
            }
        }
        sums
    }

    /// Whether the curve through `values` stays below `limit` at every epsilon from the second grid point upwards.
    /// `limit_floor` is a lower bound on the limit at every epsilon, including those beyond the grid.
    ///
    /// Between two adjacent grid points, the curve through `values` lies below its chord. The limit is convex, so it
    /// lies above the extended chords of the two adjacent intervals. These two lines cross once, and the values' chord
    /// is compared with them at the crossing.
    pub fn stays_below(self, values: &[f64], limit: &[Bounds], limit_floor: f64) -> bool {
        // Distances in exp(e), divided by exp(e) at the current point: to the previous point, to the next, and from the
        // next to the one after it.
        let (back, forward) = (-exp_m1(-self.step), exp_m1(self.step));
        let further = forward * exp(self.step);
        let mut intervals = limit.windows(4).zip(values.windows(4));
        let below = |(limit, values): (&[Bounds], &[f64])| {
            let ([before, here, after, next], [_, value, following, _]) = (limit, values) else {
                return false;
            };
            if *value > here.low || *following > after.low {
                return false;
            }
            let left_slope = (here.low - before.high) / back;
            let right_slope = (next.high - after.low) / further;
            if right_slope <= left_slope {
                return true;
            }
            let crossing =
                (here.low - after.low + right_slope * forward) / (right_slope - left_slope);
            let crossing = crossing.clamp(0.0, forward);
            value + (following - value) / forward * crossing <= here.low + left_slope * crossing
        };
        let end = values.len().checked_sub(2).and_then(|end| values.get(end));
        end.is_some_and(|end| *end <= limit_floor) && intervals.all(below)
    }
}

#[cfg(test)]
mod tests {
    use super::super::GaussianLimit;
    use super::super::normal::{PrivacyProfile, hockey_stick};
    use super::*;

    fn exactly(value: f64) -> Bounds {
        Bounds { low: value, high: value }
    }

    #[test]
    fn prepend_release_averages_the_curve_over_the_loss() {
        let window = Window::new(0.5, -2.0, 3.0);
        let later_curve = window.curve(|epsilon| hockey_stick(1.0, epsilon).high);
        let pld = LossGrid { step: 0.5, first: -1, mass: vec![0.3, 0.0, 0.0, 0.6], infinity: 0.1 };
        let composed_curve = window.prepend_release(&pld, &later_curve);
        assert_eq!(composed_curve.len(), later_curve.len());
        for (i, found) in composed_curve.iter().enumerate().take(later_curve.len() - 1).skip(2) {
            let exact = 0.3 * later_curve[i + 1] + 0.6 * later_curve[i - 2] + 0.1;
            assert!((found - exact).abs() < 1e-15, "{i}");
        }
        // Where `epsilon - loss` lies outside the grid, the result is only an upper bound.
        let lowest = window.curve(|epsilon| epsilon)[0];
        let exact = 0.3 * later_curve[1] + 0.6 * hockey_stick(1.0, lowest - 1.0).high + 0.1;
        assert!(composed_curve[0] >= exact && composed_curve[0] < exact + 0.01);
    }

    #[test]
    fn a_curve_is_compared_with_its_limit_between_grid_points_too() {
        let limit = |failure| GaussianLimit { mu_squared: 1.0, failure, leak: 0.0, decay: 3.0 };
        let (limit_profile, lower_profile) =
            (PrivacyProfile::new(&limit(1e-6), 0.5), PrivacyProfile::new(&limit(0.7e-6), 0.5));
        for step in [0.3, 0.01] {
            let (window, start) = Window::new(step, -1.0, 6.0).positive_part();
            assert!(start > 0 && window.curve(|epsilon| epsilon)[1] == 0.0);
            let limit_curve = window.curve(|epsilon| limit_profile.at(epsilon));
            let scaled =
                |factor: f64| window.curve(|epsilon| lower_profile.at(epsilon).low * factor);
            let below = |factor, limit_floor| {
                window.stays_below(&scaled(factor), &limit_curve, limit_floor)
            };
            // The curve is below the limit at the grid points, but its chords are not.
            assert!(!below(1.0, 0.4e-6), "{step}");
            // On a coarser grid the chords lie further above the curve, so the curve must be scaled down more to pass.
            let low = if step < 0.1 { 0.98 } else { 0.02 };
            assert!(below(low, 0.4e-6) && !below(1.01, 0.4e-6), "{step}");
            assert!(
                !below(low, 1e-9),
                "{step}: the curve exceeds the limit's floor beyond the grid"
            );
        }
        // A curve that is linear in `exp(epsilon)` equals its chords, so even a tiny margin below the limit suffices.
        let (window, _) = Window::new(0.1, 0.0, 1.0).positive_part();
        let line = |epsilon: f64| 0.9 - 0.1 * epsilon.exp();
        let limit_curve = window.curve(|epsilon| exactly(line(epsilon)));
        let values = window.curve(|epsilon| line(epsilon) - 1e-12);
        assert!(window.stays_below(&values, &limit_curve, 1.0));
    }
}
