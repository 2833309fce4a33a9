//! The defaults that decide how a job reads its cells and texts.

use tributary_dp::Unit;

use super::{JobSpec, WrittenJob, total_records};
use crate::data::MAX_DOCUMENTS_PER_NODE;
use crate::data::text_length::windows_per_unit;
use crate::spec::DataSpec;

/// The windows that one pass over a small corpus may use if its texts have no public length. The limit on a text's windows
/// then follows from their number. A few documents each need many windows to outweigh the noise. Thousands of texts get one
/// window each, which needs the least padding.
const WINDOWS_PER_PASS: u64 = 4096;

impl WrittenJob {
    /// Returns the [outline](Self::outline) with the defaults that change how cells are read, for loading the tables whose
    /// record counts [`Self::resolve`] needs.
    #[must_use]
    pub fn outline_for_reading(&self) -> JobSpec {
        let mut job = self.outline();
        if self.has_omissions() {
            fill(&mut job, self);
        }
        job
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
        Unit::Person => job.data.max_records_per_person.is_none(),
        Unit::Silo => false,
    };
    let trains_on_whole_texts = job.data.has_documents()
        && can_bound_unit
        && job.privacy.mode.is_private()
        && !job.only_evaluates();
    let is_wanted =
        written.passes.is_some() || declared.iter().any(|texts| *texts > MAX_DOCUMENTS_PER_NODE);
    let texts = total_records(declared);
    let default = windows_per_unit((WINDOWS_PER_PASS / texts.max(1)) as u32, has_persons);
    let default =
        (trains_on_whole_texts && is_wanted && written.has_omissions()).then_some(default);
    job.data.max_windows_per_text.or(default)
}

/// Sets the omitted settings that do not depend on the number of records. An evaluation gets none of them, because it reads its
/// records as its models did.
pub(super) fn fill(job: &mut JobSpec, written: &WrittenJob) {
    if job.only_evaluates() {
        return;
    }
    job.data.skip_missing_targets |= written.stated.skip_missing_targets != Some(false)
        && !written.inherits_split()
        && job.model.has_built_in_target();
    // A split without a secret depends on the tokens, which must then stay those of the earlier job.
    let keeps_tokens = written.inherits_split() && job.splits_records() && !job.data.secret_split;
    if !keeps_tokens && job.data.may_have_text_marks() {
        job.data.text_marks.get_or_insert(true);
    }
}
