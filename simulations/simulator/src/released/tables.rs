//! Opens a table for a released model, through an agency's mapping or in a detected format. That format defaults to the
//! one of the tables on which a simulation trained the model.

use std::path::{Path, PathBuf};

use tributary_data::DataError;
use tributary_data::card_file::find_card;
use tributary_data::mapping::{CardRules, MappedTable};
use tributary_data::records::{self, Records};
use tributary_data::source::Description;
use tributary_federation::error::{SimulationError, read_text};
use tributary_federation::tables::user_tables::{
    NumberColumns, TableFile, TableFormat, with_options,
};
use tributary_inference::{InferenceError, ReadSource, Source, records_with_detected_format};
use tributary_job::catalogue::Codebook;
use tributary_job::spec::{DataSpec, ModelSpec};
use tributary_results::summary::{self, Summary};

use super::errors::{to_inference_error, to_simulation_error};

/// How a table is read.
#[derive(Debug, Clone, clap::Args)]
pub struct TableOptions {
    /// An agency's mapping, which translates the table's names, codes and units into those of the model. The table is
    /// then read as a node reads it for a job, and each prediction has the line number of its row.
    #[arg(long, value_name = "FILE")]
    pub mapping: Option<PathBuf>,
    /// The dataset's card, whose codes and missing-value markers apply with the mapping. `tributary node dataset card
    /// NAME --show` prints it [default: the card beside the table].
    #[arg(long, value_name = "FILE", requires = "mapping")]
    pub card: Option<PathBuf>,
    /// Format settings that cannot be detected from the table.
    #[command(flatten)]
    pub format: TableFormat,
}

/// The rows that a command reads from a table without a mapping.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Rows {
    /// Also empty rows, totals and notes, so that the output is aligned with the table.
    All,
    /// The rows that training reads.
    Records,
}

impl TableOptions {
    pub(super) fn check(&self) -> Result<(), SimulationError> {
        if self.mapping.is_some() && self.format != TableFormat::default() {
            return Err(SimulationError::settings(
                "--mapping cannot be combined with other format options: state the format in the mapping",
            ));
        }
        // The errors name scenario settings, such as `tables.decimal`. Report the matching option instead.
        let to_option = |text: String| SimulationError::Settings(text.replacen("tables.", "--", 1));
        self.format.check().map_err(to_option)
    }

    /// Returns a warning if the table at `path` is read through a mapping, but without the card that a node applies.
    pub(super) fn card_warning(&self, path: &Path) -> Option<String> {
        let lacks_card =
            self.mapping.is_some() && self.card.is_none() && matches!(find_card(path), Ok(None));
        lacks_card.then(|| {
            "no card was applied: if the dataset's card has codes or missing-value markers, these predictions differ \
             from the node's. Save the output of `tributary node dataset card NAME --show`, and name that file in --card"
                .to_owned()
        })
    }

    /// Passes the table at `path` to `read`, for the model in `model_folder`.
    pub(super) fn read(
        &self,
        (path, rows): (&Path, Rows),
        model_folder: &Path,
        (model, spec): (&ModelSpec, &DataSpec),
        read: &mut ReadSource<'_>,
    ) -> Result<(), InferenceError> {
        if let Some(mapping) = &self.mapping {
            return read(&mapped_records(path, mapping, self.card.as_deref())?);
        }
        let of_run = format_of_run(model_folder, path).with_picture_of(model);
        let numbers = NumberColumns::from_spec(spec);
        let found = read_in_any_format(&self.format.candidates_from_run(&of_run), |format| {
            let file = match rows {
                Rows::All => {
                    let format = format.clone().tolerating_non_records();
                    format.detect_file_format(path, &numbers)?.with_blank_rows()
                }
                Rows::Records => format.detect_file_format(path, &numbers)?,
            };
            read(&DetectedFile(file)).map_err(to_simulation_error)
        });
        found.map_err(|error| to_inference_error(with_options(error)))
    }
}

/// Returns the format of the input tables of the run in `folder`. If `table` is below `folder/data`, the run itself
/// wrote that table, so the default format is returned instead.
#[must_use]
pub fn format_of_run(folder: &Path, table: &Path) -> TableFormat {
    let canonical = |path: &Path| path.canonicalize().ok();
    let canonical_paths = canonical(table).zip(canonical(&folder.join("data")));
    let is_written_by_run = canonical_paths.is_some_and(|(table, data)| table.starts_with(data));
    let run = Summary::read(&folder.join(summary::FILE)).ok().filter(|_| !is_written_by_run);
    run.and_then(|run| run.tables).unwrap_or_default()
}

/// Reads a table in the first of three candidate formats that gives no error.
///
/// # Errors
/// If `read` fails for every format.
pub fn read_in_any_format<T>(
    [first, others @ ..]: &[TableFormat; 3],
    mut read: impl FnMut(&TableFormat) -> Result<T, SimulationError>,
) -> Result<T, SimulationError> {
    let mut found = read(first);
    for format in others.iter().filter(|format| *format != first) {
        let Err(SimulationError::Data(problem)) = &found else { break };
        // If the error asks for a format setting, which the next format may supply, use the next format's result even
        // if it is an error too.
        let asks_for_setting =
            ["[tables]", "tables.columns"].iter().any(|part| problem.contains(part));
        let next = read(format);
        if asks_for_setting || next.is_ok() {
            found = next;
        }
    }
    found
}

/// A file whose format has been detected.
struct DetectedFile(TableFile);

impl Source for DetectedFile {
    fn open_for(&self, spec: &DataSpec) -> Result<MappedTable<'_>, DataError> {
        Ok(self.0.apply_mapping(self.0.open()?).with_person_column(spec.person_column.as_deref()))
    }

    fn explain(&self, error: DataError) -> InferenceError {
        to_inference_error(self.0.explain_error(&error))
    }
}

/// Returns a table's records under the mapping in the file `mapping`, and under `card` or else the card beside the
/// table.
fn mapped_records(
    path: &Path,
    mapping: &Path,
    card: Option<&Path>,
) -> Result<Records, InferenceError> {
    let mapping = read_text(mapping).map_err(to_inference_error)?;
    let mut kind = records::Source::File;
    if path.is_dir() {
        let stated = Records::new(path.to_owned(), kind, Some(&mapping))
            .map_err(InferenceError::Settings)?;
        let found = Description::new(path, stated.mapping().part().pattern.as_ref());
        kind = records::Source::Format(found.map_err(|error| stated.explain(error))?.format);
    }
    let codebook = if let Some(card) = card {
        let codebook = Codebook::from_toml(&read_text(card).map_err(to_inference_error)?);
        Some(
            codebook
                .map_err(|error| InferenceError::Data(format!("{}: {error}", card.display())))?,
        )
    } else {
        let found = find_card(path).map_err(|error| InferenceError::Data(error.to_string()))?;
        found.map(|card| card.codebook)
    };
    let rules = codebook.as_ref().map(CardRules::new).unwrap_or_default();
    records_with_detected_format(path, &kind, (&mapping, &rules))
}
