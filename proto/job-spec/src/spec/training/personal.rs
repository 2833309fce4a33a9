//! Validates `training.personal`, the tensors that stay at the agencies, against the model and the other sections.

use crate::family::layout::personal::{Personal, matches_entry};
use crate::family::layout::{MAX_PARAMETERS, ParameterLayout};
use crate::spec::JobSpec;
use crate::spec::evaluation::Keep;
use crate::validation::{SpecError, require};

/// Maximum number of entries in `training.personal`.
const MAX_ENTRIES: usize = 64;

/// Maximum number of tensor names listed in an error.
const MAX_NAMES_SHOWN: usize = 16;

/// Validates `training.personal` against the model and the other settings.
pub(crate) fn check(spec: &JobSpec) -> Result<(), SpecError> {
    const FIELD: &str = "training.personal";
    let (local, entries) = (spec.training.local, &spec.training.personal);
    if entries.is_empty() {
        return Ok(());
    }
    let problem = format!("may have at most {MAX_ENTRIES} entries; `*` stands for any characters");
    require(entries.len() <= MAX_ENTRIES, FIELD, problem)?;
    let problem = "personalised layers require local training: add [training.local], in mode \"none\" or \"silo\", or \
        remove training.personal";
    require(local.is_some(), FIELD, problem)?;
    let problem = "needs a mean over agencies for the whole model, which personalised layers do not have: remove \
     either scaffold or training.personal";
    require(local.is_none_or(|local| !local.scaffold), "training.local.scaffold", problem)?;
    let problem = "must select the last state if training.personal is set: agencies keep only their latest \
        personalised tensors, which do not match an earlier state";
    let keep = spec.evaluation.and_then(|evaluation| evaluation.keep);
    require(keep != Some(Keep::Best), "evaluation.keep", problem)?;
    let (inputs, outputs) = (spec.data.feature_width(), spec.data.output_width());
    // Planning rejects an oversized model later, so do not build such a model's parameter layout here.
    if spec.model.parameters(inputs, outputs).is_none_or(|total| total > MAX_PARAMETERS) {
        return Ok(());
    }
    let full = ParameterLayout::from_model(&spec.model, inputs, outputs);
    let names: Vec<&str> = full.tensors().iter().map(|tensor| tensor.name.as_str()).collect();
    if let Some(entry) =
        entries.iter().find(|entry| !names.iter().any(|name| matches_entry(entry, name)))
    {
        let more = if names.len() > MAX_NAMES_SHOWN { ", ..." } else { "" };
        let shown = names[..names.len().min(MAX_NAMES_SHOWN)].join(", ");
        let problem = format!("{entry:?} is not a tensor of this model; it has {shown}{more}");
        return Err(SpecError::new(FIELD, problem));
    }
    let has_shared =
        Personal::new(&full, entries).is_some_and(|personal| personal.shared().total() > 0);
    let problem =
        "selects every tensor: nothing would be shared, and every agency would train alone";
    require(has_shared, FIELD, problem)
}
