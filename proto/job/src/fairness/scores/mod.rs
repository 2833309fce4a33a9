//! The attribution round, which estimates how the fairness gap between two groups would change without each agency's
//! records. The round also counts each agency's records by group and label.
//!
//! Each agency writes into its own coordinates and zeros into the others. As in every round, a record is hidden by the
//! honest agencies' noise in the same coordinate.

use serde::{Deserialize, Serialize};

use super::constants::{FIRST_ORDER_ERROR, MIN_SIGNAL_TO_NOISE, PRIMARY_WEIGHT, SECONDARY_WEIGHT};
use super::direction::{Direction, Influence};
use super::inputs::AttributionInputs;
use crate::evaluation::{Interval, z_score};
use crate::spec::JobSpec;

/// Coordinates per agency: the sum of scores, the numbers of records with a negative and with a positive label in the
/// group with the higher mean prediction, the same two numbers for the other compared group, and the count of all other
/// records.
const COORDINATES_PER_AGENCY: usize = 6;

/// Computes a record's influence score and its contribution to the attribution round.
#[derive(Debug, Clone, PartialEq)]
pub struct Scores {
    direction: Direction,
    /// `None` if the direction round had no usable solution; every score is then zero.
    influence: Option<Influence>,
}

/// How a model's gap between two groups would change without each agency's records: see [`crate::Job::attribution`].
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Attribution {
    /// The name of the sensitive attribute's column, whose values define the groups.
    pub by: String,
    /// The group with the higher average predicted probability, and the one with the lower.
    pub groups: [String; 2],
    /// If present, the gap is measured only on records with this ground-truth label. If absent, it is measured on all
    /// records.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub label: Option<bool>,
    /// Whether only the order of the agencies is meaningful, and not the size of each estimate. For a network only the
    /// last layer is analysed, so retraining would change the gap by more than the estimate.
    pub is_ranked_only: bool,
    /// Agencies, starting with the one whose removal would shrink the gap most. Agencies without a `change` come last.
    pub agencies: Vec<AgencyPart>,
}

/// The attribution result for one agency.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AgencyPart {
    /// The agency.
    pub agency: String,
    /// Estimated change of the gap without the agency's records; negative if it would shrink. The 95 % interval holds
    /// simultaneously for all agencies. It always covers noise. It also covers approximation error, unless
    /// `is_ranked_only` is set or the manifest's [`Version`](crate::Version) ignores clipping. Absent if the agency's
    /// record count is indistinguishable from noise or the agency missed the round.
    pub change: Option<Interval>,
    /// The share of positive labels among the agency's records in each of the two groups, with a 95 % interval that
    /// covers noise and holds simultaneously for all agencies.
    pub positives: [Option<Interval>; 2],
}

/// An agency's sum of scores and its record counts, divided by `PRIMARY_WEIGHT` and `SECONDARY_WEIGHT` respectively.
struct AgencySums<'a> {
    agency: &'a String,
    score: f64,
    counts: [f64; COORDINATES_PER_AGENCY - 1],
}

impl Scores {
    /// Prepares the round for a job with attribution; `None` before the direction round.
    pub(crate) fn from_inputs(spec: &JobSpec, inputs: &AttributionInputs<'_>) -> Option<Self> {
        let direction = Direction::from_inputs(spec, inputs)?;
        let (sum, sigma) = inputs.direction_sum.as_ref()?;
        Some(Self { influence: direction.solve(sum, *sigma), direction })
    }

    /// Returns the vector length for the given number of agencies.
    pub fn coordinates(agencies: u16) -> usize {
        usize::from(agencies) * COORDINATES_PER_AGENCY
    }

    /// Returns the estimated change of the gap if a training record is removed; a negative score means that the record
    /// widens the gap. `x` is the last layer's input without the trailing constant 1 for the bias, and `p` the
    /// predicted probability; the score is 0 if either is not finite. Scores are clamped as in the round, so they add
    /// up to the agency's sum.
    #[must_use]
    pub fn score(&self, x: &[f32], p: f64, label: bool) -> f64 {
        let inputs = self.direction.inputs(x).filter(|_| (0.0..=1.0).contains(&p));
        let Some((inputs, influence)) = inputs.zip(self.influence.as_ref()) else { return 0.0 };
        let projection: f64 = inputs
            .scaled
            .iter()
            .zip(&influence.direction)
            .map(|(x, influence)| x * influence)
            .sum();
        // A malicious aggregator may have forged the direction round's sum so that the projection is infinite. Infinity
        // times 0 is NaN, which would corrupt the sum of all scores.
        let projection = projection.clamp(f64::MIN, f64::MAX);
        let clipped_residual =
            (p - f64::from(u8::from(label))) * self.direction.clip_factor(&inputs, p, label);
        (projection * clipped_residual).clamp(-influence.max_score, influence.max_score)
    }

