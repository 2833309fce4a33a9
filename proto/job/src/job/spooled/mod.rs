//! A model state whose model-sized vectors are spooled to scratch storage, with a server optimiser step that works in
//! chunks.
//!
//! The aggregator uses this form because it trains nothing and needs no model in memory. Only the outline, which is the
//! state without those vectors, stays in memory. The encoded state and its hash are the same as with [`ModelState`] and
//! [`Job::apply`].

use std::io;
use std::ops::Range;

use tributary_secagg::{Blob, CHUNK_LANES, Digest, PackedSum, Scratch, Spool};

use super::Job;
use super::sum_reader::SumReader;
use crate::model::state::ModelState;
use crate::model::state::encoding::{hasher, write_floats};
use crate::plan::attempt::{AttemptKind, Summands};
use crate::plan::{OperationPlan, PlanError};
use crate::round_kinds::{StateAccess, recount, training};

/// Size of the read buffer for hashing, in bytes.
const HASH_CHUNK_BYTES: usize = 4 * CHUNK_LANES;

/// A job's state with its model-sized vectors in scratch storage. Clones share those vectors.
#[derive(Debug, Clone)]
pub struct SpooledState {
    /// Number of rounds applied so far.
    pub completed: u32,
    outline: ModelState,
    /// Number of model parameters, which is the number of floats in each of `vectors`.
    parameters: usize,
    /// The bytes of [`ModelState::vectors_mut`].
    vectors: Vec<Blob>,
    /// The encoded parameters of the model that has scored best in an evaluation so far; empty if there is none.
    best: Blob,
    /// The bytes of [`ModelState::compared`].
    compared: Blob,
    hash: Digest,
}

