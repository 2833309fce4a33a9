//! Finds the problems of a source as a whole: it cannot be read, lacks a column, or has another format.

use std::fmt::Display;
use std::path::Path;

use tributary_catalogue::Codebook;
use tributary_data::records::{Extent, FormatChanges, Records};
use tributary_data::source::non_records::Depth;

use super::problem::{
    CHANGED_FORMAT, Effect, Fix, MISSING_COLUMN, OPEN_TIME_UNIT, Problem, UNREADABLE_SOURCE,
};
use super::stored::{Findings, Remark};
use crate::datasets::converted::Conversion;
use crate::datasets::format_changes;
use crate::datasets::header::{self, Mismatch};
use crate::datasets::records::Kind;
use crate::datasets::records::postgres::{Hazard, Review};
use crate::state::storage::DatasetRow;

pub(super) const MISREAD_CELLS: &str = "misread_cells";

pub(super) fn is_database(row: &DatasetRow) -> bool {
    Kind::parse(&row.source.kind) == Ok(Kind::Postgres)
}

/// Returns the first problem that a file's header shows, or the rows that `extent` selects. It contacts no database.
pub(super) fn find(row: &DatasetRow, card: Option<&str>, extent: Extent) -> Option<Problem> {
    let name = &row.name;
    if let Some(message) = header::unreadable(row) {
        let (remedy, fix) = if Path::new(&row.path).exists() {
            ("Let the node's user read it".to_owned(), Fix::GrantAccess)
        } else {
            let remedy = format!(
                "Put the export back, or mount its disk. If it has moved, run `tributary node dataset relocate {name} --path PATH`"
            );
            (remedy, Fix::ReplaceExport)
        };
        let problem = Problem::new(UNREADABLE_SOURCE, name, Effect::Unreadable, message, remedy);
        return Some(problem.with_fix(fix));
    }
    let redetect = format!("dataset map {name} --redetect");
    let propose = format!("dataset map {name} --propose");
    let (code, effect, message, remedy, fix) = match header::find_mismatch(row, card) {
        Some(Mismatch::Settings(message)) => (
            UNREADABLE_SOURCE,
            Effect::Unreadable,
            message,
            format!("Correct the export, or detect its format again: `tributary node {redetect}`"),
            Fix::Node(redetect),
        ),
        Some(Mismatch::Columns(message)) if card.is_some() => (
            MISSING_COLUMN,
            Effect::Unreadable,
            message,
            format!(
                "Correct the export or the card, or map the column: `tributary node {propose}`"
            ),
            Fix::Node(propose),
        ),
        Some(Mismatch::Columns(message)) => (
            MISSING_COLUMN,
            Effect::Unreadable,
            message,
            format!("Correct the export, or {}", describe_mapping_edit(name)),
            Fix::EditMapping,
        ),
        None => {
            let FormatChanges { changed, outliers } = row.records().ok()?.format_changes(extent);
            if changed.is_empty() {
                let message =
                    format!("some rows or cells may be misread ({})", outliers.join("; "));
                let remedy = "Correct them in the export".to_owned();
                let problem = Problem::new(MISREAD_CELLS, name, Effect::Attention, message, remedy);
                return (!outliers.is_empty()).then_some(problem);
            }
            let message = format!(
                "the export no longer matches its stored format, so cells may be misread or missing ({})",
                changed.join("; ")
            );
            let remedy =
                format!("Correct the export, or accept the change: `tributary node {redetect}`");
            (CHANGED_FORMAT, Effect::LostRows, message, remedy, Fix::Node(redetect))
        }
    };
    Some(Problem::new(code, name, effect, message, remedy).with_fix(fix))
}

/// Returns the problem for an error that occurred while the rows were read.
pub(super) fn unreadable(row: &DatasetRow, error: &dyn Display) -> Problem {
    let (name, message) = (&row.name, format!("its rows cannot be read: {error}"));
    let problem =
        |remedy| Problem::new(UNREADABLE_SOURCE, name, Effect::Unreadable, message, remedy);
    if is_database(row) {
        problem(format!(
            "Remove that cause, such as a stopped database or a revoked grant, or correct the settings in {}",
            row.path
        ))
    } else {
        problem(format!("Correct the export, or {}", describe_mapping_edit(name)))
            .with_fix(Fix::ReplaceExport)
    }
}

pub(super) fn describe_mapping_edit(dataset: &str) -> String {
    format!(
        "edit the output of `tributary node dataset map {dataset} --show`, and store it with --mapping"
    )
}

/// Returns the ways in which one row of a database can matter beyond itself, unless the agency has accepted them.
pub(super) fn find_row_effects(row: &DatasetRow) -> Vec<Problem> {
    let records = row.records().ok().filter(|_| is_database(row));
    let Some(Ok(Review { hazards, is_accepted: false })) = records.as_ref().map(Review::new) else {
        return Vec::new();
    };
    let to_problem = |hazard: Hazard| {
        let remedy =
            format!("Edit the statement in {}, or set `accept_row_effects` there", row.path);
        Problem::new("row_effects", &row.name, Effect::Attention, hazard.describe().into(), remedy)
    };
    hazards.into_iter().filter(|hazard| hazard.is_serious()).map(to_problem).collect()
}

/// Returns a problem if a column that the card describes comes from time spans whose unit is open.
pub(super) fn find_open_time_unit(
    name: &str,
    records: &Records,
    codebook: &Codebook,
) -> Option<Problem> {
    let described = codebook.columns.iter().filter(|(_, card)| card.has_type() && !card.hidden);
    let column = records
        .find_timedeltas_without_unit(&Vec::from_iter(described.map(|(name, _)| name.clone())))?;
    let message = format!(
        "{column} holds time spans, which jobs get in the unit that the file happens to store, such as nanoseconds"
    );
    let remedy = format!(
        "Under [file] of the mapping, set timedeltas = \"card\" if the card gives the column a `unit` such as \"days\", or else \
         \"days\" or \"stored\": {}",
        describe_mapping_edit(name)
    );
    Some(
        Problem::new(OPEN_TIME_UNIT, name, Effect::LostRows, message, remedy)
            .with_fix(Fix::EditMapping),
    )
}

/// Adds the rows that look like totals, notes or headers or may be misread, and the pictures that may be.
pub(super) fn find_misread_rows(name: &str, records: &Records, findings: &mut Findings) {
    let redetect = format!("dataset map {name} --redetect");
    for message in records.suspicious_rows(Depth::AllRows) {
        let remedy = format!("`tributary node {redetect}` corrects this or names the remedy");
        let problem = Problem::new("suspicious_rows", name, Effect::Attention, message, remedy);
        findings.problems.push(problem.with_fix(Fix::Node(redetect.clone())));
    }
    findings.remarks.extend(format_changes::picture_warning(name, records).map(Remark::Rows));
}

/// Adds converted texts whose documents have changed, or cannot be read.
pub(super) fn find_outdated_texts(row: &DatasetRow, findings: &mut Findings) {
    let Some(conversion) = Conversion::find(Path::new(&row.path)) else { return };
    let command = conversion.command();
    match conversion.describe_changes() {
        Ok(None) => {}
        Ok(Some(changes)) => {
            let remedy = format!("Run `{command}`");
            let problem =
                Problem::new("outdated_texts", &row.name, Effect::LostRows, changes, remedy);
            findings.problems.push(problem.with_fix(Fix::Shell(command)));
        }
        Err(error) => {
            let text = format!("{error}: run `{command}` where they can");
            findings.remarks.push(Remark::Documents(text));
        }
    }
}
