//! Cox's partial likelihood with Efron's method for ties, on a fine grid of times.
//!
//! A record adds its risk `w exp(η)` (weight `w`, linear predictor `η`), and the product of this risk and its whitened
//! terms `z`, to the last bin in which it is at risk. A bin's risk set is the sum over that bin and all later bins of
//! its stratum, so a record with an entry time subtracts the same from the bin before its first. The
//! information also needs each record's cumulative hazard, which depends on the sums that the current round has yet to
//! produce; the round therefore uses the cumulative hazard predicted from the previous round's sums, which becomes
//! exact on convergence.

use super::timeline::{Span, Timeline};
use crate::linear_algebra::{Matrix, add_scaled, dot};
use crate::regression::design::{Design, Observation};
use crate::regression::scores::{self, MatrixKind, Point};
use crate::regression::triangle::{self, LowerTriangle};
use crate::{Contribution, RoundProgram, Unit};

/// With more tied events than this, Efron's sum is approximated by the midpoint rule with this many steps.
const MAX_TIE_STEPS: f64 = 64.0;

/// Returns the number of values per time bin: the summed risk and risk-weighted terms, separately for censored records
/// and events, and the events' total weight. `size` is the number of terms (columns of the design matrix).
pub(super) fn values_per_bin(size: usize) -> usize {
    2 * (size + 1) + 1
}

/// Sums at one point, in whitened coordinates.
#[derive(Debug, Clone)]
pub(super) struct Evaluation {
    pub score: Vec<f64>,
    pub information: Matrix,
    pub loss: f64,
}

/// The records that are at risk of one bin's events.
#[derive(Debug, Clone, Default)]
pub(super) struct RiskSet {
    /// Whether the bin is the first of its stratum.
    is_first: bool,
    event_count: f64,
    event_weight: f64,
    /// The total risk. `event_risk` is the part of it that belongs to the bin's events.
    risk: f64,
    event_risk: f64,
    /// The sums of the whitened terms, each multiplied by its record's risk; empty before the first Newton round.
    terms: Vec<f64>,
    event_terms: Vec<f64>,
}

impl RiskSet {
    /// Returns the risk sets of the unweighted model without terms.
    pub fn from_timeline(timeline: &Timeline) -> Vec<Self> {
        let bins = timeline.strata().flat_map(|bins| bins.iter().enumerate());
        let sets = bins.map(|(index, bin)| Self {
            is_first: index == 0,
            event_count: bin.events,
            event_weight: bin.events,
            risk: bin.at_risk,
            event_risk: bin.events,
            ..Self::default()
        });
        sets.collect()
    }

    /// Returns the risk set with the weights of its events multiplied by `factor`.
    pub fn weighted(&self, factor: f64) -> Self {
        Self { event_weight: factor * self.event_weight, ..self.clone() }
    }

    /// Predicts the risks after the parameters move by `length * step` in whitened coordinates, to first order.
    pub fn after_step(&self, step: &[f64], length: f64) -> Self {
        let growth = if self.risk > 0.0 {
            libm::exp(length * dot(&self.terms, step) / self.risk)
        } else {
            1.0
        };
        Self { risk: self.risk * growth, event_risk: self.event_risk * growth, ..self.clone() }
    }

    /// Iterates over the steps of Efron's tie correction. Each has the fraction of the tied events' risk that has been
    /// removed, the step's weight, and the remaining risk.
    fn steps(&self) -> impl Iterator<Item = (f64, f64, f64)> {
        let count = self.event_count.clamp(0.0, MAX_TIE_STEPS);
        (0..count as usize).map(move |step| {
            // With one step per tied event, this equals Efron's `step / event_count`.
            let removed_fraction = (step as f64 + 0.5) / count - 0.5 / self.event_count;
            (
                removed_fraction,
                self.event_weight / count,
                (self.risk - removed_fraction * self.event_risk).max(1e-9),
            )
        })
    }
}

