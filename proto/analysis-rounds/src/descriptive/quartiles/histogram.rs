//! One round's histogram of a column in one group, and the bins in which a given rank can lie.

use super::axis::{Axis, Span};
use crate::isotonic::non_decreasing;

/// A cumulative weight that is within this share of a rank has reached it, whatever the floating-point error.
const RANK_TOLERANCE: f64 = 1e-11;

/// The (weighted) numbers of records in consecutive bins. The first bin holds only the column's lower bound.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Histogram {
    /// The upper end of each bin.
    edges: Vec<f64>,
    /// The weight up to each edge, with its noise.
    cumulative: Vec<f64>,
    /// The nearest non-decreasing sequence between 0 and the total.
    monotone: Vec<f64>,
    /// The sum of the squared weights in each bin.
    squares: Vec<f64>,
    /// The standard deviation of the noise in the weight of one bin.
    noise: f64,
}

impl Histogram {
    /// `weights` and `squares` have a value for each of the `edges`.
    pub(super) fn new(edges: Vec<f64>, weights: &[f64], squares: Vec<f64>, noise: f64) -> Self {
        let add = |sum: &mut f64, weight: &f64| {
            *sum += weight;
            Some(*sum)
        };
        let cumulative: Vec<f64> = weights.iter().scan(0.0, add).collect();
        let total = cumulative.last().copied().unwrap_or_default();
        let mut monotone = non_decreasing(&cumulative);
        monotone.iter_mut().for_each(|sum| *sum = sum.min(total).max(0.0));
        Self { edges, cumulative, monotone, squares, noise }
    }

    pub(super) fn total(&self) -> f64 {
        self.cumulative.last().copied().unwrap_or_default()
    }

    /// Returns the standard deviation of the noise in the total.
    pub(super) fn total_noise(&self) -> f64 {
        self.noise * (self.edges.len() as f64).sqrt()
    }

    /// Returns each bin with its weight, which is not negative.
    pub(super) fn bins(&self) -> impl Iterator<Item = (Span, f64)> {
        let before = [0.0].into_iter().chain(self.monotone.iter().copied());
        let weights = self.monotone.iter().zip(before).map(|(sum, before)| sum - before);
        weights.enumerate().map(|(bin, weight)| (self.span(bin, bin), weight))
    }

    /// Returns the sampling variance of the weight below the true quantile at `share`, less that share of the total. It
    /// is `n * share * (1 - share)` for `n` records without weights.
    pub(super) fn sampling_variance(&self, share: f64) -> f64 {
        let (bin, fraction) = self.crossing(share * self.total());
        let all: f64 = self.squares.iter().sum();
        let below = self.squares.iter().take(bin).sum::<f64>()
            + fraction * self.squares.get(bin).copied().unwrap_or_default();
        let below = below.min(all).max(0.0);
        (1.0 - share) * (1.0 - share) * below + share * share * (all - below).max(0.0)
    }

    /// Returns the bins that may hold the first value whose cumulative weight reaches `rank`. An edge is excluded if its
    /// cumulative weight, and that of every edge further out, differs from the rank by `deviations` standard deviations
    /// of the noise and the `sampling` variance. Nothing is assumed about the values within a bin.
    pub(super) fn locate(&self, rank: f64, sampling: f64, deviations: f64) -> Span {
        let (rank, bins) = (rank * (1.0 - RANK_TOLERANCE), self.edges.len());
        let share = if self.total() > 0.0 { rank / self.total() } else { 0.0 };
        let margin = |bin: usize| {
            let (below, above) = ((bin + 1) as f64, bins.saturating_sub(bin + 1) as f64);
            let terms = below * (1.0 - share) * (1.0 - share) + above * share * share;
            deviations * (sampling + self.noise * self.noise * terms).sqrt()
        };
        let sums = || self.cumulative.iter().enumerate();
        let first = sums().position(|(bin, sum)| sum + margin(bin) >= rank).unwrap_or(bins);
        let last = sums().rposition(|(bin, sum)| sum - margin(bin) < rank).map_or(0, |bin| bin + 1);
        let top = bins.saturating_sub(1);
        self.span(first.min(top), last.max(first).min(top))
    }

    /// Returns the value at `rank`, if the values are spread evenly within its bin.
    pub(super) fn interpolate(&self, rank: f64, axis: Axis) -> f64 {
        let (bin, fraction) = self.crossing(rank);
        let span = self.span(bin, bin);
        let value = axis.divide(span, fraction);
        let value = if axis.is_whole { value.ceil() } else { value };
        value.max(axis.lowest(span)).min(span.up_to)
    }

    /// Returns the bin in which the cumulative weight reaches `rank`, and the share of the bin's weight that is needed.
    fn crossing(&self, rank: f64) -> (usize, f64) {
        let mut before = 0.0;
        for (bin, sum) in self.monotone.iter().enumerate() {
            if *sum >= rank && *sum > before {
                return (bin, (rank - before) / (sum - before));
            }
            before = *sum;
        }
        (self.edges.len().saturating_sub(1), 1.0)
    }

    fn span(&self, first: usize, last: usize) -> Span {
        let edge = |bin: Option<usize>| bin.and_then(|bin| self.edges.get(bin)).copied();
        Span {
            above: edge(first.checked_sub(1)).unwrap_or(f64::NEG_INFINITY),
            up_to: edge(Some(last)).unwrap_or(f64::INFINITY),
        }
    }
}
