//! The aggregator's model. As in `tributary aggregator serve`, it is stored in scratch files, and read and written in
//! chunks.

use std::path::Path;

use anyhow::Result;
use tributary_files::ScratchFolder;
use tributary_secagg::{CHUNK_LANES, PackedSum, Scratch, Spool};

use super::vectors::Arithmetic;

/// Buffers smaller than this many bytes stay in memory, as in `tributary aggregator serve`.
const SPILL_THRESHOLD: usize = 4 << 20;

/// Creates the storage that spills large buffers to temporary files in the run's folder.
pub fn scratch(dir: &Path) -> Scratch {
    let folder = ScratchFolder::new(dir, |error| eprintln!("scratch file error: {error}"));
    Scratch::new(SPILL_THRESHOLD, move || folder.file())
}

/// Parameters in float32.
pub struct Model {
    scratch: Scratch,
    bytes: Spool,
}

impl Model {
    /// Creates the initial model, which has `dim` parameters.
    pub fn initial(dim: u32, scratch: Scratch) -> Self {
        let mut bytes = scratch.spool(4 * dim as usize);
        for first in (0..dim).step_by(CHUNK_LANES) {
            let end = dim.min(first.saturating_add(CHUNK_LANES as u32));
            push(&mut bytes, Arithmetic::initial_model(first..end));
        }
        Self { scratch, bytes }
    }

    /// Replaces the model by the mean that `sum` encodes, calling [`Arithmetic::apply`] chunk by chunk. Returns the
    /// largest deviation from the exact mean.
    ///
    /// # Errors
    /// If the model cannot be read, or is shorter than the sum.
    pub fn apply(&mut self, arithmetic: &Arithmetic, sum: &PackedSum) -> Result<f64> {
        let (mut next_model, mut max_error) = (self.scratch.spool(self.bytes.size()), 0.0_f64);
        for piece in sum.pieces() {
            let mut bytes = vec![[0; 4]; piece.len()];
            self.bytes.read(next_model.size(), bytes.as_flattened_mut())?;
            let mut values: Vec<f32> = bytes.into_iter().map(f32::from_le_bytes).collect();
            max_error = max_error.max(arithmetic.apply(&piece, &mut values)?);
            push(&mut next_model, values);
        }
        self.bytes = next_model;
        Ok(max_error)
    }
}

fn push(spool: &mut Spool, values: Vec<f32>) {
    spool.push(values.into_iter().map(f32::to_le_bytes).collect::<Vec<_>>().as_flattened());
}
