//! Continuing training from another job's model (a warm start).
//!
//! The manifest names the predecessor job and the hash of its certified state. Every party receives and verifies that
//! job's manifest, certificate and state. The new job takes over the predecessor's resulting model parameters and its
//! feature normalisation; optimiser state, round count and evaluations start afresh, unless the new job completes the
//! predecessor's plan. This module does no I/O.

pub(crate) mod compared;
mod continuation;
mod simulated;
mod stages;

use std::collections::BTreeSet;

use serde_json::Value;
use tributary_secagg::{Digest, ResultQc};

use super::Job;
use crate::manifest::{JobHash, Manifest, Start};
use crate::model::state::{ModelState, Normalisation};
use crate::plan::PlanError;
use crate::spec::{DataSpec, JobSpec, LabelSpec, ModelSpec, TokenizerSpec};
use crate::version::Version;

/// A job cannot continue from its predecessor.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the job to continue from: {0}")]
pub struct StartError(pub String);

/// A verified predecessor job.
#[derive(Debug, Clone)]
pub struct Predecessor {
    job: Job,
    /// Hash of the state that a quorum has signed.
    state: Digest,
    /// The number of rounds for which the new job's manifest charges the predecessor.
    rounds: Option<u32>,
    /// The new job's manifest, if that job completes the predecessor's plan.
    continuation: Option<Box<Manifest>>,
}

/// The model that a job takes over from its predecessor.
#[derive(Debug, Clone, PartialEq)]
pub struct StartModel {
    /// The predecessor's resulting parameters: those of its best evaluation if it keeps them, and otherwise its latest.
    pub parameters: Vec<f32>,
    /// Standardisation of the numeric features.
    pub normalisation: Normalisation,
    /// The whole first state of a job that completes its predecessor's plan. `parameters` is then empty.
    pub state: Option<Box<ModelState>>,
    /// The parameters and the normalisation of the model in `[compared_with]`; empty without that section.
    pub compared: Vec<f32>,
}

/// Creates a reference to the job state that this certificate certifies, for the manifest `new`.
///
/// # Errors
/// If no quorum of the job's roster has signed the certificate.
pub fn start_from_certificate(
    job: &Job,
    certificate: &[u8],
    new: &Manifest,
) -> Result<Start, StartError> {
    let certificate = verify_certificate(job, certificate)?;
    let state_hash = certificate.state_hash.to_string();
    stages::with_stages_of(Start::new(job.hash().to_string(), state_hash), job, new)
}

impl Predecessor {
    /// Verifies the canonical manifest and state certificate of the predecessor of job `new`.
    ///
    /// # Errors
    /// If `manifest` is not that of the predecessor named in `new`, no quorum of the predecessor's roster has signed
    /// the state named in `new`, or the predecessor's model is incompatible with the new job.
    pub fn verify(new: &Manifest, manifest: &[u8], certificate: &[u8]) -> Result<Self, StartError> {
        let to_error = |e: &dyn std::fmt::Display| StartError(e.to_string());
        let start = new
            .start
            .as_ref()
            .ok_or_else(|| to_error(&"not specified in the new job's manifest"))?;
        if JobHash::from_canonical(manifest).to_string() != start.job {
            return Err(StartError(format!(
                "the supplied manifest does not belong to job {}",
                start.job
            )));
        }
        let text = std::str::from_utf8(manifest).map_err(|e| to_error(&e))?;
        let job = Job::from_canonical(text).map_err(|e| to_error(&e))?;
        check_continuation(job.manifest(), &new.spec)?;
        job.check_completed_by(&new.spec, new.version().map_err(PlanError::from)?)?;
        stages::check_stages(start, &job, new)?;
        let certificate = verify_certificate(&job, certificate)?;
        if certificate.state_hash.to_string() != start.state_hash {
            return Err(to_error(
                &"its certificate is for a state other than the one that the new job names",
            ));
        }
        let continuation = new.spec.continuation.map(|_| Box::new(new.clone()));
        Ok(Self { state: certificate.state_hash, job, rounds: new.spec.from_round, continuation })
    }

