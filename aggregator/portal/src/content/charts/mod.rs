//! Builds a chart for each aggregate in a query's answer. Ordered groups, such as days, numeric ranges and hours, get
//! line charts, and all other groups get bar charts. This module is independent of the portal's pages.

use std::collections::{BTreeMap, BTreeSet};

use tributary_job::query::{Answer, AnswerValue, Figure, Formula, Key, Label, QuerySpec};
use tributary_render::chart::{AxisPosition, Chart, Mark};
use tributary_sql::show;
use tributary_value::calendar::Moment;
use tributary_value::terminal::printable;

/// Minimum number of ordered groups for a line chart.
const MIN_LINE_POINTS: usize = 4;

/// Minimum number of evenly spaced integer categories that count as an axis. If a column has fewer distinct integers,
/// they are usually category codes, whose order has no meaning.
const MIN_AXIS_CATEGORIES: usize = 7;

/// A column of the answer that holds group labels.
struct Grouping<'a> {
    /// The column's index.
    index: usize,
    name: &'a str,
    key: &'a Key,
}

/// Returns a chart for each aggregate column, with the column's index.
pub fn build_charts(query: &QuerySpec, answer: &Answer) -> Vec<(usize, Chart)> {
    let groupings = groupings(query);
    let axis = axis(query, answer, &groupings);
    let groups = label_marks(answer, &groupings, axis.as_ref());
    let title_suffix = grouping_suffix(&groupings);
    let values = |column: usize| answer.rows.iter().filter_map(move |row| figure(row, column));
    // In a noisy answer, a column without intervals is derived from the group labels and gets no chart.
    let has_interval = |column: usize| values(column).any(|figure| figure.within.is_some());
    let is_noisy = (0..answer.columns.len()).any(has_interval);
    let chart = |(column, name): (usize, &String)| {
        let marks = groups.iter().zip(values(column)).map(|(group, figure)| mark(group, figure));
        let axis = axis.as_ref().map(|(grouping, _)| grouping.name.to_owned()).unwrap_or_default();
        (
            column,
            Chart { marks: marks.collect(), ..Chart::new(format!("{name}{title_suffix}"), &axis) },
        )
    };
    let columns = answer.columns.iter().enumerate();
    let charts = columns.filter(|(column, _)| !is_noisy || has_interval(*column)).map(chart);
    charts.filter(|(_, chart)| !chart.is_empty()).collect()
}

/// Returns a short title for a query from its column names, such as `n, AVG(late) by port`.
pub fn title(query: &QuerySpec) -> String {
    let values =
        query.answer.columns.iter().filter(|one| !matches!(one.formula, Formula::Group(_)));
    let values: Vec<&str> = values.map(|output| output.name.as_str()).collect();
    let values = if values.is_empty() { "Groups".to_owned() } else { values.join(", ") };
    let filter_suffix = if query.filter.is_some() { ", filtered" } else { "" };
    printable(&format!("{values}{}{filter_suffix}", grouping_suffix(&groupings(query))))
}

fn grouping_suffix(groupings: &[Grouping<'_>]) -> String {
    let names: Vec<&str> = groupings.iter().map(|grouping| grouping.name).collect();
    if names.is_empty() { String::new() } else { format!(" by {}", names.join(" and ")) }
}

/// Adds an estimate and its confidence interval to a labelled mark (a bar or a point).
fn mark(group: &Mark, figure: Figure) -> Mark {
    let (shown, interval) = match figure {
        Figure { value: None, within: None } => ("no value".to_owned(), String::new()),
        _ => show::format_figure(&figure),
    };
    let interval = if interval.is_empty() { interval } else { format!("95 % interval {interval}") };
    Mark {
        value: figure.value,
        bounds: figure.within,
        value_label: shown,
        interval_label: interval,
        ..group.clone()
    }
}

/// Returns the numeric estimate in a column of a row, or `None` for a group label.
fn figure(row: &[AnswerValue], column: usize) -> Option<Figure> {
    match row.get(column)? {
        AnswerValue::Figure(figure) => Some(*figure),
        AnswerValue::Group(_) => None,
    }
}

fn group_label(row: &[AnswerValue], grouping: &Grouping<'_>) -> String {
    match row.get(grouping.index) {
        Some(AnswerValue::Group(label)) => show::format_label(label),
        _ => String::new(),
    }
}

/// Returns a group's label, prefixed with the column name if the label is a number, a boolean or `(missing)`, and so
/// does not show which column it belongs to.
fn qualified_label(row: &[AnswerValue], grouping: &Grouping<'_>) -> String {
    let label = group_label(row, grouping);
    let is_ambiguous =
        label.parse::<f64>().is_ok() || ["true", "false", "(missing)"].contains(&&*label);
    if is_ambiguous { format!("{} {label}", grouping.name) } else { label }
}

/// Returns the distinct grouping keys that appear as columns of the answer.
fn groupings(query: &QuerySpec) -> Vec<Grouping<'_>> {
    let mut seen = BTreeSet::new();
    let grouping = query.answer.columns.iter().enumerate().filter_map(|(column, output)| {
        let Formula::Group(number) = output.formula else { return None };
        let key = query.groups.get(number as usize).filter(|_| seen.insert(number))?;
        Some(Grouping { index: column, name: &output.name, key })
    });
    grouping.collect()
}

