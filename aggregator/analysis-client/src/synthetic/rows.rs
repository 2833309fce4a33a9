//! Allocates synthetic rows to agencies, and writes the rows as CSV.

use anyhow::ensure;
use tributary_analysis_rounds::marginals::Counts;
use tributary_mixture::{Discrete, Mixture, Random, Sampler, Value};
use tributary_value::spreadsheet::is_formula;

use super::card::SyntheticCard;
use super::dates::Notation;
use super::measurement::Measurement;

/// Maximum total number of rows over all agencies.
pub(super) const MAX_ROWS: u32 = 10_000_000;

/// Maximum number of cells (rows times columns) over all agencies. The limit exists because each agency's file is built
/// in memory.
const MAX_CELLS: usize = 200_000_000;

/// Returns the total number of rows to write over all agencies: the requested number, or else the default number
/// clamped to the size limits.
pub(super) fn row_count(
    requested: Option<u32>,
    default_rows: f64,
    columns: usize,
    agencies: usize,
) -> anyhow::Result<u32> {
    let limit = MAX_ROWS.min((MAX_CELLS / columns.max(1)) as u32);
    let rows =
        requested.unwrap_or_else(|| (default_rows.round() as u32).max(agencies as u32).min(limit));
    ensure!(rows <= limit, "--rows can be at most {limit} for {columns} columns");
    ensure!(
        rows as usize >= agencies,
        "--rows must be at least {agencies}, so that every agency has a row"
    );
    Ok(rows)
}

/// Gives each agency one row, and distributes the remaining rows in proportion to the agencies' declared row counts.
pub(super) fn allocate_rows(rows: u32, agencies: &[(String, u64)]) -> Vec<u32> {
    let weights = || agencies.iter().map(|(_, declared)| u128::from(*declared).max(1));
    let (total, remaining_rows) =
        (weights().sum::<u128>(), u128::from(rows).saturating_sub(agencies.len() as u128));
    let mut cumulative_weight = 0;
    let shares = weights().map(|weight| {
        // Differences of rounded-down cumulative shares add up to exactly `remaining_rows`.
        let share = (cumulative_weight + weight) * remaining_rows / total
            - cumulative_weight * remaining_rows / total;
        cumulative_weight += weight;
        1 + share as u32
    });
    shares.collect()
}

/// The counts from which rows are drawn, and the notation of each column's numbers.
pub(super) struct Layout {
    counts: Counts,
    notations: Vec<Notation>,
}

impl Layout {
    pub(super) fn new(measurement: &Measurement) -> Self {
        let mut counts = measurement.counts.clone();
        let columns = measurement.columns.iter().zip(&mut counts.columns);
        let notations = columns.map(|(column, binned)| Notation::prepare(column, binned)).collect();
        Self { counts, notations }
    }
}

/// Writes the rows of one table, agency by agency.
pub(super) struct RowWriter<'a> {
    measurement: &'a Measurement,
    card: &'a SyntheticCard,
    notations: &'a [Notation],
    sampler: Sampler<'a>,
    /// The indices of the rows that are still to be written, in random order.
    remaining: std::vec::IntoIter<u32>,
    /// The distribution of the number of rows per person. Index 0 means one row.
    person_sizes: Discrete,
    last_person_id: u32,
    random: Random,
}

impl<'a> RowWriter<'a> {
    pub(super) fn new(
        measurement: &'a Measurement,
        card: &'a SyntheticCard,
        layout: &'a Layout,
        mixture: &Mixture,
        rows: u32,
        mut random: Random,
    ) -> Self {
        Self {
            measurement,
            card,
            notations: &layout.notations,
            sampler: Sampler::new(&layout.counts, mixture, &mut random),
            remaining: random.permutation(rows).into_iter(),
            person_sizes: Discrete::new(measurement.counts.person_sizes.iter().copied()),
            last_person_id: 0,
            random,
        }
    }

    /// Returns a CSV file with the next rows. Person identifiers continue from file to file, so no person appears in
    /// two files.
    pub(super) fn next_file(&mut self, rows: u32) -> anyhow::Result<Vec<u8>> {
        let Measurement { person_column, columns, .. } = self.measurement;
        let mut file = csv::Writer::from_writer(Vec::new());
        // A space keeps a spreadsheet from running a name as a formula, and is ignored when columns are matched.
        let header =
            |name: &String| if is_formula(name) { format!(" {name}") } else { name.clone() };
        file.write_record(
            person_column.iter().chain(columns.iter().map(|column| &column.name)).map(header),
        )?;
        let mut rows_left_of_person = 0;
        for number in self.remaining.by_ref().take(rows as usize) {
            if person_column.is_some() {
                if rows_left_of_person == 0 {
                    rows_left_of_person = self.person_sizes.locate(self.random.uniform()).0 + 1;
                    self.last_person_id += 1;
                }
                rows_left_of_person -= 1;
                file.write_field(self.last_person_id.to_string())?;
            }
            for ((value, cells), notation) in
                self.sampler.row(number).zip(&self.card.cells).zip(self.notations)
            {
                match value {
                    Value::Missing => file.write_field("")?,
                    Value::Category(index) => {
                        file.write_field(cells.get(index).map_or("", String::as_str))?
                    }
                    Value::Number(number) => file.write_field(notation.format(number))?,
                }
            }
            // Writing an empty record ends the current row.
            file.write_record(None::<&[u8]>)?;
        }
        Ok(file.into_inner().map_err(csv::IntoInnerError::into_error)?)
    }
}
