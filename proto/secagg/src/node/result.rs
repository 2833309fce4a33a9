//! The end of a round at a node (check 10 in `PROTOCOL.md`). The node receives the sum, verifies it against its signed
//! root hash, signs the resulting model state, and waits for a quorum certificate on the same state. In this module,
//! `manifest` is the digest of the attempt's survivor manifest (the list of the survivors and their vectors), not of
//! the job's manifest.

use super::{Attempt, NodeOutput, State, Transition};
use crate::CHUNK_LANES;
use crate::digest::Digest;
use crate::fault::Fault;
use crate::ids::NodeSet;
use crate::lanes::Lanes;
use crate::messages::{ResultAck, ResultQc, RoundResult, SignedMessage as _, SumChunk};
use crate::packing::LaneBits;
use crate::vector::{ChunkStream, VectorKind};

/// A node that has sent the aggregator the secret shares that are needed to unmask the sum.
pub(super) struct Revealed {
    survivors: NodeSet,
    manifest: Digest,
    chunks: ChunkStream,
    bits: LaneBits,
    sum: Lanes,
}

impl Revealed {
    pub(super) fn new(attempt: &Attempt, survivors: NodeSet, manifest: Digest) -> Self {
        let chunks = ChunkStream::new(VectorKind::Sum, attempt.ctx, attempt.shape);
        let bits = attempt.shape.bits;
        Self { survivors, manifest, chunks, bits, sum: Lanes::zeros(bits, attempt.shape.length) }
    }

    pub(super) fn received_chunks(&self) -> u32 {
        self.chunks.next_chunk()
    }

    pub(super) fn on_chunk(mut self, chunk: &SumChunk) -> Transition {
        if self.chunks.accept(chunk.index, &chunk.data).map_err(Fault::aggregator)? {
            self.sum.add_packed(self.bits, chunk.index as usize * CHUNK_LANES, &chunk.data);
        }
        Ok((State::Revealed(self), Vec::new()))
    }

    pub(super) fn on_result(self, attempt: &Attempt, result: &RoundResult) -> Transition {
        attempt.check_signature(result)?;
        if result.manifest != self.manifest {
            return Err(Fault::aggregator("sent the result of another survivor manifest"));
        }
        let sum_root = self.chunks.root().map_err(Fault::aggregator)?;
        if sum_root != result.sum_root {
            return Err(Fault::aggregator(format!(
                "signed the sum root {} but sent a sum with root {sum_root}",
                result.sum_root
            )));
        }
        let Self { survivors, manifest, sum, .. } = self;
        let next =
            Opened { survivors: survivors.clone(), manifest, sum_root, early_certificate: None };
        Ok((State::Opened(next), vec![NodeOutput::Opened { sum, survivors, sum_root }]))
    }
}

/// A node that has the sum.
pub(super) struct Opened {
    survivors: NodeSet,
    manifest: Digest,
    sum_root: Digest,
    early_certificate: Option<ResultQc>,
}

impl Opened {
    /// Stores a certificate that arrived before this node computed the new model state. The certificate is verified
    /// once that state is available.
    pub(super) fn store_early_certificate(mut self, quorum: ResultQc) -> State {
        self.early_certificate = Some(quorum);
        State::Opened(self)
    }

    pub(super) fn attest(self, attempt: &Attempt, state_hash: Digest) -> Transition {
        let Self { survivors, manifest, sum_root, early_certificate: early } = self;
        let ack = ResultAck {
            context: attempt.ctx,
            manifest,
            sum_root,
            state_hash,
            survivors: survivors.clone(),
            signature: [0; 64],
        }
        .signed_by(&attempt.config.identity);
        let attested = Attested { survivors, manifest, sum_root, state_hash };
        let mut outputs = vec![Attempt::send(ack)];
        let Some(quorum) = early else { return Ok((State::Attested(attested), outputs)) };
        let (state, more) = attested.on_quorum(attempt, quorum)?;
        outputs.extend(more);
        Ok((state, outputs))
    }
}

/// A node that has signed the hash of its new model state.
pub(super) struct Attested {
    survivors: NodeSet,
    manifest: Digest,
    sum_root: Digest,
    state_hash: Digest,
}

impl Attested {
    pub(super) fn on_quorum(self, attempt: &Attempt, quorum: ResultQc) -> Transition {
        quorum.verify(&attempt.config.roster)?;
        if quorum.manifest_hash != self.manifest || quorum.survivors != self.survivors {
            return Err(Fault::aggregator(
                "presented a result certificate of another survivor manifest",
            ));
        }
        if quorum.sum_root != self.sum_root {
            return Err(Fault::aggregator(format!(
                "sent this node a sum (root {}) that differs from the quorum's (root {})",
                self.sum_root, quorum.sum_root
            )));
        }
        if quorum.state_hash != self.state_hash {
            return Err(Fault::incompatible(format!(
                "a quorum computed state {}, but this node computed state {} from the same sum",
                quorum.state_hash, self.state_hash
            )));
        }
        Ok((State::Certified, vec![NodeOutput::Certified(quorum)]))
    }
}
