//! The fairness gate: evaluates each criterion on the fairness round's sum and decides whether the model passes.
//!
//! Every party recomputes the verdict from the certified sum in its own state, so none has to trust another about
//! whether the job continues. Only `+ - * / sqrt` are used, so that the results are bit-identical at all parties.

use serde::{Deserialize, Serialize};

use super::cells::{Cells, Counts};
use super::explanation;
use super::group_metrics::{GroupFigures, figures};
use super::pair::{Pair, Verdict};
use super::rates::{Rate, RateParameters, TooFewRecords};
use crate::Wording;
use crate::evaluation::{Interval, z_score, z_score_with};
use crate::spec::GroupSpec;
use crate::spec::fairness::{FairnessSpec, GateSpec};

/// The criteria and parameters needed to evaluate a fairness sum: the fairness round's noisy counts of held-out records
/// by group, label and prediction.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Gate {
    pub(crate) spec: FairnessSpec,
    pub(crate) groups: Vec<GroupSpec>,
    /// Fixed-point scale: the integer value that represents one record in the sum.
    pub(crate) scale: f64,
    /// Standard deviation of the noise in each value of a sum over all agencies, in records. With dropouts there is
    /// less noise, so the intervals are then conservative.
    pub(crate) sigma: f64,
    /// Maximum weight of one privacy unit in a group, in records.
    pub(crate) weight: f64,
}

/// The result of a job's fairness round.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GateResult {
    /// The worst verdict of all criteria.
    pub verdict: Verdict,
    /// The result of each criterion, in the job's order.
    pub lines: Vec<GateLine>,
    /// Every group's metrics, with one entry per column that defines groups.
    pub figures: Vec<GroupFigures>,
}

/// The result of one gate criterion.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GateLine {
    /// The criterion.
    pub line: GateSpec,
    /// The criterion's verdict.
    pub verdict: Verdict,
    /// The difference or ratio for `groups`, with a 95 % interval that holds simultaneously for all pairs and criteria;
    /// absent if no two groups can be compared.
    pub value: Option<Interval>,
    /// The pair of groups with the worst result. The group with the lower metric comes first.
    pub groups: Option<(String, String)>,
    /// A one-sentence explanation, with a remedy if the verdict is inconclusive.
    pub why: String,
}

/// The gap in mean predicted probability between two groups, which the rounds after the verdict attribute to agencies.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) struct Gap {
    /// Index, in `Gate::groups`, of the column that defines the groups.
    pub(super) column: usize,
    /// Indices of the groups with the higher and the lower mean predicted probability.
    pub(super) groups: [usize; 2],
    /// The label to which the gap is restricted; `None` for all records.
    pub(super) label: Option<bool>,
    /// Noisy count of held-out records with that label in each of the two groups.
    pub(super) records: [f64; 2],
}

/// A gate criterion with the comparisons that decide it.
pub(super) struct Criterion<'a> {
    pub(super) spec: &'a GateSpec,
    column: usize,
    pub(super) groups: &'a GroupSpec,
    /// Among the pairs of groups with the worst verdict, the one that exceeds the criterion's limit most.
    pub(super) worst: Option<Pair>,
    /// The index and record count of each group that has too few records to be compared.
    pub(super) small_groups: Vec<(usize, TooFewRecords)>,
}

