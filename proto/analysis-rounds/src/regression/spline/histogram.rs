//! The histograms with which the first rounds of a fit measure the distribution of a spline's input. Each round's bins
//! follow the counts of the rounds before it, so that wide bounds do little harm.
//!
//! With noise, the first round finds where the records are, and the second has bins with about equally many records.
//! Without noise, each round subdivides the bins that hold the order statistics from which the knots are computed.

use super::distribution::{Distribution, divide};
use super::knots::{self, PERCENTILES};
use super::spec::Spline;

const NOISY_ROUNDS: usize = 2;
const EXACT_ROUNDS: usize = 5;

/// The number of values that a spline has in a round's vector.
const NOISY_BINS: usize = 48;
const EXACT_BINS: usize = 2048;

/// The first noisy round has this many equal bins. Towards 0, where a skewed column has most of its records, further
/// edges lie at these powers of 1/2 times the distance to each bound.
const EQUAL_BINS: usize = 24;
const HALVINGS: std::ops::RangeInclusive<u32> = 5..=12;

/// The records are taken to lie between the outermost bins whose counts exceed `VISIBLE_COUNT` standard deviations of
/// the noise, and in the adjoining bins as long as theirs exceed `ADJOINING_COUNT`.
const VISIBLE_COUNT: f64 = 4.0;
const ADJOINING_COUNT: f64 = 2.0;

/// A bin of the second noisy round is meant to hold this many standard deviations of the noise.
const TARGET_COUNT: f64 = 8.0;

/// No honest count exceeds this.
const MAX_COUNT: f64 = 1e18;

/// Returns the number of rounds.
pub(super) fn rounds(is_exact: bool) -> usize {
    if is_exact { EXACT_ROUNDS } else { NOISY_ROUNDS }
}

/// Returns the largest number of bins.
pub(super) fn max_bins(is_exact: bool) -> usize {
    if is_exact { EXACT_BINS } else { NOISY_BINS }
}

/// What the rounds so far have shown about one spline's input.
pub(super) struct Histograms<'a> {
    spline: &'a Spline,
    range: (f64, f64),
    is_exact: bool,
    /// The edges of the next round's bins.
    pub edges: Vec<f64>,
    /// `None` before the first round.
    pub distribution: Option<Distribution>,
}

impl<'a> Histograms<'a> {
    /// `range` is the input's public range.
    pub fn new(spline: &'a Spline, range: (f64, f64), is_exact: bool) -> Self {
        let (low, high) = range;
        let inner: Vec<f64> = if is_exact {
            divide(low, high, EXACT_BINS / 2).collect()
        } else {
            let anchor = 0.0_f64.max(low).min(high);
            let halves = HALVINGS.flat_map(|halvings| {
                [low, high].map(|bound| anchor + (bound - anchor) / f64::from(1_u32 << halvings))
            });
            divide(low, high, EQUAL_BINS).chain(halves).chain([anchor]).collect()
        };
        let mut histograms =
            Self { spline, range, is_exact, edges: Vec::new(), distribution: None };
        let boundary = spline.boundary.filter(|_| is_exact).map(|[from, to]| [from, to.next_up()]);
        histograms.set_edges(inner.into_iter().chain(boundary.into_iter().flatten()));
        histograms
    }

    /// Takes a round's counts, of which there are [`max_bins`], and the standard deviation of their noise.
    pub fn update(&mut self, counts: &[f64], noise: f64) {
        let counts = counts.iter().take(self.edges.len() - 1);
        let counts: Vec<f64> = counts.map(|count| count.clamp(0.0, MAX_COUNT)).collect();
        let edges = self.edges.clone();
        let distribution = match self.distribution.take() {
            earlier if self.is_exact => {
                let latest =
                    Distribution::from_counts(edges, counts.iter().map(|count| count.round()));
                let merge = |earlier: Distribution| {
                    earlier.with_edges_of(&latest, |edge| latest.rank_of(edge))
                };
                let merged = earlier.map_or_else(|| latest.clone(), merge);
                self.subdivide(&merged);
                merged
            }
            None => {
                let first = Distribution::from_counts(edges, keep_visible(counts, noise));
                let affordable = (first.total() / (TARGET_COUNT * noise)) as usize;
                let bins = affordable.max(2 * self.spline.knot_count).min(NOISY_BINS - 1);
                self.set_edges((1..bins).map(|bin| first.quantile(bin as f64 / bins as f64)));
                first
            }
            Some(first) => reweight(&first, edges, &counts, noise),
        };
        self.distribution = Some(distribution);
    }

    /// Spends the next round's bins on the bins that hold a wanted order statistic.
    fn subdivide(&mut self, distribution: &Distribution) {
        let percentiles = PERCENTILES.map(|share| share * (distribution.total() - 1.0));
        let positions = knots::exact_positions(self.spline, distribution).into_iter().flatten();
        let ranks = positions.chain(percentiles).flat_map(|rank| [rank.floor(), rank.ceil()]);
        let mut bins: Vec<usize> = ranks.map(|rank| distribution.bin_at_rank(rank)).collect();
        bins.sort_unstable();
        bins.dedup();
        let parts = (EXACT_BINS - 1) / bins.len() - 1;
        let edges = &distribution.edges;
        self.set_edges(bins.into_iter().flat_map(|bin| divide(edges[bin], edges[bin + 1], parts)));
    }

    /// Sets bins that cover the public range, including its upper end.
    fn set_edges(&mut self, inner: impl Iterator<Item = f64>) {
        let (low, high) = self.range;
        let inner = inner.filter(|edge| low < *edge && *edge < high);
        self.edges = inner.chain([low, high.next_up()]).collect();
        self.edges.sort_by(f64::total_cmp);
        self.edges.dedup();
    }
}

/// Clears the bins beyond the range in which the noise cannot explain the counts. If it can explain all of them, the
/// range is that of the largest count.
fn keep_visible(mut counts: Vec<f64>, noise: f64) -> Vec<f64> {
    let largest = counts.iter().copied().fold(0.0, f64::max);
    let is_visible = |count: &f64| *count >= largest.min(VISIBLE_COUNT * noise);
    let is_adjoining = |count: &&f64| **count > ADJOINING_COUNT * noise;
    let first = counts.iter().position(is_visible).unwrap_or(0);
    let end = counts.iter().rposition(is_visible).map_or(counts.len(), |last| last + 1);
    let first = first - counts[..first].iter().rev().take_while(is_adjoining).count();
    let end = end + counts[end..].iter().take_while(is_adjoining).count();
    counts[..first].fill(0.0);
    counts[end..].fill(0.0);
    counts
}

/// Combines both noisy rounds: the second gives the count of each of its bins, and the first how the records are spread
/// within them.
fn reweight(first: &Distribution, edges: Vec<f64>, counts: &[f64], noise: f64) -> Distribution {
    // A bin whose count is both far below its share and within the noise is taken to be empty.
    let threshold = (first.total() / counts.len() as f64 / 4.0).min(VISIBLE_COUNT * noise);
    let counts = || counts.iter().map(|count| if *count < threshold { 0.0 } else { *count });
    let first_ranks = edges.iter().map(|edge| first.rank_of(*edge)).collect();
    let by_first_rank = Distribution::from_counts(first_ranks, counts());
    let second = Distribution::from_counts(edges, counts());
    second.with_edges_of(first, |edge| by_first_rank.rank_of(first.rank_of(edge)))
}
