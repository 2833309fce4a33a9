//! The defaults that need manifest version 15. Like those of version 14, reading a job file never sets them.

use tributary_dp::Unit;

use super::{JobSpec, networks};
use crate::data::MAX_DOCUMENTS_PER_NODE;
use crate::data::text_length::windows_per_unit;
use crate::spec::training::Weighting;
use crate::spec::{DataSpec, PLACEHOLDER_RECORDS};

/// The windows that one pass over a small corpus may use if its texts have no public length. The limit on a text's windows
/// then follows from their number. A few documents each need many windows to outweigh the noise. Thousands of texts get one
/// window each, which needs the least padding.
const WINDOWS_PER_PASS: u64 = 4096;

impl JobSpec {
    /// Removes what pinning has added for manifest version 15, so that older software can run the job. Returns what the
    /// job loses, as the predicate of a sentence about it, unless it loses nothing of consequence.
    pub fn unpin_version_15(&mut self) -> Option<&'static str> {
        let was_normalised = self.model.normalises_embeddings()
            && self.with_resolved_defaults(&[PLACEHOLDER_RECORDS]).model.embedding_norm().is_none();
        let had_prefix = self.data.text.as_ref().is_some_and(|text| text.has_prefix());
        let loss = if was_normalised || had_prefix || !self.model.pooling().is_mean() {
            Some(
                "ignores the pooling, normalisation and prompts that its encoder was published with",
            )
        } else if self.data.omits_first_separator() && self.only_evaluates() {
            Some("begins each text with the end token, which changes the scores")
        } else if self.data.omits_first_separator() {
            Some(
                "trains a model whose prompts must begin with the end token in transformers and PEFT, and does not \
                 list the base's licence and tokenizer settings, if it has any",
            )
        } else {
            (self.model.tunes_language_model() && !self.model.companions().is_empty()).then_some(
                "does not list the base's licence and tokenizer settings, and nodes do not fetch them",
            )
        };
        self.model.clear_companions();
        self.model.reset_pooling();
        if let Some(text) = &mut self.data.text {
            (text.prefix, text.pair_prefix) = (None, None);
            text.omit_first_separator = false;
        }
        loss
    }

    /// Whether the job may get settings that need manifest version 15.
    #[must_use]
    pub fn allows_version_15(&self) -> bool {
        !self.version_limit().predates_release_0_6()
    }

    /// Whether the job holds out some of its records, but not all.
    #[must_use]
    pub fn splits_records(&self) -> bool {
        self.evaluation.is_some_and(|evaluation| evaluation.holdout < 1.0)
    }

    /// Returns the value that `data.max_windows_per_text` has after [`Self::resolve_defaults`]. A job without `passes` gets
    /// a default only if an agency declares too many texts for it to run otherwise.
    #[must_use]
    pub fn resolved_windows_per_text(&self, declared: &[u64]) -> Option<u32> {
        let has_persons = self.data.person_column.is_some();
        let can_bound_unit = match self.unit() {
            Unit::Record => !has_persons,
            Unit::Person => self.allows_version_16() && self.data.max_records_per_person.is_none(),
            Unit::Silo => false,
        };
        let trains_on_whole_texts = self.data.has_documents()
            && can_bound_unit
            && self.privacy.mode.is_private()
            && !self.only_evaluates();
        let is_wanted =
            self.passes.is_some() || declared.iter().any(|texts| *texts > MAX_DOCUMENTS_PER_NODE);
        let is_open = self.gets_defaults_of_version_14() && self.allows_version_15();
        let texts = declared.iter().fold(0u64, |sum, texts| sum.saturating_add(*texts));
        let default = windows_per_unit((WINDOWS_PER_PASS / texts.max(1)) as u32, has_persons);
        let default = (trains_on_whole_texts && is_wanted && is_open).then_some(default);
        self.data.max_windows_per_text.or(default)
    }

    /// Sets the defaults that change how cells are read. Call it before loading the tables whose record counts
    /// [`Self::resolve_defaults`] needs.
    pub fn resolve_reading_defaults(&mut self) {
        let is_open = self.gets_defaults_of_version_14() && self.allows_version_15();
        let is_new_training = !self.inherits_split() && !self.only_evaluates();
        self.data.skip_missing_targets |=
            is_open && is_new_training && self.model.has_built_in_target();
        self.data.text_marks = self.resolved_text_marks();
    }

    pub(super) fn inherits_split(&self) -> bool {
        self.open.inherits_split.unwrap_or(self.from_job.is_some())
    }

    /// Splits the records in the same way as the job whose model this job continues or evaluates. Another split would
    /// hold out records that the model was trained on. `earlier` is `None` if that job held out nothing.
    pub fn inherit_split_from(&mut self, earlier: Option<&DataSpec>) {
        self.data.secret_split |=
            earlier.is_some_and(|data| data.secret_split) && self.splits_records();
        // The split depends on whether a record's missing cells are imputed.
        self.data.skip_missing_targets |= earlier.is_some_and(|data| data.skip_missing_targets);
        self.open.inherits_split = Some(earlier.is_some());
        self.open.earlier_key =
            earlier.and_then(|data| data.key_column.as_deref()).map(super::key::hash_name);
    }
}

impl DataSpec {
    /// Whether the job sets `data.text.omit_first_separator`.
    #[must_use]
    pub fn omits_first_separator(&self) -> bool {
        self.text.as_ref().is_some_and(|text| text.omit_first_separator)
    }

    /// Whether the job reads plain texts without `data.text.omit_first_separator`. Its model comes to rely on the token
    /// before each text, and its held-out records may depend on it, so later stages and evaluations keep that token.
    #[must_use]
    pub fn keeps_first_separator(&self) -> bool {
        self.has_documents() && !self.omits_first_separator()
    }

    /// Keeps the separator before each plain text if `earlier` does.
    pub fn inherit_first_separator(&mut self, earlier: &Self) {
        if let Some(text) = self.text.as_mut().filter(|_| earlier.keeps_first_separator()) {
            text.omit_first_separator = false;
        }
    }
}

/// Sets the omitted settings.
pub(super) fn fill(job: &mut JobSpec, declared: &[u64]) {
    job.data.max_windows_per_text = job.resolved_windows_per_text(declared);
    if job.allows_version_15() && job.can_weight_updates() {
        job.training.weighting.get_or_insert(Weighting::Records);
    }
    let records = declared.iter().fold(0u64, |sum, records| sum.saturating_add(*records));
    job.privacy.adaptive_clip = job.privacy.adaptive_clip.or(networks::clip_search(job, records));
    job.data.secret_split |=
        job.splits_records() && job.allows_version_15() && !job.inherits_split();
    job.resolve_reading_defaults();
}