/// Computes score, information and loss from a round that used the `predicted` risk sets. Also returns the risk sets
/// that the round measured.
pub(super) fn evaluate(
    values: &[f64],
    size: usize,
    predicted: &[RiskSet],
) -> (Evaluation, Vec<RiskSet>) {
    let mut sets = Vec::new();
    let (mut risk, mut terms) = (0.0, vec![0.0; size]);
    for (bin, set) in
        values[scores::length(size)..].chunks_exact(values_per_bin(size)).zip(predicted).rev()
    {
        let (censored, events) = bin.split_at(size + 1);
        risk += censored[0] + events[0];
        add_scaled(&mut terms, 1.0, &censored[1..]);
        add_scaled(&mut terms, 1.0, &events[1..]);
        let (event_weight, event_terms) = (events[size + 1], events[1..=size].to_vec());
        sets.push(RiskSet {
            is_first: set.is_first,
            event_count: set.event_count,
            event_weight,
            risk,
            event_risk: events[0],
            terms: terms.clone(),
            event_terms,
        });
        if set.is_first {
            risk = 0.0;
            terms.fill(0.0);
        }
    }
    sets.reverse();
    let (score, second_moments) = values[scores::SCORE..].split_at(size);
    let (mut score, mut loss) = (score.to_vec(), values[scores::LOSS]);
    let mut information = triangle::unpack(second_moments, size, 1.0);
    let (mut events, mut expected_events) = (0.0, 0.0);
    for (set, predicted) in sets.iter().zip(predicted).filter(|(set, _)| set.event_count > 0.0) {
        let (mut score_coefficients, mut information_coefficients) = ([0.0; 2], [0.0; 3]);
        for ((removed_fraction, weight, risk), (_, predicted_weight, predicted_risk)) in
            set.steps().zip(predicted.steps())
        {
            let hazard = predicted_weight / predicted_risk;
            loss += weight * libm::log(risk);
            add_scaled(&mut score_coefficients, weight / risk, &[1.0, -removed_fraction]);
            add_scaled(
                &mut information_coefficients,
                hazard / risk,
                &[1.0, -removed_fraction, removed_fraction * removed_fraction],
            );
            events += weight;
            expected_events += hazard * risk;
        }
        let (risk_set_terms, tied_event_terms) = (&set.terms, &set.event_terms);
        add_scaled(&mut score, -score_coefficients[0], risk_set_terms);
        add_scaled(&mut score, -score_coefficients[1], tied_event_terms);
        let means = Matrix::from_fn(size, |a, b| {
            information_coefficients[0] * (risk_set_terms[a] * risk_set_terms[b])
                + information_coefficients[1]
                    * (risk_set_terms[a] * tied_event_terms[b]
                        + tied_event_terms[a] * risk_set_terms[b])
                + information_coefficients[2] * (tied_event_terms[a] * tied_event_terms[b])
        });
        information = information.plus(-1.0, &means);
    }
    // The information was summed with the predicted hazards. Scaling it by the ratio of observed to expected events
    // corrects their overall level.
    (Evaluation { score, information: information.scaled(events / expected_events), loss }, sets)
}

/// The cumulative baseline hazard to which a record was exposed if its follow-up ends in a given bin.
#[derive(Debug, Clone)]
struct Exposure {
    hazard: f64,
    /// The integral of the risk sets' mean whitened terms over the cumulative hazard `hazard`.
    mean_terms: Vec<f64>,
}

/// A round of Newton's method, or the round that sums the squares of the score residuals (Lin and Wei 1989). In a
/// Newton round, a record is left out and reported as an overflow if its risk, or the trace of its contribution to the
/// information matrix, exceeds `max_trace`.
pub(super) struct RiskRound {
    design: Design,
    point: Point,
    whitening: LowerTriangle,
    timeline: Timeline,
    /// For each bin, a factor for the weights of its events; empty if there are none.
    event_factors: Vec<f64>,
    /// For each bin, the exposure of its censored records and that of its events.
    exposures: Vec<[Exposure; 2]>,
    /// For each bin, the mean terms of the risk sets of its events.
    event_means: Vec<Vec<f64>>,
    /// The matrix that the round sums: the information in a Newton round, or the squares of the score residuals (the
    /// meat of the sandwich covariance).
    kind: MatrixKind,
    max_trace: f64,
}

impl RiskRound {
    pub fn new(
        design: &Design,
        point: &Point,
        timeline: &Timeline,
        sets: &[RiskSet],
        kind: MatrixKind,
        max_trace: f64,
    ) -> Self {
        let size = point.parameters.len();
        let mut cumulative = Exposure { hazard: 0.0, mean_terms: vec![0.0; size] };
        let (mut exposures, mut event_means) = (Vec::new(), Vec::new());
        for set in sets {
            if set.is_first {
                cumulative = Exposure { hazard: 0.0, mean_terms: vec![0.0; size] };
            }
            // Each array holds an increment of the cumulative hazard, the factor on `set.terms`, and the factor on
            // `set.event_terms`.
            let (mut censored_coefficients, mut event_coefficients, mut mean) =
                ([0.0; 3], [0.0; 3], [0.0; 3]);
            for (removed_fraction, weight, risk) in set.steps() {
                let step = [1.0, 1.0 / risk, -removed_fraction / risk];
                add_scaled(&mut censored_coefficients, weight / risk, &step);
                add_scaled(
                    &mut event_coefficients,
                    (1.0 - removed_fraction) * weight / risk,
                    &step,
                );
                add_scaled(&mut mean, 1.0 / set.event_count.min(MAX_TIE_STEPS), &step);
            }
            let extend =
                |mut exposure: Exposure,
                 [hazard, risk_set_coefficient, event_coefficient]: [f64; 3]| {
                    exposure.hazard += hazard;
                    add_scaled(&mut exposure.mean_terms, risk_set_coefficient, &set.terms);
                    add_scaled(&mut exposure.mean_terms, event_coefficient, &set.event_terms);
                    exposure
                };
            event_means.push(
                extend(Exposure { hazard: 0.0, mean_terms: vec![0.0; size] }, mean).mean_terms,
            );
            let event_exposure = extend(cumulative.clone(), event_coefficients);
            cumulative = extend(cumulative, censored_coefficients);
            exposures.push([cumulative.clone(), event_exposure]);
        }
        Self {
            design: design.clone(),
            point: point.clone(),
            whitening: LowerTriangle::new(&point.whitening),
            timeline: timeline.clone(),
            event_factors: Vec::new(),
            exposures,
            event_means,
            kind,
            max_trace,
        }
    }

