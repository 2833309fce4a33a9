//! The defaults that need manifest version 15. Like those of version 14, reading a job file never sets them.

use tributary_dp::Unit;

use super::{JobSpec, WrittenJob, networks, sixteen, total_records};
use crate::data::MAX_DOCUMENTS_PER_NODE;
use crate::data::text_length::windows_per_unit;
use crate::spec::training::Weighting;
use crate::spec::{DataSpec, PLACEHOLDER_RECORDS};

/// The windows that one pass over a small corpus may use if its texts have no public length. The limit on a text's windows
/// then follows from their number. A few documents each need many windows to outweigh the noise. Thousands of texts get one
/// window each, which needs the least padding.
const WINDOWS_PER_PASS: u64 = 4096;

impl WrittenJob {
    /// Removes what pinning has added for manifest version 15, so that older software can run the job. Returns what the
    /// job loses, as the predicate of a sentence about it, unless it loses nothing of consequence.
    pub fn unpin_version_15(&mut self) -> Option<&'static str> {
        let was_normalised = self.model.normalises_embeddings()
            && self.resolve(&[PLACEHOLDER_RECORDS]).model.embedding_norm().is_none();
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

    /// Returns the [outline](Self::outline) with the defaults that change how cells are read, for loading the tables whose
    /// record counts [`Self::resolve`] needs.
    #[must_use]
    pub fn outline_for_reading(&self) -> JobSpec {
        let mut job = self.outline();
        fill_reading(&mut job, self);
        job
    }
}

impl JobSpec {
    /// Whether the job holds out some of its records, but not all.
    #[must_use]
    pub fn splits_records(&self) -> bool {
        self.evaluation.is_some_and(|evaluation| evaluation.holdout < 1.0)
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

/// Returns the resolved value of `data.max_windows_per_text`. A job without `passes` gets
/// a default only if an agency declares too many texts for it to run otherwise.
pub(in crate::spec) fn windows_per_text(
    job: &JobSpec,
    written: &WrittenJob,
    declared: &[u64],
) -> Option<u32> {
    let has_persons = job.data.person_column.is_some();
    let can_bound_unit = match job.unit() {
        Unit::Record => !has_persons,
        Unit::Person => written.allows_version_16() && job.data.max_records_per_person.is_none(),
        Unit::Silo => false,
    };
    let trains_on_whole_texts = job.data.has_documents()
        && can_bound_unit
        && job.privacy.mode.is_private()
        && !job.only_evaluates();
    let is_wanted =
        written.passes.is_some() || declared.iter().any(|texts| *texts > MAX_DOCUMENTS_PER_NODE);
    let is_open = written.gets_defaults_of_version_14() && written.allows_version_15();
    let texts = total_records(declared);
    let default = windows_per_unit((WINDOWS_PER_PASS / texts.max(1)) as u32, has_persons);
    let default = (trains_on_whole_texts && is_wanted && is_open).then_some(default);
    job.data.max_windows_per_text.or(default)
}

/// Sets the omitted settings.
pub(super) fn fill(job: &mut JobSpec, written: &WrittenJob, declared: &[u64]) {
    job.data.max_windows_per_text = windows_per_text(job, written, declared);
    if written.allows_version_15() && job.can_weight_updates() {
        job.training.weighting.get_or_insert(Weighting::Records);
    }
    let search = networks::clip_search(job, written, total_records(declared));
    job.privacy.adaptive_clip = job.privacy.adaptive_clip.or(search);
    job.data.secret_split |= job.splits_records()
        && written.allows_version_15()
        && !written.inherits_split()
        && written.may_turn_on(written.stated.secret_split);
    fill_reading(job, written);
}

fn fill_reading(job: &mut JobSpec, written: &WrittenJob) {
    let is_open = written.gets_defaults_of_version_14()
        && written.allows_version_15()
        && written.may_turn_on(written.stated.skip_missing_targets);
    let is_new_training = !written.inherits_split() && !job.only_evaluates();
    job.data.skip_missing_targets |= is_open && is_new_training && job.model.has_built_in_target();
    job.data.text_marks = sixteen::text_marks(job, written);
}
