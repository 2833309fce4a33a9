//! A table together with the way in which it is read, such as an agency's records with their mapping.

use std::collections::BTreeSet;
use std::path::Path;

use tributary_data::mapping::{CardRules, MappedTable};
use tributary_data::records::{self, Records, SelectedRecords};
use tributary_data::source::column_format::ColumnFormat;
use tributary_data::source::survey::Expectation;
use tributary_data::source::{Table, column_key};
use tributary_data::{Assets, DataError, Dataset, Skipped};
use tributary_job::spec::{DataSpec, FeatureSpec};
use tributary_value::matching::canonical_key;

use crate::error::InferenceError;

/// The columns with which a folder of texts or pictures begins.
const FOLDER_COLUMNS: [&str; 2] = ["file", "label"];

/// A table whose format is known.
pub trait Source {
    /// Opens the table with the names, codes and units of the job whose `[data]` section is `spec`.
    ///
    /// # Errors
    /// If the table cannot be opened.
    fn open_for(&self, spec: &DataSpec) -> Result<MappedTable<'_>, DataError>;

    /// Returns an error that names the table, with advice for this program's user.
    fn explain(&self, error: DataError) -> InferenceError;

    /// Returns the rules of the card with which the table is read.
    fn card_rules(&self) -> &CardRules;

    /// Returns the records, if the table is read as a node reads it for a job. Such a reading leaves out rows, and no
    /// row can make it fail. Any other reading keeps every row, and stops at an invalid one.
    fn as_records(&self) -> Option<&SelectedRecords> {
        None
    }
}

impl Source for SelectedRecords {
    fn card_rules(&self) -> &CardRules {
        self.mapping().card_rules()
    }

    fn open_for(&self, spec: &DataSpec) -> Result<MappedTable<'_>, DataError> {
        self.open_for_job(spec)
    }

    fn explain(&self, error: DataError) -> InferenceError {
        explain_error(self, error)
    }

    fn as_records(&self) -> Option<&SelectedRecords> {
        Some(self)
    }
}

/// Returns an error that names the table of `records`.
pub fn explain_error(records: &Records, error: DataError) -> InferenceError {
    let (text, name) = (error.with_file(records.path()).to_string(), records.path().display());
    let names_file = text.contains(&name.to_string());
    InferenceError::Data(if names_file { text } else { format!("{name}: {text}") })
}

/// A source in which the empty cells of some columns are lists without codes.
pub(crate) struct WithEmptyLists<'a>(pub &'a dyn Source, pub &'a [String]);

impl Source for WithEmptyLists<'_> {
    fn open_for(&self, spec: &DataSpec) -> Result<MappedTable<'_>, DataError> {
        Ok(self.0.open_for(spec)?.with_empty_lists(self.1))
    }

    fn explain(&self, error: DataError) -> InferenceError {
        self.0.explain(error)
    }

    fn card_rules(&self) -> &CardRules {
        self.0.card_rules()
    }

    fn as_records(&self) -> Option<&SelectedRecords> {
        self.0.as_records()
    }
}

/// Returns the records that a node would read after registering the table at `path` with the text of a mapping and a
/// card's rules. What is `expected` settles the formats of the columns that a model with this `spec` reads.
///
/// # Errors
/// If the mapping is invalid, or the table cannot be registered with it.
pub fn records_with_detected_format(
    path: &Path,
    kind: &records::Source,
    (mapping, card_rules): (&str, &CardRules),
    (spec, expected): (&DataSpec, &Expectation<'_>),
) -> Result<Records, InferenceError> {
    let with_mapping = |text: &str| {
        let records = Records::new(path.to_owned(), kind.clone(), Some(text));
        records
            .map(|records| records.with_card_rules(card_rules.clone()))
            .map_err(InferenceError::Settings)
    };
    let mapping = &format!("{mapping}\n{}", declare_codes_as_texts(&with_mapping(mapping)?, spec));
    let registration = with_mapping(mapping)?.register_for_model(spec, expected);
    let registration = registration
        .map_err(|error| InferenceError::Data(format!("{}: {error}", path.display())))?;
    with_mapping(&format!("{mapping}\n{}", registration.stored))
}

/// Returns the sections of a mapping that keep a column's cells as texts if the model tells apart two spellings of one
/// number in it, such as the diagnoses `250` and `250.0`. Detection would take such a column for numbers, and merge them.
fn declare_codes_as_texts(records: &Records, spec: &DataSpec) -> String {
    let (mapping, targets) = (records.mapping(), spec.label.targets());
    let categories = spec.features.iter().filter_map(|feature| match feature {
        FeatureSpec::Category { column, values } => Some((column, values)),
        _ => None,
    });
    let classes = targets.iter().map(|target| (&target.column, &target.classes));
    let mut declared =
        BTreeSet::from_iter(mapping.column_formats().keys().map(|name| column_key(name)));
    let mut sections = String::new();
    for (column, values) in categories.chain(classes) {
        let keys = BTreeSet::from_iter(values.iter().map(|value| canonical_key(value)));
        let is_read = keys.len() < values.len()
            && !mapping.is_computed(column)
            && records.check_columns(std::slice::from_ref(column)).is_ok();
        for input in mapping.inputs(column) {
            if is_read && declared.insert(column_key(&input)) {
                sections += &ColumnFormat::default().to_section(&input);
            }
        }
    }
    sections
}

/// Reads `table`, which is derived from `source`, and counts what has been left out or changed.
pub(crate) fn read_dataset(
    source: &dyn Source,
    table: &mut dyn Table,
    spec: &DataSpec,
    assets: &Assets,
) -> Result<(Dataset, Skipped), DataError> {
    if source.as_records().is_some() {
        return Dataset::read_table_tolerant(table, spec, assets);
    }
    Ok((Dataset::read_table(table, spec, assets)?, Skipped::default()))
}

/// Returns the columns that identify a record: the job's person column, and the name and label of a folder's file.
pub(crate) fn identifying_columns(records: &Records, spec: &DataSpec) -> Vec<String> {
    let is_folder = records.has_file_per_record();
    let of_folder = FOLDER_COLUMNS.into_iter().filter(|_| is_folder).map(str::to_owned);
    let exists = |column: &String| records.check_columns(std::slice::from_ref(column)).is_ok();
    spec.person_column.iter().cloned().chain(of_folder).filter(exists).collect()
}
