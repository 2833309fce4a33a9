//! The fits of all subgroups as tables, JSON, CSV and a forest plot.

use anyhow::{Result, bail};
use serde_json::{Value, json};
use tributary_analysis_rounds::Method;
use tributary_analysis_rounds::regression::{INTERCEPT, Regression};
use tributary_analysis_rounds::subgroups::Subgroups;
use tributary_render::{Section, Table};

use super::group::{Group, fit_groups, remarks, terms_of};
use super::heterogeneity::Test;
use crate::descriptive::display::into_fields;
use crate::estimates::format_p_value;
use crate::plot::{Forest, ForestRow, forest};
use crate::{Outcome, Report};

/// The report says that groups share persons if a group's persons have rows in more groups than this on average.
const MAX_UNNOTED_OVERLAP: f64 = 1.02;

/// Returns the report, whose forest plot shows `term`, or else the model's first term.
pub(crate) fn report(
    subgroups: &Subgroups,
    outcome: &Outcome,
    term: Option<&str>,
) -> Result<Report> {
    let groups = fit_groups(subgroups, outcome)?;
    let Some(first) = groups.iter().find_map(|group| group.report.as_ref().ok()) else {
        bail!("no subgroup has an estimate. {}", remarks(&groups, Group::warnings).join(" "));
    };
    let names: Vec<&str> =
        terms_of(first).iter().filter_map(|term| term["term"].as_str()).collect();
    let tests = test_heterogeneity(&subgroups.model, &names, &groups);
    let is_chosen = |name: &&str| Some(*name) == term;
    let chosen =
        names.iter().position(is_chosen).unwrap_or_else(|| default_term(&subgroups.model, &names));
    let (term, test) = (names[chosen], &tests[chosen]);
    let ratio_name = first.json["ratio_name"].as_str();
    let (heading, is_ratio) = (ratio_name.unwrap_or("coefficient"), ratio_name.is_some());

    let rows: Vec<ForestRow> =
        groups.iter().map(|group| group.forest_row(chosen, is_ratio)).collect();
    let counts = ["records", "persons", "events"].into_iter();
    let counts: Vec<&str> =
        counts.filter(|key| first.json.get(*key).is_some_and(Value::is_number)).collect();
    let headings = ["subgroup"].into_iter().chain(counts.clone()).chain([heading, "95 % interval"]);
    let estimates = Table::new_numeric(format!("Estimates of {term}"), headings)
        .rows(groups.iter().zip(&rows).map(|(group, row)| group.cells(&counts, row)));
    let summary = Section::new("Subgroups").with_subject(&format!("{}: {term}", subgroups.title()));
    let mut sections = vec![summary.table(estimates), heterogeneity_section(&tests)];
    let mut csv: Vec<Vec<String>> = with_group("group", first.csv.iter().take(1)).collect();
    for group in &groups {
        let Ok(report) = &group.report else { continue };
        let mut own = report.sections.iter().cloned();
        sections.extend(
            own.next().map(|first| first.with_subject(&format!("Subgroup {}", group.name.label))),
        );
        sections.extend(own);
        csv.extend(with_group(&group.name.levels, report.csv.iter().skip(1)));
    }
    let title = test.p_value.map_or_else(
        || format!("{term} by subgroup"),
        |p_value| format!("{term} by subgroup (p for heterogeneity: {})", format_p_value(p_value)),
    );
    let json = json!({
        "analysis": "subgroups",
        "family": first.json["family"],
        "formula": first.json["formula"],
        "ratio_name": ratio_name,
        "by": super::labels(subgroups),
        "term": term,
        "groups": groups.iter().map(Group::to_json).collect::<Vec<_>>(),
        "heterogeneity": tests,
    });
    let mut notes = remarks(&groups, |group| {
        group.report.iter().flat_map(|report| report.notes.clone()).collect()
    });
    notes.extend(describe_overlap(&groups, outcome.context.is_exact));
    let report = Report {
        sections,
        json: into_fields(json),
        csv,
        figure: Some(forest(&Forest { title, axis_label: heading.to_owned(), is_ratio, rows })),
        warnings: remarks(&groups, |group| {
            let (mut warnings, cautions) = (group.warnings(), group.cautions());
            warnings.retain(|warning| !cautions.contains(warning));
            warnings
        }),
        notes,
        doubts: remarks(&groups, |group| {
            group.report.iter().flat_map(|report| report.doubts.clone()).collect()
        }),
        limits: remarks(&groups, |group| {
            group.report.iter().flat_map(|report| report.limits.clone()).collect()
        }),
        ..Report::default()
    };
    Ok(report.with_cautions(remarks(&groups, Group::cautions)))
}

