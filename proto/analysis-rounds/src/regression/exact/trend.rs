//! The score test of proportional hazards without noise (Grambsch and Therneau 1994), as in `cox.zph` of R's `survival`.
//!
//! It tests the product of each term with `g`, which is 1 minus the Kaplan-Meier estimate just before a time. Two Newton
//! rounds at the fitted coefficients, whose events are weighted by `g` and by its square, give the score and the
//! information. With persons or weights, a third round measures the robust variance (Lin and Wei 1989).

use super::risk_sets::{self, Evaluation, RiskRound, RiskSet};
use super::timeline::Timeline;
use crate::linear_algebra::{Matrix, add_scaled, dot};
use crate::regression::design::Design;
use crate::regression::fit::ScoreTest;
use crate::regression::scores::{MatrixKind, Point};
use crate::regression::triangle;
use crate::{Contribution, RoundProgram, Unit};

/// Maximum number of rounds.
pub(super) const ROUNDS: usize = 3;

/// The state of the test between its rounds.
pub(super) struct Trend {
    timeline: Timeline,
    point: Point,
    risk_sets: Vec<RiskSet>,
    /// `g` for each bin.
    times: Vec<f64>,
    /// The sums at `point`, weighted by each power of `g` from 0 on that has been measured.
    evaluations: Vec<Evaluation>,
}

impl Trend {
    /// Starts the test at the fitted `point`, with the sums and the risk sets that were measured there.
    pub fn new(
        timeline: Timeline,
        point: Point,
        risk_sets: Vec<RiskSet>,
        at_point: Evaluation,
    ) -> Self {
        let times = timeline.kaplan_meier_times();
        Self { timeline, point, risk_sets, times, evaluations: vec![at_point] }
    }

    pub fn program(&self, design: &Design) -> Box<dyn RoundProgram> {
        let round = |power: usize, kind: MatrixKind| {
            let (factors, sets) = self.weighted(power);
            RiskRound::new(design, &self.point, &self.timeline, &sets, kind, f64::MAX)
                .with_event_factors(factors)
        };
        match self.evaluations.len() {
            power @ (1 | 2) => Box::new(round(power, MatrixKind::Information)),
            _ => Box::new(MeatRound {
                rounds: [0, 1].map(|power| round(power, MatrixKind::Meat)),
                slopes: self.slopes(),
            }),
        }
    }

    /// Processes one round, and returns the test if the round was its last.
    pub fn advance(&mut self, design: &Design, values: &[f64]) -> Option<ScoreTest> {
        let (size, power) = (self.point.parameters.len(), self.evaluations.len());
        let is_robust = design.records_per_person.is_some() || design.weight.is_some();
        if power <= 2 {
            self.evaluations.push(risk_sets::evaluate(values, size, &self.weighted(power).1).0);
            if power == 1 || is_robust {
                return None;
            }
        }
        let [plain, linear, squared] = self.evaluations.first_chunk()?;
        let slopes = self.slopes();
        let covariance = if is_robust {
            triangle::unpack(values, size, 1.0)
        } else {
            squared.information.plus(-1.0, &slopes.sandwich(&plain.information))
        };
        let mut score = linear.score.clone();
        add_scaled(&mut score, -1.0, &slopes.apply(&plain.score));
        let root = self.point.whitening.invert_lower();
        Some(ScoreTest {
            score: root.apply(&score),
            covariance: root.sandwich(&covariance),
            is_robust,
        })
    }

    /// Returns a power of `g` for each bin, and the risk sets whose events have that weight.
    fn weighted(&self, power: usize) -> (Vec<f64>, Vec<RiskSet>) {
        let raise = |time: &f64| std::iter::repeat_n(time, power).product();
        let factors: Vec<f64> = self.times.iter().map(raise).collect();
        let sets = self.risk_sets.iter().zip(&factors).map(|(set, factor)| set.weighted(*factor));
        let sets = sets.collect();
        (factors, sets)
    }

    /// Returns the regression of the products' score on the ordinary score.
    fn slopes(&self) -> Matrix {
        let size = self.point.parameters.len();
        let slopes = self.evaluations.first_chunk().and_then(|[plain, linear]| {
            Some(linear.information.times(&plain.information.inverse()?))
        });
        slopes.unwrap_or_else(|| Matrix::diagonal(size, 0.0))
    }
}

/// The round that sums the outer products of the part of each unit's score that its ordinary score does not explain.
struct MeatRound {
    /// The rounds whose residuals are the ordinary score and the products' score.
    rounds: [RiskRound; 2],
    slopes: Matrix,
}

impl RoundProgram for MeatRound {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        let (size, [plain, linear]) = (self.slopes.size(), &self.rounds);
        let (meat, scratch) = out.dense(triangle::length(size), 2 * size + plain.scratch_length());
        let (ordinary, scratch) = scratch.split_at_mut(size);
        let (score, scratch) = scratch.split_at_mut(size);
        plain.add_residuals(unit, scratch, ordinary);
        linear.add_residuals(unit, scratch, score);
        for (term, value) in score.iter_mut().enumerate() {
            *value -= dot(self.slopes.row(term), ordinary);
        }
        triangle::add_outer(meat, 1.0, score);
    }
}