    /// Adds a record that the model was trained on, for the agency at this index in the roster. The added vector has an
    /// L2 norm of at most 1. For `groups` see [`Cells::add`](super::Cells::add), for the rest [`Self::score`].
    pub fn add(
        &self,
        agency: usize,
        groups: &[u8],
        label: bool,
        x: &[f32],
        p: f64,
        out: &mut [f64],
    ) {
        let max_score = self.influence.as_ref().map_or(1.0, |influence| influence.max_score);
        // After division by `max_score`, the score is in `[-1, 1]`. A record adds to only one count, so its squared
        // norm is at most `PRIMARY_WEIGHT^2 + SECONDARY_WEIGHT^2 = 1`.
        let score = (self.score(x, p, label) / max_score).clamp(-1.0, 1.0);
        let count_index = match self.direction.gap.side(groups) {
            Some(side) => 2 * side + usize::from(label),
            None => COORDINATES_PER_AGENCY - 2,
        };
        if let Some([sum, counts @ ..]) =
            out.get_mut(agency * COORDINATES_PER_AGENCY..(agency + 1) * COORDINATES_PER_AGENCY)
        {
            *sum += PRIMARY_WEIGHT * score;
            counts[count_index] += SECONDARY_WEIGHT;
        }
    }
}

impl Attribution {
    /// Computes the attribution from the sums in a state.
    pub(crate) fn from_inputs(spec: &JobSpec, inputs: &AttributionInputs<'_>) -> Option<Self> {
        let Scores { direction, influence } = Scores::from_inputs(spec, inputs)?;
        let (max_score, gap) = (influence?.max_score, direction.gap);
        let (sum, sigma) = inputs.attribution_sum.as_ref()?;
        let agency_sums = spec
            .agencies
            .iter()
            .zip(sum.chunks_exact(COORDINATES_PER_AGENCY))
            .filter_map(AgencySums::new);
        let agency_sums: Vec<AgencySums<'_>> = agency_sums.collect();
        let groups = spec.data.groups.get(gap.column)?;
        let names = groups.names();
        let layer = spec.model.family().last_layer(spec.data.input_width())?;
        let version = inputs.version;
        let has_error_estimate = layer.is_whole && version.attribution_accounts_for_clipping();
        let relative_error = if has_error_estimate { FIRST_ORDER_ERROR } else { 0.0 };
        Some(Self {
            by: groups.column.clone(),
            groups: gap.groups.map(|group| names[group].clone()),
            label: gap.label,
            is_ranked_only: !layer.is_whole,
            agencies: agency_parts(&agency_sums, max_score, *sigma, relative_error),
        })
    }
}

