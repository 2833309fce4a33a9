//! The certified rounds that contributed to a job's model or answer, with the agencies whose vectors are in each.

use std::ops::Range;

use tributary_coordinator::record::{KIND_RECOVERY, KIND_ROUND, RecoveryEntry, RoundEntry};
use tributary_job::Job;
use tributary_job::evaluation::Keep;
use tributary_ledger::Entry;
use tributary_store::{Store, StoreError};

use crate::error::OperationError;
use crate::models::published_sums;

/// The number of job log lines that a search reads from the store at a time.
const BATCH_LINES: u64 = 16;

/// Consecutive rounds, and the agencies whose vectors are in their sums.
type RoundsWithSurvivors = (Range<u32>, Vec<String>);

/// Returns the number of rounds that contributed to a job's exported parameters or answer, given its last certified
/// round. The model state, which may be gigabytes, is not read.
///
/// # Errors
/// From the store.
pub(super) async fn contributing_rounds(
    store: &Store,
    id: &str,
    job: &Job,
    last_round: Option<u32>,
) -> Result<u32, StoreError> {
    let completed = last_round.map_or(0, |round| round + 1);
    Ok(job.plan().contributing_rounds(completed, &evaluations(store, id, job).await?))
}

/// Like [`contributing_rounds`], but counts every round if the store has lost the evaluation sums, without which the
/// round of the best model is unknown. Overcounting is the safe error, because the list of models that used an agency's
/// data must be complete.
pub(super) async fn max_contributing_rounds(
    store: &Store,
    id: &str,
    job: &Job,
    last_round: Option<u32>,
) -> Result<u32, StoreError> {
    match contributing_rounds(store, id, job, last_round).await {
        Err(StoreError::BadObject { .. }) => Ok(last_round.map_or(0, |round| round + 1)),
        found => found,
    }
}

/// Whether an agency contributed to a job's model or answer. The search stops at the first match, usually the first
/// round, because the caller may have to search the logs of a thousand jobs that used one dataset.
///
/// # Errors
/// From the store.
pub(super) async fn has_contributed(
    store: &Store,
    id: &str,
    job: &Job,
    agency: &str,
) -> Result<bool, OperationError> {
    let round_count =
        max_contributing_rounds(store, id, job, store.summed_rounds(id).await?.last().copied())
            .await?;
    for first in (0..store.job_log_length(id).await?).step_by(BATCH_LINES as usize) {
        for line in store.job_log_range(id, first..first + BATCH_LINES).await? {
            match parse_round_entry(&line)? {
                Some((rounds, _)) if rounds.start >= round_count => return Ok(false),
                Some((_, survivors)) if survivors.iter().any(|name| name == agency) => {
                    return Ok(true);
                }
                _ => {}
            }
        }
    }
    Ok(false)
}

/// Number of a job's last certified round, from the end of its log.
///
/// # Errors
/// From the store.
pub async fn last_round(store: &Store, id: &str) -> Result<Option<u32>, StoreError> {
    for end in (1..=store.job_log_length(id).await?).rev().step_by(BATCH_LINES as usize) {
        for line in
            store.job_log_range(id, end.saturating_sub(BATCH_LINES)..end).await?.iter().rev()
        {
            if let Some((mut rounds, _)) = parse_round_entry(line)? {
                return Ok(rounds.next_back());
            }
        }
    }
    Ok(None)
}

/// Parses the rounds and their survivors from a job log line. Returns `None` for other kinds of entry. Every agency that
/// may be in the sums of lost rounds counts as their survivor, because the list of models that used its data must be
/// complete.
pub(super) fn parse_round_entry(line: &str) -> Result<Option<RoundsWithSurvivors>, StoreError> {
    let corrupt = |_| StoreError::Corrupt("record.line");
    let entry: Entry = serde_json::from_str(line).map_err(corrupt)?;
    if entry.kind == KIND_RECOVERY {
        let lost: RecoveryEntry = serde_json::from_value(entry.body).map_err(corrupt)?;
        return Ok(Some((lost.rounds(), lost.agencies)));
    }
    if entry.kind != KIND_ROUND {
        return Ok(None);
    }
    let RoundEntry { round, survivors, .. } =
        serde_json::from_value(entry.body).map_err(corrupt)?;
    Ok(Some((round..round.saturating_add(1), survivors)))
}

/// Loads the fixed-point evaluation sums by which a job selects its best model. Returns an empty list if the job keeps
/// its last model.
async fn evaluations(store: &Store, id: &str, job: &Job) -> Result<Vec<Vec<i64>>, StoreError> {
    let plan = job.plan();
    if plan.rules.is_none_or(|rules| rules.keep != Keep::Best) {
        return Ok(Vec::new());
    }
    Ok(published_sums::decode_sums(plan, &published_sums::evaluation_sums(store, id, plan).await?))
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tributary_ledger::Chain;
    use tributary_store::Commit;

    use super::*;

    #[tokio::test]
    async fn last_round_is_found_without_parsing_earlier_lines() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        let line = |kind: &str, round: u32| {
            let body = json!({"round": round, "attempt": 0, "operation": "", "cohort": [], "survivors": [],
                "dropped": [], "ctx": "", "sum_root": "", "state_hash": "", "certificate": "",
                "bytes_up": 0, "millis": 0});
            let entry = Chain::new().append("2026-01-01T00:00:00Z", kind, body, |_| [0; 64]);
            entry.unwrap().to_line().unwrap()
        };
        for trailing_entries in [0, BATCH_LINES - 1, BATCH_LINES, 2 * BATCH_LINES + 3] {
            let id = format!("job-{trailing_entries}");
            store.submit(&id, "toy", "", "researcher/ada", 1, None).await.unwrap();
            assert_eq!(last_round(&store, &id).await.unwrap(), None);
            let lines =
                ["this text does not parse".into(), line(KIND_ROUND, 6), line(KIND_ROUND, 7)];
            let entries =
                (0..).zip(lines.into_iter().chain((0..trailing_entries).map(|_| line("abort", 8))));
            let commit = Commit { log_entries: entries.collect(), ..Commit::default() };
            store.commit(&id, &commit).await.unwrap();
            assert_eq!(last_round(&store, &id).await.unwrap(), Some(7));
        }
    }
}
