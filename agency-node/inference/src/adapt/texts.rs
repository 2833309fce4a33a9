//! Reads an agency's tables in a tuned model's layout, as its training, validation and test texts.
//!
//! This module needs no trainer.

use std::path::Path;
use std::rc::Rc;

use tributary_data::{Assets, Dataset};
use tributary_job::account::RowAccount;
use tributary_job::spec::DataSpec;
use tributary_model_files::ModelFile;
use tributary_model_files::adapted::TextCounts;
use tributary_model_files::description::ModelDescription;

use super::Request;
use super::split::{self, MAX_TEST_WINDOWS, MAX_VALIDATION_WINDOWS, Side};
use crate::error::InferenceError;
use crate::held_out::HeldOut;
use crate::host::{Host, read_table};
use crate::learning::{load, local_spec};

/// The texts of an adaptation.
pub(super) struct Texts {
    pub training: Part,
    pub validation: Part,
    pub test: Part,
    /// Whether every stage of the shared model held the test texts out.
    pub is_test_held_out: bool,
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
    /// Reads `table`, and the tables that the options name. Without a test table, the test texts follow the `rule`.
    pub fn read(
        host: &dyn Host,
        (table, options): (&Path, &Request),
        (model, file): (&ModelDescription, &ModelFile),
        assets: &Assets,
        rule: Option<&HeldOut<'_>>,
    ) -> Result<Self, InferenceError> {
        let spec = rule.map_or_else(|| local_spec(&model.data), |rule| rule.data().clone());
        let mut row_account: Option<RowAccount> = None;
        let mut read = |path: &Path, spec: &DataSpec| {
            let dataset = read_table(host, path, (&model.model, spec), &file.metadata, |source| {
                load(path, source, spec, assets)
            })?;
            let account = dataset.row_account(spec, false);
            match &mut row_account {
                Some(total) => total.merge(&account),
                None => row_account = Some(account),
            }
            Ok::<_, InferenceError>(dataset)
        };
        let (dataset, held_out_rows) = match rule {
            Some(rule) => rule.select(read(table, &spec)?),
            None => (read(table, &spec)?, Vec::new()),
        };
        let dataset = Rc::new(dataset);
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
        let unseen = split::take_held_out(&mut groups, &held_out_rows, held_out.saturating_sub(1));
        let is_test_held_out = unseen.is_some();
        let mut take = |file: Option<&Path>, max_windows| {
            Ok::<_, InferenceError>(match file {
                Some(file) => {
                    let own = Rc::new(read(file, &local_spec(&model.data))?);
                    let groups = split::group_texts(&own, options.seed);
                    (own, groups)
                }
                None => (Rc::clone(&dataset), split::hold_out(&mut groups, found, max_windows)),
            })
        };
        let test = match unseen {
            Some(unseen) => (Rc::clone(&dataset), unseen),
            None => take(options.test.as_deref(), MAX_TEST_WINDOWS)?,
        };
        let validation = take(options.validation.as_deref(), MAX_VALIDATION_WINDOWS)?;
        let mut warnings = row_account.as_ref().map(RowAccount::warnings).unwrap_or_default();
        match rule {
            Some(rule) if is_test_held_out => warnings.extend_from_slice(&rule.warnings),
            Some(_) => warnings.push(super::describe_seen_texts(
                "the job's split leaves too few texts on one side",
            )),
            None => {}
        }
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
        Ok(Self { training, validation, test, is_test_held_out, row_account, warnings })
    }

    pub fn counts(&self) -> TextCounts {
        let [training, validation, test] =
            [&self.training, &self.validation, &self.test].map(|part| part.side.texts);
        TextCounts { training, validation, test }
    }
}