/// Returns the attribution round's mean score per record and its total record count, both over all agencies.
pub(crate) fn mean_score(spec: &JobSpec, inputs: &AttributionInputs<'_>) -> Option<(f64, f64)> {
    let max_score = Scores::from_inputs(spec, inputs)?.influence?.max_score;
    let (sum, sigma) = inputs.attribution_sum.as_ref()?;
    let agency_sums = spec
        .agencies
        .iter()
        .zip(sum.chunks_exact(COORDINATES_PER_AGENCY))
        .filter_map(AgencySums::new);
    let (records, total_score) =
        total(&agency_sums.collect::<Vec<AgencySums<'_>>>(), sigma / SECONDARY_WEIGHT);
    (records > 0.0).then_some((max_score * total_score / records, records))
}

impl<'a> AgencySums<'a> {
    fn new((agency, sum): (&'a String, &[f64])) -> Option<Self> {
        let [score, counts @ ..] = sum.first_chunk::<COORDINATES_PER_AGENCY>()?;
        Some(Self {
            agency,
            score: score / PRIMARY_WEIGHT,
            counts: counts.map(|count| count / SECONDARY_WEIGHT),
        })
    }

    fn records(&self) -> f64 {
        self.counts.iter().sum()
    }
}

/// Sums records and scores over agencies, skipping those whose count is within the noise, because such an agency may
/// have missed the round.
fn total(agencies: &[AgencySums<'_>], noise: f64) -> (f64, f64) {
    let present = agencies.iter().filter(|agency_sums| {
        exceeds_noise(agency_sums.records(), noise, agency_sums.counts.len())
    });
    present.fold((0.0, 0.0), |(records, scores), agency_sums| {
        (records + agency_sums.records(), scores + agency_sums.score)
    })
}

/// Computes each agency's result relative to the [`total`]. `sigma` is the standard deviation of the noise in each
/// coordinate of the round's sum, and `relative_error` is the relative standard deviation of the approximation error.
fn agency_parts(
    agencies: &[AgencySums<'_>],
    max_score: f64,
    sigma: f64,
    relative_error: f64,
) -> Vec<AgencyPart> {
    let (deviations, noise) = (z_score(agencies.len() as u32), sigma / SECONDARY_WEIGHT);
    let is_present = |agency_sums: &&AgencySums<'_>| {
        exceeds_noise(agency_sums.records(), noise, agency_sums.counts.len())
    };
    let present = || agencies.iter().filter(is_present);
    // If the model has not converged, because of noise or too few rounds, all scores are shifted equally. Subtract that
    // shift.
    let (records, total_score) = total(agencies, noise);
    let other_agencies = present().count() as f64 - 1.0;
    let part = |agency_sums: &AgencySums<'_>| {
        let share = agency_sums.records() / records;
        // Removing the agency gives the remaining records more weight.
        let remaining_share = 1.0 - share;
        let value = max_score * (agency_sums.score - share * total_score) / remaining_share;
        // The numerator of `value` contains this agency's noise with weight `remaining_share`, and the independent
        // noise of every other agency with weight `share`.
        let noise_factor = (remaining_share * remaining_share + share * share * other_agencies)
            .sqrt()
            / remaining_share;
        let (noise_margin, approximation_margin) = (
            deviations * max_score * noise_factor * sigma / PRIMARY_WEIGHT,
            deviations * relative_error * value,
        );
        let margin =
            (noise_margin * noise_margin + approximation_margin * approximation_margin).sqrt();
        let change = Interval { value, low: value - margin, high: value + margin };
        let [high_negative, high_positive, low_negative, low_positive, _] = agency_sums.counts;
        let pairs = [(high_negative, high_positive), (low_negative, low_positive)];
        AgencyPart {
            agency: agency_sums.agency.clone(),
            change: (is_present(&agency_sums) && remaining_share > 0.0).then_some(change),
            positives: pairs.map(|pair| positives(pair, noise, deviations)),
        }
    };
    let mut parts: Vec<AgencyPart> = agencies.iter().map(part).collect();
    let key = |part: &AgencyPart| part.change.map_or(f64::INFINITY, |change| change.value);
    parts.sort_by(|one, other| key(one).total_cmp(&key(other)));
    parts
}

/// Returns the share of positive records, if the total count is significantly above `noise`, the standard deviation of
/// one count. The interval extends `deviations` standard deviations to each side.
fn positives(
    (negative_count, positive_count): (f64, f64),
    noise: f64,
    deviations: f64,
) -> Option<Interval> {
    let records = negative_count + positive_count;
    let value = positive_count / records;
    let noise_factor = ((1.0 - value) * (1.0 - value) + value * value).sqrt();
    let margin = deviations * noise * noise_factor / records;
    let [value, low, high] = [0.0, -margin, margin].map(|offset| (value + offset).clamp(0.0, 1.0));
    exceeds_noise(records, noise, 2).then_some(Interval { value, low, high })
}

/// Whether `records`, a sum of `counts` noisy counts, is at least 1 and at least `MIN_SIGNAL_TO_NOISE` standard
/// deviations of that sum's noise. `noise` is the standard deviation for one count.
fn exceeds_noise(records: f64, noise: f64, counts: usize) -> bool {
    records >= (MIN_SIGNAL_TO_NOISE * noise * (counts as f64).sqrt()).max(1.0)
}

#[cfg(test)]
mod tests;