    /// Returns the predecessor job.
    #[must_use]
    pub fn job(&self) -> &Job {
        &self.job
    }

    /// Extracts the starting model from the predecessor's encoded state.
    ///
    /// # Errors
    /// If the state is not the certified one, or its values are invalid.
    pub fn model(&self, state: &[u8]) -> Result<StartModel, StartError> {
        let state = self.job.plan().read_state(state).map_err(|e| StartError(e.to_string()))?;
        if state.hash(&self.job.hash()) != self.state {
            return Err(StartError("the supplied state is not its certified state".to_owned()));
        }
        if self.rounds.is_some_and(|rounds| rounds != state.completed) {
            return Err(StartError(
                "the new job's manifest misstates its number of rounds".to_owned(),
            ));
        }
        let parameters = state.released_parameters().to_vec();
        if !parameters.iter().all(|value| value.is_finite()) {
            return Err(StartError("its model has values that are not finite".to_owned()));
        }
        if !state.normalisation.is_in_range() {
            let text = "its feature standardisation is out of range";
            return Err(StartError(text.to_owned()));
        }
        let normalisation = state.normalisation.clone();
        let Some(new) = &self.continuation else {
            return Ok(StartModel { parameters, normalisation, state: None, compared: Vec::new() });
        };
        let state = Some(Box::new(self.job.hand_over(state, new)?));
        Ok(StartModel { parameters: Vec::new(), normalisation, state, compared: Vec::new() })
    }
}

/// Checks that a new job can continue the job with this manifest. Both need the same model, inputs and choice of
/// personalised tensors, so that parameters keep their meaning. The new job must not evaluate on records that the old
/// one trained on, and a project's model must stay in its project. Agencies, rounds, learning rates and noise may
/// differ.
///
/// A job with `from_job` may hold out any records, because its model card says if an earlier stage may have trained on
/// them. If it tunes a language model, it may also read any texts with the same tokenizer.
///
/// # Errors
/// If the jobs are incompatible. The message names the sections that differ.
pub fn check_continuation(manifest: &Manifest, new: &JobSpec) -> Result<(), StartError> {
    let old = &manifest.spec;
    if let Some(project) = old.project.as_ref().filter(|_| old.project != new.project) {
        return Err(StartError(format!("its model may be used only in project {project}")));
    }
    let (previous, current) = (&old.data, &new.data);
    if previous.label.has_targets() && previous.label.outputs_hash() != current.label.outputs_hash()
    {
        return Err(StartError(LabelSpec::describe_other_outputs(&old.name)));
    }
    let is_tuning_stage = new.from_job.is_some() && old.model.tunes_language_model();
    let comparable = |model| comparable_model(model, is_tuning_stage);
    let sections = [
        ("model", comparable(&old.model) == comparable(&new.model)),
        ("data.label", previous.label == current.label),
        ("data.features", previous.features == current.features),
        ("data.dates", BTreeSet::from_iter(&previous.dates) == BTreeSet::from_iter(&current.dates)),
        if is_tuning_stage {
            ("data.text.tokenizer", have_same_tokenizer(previous, current))
        } else {
            ("data.text", previous.text == current.text)
        },
        // The new job uses the same feature bounds, so it must keep any warning that they were taken from the data.
        (
            "data.bounds_from",
            previous.bounds_from.warning().is_none() || previous.bounds_from == current.bounds_from,
        ),
        ("training.personal", old.training.personal == new.training.personal),
    ];
    let differing: Vec<&str> =
        sections.into_iter().filter(|(_, same)| !same).map(|(name, _)| name).collect();
    if differing.is_empty() {
        check_tree_capacity(old, new)?;
        return if new.from_job.is_some() { Ok(()) } else { check_holdout_subset(manifest, new) };
    }
    if let (["model"], Some(previous), Some(current)) =
        (differing.as_slice(), old.model.family().forest(), new.model.family().forest())
        && previous.method != current.method
    {
        return Err(StartError(format!(
            "the trees of job {} were grown by another method: set model.method = {}, or submit this job without \
             --from-job",
            old.name,
            serde_json::json!(previous.method)
        )));
    }
    Err(StartError(format!(
        "{} must be as in job {}, or its parameters would mean something else; copy that setting, or submit this job \
         without --from-job",
        differing.join(" and "),
        old.name
    )))
}

