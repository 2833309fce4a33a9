//! Starts a job from another job's model.
//!
//! The aggregator's offer of the new job includes the earlier job's manifest and the round certificate of that job's
//! model state, which are verified first. The state follows in chunks before the first round and is then persisted. A
//! node that disconnects during the transfer receives the rest of the state, and joins no round until the whole
//! state has arrived. The same holds for a job in `[compared_with]`, whose state comes first. This module does no file I/O.

use std::sync::Arc;

use tributary_job::{EncodedState, Job, Manifest, Predecessor, StartError, StartModel};
use tributary_secagg::{Digest, ResultQc};
use tributary_wire::session::{JobOffer, ReportCode, StateChunk};

use super::ActiveJob;
use super::transfer::Transfer;
use crate::budget_ledger::BudgetLedger;
use crate::engine::error::{RestoreError, TransferError};
use crate::engine::{Output, StateChange};

/// Whether a job's initial state is available.
pub(in crate::engine) enum InitialState {
    /// The initial state has arrived, or the job has advanced beyond it.
    Available,
    /// The node waits for the aggregator to send the model state of the earlier job that the latest offer of this job
    /// names. `None` until an offer arrives.
    Awaited(Option<Box<Origin>>),
    /// The file of the node's certified state is lost or damaged, so the node waits for the aggregator to send a state.
    Lost {
        /// The hash of the lost state.
        state_hash: Digest,
        /// The last round that the node has joined or paid for.
        last_round: u32,
    },
}

/// The verified jobs whose models make up a job's initial state.
#[derive(Clone)]
pub(in crate::engine) struct Origin {
    predecessor: Predecessor,
    compared: Option<Predecessor>,
    /// The compared job's model, once it has arrived.
    compared_model: Option<StartModel>,
}

impl Origin {
    /// Returns each job, with its role in messages.
    pub(in crate::engine) fn jobs(&self) -> impl Iterator<Item = (&'static str, &Job)> {
        let compared = self.compared.iter().map(|compared| ("the compared job", compared.job()));
        compared.chain([("the job to continue from", self.predecessor.job())])
    }

    /// Receives a chunk of either job's state, and returns the starting model once both are complete.
    fn receive(
        &mut self,
        transfer: &mut Option<Transfer>,
        chunk: &StateChunk,
    ) -> Result<Option<StartModel>, StartError> {
        let compared = self.compared.as_ref().filter(|other| other.job().hash().0 == chunk.job);
        let source = compared.unwrap_or(&self.predecessor);
        let received = Transfer::receive_chunk(transfer, chunk, source.job());
        let Some(received) = received.map_err(|error| StartError(error.to_string()))? else {
            return Ok(None);
        };
        let model = source.model(&received.state)?;
        if compared.is_some() {
            self.compared_model = Some(model);
            return Ok(None);
        }
        Ok(match (&self.compared, &self.compared_model) {
            (None, _) => Some(model),
            (Some(_), Some(other)) => Some(model.compared_with(other)),
            // This state was sent for another job. Both states of this one are still to come.
            (Some(_), None) => None,
        })
    }
}

impl InitialState {
    /// Returns the status for a newly accepted job.
    pub(in crate::engine) fn from_manifest(manifest: &Manifest) -> Self {
        if manifest.start.is_some() { Self::Awaited(None) } else { Self::Available }
    }

    /// Whether a certified state of `completed` rounds may replace a lost one: it is the same state, or follows every round in
    /// which the node has taken part. Any other state would make the node repeat a round.
    pub(super) fn may_be_replaced_by(&self, completed: u32, certificate: &ResultQc) -> bool {
        match self {
            Self::Lost { state_hash, last_round } => {
                certificate.state_hash == *state_hash || completed > *last_round
            }
            Self::Available | Self::Awaited(_) => true,
        }
    }
}

