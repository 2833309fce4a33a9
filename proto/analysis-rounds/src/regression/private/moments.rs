//! The first round of a regression with noise. It measures the number of privacy units and the moments of each input,
//! from which the fit starts.

use super::person_rows::{self, PersonRows};
use crate::linear_algebra::Matrix;
use crate::regression::design::{Design, Standardisation};
use crate::regression::fit::Counts;
use crate::regression::reader::Reader;
use crate::regression::spec::{Factor, Family};
use crate::{Contribution, RoundProgram, Unit};

/// The vector indices of the counts of usable and unusable privacy units. A unit is usable if `Design::read` accepts at
/// least one of its rows. The blocks of [`Layout`] follow the two counts.
const USABLE: usize = 0;
const UNUSABLE: usize = 1;

/// A positive quantity is measured twice: over its whole range, and from 0 to this fraction of its upper bound, in case
/// its public bound is far above the actual values.
const FINE_RANGE: f64 = 1.0 / 32.0;

/// Cap on a person's row count when estimating the mean number of rows, before manifest version 14.
const MAX_COUNTED_ROWS: u32 = 256;

/// A numeric input is lopsided if its standard deviation exceeds this multiple of the distance from its mean to a bound.
/// That holds for an indicator whose rarer value has less than 6 % of the rows.
const LOPSIDED_RATIO: f64 = 4.0;

/// The offset of each block in the round's vector. A numeric input is encoded as two elements in [-1, 1], and a
/// categorical input as one indicator per level. An input whose moments are known has no block.
pub(super) struct Layout {
    inputs: Vec<usize>,
    outcome: usize,
    exposure: Option<usize>,
    weight: Option<usize>,
    rows: Option<usize>,
    pub length: usize,
    /// An upper bound on the L2 norm of a unit's encoded values, by which they are divided.
    norm: f64,
}

/// The moments of the data, estimated from the first round.
#[derive(Debug, Clone)]
pub(super) struct Moments {
    /// The estimated number of usable privacy units.
    pub units: f64,
    pub unusable_units: f64,
    inputs: Vec<InputMoments>,
    pub outcome_mean: f64,
    /// The outcome's variance; measured only for linear models.
    pub outcome_variance: f64,
    pub exposure_mean: f64,
    pub weight_mean: f64,
    pub rows_per_unit: f64,
    /// See [`PersonRows::inequality`]. It is 1 where it is not measured.
    pub row_inequality: f64,
}

#[derive(Debug, Clone)]
enum InputMoments {
    Number { mean: f64, variance: f64 },
    Category { shares: Vec<f64> },
}

impl Layout {
    pub fn new(design: &Design) -> Self {
        let (mut length, mut squared_norm) = (UNUSABLE + 1, 1.0_f64);
        // Appends a block with this length and maximum squared norm, and returns its offset.
        let mut block = |values: usize, squares: f64| {
            length += values;
            squared_norm += squares;
            length - values
        };
        let inputs = design.inputs.iter().map(|input| match input.codes.len() {
            _ if input.known_moments.is_some() => block(0, 0.0),
            0 => block(2, 2.0),
            levels => block(levels, 1.0),
        });
        let inputs = inputs.collect();
        let outcome = block(
            2,
            if matches!(design.family, Family::Linear | Family::Poisson) { 2.0 } else { 1.0 },
        );
        let exposure =
            (design.family == Family::Poisson && design.duration.is_some()).then(|| block(2, 2.0));
        let weight = design.weight.as_ref().map(|_| block(2, 2.0));
        let rows = design.records_per_person.map(|_| {
            if design.methods.counts_person_rows() {
                block(person_rows::LENGTH, person_rows::SQUARED_NORM)
            } else {
                block(2, 2.0)
            }
        });
        Self { inputs, outcome, exposure, weight, rows, length, norm: squared_norm.sqrt() }
    }
}

/// Returns the Chebyshev polynomials `[x, 2 x^2 - 1]`, where `x` is `value` mapped from its public range to `[-1, 1]`.
fn encode_number(reader: &Reader, value: f64) -> [f64; 2] {
    let (middle, radius) = reader.middle_and_radius();
    let position = ((value - middle) / radius).clamp(-1.0, 1.0);
    [position, 2.0 * position * position - 1.0]
}

/// Maps a positive value to `[-1, 1]` twice: relative to `bound`, and relative to `bound * FINE_RANGE`.
fn encode_positive(value: f64, bound: f64) -> [f64; 2] {
    [bound, bound * FINE_RANGE].map(|bound| 2.0 * (value / bound).min(1.0) - 1.0)
}

