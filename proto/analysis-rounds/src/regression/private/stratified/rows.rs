//! Reads a row for the rounds that go through its time at risk bin by bin.

use crate::linear_algebra::dot;
use crate::regression::baseline::{Centring, Span};
use crate::regression::design::Design;
use crate::regression::scores::{MAX_LOG_RISK, Point};
use crate::regression::triangle::LowerTriangle;

/// The span of a row that the model leaves out.
pub(super) const NEVER_AT_RISK: Span =
    Span { stratum: 0, first: 0, entry_share: 0.0, last: 0, exit_share: 0.0 };

/// Evaluates rows at one point.
pub(super) struct RowReader {
    design: Design,
    point: Point,
    whitening: LowerTriangle,
    pub centring: Centring,
}

/// A row at that point.
pub(super) struct Row<'a> {
    pub span: Span,
    /// The sampling weight, scaled to a mean of 1.
    pub weight: f64,
    /// The weight times the relative hazard.
    pub risk: f64,
    /// The weight of the row's event, including that of its step; 0 if it is censored.
    pub event: f64,
    /// The whitened terms and intercept, not yet centred.
    pub whitened: &'a [f64],
}

impl RowReader {
    pub fn new(design: Design, point: &Point, centring: Centring) -> Self {
        let whitening = LowerTriangle::new(&point.whitening);
        Self { design, point: point.clone(), whitening, centring }
    }

    /// Returns the number of terms plus 1 for the intercept.
    pub fn size(&self) -> usize {
        self.point.parameters.len()
    }

    pub fn scratch_length(&self) -> usize {
        self.design.inputs.len() + 2 * self.size()
    }

    /// A row that the model leaves out has the weight 0 and no time at risk, so it adds zeros. The formula decides which
    /// rows are usable, so a round must do the same arithmetic for both kinds.
    #[inline]
    pub fn read<'a>(&self, row: &[f64], agency: usize, scratch: &'a mut [f64]) -> Row<'a> {
        let (inputs, scratch) = scratch.split_at_mut(self.design.inputs.len());
        let (terms, whitened) = scratch.split_at_mut(self.size());
        let (mut span, mut weight, mut outcome) = (NEVER_AT_RISK, 0.0, 0.0);
        terms.fill(0.0);
        if let Some(observation) = self.design.read(row, agency, inputs) {
            self.design.encode(inputs, &self.point.standardisation, terms);
            span = self.centring.axis.span(observation);
            weight = observation.weight * self.point.weight_factor;
            outcome = observation.outcome;
        }
        terms[self.design.terms.len()] = 1.0;
        self.whitening.apply(terms, whitened);
        Row {
            span,
            weight,
            risk: weight * libm::exp(dot(terms, &self.point.parameters).min(MAX_LOG_RISK)),
            event: weight * outcome * self.centring.weight(span.stratum, span.last),
            whitened,
        }
    }
}