/// Returns the earlier jobs whose models an offered job starts from, if the offered job's manifest names any.
///
/// # Errors
/// Fails if an earlier job is missing from the offer or does not match `manifest`.
pub(in crate::engine) fn verify_origin(
    manifest: &Manifest,
    offer: &JobOffer,
) -> Result<Option<Origin>, StartError> {
    let Some(start) = &manifest.start else { return Ok(None) };
    let missing = |job: &str, role: &str| {
        StartError(format!("the offer does not include job {job}, whose model is {role}"))
    };
    let offered = offer.start.as_ref().ok_or_else(|| missing(&start.job, "the starting point"))?;
    let predecessor = Predecessor::verify(manifest, &offered.manifest, &offered.certificate)?;
    let compared = manifest.spec.compared_with.as_ref().map(|named| {
        let offered = offer.compared.as_ref().ok_or_else(|| missing(&named.job, "compared"))?;
        Predecessor::verify_compared(manifest, &offered.manifest, &offered.certificate)
    });
    Ok(Some(Origin { predecessor, compared: compared.transpose()?, compared_model: None }))
}

impl ActiveJob {
    /// Returns whether the job's initial state, or the replacement of a lost state, has not arrived yet, so
    /// that no round can begin.
    pub(in crate::engine) fn lacks_initial_state(&self) -> bool {
        !matches!(self.initial_state, InitialState::Available)
    }

    /// Returns the first round in which the node could take part.
    pub(in crate::engine) fn next_possible_round(&self) -> u32 {
        match self.initial_state {
            InitialState::Lost { last_round, .. } => last_round,
            _ => self.state.completed,
        }
    }

    /// Makes a restored job wait for a certified state, because only the `certificate` of its own is left.
    pub(super) fn await_lost_state(
        &mut self,
        certificate: &[u8],
        ledger: &BudgetLedger,
    ) -> Result<(), TransferError> {
        let state_hash = ResultQc::decode_verified(certificate, self.job.roster())?.state_hash;
        let joined = self.keys.ready.as_ref().and_then(|keys| keys.last_spent());
        let job = self.hash_hex();
        let charged = (0..self.plan().rounds).rfind(|round| ledger.is_round_charged(&job, *round));
        let last_round =
            joined.map(|(round, _)| round).max(charged).unwrap_or(self.plan().first_round);
        self.initial_state = InitialState::Lost { state_hash, last_round };
        Ok(())
    }

    /// Records the job that supplies the initial state, as named in an offer.
    pub(in crate::engine) fn expect_start(&mut self, origin: Option<Origin>) {
        if let (InitialState::Awaited(awaited), Some(origin)) = (&mut self.initial_state, origin) {
            // The offer may be repeated between the two states.
            let compared_model = awaited.take().and_then(|earlier| earlier.compared_model);
            *awaited = Some(Box::new(Origin { compared_model, ..origin }));
        }
    }

    /// Returns whether this job starts from the state of `job`, or compares its model with that state's.
    pub(in crate::engine) fn starts_from(&self, job: &[u8; 32]) -> bool {
        let (Manifest { start, spec, .. }, job) = (self.manifest(), hex::encode(job));
        start.as_ref().is_some_and(|start| start.job == job)
            || spec.compared_with.as_ref().is_some_and(|compared| compared.job == job)
    }

    /// Handles the next chunk of the initial state. The state is sent again after a reconnection, and is ignored if it
    /// has already arrived.
    pub(in crate::engine) fn handle_initial_chunk(
        &mut self,
        chunk: &StateChunk,
        out: &mut Vec<Output>,
    ) {
        let InitialState::Awaited(Some(origin)) = &mut self.initial_state else { return };
        let Some(received) = origin.receive(&mut self.transfer, chunk).transpose() else { return };
        let predecessor = origin.predecessor.job().hash();
        let initial_state = received.and_then(|model| self.job.first_state(Some(model)));
        match initial_state {
            Ok(initial_state) => {
                let text = format!("the job begins with the model of job {predecessor}");
                out.push(Output::Note(text));
                self.state = Arc::new(initial_state);
                let state = EncodedState::Shared(self.state.clone());
                out.push(Output::Persist(StateChange::Start { job: self.hash_hex(), state }));
                self.initial_state = InitialState::Available;
            }
            Err(error) => {
                self.transfer = None;
                self.report_failure(ReportCode::StateMismatch, &error.to_string(), out);
            }
        }
    }

    /// Restores the stored initial state.
    pub(in crate::engine) fn restore_start(&mut self, state: &[u8]) -> Result<(), RestoreError> {
        let state = self.job.plan().read_state(state)?;
        if state.completed != self.plan().first_round {
            return Err(RestoreError::InitialStateHasRounds);
        }
        self.state = Arc::new(state);
        self.initial_state = InitialState::Available;
        Ok(())
    }
}
