//! Quotas on studies, so that opening and closing them in a loop cannot fill a disk at the aggregator or an agency.
//!
//! Creating a study needs no approval, so each user's open studies and daily submissions are limited. Closed studies
//! are deleted oldest first, unless a job refers to them.

use std::collections::BTreeSet;

use tributary_catalogue::Study;
use tributary_store::{Store, StoredStudy};
use tributary_value::calendar::SECONDS_PER_DAY;

use super::is_over;
use crate::error::OperationError;

/// Maximum number of open (neither closed nor expired) studies per user. Every agency receives all of them in every
/// session.
pub(super) const MAX_OPEN_STUDIES: usize = 100;

/// Maximum number of studies that a user may submit within 24 hours. It is also the number of closed studies that are
/// kept per user, not counting those that a job refers to.
pub(super) const MAX_STUDIES_PER_DAY: usize = 2 * MAX_OPEN_STUDIES;

/// Checks that a user may submit another study at the Unix time `at`.
pub(super) async fn check(store: &Store, submitter: &str, at: i64) -> Result<(), OperationError> {
    let is_open = |study: &&StoredStudy| {
        study.ended_at.is_none()
            && Study::from_canonical(&study.text).is_ok_and(|study| !is_over(&study, at))
    };
    let mut user_studies = store.studies().await?;
    user_studies.retain(|study| study.submitter == submitter);
    if user_studies.iter().filter(|study| study.at > at - SECONDS_PER_DAY).count()
        >= MAX_STUDIES_PER_DAY
    {
        return Err(OperationError::Refused(format!(
            "{submitter} has requested {MAX_STUDIES_PER_DAY} studies within a day, including closed ones: use an \
             open study (`tributary study list`), or ask again tomorrow"
        )));
    }
    if user_studies.iter().filter(is_open).count() < MAX_OPEN_STUDIES {
        return Ok(());
    }
    Err(OperationError::Refused(format!(
        "{MAX_OPEN_STUDIES} studies of {submitter} are already open: use one of them (`tributary study list`), or \
         close one (`tributary study close`)"
    )))
}

/// Deletes those closed studies of a user that no job refers to, except the `MAX_STUDIES_PER_DAY` most recently closed
/// of them. No new job can refer to a closed study.
pub(super) async fn prune_closed(store: &Store, submitter: &str) -> Result<(), OperationError> {
    let mut closed = store.studies().await?;
    closed.retain(|study| study.submitter == submitter && study.ended_at.is_some());
    if closed.len() <= MAX_STUDIES_PER_DAY {
        return Ok(());
    }
    let jobs = store.jobs().await?;
    let referenced: BTreeSet<&str> =
        jobs.iter().flat_map(|job| hashes_in(&job.specification)).collect();
    closed.retain(|study| !referenced.contains(hex::encode(study.hash).as_str()));
    closed.sort_by_key(|study| std::cmp::Reverse(study.ended_at));
    let oldest: Vec<[u8; 32]> =
        closed.iter().skip(MAX_STUDIES_PER_DAY).map(|study| study.hash).collect();
    if !oldest.is_empty() {
        store.delete_ended_studies(&oldest).await?;
        tracing::info!(%submitter, studies = oldest.len(), "deleted closed studies that no job refers to");
    }
    Ok(())
}

/// Returns every 64-digit hex string in a text, which is cheaper than parsing each job specification for its study
/// hash.
fn hashes_in(text: &str) -> impl Iterator<Item = &str> {
    text.split(|letter: char| !letter.is_ascii_hexdigit()).filter(|word| word.len() == 64)
}
