//! Answers an aggregator that asks for a job's newest certified state, because it may have been restored from a backup.
//!
//! The aggregator has published every value in the answer itself. The state comes from the database, because the job
//! may have ended at this node.

use tributary_job::Job;
use tributary_wire::session::{FromNode, HeldState, StateChunk};

use crate::engine::Output;
use crate::state::storage::{Storage, StorageError};

/// Returns the frames that carry the stored state of a job from `first_chunk` on, or one frame that says that there is none.
pub(super) async fn answer(
    storage: &Storage,
    job: [u8; 32],
    first_chunk: u32,
) -> Result<Vec<Output>, StorageError> {
    let hash = hex::encode(job);
    let mut chunks = Vec::new();
    let stored = match storage.model(&hash).await {
        // The other agencies hold the same state, and one lost file must not stop this node.
        Err(error @ StorageError::StateLost { .. }) => {
            tracing::error!("{error}");
            None
        }
        stored => stored?,
    };
    if let Some(stored) = stored
        && let (Ok(planned), Some((state, certificate))) =
            (Job::from_canonical(&stored.manifest), stored.state)
        && let Ok(completed) = planned.plan().read_state(&state).map(|state| state.completed)
    {
        let round = completed.saturating_sub(1);
        chunks.extend(
            StateChunk::split(job, round, &state.into(), &certificate)
                .skip(first_chunk as usize)
                .map(Some),
        );
    } else {
        chunks.push(None);
    }
    let mut sum = storage.evaluation_sum(&hash).await?.filter(|_| first_chunk == 0);
    let frame = |chunk| {
        let evaluation_sum = sum.take().unwrap_or_default();
        Output::Send(FromNode::HeldState(HeldState { job, chunk, evaluation_sum }))
    };
    Ok(chunks.into_iter().map(frame).collect())
}
