//! The defaults by which a job notices that rows or agencies are missing.

use tributary_dp::Unit;

use super::{JobSpec, WrittenJob};
use crate::spec::TrainingSpec;

/// Sets the omitted settings.
pub(super) fn fill(job: &mut JobSpec, written: &WrittenJob) {
    // If the privacy unit is the agency, no rows are counted, and the setting only keeps the rows of persons.
    let has_effect = job.unit() != Unit::Silo || job.data.person_column.is_some();
    job.data.row_account |= has_effect && written.stated.row_account != Some(false);
    job.training.min_weight_share.get_or_insert(TrainingSpec::DEFAULT_MIN_WEIGHT_SHARE);
}
