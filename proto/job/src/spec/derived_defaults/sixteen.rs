//! The defaults that need manifest version 16. Like those of version 14, reading a job file never sets them.

use super::JobSpec;
use crate::data::TokenizerSpec;
use crate::family::TextFeatures;
use crate::spec::AdaptiveClip;

impl JobSpec {
    /// Whether the job may get settings that need manifest version 16.
    #[must_use]
    pub fn allows_version_16(&self) -> bool {
        !self.version_limit().predates_release_0_7()
    }

    /// Returns the value that `data.text_marks` has after [`Self::resolve_defaults`]. An evaluation gets no default, because
    /// it reads texts as its models did.
    pub(in crate::spec) fn resolved_text_marks(&self) -> Option<bool> {
        // A split without a secret depends on the tokens, which must then stay those of the earlier job.
        let keeps_tokens =
            self.inherits_split() && self.splits_records() && !self.data.secret_split;
        let is_new_training = !self.only_evaluates() && self.continuation.is_none();
        let is_open = self.gets_defaults_of_version_14() && self.allows_version_16();
        let is_default =
            is_open && is_new_training && !keeps_tokens && self.data.may_have_text_marks();
        self.data.text_marks.or(is_default.then_some(true))
    }

    /// Returns the default of `model.text_features`. In edition 1, a job that states `model.embedding_norm` has already described
    /// its head's input.
    pub(in crate::spec) fn default_text_features(&self) -> Option<TextFeatures> {
        let has_words = matches!(self.data.text.as_ref()?.tokenizer, TokenizerSpec::File { .. });
        let is_open = self.chooses_head_input()
            && (self.open.is_independent || self.model.embedding_norm().is_none());
        let is_new_head = self.model.state_shape().is_some() && !self.only_evaluates();
        (has_words && is_open && is_new_head && self.allows_version_16())
            .then(TextFeatures::default)
    }

    /// Returns the default of `privacy.adaptive_clip` without noise. A custom network's gradients can have any scale, whereas
    /// the other families standardise their inputs and labels.
    pub(in crate::spec) fn default_widening(&self) -> Option<AdaptiveClip> {
        super::networks::whole_network(self)?;
        let is_open = self.open.is_independent && self.open.clip_norm && self.allows_version_16();
        let sums_gradients = self.training.local.is_none() && !self.only_evaluates();
        (is_open && sums_gradients && !self.privacy.mode.is_private()).then(AdaptiveClip::widening)
    }

    /// Sets `model.text_features`, unless the job states it or cannot have it.
    pub(super) fn fill_text_features(&mut self, features: Option<TextFeatures>) {
        if let Some(own) = self.model.text_features_mut() {
            *own = own.or(features);
        }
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

/// Lets a private training job count unusable files. Without noise, earlier versions count them as malformed rows.
pub(super) fn count_unusable_files(job: &mut JobSpec) {
    let is_private_training = job.privacy.mode.is_private() && !job.only_evaluates();
    if job.allows_version_16()
        && is_private_training
        && job.counts_rows()
        && job.data.may_read_files()
    {
        job.training.count_unusable_files.get_or_insert(true);
    }
}

/// Lets the tables of a private job with training and held-out records change.
pub(super) fn allow_refreshes(job: &mut JobSpec) {
    job.data.refreshable |= job.allows_version_16() && job.has_two_parts();
}