fn upper_bound(reader: Option<&Reader>) -> f64 {
    reader.map_or(1.0, |reader| reader.range.1)
}

fn row_bound(design: &Design) -> f64 {
    f64::from(design.records_per_person.unwrap_or(1).clamp(1, MAX_COUNTED_ROWS))
}

/// The first round, to which each privacy unit contributes the mean of its usable rows' encoded values.
pub(super) struct MomentRound {
    pub design: Design,
    pub layout: Layout,
}

impl RoundProgram for MomentRound {
    fn contribute(&self, unit: Unit<'_>, out: &mut Contribution) {
        let (design, layout) = (&self.design, &self.layout);
        let (values, inputs) = out.dense(layout.length, design.inputs.len());
        let mut add = |start: usize, amounts: &[f64]| {
            values.iter_mut().skip(start).zip(amounts).for_each(|(value, amount)| *value += amount);
        };
        let mut rows = 0.0;
        for row in unit.rows() {
            let Some(observation) = design.read(row, unit.agency, inputs) else { continue };
            rows += 1.0;
            add(USABLE, &[1.0]);
            for ((reader, start), value) in
                design.inputs.iter().zip(&layout.inputs).zip(inputs.iter())
            {
                if reader.known_moments.is_some() {
                    continue;
                }
                if reader.codes.is_empty() {
                    add(*start, &encode_number(reader, *value));
                } else {
                    add(start + *value as usize, &[1.0]);
                }
            }
            let outcome = match design.family {
                Family::Linear => encode_number(&design.outcome, observation.outcome),
                Family::Poisson => encode_positive(observation.outcome, design.outcome.range.1),
                Family::Logistic | Family::Cox => [2.0 * observation.outcome - 1.0, 0.0],
            };
            add(layout.outcome, &outcome);
            if let Some(start) = layout.exposure {
                add(
                    start,
                    &encode_positive(observation.duration, upper_bound(design.duration.as_ref())),
                );
            }
            if let Some(start) = layout.weight {
                add(
                    start,
                    &encode_positive(observation.weight, upper_bound(design.weight.as_ref())),
                );
            }
        }
        if rows == 0.0 {
            return add(UNUSABLE, &[1.0]);
        }
        // The row count is added once per unit, so multiply its encoding by `rows` to cancel the averaging below.
        match layout.rows {
            Some(start) if design.methods.counts_person_rows() => {
                add(start, &person_rows::encode(rows).map(|value| rows * value));
            }
            Some(start) => {
                add(start, &encode_positive(rows, row_bound(design)).map(|value| rows * value));
            }
            None => {}
        }
        let factor = 1.0 / (rows * layout.norm);
        values.iter_mut().for_each(|value| *value *= factor);
    }
}

impl Moments {
    /// Decodes the first round. `noise` is the standard deviation of the noise in each of `values`. Estimated variances
    /// and proportions are raised to a floor, the standard deviation of the noise in a mean over the units.
    pub fn decode(design: &Design, values: &[f64], noise: f64) -> Self {
        let layout = Layout::new(design);
        let units = (values[USABLE] * layout.norm).max(1.0);
        let floor = (noise * layout.norm / units).clamp(1e-9, 0.25);
        let mean = |index: usize| (values[index] * layout.norm / units).clamp(-1.0, 1.0);
        // Maps a mean from [-1, 1] to [0, 1]. For the encoding `2 x^2 - 1`, the result is the mean of `x^2`.
        let share = |index: usize| (mean(index) + 1.0) / 2.0;
        let numeric_moments = |reader: &Reader, start: usize| {
            let (middle, radius) = reader.middle_and_radius();
            let variance = (share(start + 1) - mean(start) * mean(start)).max(floor);
            (middle + radius * mean(start), radius * radius * variance)
        };
        // Prefer the fine measurement, unless the coarse one shows that many values exceeded the fine range.
        let positive_mean = |start: usize, bound: f64| {
            let (coarse, fine) = (share(start), FINE_RANGE * share(start + 1).max(floor));
            bound * if coarse - fine > 2.0 * floor { coarse } else { fine }
        };
        let inputs = design.inputs.iter().zip(&layout.inputs).map(|(reader, &start)| {
            if reader.codes.is_empty() {
                let (mean, variance) =
                    reader.known_moments.unwrap_or_else(|| numeric_moments(reader, start));
                return InputMoments::Number { mean, variance };
            }
            let shares: Vec<f64> =
                (start..start + reader.codes.len()).map(|index| mean(index).max(floor)).collect();
            let total: f64 = shares.iter().sum();
            InputMoments::Category { shares: shares.iter().map(|share| share / total).collect() }
        });
        let (outcome_mean, outcome_variance) = match design.family {
            Family::Linear => numeric_moments(&design.outcome, layout.outcome),
            Family::Poisson => (positive_mean(layout.outcome, design.outcome.range.1), 1.0),
            Family::Logistic | Family::Cox => {
                (share(layout.outcome).max(floor).min(1.0 - floor), 1.0)
            }
        };
        let optional = |start: Option<usize>, bound: f64| {
            start.map_or(1.0, |start| positive_mean(start, bound))
        };
        let rows = match layout.rows.zip(design.records_per_person) {
            Some((start, limit)) if design.methods.counts_person_rows() => {
                person_rows::decode(&values[start..], noise, f64::from(limit))
            }
            _ => PersonRows {
                mean: optional(layout.rows, row_bound(design)).max(1.0),
                inequality: 1.0,
            },
        };
        Self {
            units,
            unusable_units: values[UNUSABLE],
            inputs: inputs.collect(),
            outcome_mean,
            outcome_variance,
            exposure_mean: optional(layout.exposure, upper_bound(design.duration.as_ref())),
            weight_mean: optional(layout.weight, upper_bound(design.weight.as_ref())),
            rows_per_unit: rows.mean,
            row_inequality: rows.inequality,
        }
    }

