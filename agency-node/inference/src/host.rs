//! What differs between the programs that apply a model: where public files are, which trainer runs, and how a table's
//! format is known.

use std::collections::BTreeMap;
use std::path::Path;

use tributary_data::Assets;
use tributary_data::records::{Records, SelectedRecords};
use tributary_job::spec::{DataSpec, ModelSpec};
use tributary_model_files::description::ModelDescription;
use tributary_model_files::reading::{ReadingRules, column_names};
use tributary_training::Trainer;

use crate::error::InferenceError;
use crate::source::{Source, explain_error};

/// A function that reads a table and keeps the result.
pub type ReadSource<'a> = dyn FnMut(&dyn Source) -> Result<(), InferenceError> + 'a;

/// The rows that a command reads from a table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rows {
    /// The rows for which `predict` answers. They include earlier versions, and without a mapping also empty rows, totals
    /// and notes, so that the output is aligned with the table.
    All,
    /// The rows that training reads.
    Records,
}

impl Rows {
    /// Selects these rows of a table that is read through a mapping.
    ///
    /// # Errors
    /// If the last versions cannot be determined.
    pub fn select(self, records: &Records) -> Result<SelectedRecords, InferenceError> {
        match self {
            Self::All => Ok(records.all_rows_for_predict()),
            Self::Records => records.last_versions().map_err(|error| explain_error(records, error)),
        }
    }
}

/// The program that applies a model.
pub trait Host {
    /// Locates the model's tokenizer and base model.
    ///
    /// # Errors
    /// If they are unavailable.
    fn find_assets(&self, model: &ModelDescription) -> Result<Assets, InferenceError>;

    /// Creates a trainer for the model.
    ///
    /// # Errors
    /// If this machine cannot run the model.
    fn create_trainer(
        &self,
        model: &ModelDescription,
        assets: &Assets,
    ) -> Result<Box<dyn Trainer>, InferenceError>;

    /// Passes some rows of a table to `read`. After an error, the host may call `read` again with another format. A host
    /// that detects the format reads the table with the `rules` of the model's file, because they affect the detection.
    ///
    /// # Errors
    /// If the table cannot be opened, or `read` fails.
    fn read_table(
        &self,
        table: (&Path, Rows),
        model: (&ModelSpec, &DataSpec),
        rules: Option<&ReadingRules>,
        read: &mut ReadSource<'_>,
    ) -> Result<(), InferenceError>;

    /// Puts a question to the user. Returns the index of the answer, or `None` if there is no user to ask.
    fn ask(&self, _question: &str, _choices: &[String]) -> Option<usize> {
        None
    }

    /// Records in the still empty folder of a new model where its assets are, if later commands need that.
    ///
    /// # Errors
    /// If the folder cannot be written.
    fn record_assets(&self, _folder: &Path, _assets: &Assets) -> Result<(), InferenceError> {
        Ok(())
    }
}

/// Reads the records that training would read of the table at `path`. See [`read_rows`].
pub(crate) fn read_table<T>(
    host: &dyn Host,
    path: &Path,
    model: (&ModelSpec, &DataSpec),
    metadata: &BTreeMap<String, String>,
    read: impl Fn(&dyn Source) -> Result<T, InferenceError>,
) -> Result<T, InferenceError> {
    read_rows(host, (path, Rows::Records), model, metadata, read)
}

/// Like [`Host::read_table`], for a function that returns what it has read. The rules in the model file's `metadata`
/// apply to every column that the table's own card does not describe.
pub(crate) fn read_rows<T>(
    host: &dyn Host,
    (path, rows): (&Path, Rows),
    model: (&ModelSpec, &DataSpec),
    metadata: &BTreeMap<String, String>,
    read: impl Fn(&dyn Source) -> Result<T, InferenceError>,
) -> Result<T, InferenceError> {
    let mut found = None;
    let rules = ReadingRules::from_metadata(metadata);
    let rules = rules.map_err(|error| InferenceError::Settings(error.to_string()))?;
    host.read_table((path, rows), model, rules.as_ref(), &mut |source| {
        found = Some(match source.as_records().zip(rules.as_ref()) {
            Some((records, rules)) => {
                check_timedeltas(records, model.1, rules)?;
                let combined = source.card_rules().clone().with_fallback(&rules.card);
                read(&records.clone().with_card_rules(combined))?
            }
            None => read(source)?,
        });
        Ok(())
    })?;
    found.ok_or_else(|| InferenceError::file(path, "was not read"))
}

/// Refuses to give time spans in a file's own unit to a model that has learned them in days. They cannot simply be converted,
/// because an expression in the mapping may do that already.
fn check_timedeltas(
    records: &Records,
    spec: &DataSpec,
    rules: &ReadingRules,
) -> Result<(), InferenceError> {
    if !rules.has_timedeltas_in_days() {
        return Ok(());
    }
    let columns = Vec::from_iter(column_names(spec));
    match records.find_timedeltas_in_other_unit(&columns) {
        None => Ok(()),
        Some(column) => Err(InferenceError::Settings(format!(
            "the model has learned time spans in days, but column {column:?} would be read in the unit that its file stores: add \
             timedeltas = \"days\" under [file] in the mapping, or \"stored\" if the mapping converts that column itself"
        ))),
    }
}

/// Returns a warning that names the columns on which the agencies' cards differed, according to the model's
/// `metadata`, unless the table's own card describes them. `unread` is a column that the caller does not read.
pub(crate) fn card_warning(
    source: &dyn Source,
    metadata: &BTreeMap<String, String>,
    unread: Option<&str>,
) -> Option<String> {
    let mut columns = ReadingRules::from_metadata(metadata).ok()??.differing;
    columns.retain(|name| Some(name.as_str()) != unread && !source.card_rules().describes(name));
    (!columns.is_empty()).then(|| {
        format!(
            "the agencies' cards have different codes or missing-value markers for {columns:?}, so only those that they \
             share were applied. Describe these columns in this table's card, which --card names outside a node"
        )
    })
}
