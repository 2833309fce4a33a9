//! The noisy score test of proportional hazards (Grambsch and Therneau 1994), with a robust variance (Lin and Wei 1989).
//!
//! It tests the product of each term with `g`, the share of the events that precede a time, standardised. One round
//! measures the information between the terms and these products. With it, the later rounds remove from each unit's score
//! for the products the part that its ordinary score explains, and sum what remains and its outer products.

use super::errors::ScoreErrors;
use super::rows::RowReader;
use super::surface::Surface;
use crate::linear_algebra::{Matrix, add_scaled, dot};
use crate::regression::fit::ScoreTest;
use crate::regression::leverage::LeverageLimit;
use crate::regression::private::newton::{Measurement, Newton, shrink};
use crate::regression::private::sandwich::PooledInformation;
use crate::regression::triangle;
use crate::{Contribution, PublishedSum, RoundProgram, Unit};

/// The number of rounds, of which the first measures the information.
pub(super) const ROUNDS: usize = 4;

/// The clip norm, relative to that of the ordinary score.
const CLIP_FACTOR: f64 = 1.2;

/// The share of a later round's squared sensitivity that goes to the outer products. The score gets the rest.
const MEAT_SHARE: f64 = 0.3;

/// A cell's hazard may have a trend of its own, which is not measured. Its covariance with `g` is assumed to be this
/// multiple of the standard deviation of `g` in the cell.
const UNMEASURED_TREND: f64 = 0.3;

/// What the test needs from the finished fit.
pub(super) struct Trend<'a> {
    pub surface: &'a Surface,
    pub newton: &'a Newton,
    pub pooled: &'a [Measurement],
}

/// A round of the test. A unit's information is clipped by a bound on its Frobenius norm. Its score `e` is clipped to the
/// norm `c`, and sent as `sqrt(1 - s) e / c` and `sqrt(s) e e' / c^2`. Either vector has a norm of at most 1.
pub(super) struct TrendRound {
    reader: RowReader,
    limit: Option<LeverageLimit>,
    time_factors: Vec<f64>,
    /// The regression of the products' score on the ordinary score; `None` in the round that measures it.
    slopes: Option<Matrix>,
    clip: f64,
}

impl Trend<'_> {
    /// Returns the round that follows the `earlier` rounds of the test.
    pub fn round(
        &self,
        reader: RowReader,
        limit: Option<LeverageLimit>,
        earlier: &[PublishedSum],
    ) -> TrendRound {
        let slopes = earlier.first().map(|sum| self.slopes(sum));
        let clip = if slopes.is_some() { self.clip_norm() } else { self.newton.trace_clip };
        TrendRound { reader, limit, time_factors: self.time_factors(), slopes, clip }
    }

    /// Computes the test from the sums of its rounds.
    pub fn test(&self, sums: &[PublishedSum]) -> Option<ScoreTest> {
        let (first, later) = sums.split_first()?;
        let (size, units, clip) = (self.size(), self.newton.units, self.clip_norm());
        let (count, rounds) = (size - 1, later.len() as f64);
        let mut mean = vec![0.0; count + triangle::length(count)];
        later.iter().for_each(|sum| add_scaled(&mut mean, 1.0 / rounds, &sum.values));
        let noise = later.iter().map(|sum| sum.noise * sum.noise).sum::<f64>().sqrt() / rounds;
        let score_unit = clip / (1.0 - MEAT_SHARE).sqrt();
        let meat_unit = clip * clip / MEAT_SHARE.sqrt();
        let information = PooledInformation::new(self.pooled, size).matrix;
        let prior =
            Matrix::from_fn(count, |a, b| units * self.newton.dispersion * information[(a, b)]);
        let meat = triangle::unpack(&mean[count..], count, meat_unit);
        let meat = shrink(&meat, &prior, noise * meat_unit).map_eigenvalues(|value| value.max(0.0));

        // Noise in the slopes lets a part of the coefficients' error into the score.
        let score_noise = self.newton.clip_norm * self.newton.pooled_score_noise();
        let slope_noise = first.noise * self.newton.trace_clip / units;
        let leak = size as f64 * slope_noise * slope_noise * (units + score_noise * score_noise);
        let time_factors = self.time_factors();
        let errors = ScoreErrors::new(self.surface, self.newton, &time_factors);
        let variance = (noise * score_unit) * (noise * score_unit)
            + leak
            + errors.variance
            + self.unmeasured_variance(&time_factors);
        let covariance = Matrix::from_fn(count, |a, b| {
            meat[(a, b)] + f64::from(a == b) * variance + errors.bias[a] * errors.bias[b]
        });
        let root = self.newton.point.whitening.invert_lower();
        let root = Matrix::from_fn(count, |a, b| root[(a, b)]);
        Some(ScoreTest {
            score: root.scaled(score_unit).apply(&mean[..count]),
            covariance: root.sandwich(&covariance),
            is_robust: true,
        })
    }

    fn size(&self) -> usize {
        self.newton.point.parameters.len()
    }

    fn clip_norm(&self) -> f64 {
        CLIP_FACTOR * self.newton.clip_norm
    }

    /// Returns `g` for each bin.
    fn time_factors(&self) -> Vec<f64> {
        let events = self.surface.cells.sum_by_bin(&self.surface.weighted_events());
        let (total, mut before) = (events.iter().sum::<f64>().max(f64::MIN_POSITIVE), 0.0);
        let factor = |events: &f64| {
            before += events;
            12.0_f64.sqrt() * ((before - events / 2.0) / total - 0.5)
        };
        events.iter().map(factor).collect()
    }

    fn slopes(&self, sum: &PublishedSum) -> Matrix {
        let (size, unit) = (self.size(), self.newton.trace_clip / self.newton.units);
        let observed = triangle::unpack(&sum.values, size, unit);
        shrink(&observed, &Matrix::diagonal(size, 0.0), sum.noise * unit)
            .times(&PooledInformation::new(self.pooled, size).inverse)
    }

    /// Returns the variance that the cells' own trends add, as they meet the noise in the cells' means.
    fn unmeasured_variance(&self, time_factors: &[f64]) -> f64 {
        let (surface, events) = (self.surface, self.surface.weighted_events());
        let moment = |power: fn(f64) -> f64| {
            let steps = events.iter().zip(time_factors.iter().cycle());
            let values: Vec<f64> = steps.map(|(events, factor)| events * power(*factor)).collect();
            surface.cells.sum_by_cell(&values)
        };
        let (totals, sums, squares) = (moment(|_| 1.0), moment(|g| g), moment(|g| g * g));
        let variance = |cell: usize| {
            let error = UNMEASURED_TREND * surface.mean_noise[cell];
            error * error * (totals[cell] * squares[cell] - sums[cell] * sums[cell])
        };
        (0..totals.len()).map(variance).sum()
    }
}

