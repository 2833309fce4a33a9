//! Verifies the state from which a job continued after a restore of the aggregator had lost rounds.
//!
//! The training sums of those rounds no longer exist, so the state cannot be recomputed. A quorum's certificate vouches
//! for it instead: each signer computed that state from the one before it.

use std::collections::BTreeMap;

use tributary_coordinator::lost_rounds::kept_sums;
use tributary_coordinator::record::RecoveryEntry;
use tributary_job::{AttemptKind, Job, ModelState, Summands};
use tributary_secagg::ResultQc;

use crate::error::EvidenceError;
use crate::files::RunDir;

/// The verified outcome of lost rounds.
pub(crate) struct Recovered {
    pub(crate) state: ModelState,
    pub(crate) certificate: ResultQc,
    /// The sums that the certificate covers, by round.
    pub(crate) sums: BTreeMap<u32, Vec<u8>>,
}

/// Verifies a recovery that follows the state `before`.
pub(crate) fn verify(
    run: &RunDir,
    job: &Job,
    before: &ModelState,
    entry: &RecoveryEntry,
) -> Result<Recovered, EvidenceError> {
    let lost = entry.rounds();
    let refuse = |problem: String| {
        EvidenceError::refused(format!("the lost rounds from {}", lost.start), problem)
    };
    if lost.is_empty() || lost.start != before.completed || lost.end > job.plan().rounds {
        return Err(refuse("they do not follow from the earlier rounds and the plan".into()));
    }
    let certificate = hex::decode(&entry.certificate).map_err(|e| refuse(e.to_string()))?;
    let state = match entry.state_round {
        Some(round) => run.read_sum(round)?,
        // Every lost round has kept its sum.
        None => {
            let mut state = before.clone();
            for round in lost.clone() {
                state = apply(job, &state, &run.read_sum(round)?).map_err(refuse)?;
            }
            state.encode()
        }
    };
    let (state, certificate) =
        job.read_certified_state(&state, &certificate).map_err(|e| refuse(e.to_string()))?;
    if state.completed != lost.end {
        return Err(refuse(format!("the certified state has {} rounds", state.completed)));
    }
    let last = lost.end - 1;
    let last_sum = (entry.state_round != Some(last)).then(|| run.read_sum(last)).transpose()?;
    let sums = kept_sums(job, lost.clone(), (&state, &certificate), last_sum);
    if entry.state_round != lost.clone().rev().find(|round| !sums.contains_key(round)) {
        return Err(refuse("a sum is not the one that the agencies certified".into()));
    }
    for (round, sum) in &sums {
        if run.read_sum(*round)? != *sum {
            return Err(refuse(format!("the sum of round {round} is not the certified one")));
        }
    }
    Ok(Recovered { state, certificate, sums })
}

/// Applies the sum of an evaluation or fairness round.
fn apply(job: &Job, state: &ModelState, sum: &[u8]) -> Result<ModelState, String> {
    let operation = job.plan().next(state).ok_or("the job had already ended")?;
    let lanes = operation.unpack(sum).ok_or("a sum has the wrong length")?;
    let survivors = usize::from(job.plan().thresholds.n);
    let summands = Summands::new(AttemptKind::Tolerant, survivors);
    job.apply(state, &operation.from_lanes(&lanes), summands).map_err(|e| e.to_string())
}