    /// Returns the counts of a result with this number of `events`.
    pub fn counts(&self, design: &Design, events: Option<f64>) -> Counts {
        let records = design.records_per_person.is_none().then_some(self.units);
        Counts { units: self.units, records, left_out: self.unusable_units, events }
    }

    /// Returns the most frequent level of each input that is categorical.
    pub fn largest_levels(&self) -> Vec<Option<usize>> {
        let largest = |input: &InputMoments| {
            let InputMoments::Category { shares } = input else { return None };
            (0..shares.len()).max_by(|a, b| shares[*a].total_cmp(&shares[*b]))
        };
        self.inputs.iter().map(largest).collect()
    }

    /// Returns the moments that are assumed when a regression's precision is estimated before it runs: every numeric
    /// column has a standard deviation of a sixth of the distance between its public bounds, levels are equally
    /// frequent, a fifth of the records have the event, and counts have a mean of 1.
    pub fn assume(design: &Design, units: f64) -> Self {
        let numeric_moments = |reader: &Reader| {
            let (middle, radius) = reader.middle_and_radius();
            reader.known_moments.unwrap_or((middle, radius * radius / 9.0))
        };
        let inputs = design.inputs.iter().map(|reader| {
            match (reader.codes.len(), numeric_moments(reader)) {
                (0, (mean, variance)) => InputMoments::Number { mean, variance },
                (levels, _) => InputMoments::Category { shares: vec![1.0 / levels as f64; levels] },
            }
        });
        let (outcome_mean, outcome_variance) = match design.family {
            Family::Linear => numeric_moments(&design.outcome),
            Family::Poisson => (1.0, 1.0),
            Family::Logistic | Family::Cox => (0.2, 1.0),
        };
        let inputs = inputs.collect();
        let (exposure_mean, weight_mean, rows_per_unit) = (1.0, 1.0, 1.0);
        Self {
            units,
            unusable_units: 0.0,
            inputs,
            outcome_mean,
            outcome_variance,
            exposure_mean,
            weight_mean,
            rows_per_unit,
            row_inequality: 1.0,
        }
    }

    /// Returns the mean of the product of two terms if the inputs were independent, as two factors: that of the numeric
    /// inputs and that of the categorical inputs.
    fn product_mean(&self, left: &[Factor], right: &[Factor]) -> (f64, f64) {
        let (mut numeric, mut categorical) = (1.0, 1.0);
        let only_right =
            right.iter().filter(|factor| left.iter().all(|other| other.input != factor.input));
        let pairs = left
            .iter()
            .map(|factor| (factor, right.iter().find(|other| other.input == factor.input)));
        for (factor, matching_factor) in pairs.chain(only_right.map(|factor| (factor, None))) {
            match &self.inputs[factor.input] {
                InputMoments::Number { mean, variance } if matching_factor.is_some() => {
                    numeric *= mean * mean + variance
                }
                InputMoments::Number { mean, .. } => numeric *= mean,
                InputMoments::Category { .. }
                    if matching_factor.is_some_and(|matching_factor| matching_factor != factor) =>
                {
                    categorical = 0.0
                }
                InputMoments::Category { shares } => {
                    categorical *= shares[factor.level.unwrap_or(0)]
                }
            }
        }
        (numeric, categorical)
    }

