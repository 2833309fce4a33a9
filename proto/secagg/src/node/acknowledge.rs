//! The acknowledgement phase at a node (R4 and check 7 in `PROTOCOL.md`): accept one survivor manifest, sign it, and
//! compute a MAC on it for every surviving peer. At most one manifest is signed per context, because signing ends this
//! phase.

use std::collections::BTreeMap;

use super::reveal::Acknowledged;
use super::{Attempt, NodeOutput, State, Transition, Upload};
use crate::dealing::SharePair;
use crate::digest::Digest;
use crate::fault::Fault;
use crate::ids::{NodeIndex, NodeSet};
use crate::messages::{SignedMessage as _, SurvivorAck, SurvivorManifest, UploadTurn};
use crate::secret::AckKey;

/// Maximum number of times that the aggregator may request the same upload without having got further. The limit
/// tolerates a few broken connections and bounds wasted bandwidth.
const MAX_UPLOAD_REQUESTS: u8 = 16;

/// The state of a node that has handed over its masked vector for sending to the aggregator.
pub(super) struct Uploaded {
    /// The nodes that are permitted to upload (P2 in `PROTOCOL.md`).
    pub(super) granted: NodeSet,
    pub(super) granted_hash: Digest,
    /// The root hash over the chunk hashes of this node's masked vector.
    pub(super) root: Digest,
    pub(super) upload: Upload,
    /// Number of times that the aggregator has requested the upload.
    pub(super) turns: u8,
    /// The highest chunk index from which the aggregator has requested the upload.
    pub(super) delivered_chunks: u32,
    /// The shares of each dealer's seeds that this node holds, by dealer.
    pub(super) held_shares: BTreeMap<NodeIndex, SharePair>,
    /// For each peer, the pairwise MAC key that authenticates acknowledgements.
    pub(super) ack_keys: BTreeMap<NodeIndex, AckKey>,
}

impl Uploaded {
    /// Resends the identical upload, starting at the first chunk that the aggregator lacks.
    pub(super) fn on_turn(self, turn: &UploadTurn) -> Transition {
        if turn.first_chunk > self.upload.chunks() {
            return Err(Fault::aggregator(format!(
                "asked for chunk {}, but the upload's chunk count is {}",
                turn.first_chunk,
                self.upload.chunks()
            )));
        }
        let resumed = self.upload.resume_at(turn.first_chunk);
        let turns = self.turns + u8::from(turn.first_chunk <= self.delivered_chunks);
        let delivered_chunks = self.delivered_chunks.max(turn.first_chunk);
        if turns > MAX_UPLOAD_REQUESTS {
            return Err(Fault::aggregator(format!("asked for the upload {turns} times")));
        }
        Ok((
            State::Uploaded(Self { turns, delivered_chunks, ..self }),
            vec![NodeOutput::Upload(resumed)],
        ))
    }

    pub(super) fn on_manifest(self, attempt: &Attempt, manifest: SurvivorManifest) -> Transition {
        attempt.check_signature(&manifest)?;
        if manifest.granted_hash != self.granted_hash {
            return Err(Fault::aggregator(
                "sent a survivor manifest for a different P2 (granted set) than this node received",
            ));
        }
        attempt.check_set("survivors", &manifest.survivors, &self.granted)?;
        if manifest.roots.len() != manifest.survivors.len() {
            return Err(Fault::aggregator(
                "listed a number of root hashes that differs from the number of survivors",
            ));
        }
        let own_position = manifest.survivors.iter().position(|node| node == attempt.config.me);
        if own_position.and_then(|own_position| manifest.roots.get(own_position))
            != Some(&self.root)
        {
            return Err(Fault::aggregator("listed the wrong root hash for this node's own vector"));
        }
        let digest = manifest.digest();
        let mut tags = Vec::with_capacity(manifest.survivors.len());
        for peer in attempt.peers_in(&manifest.survivors).iter() {
            let key = self.ack_keys.get(&peer).ok_or_else(|| {
                Fault::misuse(format!("there is no acknowledgement key for node {peer}"))
            })?;
            tags.push((peer, key.tag(attempt.config.me, peer, &digest)?));
        }
        let ack = SurvivorAck { context: attempt.ctx, manifest: digest, signature: [0; 64], tags }
            .signed_by(&attempt.config.identity);
        let Self { granted, held_shares, ack_keys, .. } = self;
        let survivors = manifest.survivors;
        let next = Acknowledged { granted, survivors, manifest: digest, held_shares, ack_keys };
        Ok((State::Acknowledged(next), vec![Attempt::send(ack)]))
    }
}
