//! The masking and upload phases at a node (R2 and R3 in `PROTOCOL.md`): accept the vector, validate the grant (the
//! aggregator's list of nodes that may upload; check 5 in `PROTOCOL.md`), apply the masks, wait for the upload turn,
//! and hand over the masked vector for sending once the budget charge is durable.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use zeroize::Zeroizing;

use super::acknowledge::Uploaded;
use super::{Attempt, NodeOutput, State, Transition, Upload};
use crate::CHUNK_LANES;
use crate::context::granted_hash;
use crate::dealing::SharePair;
use crate::digest::Digest;
use crate::fault::Fault;
use crate::ids::{NodeIndex, NodeSet};
use crate::lanes::Lanes;
use crate::mask::{self, Lane, MaskKey, Sign};
use crate::messages::{
    CHUNK_HEAD, MaskedChunk, MaskedDone, Ready as ReadyMessage, SignedMessage as _, UploadGrant,
    UploadTurn,
};
use crate::packing::LaneBits;
use crate::packing::{self, Word};
use crate::secret::{AckKey, EdgeKey, SelfSeed};
use crate::vector::{VectorKind, chunk_hash, root_from_chunk_hashes};

/// A node that holds its peers' shares and waits for the calling program to provide the unmasked input vector.
pub(super) struct AwaitingVector {
    /// The nodes that sent a commit message, except those whose shares this node refused.
    pub(super) accepted: NodeSet,
    /// The digest that the aggregator signed in the accepted share relay.
    pub(super) relay: Digest,
    pub(super) self_seed: SelfSeed,
    /// The pairwise mask secret for each peer.
    pub(super) edges: BTreeMap<NodeIndex, EdgeKey>,
    pub(super) held_shares: BTreeMap<NodeIndex, SharePair>,
    /// For each peer, the MAC key that authenticates acknowledgements of the survivor manifest.
    pub(super) ack_keys: BTreeMap<NodeIndex, AckKey>,
}

impl AwaitingVector {
    pub(super) fn provide(self, attempt: &Attempt, x: Zeroizing<Lanes>) -> Transition {
        let shape = attempt.shape;
        if x.len() != shape.length || !x.fits(shape.bits) {
            return Err(Fault::misuse(format!(
                "the vector is {:?}, the round needs {} lanes of {} bits",
                *x,
                shape.length,
                shape.bits.bits()
            )));
        }
        let ready = ReadyMessage { context: attempt.ctx, relay: self.relay, signature: [0; 64] }
            .signed_by(&attempt.config.identity);
        Ok((State::Ready(Ready { previous_state: self, x }), vec![Attempt::send(ready)]))
    }
}

/// The state of a node that has sent `Ready`.
pub(super) struct Ready {
    previous_state: AwaitingVector,
    x: Zeroizing<Lanes>,
}

impl Ready {
    /// Masks the vector: `y = x + PRG(self) + sum over peers v in P2 of +-PRG(mask_uv)  mod 2^b`. Here u is this node,
    /// P2 is the granted set, and the sign is plus for peers with a higher index. The self seed and the edges (pairwise
    /// mask secrets) are wiped here.
    pub(super) fn on_grant(self, attempt: &Attempt, grant: &UploadGrant) -> Transition {
        attempt.check_signature(grant)?;
        attempt.check_set("granted nodes", &grant.granted, &self.previous_state.accepted)?;
        let Self { previous_state, mut x } = self;
        let AwaitingVector { self_seed, edges, mut held_shares, mut ack_keys, .. } = previous_state;
        let granted = grant.granted.clone();
        let me = attempt.config.me;
        let mut masks = vec![(self_seed.mask_key(&attempt.ctx)?, Sign::Plus)];
        drop(self_seed);
        for (peer, edge) in edges {
            if granted.contains(peer) {
                masks.push((edge.mask_key()?, sign_towards(me, peer)));
            }
        }
        held_shares.retain(|node, _| granted.contains(*node));
        ack_keys.retain(|node, _| granted.contains(*node));
        let packed = match &mut *x {
            Lanes::Narrow(words) => mask_and_pack(attempt, &masks, words),
            Lanes::Wide(words) => mask_and_pack(attempt, &masks, words),
        };
        drop(masks);
        let (frames, hashes): (Vec<Bytes>, Vec<Digest>) = packed.into_iter().unzip();
        let root = root_from_chunk_hashes(VectorKind::Masked, &attempt.ctx, attempt.shape, &hashes);
        let frames = Arc::new(frames);
        Ok((State::Masked(Masked { granted, frames, root, held_shares, ack_keys }), Vec::new()))
    }
}

/// Applies the masks, and packs every chunk into its frame and hashes the packed bytes while the chunk is still in the
/// CPU cache.
fn mask_and_pack<W: Lane + Word>(
    attempt: &Attempt,
    masks: &[(MaskKey, Sign)],
    words: &mut [W],
) -> Vec<(Bytes, Digest)> {
    let (bits, ctx): (LaneBits, &Digest) = (attempt.shape.bits, &attempt.ctx);
    mask::apply_all_then(masks, words, CHUNK_LANES, attempt.config.threads, |index, chunk| {
        let chunk_index = u32::try_from(index).unwrap_or(u32::MAX);
        let head = MaskedChunk::frame_header(ctx, chunk_index, bits.packed_bytes(chunk.len()));
        let frame = packing::pack_with_prefix(&head, bits, chunk);
        let packed = frame.get(CHUNK_HEAD..).unwrap_or_default();
        let hash = chunk_hash(VectorKind::Masked, ctx, index, packed);
        (frame.into(), hash)
    })
}

/// A node that has masked its vector and waits for its turn to upload.
pub(super) struct Masked {
    granted: NodeSet,
    frames: Arc<Vec<Bytes>>,
    root: Digest,
    held_shares: BTreeMap<NodeIndex, SharePair>,
    ack_keys: BTreeMap<NodeIndex, AckKey>,
}

impl Masked {
    pub(super) fn on_turn(self, turn: &UploadTurn) -> Transition {
        if turn.first_chunk != 0 {
            return Err(Fault::aggregator(format!(
                "requested chunk {} before the upload had started",
                turn.first_chunk
            )));
        }
        let payload_hash = self.root;
        Ok((State::AwaitingCharge(self), vec![NodeOutput::ChargeNeeded { payload_hash }]))
    }

    /// Outputs the masked vector for sending. The caller must first make the budget charge durable.
    pub(super) fn release(self, attempt: &Attempt) -> Transition {
        let Self { granted, frames, root, held_shares, ack_keys } = self;
        let granted_hash = granted_hash(&attempt.ctx, &granted);
        let done = MaskedDone { context: attempt.ctx, granted_hash, root, signature: [0; 64] }
            .signed_by(&attempt.config.identity);
        let upload = Upload::new(attempt.ctx, frames, done);
        let outputs = vec![NodeOutput::Upload(upload.clone())];
        let next = Uploaded {
            granted,
            granted_hash,
            root,
            upload,
            turns: 1,
            delivered_chunks: 0,
            held_shares,
            ack_keys,
        };
        Ok((State::Uploaded(next), outputs))
    }
}

/// Returns the sign with which `node` applies its pairwise mask with `peer`. The lower index adds and the higher
/// subtracts, so the mask cancels in the sum.
pub(crate) fn sign_towards(node: NodeIndex, peer: NodeIndex) -> Sign {
    if node < peer { Sign::Plus } else { Sign::Minus }
}
