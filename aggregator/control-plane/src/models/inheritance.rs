//! The settings that a job takes from the job whose model it continues, so that the model's parameters keep their meaning.

use tributary_job::family::trees::Method;
use tributary_job::{JobSpec, WrittenJob};
use tributary_messages::{Diagnostic, note};

/// Makes a job read its encoder as `parent` did, if that job was pinned without the encoder's own pooling and prompts.
pub fn keep_pooling(job: &mut WrittenJob, parent: &JobSpec) -> Option<Diagnostic> {
    let parent = WrittenJob::from(parent.clone());
    let mut unpinned_parent = parent.clone();
    unpinned_parent.unpin_base_details();
    let is_changed =
        !job.model.tunes_language_model() && unpinned_parent == parent && job.unpin_base_details();
    is_changed.then(|| {
        note!(
            "older_defaults",
            "like the job that it continues, this job ignores the pooling, normalisation and prompts that its encoder was \
             published with"
        )
    })
}

/// Gives a job the settings of `parent`'s trees or head that its file omits.
pub fn keep_model_shape(job: &mut WrittenJob, parent: &JobSpec) -> Option<Diagnostic> {
    if !job.has_omissions() {
        return None;
    }
    let is_random = |job: &WrittenJob| {
        job.outline().model.family().forest().is_some_and(|trees| trees.method == Method::Random)
    };
    let was_random = is_random(job);
    job.inherit_defaults_from(parent);
    (is_random(job) && !was_random).then(|| {
        note!(
            "older_defaults",
            "like the job that it continues, this job grows trees with model.method = \"random\", which are usually less \
             accurate"
        )
    })
}
