//! Renders the result of `table1` (the summary of a study population by group) as a text table, Markdown, CSV and JSON.

use std::collections::BTreeMap;

use anyhow::Result;
use serde_json::json;
use tributary_analysis_rounds::account::{Change, Fate, Item};
use tributary_analysis_rounds::descriptive::{Characteristic, Summary};
use tributary_analysis_rounds::distributions::Z_95;
use tributary_analysis_rounds::{Context, VariableKind};
use tributary_render::{Section, Table, escape_markdown};

use super::difference::{Difference, TOO_FEW_RECORDS};
use super::quartiles;
use super::table::{CharacteristicBlock, Entry, Group, Table1Statistics};
use crate::descriptive::display::{
    decimals_for, format_count, format_fixed, format_interval, into_fields,
};
use crate::descriptive::groups::{describe_persons, describe_weight, variable_kind};
use crate::descriptive::totals::{MIN_COUNT_DEVIATIONS, Totals};
use crate::{Outcome, Report};

/// With more groups than this, only the differences from the first group are listed.
const MAX_GROUPS_FOR_ALL_PAIRS: usize = 6;

const WITHHELD: &str = "withheld";

/// Computes the table from the published sum.
pub(crate) fn report(summary: &Summary, outcome: &Outcome) -> Result<Report> {
    let context = &outcome.context;
    let totals = Totals::decode(&summary.encoding(context)?, outcome)?;
    let statistics = Table1Statistics::new(summary, outcome, &totals)?;
    let (rows, mut notes) = (formatted_rows(&statistics), notes(summary, context, &statistics));
    // Without noise, a figure is withheld only if it is undefined, which a footnote explains.
    let mut withheld = describe_withheld(&statistics);
    if context.is_exact {
        notes.append(&mut withheld);
    }
    let mut table = Table::new_text("Table 1", rows.first().cloned().unwrap_or_default())
        .rows(rows.iter().skip(1));
    table.numeric_columns = 2..table.headings.len();
    let markdown_notes: String =
        notes.iter().map(|note| format!("\n{}\n", escape_markdown(note))).collect();
    let mut markdown = table.markdown() + &markdown_notes;
    let mut sections = vec![Section::new("Table 1").table(table).paragraphs(&notes)];

    if let Some(table) = quartiles::interval_table(&statistics) {
        markdown += &format!("\n{}", table.markdown());
        sections.push(Section::new("Medians and quartiles").table(table));
    }
    let differences = listed_differences(&statistics);
    if pair_count(&statistics) > 1 {
        let pairs = differences.iter().map(|(block, reference, group, difference)| {
            [
                block.column.clone(),
                group.name.label.clone(),
                reference.name.label.clone(),
                format_difference(*difference),
            ]
        });
        let headings = ["Characteristic", "Group", "Reference", "SMD (95 % CI)"];
        let table = Table {
            numeric_columns: 3..4,
            ..Table::new_text("Standardised differences", headings).rows(pairs)
        };
        markdown += &format!("\n{}", table.markdown());
        sections.push(Section::new("Standardised differences").table(table));
    }
    let differences = differences.iter().map(|(block, reference, group, difference)| {
        let [smd, low, high] = difference.map_or([None; 3], |values| values.map(Some));
        json!({
            "column": block.column, "group": group.name.levels, "reference": reference.name.levels,
            "smd": smd, "low": low, "high": high, "withheld": difference.err(),
        })
    });
    let groups =
        statistics.groups.iter().map(|group| json!({"group": group.name.levels, "n": group.size}));
    let group_columns: Vec<&String> = summary.groups.iter().map(|factor| &factor.column).collect();
    let json = json!({
        "analysis": "table1", "by": group_columns, "weight": summary.weight, "groups": groups.collect::<Vec<_>>(),
        "rows": statistics.blocks.iter().flat_map(|block| block.lines.iter().flatten()).collect::<Vec<_>>(),
        "differences": differences.collect::<Vec<_>>(), "table": rows, "markdown": markdown, "left_out": totals.left_out,
        "quartiles": quartiles::to_json(&statistics),
    });
    let mut report = Report {
        sections,
        json: into_fields(json),
        csv: rows,
        figure: None,
        warnings: warnings(withheld, &totals),
        notes: describe_persons(&outcome.context).into_iter().collect(),
        harmless: list_harmless_changes(summary, outcome),
        ..Report::default()
    };
    super::balance::add_to(&mut report, summary, outcome, &statistics)?;
    Ok(report)
}