/// Whether two jobs give each token the same index. The stated size of a tokenizer file's vocabulary may differ.
#[must_use]
pub fn have_same_tokenizer(one: &DataSpec, other: &DataSpec) -> bool {
    use TokenizerSpec::File;
    match [one, other].map(|data| data.text.as_ref().map(|text| &text.tokenizer)) {
        [Some(File { sha256: one, .. }), Some(File { sha256: other, .. })] => one == other,
        [one, other] => one == other,
    }
}

/// Checks that the new model has capacity for the old job's trees plus those that the new job adds.
fn check_tree_capacity(old: &JobSpec, new: &JobSpec) -> Result<(), StartError> {
    let (Some(previous), Some(current)) =
        (old.model.family().forest(), new.model.family().forest())
    else {
        return Ok(());
    };
    let added = new.training.rounds.saturating_mul(current.trees_per_round);
    let needed = previous.trees.saturating_add(added);
    if current.trees >= needed || new.continuation.is_some() {
        return Ok(());
    }
    Err(StartError(format!(
        "the model of job {} has up to {} trees, and this job adds {added}: set model.trees to {needed}",
        old.name, previous.trees
    )))
}

/// Checks that the new job holds out only records that the old one held out. A smaller holdout is a subset of a larger
/// one if both are selected the same way: by key, by person or, from manifest version 2, by record content, which includes the
/// record's values in the `data.groups` columns.
fn check_holdout_subset(old: &Manifest, new: &JobSpec) -> Result<(), StartError> {
    let holdout_fraction =
        |spec: &JobSpec| spec.evaluation.map_or(0.0, |evaluation| evaluation.holdout);
    let (previous, current) = (&old.spec.data, &new.data);
    let mut both = new.agencies.iter().filter(|agency| old.spec.agencies.contains(agency));
    let has_same_labels =
        both.all(|agency| previous.unread_targets(agency) == current.unread_targets(agency));
    // From manifest version 2, the holdout is selected by record content, and duplicate records are numbered so that
    // they are held out independently.
    let by_content = Version::new(old.version).is_some_and(Version::numbers_equal_records)
        && (current.secret_split || previous.honours_text_marks() == current.honours_text_marks())
        && previous.skip_missing_targets == current.skip_missing_targets
        && has_same_labels;
    let has_identity = current.has_identifier();
    let same_selection = previous.person_column == current.person_column
        && previous.key_column == current.key_column
        && previous.secret_split == current.secret_split
        && previous.has_canonical_split() == current.has_canonical_split()
        && (has_identity || by_content);
    let same_groups = has_identity || previous.groups == current.groups;
    let old_holdout = if same_selection { holdout_fraction(&old.spec) } else { 0.0 };
    let max_holdout = if same_groups { old_holdout } else { 0.0 };
    if holdout_fraction(new) <= max_holdout {
        return Ok(());
    }
    let remedy = match (old_holdout > 0.0, same_groups) {
        _ if old.spec.evaluation.is_some() && previous.secret_split != current.secret_split => {
            "copy its data.secret_split".to_owned()
        }
        _ if old.spec.evaluation.is_some() && previous.key_column != current.key_column => {
            "use the same data.key_column, which every agency must have confirmed".to_owned()
        }
        _ if old.spec.evaluation.is_some()
            && previous.person_column == current.person_column
            && previous.has_canonical_split() != current.has_canonical_split() =>
        {
            "copy its data.canonical_split".to_owned()
        }
        (false, _)
            if old.spec.evaluation.is_some()
                && previous.skip_missing_targets != current.skip_missing_targets =>
        {
            format!("set data.skip_missing_targets = {}", previous.skip_missing_targets)
        }
        (false, _) if old.spec.evaluation.is_some() && !has_same_labels => {
            "leave out [evaluation], because an agency now offers other targets, on which the split depends".to_owned()
        }
        (true, true) => format!("set evaluation.holdout to {old_holdout} at most"),
        (true, false) => "copy its data.groups, or leave out [evaluation]".to_owned(),
        (false, _) => "leave out [evaluation]".to_owned(),
    };
    Err(StartError(format!(
        "job {} has trained its model on records that this job would hold out for evaluation; {remedy}, or submit this \
         job without --from-job",
        old.spec.name
    )))
}