    /// Whether an input is categorical, or is numeric with only two values such as 0 and 1. The latter is assumed if
    /// its bounds differ by 1 and its variance is near the maximum for its mean, which is reached only if all values
    /// are at the bounds.
    fn is_categorical(&self, design: &Design, input: usize) -> bool {
        let InputMoments::Number { mean, variance } = self.inputs[input] else { return true };
        let (low, high) = design.inputs[input].range;
        high - low == 1.0 && variance > 0.7 * (mean - low) * (high - mean)
    }

    /// Whether an input is numeric and nearly all of its values are at one of its bounds, as with a rare exposure.
    pub fn is_lopsided(&self, design: &Design, input: usize) -> bool {
        let InputMoments::Number { mean, variance } = self.inputs[input] else { return false };
        let (low, high) = design.inputs[input].range;
        variance.sqrt() > LOPSIDED_RATIO * (mean - low).min(high - mean)
    }

    /// Whether a factor is a level or, from manifest version 14 on, a rare indicator that is coded as a number.
    fn needs_ridge(&self, design: &Design, factor: &Factor) -> bool {
        factor.level.is_some()
            || (design.methods.ridges_numeric_indicators()
                && self.is_categorical(design, factor.input)
                && self.is_lopsided(design, factor.input))
    }

    /// Guesses the terms' means and covariance by treating the inputs as independent.
    pub fn guess_terms(&self, design: &Design) -> TermMoments {
        let terms = &design.terms;
        let product = |left: &[Factor], right: &[Factor]| {
            let (numeric, categorical) = self.product_mean(left, right);
            numeric * categorical
        };
        let means: Vec<f64> = terms.iter().map(|term| product(term, &[])).collect();
        let centres = if design.has_baseline { means.clone() } else { vec![0.0; terms.len()] };
        let second = Matrix::from_fn(terms.len(), |a, b| {
            product(&terms[a], &terms[b]) - centres[a] * centres[b]
        });
        let deviation = |term: usize| {
            second[(term, term)].max(1e-15 * means[term] * means[term]).max(1e-200).sqrt()
        };
        let factors: Vec<f64> = (0..terms.len()).map(|term| 1.0 / deviation(term)).collect();
        // A cell is the set of rows in which all indicators of a term are 1. Each element of `parts` is a term's
        // (indicator factors, other factors).
        let within_cells = |is_indicator: &dyn Fn(&Factor) -> bool| {
            let split = |term: &Vec<Factor>| term.iter().copied().partition(is_indicator);
            let parts: Vec<(Vec<Factor>, Vec<Factor>)> = terms.iter().map(split).collect();
            Matrix::from_fn(terms.len(), |a, b| {
                let (left, right) = (&parts[a].0, &parts[b].0);
                let is_comparable = !left.is_empty() && left.len() == right.len();
                let overlaps = left.iter().zip(right).map(|(a, b)| level_overlap(design, a, b));
                (if is_comparable { overlaps.product::<f64>() } else { 0.0 })
                    * product(&parts[a].1, &parts[b].1)
                    * factors[a]
                    * factors[b]
            })
        };
        TermMoments {
            means: means
                .iter()
                .zip(&centres)
                .zip(&factors)
                .map(|((mean, centre), factor)| (mean - centre) * factor)
                .collect(),
            second: Matrix::from_fn(terms.len(), |a, b| {
                if a == b { 1.0 } else { second[(a, b)] * factors[a] * factors[b] }
            }),
            ridge: within_cells(&|factor| self.needs_ridge(design, factor)),
            cell_products: within_cells(&|factor| self.is_categorical(design, factor.input)),
            standardisation: Standardisation { centres, factors },
        }
    }
}

/// Returns the entry of the ridge for two indicators. From manifest version 15 on, it is negative for two levels of one
/// input, so that the reference level gets the same ridge as any other, and not that of all others together.
fn level_overlap(design: &Design, a: &Factor, b: &Factor) -> f64 {
    if a != b && a.input == b.input && design.methods.balances_level_ridge() {
        return -1.0 / (design.inputs[a.input].codes.len() - 1) as f64;
    }
    f64::from(a == b)
}

/// The guessed moments of the standardised terms.
pub(super) struct TermMoments {
    pub standardisation: Standardisation,
    pub means: Vec<f64>,
    /// The second moments: the means of the terms' pairwise products.
    pub second: Matrix,
    /// For terms with the same indicators, the mean of their product among the rows in which those indicators are
    /// all 1. For other pairs of terms, see [`level_overlap`]. `newton.rs` adds a multiple of this matrix to the
    /// information matrix as a ridge.
    pub ridge: Matrix,
    /// Like `ridge`, but all binary numeric inputs count as indicators too.
    pub cell_products: Matrix,
}
