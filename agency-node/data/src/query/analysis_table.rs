//! Reads the rows that a statistical analysis uses into memory, grouped by privacy unit.
//!
//! A privacy unit's content depends only on its own rows. A row that fails the filter is kept as a dummy unit whose
//! contribution is computed and then discarded, so that neither memory use nor a round's duration reveals how many rows
//! match.

use rand_core::CryptoRng;
use tributary_job::account::{Change, Fate, Omission, rows_of_placeholders};
use tributary_job::analyses;
use tributary_job::plan::MAX_RECORDS_PER_NODE;
use tributary_job::query::{QuerySpec, SqlBool};
use tributary_job::sum::BoundedSum;

use super::QuerySums;
use super::account::{Counts, FilterCause};
use super::analysis_rows::{RowEncoder, Variable};
use super::cells::CellDecoder;
use super::condition::{Condition, column_index};
use super::person_index::{PersonIndex, key_of_cell};
use crate::error::DataError;
use crate::identifier::PersonKey;
use crate::person_sample::rank;
use crate::source::{Row, Table};

/// The steps that a privacy unit has in the row account. The total of the largest table is exact as an `f64`.
const ACCOUNT_STEPS: i64 = 1 << 24;

/// Reads the whole table and groups its rows by privacy unit. The second result holds only the exact row account and
/// diagnostics for the agency's local log; its `sums` is empty.
///
/// # Errors
/// As [`Table::select`] for the analysis' columns, or if the file cannot be read to its end. Neither error depends on a
/// cell's value.
pub fn read_analysis_table(
    table: &mut dyn Table,
    spec: &QuerySpec,
    rng: &mut dyn CryptoRng,
) -> Result<(analyses::Table, QuerySums), DataError> {
    // Whether a row can be used does not depend on the agencies, but agency effects need two of them.
    let (analysis, context) = spec
        .analysis_at(&[String::new(), String::new()])
        .ok_or_else(|| DataError::Malformed("the query is not an analysis".to_owned()))?;
    let variables = context.variables.iter().filter_map(|analyses::Variable { name, .. }| {
        let (position, column) = (column_index(name, spec), spec.columns.get(name)?);
        Some(Variable {
            name: name.clone(),
            position,
            column,
            divisor: spec.cell_divisor(column),
            invalid: spec.change_of_invalid_cell(name),
        })
    });
    let width = context.variables.len();
    let mut encoder = RowEncoder::new(
        variables.collect(),
        analysis.method().row_check(&context),
        spec.column_checks(),
    );
    let person_position = super::select_columns(table, spec)?;
    let (mut cells, filter) =
        (CellDecoder::new(spec, table.zone())?, Condition::from_filter(spec.filter.as_ref(), spec));
    let (mut units, mut counts) =
        (analyses::Table::new(0, width), Counts::new(spec, ACCOUNT_STEPS));
    let mut persons =
        spec.person.as_ref().map(|person| PersonRows::new(person.records, width, rng.next_u64()));
    let (mut row, mut scratch, mut values) = (Row::default(), Vec::new(), Vec::new());
    let (mut rows, mut skipped_rows) = (0, 0);
    let rule = table.identifier_rule();
    while table.next(&mut row)? {
        rows += 1;
        let omission = match &spec.person {
            // The privacy plan's bound on rounding errors covers at most `MAX_RECORDS_PER_NODE` rows.
            _ if rows > MAX_RECORDS_PER_NODE => Some((Omission::RowLimit, None)),
            _ if row.defect().is_some() || !row.is_utf8() => Some((Omission::Unreadable, None)),
            Some(person) if !row.is_valid_identifier(person_position) => {
                Some((Omission::NoPerson, Some(person.column.as_str())))
            }
            _ => None,
        };
        if let Some((reason, column)) = omission {
            skipped_rows += 1;
            counts.skip(reason, column, 1);
            continue;
        }
        let matches = filter.evaluate(cells.read(&row)) == SqlBool::Yes;
        let status = encoder.encode(&cells, &mut values, &mut counts);
        let cause = counts.filter_cause(cells.changes());
        if let Some(persons) = &mut persons {
            persons.add(
                key_of_cell(rule, row.cell(person_position), &mut scratch),
                matches,
                status,
                cause,
                &values,
            );
            continue;
        }
        encoder.count(status, u64::from(matches), ACCOUNT_STEPS, &mut counts);
        counts.filter(cause, u64::from(!matches), u64::from(!matches));
        if matches {
            units.push_unit(&values);
        } else {
            units.push_discarded_unit(&values);
        }
    }
    if let Some(persons) = persons {
        persons.move_into(&mut units, spec, &encoder, &mut counts);
    }
    let account = counts.exact(rows);
    let weighted = if spec.is_exact_analysis() {
        BoundedSum::unbounded(spec.account_layout().encode_exact(&account))
    } else {
        let weight = spec.account_weight() / ACCOUNT_STEPS as f64;
        let values = counts.vector().map(|steps| weight * steps as f64).collect();
        BoundedSum::trust_query_account(values, spec.account_weight())
    };
    // Skipped rows are added only now, because they are no part of what the node sends.
    let account = account.with_non_records(table.notes().non_record_count());
    let (bad_numbers, clamped_columns) = (cells.bad_numbers, cells.clamped_columns(spec));
    let sums =
        QuerySums { sums: Vec::new(), rows, skipped_rows, bad_numbers, clamped_columns, account };
    Ok((units.with_account(weighted), sums))
}

