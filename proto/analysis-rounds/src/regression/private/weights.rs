//! The first round of a noisy fit with weights, which finds how large the weights are.
//!
//! The limit on leverage leaves an estimate unbiased only if the model holds for rows of every weight. Weights are used
//! where it does not: capping survey weights changes the population, and capping overlap weights brings the confounding
//! back. The clip norm must therefore leave room for the weights that occur, which may be far below their public bound.
//!
//! Sensitivity: a privacy unit adds 1 to a single bin, that of the largest weight among its usable rows. The bins depend
//! only on the public bound. From manifest version 15 on, a stratified Cox model has a second set of bins for the units
//! with an event, because a case-cohort study gives these a small fraction of the mean weight.

use crate::regression::design::Design;
use crate::{Contribution, PublishedSum, RoundProgram, Unit};

/// The number of bins. The last ends at the weights' upper bound, and the ends fall by a factor of `sqrt(2)`.
const BINS: usize = 32;

/// Weights are taken to occur up to the last bin whose count exceeds `VISIBLE_COUNT` standard deviations of the noise, and
/// in the bins after it as long as theirs exceed `ADJOINING_COUNT`.
const VISIBLE_COUNT: f64 = 3.5;
const ADJOINING_COUNT: f64 = 1.5;

/// The round that measures the histogram of weights.
pub(super) struct WeightRound {
    design: Design,
    ends: [f64; BINS],
}

impl WeightRound {
    pub fn new(design: Design) -> Self {
        Self { ends: bin_ends(&design), design }
    }
}

impl RoundProgram for WeightRound {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        let inputs = out.dense(0, self.design.inputs.len()).1;
        let usable = unit.rows().filter_map(|row| self.design.read(row, unit.agency, inputs));
        let (largest, outcome) = usable.fold((0.0_f64, 0.0_f64), |(weight, outcome), row| {
            (weight.max(row.weight), outcome.max(row.outcome))
        });
        let bin = self.ends.partition_point(|end| *end < largest).min(BINS - 1);
        let set = usize::from(separates_events(&self.design) && outcome > 0.0);
        out.add(set * BINS + bin, f64::from(largest > 0.0));
    }
}

fn separates_events(design: &Design) -> bool {
    design.methods.stabilises_stratified_cox() && design.cox.is_stratified
}

/// Returns the length that the round's vector needs.
pub(super) fn length(design: &Design) -> usize {
    rounds(design) * BINS * (1 + usize::from(separates_events(design)))
}

/// Returns the number of rounds that measure the weights. There is none before manifest version 14.
pub(super) fn rounds(design: &Design) -> usize {
    usize::from(design.weight.is_some() && design.methods.measures_weights())
}

/// Sets [`Design::kept_weight`] and [`Design::event_weight`] from the leading sums, and returns the others; `None` if the
/// weights are still to be measured.
pub(super) fn take_sums<'a>(
    design: &mut Design,
    sums: &'a [PublishedSum],
) -> Option<&'a [PublishedSum]> {
    let (own, later) = sums.split_at_checked(rounds(design))?;
    if let Some(PublishedSum { values, noise }) = own.first() {
        let ends = bin_ends(design);
        let largest = |counts: &[f64]| {
            let visible = counts.iter().rposition(|count| *count > VISIBLE_COUNT * noise)?;
            let later = counts[visible + 1..].iter();
            Some(
                ends[visible + later.take_while(|count| **count > ADJOINING_COUNT * noise).count()],
            )
        };
        let mut sets = values.chunks(BINS).take(length(design) / BINS).map(largest);
        let (others, with_event) = (sets.next().flatten(), sets.next().flatten());
        let kept = others.into_iter().chain(with_event).reduce(f64::max);
        design.kept_weight = kept.unwrap_or(ends[BINS - 1]);
        design.event_weight = with_event.unwrap_or(f64::INFINITY);
    }
    Some(later)
}

fn bin_ends(design: &Design) -> [f64; BINS] {
    let bound = design.weight.as_ref().map_or(1.0, |weight| weight.range.1);
    std::array::from_fn(|bin| bound * libm::exp2(-((BINS - 1 - bin) as f64) / 2.0))
}
