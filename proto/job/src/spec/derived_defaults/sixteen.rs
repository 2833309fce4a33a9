//! The defaults that need manifest version 16. Like those of version 14, reading a job file never sets them.

use super::{JobSpec, WrittenJob};
use crate::data::TokenizerSpec;
use crate::family::TextFeatures;
use crate::spec::AdaptiveClip;

impl WrittenJob {
    /// Whether the job may get settings that need manifest version 16.
    #[must_use]
    pub fn allows_version_16(&self) -> bool {
        !self.version_limit().predates_release_0_7()
    }

    /// Removes the traits of a pinned chat format that need manifest version 16 and that the job can do without. Returns what
    /// the job loses, as clauses.
    pub fn unpin_chat_traits(&mut self) -> Vec<&'static str> {
        let format = self.data.text.as_mut().and_then(|text| text.conversation.as_mut());
        let Some(format) = format else { return Vec::new() };
        let system = format
            .system_in_last_question
            .take()
            .map(|_| "conversations with a system message are left out");
        let prompt = std::mem::take(&mut format.replaces_generation_prompt).then_some(
            "a merged model keeps a chat template that prompts it otherwise than it was trained",
        );
        system.into_iter().chain(prompt).collect()
    }
}

/// Returns the resolved value of `data.text_marks`. An evaluation gets no default, because
/// it reads texts as its models did.
pub(in crate::spec) fn text_marks(job: &JobSpec, written: &WrittenJob) -> Option<bool> {
    // A split without a secret depends on the tokens, which must then stay those of the earlier job.
    let keeps_tokens = written.inherits_split() && job.splits_records() && !job.data.secret_split;
    let is_new_training = !job.only_evaluates() && job.continuation.is_none();
    let is_open = written.gets_defaults_of_version_14() && written.allows_version_16();
    let is_default = is_open && is_new_training && !keeps_tokens && job.data.may_have_text_marks();
    job.data.text_marks.or(is_default.then_some(true))
}

/// Returns the default of `model.text_features`. In edition 1, a job that states `model.embedding_norm` has already described
/// its head's input.
pub(in crate::spec) fn default_text_features(
    job: &JobSpec,
    written: &WrittenJob,
) -> Option<TextFeatures> {
    let has_words = matches!(job.data.text.as_ref()?.tokenizer, TokenizerSpec::File { .. });
    let is_open = written.chooses_head_input()
        && (written.is_independent() || written.model.embedding_norm().is_none());
    let is_new_head = job.model.state_shape().is_some() && !job.only_evaluates();
    (has_words && is_open && is_new_head && written.allows_version_16()).then(TextFeatures::default)
}

/// Returns the default of `privacy.adaptive_clip` without noise. A custom network's gradients can have any scale, whereas
/// the other families standardise their inputs and labels.
pub(in crate::spec) fn default_widening(
    job: &JobSpec,
    written: &WrittenJob,
) -> Option<AdaptiveClip> {
    super::networks::whole_network(job)?;
    let is_open = written.is_independent()
        && written.stated.clip_norm.is_none()
        && written.allows_version_16();
    let sums_gradients = job.training.local.is_none() && !job.only_evaluates();
    (is_open && sums_gradients && !job.privacy.mode.is_private()).then(AdaptiveClip::widening)
}

/// Sets the omitted settings on which the steps and the noise depend.
pub(super) fn fill(job: &mut JobSpec, written: &WrittenJob) {
    let features = default_text_features(job, written);
    if let Some(own) = job.model.text_features_mut() {
        *own = own.or(features);
    }
    job.data.refreshable |= written.allows_version_16() && job.has_two_parts();
    job.privacy.adaptive_clip = job.privacy.adaptive_clip.or(default_widening(job, written));
}

/// Sets the omitted settings that depend on the final rounds.
pub(super) fn fill_dependent(job: &mut JobSpec, written: &WrittenJob) {
    if !written.allows_version_16() {
        return;
    }
    job.fill_recount();
    // Without noise, earlier versions count unusable files as malformed rows.
    let is_private_training = job.privacy.mode.is_private() && !job.only_evaluates();
    if is_private_training && job.counts_rows() && job.data.may_read_files() {
        job.training.count_unusable_files.get_or_insert(true);
    }
}
