//! Reads a table for prediction, in batches, and accounts for its rows as training does. The rows need no label.

use std::path::Path;

use tributary_data::source::{Table, column_key};
use tributary_data::{Assets, DataError, Dataset, DatePartsTable};
use tributary_job::account::RowAccount;
use tributary_job::spec::{DataSpec, LabelSpec};
use tributary_messages::withheld::{self, Delivery};

use super::Request;
use super::labelled::{
    BatchRows, InvalidDate, LABEL, LabelledTable, PLACEHOLDER_LABEL, RetainedColumns,
};
use super::unusable::Evidence;
use super::warnings::{self, CellCounts};
use crate::error::InferenceError;
use crate::source::{Source, identifying_columns, read_dataset};

/// The output column with the line of each row, or with the number of each file of a folder.
const LINE: &str = "line";

/// A table that is being read.
pub(super) struct Reader<'a> {
    path: &'a Path,
    source: &'a dyn Source,
    table: LabelledTable<'a>,
    assets: &'a Assets,
    /// The columns that the model reads.
    model_data: &'a DataSpec,
    /// The same with the placeholder label.
    spec: DataSpec,
    ids: &'a [String],
    /// The account of the rows that have a prediction.
    account: RowAccount,
    cells: CellCounts,
}

/// Returns the columns that are copied to the output. `id` is the one that the user has named.
pub(super) fn id_columns(source: &dyn Source, spec: &DataSpec, id: Option<&str>) -> Vec<String> {
    let of_records = source.as_records().map(|records| identifying_columns(records, spec));
    let mut names = of_records.unwrap_or_default();
    if let Some(id) = id {
        names.retain(|name| column_key(name) != column_key(id));
        names.insert(0, id.to_owned());
    }
    names
}

impl<'a> Reader<'a> {
    /// Prepares to read `table`, which comes from `source`. `numbers` selects [`BatchRows::numbers`].
    pub fn new(
        (path, source): (&'a Path, &'a dyn Source),
        table: &'a mut dyn Table,
        (model_data, assets): (&'a DataSpec, &'a Assets),
        (ids, numbers): (&'a [String], bool),
    ) -> Self {
        let spec = DataSpec {
            label: LabelSpec::binary(LABEL, PLACEHOLDER_LABEL, "0"),
            person_column: None,
            key_column: None,
            max_records_per_person: None,
            groups: Vec::new(),
            // The parts of dates are derived below `LabelledTable`, which records their values.
            dates: Vec::new(),
            ..model_data.clone()
        };
        let names = table.names();
        let exposure = model_data.label.exposure.as_deref().filter(|column| {
            let is_column = |name: &String| column_key(name) == column_key(column);
            names.is_none_or(|names| names.iter().any(is_column))
        });
        let retained = RetainedColumns { ids, numbers, are_records: source.as_records().is_some() };
        let table =
            LabelledTable::new(DatePartsTable::new(table, model_data), &spec, exposure, retained);
        let (account, cells) = Default::default();
        Self { path, source, table, assets, model_data, spec, ids, account, cells }
    }

    /// Returns the names of the columns in [`BatchRows::ids`].
    pub fn id_names(&self) -> Vec<String> {
        let line = self.source.as_records().map(|_| LINE.to_owned());
        self.ids.iter().cloned().chain(line).collect()
    }

    /// Reads the next rows, with at most `records` that the model can read. These form the dataset, if there are any.
    pub fn next_batch(
        &mut self,
        records: usize,
    ) -> Result<Option<(Option<Dataset>, BatchRows)>, InferenceError> {
        if !self.table.begin_batch(records) {
            return Ok(None);
        }
        let read = read_dataset(self.source, &mut self.table, &self.spec, self.assets);
        let (rows, observed) = (self.table.take_batch(), self.table.observations());
        if let Some(problem) = self.date_problem().filter(|_| self.source.as_records().is_none()) {
            return Err(InferenceError::Data(problem));
        }
        let data = match read {
            Ok((data, _)) => data,
            Err(DataError::Empty) if rows.is_complete && rows.records == 0 => {
                return Ok(Some((None, rows)));
            }
            Err(error) => return Err(self.source.explain(error)),
        };
        let (account, path) = (data.row_account(&self.spec, false), self.path.display());
        if data.len() != rows.records {
            return Err(InferenceError::Data(format!(
                "{path}: the model cannot read some of the rows up to row {}: correct or remove them. {}",
                observed.rows,
                account.summary()
            )));
        }
        if let Some((line, column)) =
            observed.bad_exposure.zip(self.model_data.label.exposure.as_ref())
        {
            return Err(InferenceError::Data(format!(
                "{path}: line {line}: the exposure {column:?} is negative or not a number: correct it, or leave the cell empty"
            )));
        }
        self.account.merge(&account);
        self.cells.add(&data);
        Ok(Some(((!data.is_empty()).then_some(data), rows)))
    }

    /// Returns the account of all rows, and the warnings about them.
    ///
    /// # Errors
    /// If the table has rows, but the model can read none. That is no error if they get a flag or an empty code.
    /// Also if the model cannot use a column, unless the request accepts that.
    pub fn finish(self, request: &Request) -> Result<(RowAccount, Vec<String>), InferenceError> {
        let (spec, notes) = (self.model_data, self.table.notes());
        let dates = self
            .date_problem()
            .map(|text| format!("{text}. As in jobs, such dates count as missing"));
        let mut account = self.account.with_non_records(notes.non_record_count());
        account.merge(&self.table.account());
        let mut observed = self.table.into_observations();
        let mut found = Vec::from_iter(dates);
        if self.source.as_records().is_some() {
            found.extend(warnings::reading_warnings(&notes));
        }
        found.extend(warnings::unscored_warnings(self.source, &observed, spec));
        if observed.records == 0 {
            if let Some(error) = observed.wrong_shape.take() {
                return Err(self.source.explain(error));
            }
            if observed.rows == 0 || request.codes.is_any() {
                return Ok((account, found));
            }
            found.insert(0, format!("{}: no row can be predicted", self.path.display()));
            return Err(InferenceError::Data(found.join("; ")));
        }
        found.extend(warnings::input_warnings(spec, &self.cells, &observed));
        found.extend(warnings::change_warnings(spec, &account, &observed));
        let (cells, observed) = (&self.cells, &observed);
        let mut doubts =
            Evidence { spec, account: &account, cells, observed, notes: &notes }.doubts();
        if !doubts.is_empty() {
            // The warnings name the values.
            doubts.extend(found.iter().cloned());
        }
        let way_out = "To get the predictions anyway, add --show-withheld";
        let delivery = withheld::decide(&doubts, request.show_withheld, way_out)
            .map_err(InferenceError::Withheld)?;
        found.extend((delivery == Delivery::Marked).then(|| withheld::MARK.to_owned()));
        found.extend(
            warnings::exposure_warning(spec, observed).filter(|_| request.wants_predictions()),
        );
        Ok((account, found))
    }

    /// Describes the first date that cannot be read.
    fn date_problem(&self) -> Option<String> {
        let InvalidDate { line, column } = self.table.observations().invalid_date.as_ref()?;
        self.model_data.date_part(column)?;
        Some(format!(
            "{}: line {line}: column {:?} is not a date, or the table does not show whether the day or the month comes \
             first: write dates as YYYY-MM-DD, and leave missing ones empty",
            self.path.display(),
            self.model_data.source_column(column)
        ))
    }
}
