//! The first rounds of a model with splines, which count its usable rows in bins of each spline's input.
//!
//! Sensitivity: with noise, a privacy unit's usable rows share a weight of 1 in each of the `s` histograms, so each has
//! an L1 norm, and therefore an L2 norm, of at most 1. Dividing by `sqrt(s)` gives the whole vector a norm of at most 1.
//! The bins depend only on public settings and on earlier published sums. The rounds count towards the fit's charge like
//! all others.

use super::distribution::bin_of;
use super::histogram::{self, Histograms};
use super::input::SplineInput;
use crate::regression::design::Design;
use crate::regression::spec::Regression;
use crate::{Context, Contribution, PublishedSum, RoundProgram, Shape, Unit};

impl Regression {
    /// Returns the number of leading rounds that measure the inputs of splines.
    pub(crate) fn knot_rounds(&self, context: &Context) -> usize {
        let has_splines = self.inputs.iter().any(|input| input.spline.is_some());
        if has_splines { histogram::rounds(context.is_exact) } else { 0 }
    }

    /// Tells a data steward what the rounds of histograms release, if there are any.
    pub(in crate::regression) fn describe_splines(&self, context: &Context) -> Option<String> {
        let splines = self.inputs.iter().filter(|input| input.spline.is_some());
        let labels: Vec<String> = splines.map(|input| input.quantity.label()).collect();
        let exact = " Without noise they show the exact quantiles, which can include the smallest and the largest value.";
        (!labels.is_empty()).then(|| {
            format!(
                "The effect of {} is fitted as a smooth curve (a spline). For this, {} rounds count the records in up to \
                 {} intervals of its values.{}",
                labels.join(" and of "),
                self.knot_rounds(context),
                histogram::max_bins(context.is_exact),
                if context.is_exact { exact } else { "" }
            )
        })
    }
}

impl Design {
    /// Adds the rounds of histograms to the shape of the fit that follows them.
    pub(in crate::regression) fn with_knot_rounds(&self, shape: Shape, is_exact: bool) -> Shape {
        let rounds = if self.splines.is_empty() { 0 } else { histogram::rounds(is_exact) };
        Shape {
            rounds: shape.rounds + rounds as u32,
            length: shape.length.max(self.splines.len() * histogram::max_bins(is_exact)),
        }
    }

    /// Returns the round of histograms that follows the `earlier` ones.
    pub(in crate::regression) fn knot_round(
        self,
        earlier: &[PublishedSum],
        is_exact: bool,
    ) -> Box<dyn RoundProgram> {
        let histograms = replay(&self.splines, earlier, is_exact);
        let edges = histograms.into_iter().map(|histograms| histograms.edges).collect();
        Box::new(HistogramRound { design: self, edges, is_exact })
    }

    /// Places the knots and chooses the working bases, from the sums of all rounds of histograms.
    pub(in crate::regression) fn place_knots(&mut self, sums: &[PublishedSum], is_exact: bool) {
        let histograms = replay(&self.splines, sums, is_exact);
        let measured: Vec<_> = histograms.into_iter().map(|state| state.distribution).collect();
        let noise = sums.last().filter(|_| !is_exact).map(|sum| sum.noise);
        for (spline, distribution) in self.splines.iter_mut().zip(measured) {
            // Without a usable distribution the provisional knots stay. They are as valid as any, and the result shows them.
            distribution.and_then(|found| spline.place(&found, noise, &mut self.inputs));
        }
    }
}

/// Returns the factor by which a round multiplies its counts.
fn count_factor(spline_count: usize, is_exact: bool) -> f64 {
    if is_exact { 1.0 } else { 1.0 / (spline_count as f64).sqrt() }
}

fn replay<'a>(
    splines: &'a [SplineInput],
    sums: &[PublishedSum],
    is_exact: bool,
) -> Vec<Histograms<'a>> {
    let start =
        |spline: &'a SplineInput| Histograms::new(&spline.requested, spline.range, is_exact);
    let mut all: Vec<Histograms<'a>> = splines.iter().map(start).collect();
    // Only the counts' proportions and their ratio to the noise matter, so the round's factor need not be undone.
    for sum in sums {
        for (histograms, counts) in
            all.iter_mut().zip(sum.values.chunks(histogram::max_bins(is_exact)))
        {
            histograms.update(counts, sum.noise);
        }
    }
    all
}

struct HistogramRound {
    design: Design,
    /// The edges of each spline's bins.
    edges: Vec<Vec<f64>>,
    is_exact: bool,
}

impl RoundProgram for HistogramRound {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        let design = &self.design;
        let is_usable = |row: &[f64], out: &mut Contribution| {
            design.read(row, unit.agency, out.dense(0, design.inputs.len()).1).is_some()
        };
        // Without noise every row counts, as it does in R.
        let is_shared = !self.is_exact && design.records_per_person.is_some();
        let rows =
            if is_shared { unit.rows().filter(|row| is_usable(row, out)).count() } else { 1 };
        let weight = count_factor(self.edges.len(), self.is_exact) / rows.max(1) as f64;
        for row in unit.rows() {
            let weight = f64::from(is_usable(row, out)) * weight;
            for (index, (spline, edges)) in design.splines.iter().zip(&self.edges).enumerate() {
                let bin = bin_of(edges, spline.variable.read(row, unit.agency).unwrap_or(0.0));
                out.add(index * histogram::max_bins(self.is_exact) + bin, weight);
            }
        }
    }
}
