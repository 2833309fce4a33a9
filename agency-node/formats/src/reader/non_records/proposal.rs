//! Chooses the rules that skip the rows that a scan has found, and no record.
//!
//! A proposed rule always names a column and its value, so that it cannot catch another kind of row in a later export
//! or in another agency's table. Every rule is tried on the whole table.

use std::collections::BTreeSet;

use super::findings::{Kind, NonRecords, Remedy, describe};
use super::listed::ListedValues;
use super::rules::{Condition, Rule, SkipRows};
use super::scan::{Rows, Scan};
use super::view::{Content, RowView};
use super::words::caption;
use crate::error::DataError;

/// The kinds of row that rules can skip.
const SKIPPABLE: [Kind; 4] = [Kind::Labels, Kind::Header, Kind::Total, Kind::Note];

/// The number of rows of each kind, from either end, whose cells suggest rules.
const EXAMPLE_ROWS: usize = 6;

/// The number of a row's cells that suggest rules, and of its empty cells that a rule names.
const EXAMPLE_CELLS: usize = 6;
const NAMED_GAPS: usize = 3;

/// Maximum number of rules for one kind of row, and the number up to which rules that name a text are preferred.
const MAX_RULES: usize = 6;
const PREFERRED_RULES: usize = 3;

/// A longer footer is likely to change with the next export, so it is named by its empty cells.
const PREFERRED_NOTE_RULES: usize = 2;

/// A rule, and the lines that it matches.
struct Candidate {
    rule: Rule,
    /// Whether it names a text, which is safer than a number or empty cells.
    names_text: bool,
    /// How unlikely it is to match a later record: the number of its conditions, or more if it names a text.
    narrowness: usize,
    lines: BTreeSet<u64>,
}

/// Describes the findings of a scan, with their remedy. `open` opens the table again.
pub(super) fn propose<'a>(
    scan: &Scan,
    declared: &SkipRows,
    listed: &ListedValues,
    open: &dyn Fn() -> Result<Rows<'a>, DataError>,
) -> Result<NonRecords, DataError> {
    let remedy = if let Some(line) = lines_of(scan, Kind::TrueHeader).next() {
        Remedy::LinesAbove(line.saturating_sub(1))
    } else if lines_of(scan, Kind::OtherHeader).next().is_some() {
        Remedy::Export
    } else {
        let (mut candidates, mut rows) = (suggest(scan, open()?)?, open()?);
        while rows.advance()? {
            let line = rows.view.line();
            candidates.retain_mut(|candidate| {
                let is_match = candidate.rule.matches(&rows.view, &rows.header, listed);
                candidate.lines.extend(is_match.then_some(line));
                !(is_match && scan.is_record(line))
            });
        }
        choose(scan, &candidates)
            .map_or(Remedy::OwnRules, |rules| Remedy::Rules(declared.extended(rules)))
    };
    let (problem, keep_rows) = (describe(&scan.suspects), declared.keeping_other_rows());
    Ok(NonRecords { problem, remedy, keep_rows })
}

fn lines_of(scan: &Scan, kind: Kind) -> impl DoubleEndedIterator<Item = u64> {
    scan.suspects.iter().filter(move |(_, own)| **own == kind).map(|(line, _)| *line)
}

/// Returns rules that together match all suspects, if there are such.
fn choose(scan: &Scan, candidates: &[Candidate]) -> Option<Vec<Rule>> {
    let mut chosen: Vec<&Candidate> = Vec::new();
    for kind in SKIPPABLE {
        let is_left = |line: &u64| !chosen.iter().any(|candidate| candidate.lines.contains(line));
        let lines: BTreeSet<u64> = lines_of(scan, kind).filter(is_left).collect();
        let limit = if kind == Kind::Note { PREFERRED_NOTE_RULES } else { PREFERRED_RULES };
        let named = cover(lines.clone(), candidates.iter().filter(|each| each.names_text));
        let named = named.filter(|rules| rules.len() <= limit);
        chosen.extend(named.or_else(|| cover(lines, candidates.iter()))?);
    }
    Some(chosen.into_iter().map(|candidate| candidate.rule.clone()).collect())
}

