//! Reads an agency's tables in a tuned model's layout, as its training, validation and test texts.
//!
//! This module needs no trainer.

use std::path::Path;
use std::rc::Rc;

use tributary_data::{Assets, DataError, Dataset};
use tributary_federation::error::SimulationError;
use tributary_federation::tables::user_tables::{NumberColumns, TableFormat, with_options};
use tributary_job::account::RowAccount;
use tributary_job::spec::DataSpec;
use tributary_model_files::adapted::TextCounts;

use super::Options;
use super::split::{self, MAX_TEST_WINDOWS, MAX_VALIDATION_WINDOWS, Side};
use crate::prediction::{format_of_run, read_in_any_format};

/// The texts of an adaptation.
pub(super) struct Texts {
    pub training: Part,
    pub validation: Part,
    pub test: Part,
    /// The account of all tables' rows.
    pub row_account: Option<RowAccount>,
    pub warnings: Vec<String>,
}

/// The texts for one purpose, and the table that they come from.
pub(super) struct Part {
    pub dataset: Rc<Dataset>,
    pub side: Side,
}

impl Texts {
    /// Reads the tables that the options name. `data` is the `[data]` section of the model in `model_folder`.
    pub fn read(
        options: &Options,
        model_folder: &Path,
        data: &DataSpec,
        assets: &Assets,
    ) -> Result<Self, SimulationError> {
        let to_option = |text: String| SimulationError::Settings(text.replacen("tables.", "--", 1));
        options.table_format.check().map_err(to_option)?;
        // A job limits the rows of a person only for privacy.
        let spec = DataSpec {
            max_records_per_person: None,
            row_account: true,
            secret_split: false,
            groups: Vec::new(),
            ..data.clone()
        };
        let mut row_account: Option<RowAccount> = None;
        let mut read = |path: &Path| {
            let formats =
                options.table_format.candidates_from_run(&format_of_run(model_folder, path));
            let dataset = read_in_any_format(&formats, |format| load(path, format, &spec, assets));
            let dataset = dataset.map_err(with_options)?;
            let account = dataset.row_account(&spec, false);
            match &mut row_account {
                Some(total) => total.merge(&account),
                None => row_account = Some(account),
            }
            Ok::<_, SimulationError>(Rc::new(dataset))
        };
        let dataset = read(&options.table)?;
        let mut groups = split::group_texts(&dataset, options.seed);
        let held_out =
            [&options.validation, &options.test].iter().filter(|file| file.is_none()).count();
        let (found, needed) = (groups.len(), split::count_needed_groups(held_out));
        if found < needed {
            let units = if spec.person_column.is_some() { "persons" } else { "distinct texts" };
            return Err(SimulationError::Data(format!(
                "{}: adaptation needs at least {needed} {units}, but found {found}: add texts, or use the shared model \
                 as it is",
                options.table.display()
            )));
        }
        let mut take = |file: Option<&Path>, max_windows| {
            Ok::<_, SimulationError>(match file {
                Some(file) => {
                    let own = read(file)?;
                    let groups = split::group_texts(&own, options.seed);
                    (own, groups)
                }
                None => (Rc::clone(&dataset), split::hold_out(&mut groups, found, max_windows)),
            })
        };
        let test = take(options.test.as_deref(), MAX_TEST_WINDOWS)?;
        let validation = take(options.validation.as_deref(), MAX_VALIDATION_WINDOWS)?;
        let mut warnings = row_account.as_ref().map(RowAccount::warnings).unwrap_or_default();
        let mut seen = split::contents(&groups);
        let mut separate = |name: &str, file: Option<&Path>, (dataset, mut groups): (_, Vec<_>)| {
            let repeated = split::count_repeated(&groups, &seen);
            if let Some(file) = file.filter(|_| repeated > 0) {
                warnings.push(format!(
                    "{repeated} of the {name} texts in {} also occur in texts that the models learn from, so their \
                     scores may be too good.",
                    file.display()
                ));
            } else if repeated > 0 {
                split::remove_repeated(&mut groups, &seen);
                warnings.push(format!(
                    "{repeated} of the {name} texts were left out, because the models learn from equal texts."
                ));
            }
            if groups.is_empty() {
                return Err(SimulationError::Data(format!(
                    "{}: every {name} text repeats a text that the models learn from: name other texts with --{name}",
                    options.table.display()
                )));
            }
            seen.extend(split::contents(&groups));
            Ok(Part { dataset, side: Side::from_groups(&groups) })
        };
        let validation = separate("validation", options.validation.as_deref(), validation)?;
        let test = separate("test", options.test.as_deref(), test)?;
        let training = Part { dataset, side: Side::from_groups(&groups) };
        Ok(Self { training, validation, test, row_account, warnings })
    }

    pub fn counts(&self) -> TextCounts {
        let [training, validation, test] =
            [&self.training, &self.validation, &self.test].map(|part| part.side.texts);
        TextCounts { training, validation, test }
    }
}

fn load(
    path: &Path,
    format: &TableFormat,
    spec: &DataSpec,
    assets: &Assets,
) -> Result<Dataset, SimulationError> {
    let file = format.detect_file_format(path, &NumberColumns::from_spec(spec))?;
    let dataset = file.open().and_then(|table| {
        let mut table = file.apply_mapping(table).with_person_column(spec.person_column.as_deref());
        Dataset::read_table(&mut table, spec, assets)
    });
    dataset.map_err(|error| match (file.explain_error(&error), error) {
        (SimulationError::Data(problem), DataError::MissingColumn { .. }) => SimulationError::Data(
            format!("{problem}. Name the columns as in the model's job: {}", list_columns(spec)),
        ),
        // JSON lines have no header, so other columns show only as a lack of rows.
        (SimulationError::Data(_), DataError::Empty) => SimulationError::Data(format!(
            "{} has no row with the columns of the model's job: {}",
            path.display(),
            list_columns(spec)
        )),
        (explained, _) => explained,
    })
}

/// Lists the columns that a model reads, each with its role.
fn list_columns(spec: &DataSpec) -> String {
    let mut columns = Vec::new();
    if let Some(text) = &spec.text {
        columns.extend(text.prompt_columns().map(|name| format!("{name:?} for the prompt")));
        let role = if text.conversation.is_some() { "messages" } else { "text to learn" };
        columns.push(format!("{:?} for the {role}", text.column));
    }
    columns.extend(spec.person_column.iter().map(|name| format!("{name:?} for the person")));
    columns.join(", ")
}