/// Returns the model section without the settings that may differ between the two jobs.
fn comparable_model(model: &ModelSpec, is_tuning_stage: bool) -> Option<Value> {
    // The hashes of the files that training reads identify a base model, whatever else has been recorded about it.
    let mut model = model.clone();
    model.clear_companions();
    model.clear_stored_names();
    let mut section = serde_json::to_value(model).ok()?;
    for part in ["resolved", "origin"] {
        if let Some(part) = section.get_mut(part).and_then(Value::as_object_mut) {
            part.remove("licence");
        }
    }
    let fields = section.as_object_mut()?;
    // The jobs may differ in the microbatch size, the tree capacity, and the histogram bins of the statistics round.
    // The new job does not run that round.
    for field in ["microbatch", "trees", "histogram_bins"] {
        fields.remove(field);
    }
    if is_tuning_stage {
        // The hashes of its files identify the base model, which may be in another folder by now.
        fields.remove("base");
    }
    Some(section)
}

fn verify_certificate(job: &Job, bytes: &[u8]) -> Result<ResultQc, StartError> {
    ResultQc::decode_verified(bytes, job.roster()).map_err(|e| StartError(e.to_string()))
}

impl Job {
    /// Returns the job's first state: initialised from the seed, or the predecessor's model with a fresh optimiser
    /// state.
    ///
    /// # Errors
    /// If the manifest names a predecessor but no model is given, or vice versa, or if the model has the wrong shape.
    pub fn first_state(&self, start: Option<StartModel>) -> Result<ModelState, StartError> {
        let fresh = self.initial_state();
        let StartModel { parameters, normalisation, compared, .. } =
            match (start, &self.manifest().start) {
                (None, None) => return Ok(fresh),
                (Some(StartModel { state: Some(state), .. }), Some(_)) => return Ok(*state),
                (Some(model), Some(_)) => model,
                (None, Some(start)) => {
                    return Err(StartError(format!(
                        "the state of job {} is not available",
                        start.job
                    )));
                }
                (Some(_), None) => {
                    return Err(StartError("not specified in the new job's manifest".to_owned()));
                }
            };
        let is_forest = self.plan().forest_grower.is_some();
        if !is_forest && parameters.len() != fresh.parameters.len()
            || normalisation.mean.len() != fresh.normalisation.mean.len()
        {
            return Err(StartError("its model has a different shape".to_owned()));
        }
        if self.spec().compared_with.is_some() && compared.len() != self.plan().compared.size() {
            return Err(StartError("the compared model has a different shape".to_owned()));
        }
        let mut state = ModelState { normalisation, compared: compared.into(), ..fresh };
        match &self.plan().forest_grower {
            Some(grower) => {
                grower.continue_from(&parameters, &mut state.parameters).map_err(StartError)?;
            }
            None => state.parameters = parameters,
        }
        Ok(self.keep_start(state))
    }
}

#[cfg(test)]
mod tests;
