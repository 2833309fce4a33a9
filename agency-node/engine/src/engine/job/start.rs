//! Starts a job from another job's model.
//!
//! The aggregator's offer of the new job includes the earlier job's manifest and the round certificate of that job's
//! model state, which are verified first. The state follows in chunks before the first round and is then persisted. A
//! node that disconnects or crashes during the transfer receives the state again, and joins no round until the whole
//! state has arrived. This module does no file I/O.

use tributary_job::{Manifest, Predecessor, StartError};
use tributary_wire::session::{JobOffer, ReportCode, StateChunk};

use super::ActiveJob;
use super::transfer::Transfer;
use crate::engine::error::RestoreError;
use crate::engine::{Output, StateChange};

/// Whether a job's initial state is available.
pub(in crate::engine) enum InitialState {
    /// The initial state has arrived, or the job has advanced beyond it.
    Available,
    /// The node waits for the aggregator to send the model state of the earlier job that the latest offer of this job
    /// names. `None` until an offer arrives.
    Awaited(Option<Box<Predecessor>>),
}

impl InitialState {
    /// Returns the status for a newly accepted job.
    pub(in crate::engine) fn from_manifest(manifest: &Manifest) -> Self {
        if manifest.start.is_some() { Self::Awaited(None) } else { Self::Available }
    }
}

/// Returns the earlier job whose model an offered job starts from, if the offered job's manifest names one.
///
/// # Errors
/// Fails if the earlier job is missing from the offer or does not match `manifest`.
pub(in crate::engine) fn verify_predecessor(
    manifest: &Manifest,
    offer: &JobOffer,
) -> Result<Option<Predecessor>, StartError> {
    match (&manifest.start, &offer.start) {
        (None, _) => Ok(None),
        (Some(_), Some(offered_start)) => {
            Predecessor::verify(manifest, &offered_start.manifest, &offered_start.certificate)
                .map(Some)
        }
        (Some(start), None) => Err(StartError(format!(
            "the offer does not include job {}, whose model is the starting point",
            start.job
        ))),
    }
}

impl ActiveJob {
    /// Returns whether the job's initial state has not arrived yet, so that no round can begin.
    pub(in crate::engine) fn lacks_initial_state(&self) -> bool {
        matches!(self.initial_state, InitialState::Awaited(_))
    }

    /// Records the job that supplies the initial state, as named in an offer.
    pub(in crate::engine) fn expect_start(&mut self, origin: Option<Predecessor>) {
        if let (InitialState::Awaited(awaited), Some(origin)) = (&mut self.initial_state, origin) {
            *awaited = Some(Box::new(origin));
        }
    }

    /// Returns whether this job starts from the state of `job`.
    pub(in crate::engine) fn starts_from(&self, job: &[u8; 32]) -> bool {
        self.manifest().start.as_ref().is_some_and(|start| start.job == hex::encode(job))
    }

    /// Handles the next chunk of the initial state. The state is sent again after a reconnection, and is ignored if it
    /// has already arrived.
    pub(in crate::engine) fn handle_initial_chunk(
        &mut self,
        chunk: &StateChunk,
        out: &mut Vec<Output>,
    ) {
        let InitialState::Awaited(Some(origin)) = &self.initial_state else { return };
        let received = match Transfer::receive_chunk(&mut self.transfer, chunk, origin.job()) {
            Ok(None) => return,
            Ok(Some(received)) => origin.model(&received.state),
            Err(error) => Err(StartError(error.to_string())),
        };
        let initial_state = received.and_then(|model| self.job.first_state(Some(model)));
        match initial_state {
            Ok(initial_state) => {
                let text = format!("the job begins with the model of job {}", origin.job().hash());
                out.push(Output::Note(text));
                out.push(Output::Persist(StateChange::Start {
                    job: self.hash_hex(),
                    state: initial_state.encode(),
                }));
                self.state = initial_state;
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
        self.state = state;
        self.initial_state = InitialState::Available;
        Ok(())
    }
}