/// Returns the index of the model's first term, unless it is a spline's and there is another.
fn default_term(model: &Regression, names: &[&str]) -> usize {
    let is_plain = model
        .terms
        .iter()
        .map(|term| term.iter().all(|factor| model.inputs[factor.input].spline.is_none()));
    let first = is_plain.enumerate().find(|(_, is_plain)| *is_plain).map_or(0, |(index, _)| index);
    (usize::from(names.first() == Some(&INTERCEPT)) + first).min(names.len().saturating_sub(1))
}

/// Returns a test for each coefficient, and then one for each variable or interaction that has several.
fn test_heterogeneity(model: &Regression, names: &[&str], groups: &[Group]) -> Vec<Test> {
    let mut effects: Vec<(String, Vec<usize>)> = Vec::new();
    for (index, term) in (usize::from(names.first() == Some(&INTERCEPT))..).zip(&model.terms) {
        let labels: Vec<String> =
            term.iter().map(|factor| model.inputs[factor.input].label()).collect();
        let label = labels.join(":");
        match effects.iter_mut().find(|(known, _)| *known == label) {
            Some((_, indices)) => indices.push(index),
            None => effects.push((label, vec![index])),
        }
    }
    effects.retain(|(_, indices)| indices.len() > 1);
    let coefficients =
        names.iter().enumerate().map(|(index, name)| ((*name).to_owned(), vec![index]));
    let test = |(term, indices): (String, Vec<usize>)| {
        Test::new(
            term,
            &groups.iter().filter_map(|group| group.estimates(&indices)).collect::<Vec<_>>(),
        )
    };
    coefficients.chain(effects).map(test).collect()
}

fn heterogeneity_section(tests: &[Test]) -> Section {
    let rows = tests.iter().map(|test| {
        [
            test.term.clone(),
            test.groups.to_string(),
            test.statistic
                .map_or_else(|| "no test".to_owned(), |statistic| format!("{statistic:.2}")),
            test.degrees_of_freedom.to_string(),
            test.p_value.map(format_p_value).unwrap_or_default(),
        ]
    });
    let table = Table::new_numeric(
        "Tests of equal coefficients",
        ["term", "subgroups", "chi-square", "df", "p-value"],
    );
    Section::new("Heterogeneity")
        .with_subject("Heterogeneity between the subgroups")
        .table(table.rows(rows))
}

fn with_group<'a>(
    group: &'a str,
    rows: impl Iterator<Item = &'a Vec<String>>,
) -> impl Iterator<Item = Vec<String>> {
    rows.map(move |row| std::iter::once(group.to_owned()).chain(row.iter().cloned()).collect())
}

fn describe_overlap(groups: &[Group], is_exact: bool) -> Option<String> {
    let mean = groups.iter().map(|group| group.overlap.mean).fold(1.0, f64::max);
    let limit = groups.iter().map(|group| group.overlap.limit).max()?;
    let noise = if is_exact || limit == 1 {
        String::new()
    } else {
        format!(" The noise is up to {:.1} times that of a separate fit.", (limit as f64).sqrt())
    };
    (mean > MAX_UNNOTED_OVERLAP).then(|| {
        format!(
            "Persons have rows in several subgroups.{noise} The tests of heterogeneity allow for any correlation that \
             this may cause, and so are conservative; an interaction in a single model has more power."
        )
    })
}
