//! The upload phase at the aggregator (R3 in `PROTOCOL.md`). It receives masked vectors in chunks from the few nodes
//! that currently have a *turn* (permission to upload), and adds each chunk to the running sum on arrival.
//!
//! A dropout must not leave a partial vector in the sum. The chunks of an unfinished upload are therefore also kept in
//! scratch space, and are subtracted unless the upload ends with the node's signature on the root hash of all its
//! chunks. Memory grows only with the vector length, whereas scratch space grows with both that length and the number
//! of concurrent uploads. Neither grows with the cohort size.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use super::phase_state::{MaskedSum, Relays};
use super::shared::{AttemptState, Phase, PhaseOutcome, Refusal, Shortfall};
use super::survivors::Acknowledging;
use super::{ServerOutput, ServerPhase};
use crate::context::granted_hash;
use crate::digest::Digest;
use crate::ids::{NodeIndex, NodeSet};
use crate::lanes::chunk_range;
use crate::messages::{AbortReason, MaskedChunk, MaskedDone, NodeMessage, UploadTurn};
use crate::spool::Spool;
use crate::sum::Accumulator;
use crate::vector::{ChunkStream, Shape, VectorKind};

/// Receives the masked vectors of the granted nodes, which are those admitted to upload in this attempt.
pub(super) struct Uploading {
    relays: Arc<Relays>,
    granted: NodeSet,
    granted_hash: Digest,
    /// Nodes that are waiting for a turn.
    waiting: VecDeque<NodeIndex>,
    /// Uploads in progress, by node.
    partial: BTreeMap<NodeIndex, PartialUpload>,
    /// Concurrent uploads allowed in addition to the configured number, because of slow uploads.
    extra_turns: usize,
    /// The root hash of each completely uploaded vector, by node.
    roots: BTreeMap<NodeIndex, Digest>,
    shape: Shape,
    /// The running sum of all completed uploads and of the received chunks of unfinished ones.
    sum: Accumulator,
    /// Whether the sum contains chunks that could not be subtracted. Such a sum must never be unmasked.
    corrupted: bool,
}

/// An incomplete upload, whose chunks are in the sum and may have to be subtracted.
struct PartialUpload {
    chunks: ChunkStream,
    spool: Spool,
}

impl Uploading {
    pub(super) fn new(core: &AttemptState, relays: Arc<Relays>, granted: NodeSet) -> Self {
        Self {
            relays,
            granted_hash: granted_hash(&core.ctx, &granted),
            waiting: granted.iter().collect(),
            granted,
            partial: BTreeMap::new(),
            extra_turns: 0,
            roots: BTreeMap::new(),
            shape: core.shape,
            sum: Accumulator::new(core.shape, &core.config.spare),
            corrupted: false,
        }
    }

    fn on_chunk(&mut self, from: NodeIndex, chunk: &MaskedChunk) -> Result<(), Refusal> {
        // The node's vector is already complete, so a repeated chunk is ignored.
        if self.roots.contains_key(&from) {
            return Ok(());
        }
        let Some(upload) = self.partial.get_mut(&from) else {
            return Err("sent a chunk before it was its turn".into());
        };
        if upload.chunks.accept(chunk.index, &chunk.data)? {
            upload.spool.push(&chunk.data);
            self.sum.add(chunk.index as usize, &chunk.data);
        }
        Ok(())
    }

    fn on_done(
        &mut self,
        core: &AttemptState,
        from: NodeIndex,
        done: &MaskedDone,
    ) -> Result<(), Refusal> {
        core.verify_signature(from, done)?;
        if done.granted_hash != self.granted_hash {
            return Err(
                "masked its vector for a set of nodes that differs from the granted set".into()
            );
        }
        let Some(upload) = self.partial.get(&from) else {
            return Err("reported a complete upload before it was its turn".into());
        };
        let root = upload.chunks.root()?;
        if root != done.root {
            return Err("signed a root hash that does not match the vector it sent".into());
        }
        self.partial.remove(&from);
        self.roots.insert(from, root);
        Ok(())
    }

    /// Subtracts an incomplete upload from the sum. Chunks read from scratch space are first verified against their
    /// hashes.
    fn subtract_upload(&mut self, upload: &PartialUpload) {
        let Shape { length, bits } = self.shape;
        let mut chunk = Vec::new();
        for index in 0..upload.chunks.next_chunk() as usize {
            let lanes = chunk_range(length, index);
            chunk.resize(bits.packed_bytes(lanes.len()), 0);
            let read = upload.spool.read(bits.packed_bytes(lanes.start), &mut chunk);
            if read.is_err() || !upload.chunks.matches_accepted(index, &chunk) {
                self.corrupted = true;
                return;
            }
            self.sum.subtract(index, &chunk);
        }
    }
}