/// All rows with their persons, from which at most `limit` rows per person are sampled.
///
/// A row's rank is derived from a random key, the person's identifier and the row's position among that person's rows.
/// Rows with lower ranks are sampled first. For any key, adding a person therefore changes no other person's sample.
struct PersonRows {
    limit: usize,
    /// The number of cells in a row.
    width: usize,
    persons: PersonIndex,
    /// The number of each person's rows so far.
    row_counts: Vec<u32>,
    rows: Vec<RankedRow>,
    /// The cell values of all rows, row-major and in table order.
    cells: Vec<f64>,
}

/// A row's sort key. Rows sort by person, then with those that match the filter first, then by rank.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct RankedRow {
    person: u32,
    fails_filter: bool,
    rank: u64,
    index: u32,
    status: u32,
    filter_cause: FilterCause,
}

impl PersonRows {
    fn new(limit: u32, width: usize, key: u64) -> Self {
        Self {
            limit: limit as usize,
            width,
            persons: PersonIndex::new(key),
            row_counts: Vec::new(),
            rows: Vec::new(),
            cells: Vec::new(),
        }
    }

    fn add(
        &mut self,
        person_key: PersonKey,
        matches: bool,
        status: u32,
        filter_cause: FilterCause,
        values: &[f64],
    ) {
        let identity = self.persons.identify(person_key);
        let person = self.persons.number(identity);
        self.row_counts.resize(self.row_counts.len().max(person as usize + 1), 0);
        let Some(count) = self.row_counts.get_mut(person as usize) else { return };
        *count += 1;
        // Without a per-person limit, rows keep their order, so that a noise-free sum is reproducible bit for bit.
        let is_unlimited = self.limit == u32::MAX as usize;
        let rank = if is_unlimited { 0 } else { rank(identity.hash, u64::from(*count)) };
        let index = self.rows.len() as u32;
        self.rows.push(RankedRow {
            person,
            fails_filter: !matches,
            rank,
            index,
            status,
            filter_cause,
        });
        self.cells.extend_from_slice(values);
    }

    /// Appends each person's sampled rows to `units`, and counts all rows.
    fn move_into(
        mut self,
        units: &mut analyses::Table,
        spec: &QuerySpec,
        encoder: &RowEncoder<'_>,
        counts: &mut Counts,
    ) {
        self.rows.sort_unstable();
        let column = spec.person.as_ref().map(|person| person.column.as_str());
        let [averaged, placeholder] = [Change::Averaged, Change::Placeholder]
            .map(|change| counts.item(Fate::Changed(change), column));
        let (averages, mut unit, mut sizes) = (spec.averages_persons(), Vec::new(), Vec::new());
        for person_rows in self.rows.chunk_by(|a, b| a.person == b.person) {
            let sampled = person_rows.get(..self.limit).unwrap_or(person_rows);
            let selected = person_rows.iter().filter(|row| !row.fails_filter).count() as u64;
            let mut shares = counts.shares(selected, 0);
            let (mut used_rows, mut unchanged_steps) = (0, 0);
            for row in sampled {
                let rows = u64::from(!row.fails_filter);
                let steps = shares.take(rows);
                encoder.count(row.status, rows, steps, counts);
                used_rows += u32::from(!row.fails_filter & encoder.is_used(row.status));
                unchanged_steps += steps * i64::from(encoder.is_unchanged(row.status));
            }
            // A row with another change keeps its steps, so that averaging does not hide that change in the noise.
            let is_averaged = averages && self.have_different_values(sampled, encoder);
            counts.change_kept(
                averaged,
                u64::from(used_rows) * u64::from(is_averaged),
                unchanged_steps * i64::from(is_averaged),
            );
            sizes.push(used_rows);
            counts.limit(selected.saturating_sub(sampled.len() as u64), &mut shares);
            for row in person_rows {
                counts.filter(row.filter_cause, u64::from(row.fails_filter), 0);
            }
            let cause = person_rows.iter().map(|row| row.filter_cause).max();
            counts.filter(cause.unwrap_or_default(), 0, u64::from(selected == 0));
            for rows in sampled.chunk_by(|a, b| a.fails_filter == b.fails_filter) {
                unit.clear();
                rows.iter().for_each(|row| unit.extend_from_slice(self.cells_of(row)));
                if rows.iter().any(|row| row.fails_filter) {
                    units.push_discarded_unit(&unit);
                } else {
                    units.push_unit(&unit);
                }
            }
        }
        sizes.retain(|rows| *rows > 0);
        counts.change_kept(placeholder, rows_of_placeholders(sizes), 0);
    }

    /// Whether the used rows among these differ in a cell. Rows that fail the filter take as long as the others.
    fn have_different_values(&self, rows: &[RankedRow], encoder: &RowEncoder<'_>) -> bool {
        let mut usable = rows.iter().filter(|row| encoder.is_used(row.status));
        let Some(first) = usable.next() else { return false };
        // Matching rows sort first, so `first` matches if any row does.
        usable.fold(false, |any, row| {
            let pairs = self.cells_of(first).iter().zip(self.cells_of(row));
            let differs = pairs.fold(false, |any, (a, b)| any | (a.to_bits() != b.to_bits()));
            any | (differs & !row.fails_filter)
        })
    }

    fn cells_of(&self, row: &RankedRow) -> &[f64] {
        let start = row.index as usize * self.width;
        self.cells.get(start..start + self.width).unwrap_or_default()
    }
}
