//! Decides what becomes of each row of an analysis. Rows with the same findings share a *status*, so that a row needs
//! only a small number until its person's rows have been sampled.

use std::collections::BTreeMap;

use tributary_job::account::{Change, Fate, Finding, Omission, RowCheck};
use tributary_job::query::{Column, ColumnCheck};

use super::account::Counts;
use super::cell_value::CellValue;
use super::cells::CellDecoder;
use super::condition::value_at;

/// A column that the analysis reads.
pub(super) struct Variable<'a> {
    pub(super) name: String,
    /// Its index among the query's columns.
    pub(super) position: usize,
    pub(super) column: &'a Column,
    /// The number by which its cells are divided.
    pub(super) divisor: f64,
    /// The change under which a cell counts that is neither missing nor a value.
    pub(super) invalid: Change,
}

/// Encodes rows, and numbers their statuses.
pub(super) struct RowEncoder<'a> {
    variables: Vec<Variable<'a>>,
    check: RowCheck<'a>,
    condition_checks: Vec<ColumnCheck>,
    findings: Vec<Finding>,
    /// The number of each status, by the bits of the condition's checks and then by the findings.
    numbers: BTreeMap<u64, BTreeMap<Vec<Finding>, u32>>,
    statuses: Vec<Status>,
}

/// What becomes of a row, as items of the account.
enum Status {
    /// The row is used, with these changes.
    Used(Vec<usize>),
    LeftOut(usize),
}

impl<'a> RowEncoder<'a> {
    /// Creates an encoder. `check` is the analysis' own check of encoded rows.
    pub(super) fn new(
        variables: Vec<Variable<'a>>,
        check: RowCheck<'a>,
        condition_checks: Vec<ColumnCheck>,
    ) -> Self {
        let (findings, numbers, statuses) = Default::default();
        Self { variables, check, condition_checks, findings, numbers, statuses }
    }

    /// Writes the row that `cells` has just read into `values`, as [`VariableKind`](tributary_job::analyses::VariableKind)
    /// describes, and returns its status.
    pub(super) fn encode(
        &mut self,
        cells: &CellDecoder,
        values: &mut Vec<f64>,
        counts: &mut Counts,
    ) -> u32 {
        let Self { variables, check, condition_checks, findings, numbers, statuses } = self;
        values.clear();
        findings.clear();
        for (variable, Variable { position, column, divisor, invalid, .. }) in
            variables.iter().enumerate()
        {
            let mut changed = |change, value| {
                findings.push(Finding { fate: Fate::Changed(change), variable });
                value
            };
            if cells.is_clamped_by_expression(*position) {
                changed(Change::Clamped, f64::NAN);
            }
            values.push(match (value_at(cells.values(), *position), column.bounds()) {
                (CellValue::Number(number), Some((min, max))) if number < min || number > max => {
                    changed(Change::Clamped, number.max(min).min(max) / divisor)
                }
                (CellValue::Number(number), Some((min, max))) => number.max(min).min(max) / divisor,
                (CellValue::Listed(index), _) => index as f64,
                // A category that the column does not list gets the index after the last listed one.
                (CellValue::Other, _) => changed(Change::Unlisted, column.values().len() as f64),
                _ if cells.is_unparsable(*position) => changed(*invalid, f64::NAN),
                _ => f64::NAN,
            });
        }
        check(values, findings);
        let is_omission = |finding: &Finding| matches!(finding.fate, Fate::LeftOut(_));
        if let Some(mut omission) = findings.iter().copied().find(is_omission) {
            let has =
                |change| findings.contains(&Finding { fate: Fate::Changed(change), ..omission });
            if has(Change::Unparsable) || has(Change::Undefined) {
                omission.fate = Fate::LeftOut(Omission::Invalid);
            }
            findings.clear();
            findings.push(omission);
        }
        findings.sort_unstable();
        findings.dedup();
        let tested = cells.changes();
        let numbers = numbers.entry(tested).or_default();
        if let Some(number) = numbers.get(findings.as_slice()) {
            return *number;
        }
        let mut item = |Finding { fate, variable }: &Finding| {
            counts.item(*fate, variables.get(*variable).map(|variable| variable.name.as_str()))
        };
        statuses.push(match findings.as_slice() {
            [omission] if is_omission(omission) => Status::LeftOut(item(omission)),
            changes => {
                let mut items: Vec<usize> = changes.iter().map(item).collect();
                let checks = condition_checks.iter().enumerate();
                for (_, check) in checks.filter(|(bit, _)| (tested >> bit) & 1 == 1) {
                    items.push(counts.item(check.item.fate, check.item.column.as_deref()));
                }
                items.sort_unstable();
                items.dedup();
                Status::Used(items)
            }
        });
        let number = statuses.len() as u32 - 1;
        numbers.insert(findings.clone(), number);
        number
    }

    /// Whether the analysis uses rows of this status.
    pub(super) fn is_used(&self, status: u32) -> bool {
        matches!(self.statuses.get(status as usize), Some(Status::Used(_)))
    }

    /// Whether the analysis uses rows of this status as they are.
    pub(super) fn is_unchanged(&self, status: u32) -> bool {
        matches!(self.statuses.get(status as usize), Some(Status::Used(changes)) if changes.is_empty())
    }

    /// Counts `rows` rows of a status, each with `steps` steps. Counting 0 rows takes as long as counting one.
    pub(super) fn count(&self, status: u32, rows: u64, steps: i64, counts: &mut Counts) {
        match self.statuses.get(status as usize) {
            Some(Status::Used(changes)) => counts.keep(rows, changes, steps, rows),
            Some(Status::LeftOut(item)) => counts.add(*item, rows, steps * rows as i64),
            None => {}
        }
    }
}
