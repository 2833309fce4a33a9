//! The job log of a simulation without secure aggregation. It has the entries of a real log, but no round certificates.

use serde::Serialize;
use serde_json::{Value, json};
use tributary_coordinator::RoundEntry;
use tributary_coordinator::record::{
    AbortEntry, KIND_ABORT, KIND_END, KIND_MANIFEST, KIND_ROUND, KIND_UNMASKED,
};
use tributary_job::{AttemptKind, Job};
use tributary_ledger::Chain;
use tributary_secagg::Identity;

use super::super::clock::VirtualClock;
use crate::error::SimulationError;

/// A job log under construction.
pub struct JobLog {
    chain: Chain,
    aggregator: Identity,
    clock: VirtualClock,
    attempts: u32,
    pub lines: Vec<String>,
}

impl JobLog {
    pub fn begin(job: &Job, aggregator: Identity) -> Result<Self, SimulationError> {
        let (chain, clock) = (Chain::new(), VirtualClock::default());
        let mut log = Self { chain, aggregator, clock, attempts: 0, lines: Vec::new() };
        log.append(KIND_MANIFEST, job.manifest())?;
        log.append(KIND_UNMASKED, &json!({}))?;
        Ok(log)
    }

    pub fn append_round(&mut self, entry: &RoundEntry) -> Result<(), SimulationError> {
        self.attempts += u32::from(entry.attempt_kind != AttemptKind::Empty);
        self.append(KIND_ROUND, entry)
    }

    pub fn append_abort(&mut self, entry: &AbortEntry) -> Result<(), SimulationError> {
        self.attempts += u32::from(!entry.unpaid);
        self.append(KIND_ABORT, entry)
    }

    /// Returns the number of attempts that may have been charged to the privacy budget.
    pub fn attempts(&self) -> u32 {
        self.attempts
    }

    /// Appends the final entry, and returns the number of attempts that may have been charged to the privacy budget.
    pub fn end(
        &mut self,
        rounds: u32,
        complete: bool,
        reason: &str,
    ) -> Result<u32, SimulationError> {
        let attempts = self.attempts;
        let body =
            json!({"complete": complete, "reason": reason, "rounds": rounds, "attempts": attempts});
        self.append(KIND_END, &body)?;
        Ok(attempts)
    }

    fn append(&mut self, kind: &str, body: &impl Serialize) -> Result<(), SimulationError> {
        let federation_error = SimulationError::federation::<serde_json::Error>;
        let body: Value = serde_json::to_value(body).map_err(federation_error)?;
        let sign = |bytes: &[u8]| self.aggregator.sign(bytes);
        let timestamp = self.clock.node().0;
        let entry = self.chain.append(&timestamp, kind, body, sign).map_err(federation_error)?;
        self.lines.push(entry.to_line().map_err(federation_error)?);
        // Each entry advances the virtual clock by the duration of one exchange of frames.
        self.clock.exchange();
        Ok(())
    }
}
