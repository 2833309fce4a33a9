//! The search for the quartiles of one column in one group. Each round's histogram shows where they can lie, and the next
//! round spends its bins there.

use super::axis::{Axis, Span};
use super::histogram::Histogram;
use crate::distributions::Z_95;

/// The shares of the records below the first quartile, the median and the third quartile.
const SHARES: [f64; 3] = [0.25, 0.5, 0.75];

/// With noise, the search keeps the bins that are within this many standard deviations of a quartile's rank.
const SEARCH_DEVIATIONS: f64 = 3.0;

/// Quartiles are given only if the number of values is at least this multiple of the standard deviation of its noise.
const MIN_TOTAL_DEVIATIONS: f64 = 6.0;

/// A quartile with its 95 % interval, which covers sampling error and noise.
#[derive(Debug, Clone, Copy, PartialEq, serde::Serialize)]
pub struct Quantile {
    /// The estimate.
    pub estimate: f64,
    /// The lower end of the interval.
    pub low: f64,
    /// The upper end of the interval.
    pub high: f64,
    /// The 95 % margin of the estimate's distance from the quantile of these records, which noise and bins cause.
    pub noise: f64,
}

/// What a search needs to know about its analysis.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Settings {
    pub(super) axis: Axis,
    /// The largest number of bins in a round.
    pub(super) bins: usize,
    pub(super) is_exact: bool,
    pub(super) is_weighted: bool,
}

/// The state of a search between two rounds.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Search {
    settings: Settings,
    /// The upper ends of the next round's bins.
    pub(super) edges: Vec<f64>,
    /// Where the rounds so far have found each target.
    spans: Vec<Span>,
    latest: Option<Histogram>,
}

impl Search {
    /// Starts with bins that divide the column's whole range.
    pub(super) fn new(settings: Settings) -> Self {
        let Settings { axis, bins, .. } = settings;
        let range = Span { above: axis.min, up_to: axis.max };
        let points = (1..bins - 1).map(|step| axis.divide(range, step as f64 / (bins - 1) as f64));
        Self { settings, edges: axis.edges(points, bins), spans: Vec::new(), latest: None }
    }

    /// Takes in the histogram on the current `edges`, and chooses the next ones.
    pub(super) fn advance(&mut self, histogram: Histogram) {
        let mut spans: Vec<Span> =
            SHARES.iter().flat_map(|share| self.locate_targets(&histogram, *share)).collect();
        for (span, earlier) in spans.iter_mut().zip(&self.spans) {
            *span = span.within(*earlier);
        }
        self.edges = self.refine(&histogram, &spans);
        (self.spans, self.latest) = (spans, Some(histogram));
    }

    /// Returns the three quartiles after the last round, or `None` if there are too few values.
    pub(super) fn quartiles(&self) -> Option<[Quantile; 3]> {
        let histogram = self.latest.as_ref()?;
        let has_values = histogram.total() > MIN_TOTAL_DEVIATIONS * histogram.total_noise();
        let spans = self.spans.chunks((self.spans.len() / SHARES.len()).max(1));
        let quartiles = SHARES.iter().zip(spans).filter_map(|(share, spans)| match *spans {
            [span] => Some(self.noisy_quantile(histogram, *share, span)),
            [below, above, low, high] => {
                let [below, above, low, high] =
                    [below, above, low, high].map(Span::shortest_decimal);
                let fraction = self.order_statistics(histogram.total(), *share).fraction;
                let estimate = below + fraction * (above - below);
                let (low, high) = (low.min(estimate), high.max(estimate));
                Some(Quantile { estimate, low, high, noise: 0.0 })
            }
            _ => None,
        });
        quartiles.collect::<Vec<_>>().try_into().ok().filter(|_| has_values)
    }

    /// With noise, the only target is the range that the quartile's interval can reach. Without noise there are four
    /// values: the two between which the quartile lies, and the ends of its interval.
    fn locate_targets(&self, histogram: &Histogram, share: f64) -> Vec<Span> {
        let (total, sampling) = (histogram.total(), histogram.sampling_variance(share));
        if !self.settings.is_exact {
            return vec![histogram.locate(share * total, sampling, SEARCH_DEVIATIONS)];
        }
        let (rank, margin) = (share * total, Z_95 * sampling.sqrt());
        let Neighbours { below, above, .. } = self.order_statistics(total, share);
        // The rank 0 would be reached by the empty bins before the smallest value.
        let ranks = [below, above, rank - margin, rank + margin];
        ranks.map(|rank| histogram.locate(rank.max(1e-9 * total).min(total), 0.0, 0.0)).into()
    }

    /// Without weights, a quantile lies between two order statistics (type 7 of Hyndman and Fan, 1996, which is R's
    /// default). With weights, it is the first value whose cumulative weight reaches its share (type 1).
    fn order_statistics(&self, total: f64, share: f64) -> Neighbours {
        if self.settings.is_weighted {
            return Neighbours { below: share * total, above: share * total, fraction: 0.0 };
        }
        let position = (total.round() - 1.0).max(0.0) * share;
        // The cumulative count passes `k + 0.5` at the value that has `k` values before it.
        Neighbours {
            below: position.floor() + 0.5,
            above: position.ceil() + 0.5,
            fraction: position - position.floor(),
        }
    }

    fn noisy_quantile(&self, histogram: &Histogram, share: f64, found: Span) -> Quantile {
        let (axis, rank) = (self.settings.axis, share * histogram.total());
        let ends = |sampling: f64| {
            let span = histogram.locate(rank, sampling, Z_95).within(found);
            (axis.lowest(span), span.up_to)
        };
        let ((low, high), (noise_low, noise_high)) =
            (ends(histogram.sampling_variance(share)), ends(0.0));
        let estimate = histogram.interpolate(rank, axis).max(low).min(high);
        Quantile { estimate, low, high, noise: (estimate - noise_low).max(noise_high - estimate) }
    }

    /// Returns edges that include the ends of the spans. Each span that can still be divided gets an equal share of the
    /// other edges, which are placed so that its new bins hold about the same weight.
    fn refine(&self, histogram: &Histogram, spans: &[Span]) -> Vec<f64> {
        let Settings { axis, bins, .. } = self.settings;
        let old_bins: Vec<(Span, f64)> = histogram.bins().collect();
        let mut claims = vec![0.0; old_bins.len()];
        for span in spans {
            let open_weight = |(bin, weight): &(Span, f64)| {
                let is_inside = span.above <= bin.above && bin.up_to <= span.up_to;
                if is_inside && axis.lowest(*bin) < bin.up_to { *weight } else { 0.0 }
            };
            let total: f64 = old_bins.iter().map(open_weight).sum();
            if total > 0.0 {
                for (claim, bin) in claims.iter_mut().zip(&old_bins) {
                    *claim += open_weight(bin) / total;
                }
            }
        }
        let mut points = axis.edges(spans.iter().flat_map(|span| [span.above, span.up_to]), bins);
        let count = bins.saturating_sub(points.len());
        let step = claims.iter().sum::<f64>() / (count + 1) as f64;
        let (mut before, mut placed) = (0.0, 0);
        for ((bin, _), claim) in old_bins.iter().zip(&claims) {
            while placed < count && (placed + 1) as f64 * step < before + claim {
                placed += 1;
                points.push(axis.divide(*bin, (placed as f64 * step - before) / claim));
            }
            before += claim;
        }
        axis.edges(points.into_iter(), bins)
    }
}

/// The ranks of the two values between which a quantile lies, and its position between them.
struct Neighbours {
    below: f64,
    above: f64,
    fraction: f64,
}
