//! One subgroup's fit. It is the report of an ordinary regression, whose JSON decides which terms are shown.

use anyhow::Result;
use serde_json::{Map, Value, json};
use tributary_analysis_rounds::Analysis;
use tributary_analysis_rounds::linear_algebra::Matrix;
use tributary_analysis_rounds::subgroups::{GroupSums, Overlap, Subgroups};

use super::heterogeneity::Estimates;
use crate::descriptive::display::{format_count, into_fields};
use crate::descriptive::groups::{GroupName, group_names};
use crate::estimates::format_number;
use crate::plot::ForestRow;
use crate::{Outcome, Report};

/// One subgroup with the report of its regression, or the reason why it has no fit.
pub(super) struct Group {
    pub name: GroupName,
    pub overlap: Overlap,
    pub report: Result<Report, String>,
}

/// Fits the model in each group.
pub(super) fn fit_groups(subgroups: &Subgroups, outcome: &Outcome) -> Result<Vec<Group>> {
    let context = &outcome.context;
    let fit = |(name, GroupSums { model, sums, overlap })| {
        let analysis = Analysis::Regression(model.clone());
        let own = Outcome {
            analysis,
            context: context.clone(),
            variables: outcome.variables.clone(),
            sums,
            row_account: outcome.row_account.clone(),
        };
        let report = crate::regression::report(&model, &own).map_err(|error| format!("{error:#}"));
        Group { name, overlap, report }
    };
    let names = group_names(&subgroups.by, context).into_iter();
    Ok(names.zip(subgroups.split(context, &outcome.sums)?).map(fit).collect())
}

/// Returns the objects of a regression's terms in JSON.
pub(super) fn terms_of(report: &Report) -> &[Value] {
    report.json.get("terms").and_then(Value::as_array).map_or(&[], Vec::as_slice)
}

/// Returns each of the groups' sentences once, with the groups to which it applies unless it applies to all.
pub(super) fn remarks(groups: &[Group], sentences_of: fn(&Group) -> Vec<String>) -> Vec<String> {
    let mut remarks: Vec<(String, Vec<&str>)> = Vec::new();
    for group in groups {
        for sentence in sentences_of(group) {
            match remarks.iter_mut().find(|(known, _)| *known == sentence) {
                Some((_, labels)) => labels.push(&group.name.label),
                None => remarks.push((sentence, vec![&group.name.label])),
            }
        }
    }
    let locate = |(sentence, labels): (String, Vec<&str>)| match labels.as_slice() {
        all if all.len() == groups.len() => sentence,
        [one] => format!("Subgroup {one}: {sentence}"),
        several => format!("Subgroups {}: {sentence}", several.join("; ")),
    };
    remarks.into_iter().map(locate).collect()
}

impl Group {
    /// Returns the estimates of the terms with these indices, or `None` if one is withheld.
    pub(super) fn estimates(&self, indices: &[usize]) -> Option<Estimates> {
        let report = self.report.as_ref().ok()?;
        let values = indices.iter().map(|index| terms_of(report).get(*index)?["estimate"].as_f64());
        let covariance = report.json.get("covariance")?;
        let entry =
            |a: usize, b: usize| covariance[indices[a]][indices[b]].as_f64().unwrap_or(f64::NAN);
        Some(Estimates {
            values: values.collect::<Option<_>>()?,
            covariance: Matrix::from_fn(indices.len(), entry),
            overlap: self.overlap.mean,
        })
    }

    pub(super) fn forest_row(&self, term: usize, is_ratio: bool) -> ForestRow {
        let term = self.report.as_ref().ok().and_then(|report| terms_of(report).get(term));
        let keys = if is_ratio {
            ["ratio", "ratio_low", "ratio_high"]
        } else {
            ["estimate", "low", "high"]
        };
        let interval = match keys.map(|key| term.and_then(|term| term[key].as_f64())) {
            [Some(estimate), Some(low), Some(high)] => Some([estimate, low, high]),
            _ => None,
        };
        let note = if term.is_some() { "withheld" } else { "no fit" };
        ForestRow { label: self.name.label.clone(), interval, note: note.to_owned() }
    }

    /// Returns the group's row of the first table. `counts` are the names of its counts in JSON.
    pub(super) fn cells(&self, counts: &[&str], row: &ForestRow) -> Vec<String> {
        let count =
            |key: &&str| self.report.as_ref().ok()?.json.get(*key)?.as_f64().map(format_count);
        let estimate = row.interval.map_or_else(
            || [row.note.clone(), String::new()],
            |interval @ [_, low, high]| {
                // As in a single fit, a wide interval must not cause a small ratio to be rounded to zero.
                let width = if low > 0.0 { (high - low).min(interval[0]) } else { high - low };
                let [estimate, low, high] = interval.map(|value| format_number(value, width));
                [estimate, format!("{low} to {high}")]
            },
        );
        let counts = counts.iter().map(|key| count(key).unwrap_or_default());
        std::iter::once(row.label.clone()).chain(counts).chain(estimate).collect()
    }

    pub(super) fn warnings(&self) -> Vec<String> {
        match &self.report {
            Ok(report) => report.warnings.clone(),
            Err(error) => vec![format!("There is no fit: {}.", error.trim_end_matches('.'))],
        }
    }

    pub(super) fn cautions(&self) -> Vec<String> {
        self.report.iter().flat_map(|report| report.cautions.clone()).collect()
    }

    pub(super) fn to_json(&self) -> Map<String, Value> {
        let mut fields = self.report.as_ref().map(|report| report.json.clone()).unwrap_or_default();
        fields.extend(into_fields(json!({
            "group": self.name.levels,
            "label": self.name.label,
            "error": self.report.as_ref().err(),
            "warnings": self.warnings(),
            "groups_per_person": self.overlap.mean,
        })));
        fields
    }
}
