//! `tributary new --base FOLDER`: drafts the next stage of a trained model.
//!
//! The table is read by the rules in the model's file. Nothing is proposed for a model with fixed inputs.

use std::path::Path;

use tributary_drafting::{Ask, JobOptions, Target, describe_earlier_model};
use tributary_federation::conditions::base_release::BaseRelease;
use tributary_federation::error::SimulationError;
use tributary_federation::tables::user_tables::{NumberColumns, TableFormat, read_in_any_format};
use tributary_profile::training::TrainingProposal;

use crate::source::Source;
use crate::{DraftContents, Options, labels, tuning, with_source};

/// Opens the base, if it is the model of an earlier job. An evaluation decides for itself how that model reads a table.
pub(super) fn open_base(options: &Options) -> Result<Option<BaseRelease>, SimulationError> {
    let Some(base) = options.draft.base.as_ref().filter(|_| !options.is_evaluation) else {
        return Ok(None);
    };
    BaseRelease::open(Path::new(base))
        .map_err(|problem| SimulationError::Settings(format!("model.base: {problem}")))
}

/// Drafts the job.
///
/// # Errors
/// If the model cannot be a base, the table lacks its columns, or an option contradicts it.
pub(super) fn draft(
    options: &Options,
    job: &JobOptions,
    base: &BaseRelease,
    ask: Ask<'_>,
) -> Result<DraftContents, SimulationError> {
    let (model, data) = (&base.description.model, &base.description.data);
    let earlier = describe_earlier_model(model, data).map_err(SimulationError::Settings)?;
    let job = JobOptions { earlier: Some(earlier), ..job.clone() };
    let inherited =
        TableFormat::from_model_folder(&base.folder, &options.table)?.with_picture_of(model);
    read_in_any_format(&options.tables.candidates_from_run(&inherited), |format| {
        let options = Options { tables: format.clone(), ..options.clone() };
        with_source(&options, &job, &NumberColumns::from_spec(data), |source| {
            if model.tunes_language_model() {
                tuning::draft(&source)
            } else {
                draft_with_inputs_of(base, &source, &mut *ask)
            }
        })
    })
}

fn draft_with_inputs_of(
    base: &BaseRelease,
    source: &Source<'_>,
    ask: Ask<'_>,
) -> Result<DraftContents, SimulationError> {
    let mut proposal =
        TrainingProposal { codebook: source.card.clone(), ..TrainingProposal::default() };
    for name in &source.names {
        proposal.codebook.columns.entry(name.clone()).or_default();
    }
    let job = source.draft(&mut proposal, &source.count_sites()?, ask)?;
    let mut contents = DraftContents::new(source, &job)?;
    let label = &base.description.data.label;
    if let Some(target) = Target::from_label(label, base.description.model.family().intervals()) {
        let skipped = labels::find_unusable_rows(source, &label.column, &target, &proposal.hints)?;
        contents.tables = contents.tables.with_row_filter(&skipped.conditions);
        contents.skips_unlisted_labels = skipped.has_unlisted_labels;
        contents.decisions.extend(skipped.decisions);
    }
    Ok(contents)
}