/// Returns a few of the candidates that together match all `lines`.
fn cover<'a>(
    mut lines: BTreeSet<u64>,
    candidates: impl DoubleEndedIterator<Item = &'a Candidate> + Clone,
) -> Option<Vec<&'a Candidate>> {
    let mut chosen = Vec::new();
    while !lines.is_empty() && chosen.len() < MAX_RULES {
        // `max_by_key` returns the last maximum, and earlier candidates are preferred.
        let best = candidates
            .clone()
            .rev()
            .max_by_key(|each| (each.lines.intersection(&lines).count(), each.narrowness))?;
        lines.retain(|line| !best.lines.contains(line));
        chosen.push(best);
    }
    lines.is_empty().then_some(chosen)
}

/// Returns the rules that the cells of a few of the suspects suggest.
fn suggest(scan: &Scan, mut rows: Rows<'_>) -> Result<Vec<Candidate>, DataError> {
    let mut examples = scan.first_lines.clone();
    for kind in SKIPPABLE {
        examples.extend(lines_of(scan, kind).take(EXAMPLE_ROWS));
        examples.extend(lines_of(scan, kind).rev().take(EXAMPLE_ROWS));
    }
    let (mut candidates, mut names) = (Vec::<Candidate>::new(), scan.names.clone());
    while !examples.is_empty() && rows.advance()? {
        if !examples.remove(&rows.view.line()) {
            continue;
        }
        rows.view.align(&mut names);
        for (conditions, names_text) in conditions_for(scan, &rows.view) {
            let narrowness = if names_text { usize::MAX } else { conditions.len() };
            let rule = Rule::Cells(conditions);
            if candidates.iter().all(|known| known.rule != rule) {
                candidates.push(Candidate { rule, names_text, narrowness, lines: BTreeSet::new() });
            }
        }
    }
    Ok(candidates)
}

/// Returns the conditions of rules that match a row, the best first, each with whether it names a text.
fn conditions_for(scan: &Scan, row: &RowView) -> Vec<(Vec<Condition>, bool)> {
    let is_special = |c: char| ",&='\"".contains(c) || c.is_control();
    let condition = |at: usize, text: &str| {
        let is_writable = |name: &&String| !name.is_empty() && !name.contains([',', '&', '=']);
        let column = scan.names.get(at).filter(is_writable)?.clone();
        (!text.contains(is_special)).then(|| Condition { column, text: text.to_owned() })
    };
    // The columns that records fill most often, and of those the last, which a note is least likely to reach.
    let mut gaps: Vec<usize> = scan.shape.gaps(row).collect();
    gaps.sort_by_key(|at| scan.shape.column(*at).filled);
    let gaps = gaps.iter().skip(gaps.len().saturating_sub(NAMED_GAPS));
    let gaps: Vec<Condition> = gaps.filter_map(|at| condition(*at, "")).collect();
    // A pattern, or a caption, which records may have here or at another agency, applies only to rows with the same
    // empty cells.
    let narrowed = |first: Condition| (std::iter::once(first).chain(gaps.clone()).collect(), true);
    let mut rules: Vec<(Vec<Condition>, bool)> = Vec::new();
    for (at, text) in row.texts().take(EXAMPLE_CELLS) {
        let text = text.trim_start_matches('\u{feff}').trim_matches('"');
        let start = text.split_once(is_special).map(|(start, _)| format!("{start}*"));
        let first = text.split_once(' ').map(|(first, _)| format!("{first} *"));
        let last = text.rsplit_once(' ').map(|(_, last)| format!("* {last}"));
        // What follows "Source:" is likely to change with the next export.
        let introduction = first.as_deref().filter(|first| first.ends_with(": *"));
        let own = introduction.into_iter().chain([text]).filter_map(|text| condition(at, text));
        rules.extend(caption(text).and_then(|_| condition(at, text)).map(narrowed));
        rules.extend(own.map(|condition| (vec![condition], true)));
        let patterns = [start.as_deref(), first.as_deref(), last.as_deref()];
        rules.extend(patterns.into_iter().filter_map(|text| condition(at, text?)).map(narrowed));
    }
    rules.extend((!gaps.is_empty()).then(|| (gaps.clone(), false)));
    let is_code = |at: &usize| match row.content(*at) {
        Content::Number(_) => scan.shape.column(*at).repeats_whole_numbers,
        content => content == Content::Code,
    };
    let codes = row.filled().filter(is_code).take(EXAMPLE_CELLS);
    rules.extend(codes.filter_map(|at| Some((vec![condition(at, &row.written(at))?], false))));
    rules
}