fn pair_count(statistics: &Table1Statistics) -> usize {
    statistics.blocks.first().map_or(0, |block| block.differences.len())
}

/// Returns the pairwise standardised differences to list, each with its characteristic, reference group and compared
/// group.
pub(super) fn listed_differences(
    statistics: &Table1Statistics,
) -> Vec<(&CharacteristicBlock, &Group, &Group, Difference)> {
    // `statistics.groups` also has the "Overall" column, which is not compared.
    let lists_all = statistics.groups.len() <= MAX_GROUPS_FOR_ALL_PAIRS + 1;
    let mut listed = Vec::new();
    for block in &statistics.blocks {
        let first = block.differences.first().map(|(reference, ..)| *reference);
        for (reference, group, difference) in block
            .differences
            .iter()
            .filter(|(reference, ..)| lists_all || Some(*reference) == first)
        {
            let pair = statistics.groups.get(*reference).zip(statistics.groups.get(*group));
            listed.extend(pair.map(|(reference, group)| (block, reference, group, *difference)));
        }
    }
    listed
}

/// Returns the rows of the publication-ready table, beginning with its header.
fn formatted_rows(statistics: &Table1Statistics) -> Vec<Vec<String>> {
    let groups = &statistics.groups;
    let (pairs, count_noise) =
        (pair_count(statistics), groups.first().map_or(0.0, |overall| overall.noise));
    let row = |name: &str,
               level: &str,
               cells: Vec<String>,
               difference: &str,
               noise: &str|
     -> Vec<String> {
        let optional_cells = [(pairs > 0, difference), (count_noise > 0.0, noise)]
            .into_iter()
            .filter(|(is_shown, _)| *is_shown);
        [name, level]
            .map(str::to_owned)
            .into_iter()
            .chain(cells)
            .chain(optional_cells.map(|(_, text)| text.to_owned()))
            .collect()
    };
    let labels = groups.iter().map(|group| group.name.label.clone()).collect();
    let sizes = groups.iter().map(|group| format_count_or_bound(group.size, group)).collect();
    let count_noise_text = format!("±{}", format_count((Z_95 * count_noise).ceil()));
    let mut rows = vec![
        row(
            "Characteristic",
            "Level",
            labels,
            if pairs > 1 { "Mean absolute SMD" } else { "SMD (95 % CI)" },
            "Noise",
        ),
        row("n", "", sizes, "", &count_noise_text),
    ];
    for block in &statistics.blocks {
        for (index, line) in block.lines.iter().enumerate() {
            let Some(overall) = line.first() else { continue };
            let (statistic, unit, decimals) = match overall.level {
                Some(_) => ("n (%)", " %", 1),
                None if block.quartiles.is_some() => ("median (Q1 to Q3)", "", 0),
                None => (
                    "mean (SD)",
                    "",
                    decimals_for(overall.sd.or(overall.mean).unwrap_or_default().abs(), 3),
                ),
            };
            let (cells, noise) = if let Some(quartiles) = &block.quartiles {
                (quartiles.cells(placeholder(count_noise)), quartiles.noise())
            } else {
                let cells = line
                    .iter()
                    .zip(groups)
                    .map(|(entry, group)| format_entry(entry, group, decimals));
                (cells.collect(), line.iter().filter_map(|entry| entry.noise).reduce(f64::max))
            };
            let noise = noise
                .map(|noise| format!("±{}{unit}", format_fixed(noise, decimals_for(noise, 2))))
                .unwrap_or_default();
            let (name, difference) = if index == 0 {
                (format!("{}, {statistic}", block.column), format_balance(block))
            } else {
                Default::default()
            };
            rows.push(row(
                &name,
                overall.level.as_deref().unwrap_or_default(),
                cells,
                &difference,
                &noise,
            ));
        }
        let has_missing = |line: &&Vec<Entry>| {
            line.iter().any(|entry| entry.missing.is_some_and(|count| count > 0.0))
        };
        if let Some(line) = block.lines.first().filter(has_missing) {
            let cells = line
                .iter()
                .zip(groups)
                .map(|(entry, group)| format_count_or_bound(entry.missing, group))
                .collect();
            rows.push(row("", "(missing)", cells, "", &count_noise_text));
        }
    }
    rows
}