impl Phase for Uploading {
    fn phase(&self) -> ServerPhase {
        ServerPhase::Uploading
    }

    fn awaited(&self, core: &AttemptState) -> NodeSet {
        let finished = NodeSet::from_nodes(core.config.roster.size(), self.roots.keys().copied());
        self.granted.intersection(&core.present).difference(&finished)
    }

    fn shortfall(&self, core: &AttemptState) -> Option<Shortfall> {
        if self.corrupted {
            return Some(Shortfall::new(AbortReason::Internal));
        }
        let have = self.roots.len() + self.awaited(core).len();
        Shortfall::check(AbortReason::TooFewUploads, have, core.config.min_survivors)
    }

    fn accept(
        &mut self,
        core: &AttemptState,
        from: NodeIndex,
        message: NodeMessage,
    ) -> Result<(), Refusal> {
        match message {
            NodeMessage::MaskedChunk(chunk) => self.on_chunk(from, &chunk),
            NodeMessage::MaskedDone(done) => self.on_done(core, from, &done),
            _ => Err("sent a message other than its masked vector".into()),
        }
    }

    fn forget(&mut self, node: NodeIndex) {
        if let Some(upload) = self.partial.remove(&node) {
            self.subtract_upload(&upload);
        }
        self.waiting.retain(|waiting| *waiting != node);
    }

    fn emit_pending(&mut self, core: &AttemptState, out: &mut Vec<ServerOutput>) {
        while self.partial.len() < core.config.uploads.get() + self.extra_turns {
            let Some(node) = self.waiting.pop_front() else { return };
            let chunks = ChunkStream::new(VectorKind::Masked, core.ctx, self.shape);
            let concurrent = core.config.uploads.get().min(self.granted.len());
            let bytes = self.shape.bits.packed_bytes(self.shape.length);
            let spool = core.config.scratch.spool_among(bytes, concurrent);
            self.partial.insert(node, PartialUpload { chunks, spool });
            let turn = UploadTurn { context: core.ctx, first_chunk: 0 };
            out.push(ServerOutput::Send(node, turn.into()));
        }
    }

    fn blocking_nodes(&self, core: &AttemptState) -> NodeSet {
        let turns = NodeSet::from_nodes(core.config.roster.size(), self.partial.keys().copied());
        turns.intersection(&core.present)
    }

    fn widen_uploads(&mut self) {
        self.extra_turns += 1;
    }

    fn next_chunk(&self, node: NodeIndex) -> Option<u32> {
        self.partial.get(&node).map(|upload| upload.chunks.next_chunk())
    }

    /// A complete vector stays in the sum even if its node has since dropped out, because the other nodes' shares
    /// reconstruct its self mask.
    fn close(
        mut self: Box<Self>,
        core: &mut AttemptState,
        out: &mut Vec<ServerOutput>,
    ) -> PhaseOutcome {
        let need = core.config.min_survivors;
        if let Some(short) = Shortfall::check(AbortReason::TooFewUploads, self.roots.len(), need) {
            return PhaseOutcome::Abort(short);
        }
        for upload in std::mem::take(&mut self.partial).into_values() {
            self.subtract_upload(&upload);
        }
        if self.corrupted {
            return PhaseOutcome::Abort(Shortfall::new(AbortReason::Internal));
        }
        let Self { relays, granted, granted_hash, roots, sum, .. } = *self;
        let survivors = NodeSet::from_nodes(core.config.roster.size(), roots.keys().copied());
        // Abort if a survivor has too few surviving share holders to reconstruct its self mask. That survivor cannot be
        // excluded instead, because its vector is already in the sum.
        let need = core.config.roster.thresholds.shamir_t;
        let min_holders = core.graph.min_holders(&survivors);
        if let Some(short) = Shortfall::check(AbortReason::TooFewShares, min_holders, need) {
            return PhaseOutcome::Abort(short);
        }
        core.leave_out(&core.cohort.difference(&survivors), out);
        core.survivors = Some(survivors.clone());
        let masked = MaskedSum { relays, granted, survivors, sum };
        let roots = roots.into_values().collect();
        PhaseOutcome::Continue(Box::new(Acknowledging::new(core, masked, granted_hash, roots, out)))
    }
}