/// The next state could not be computed.
#[derive(Debug, thiserror::Error)]
pub enum StepError {
    /// The sum does not match the state.
    #[error(transparent)]
    Plan(#[from] PlanError),
    /// Scratch storage could not be read.
    #[error(transparent)]
    Scratch(#[from] io::Error),
}

impl SpooledState {
    /// Returns the state with its model-sized vectors empty, which suffices to determine the next round.
    #[must_use]
    pub fn outline(&self) -> &ModelState {
        &self.outline
    }

    /// Returns the state's hash, which equals [`ModelState::hash`] for its job.
    #[must_use]
    pub fn hash(&self) -> Digest {
        self.hash
    }

    /// Returns the same bytes as [`ModelState::encode`], without copying the vectors.
    #[must_use]
    pub fn bytes(&self) -> Blob {
        let mut blob = Blob::default();
        self.sections().iter().for_each(|section| blob.append(section));
        blob
    }

    /// Loads the complete state into memory.
    ///
    /// # Errors
    /// If scratch storage cannot be read.
    pub fn load(&self) -> io::Result<ModelState> {
        let mut state = self.outline.clone();
        self.read(0..self.parameters, &mut state)?;
        if let Some(best) = state.evaluations.as_mut().and_then(|e| e.best.as_mut()) {
            read_floats(&self.best, 0..self.best.size() / 4, &mut best.parameters)?;
        }
        let mut compared = Vec::new();
        read_floats(&self.compared, 0..self.compared.size() / 4, &mut compared)?;
        state.compared = compared.into();
        Ok(state)
    }

    /// Returns the sections of the encoded state, in order.
    fn sections(&self) -> Vec<Blob> {
        let in_memory = |bytes: Vec<u8>| {
            let mut blob = Blob::default();
            blob.push_bytes(bytes);
            blob
        };
        let mut sections = vec![in_memory(self.outline.header(self.parameters))];
        sections.extend_from_slice(&self.vectors);
        sections.push(in_memory(self.outline.short_values()));
        sections.extend([self.best.clone(), self.compared.clone()]);
        sections
    }

    /// Reads the given range of every vector into `chunk`.
    fn read(&self, range: Range<usize>, chunk: &mut ModelState) -> io::Result<()> {
        for (values, vector) in chunk.vectors_mut().zip(&self.vectors) {
            read_floats(vector, range.clone(), values)?;
        }
        Ok(())
    }

    fn best_evaluation(&self) -> Option<u32> {
        Some(self.outline.evaluations.as_ref()?.best.as_ref()?.evaluation)
    }
}

impl Job {
    /// Moves a state's model-sized vectors from memory to scratch storage.
    #[must_use]
    pub fn spool(&self, mut state: ModelState, scratch: &Scratch) -> SpooledState {
        let (hash, parameters) = (state.hash(&self.hash), state.parameters.len());
        let spooled = |values: &mut Vec<f32>| {
            let mut spool = scratch.spool(4 * values.len());
            write_floats(&std::mem::take(values), &mut |bytes| spool.push(bytes));
            Blob::from(spool)
        };
        let vectors = state.vectors_mut().map(spooled).collect();
        let best = state.evaluations.as_mut().and_then(|e| e.best.as_mut());
        let best = best.map(|best| spooled(&mut best.parameters)).unwrap_or_default();
        let compared =
            Some(std::mem::take(&mut state.compared)).filter(|values| !values.is_empty());
        let compared = compared.map(|values| spooled(&mut values.to_vec())).unwrap_or_default();
        let completed = state.completed;
        SpooledState { completed, outline: state, parameters, vectors, best, compared, hash }
    }

    /// Computes the same state as [`Job::apply`], holding only a few chunks of a large model in memory. `state` is
    /// unchanged, because the next state takes effect only once it is certified.
    ///
    /// # Errors
    /// As [`Job::apply`], or if scratch storage cannot be read.
    pub fn apply_spooled(
        &self,
        state: &SpooledState,
        sum: &PackedSum,
        summands: Summands,
        scratch: &Scratch,
    ) -> Result<SpooledState, StepError> {
        let operation = self.next_operation(&state.outline, sum.shape().length)?;
        let decode = |index| operation.from_lanes(&sum.piece(index));
        let reader = SumReader::new(operation, state.outline.completed, &decode);
        let access = match crate::round_kinds::state_access(operation.operation, &self.plan) {
            StateAccess::Coordinates if summands.kind == AttemptKind::Empty => StateAccess::Outline,
            access => access,
        };
        let mut next = match access {
            StateAccess::Whole => {
                let next = self.apply_sum(&state.load()?, &reader.into_values(), summands, None)?;
                return Ok(self.spool(next, scratch));
            }
            StateAccess::Outline => {
                let outline =
                    self.apply_sum(&state.outline, &reader.into_values(), summands, None)?;
                SpooledState { outline, ..state.clone() }
            }
            StateAccess::Coordinates => {
                let operation = &operation.for_attempt(summands.kind, summands.survivors);
                self.apply_training_in_chunks(state, operation, &reader, summands, scratch)?
            }
        };
        if next.best_evaluation() != state.best_evaluation() {
            // The current model is the new best model. Its parameters are the first vector.
            next.best = next.vectors[0].clone();
        }
        next.completed = next.outline.completed;
        next.hash = self.hash_state(&next.sections())?;
        Ok(next)
    }

    /// Applies a training round's sum chunk by chunk. The caller must update the result's `hash` and `completed`.
    fn apply_training_in_chunks(
        &self,
        state: &SpooledState,
        operation: &OperationPlan,
        sum: &SumReader<'_>,
        summands: Summands,
        scratch: &Scratch,
    ) -> Result<SpooledState, StepError> {
        let round = self.round(operation, &state.outline, sum.counts(), summands);
        let mut outline = state.outline.clone();
        if !recount::admit(&round, None, &mut outline) {
            return Ok(SpooledState { outline, ..state.clone() });
        }
        let spool = |_| scratch.spool(4 * state.parameters);
        let mut spools: Vec<Spool> = state.vectors.iter().map(spool).collect();
        let (mut chunk, mut sums) = (state.outline.clone(), sum.chunks());
        for first in (0..state.parameters).step_by(CHUNK_LANES) {
            state.read(first..state.parameters.min(first + CHUNK_LANES), &mut chunk)?;
            let mut sum = sums
                .next()
                .ok_or_else(|| PlanError::Size("the sum is shorter than the model".into()))?;
            // With two lanes per value, a chunk of parameters takes two chunks of the sum.
            sum.extend(sums.by_ref().take(operation.lanes_per_value() - 1).flatten());
            training::step(&round, first, sum.iter().copied(), None, &mut chunk);
            for (values, spool) in chunk.vectors_mut().zip(&mut spools) {
                write_floats(values, &mut |bytes| spool.push(bytes));
            }
        }
        // The outline's vectors are empty, so this step updates only the rest of the state.
        training::step(&round, 0, std::iter::empty(), None, &mut outline);
        training::adapt_clip(&round, &mut outline);
        let vectors = spools.into_iter().map(Blob::from).collect();
        Ok(SpooledState { outline, vectors, ..state.clone() })
    }

    /// Reads each section from its own start, because a read that splits a chunk of scratch storage reads all of that
    /// chunk, and copies it.
    fn hash_state(&self, sections: &[Blob]) -> io::Result<Digest> {
        let (size, mut hasher) = (sections.iter().map(Blob::size).sum(), hasher(&self.hash));
        hasher.streamed_part(size, |update_hash| {
            let mut buffer = vec![0; HASH_CHUNK_BYTES.min(size)];
            for section in sections {
                for first in (0..section.size()).step_by(HASH_CHUNK_BYTES) {
                    let chunk = &mut buffer[..HASH_CHUNK_BYTES.min(section.size() - first)];
                    section.read(first, chunk)?;
                    update_hash(chunk);
                }
            }
            io::Result::Ok(())
        })?;
        Ok(hasher.finish())
    }
}

/// Replaces `values` by a range of the vector's floats, reusing their memory.
fn read_floats(vector: &Blob, range: Range<usize>, values: &mut Vec<f32>) -> io::Result<()> {
    values.resize(range.len(), 0.0);
    vector.read(4 * range.start, bytemuck::cast_slice_mut(values))?;
    if cfg!(target_endian = "big") {
        values.iter_mut().for_each(|value| *value = f32::from_le_bytes(value.to_ne_bytes()));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