/// Formats a count, or a one-sided 97.5 % upper bound if the count is withheld. A count is withheld if it is below
/// `MIN_COUNT_DEVIATIONS` times `group.noise`, the standard deviation of its noise.
fn format_count_or_bound(count: Option<f64>, group: &Group) -> String {
    count.map_or_else(
        || format!("<{}", format_count(((MIN_COUNT_DEVIATIONS + Z_95) * group.noise).ceil())),
        format_count,
    )
}

/// Returns what stands in place of a figure that is withheld or, without noise, undefined.
fn placeholder(noise: f64) -> &'static str {
    if noise > 0.0 { WITHHELD } else { "-" }
}

fn format_entry(entry: &Entry, group: &Group, decimals: usize) -> String {
    let placeholder = placeholder(group.noise);
    let number = |value: Option<f64>| {
        value.map_or(placeholder.to_owned(), |value| format_fixed(value, decimals))
    };
    match (&entry.level, entry.count) {
        (Some(_), Some(count)) => format!("{} ({})", format_count(count), number(entry.percent)),
        (Some(_), None) => format_count_or_bound(None, group),
        (None, Some(_)) => format!("{} ({})", number(entry.mean), number(entry.sd)),
        (None, None) => placeholder.to_owned(),
    }
}

pub(super) fn format_difference(difference: Difference) -> String {
    difference.map_or(WITHHELD.to_owned(), |values| format_interval(values, 3))
}

/// Formats the standardised difference of two groups, or with more groups the mean of the absolute standardised
/// differences over all pairs of groups.
fn format_balance(block: &CharacteristicBlock) -> String {
    if let [(_, _, only)] = block.differences[..] {
        return format_difference(only);
    }
    let absolute_differences = block
        .differences
        .iter()
        .map(|(_, _, difference)| difference.map(|[estimate, ..]| estimate.abs()));
    absolute_differences
        .sum::<Result<f64, _>>()
        .map_or(WITHHELD.to_owned(), |sum| format_fixed(sum / block.differences.len() as f64, 3))
}

/// Returns the footnotes. "The SMD compares the second level" means that it compares the groups' proportions of records
/// at that level.
fn notes(summary: &Summary, context: &Context, statistics: &Table1Statistics) -> Vec<String> {
    let mut notes = Vec::new();
    if summary
        .characteristics
        .iter()
        .any(|characteristic| matches!(characteristic, Characteristic::Category(_)))
    {
        notes.push("Percentages are of the records that have a value.".to_owned());
    }
    if pair_count(statistics) > 0 {
        notes.push("SMD: standardised mean difference, the group listed later minus the group listed earlier. For a \
            characteristic with two levels, the SMD compares the second level; with more levels, it has no sign.".to_owned());
    }
    if pair_count(statistics) > 0 && !summary.quartiles.is_empty() {
        notes.push("The SMD compares means, also in a row that shows medians.".to_owned());
    }
    if !context.is_exact {
        notes.push("Statistics include privacy noise, so counts need not add up. The Noise column gives the largest 95 % noise \
         margin in the row.".to_owned());
        notes.push("Intervals cover sampling error and noise. Counts that are indistinguishable from noise are given as an upper bound.".to_owned());
    }
    if let Some(count) = statistics.ungrouped {
        notes.push(format!(
            "The Overall column includes records whose group is missing or not listed (n = {}).",
            format_count(count)
        ));
    }
    for characteristic in &summary.characteristics {
        if let Characteristic::Number { column, min, max } = characteristic
            && let Some(VariableKind::Number { min: lowest, max: highest }) =
                variable_kind(context, column)
            && (min > lowest || max < highest)
        {
            notes.push(format!("Values of {column} were clipped to the range {min} to {max}."));
        }
    }
    notes.extend(describe_weight(summary.weight.as_deref()));
    notes
}

