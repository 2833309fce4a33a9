//! The hazard and the mean terms of the rows at risk, for each stratum and bin of time, as the rounds of a noisy
//! stratified Cox model use them.
//!
//! A row's terms `z` are centred on the mean `c` of its risk set. Its score is `∫ (z - c) (dN - dΛ)`, where `N` counts
//! its events and `Λ` is its fitted cumulative hazard. The score is unbiased if either the hazard or the means are right,
//! so their errors matter only as a product.

use super::axis::{Span, TimeAxis};
use crate::linear_algebra::add_scaled;

/// Below this fraction of the cumulative hazard, an exposure is too short for differences of cumulative sums.
const MIN_RELATIVE_EXPOSURE: f64 = 1e-6;

/// One bin of one stratum.
#[derive(Debug, Clone)]
pub(in crate::regression) struct Step {
    /// The weight of the step's events and of its hazard; 0 for a step that is left out.
    pub weight: f64,
    /// The increment of the cumulative baseline hazard, without the weight.
    pub hazard: f64,
    /// The mean whitened terms of the rows at risk.
    pub centre: Vec<f64>,
}

/// A [`Step`] with the totals of the earlier steps of its stratum.
#[derive(Debug, Clone, Copy)]
struct Totals {
    weight: f64,
    /// The weighted hazard of the step, and that of all earlier steps.
    hazard: f64,
    start: f64,
}

/// The steps of all strata, with cumulative sums from which a row's score follows in constant time.
#[derive(Debug, Clone)]
pub(in crate::regression) struct Centring {
    pub axis: TimeAxis,
    size: usize,
    totals: Vec<Totals>,
    /// Three vectors of `size` values for each step: its centre `c`, and `∫ c dΛ` and `∫ Λ c dΛ` up to its start.
    vectors: Vec<f64>,
    /// Whether each stratum has a step that is not left out.
    is_used: Vec<bool>,
}

/// A row's weighted cumulative baseline hazard, and the weight of an event at its exit.
#[derive(Debug, Clone, Copy)]
pub(in crate::regression) struct Exposure {
    pub hazard: f64,
    pub event_weight: f64,
}

impl Centring {
    /// Creates the table from `steps`, which lists the bins of each stratum in turn.
    pub fn new(axis: TimeAxis, steps: &[Step]) -> Self {
        let size = steps.first().map_or(0, |step| step.centre.len());
        let (mut totals, mut vectors, mut is_used) = (Vec::new(), Vec::new(), Vec::new());
        for stratum in steps.chunks(axis.bin_count()) {
            let (mut start, mut sum, mut moment) = (0.0, vec![0.0; size], vec![0.0; size]);
            let has_weight = |step: &&Step| step.weight > 0.0;
            let last_used = stratum.iter().rfind(has_weight);
            is_used.push(last_used.is_some());
            for (bin, step) in stratum.iter().enumerate() {
                // A step that is left out has no estimated centre, but a row that enters there needs one.
                let centre =
                    &stratum[bin..].iter().find(has_weight).or(last_used).unwrap_or(step).centre;
                let hazard = if step.weight > 0.0 { step.weight * step.hazard } else { 0.0 };
                totals.push(Totals { weight: step.weight, hazard, start });
                vectors.extend(centre.iter().chain(&sum).chain(&moment));
                add_scaled(&mut sum, hazard, centre);
                add_scaled(&mut moment, hazard * (start + hazard / 2.0), centre);
                start += hazard;
            }
        }
        Self { axis, size, totals, vectors, is_used }
    }

    /// Whether the fit uses any of a stratum's time.
    #[inline]
    pub fn uses(&self, stratum: usize) -> bool {
        self.is_used[stratum]
    }

    /// Returns the weight of an event in one bin of a stratum.
    #[inline]
    pub fn weight(&self, stratum: usize, bin: usize) -> f64 {
        self.step(stratum, bin).0.weight
    }

    /// Returns the mean whitened terms in one bin of a stratum.
    #[inline]
    fn centre(&self, stratum: usize, bin: usize) -> &[f64] {
        self.step(stratum, bin).1[0]
    }

    /// Iterates over all bins of a row's stratum. Each has the weighted baseline hazard to which the row is exposed, and
    /// the mean whitened terms.
    #[inline]
    pub fn along(&self, span: Span) -> impl Iterator<Item = (f64, &[f64])> {
        let (bins, size) = (self.axis.bin_count(), self.size);
        let totals = &self.totals[span.stratum * bins..][..bins];
        let vectors = &self.vectors[3 * size * span.stratum * bins..];
        (0..bins).map(move |bin| {
            (span.share(bin) * totals[bin].hazard, &vectors[3 * size * bin..][..size])
        })
    }

    #[inline]
    fn step(&self, stratum: usize, bin: usize) -> (Totals, [&[f64]; 3]) {
        let index = stratum * self.axis.bin_count() + bin;
        let vector = |part: usize| &self.vectors[(3 * index + part) * self.size..][..self.size];
        (self.totals[index], [vector(0), vector(1), vector(2)])
    }

    /// Centres a row's whitened terms on the risk set at its entry. Unlike the later ones, that risk set does not depend
    /// on the row's outcome, so the row's leverage may be judged by it.
    #[inline]
    pub fn centre_at_entry(&self, span: Span, whitened: &mut [f64]) {
        let factor = f64::from(self.uses(span.stratum));
        for (value, centre) in whitened.iter_mut().zip(self.centre(span.stratum, span.first)) {
            *value = factor * (*value - centre);
        }
    }

    /// Moves terms that are centred at the row's entry to `m`, the mean centre over its exposure. For an `event`, which is
    /// the row's weight or 0, `score` gains the difference between `m` and the centre at the exit. `trend` receives the
    /// centre's linear trend over the exposure, scaled so that its outer product approximates the centre's variance.
    #[inline]
    pub fn centre_on_exposure(
        &self,
        span: Span,
        event: f64,
        whitened: &mut [f64],
        score: &mut [f64],
        trend: &mut [f64],
    ) -> Exposure {
        let (first, [entry_centre, entry_sum, entry_moment]) = self.step(span.stratum, span.first);
        let (last, [exit_centre, exit_sum, exit_moment]) = self.step(span.stratum, span.last);
        let (before, within) = (span.entry_share * first.hazard, span.exit_share * last.hazard);
        let (from, to) = (first.start + before, last.start + within);
        let (hazard, middle) = ((to - from).max(0.0), (from + to) / 2.0);
        let inverse = if hazard > MIN_RELATIVE_EXPOSURE * to { 1.0 / hazard } else { 0.0 };
        let trend_factor = 12.0_f64.sqrt() * inverse * inverse;
        for index in 0..self.size {
            let (at_entry, at_exit) = (entry_centre[index], exit_centre[index]);
            let sum = exit_sum[index] + within * at_exit - entry_sum[index] - before * at_entry;
            let moment = exit_moment[index] + within * (last.start + within / 2.0) * at_exit
                - entry_moment[index]
                - before * (first.start + before / 2.0) * at_entry;
            let mean = if inverse > 0.0 { sum * inverse } else { at_exit };
            whitened[index] += at_entry - mean;
            score[index] += event * last.weight * (mean - at_exit);
            trend[index] = (moment - middle * sum) * trend_factor;
        }
        Exposure { hazard, event_weight: last.weight }
    }
}