    /// Multiplies the weights of each bin's events. The round's risk sets must have been [`RiskSet::weighted`] alike.
    pub fn with_event_factors(self, event_factors: Vec<f64>) -> Self {
        Self { event_factors, ..self }
    }

    pub fn scratch_length(&self) -> usize {
        self.design.inputs.len() + self.point.parameters.len()
    }

    /// Returns a usable record that is at risk in some bin, and writes its whitened terms to `whitened`.
    #[inline]
    fn read(
        &self,
        row: &[f64],
        agency: usize,
        scratch: &mut [f64],
        whitened: &mut [f64],
    ) -> Option<Record<'_>> {
        let (inputs, terms) = scratch.split_at_mut(self.design.inputs.len());
        let observation = self.design.read(row, agency, inputs)?;
        let Observation { outcome, weight, .. } = observation;
        let span = self.timeline.span(observation)?;
        let until_exit = &self.exposures.get(span.last)?[usize::from(outcome == 1.0)];
        let until_entry = span.before.and_then(|bin| self.exposures.get(bin)?.first());
        self.design.encode(inputs, &self.point.standardisation, terms);
        self.whitening.apply(terms, whitened);
        let (predictor, weight) =
            (dot(terms, &self.point.parameters), weight * self.point.weight_factor);
        Some(Record {
            span,
            has_event: outcome == 1.0,
            event: weight * outcome * self.event_factors.get(span.last).unwrap_or(&1.0),
            predictor,
            // The predictor is capped so that the risk cannot overflow.
            risk: weight * libm::exp(predictor.min(200.0)),
            hazard: until_exit.hazard - until_entry.map_or(0.0, |exposure| exposure.hazard),
            until_exit,
            until_entry,
        })
    }

    /// Adds the score residuals of a unit's records to `score`.
    pub fn add_residuals(&self, unit: Unit<'_>, scratch: &mut [f64], score: &mut [f64]) {
        let mut whitened = [0.0; crate::regression::MAX_EXACT_TERMS];
        let whitened = &mut whitened[..score.len()];
        for row in unit.rows() {
            let Some(record) = self.read(row, unit.agency, scratch, whitened) else { continue };
            let Record { span, event, risk, hazard, until_exit, until_entry, .. } = record;
            add_scaled(score, event - risk * hazard, whitened);
            add_scaled(score, -event, &self.event_means[span.last]);
            add_scaled(score, risk, &until_exit.mean_terms);
            if let Some(until_entry) = until_entry {
                add_scaled(score, -risk, &until_entry.mean_terms);
            }
        }
    }
}

/// A usable record at the round's point.
struct Record<'a> {
    span: Span,
    has_event: bool,
    /// The record's weight if its event occurred, and 0 if it is censored.
    event: f64,
    predictor: f64,
    risk: f64,
    /// The cumulative baseline hazard between its entry and its exit.
    hazard: f64,
    until_exit: &'a Exposure,
    until_entry: Option<&'a Exposure>,
}

impl RoundProgram for RiskRound {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        let size = self.point.parameters.len();
        let dense_length = scores::length(size);
        if self.kind == MatrixKind::Meat {
            let (values, scratch) = out.dense(dense_length, self.scratch_length());
            let (score, matrix) = values[scores::SCORE..].split_at_mut(size);
            self.add_residuals(unit, scratch, score);
            return triangle::add_outer(matrix, 1.0, score);
        }
        let mut whitened = [0.0; crate::regression::MAX_EXACT_TERMS];
        let whitened = &mut whitened[..size];
        for row in unit.rows() {
            let (values, scratch) = out.dense(dense_length, self.scratch_length());
            let Some(record) = self.read(row, unit.agency, scratch, whitened) else { continue };
            let Record { span, has_event, event, predictor, risk, hazard, .. } = record;
            let (header, rest) = values.split_at_mut(scores::SCORE);
            let (score, matrix) = rest.split_at_mut(size);
            if risk.max(risk * hazard * dot(whitened, whitened)) > self.max_trace {
                header[scores::OVERFLOW] = 1.0;
                continue;
            }
            header[scores::LOSS] -= event * predictor;
            add_scaled(score, event, whitened);
            triangle::add_outer(matrix, risk * hazard, whitened);
            let start = |bin: usize| dense_length + bin * values_per_bin(size);
            let exit = start(span.last) + usize::from(has_event) * (size + 1);
            let entry = span.before.map(|bin| (start(bin), -risk));
            for (block, risk) in std::iter::once((exit, risk)).chain(entry) {
                out.add(block, risk);
                (block + 1..)
                    .zip(whitened.iter())
                    .for_each(|(index, value)| out.add(index, risk * value));
            }
            out.add(start(span.last) + 2 * (size + 1), event);
        }
    }
}