/// Returns sentences that list the withheld statistics and the reasons.
fn describe_withheld(statistics: &Table1Statistics) -> Vec<String> {
    let mut columns_by_reason: BTreeMap<(&str, &str), Vec<&str>> = BTreeMap::new();
    for block in &statistics.blocks {
        let lacks_quartiles = block.quartiles.as_ref().is_some_and(|line| line.0.contains(&None));
        let quartiles = lacks_quartiles.then_some(("medians and quartiles", TOO_FEW_RECORDS));
        let shown_lines = block.lines.iter().filter(|_| block.quartiles.is_none());
        let entries = shown_lines.flatten().filter_map(|entry| {
            let statistic_kind = match (&entry.level, entry.mean) {
                (Some(_), _) => "percentages",
                (None, Some(_)) => "standard deviations",
                (None, None) => "means and standard deviations",
            };
            Some((statistic_kind, entry.withheld?))
        });
        let differences = block
            .differences
            .iter()
            .filter_map(|(_, _, difference)| Some(("standardised differences", difference.err()?)));
        for reason in entries.chain(quartiles).chain(differences) {
            let columns = columns_by_reason.entry(reason).or_default();
            if columns.last() != Some(&block.column.as_str()) {
                columns.push(&block.column);
            }
        }
    }
    let sentences = columns_by_reason.iter().map(|((statistic_kind, reason), columns)| {
        format!("One or more {statistic_kind} of {} are withheld: {reason}.", columns.join(", "))
    });
    sentences.collect()
}

/// Returns the table's warnings, which begin with those about `withheld` statistics.
/// Returns the changes that the table shows as the level `(other)`, and those that `--clip` has asked for.
fn list_harmless_changes(summary: &Summary, outcome: &Outcome) -> Vec<Item> {
    let harmless = |characteristic: &Characteristic| match characteristic {
        Characteristic::Category(factor) => {
            let is_group = summary.groups.iter().any(|group| group.column == factor.column);
            (!is_group).then(|| Item::new(Fate::Changed(Change::Unlisted), Some(&factor.column)))
        }
        Characteristic::Number { column, min, max } => {
            let variable =
                outcome.context.variables.iter().find(|variable| variable.name == *column)?;
            let VariableKind::Number { min: lowest, max: highest } = variable.kind else {
                return None;
            };
            let is_clipped = *min > lowest || *max < highest;
            is_clipped.then(|| Item::new(Fate::Changed(Change::Clamped), Some(column)))
        }
    };
    summary.characteristics.iter().filter_map(harmless).collect()
}

fn warnings(withheld: Vec<String>, totals: &Totals) -> Vec<String> {
    let mut warnings = withheld;
    if !warnings.is_empty() && totals.noise > 0.0 {
        warnings.push(
            "Fewer columns, narrower bounds (--clip) or a larger epsilon reduce the noise."
                .to_owned(),
        );
    }
    if let Some(count) = totals.unaccounted.filter(|count| *count > 0.0) {
        warnings.push(format!("Records excluded for a missing weight: {}.", format_count(count)));
    }
    warnings
}
