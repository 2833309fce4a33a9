//! Job files that name their base model but do not have its hashes and dimensions yet.
//!
//! Such a job has no plan, and pinning it would download the model. Its refusals are therefore forecast for a stand-in:
//! the same job with a small model.

use toml::{Table, Value};
use tributary_job::{JobSpec, Plan};

use crate::catalogue::Entry;
use crate::planning::forecast::{self, Allowance, Finding};

/// The model families that tune a language model.
pub(super) const TUNING: [&str; 2] = ["pretrained", "transformers"];

/// The model families that classify on a pretrained encoder.
pub(super) const CLASSIFIER: [&str; 2] = ["encoder", "transformers"];

/// The policy's settings that limit the model, about which the stand-in says nothing.
const MODEL_LIMITS: [&str; 3] = ["model_families", "max_parameters", "max_rounds"];

/// The stand-in's model and columns. Like a job with a base, it samples records, and has no statistics round unless the draft
/// has features beside its text.
const STAND_IN: &str = "model = { family = 'mlp', hidden = [2] }\n\
    data.label = { column = 'stand-in label', positive = '1', negative = '0' }\n\
    data.features = [{ kind = 'category', column = 'stand-in input', values = ['a', 'b'] }]\n";

/// Returns the `model.base` of a job file that has to be pinned before it is submitted.
pub fn unpinned_base(job_file: &str) -> Option<String> {
    let job: Table = job_file.parse().ok()?;
    let model = job.get("model")?;
    let base = model.get("base")?.as_str()?;
    let is_hash = base.len() == 64 && base.bytes().all(|byte| byte.is_ascii_hexdigit());
    (!is_hash && model.get("resolved").is_none()).then(|| base.to_owned())
}

/// Returns a job file with the draft's agencies, privacy settings, thresholds and evaluation.
pub(super) fn stand_in(draft: &str) -> Option<String> {
    let mut job: Table = draft.parse().ok()?;
    let mut kept = job.get("data").and_then(Value::as_table).cloned().unwrap_or_default();
    let has_text = kept.contains_key("text");
    kept.retain(|key, _| {
        key == "person_column" || (has_text && (key == "features" || key == "dates"))
    });
    job.remove("passes");
    job.extend(STAND_IN.parse::<Table>().ok()?);
    let data = job.get_mut("data").and_then(Value::as_table_mut)?;
    data.extend(kept);
    Some(job.to_string())
}

/// Returns the findings about a stand-in that hold for the draft too, and those about the draft's model family.
pub(super) fn findings(
    (spec, plan): (&JobSpec, &Plan),
    families: &[&str],
    entries: &[Entry],
    allowances: &[Allowance],
) -> Vec<Finding> {
    let mut found = forecast::findings(spec, plan, entries, allowances);
    found.retain(|finding| finding.limit.is_none_or(|limit| !MODEL_LIMITS.contains(&limit)));
    // The real job has other rounds, and so a slightly different cost at the same epsilon.
    found.iter_mut().for_each(|finding| finding.is_certain &= finding.epsilon_factor.is_none());
    let members = entries.iter().filter(|entry| {
        entry.report.dataset.as_str() == spec.dataset
            && spec.agencies.iter().any(|agency| agency == entry.agency())
    });
    for entry in members {
        let Some(allowed) = entry.limits().map(|limits| limits.model_families) else { continue };
        if !allowed.iter().any(|family| families.contains(&family.as_str())) {
            let text = format!(
                "the job needs the model family {}, and neither is allowed (model_families)",
                families.join(" or ")
            );
            let (agency, is_certain) = (entry.agency().to_owned(), !entry.report.away);
            found.push(Finding { agency, is_certain, ..Finding::certain(text) });
        }
    }
    found
}
