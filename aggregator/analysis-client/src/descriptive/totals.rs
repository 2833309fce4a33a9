//! The published sum of a descriptive analysis, scaled back to (weighted) numbers of records.

use anyhow::{Result, ensure};
use tributary_analysis_rounds::descriptive::Encoding;
use tributary_analysis_rounds::distributions::Z_95;
use tributary_analysis_rounds::{PublishedSum, Shape};

use crate::Outcome;

/// A count is shown only if it is at least this multiple of the standard deviation of its noise.
pub(super) const MIN_COUNT_DEVIATIONS: f64 = 3.0;

/// One entry of the summed vector, such as the number of events in one group and time interval.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(super) struct Cell {
    /// The sum over records of the survey weight times the record's value for this cell.
    pub(super) sum: f64,
    /// The same sum with squared weights. If a statistic has the derivative `g` with respect to this cell, the cell
    /// adds `g² * squared_weight_sum` to its sampling variance (the infinitesimal jackknife).
    pub(super) squared_weight_sum: f64,
}

/// All cells, with the standard deviation of their noise.
#[derive(Debug, Clone)]
pub(super) struct Totals {
    pub(super) cells: Vec<Cell>,
    /// The standard deviation of the noise in each cell's `sum`.
    pub(super) noise: f64,
    /// The number of privacy units without a usable record; `None` if the count is indistinguishable from noise.
    pub(super) left_out: Option<f64>,
    /// The same, unless the result's row account reports those rows by column.
    pub(super) unaccounted: Option<f64>,
}

impl Totals {
    /// Decodes the sum, which holds the cells, then any sums with squared weights, and last the count of privacy units
    /// without a usable record.
    pub(super) fn decode(encoding: &Encoding, outcome: &Outcome) -> Result<Self> {
        let PublishedSum { values, noise } = &average_rounds(&outcome.sums, encoding.shape())?;
        let (cell_sums, rest) = values.split_at(encoding.block_length);
        let cell = |(index, value): (usize, &f64)| {
            let sum = value / encoding.scale;
            let squares =
                encoding.squares_scale.zip(rest.get(index)).map(|(scale, value)| value / scale);
            Cell { sum, squared_weight_sum: squares.unwrap_or(sum) }
        };
        let left_out = rest
            .last()
            .filter(|count| **count >= MIN_COUNT_DEVIATIONS * noise)
            .map(|count| count.round());
        Ok(Self {
            cells: cell_sums.iter().enumerate().map(cell).collect(),
            noise: noise / encoding.scale,
            left_out,
            unaccounted: left_out.filter(|_| outcome.row_account.is_none()),
        })
    }

    /// Decodes the cells without weights, if the sum has them.
    pub(super) fn decode_unweighted(
        encoding: &Encoding,
        outcome: &Outcome,
    ) -> Result<Option<Self>> {
        let Some(scale) = encoding.unweighted_scale else { return Ok(None) };
        let PublishedSum { values, noise } = average_rounds(&outcome.sums, encoding.shape())?;
        let block = values.iter().skip(2 * encoding.block_length).take(encoding.block_length);
        let cells =
            block.map(|value| Cell { sum: value / scale, squared_weight_sum: value / scale });
        Ok(Some(Self {
            cells: cells.collect(),
            noise: noise / scale,
            left_out: None,
            unaccounted: None,
        }))
    }
}

/// Returns the mean of the rounds' sums, which has less noise than one of them.
fn average_rounds(sums: &[PublishedSum], shape: Shape) -> Result<PublishedSum> {
    ensure!(
        sums.len() == shape.rounds as usize,
        "expected {} sums, one for each round, but found {}",
        shape.rounds,
        sums.len()
    );
    let (mut totals, mut variance) = (vec![0.0; shape.length], 0.0);
    let rounds = f64::from(shape.rounds);
    for PublishedSum { values, noise } in sums {
        let is_finite = values.iter().chain([noise]).all(|value| value.is_finite());
        ensure!(
            values.len() == shape.length && is_finite,
            "the published sum does not belong to this analysis"
        );
        totals.iter_mut().zip(values).for_each(|(total, value)| *total += value);
        variance += noise * noise;
    }
    totals.iter_mut().for_each(|total| *total /= rounds);
    Ok(PublishedSum { values: totals, noise: f64::sqrt(variance) / rounds })
}

impl std::ops::Add for Cell {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            sum: self.sum + other.sum,
            squared_weight_sum: self.squared_weight_sum + other.squared_weight_sum,
        }
    }
}

/// Returns the 95 % score interval of a non-negative quantity `x` whose estimate has the variance `slope * x + floor`:
/// all `x` with `(estimate - x)² <= z² (slope * x + floor)`.
pub(super) fn score_interval(estimate: f64, slope: f64, floor: f64) -> (f64, f64) {
    let (estimate, z_squared) = (estimate.max(0.0), Z_95 * Z_95);
    let shift = z_squared * slope / 2.0;
    let half_width = (shift * shift + z_squared * (slope * estimate + floor)).sqrt();
    ((estimate + shift - half_width).max(0.0), estimate + shift + half_width)
}
