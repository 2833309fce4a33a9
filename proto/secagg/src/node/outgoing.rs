//! The outgoing masked vector. It is held in memory as encoded frames, so that a node sends it without copying. It is
//! already masked and contains no secret.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;

use crate::digest::Digest;
use crate::messages::{CHUNK_HEAD, MaskedChunk, MaskedDone, NodeMessage};

/// The messages of an upload in sending order: the chunks, then `MaskedDone`. The caller need not store them, because
/// the state machine returns the same upload when the aggregator asks to resume.
#[derive(Clone, PartialEq, Eq)]
pub struct Upload {
    context: Digest,
    /// One encoded `MaskedChunk` frame per chunk.
    chunks: Arc<Vec<Bytes>>,
    done: Option<MaskedDone>,
    next: u32,
}

impl Upload {
    pub(super) fn new(context: Digest, chunks: Arc<Vec<Bytes>>, done: MaskedDone) -> Self {
        Self { context, chunks, done: Some(done), next: 0 }
    }

    /// Returns the same upload, resumed at `first_chunk`.
    pub(super) fn resume_at(&self, first_chunk: u32) -> Self {
        Self { next: first_chunk, ..self.clone() }
    }

    /// Returns the context hash of the attempt that this upload belongs to.
    #[must_use]
    pub fn context(&self) -> Digest {
        self.context
    }

    /// Returns the number of chunks in the whole vector.
    #[must_use]
    pub fn chunks(&self) -> u32 {
        u32::try_from(self.chunks.len()).unwrap_or(u32::MAX)
    }

    /// Returns the remaining messages as frames, identical to the output of [`NodeMessage::encode`]. The bytes are
    /// shared with the state machine, not copied.
    pub fn into_frames(mut self) -> impl Iterator<Item = Bytes> + Send {
        std::iter::from_fn(move || match self.next_chunk() {
            Some(frame) => Some(frame),
            None => self.done.take().map(|done| NodeMessage::from(done).encode().into()),
        })
    }

    fn next_chunk(&mut self) -> Option<Bytes> {
        let frame = self.chunks.get(self.next as usize).cloned()?;
        self.next += 1;
        Some(frame)
    }
}

impl Iterator for Upload {
    type Item = NodeMessage;

    fn next(&mut self) -> Option<NodeMessage> {
        let index = self.next;
        let Some(frame) = self.next_chunk() else {
            return self.done.take().map(NodeMessage::from);
        };
        let data = frame.get(CHUNK_HEAD..).unwrap_or_default().to_vec();
        Some(MaskedChunk { context: self.context, index, data }.into())
    }
}

impl fmt::Debug for Upload {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Upload(chunk {} of {})", self.next, self.chunks())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn upload_frames_equal_the_encoded_messages() {
        let context = crate::digest::hash("ctx", &[]);
        let frame = |index: u32, lanes: &[u8]| {
            let mut frame = MaskedChunk::frame_header(&context, index, lanes.len());
            assert_eq!(frame.len(), CHUNK_HEAD);
            frame.extend_from_slice(lanes);
            Bytes::from(frame)
        };
        let chunks = Arc::new(vec![frame(0, &[1, 2, 3]), frame(1, &[4])]);
        let (granted_hash, root) = (context, context);
        let done = MaskedDone { context, granted_hash, root, signature: [7; 64] };
        let upload = Upload::new(context, chunks, done);
        for upload in [upload.clone(), upload.resume_at(1), upload.resume_at(2)] {
            let encoded: Vec<Bytes> = upload.clone().map(|m| m.encode().into()).collect();
            assert_eq!(upload.into_frames().collect::<Vec<_>>(), encoded);
        }
    }
}
