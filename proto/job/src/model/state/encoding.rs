//! The canonical little-endian bytes of a model state. They are written in sections, so that they can be hashed and
//! stored without holding the whole encoding in memory.
//!
//! ```text
//! header | parameters | momentum | second moment or control variate | short values | parameters of the best evaluation
//!        | compared model
//! ```

use std::sync::Arc;

use tributary_secagg::{Digest, Hasher};

use super::sections::{CENTRING_SUMS, LABEL_WATCHES, RECOUNTS, ROW_COUNTS};
use super::{MAGIC, MAGIC_ADAM, MAGIC_SCAFFOLD, ModelState, group_sums};
use crate::manifest::JobHash;

/// Floats per chunk, few enough to stay in the processor's cache.
const CHUNK_FLOATS: usize = 64 * 1024;

/// The canonical bytes of a model state, for storing it. Clones share them.
#[derive(Debug, Clone)]
pub enum EncodedState {
    /// The state itself, whose vectors are read where they are.
    Shared(Arc<ModelState>),
    /// Bytes that another party has sent.
    Bytes(Arc<Vec<u8>>),
}

impl EncodedState {
    /// Returns the number of bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        match self {
            Self::Shared(state) => {
                state.size(&state.header(state.parameters.len()), &state.short_values())
            }
            Self::Bytes(bytes) => bytes.len(),
        }
    }

    /// Passes the bytes to `sink` in chunks, in order.
    pub fn write(&self, sink: &mut dyn FnMut(&[u8])) {
        match self {
            Self::Shared(state) => {
                state.write(&state.header(state.parameters.len()), &state.short_values(), sink);
            }
            Self::Bytes(bytes) => bytes.chunks(4 * CHUNK_FLOATS).for_each(sink),
        }
    }

    /// Copies the bytes into one vector.
    #[must_use]
    pub fn to_vec(&self) -> Vec<u8> {
        match self {
            Self::Shared(state) => state.encode(),
            Self::Bytes(bytes) => bytes.to_vec(),
        }
    }
}

impl From<Vec<u8>> for EncodedState {
    fn from(bytes: Vec<u8>) -> Self {
        Self::Bytes(Arc::new(bytes))
    }
}

impl ModelState {
    /// Returns the hash of everything that the next round depends on. The hashed data include the job's hash, so a
    /// round certificate for this state is invalid for any other job, even one with the same agencies and model.
    pub fn hash(&self, job: &JobHash) -> Digest {
        let (header, short) = (self.header(self.parameters.len()), self.short_values());
        let mut hasher = hasher(job);
        hasher.streamed_part(self.size(&header, &short), |sink| self.write(&header, &short, sink));
        hasher.finish()
    }

    /// Returns the state's canonical bytes.
    pub fn encode(&self) -> Vec<u8> {
        let (header, short) = (self.header(self.parameters.len()), self.short_values());
        let mut out = Vec::with_capacity(self.size(&header, &short));
        self.write(&header, &short, &mut |bytes| out.extend_from_slice(bytes));
        out
    }

    /// Encodes the header, for vectors of length `parameters`.
    pub(crate) fn header(&self, parameters: usize) -> Vec<u8> {
        let magic = match (&self.second_moment, &self.control) {
            (Some(_), _) => MAGIC_ADAM,
            (None, Some(_)) => MAGIC_SCAFFOLD,
            (None, None) => MAGIC,
        };
        let numbers = [self.completed, parameters as u32, self.normalisation.mean.len() as u32];
        magic.iter().copied().chain(numbers.into_iter().flat_map(u32::to_le_bytes)).collect()
    }

    /// Returns the model-sized vectors in encoding order: parameters, momentum, and the second moment or control
    /// variate if present.
    pub(crate) fn vectors_mut(&mut self) -> impl Iterator<Item = &mut Vec<f32>> {
        let second_moment_or_control = self.second_moment.as_mut().or(self.control.as_mut());
        [&mut self.parameters, &mut self.momentum].into_iter().chain(second_moment_or_control)
    }

    /// Encodes the short values that follow the model-sized vectors: the normalisation, the clip factor, the row counts,
    /// the centring sums, the recounts, the label watches, the fairness or analysis sums, and the evaluation history.
    pub(crate) fn short_values(&self) -> Vec<u8> {
        let mut out = Vec::new();
        for values in [&self.normalisation.mean, &self.normalisation.inverse_sd] {
            write_floats(values, &mut |bytes| out.extend_from_slice(bytes));
        }
        if let Some(factor) = self.clip_factor {
            out.extend_from_slice(&factor.to_le_bytes());
        }
        ROW_COUNTS.encode_into(self.row_counts.as_deref(), &mut out);
        CENTRING_SUMS.encode_into(self.centring_sums.as_deref(), &mut out);
        RECOUNTS.encode_into(self.recounts.as_deref(), &mut out);
        LABEL_WATCHES.encode_into(self.label_watches.as_deref(), &mut out);
        if let Some(sums) = &self.kept_sums {
            group_sums::encode_into(sums, &mut out);
        }
        if let Some(evaluations) = &self.evaluations {
            evaluations.encode_into(&mut out);
        }
        out
    }

    /// Returns the parameters, the momentum, the second moment or control variate, the model parameters that scored
    /// best in an evaluation, and the compared model. An absent vector is empty.
    fn long_values(&self) -> [&[f32]; 5] {
        let second_moment_or_control = self.second_moment.as_deref().or(self.control.as_deref());
        let best = self.evaluations.as_ref().and_then(|evaluations| evaluations.best.as_ref());
        let best = best.map(|best| best.parameters.as_slice());
        [
            &self.parameters,
            &self.momentum,
            second_moment_or_control.unwrap_or_default(),
            best.unwrap_or_default(),
            &self.compared,
        ]
    }

    fn size(&self, header: &[u8], short: &[u8]) -> usize {
        let floats: usize = self.long_values().iter().map(|values| values.len()).sum();
        header.len() + short.len() + 4 * floats
    }

    fn write(&self, header: &[u8], short: &[u8], sink: &mut dyn FnMut(&[u8])) {
        let [vectors @ .., best, compared] = self.long_values();
        sink(header);
        vectors.into_iter().for_each(|values| write_floats(values, sink));
        sink(short);
        write_floats(best, sink);
        write_floats(compared, sink);
    }
}

/// Returns a state hasher for this job, ready for the state's canonical bytes.
pub(crate) fn hasher(job: &JobHash) -> Hasher {
    let mut hasher = Hasher::new("tributary/state/v1");
    hasher.part(&job.0);
    hasher
}

/// Passes the little-endian bytes of `values` to the callback in chunks. A little-endian processor copies nothing.
pub(crate) fn write_floats(values: &[f32], sink: &mut dyn FnMut(&[u8])) {
    for values in values.chunks(CHUNK_FLOATS) {
        if cfg!(target_endian = "little") {
            sink(bytemuck::cast_slice(values));
        } else {
            sink(&values.iter().flat_map(|value| value.to_le_bytes()).collect::<Vec<u8>>());
        }
    }
}