impl Gate {
    /// Evaluates the gate on a fairness sum.
    #[must_use]
    pub fn evaluate(&self, sum: &[i64], wording: Wording) -> GateResult {
        let records = self.in_records(sum);
        let criteria = self.evaluate_criteria(&records);
        let to_result = |criterion: &Criterion<'_>| {
            let names = criterion.groups.names();
            let name = |group: usize| names[group].clone();
            GateLine {
                line: criterion.spec.clone(),
                verdict: criterion.verdict(),
                value: criterion.worst.map(|pair| pair.interval),
                groups: criterion.worst.map(|pair| (name(pair.low), name(pair.high))),
                why: explanation::explain_verdict(
                    criterion,
                    &name,
                    self.spec.noise_multiplier,
                    wording,
                ),
            }
        };
        let verdict = criteria.iter().map(Criterion::verdict).max();
        GateResult {
            verdict: verdict.unwrap_or(Verdict::Inconclusive),
            lines: criteria.iter().map(to_result).collect(),
            figures: figures(
                &self.groups,
                &self.cells(),
                &records,
                &self.rate_parameters(z_score(1)),
            ),
        }
    }

    /// Returns, for each criterion, the minimum number of held-out records that every group needs for a model to pass.
    /// If the metric is restricted to one label, only records with that label count.
    pub fn min_records(&self) -> impl Iterator<Item = (&GateSpec, f64)> {
        let parameters = self.rate_parameters(z_score(1));
        // Zero counts are always too few, and the resulting error states the required number of records.
        let shortfall =
            move |metric| Rate::from_counts(metric, &Counts::default(), &parameters).err();
        self.spec
            .gate
            .iter()
            .filter_map(move |criterion| Some((criterion, shortfall(criterion.metric)?.needed)))
    }

    /// Whether this fairness sum shows a gap between groups to attribute to agencies: see [`Self::gap`].
    pub(crate) fn leaves_a_gap(&self, sum: &[i64]) -> bool {
        self.gap(sum).is_some()
    }

    /// Returns the gap of the first criterion with a failed or inconclusive pair; `None` if there is no such pair.
    pub(super) fn gap(&self, sum: &[i64]) -> Option<Gap> {
        let records = self.in_records(sum);
        let criteria = self.evaluate_criteria(&records);
        let is_not_passing = |criterion: &&Criterion<'_>| {
            criterion.worst.is_some_and(|pair| pair.verdict != Verdict::Pass)
        };
        let criterion = criteria.iter().find(is_not_passing)?;
        let (column, pair, label) =
            (criterion.column, criterion.worst?, criterion.spec.metric.label());
        // For a metric over all records, such as accuracy or the selection rate, order the two groups by mean predicted
        // probability. This order may differ from that of the metric.
        let cells = self.cells();
        let mean = |group: usize| {
            let counts = cells.counts(&records, column, group);
            counts.predicted / counts.total()
        };
        let is_reversed = label.is_none() && mean(pair.low) > mean(pair.high);
        let groups = if is_reversed { [pair.low, pair.high] } else { [pair.high, pair.low] };
        let records = groups.map(|group| cells.counts(&records, column, group).with_label(label));
        Some(Gap { column, groups, label, records })
    }

    fn in_records(&self, sum: &[i64]) -> Vec<f64> {
        sum.iter().map(|value| *value as f64 / self.scale).collect()
    }

    fn cells(&self) -> Cells {
        Cells::new(self.spec.threshold, &self.groups)
    }

    fn rate_parameters(&self, deviations: f64) -> RateParameters {
        let (sigma, weight, threshold) = (self.sigma, self.weight, self.spec.threshold);
        RateParameters { sigma, weight, threshold, deviations }
    }

    /// Evaluates every criterion. Validation ensures that each names a known column.
    fn evaluate_criteria(&self, records: &[f64]) -> Vec<Criterion<'_>> {
        let column = |criterion: &GateSpec| {
            self.groups.iter().enumerate().find(|(_, groups)| groups.column == criterion.by)
        };
        let columns: Vec<(&GateSpec, (usize, &GroupSpec))> = self
            .spec
            .gate
            .iter()
            .filter_map(|criterion| Some((criterion, column(criterion)?)))
            .collect();
        let pairs =
            columns.iter().map(|(_, (_, groups))| groups.count() * (groups.count() - 1) / 2);
        // The z-score has a Bonferroni correction for the total number of pairs of groups in all criteria.
        let parameters = self.rate_parameters(z_score_with(pairs.sum::<usize>() as u32, exp));
        let cells = self.cells();
        let criterion = |(spec, column)| Criterion::new(spec, column, &cells, records, &parameters);
        columns.into_iter().map(criterion).collect()
    }
}

impl<'a> Criterion<'a> {
    fn new(
        spec: &'a GateSpec,
        (column, groups): (usize, &'a GroupSpec),
        cells: &Cells,
        records: &[f64],
        parameters: &RateParameters,
    ) -> Self {
        let (mut rates, mut small_groups) = (Vec::new(), Vec::new());
        for group in 0..groups.count() {
            match Rate::from_counts(spec.metric, &cells.counts(records, column, group), parameters)
            {
                Ok(rate) => rates.push((group, rate)),
                Err(problem) => small_groups.push((group, problem)),
            }
        }
        let mut worst: Option<Pair> = None;
        for (i, one) in rates.iter().enumerate() {
            for other in rates.iter().skip(i + 1) {
                let pair = Pair::compare(spec, [*one, *other], parameters.deviations);
                if worst.is_none_or(|worst| pair.is_worse_than(&worst)) {
                    worst = Some(pair);
                }
            }
        }
        Self { spec, column, groups, worst, small_groups }
    }

    /// Returns the verdict. A group with too few records prevents a pass, because its metric could differ from that of
    /// any other group.
    pub(super) fn verdict(&self) -> Verdict {
        match &self.worst {
            Some(pair) if pair.verdict != Verdict::Pass || self.small_groups.is_empty() => {
                pair.verdict
            }
            _ => Verdict::Inconclusive,
        }
    }
}

impl Gap {
    /// The smaller of the two noisy counts in `records`.
    pub(super) fn smaller_group_size(&self) -> f64 {
        let [high, low] = self.records;
        high.min(low)
    }

    /// Returns 0 if a record is in the group with the higher mean probability, 1 if it is in the group with the lower
    /// mean probability, and `None` otherwise. `groups` holds the record's group index for each group column.
    pub(super) fn side(&self, groups: &[u8]) -> Option<usize> {
        let group = usize::from(*groups.get(self.column)?);
        self.groups.iter().position(|side| *side == group)
    }
}

/// The exponential for `x` in `[-800, 0]`, by a Taylor series of `x / 2048` and repeated squaring. Unlike `f64::exp`,
/// it gives identical bits on every platform.
fn exp(x: f64) -> f64 {
    let reduced = x / 2048.0;
    let series = (1..=16).rev().fold(1.0, |sum, n| 1.0 + reduced / f64::from(n) * sum);
    (0..11).fold(series, |power, _| power * power)
}

#[cfg(test)]
mod tests;