impl RoundProgram for TrendRound {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        let (centring, size) = (&self.reader.centring, self.reader.size());
        // The score and the outer products of `size - 1` terms are no longer than the information.
        // Subgroups judge a program's running time by its buffers, so the scratch space grows with the bins.
        let (needed, bins) = (3 * size + self.reader.scratch_length(), self.time_factors.len());
        let (values, scratch) = out.dense(triangle::length(size), needed + bins);
        let scratch = &mut scratch[..needed];
        let (centred, scratch) = scratch.split_at_mut(size);
        let (ordinary, scratch) = scratch.split_at_mut(size);
        let (score, scratch) = scratch.split_at_mut(size);
        let mut bound = 0.0;
        for row in unit.rows() {
            let row = self.reader.read(row, unit.agency, scratch);
            centred.copy_from_slice(row.whitened);
            centring.centre_at_entry(row.span, centred);
            let factor =
                self.limit.as_ref().map_or(1.0, |limit| limit.row_factor(row.weight, centred));
            for (bin, (hazard, centre)) in centring.along(row.span).enumerate() {
                let time_factor = self.time_factors[bin];
                centred.copy_from_slice(row.whitened);
                add_scaled(centred, -1.0, centre);
                let expected = factor * row.risk * hazard;
                if self.slopes.is_some() {
                    let residual = f64::from(bin == row.span.last) * factor * row.event - expected;
                    add_scaled(ordinary, residual, centred);
                    add_scaled(score, time_factor * residual, centred);
                } else {
                    triangle::add_outer(values, time_factor * expected, centred);
                    bound += time_factor.abs() * expected * dot(centred, centred);
                }
            }
        }
        let Some(slopes) = &self.slopes else {
            let factor = 1.0 / bound.max(self.clip);
            return values.iter_mut().for_each(|value| *value *= factor);
        };
        let score = &mut score[..size - 1];
        for (term, value) in score.iter_mut().enumerate() {
            *value -= dot(slopes.row(term), ordinary);
        }
        let factor = 1.0 / dot(score, score).sqrt().max(self.clip);
        let Some((sent, meat)) = values.split_at_mut_checked(size - 1) else { return };
        add_scaled(sent, (1.0 - MEAT_SHARE).sqrt() * factor, score);
        triangle::add_outer(meat, MEAT_SHARE.sqrt() * factor * factor, score);
    }
}