/// The grouping that forms a chart's axis, with each group's position by label.
type Axis<'a> = (&'a Grouping<'a>, BTreeMap<String, AxisPosition>);

/// Selects the ordered grouping with the most groups as the axis.
fn axis<'a>(query: &QuerySpec, answer: &Answer, groupings: &'a [Grouping<'a>]) -> Option<Axis<'a>> {
    let first_sort_key = query.answer.order.first();
    // Two kinds of query get no axis: a ranking, which sorts by an aggregate, and a query that omits a grouping key
    // from its output, because one axis position would then have several values.
    let is_ranking =
        first_sort_key.is_some_and(|order| !matches!(order.formula, Formula::Group(_)));
    if is_ranking || groupings.len() < query.groups.len() {
        return None;
    }
    let candidates = groupings.iter().filter_map(|grouping| {
        let positions = axis_positions(query, grouping.key)?;
        let shown = answer.rows.iter().map(|row| group_label(row, grouping));
        let shown: BTreeSet<String> = shown.filter(|name| positions.contains_key(name)).collect();
        (shown.len() >= MIN_LINE_POINTS).then_some((shown.len(), (grouping, positions)))
    });
    candidates.max_by_key(|(shown, _)| *shown).map(|(_, axis)| axis)
}

/// Returns the axis position of each group of a key, or `None` if the groups are unordered.
fn axis_positions(query: &QuerySpec, key: &Key) -> Option<BTreeMap<String, AxisPosition>> {
    let labels = (0..key.cells(&query.columns)).map(|cell| (cell, key.label(cell, &query.columns)));
    let labels = labels.filter(|(_, label)| !matches!(label, Label::Missing | Label::Others));
    let mut is_integer_category = false;
    let position = |(cell, label): (usize, Label)| {
        let at = match (key, &label) {
            (_, Label::Number(number)) => *number,
            // A numeric key with a non-numeric label stands for a day or another unit of time.
            (Key::Numbers { values, .. }, _) => *values.get(cell)?,
            (_, Label::Text(text)) => match text.parse::<i32>() {
                Ok(number) => {
                    is_integer_category = true;
                    f64::from(number)
                }
                Err(_) => Moment::parse(text).filter(|day| day.seconds.is_none())?.days as f64,
            },
            _ => return None,
        };
        Some((at, show::format_label(&label)))
    };
    let mut all: Vec<(f64, String)> = labels.map(position).collect::<Option<_>>()?;
    all.sort_by(|a, b| a.0.total_cmp(&b.0));
    let steps = all.iter().zip(all.iter().skip(1)).map(|(a, b)| (b.0 - a.0) as i64);
    if is_integer_category
        && (all.len() < MIN_AXIS_CATEGORIES || steps.collect::<BTreeSet<_>>().len() > 1)
    {
        return None;
    }
    Some(
        all.into_iter()
            .enumerate()
            .map(|(rank, (at, name))| (name, AxisPosition { rank, at }))
            .collect(),
    )
}

/// Returns one mark (a bar or a point) per row, labelled but still without a value.
fn label_marks(answer: &Answer, groupings: &[Grouping<'_>], axis: Option<&Axis<'_>>) -> Vec<Mark> {
    let Some(main_grouping) = axis.map(|(grouping, _)| *grouping).or(groupings.first()) else {
        let name = |row| if answer.rows.len() == 1 { "all".into() } else { format!("row {row}") };
        let mark = |row: usize| Mark { group: name(row), ..Mark::default() };
        return (1..=answer.rows.len()).map(mark).collect();
    };
    let mark = |row: &Vec<AnswerValue>| {
        let is_unambiguous = axis.is_some() || groupings.len() == 1;
        let group = if is_unambiguous {
            group_label(row, main_grouping)
        } else {
            qualified_label(row, main_grouping)
        };
        let is_others = row.get(main_grouping.index) == Some(&AnswerValue::Group(Label::Others));
        let rest =
            groupings.iter().filter(|grouping| grouping.index != main_grouping.index && !is_others);
        let series =
            rest.map(|grouping| qualified_label(row, grouping)).collect::<Vec<_>>().join(", ");
        let position = axis.and_then(|(_, positions)| positions.get(&group).copied());
        Mark { group, series, position, ..Mark::default() }
    };
    let mut marks: Vec<Mark> = answer.rows.iter().map(mark).collect();
    // A bar chart shows each `group` as a heading above its series. That needs the rows of each group to be
    // consecutive, and helps only if some group has several rows. Otherwise, merge group and series into one label.
    let headings = marks.chunk_by(|a, b| a.group == b.group).count();
    let distinct_groups = marks.iter().map(|mark| &mark.group).collect::<BTreeSet<_>>().len();
    if axis.is_none() && (headings > distinct_groups || headings == marks.len()) {
        for mark in marks.iter_mut().filter(|mark| !mark.series.is_empty()) {
            mark.group = format!("{}, {}", mark.group, std::mem::take(&mut mark.series));
        }
    }
    marks
}

#[cfg(test)]
mod tests;
