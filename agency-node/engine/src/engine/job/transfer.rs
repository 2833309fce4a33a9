//! Receives a certified state in chunks, either to catch up after missed rounds or to start from another job's model.

use tributary_job::Job;
use tributary_secagg::ResultQc;
use tributary_wire::limits::MAX_STATE_CHUNK_BYTES;
use tributary_wire::session::{ReportCode, StateChunk, StateProgress};

use super::ActiveJob;
use crate::engine::error::TransferError;
use crate::engine::{Output, StateChange};

/// A model state that is arriving in chunks.
pub(in crate::engine) struct Transfer {
    /// Hash of the job to which the state belongs.
    job: [u8; 32],
    /// The round that produced the state.
    round: u32,
    /// Whether the session in which the last chunk arrived has ended.
    pub(super) is_interrupted: bool,
    chunk_count: u32,
    next_index: u32,
    bytes: Vec<u8>,
    certificate: Vec<u8>,
}

/// A state that has arrived.
pub(in crate::engine) struct ReceivedState {
    pub(in crate::engine) state: Vec<u8>,
    pub(in crate::engine) certificate: Vec<u8>,
}

impl Transfer {
    /// Returns the part that has arrived.
    pub(in crate::engine) fn progress(&self) -> StateProgress {
        StateProgress { job: self.job, round: self.round, chunks: self.next_index }
    }

    /// Adds the next chunk, and returns the state once it is complete. The certificate comes first and is verified
    /// before any data is buffered. The job's plan limits the total size of the state, so chunks cannot exhaust memory.
    pub(in crate::engine) fn receive_chunk(
        current_transfer: &mut Option<Self>,
        chunk: &StateChunk,
        job: &Job,
    ) -> Result<Option<ReceivedState>, TransferError> {
        let (min_bytes, max_bytes) = job.state_bytes();
        let chunks_for = |bytes: usize| bytes.div_ceil(MAX_STATE_CHUNK_BYTES);
        if let Some(certificate) = &chunk.certificate {
            ResultQc::decode_verified(certificate, job.roster())?;
            let is_plausible_count =
                (chunks_for(min_bytes)..=chunks_for(max_bytes)).contains(&(chunk.count as usize));
            if chunk.index != 0 || !is_plausible_count {
                return Err(TransferError::ChunkCount { count: chunk.count, max_bytes });
            }
            let (job, count, certificate) = (chunk.job, chunk.count, certificate.clone());
            *current_transfer = Some(Self {
                job,
                round: chunk.round,
                is_interrupted: false,
                chunk_count: count,
                next_index: 0,
                bytes: Vec::new(),
                certificate,
            });
        }
        let Some(transfer) = current_transfer.as_mut().filter(|transfer| transfer.job == chunk.job)
        else {
            return Err(TransferError::MissingCertificate);
        };
        if chunk.index != transfer.next_index || transfer.bytes.len() + chunk.data.len() > max_bytes
        {
            return Err(TransferError::OutOfOrder(chunk.index));
        }
        transfer.bytes.extend_from_slice(&chunk.data);
        (transfer.next_index, transfer.is_interrupted) = (transfer.next_index + 1, false);
        let completed =
            current_transfer.take_if(|transfer| transfer.next_index >= transfer.chunk_count);
        Ok(completed.map(|completed| ReceivedState {
            state: completed.bytes,
            certificate: completed.certificate,
        }))
    }
}

impl ActiveJob {
    pub(in crate::engine) fn handle_state_chunk(
        &mut self,
        chunk: &StateChunk,
        out: &mut Vec<Output>,
    ) {
        match self.take_chunk(chunk) {
            Ok(None) => {}
            Ok(Some(ReceivedState { state, certificate })) => {
                let round = self.state.completed;
                out.push(Output::Note(format!("caught up with the job at round {round}")));
                // This node's last upload may be in the certified sum even though the node missed the end of that
                // round. If so, apply the pending update of its client state (SCAFFOLD control variate or personalised
                // tensors).
                let client_state = self.settle_client_state();
                let job = self.hash_hex();
                out.push(Output::Persist(StateChange::State {
                    job,
                    state: state.into(),
                    certificate,
                    client_state,
                }));
            }
            Err(error) => {
                self.transfer = None;
                self.report_failure(ReportCode::StateMismatch, &error.to_string(), out);
            }
        }
    }

    /// Receives one chunk, and adopts and returns the state once it is complete.
    fn take_chunk(&mut self, chunk: &StateChunk) -> Result<Option<ReceivedState>, TransferError> {
        let Some(completed) = Transfer::receive_chunk(&mut self.transfer, chunk, &self.job)? else {
            return Ok(None);
        };
        self.abandon_round();
        self.adopt_state(&completed.state, &completed.certificate)?;
        Ok(Some(completed))
    }
}
