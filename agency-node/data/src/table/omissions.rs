//! The rows that a reader has read, and those of them that it has left out. The counts never leave the agency without
//! the privacy mechanism.

use std::collections::BTreeMap;

use tributary_job::account::Omission;
use tributary_job::spec::{DataSpec, RowCause, RowOutcome};
use tributary_value::matching::is_missing;

use crate::identifier::{IdentifierRule, PersonKey};
use crate::source::{ArrayProblem, Defect, Row, is_stray};
use crate::table::bad_rows::RowProblem;

/// The positions in a row of the columns that can cause it to be left out.
#[derive(Debug, Clone, Copy)]
pub(crate) struct KeyColumns {
    pub person: Option<usize>,
    pub label: Option<usize>,
    /// The label's follow-up time or exposure.
    pub label_time: Option<usize>,
}

/// A reader's counts. Rows that were read, but neither passed on nor counted here, appear as unexplained in the account.
#[derive(Default)]
pub(crate) struct Omissions {
    rule: IdentifierRule,
    /// Number of rows read.
    pub read: u64,
    /// Number of rows that have a label, and were left out for lack of a text.
    pub labelled_blanks: u64,
    /// Number of rows left out, by their person, if known, and the reason.
    pub counts: BTreeMap<(Option<PersonKey>, RowOutcome), u64>,
}

impl Omissions {
    /// Creates empty counts for a table whose persons are compared by `rule`.
    pub(crate) fn new(rule: IdentifierRule) -> Self {
        Self { rule, ..Self::default() }
    }

    /// Counts a row that is left out because of a problem.
    pub(crate) fn add_problem(
        &mut self,
        problem: RowProblem,
        row: &Row,
        columns: KeyColumns,
        spec: &DataSpec,
    ) {
        let reason = |at: Option<usize>, otherwise: Omission| {
            let is_absent = |at: usize| {
                let mut scratch = Vec::new();
                let text = row.cell(at).text(&mut scratch);
                (text.is_empty() || is_missing(text)) && !row.cell(at).is_invalid()
            };
            if at.is_some_and(is_absent) { Omission::Missing } else { otherwise }
        };
        let outcome = match problem {
            // Beside `7.pdf`, the path `7.pdf.bak` or `latest.pdf` would make a second privacy unit of one person.
            RowProblem::Defect(Defect::File(problem)) if is_stray(problem) => {
                return self.add(RowOutcome::UNUSABLE_FILE, None, 1);
            }
            RowProblem::Defect(Defect::File(_)) => RowOutcome::UNUSABLE_FILE,
            RowProblem::Defect(_) | RowProblem::NotUtf8 => {
                let outcome = RowOutcome::left_out(Omission::Unreadable, RowCause::Table);
                return self.add(outcome, None, 1);
            }
            RowProblem::MissingPersonId => {
                RowOutcome::left_out(Omission::NoPerson, RowCause::Person)
            }
            RowProblem::MissingKey => RowOutcome::left_out(Omission::Missing, RowCause::Key),
            RowProblem::UnknownLabel => RowOutcome::left_out(
                reason(columns.label, spec.bad_label_reason()),
                RowCause::Label,
            ),
            RowProblem::NoDuration { .. } | RowProblem::NoExposure => RowOutcome::left_out(
                reason(columns.label_time, Omission::Invalid),
                RowCause::LabelTime,
            ),
            RowProblem::Array { feature, problem } => {
                let reason = match problem {
                    ArrayProblem::Missing => Omission::Missing,
                    ArrayProblem::Invalid => Omission::Invalid,
                };
                RowOutcome::left_out(reason, RowCause::Feature(feature))
            }
            RowProblem::Conversation(_) | RowProblem::SpecialToken => {
                RowOutcome::left_out(Omission::Invalid, RowCause::Text)
            }
        };
        self.add_row(outcome, row, columns.person);
    }

    /// Counts a readable row, whose person identifier is at position `person`.
    pub(crate) fn add_row(&mut self, outcome: RowOutcome, row: &Row, person: Option<usize>) {
        let person = person.filter(|at| row.is_valid_identifier(*at));
        self.add(outcome, person.map(|at| self.rule.key(row.cell(at).text(&mut Vec::new()))), 1);
    }

    /// Counts rows beyond the limit on records per node.
    pub(crate) fn add_excess(&mut self, rows: u64) {
        self.add(RowOutcome::left_out(Omission::RowLimit, RowCause::Table), None, rows);
    }

    fn add(&mut self, outcome: RowOutcome, person: Option<PersonKey>, rows: u64) {
        if rows > 0 {
            *self.counts.entry((person, outcome)).or_default() += rows;
        }
    }
}
