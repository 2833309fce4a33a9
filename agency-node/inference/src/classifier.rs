//! A shared model as the input of an agency's own regression: reads tables for both, and applies an adapted classifier.

use std::path::Path;

use tributary_data::dataset::RowNumbers;
use tributary_data::{Assets, Dataset};
use tributary_job::RowChecks;
use tributary_job::spec::{DataSpec, LabelValues, printable};
use tributary_model_files::adapted_classifier::{self, Regression};
use tributary_model_files::description::{KEY_FEW_LABELS, KEY_MISSING_TARGETS, ModelDescription};
use tributary_model_files::export::{ExportError, ModelFile};
use tributary_training::Trainer;
use tributary_training::alone::own::{self, Mismatch, OwnModel, Records};
use tributary_training::local::Source;

use crate::error::InferenceError;
use crate::host::{Host, card_warning, read_table};
use crate::learning::{load, load_numbered};
use crate::source::WithEmptyLists;

/// The model of a file, with what is needed to apply it.
#[derive(Clone, Copy)]
pub(crate) struct SharedModel<'a> {
    pub host: &'a dyn Host,
    pub path: &'a Path,
    pub model: &'a ModelDescription,
    pub file: &'a ModelFile,
    pub assets: &'a Assets,
    /// The targets whose empty cells mean that no code applies.
    pub empty_lists: &'a [String],
}

/// An agency's regression on top of a shared model.
pub(crate) struct Adapted {
    /// The shared model's inputs, with the agency's targets and classes.
    pub data: DataSpec,
    /// The number of records that it has learned from.
    pub records: usize,
    pub regression: OwnModel,
}

/// A table as the shared model reads it, and as an agency's regression does. Both have the same rows.
pub(crate) struct Table {
    pub dataset: Dataset,
    /// The table with the [wider](own::widen) inputs of the regression, if they differ.
    pub wide: Option<Dataset>,
}

/// Reads a model file. For an adapted classifier, it returns the shared model and the regression.
pub(crate) fn read_model(
    path: &Path,
) -> Result<(ModelDescription, ModelFile, Option<Adapted>), InferenceError> {
    let (model, file, regression) =
        adapted_classifier::read(path).map_err(|error| match error {
            ExportError::Io { path, source } => InferenceError::Io { path, source },
            other => InferenceError::file(path, other),
        })?;
    let restore = |Regression { data, records, tensors }| {
        let regression = OwnModel::from_tensors(&regression_spec(&data), &model.data, tensors);
        let regression = regression.ok_or_else(|| InferenceError::file(path, Mismatch))?;
        Ok::<_, InferenceError>(Adapted { data, records, regression })
    };
    let adapted = regression.map(restore).transpose()?;
    Ok((model, file, adapted))
}

/// Returns the warnings about the targets that a model has not learned, or may not have.
pub(crate) fn label_warnings(
    model: &ModelDescription,
    file: &ModelFile,
    adapted: Option<&Adapted>,
) -> Vec<String> {
    let keys = [KEY_FEW_LABELS, KEY_MISSING_TARGETS].into_iter();
    let stored = keys.filter_map(|key| file.metadata.get(key)).map(|text| printable(text));
    let stored = stored.map(|text| match adapted {
        Some(_) => format!("About the shared model that was adapted: {text}"),
        None => text,
    });
    let data = adapted.map_or(&model.data, |adapted| &adapted.data);
    data.unoffered_warning().into_iter().chain(stored).collect()
}

/// Returns the specification of [`Table::for_regression`].
pub(crate) fn regression_spec(data: &DataSpec) -> DataSpec {
    own::widen(data).unwrap_or_else(|| data.clone())
}

/// Returns a warning if a single yes-or-no label has other values. The row account reports those of several targets.
fn describe_third_answers(spec: &DataSpec, dataset: &Dataset) -> Option<String> {
    let LabelValues::Binary { positive, negative: Some(negative) } = &spec.label.values else {
        return None;
    };
    let count = (0..dataset.len() as u32).filter(|row| dataset.label(*row) > 1.0).count();
    (count > 0).then(|| {
        format!(
            "{count} values of {} are neither {positive:?} nor {negative:?}, and neither the shared model nor an adapted one learns from them. Recode them as one \
             of the two.",
            spec.label.column
        )
    })
}

