//! Microbatch buffers that are reused between calls to the trainer, because allocation would dominate the running time
//! of a training step on few records.
//!
//! A call reads only values that it wrote itself.

use std::fmt;

use super::pass::Pass;
use crate::numerics::mlp::MlpShape;

/// Maximum size in bytes of one thread's buffers. If a single microbatch needs more, the thread gets buffers for just
/// that one, and they are freed after the call.
const MAX_RETAINED_BYTES: usize = 1 << 22;

/// Buffers for several microbatches. A clone is empty, and `Debug` hides the contents.
#[derive(Default)]
pub(super) struct ScratchBuffers(Vec<Pass>);

impl ScratchBuffers {
    /// Returns how many microbatches of `rows` records a thread computes before they are summed. A thread takes as many
    /// as fit in `MAX_RETAINED_BYTES`, and at least one, so that threads synchronise less often.
    pub(super) fn microbatches_per_thread(shape: &MlpShape, rows: usize) -> usize {
        (MAX_RETAINED_BYTES / Pass::bytes(shape, rows)).max(1)
    }

    /// Returns buffers for `count` microbatches of `rows` records.
    pub(super) fn acquire(&mut self, shape: &MlpShape, rows: usize, count: usize) -> &mut [Pass] {
        if self.0.len() < count || self.0.iter().any(|pass| pass.capacity() < rows) {
            self.0 = (0..count).map(|_| Pass::new(shape, rows)).collect();
        }
        &mut self.0[..count]
    }

    /// Frees the buffers if they are too large to retain (see `MAX_RETAINED_BYTES`).
    pub(super) fn free_if_large(&mut self, shape: &MlpShape) {
        let rows = self.0.first().map_or(0, Pass::capacity);
        if Pass::bytes(shape, rows) > MAX_RETAINED_BYTES {
            self.0 = Vec::new();
        }
    }
}

impl Clone for ScratchBuffers {
    fn clone(&self) -> Self {
        Self::default()
    }
}

impl fmt::Debug for ScratchBuffers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScratchBuffers").finish_non_exhaustive()
    }
}
