//! The data that a coordinator needs, besides the manifest and the model state, to resume after a restart.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use tributary_job::model::recounts::AcceptedCount;
use tributary_ledger::{Chain, Head};
use tributary_secagg::Identity;
use tributary_value::calendar::format_utc;
use tributary_wire::reasons::{EndReason, HoldCause};

use crate::attempts::AttemptPolicy;
use crate::event::DurableUpdate;
use crate::progress::{JobPhase, Progress};
use crate::record::{AbortEntry, KIND_ABORT, KIND_END, end_body};

/// Durable part of a coordinator.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Snapshot {
    /// The number of the newest key epoch.
    pub epoch: u32,
    /// The epoch's transcript hash in hex, once its keys are agreed.
    pub transcript: Option<String>,
    /// The epoch's jointly generated random value (coin) in hex, once its keys are agreed.
    pub coin: Option<String>,
    /// Roster indices of the nodes that hold the epoch's keys.
    pub epoch_members: Vec<u16>,
    /// The number of certified rounds.
    pub completed: u32,
    /// Next unused attempt number of the running round.
    pub next_attempt: u16,
    /// The number of attempts, over all rounds, that count towards the plan's limit on attempts (rounds plus spare
    /// attempts). Attempts of empty rounds (in which nodes send only zeros), and attempts that failed before the
    /// aggregator allowed any node to upload its vector, do not count.
    pub spent: u32,
    /// The head of the job log.
    pub head: Head,
    /// The head of the job log after the latest certified round or the job's end, as signed and sent to the agencies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint: Option<Head>,
    /// The reason for each exclusion from the job, by roster index.
    #[serde(default)]
    pub excluded: BTreeMap<u16, String>,
    /// Each node's number of strikes (protocol violations), by roster index. Nodes without a strike have no entry.
    #[serde(default)]
    pub evictions: BTreeMap<u16, u8>,
    /// The history that determines whether the next attempt assumes that no agency drops out, tolerates dropouts, or
    /// belongs to an empty round.
    #[serde(default, skip_serializing_if = "AttemptPolicy::is_initial")]
    pub attempt_policy: AttemptPolicy,
    /// The number of the running round's attempts that do not count towards the plan's `max_attempts`.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub uncounted_attempts: u16,
    /// An attempt in which no upload has been permitted, as the job log will record it if a restart interrupts it. The
    /// other fields already treat it as aborted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unpaid_attempt: Option<AbortEntry>,
    /// When a time limit passed and the job was held, in Unix seconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub held_since: Option<i64>,
    /// The cause and description of a hold that the job has raised itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub own_hold: Option<(HoldCause, String)>,
    /// Roster indices of the agencies that the latest attempt lost, if that left too little weight.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub weight_dropouts: Vec<u16>,
    /// The roster index of each agency whose vector is missing from certified rounds, with the number of those rounds.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub missed_rounds: Vec<(u16, u32)>,
    /// The noisy count of usable records with which a user has let the job go on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted_records: Option<AcceptedCount>,
    /// Whether a restore has lost rounds of the job log.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_lost_rounds: bool,
}

impl Snapshot {
    /// Ends the job's log without a coordinator, because this release cannot run the job. `rounds` is the number of planned
    /// rounds, and `unix` the time.
    ///
    /// # Errors
    /// If an entry or the snapshot cannot be serialised.
    pub fn end(
        mut self,
        (end, reason): (EndReason, String),
        rounds: u32,
        identity: &Identity,
        unix: i64,
    ) -> Result<DurableUpdate, serde_json::Error> {
        let complete = end == EndReason::Completed;
        let interrupted = self.unpaid_attempt.take().map(serde_json::to_value).transpose()?;
        let bodies = interrupted.map(|body| (KIND_ABORT, body)).into_iter();
        let last = (KIND_END, end_body(complete, &reason, self.completed, self.spent));
        let (mut chain, mut entries) = (Chain::resume(self.head.clone()), Vec::new());
        for (kind, body) in bodies.chain([last]) {
            entries
                .push(chain.append(&format_utc(unix), kind, body, |bytes| identity.sign(bytes))?);
        }
        self.head = chain.head().clone();
        self.checkpoint = Some(self.head.clone());
        (self.held_since, self.own_hold) = (None, None);
        let progress = Progress {
            phase: JobPhase::Ended,
            round: self.completed,
            rounds,
            ..Progress::default()
        };
        Ok(DurableUpdate {
            entries,
            snapshot: Some(serde_json::to_vec(&self)?),
            progress: Some(progress),
            finished: Some((complete, reason)),
            end_reason: Some(end),
            ..DurableUpdate::default()
        })
    }
}

fn is_zero(count: &u16) -> bool {
    *count == 0
}
