//! Turns the comparison of a table with its card and its declared size into problems and remarks.

use tributary_catalogue::Codebook;
use tributary_profile::conformance::{Conformance, Finding, FindingKind};

use super::problem::{
    EXCESS_ROWS, Effect, Fix, MISSING_COLUMN, OTHER_CODES, Problem, ROWS_PER_PERSON,
};
use super::source::describe_mapping_edit;
use super::stored::Remark;
use crate::datasets::declared;
use crate::datasets::records::Records;
use crate::state::storage::DatasetRow;

/// Returns the problem that a finding is, or `None` if it is only a remark.
pub(super) fn to_problem(
    name: &str,
    finding: &Finding,
    conformance: &Conformance,
    codebook: &Codebook,
) -> Option<Problem> {
    let loss = if finding.is_serious { Effect::LostRows } else { Effect::Attention };
    let new_export = || ("Correct the export".to_owned(), Fix::ReplaceExport);
    let (code, effect, (remedy, fix)) = match finding.kind {
        FindingKind::UnusableFiles => {
            let check = format!("dataset check {name}");
            let remedy = format!("Correct or remove the files that `tributary node {check}` names");
            ("unusable_files", loss, (remedy, Fix::Node(check)))
        }
        FindingKind::UnreadableRows => ("unreadable_rows", loss, new_export()),
        FindingKind::AmbiguousDots => {
            let remedy = format!(
                "If they are different codes, set `dots_matter = true` in the column's `codes`, in the federation's codebook \
                 and on the card (`tributary node dataset card {name} --show`). Otherwise correct the export"
            );
            ("ambiguous_dots", loss, (remedy, Fix::EditCard))
        }
        FindingKind::OtherCodes => {
            (OTHER_CODES, loss, (describe_target_remedy(name, finding), Fix::EditMapping))
        }
        // The labels may really be unknown, and then no edit would close the problem.
        FindingKind::EmptyLists => return None,
        _ if !finding.is_serious => return None,
        FindingKind::DamagedLists => {
            ("unfit_values", loss, (describe_target_remedy(name, finding), Fix::EditMapping))
        }
        FindingKind::RowsPerPerson => {
            let remedy = format!(
                "Ask the central team for a limit that holds by public knowledge, or remove `max_records_per_person` from the card \
                 (`tributary node dataset card {name} --show`). Do not publish this table's own maximum"
            );
            (ROWS_PER_PERSON, loss, (remedy, Fix::EditCard))
        }
        FindingKind::NoRows => ("no_rows", loss, new_export()),
        FindingKind::IdentifierVariants => {
            let remedy = super::units::describe_spelling_remedy(name);
            ("identifier_variants", Effect::FalseEpsilon, (remedy, Fix::ReplaceExport))
        }
        FindingKind::AbsentColumn => (MISSING_COLUMN, Effect::Unreadable, propose_mapping(name)),
        FindingKind::Values => {
            ("unfit_values", loss, choose_remedy(name, finding, conformance, codebook))
        }
    };
    let problem = Problem::new(code, name, effect, finding.text.clone(), remedy).with_fix(fix);
    Some(Problem { subject: finding.column.clone(), ..problem })
}

/// Returns the remedy for a finding about a job's target in the dataset `name`.
pub fn describe_target_remedy(name: &str, finding: &Finding) -> String {
    let edit = describe_mapping_edit(name);
    if finding.kind == FindingKind::EmptyLists {
        return format!("If so, set the column's `empty_means_none = true` in the mapping: {edit}");
    }
    if finding.kind != FindingKind::OtherCodes {
        return format!("Correct the export, or {edit}");
    }
    format!(
        "If the job's codes are only rare here, name the valid codes in the column's `codes` on the card. If the table \
         uses another coding system, give the column `codes = {{}}` on the card, and translate each code with the mapping's \
         `values`: {edit}"
    )
}

/// Whether the agency has accepted that the values of the problem's column do not fit the card.
pub(super) fn is_accepted(problem: &Problem, records: &Records) -> bool {
    let accepted = records.mapping().accepted_misfits();
    problem.effect == Effect::LostRows
        && problem.subject.as_ref().is_some_and(|column| accepted.contains(column))
}

pub(super) fn to_remark(Finding { column, text, .. }: Finding) -> Remark {
    match column {
        Some(name) => Remark::Column { name, text },
        None => Remark::Rows(text),
    }
}

/// Returns a problem if jobs use more rows than are declared.
pub(super) fn find_excess(row: &DatasetRow, rows: u64) -> Option<Problem> {
    let (name, declared) = (&row.name, row.declared_records);
    let message = declared::describe_excess(declared, rows)?;
    let effect = Effect::of_loss(rows - declared, rows);
    let problem = Problem::new(EXCESS_ROWS, name, effect, message, declared::excess_remedy(name));
    Some(problem.with_fix(Fix::Node(format!("dataset declare {name} --declared-records N"))))
}

fn choose_remedy(
    name: &str,
    finding: &Finding,
    conformance: &Conformance,
    codebook: &Codebook,
) -> (String, Fix) {
    let column = finding.column.as_deref().unwrap_or_default();
    let counts = conformance.columns.iter().find(|counts| counts.name == column);
    let has_texts = codebook.column(column).is_some_and(|(_, card)| card.may_hold_texts());
    match counts {
        Some(counts) if counts.spellings.is_empty() && counts.out_of_bounds > 0 && has_texts => {
            let remedy = format!(
                "Edit the output of `tributary node dataset card {name} --show`, and publish it with --set"
            );
            (remedy, Fix::EditCard)
        }
        Some(counts) if counts.spellings.is_empty() => {
            (format!("Correct the export, or {}", describe_mapping_edit(name)), Fix::EditMapping)
        }
        _ => propose_mapping(name),
    }
}

fn propose_mapping(name: &str) -> (String, Fix) {
    let propose = format!("dataset map {name} --propose");
    let remedy =
        format!("`tributary node {propose}` proposes a mapping; a new value belongs on the card");
    (remedy, Fix::Node(propose))
}