impl Table {
    /// Joins the two readings of the table at `path`.
    pub fn new(
        path: &Path,
        dataset: Dataset,
        wide: Option<Dataset>,
    ) -> Result<Self, InferenceError> {
        if wide.as_ref().is_some_and(|wide| wide.len() != dataset.len()) {
            return Err(InferenceError::file(path, "has changed while it was read: try again"));
        }
        Ok(Self { dataset, wide })
    }

    /// Returns the reading that tells different texts apart best.
    pub fn widest(&self) -> &Dataset {
        self.wide.as_ref().unwrap_or(&self.dataset)
    }

    /// Returns some rows as an agency's regression reads them.
    pub fn for_regression<'a>(&'a self, rows: &'a [u32]) -> Source<'a> {
        Source { dataset: self.widest(), rows }
    }

    pub fn all_rows(&self) -> Vec<u32> {
        (0..self.dataset.len() as u32).collect()
    }
}

impl SharedModel<'_> {
    /// Reads a table with its labels, and adds the warnings about it.
    pub fn read(
        &self,
        path: &Path,
        spec: &DataSpec,
        warnings: &mut Vec<String>,
    ) -> Result<Table, InferenceError> {
        self.read_numbered(path, spec, warnings).map(|(table, _)| table)
    }

    /// As [`Self::read`], and also returns where the records are in the table.
    pub fn read_numbered(
        &self,
        path: &Path,
        spec: &DataSpec,
        warnings: &mut Vec<String>,
    ) -> Result<(Table, RowNumbers), InferenceError> {
        let Self { host, model, file, assets, empty_lists, .. } = *self;
        let wide_spec = own::widen(spec).filter(|_| own::serves_as_alone(spec));
        let ((dataset, numbers), wide, of_cards) =
            read_table(host, path, (&model.model, spec), &file.metadata, |source| {
                let source = &WithEmptyLists(source, empty_lists);
                let read = |spec: &DataSpec| load(path, source, spec, assets);
                let dataset = load_numbered(path, source, spec, assets)?;
                let wide = wide_spec.as_ref().map(read).transpose()?;
                Ok((dataset, wide, card_warning(source, &file.metadata, None)))
            })?;
        let mut found = RowChecks(spec).account_warnings(&dataset.row_account(spec, false));
        found.extend(describe_third_answers(spec, &dataset));
        let name_table = |warning: &String| format!("{}: {warning}", path.display());
        warnings.extend(found.iter().chain(&of_cards).map(name_table));
        Ok((Table::new(path, dataset, wide)?, numbers))
    }

    /// Returns the model's [scores](own::shared_scores) for some rows.
    pub fn scores(
        &self,
        trainer: &mut dyn Trainer,
        (table, rows): (&Table, &[u32]),
    ) -> Result<Vec<f32>, InferenceError> {
        let released = (&self.file.parameters[..], &self.model.normalisation);
        let source = Source { dataset: &table.dataset, rows };
        let scores = own::shared_scores(trainer, released, &self.model.data, source)?;
        if scores.iter().all(|score| score.is_finite()) {
            return Ok(scores);
        }
        let problem = "has outputs that are not finite: if its job diverged, repeat that job with a lower learning rate";
        Err(InferenceError::file(self.path, problem))
    }

    /// Returns what an adapted model reads of some rows.
    pub fn records(
        &self,
        trainer: &mut dyn Trainer,
        adapted: &Adapted,
        (table, rows): (&Table, &[u32]),
    ) -> Result<Records, InferenceError> {
        let (mut records, spec) = (Records::default(), regression_spec(&adapted.data));
        let uses_encoder = adapted.regression.uses_encoder(&spec);
        records.append((&mut *trainer, uses_encoder), &spec, table.for_regression(rows))?;
        records.shared = self.scores(trainer, (table, rows))?;
        Ok(records)
    }
}
