//! Computes a released model's predictions, or its inputs, for the rows of a table.
//!
//! The code is the same as for evaluating a run, except that rows need no label and the limit on records per person
//! does not apply. A table is read, predicted and written in batches, so memory does not grow with its rows. This module
//! reads the model's file and runs no federation.

mod booster;
mod codes;
mod destination;
mod labelled;
mod network;
mod output;
mod outputs;
mod report;
mod request;
mod rows;
mod true_labels;
mod unusable;
mod warnings;

use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use tributary_data::TokenizerCache;
use tributary_job::account::RowAccount;
use tributary_job::spec::DataSpec;
use tributary_model_files::description::ModelDescription;
use tributary_training::alone::own;

use self::codes::Coder;
pub use self::codes::{CodeOptions, Threshold};
pub use self::destination::STANDARD_OUTPUT;
use self::destination::{Destination, Protection};
use self::output::Output;
use self::outputs::Outputs;
pub use self::report::Report;
pub use self::request::Request;
use self::rows::{Reader, id_columns};
use crate::classifier::{SharedModel, Table, label_warnings, read_model};
use crate::error::InferenceError;
use crate::host::{Host, Rows, card_warning, read_rows};
use crate::learning::input_spec;
use crate::source::Source;

/// Writes the predictions of the model in the file `path`, and reports on the table's rows.
///
/// # Errors
/// If the file is not a released model or is a language model, the table lacks one of the model's columns, or the
/// trainer is unavailable. The output is then unchanged.
pub fn run(
    host: &dyn Host,
    path: &Path,
    table: &Path,
    request: &Request,
) -> Result<Report, InferenceError> {
    request.check([table, path])?;
    let (model, file, adapted) = read_model(path)?;
    let (out, metadata) = (&request.out, &file.metadata);
    // An adapted classifier has the agency's own targets and classes.
    let labelled = adapted.as_ref().map_or(&model.data, |adapted| &adapted.data);
    if let Some(problem) = find_unsuitable(&model, (labelled, adapted.is_some()), request) {
        return Err(InferenceError::file(path, problem));
    }
    if request.labels {
        let written =
            read_rows(host, (table, Rows::All), (&model.model, labelled), metadata, |source| {
                let written = Destination::begin(out, Protection::Private)
                    .map_err(InferenceError::io(out))?;
                true_labels::write((table, source), labelled, (out, written.file()))
                    .map(|()| written)
            })?;
        return written.finish().map(|()| Report::default()).map_err(InferenceError::io(out));
    }
    let coder = Coder::new(&labelled.label, &request.codes)?;
    let exported = request.xgboost.as_ref().map(|_| booster::export(&model, path)).transpose()?;
    let (assets, spec) = (host.find_assets(&model)?, input_spec(&model));
    let shared =
        SharedModel { host, path, model: &model, file: &file, assets: &assets, empty_lists: &[] };
    let _tokenizers = TokenizerCache::enable();
    let (written, account, mut warnings) =
        read_rows(host, (table, Rows::All), (&model.model, &spec), metadata, |source| {
            let outputs =
                Outputs { shared, adapted: adapted.as_ref(), spec: &spec, request, trainer: None };
            let (written, account, mut warnings) = write_rows((table, source), outputs, &coder)?;
            warnings.extend(card_warning(source, metadata, Some(spec.label.column.as_str())));
            Ok((written, account, warnings))
        })?;
    if let Some((target, bytes)) = request.xgboost.as_ref().zip(exported) {
        std::fs::write(target, bytes).map_err(InferenceError::io(target))?;
    }
    written.finish().map_err(InferenceError::io(out))?;
    if !request.wants_predictions() {
        return Ok(Report { warnings, account: Some(account), ..Report::default() });
    }
    warnings.extend(label_warnings(&model, &file, adapted.as_ref()));
    let (job, label) = (model.job.clone(), Some(labelled.label.clone()));
    Ok(Report { warnings, account: Some(account), job, label, is_adapted: adapted.is_some() })
}

