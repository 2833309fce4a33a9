//! Reads an agency's tables in a tuned model's layout, as its training, validation and test texts.
//!
//! This module needs no trainer.

use std::path::Path;
use std::rc::Rc;

use tributary_data::{Assets, DataError, Dataset};
use tributary_job::account::RowAccount;
use tributary_job::spec::DataSpec;
use tributary_model_files::adapted::TextCounts;
use tributary_model_files::description::ModelDescription;

use super::Request;
use super::split::{self, MAX_TEST_WINDOWS, MAX_VALIDATION_WINDOWS, Side};
use crate::error::InferenceError;
use crate::host::{Host, read_table};
use crate::source::{Source, read_dataset};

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
    /// Reads `table`, and the tables that the options name.
    pub fn read(
        host: &dyn Host,
        (table, options): (&Path, &Request),
        model: &ModelDescription,
        assets: &Assets,
    ) -> Result<Self, InferenceError> {
        // A job limits the rows of a person only for privacy.
        let spec = DataSpec {
            max_records_per_person: None,
            row_account: true,
            secret_split: false,
            text_marks: model.data.text_marks.or(Some(true)),
            key_column: None,
            groups: Vec::new(),
            ..model.data.clone()
        };
        let mut row_account: Option<RowAccount> = None;
        let mut read = |path: &Path| {
            let dataset = read_table(host, path, (&model.model, &spec), |source| {
                load(path, source, &spec, assets)
            })?;
            let account = dataset.row_account(&spec, false);
            match &mut row_account {
                Some(total) => total.merge(&account),
                None => row_account = Some(account),
            }
            Ok::<_, InferenceError>(Rc::new(dataset))
        };
        let dataset = read(table)?;
        let mut groups = split::group_texts(&dataset, options.seed);
        let held_out =
            [&options.validation, &options.test].iter().filter(|file| file.is_none()).count();
        let (found, needed) = (groups.len(), split::count_needed_groups(held_out));
        if found < needed {
            let units = if spec.person_column.is_some() { "persons" } else { "distinct texts" };
            return Err(InferenceError::Data(format!(
                "{}: adaptation needs at least {needed} {units}, but found {found}: add texts, or use the shared model \
                 as it is",
                table.display()
            )));
        }
        let mut take = |file: Option<&Path>, max_windows| {
            Ok::<_, InferenceError>(match file {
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
                return Err(InferenceError::Data(format!(
                    "{}: every {name} text repeats a text that the models learn from: name other texts with --{name}",
                    table.display()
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
    source: &dyn Source,
    spec: &DataSpec,
    assets: &Assets,
) -> Result<Dataset, InferenceError> {
    let read =
        source.open_for(spec).and_then(|mut table| read_dataset(source, &mut table, spec, assets));
    let dataset =
        read.and_then(
            |(dataset, _)| if dataset.is_empty() { Err(DataError::Empty) } else { Ok(dataset) },
        );
    dataset.map_err(|error| match error {
        DataError::MissingColumn { .. } => match source.explain(error) {
            InferenceError::Data(problem) => InferenceError::Data(format!(
                "{problem}. Name the columns as in the model's job: {}",
                list_columns(spec)
            )),
            other => other,
        },
        // JSON lines have no header, so other columns show only as a lack of rows.
        DataError::Empty => InferenceError::Data(format!(
            "{} has no row with the columns of the model's job: {}",
            path.display(),
            list_columns(spec)
        )),
        other => source.explain(other),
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
