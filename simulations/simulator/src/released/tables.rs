//! Opens a table for a released model, through an agency's mapping or in a detected format. That format defaults to the
//! one that the model's file states.

use std::cell::Cell;
use std::path::{Path, PathBuf};

use tributary_catalogue::Codebook;
use tributary_data::DataError;
use tributary_data::card_file::find_card;
use tributary_data::mapping::{CardRules, MappedTable};
use tributary_data::records::{self, Records};
use tributary_data::source::Description;
use tributary_data::source::survey::Expectation;
use tributary_federation::error::{SimulationError, read_text};
use tributary_federation::tables::user_tables::{
    LocalRecords, NumberColumns, TableFormat, read_in_any_format, rules_of, with_options,
};
use tributary_inference::{
    InferenceError, ReadSource, Rows, Source, explain_error, records_with_detected_format,
};
use tributary_job::spec::{DataSpec, ModelSpec};
use tributary_model_files::export::read_metadata;
use tributary_model_files::reading::ReadingRules;

use super::errors::{to_inference_error, to_simulation_error};

/// How a table is read.
#[derive(Debug, Clone, clap::Args)]
pub struct TableOptions {
    /// An agency's mapping, which translates the table's names, codes and units into those of the model. The table is
    /// then read as a node reads it for a job, and each prediction has the line number of its row.
    #[arg(long, value_name = "FILE")]
    pub mapping: Option<PathBuf>,
    /// The table's card. For the columns that it describes, its codes and missing-value markers replace those in the model's
    /// file. `tributary node dataset card NAME --show` prints a node's card [default: the card beside the table].
    #[arg(long, value_name = "FILE")]
    pub card: Option<PathBuf>,
    /// Format settings that cannot be detected from the table.
    #[command(flatten)]
    pub format: TableFormat,
}

/// The model for which a table is read.
#[derive(Clone, Copy)]
pub(super) struct AppliedModel<'a> {
    pub(super) folder: &'a Path,
    /// The reading rules in the model's file.
    pub(super) rules: Option<&'a ReadingRules>,
    pub(super) model: &'a ModelSpec,
    pub(super) spec: &'a DataSpec,
}

impl TableOptions {
    pub(super) fn check(&self) -> Result<(), SimulationError> {
        if self.mapping.is_some() && self.format != TableFormat::default() {
            return Err(SimulationError::settings(
                "--mapping cannot be combined with other format options: state the format in the mapping",
            ));
        }
        self.format.check_options()
    }

    /// Returns a warning if the table at `path` is read through a mapping, and neither a card nor the file of the `model`
    /// supplies all other rules.
    pub(super) fn card_warning(&self, path: &Path, model: &Path) -> Option<String> {
        // A pipe can be read only once.
        let metadata = model.is_file().then(|| read_metadata(model).unwrap_or_default());
        let rules = ReadingRules::from_metadata(&metadata.unwrap_or_default()).ok().flatten();
        let lacks_card = self.mapping.is_some()
            && self.card.is_none()
            && matches!(find_card(path), Ok(None))
            && rules.is_none_or(|rules| rules.tables.is_some());
        lacks_card.then(|| {
            "no card was applied: if the dataset's card has codes or missing-value markers, these predictions differ \
             from the node's. Save the output of `tributary node dataset card NAME --show`, and name that file in --card"
                .to_owned()
        })
    }

    /// Passes the table at `path` to `read`.
    pub(super) fn read(
        &self,
        path: &Path,
        rows: Rows,
        applied: AppliedModel<'_>,
        read: &mut ReadSource<'_>,
    ) -> Result<(), InferenceError> {
        let AppliedModel { folder: model_folder, rules, model, spec } = applied;
        let card = self.card.as_deref().map(read_card).transpose()?;
        let of_run = TableFormat::from_reading_rules(rules, model_folder, path)
            .map_err(to_inference_error)?;
        if let Some(mapping) = &self.mapping {
            let expected = Expectation {
                trained: of_run.notations(),
                isolates_rows: rows == Rows::All,
                ..Expectation::default()
            };
            let records = mapped_records(path, mapping, card.as_ref(), rules, (spec, &expected))?;
            return read(&rows.select(&records)?);
        }
        let of_run = card.iter().fold(of_run.with_picture_of(model), TableFormat::with_columns_of);
        let numbers = NumberColumns::from_spec(spec);
        let found = read_in_any_format(&self.format.candidates_from_run(&of_run), |format| {
            let file = match rows {
                Rows::All => {
                    let format = format.clone().isolating_rows();
                    format.detect_file_format(path, &numbers)?.map(Records::with_blank_rows)
                }
                Rows::Records => format.detect_file_format(path, &numbers)?,
            };
            // A named card takes the place of the one beside the table.
            let named = format.fallback_card().filter(|_| card.is_some());
            let file = named.into_iter().fold(file, LocalRecords::with_codebook);
            let file = DetectedFile { file, needs_setting: Cell::new(false) };
            read(&file).map_err(|error| match error {
                InferenceError::Data(problem) if file.needs_setting.get() => {
                    SimulationError::table_setting(problem)
                }
                other => to_simulation_error(other),
            })
        });
        found.map_err(|error| to_inference_error(with_options(error)))
    }
}

/// A file whose format has been detected.
struct DetectedFile {
    file: LocalRecords,
    /// Whether the last error asked for a format setting.
    needs_setting: Cell<bool>,
}

impl Source for DetectedFile {
    fn card_rules(&self) -> &CardRules {
        self.file.mapping().card_rules()
    }

    fn open_for(&self, spec: &DataSpec) -> Result<MappedTable<'_>, DataError> {
        Ok(self
            .file
            .apply_mapping(self.file.open()?)
            .with_person_column(spec.person_column.as_deref()))
    }

    fn explain(&self, error: DataError) -> InferenceError {
        let error = with_options(self.file.explain_error(&error));
        self.needs_setting.set(matches!(error, SimulationError::TableSetting { .. }));
        to_inference_error(error)
    }
}

/// Returns a table's records under the mapping in the file `mapping`, and under `card` or else the card beside the
/// table.
fn mapped_records(
    path: &Path,
    mapping: &Path,
    card: Option<&Codebook>,
    of_model: Option<&ReadingRules>,
    model: (&DataSpec, &Expectation<'_>),
) -> Result<Records, InferenceError> {
    let mapping = read_text(mapping).map_err(to_inference_error)?;
    let mut kind = records::Source::File;
    if path.is_dir() {
        let stated = Records::new(path.to_owned(), kind, Some(&mapping))
            .map_err(InferenceError::Settings)?;
        let found = Description::new(path, stated.mapping().part().pattern.as_ref());
        kind =
            records::Source::Format(found.map_err(|error| explain_error(&stated, error))?.format);
    }
    let own = if let Some(card) = card {
        CardRules::new(card)
    } else {
        let found = find_card(path).map_err(|error| InferenceError::Data(error.to_string()))?;
        found.as_ref().map(rules_of).unwrap_or_default()
    };
    let rules = of_model.iter().map(|rules| &rules.card).fold(own, CardRules::with_fallback);
    records_with_detected_format(path, &kind, (&mapping, &rules), model)
}

fn read_card(path: &Path) -> Result<Codebook, InferenceError> {
    let codebook = Codebook::from_toml(&read_text(path).map_err(to_inference_error)?);
    codebook.map_err(|error| InferenceError::Data(format!("{}: {error}", path.display())))
}
