//! Per-group metrics for reports and model cards. Neither the fairness gate's verdict nor any later round of the job
//! uses these metrics.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::cells::{Cells, Counts};
use super::rates::{Rate, RateParameters};
use crate::evaluation::Interval;
use crate::spec::GroupSpec;
use crate::spec::fairness::Metric;

/// Name of the catch-all group for records in none of the job's groups.
pub const OTHER: &str = "any other";

/// The metrics of each group of one column.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GroupFigures {
    /// The name of the column whose values define the groups.
    pub column: String,
    /// Its groups, in the job's order; [`OTHER`] comes last.
    pub groups: Vec<GroupFigure>,
}

/// The metrics of one group.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct GroupFigure {
    /// The group's value or range.
    pub name: String,
    /// Noisy count of held-out records.
    pub records: f64,
    /// Noisy count of the group's held-out records with a positive label.
    pub positives: f64,
    /// Every metric whose denominator, a noisy record count, is well above its noise, with a pointwise 95 % interval.
    pub figures: BTreeMap<Metric, Interval>,
}

/// Computes the metrics of all groups from `records`: the round's noisy sum divided by its fixed-point scale, so that
/// one record counts as 1.
pub(super) fn figures(
    columns: &[GroupSpec],
    cells: &Cells,
    records: &[f64],
    parameters: &RateParameters,
) -> Vec<GroupFigures> {
    let column_figures = |(column, groups): (usize, &GroupSpec)| {
        let names = groups.names().into_iter().chain([OTHER.to_owned()]);
        let compute_metrics =
            |(group, name)| group_figure(name, &cells.counts(records, column, group), parameters);
        let per_group = names.enumerate().map(compute_metrics).collect();
        GroupFigures { column: groups.column.clone(), groups: per_group }
    };
    columns.iter().enumerate().map(column_figures).collect()
}

fn group_figure(name: String, counts: &Counts, parameters: &RateParameters) -> GroupFigure {
    let compute_metrics = |metric: Metric| {
        let rate = Rate::from_counts(metric, counts, parameters).ok()?;
        let margin = parameters.deviations * rate.variance().sqrt();
        let min = if metric == Metric::Calibration { -1.0 } else { 0.0 };
        let [value, low, high] =
            [0.0, -margin, margin].map(|offset| (rate.value + offset).clamp(min, 1.0));
        Some((metric, Interval { value, low, high }))
    };
    GroupFigure {
        name,
        records: counts.total().max(0.0),
        positives: counts.with_label(Some(true)).max(0.0),
        figures: Metric::ALL.into_iter().filter_map(compute_metrics).collect(),
    }
}