/// Returns why a model cannot answer the request. `labelled` has the targets that it predicts.
fn find_unsuitable(
    model: &ModelDescription,
    (labelled, is_adapted): (&DataSpec, bool),
    request: &Request,
) -> Option<String> {
    let problem = if is_adapted && request.xgboost.is_some() {
        "is an adapted classifier, which XGBoost cannot hold: omit --xgboost"
    } else if model.data.is_language_model() {
        "is a language model: it predicts no label"
    } else if request.labels && labelled.targets_are_features() {
        "predicts feature values, and has no label"
    } else if request.labels && labelled.label.has_targets() {
        "has several targets, and no single label"
    } else if request.codes.is_any() && labelled.label.targets().is_empty() {
        "is no classifier, so it chooses no code: omit --code, --top and --review-below"
    } else if !request.inputs && !model.personal.is_empty() && model.agency.is_none() {
        return Some(format!(
            "lacks the personalised parameters {}, which stay at each agency: use an agency's personalised model \
             (`tributary node model export`)",
            model.personal.join(", ")
        ));
    } else {
        return None;
    };
    Some(problem.to_owned())
}

/// Writes a row for each row of a table. Returns the output, which is not yet in place, with the account and the warnings.
fn write_rows(
    (path, source): (&Path, &dyn Source),
    mut outputs: Outputs<'_>,
    coder: &Coder,
) -> Result<(Destination, RowAccount, Vec<String>), InferenceError> {
    let Outputs {
        shared: SharedModel { assets, path: model_path, .. },
        spec,
        request,
        adapted,
        ..
    } = outputs;
    let explain = |error| source.explain(error);
    let wide_spec = adapted.filter(|_| !request.inputs).and_then(|_| own::widen(spec));
    // Two readings must get the same rows in the same order, which a database does not promise.
    let records = source.as_records().filter(|_| wide_spec.is_some());
    let snapshot = records.map(|records| records.snapshot()).transpose().map_err(explain)?;
    let source = snapshot.as_ref().map_or(source, |records| records as &dyn Source);
    let (ids, layout) = (id_columns(source, spec, request.id.as_deref()), outputs.layout());
    let size = outputs.batch_records(&layout);
    let mut table = source.open_for(spec).map_err(explain)?;
    let retained = (&ids[..], request.xgboost.is_some());
    let mut reader = Reader::new((path, source), &mut table, (spec, assets), retained);
    let wide_table = wide_spec.as_ref().map(|spec| source.open_for(spec));
    let mut wide_table = wide_table.transpose().map_err(explain)?;
    let mut wide_reader = (wide_table.as_mut().zip(wide_spec.as_ref()))
        .map(|(table, spec)| Reader::new((path, source), table, (spec, assets), (&[], false)));
    let out = &request.out;
    let protection = if adapted.is_some() {
        // The header names the agency's own classes, and the values come from its records without noise.
        Protection::LikeModel(
            model_path.metadata().map_or(tributary_files::PRIVATE, |model| model.mode()),
        )
    } else {
        Protection::Private
    };
    let destination = Destination::begin(out, protection).map_err(InferenceError::io(out))?;
    let output = Output::begin((out, destination.file()), reader.id_names(), coder, layout);
    let mut output = output.map_err(InferenceError::io(out))?;
    while let Some((data, rows)) = reader.next_batch(size)? {
        let wide = wide_reader.as_mut().map(|reader| reader.next_batch(size)).transpose()?;
        let table = data.map(|data| Table::new(path, data, wide.flatten().and_then(|wide| wide.0)));
        let table = table.transpose()?;
        let values = table.as_ref().map(|table| outputs.compute(table, &rows)).transpose()?;
        let data = table.as_ref().map(|table| &table.dataset);
        output.write(&rows, data, values.unwrap_or_default()).map_err(InferenceError::io(out))?;
    }
    let (account, mut warnings) = reader.finish(request)?;
    warnings.extend(output.finish().map_err(InferenceError::io(out))?);
    Ok((destination, account, warnings))
}
