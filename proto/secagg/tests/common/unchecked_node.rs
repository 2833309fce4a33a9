//! A node without protocol checks, for tests that demonstrate why a check is needed. It is written from the
//! specification, independently of the crate. It reads its stored ratchet keys, decrypts its shares and reveals any
//! share on request. The module also contains `unmask_single_vector`, with which a dishonest aggregator would recover
//! one node's vector from the revealed shares.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hkdf::{HKDF_SHA256, KeyType, Prk};
use tributary_secagg::mask::{self, MaskKey, Sign};
use tributary_secagg::messages::{RoundCommit, ShareRelay};
use tributary_secagg::shamir::Interpolation;
use tributary_secagg::{Digest, NodeEpoch, NodeIndex, NodeSet};

use super::MAX_ATTEMPTS;

/// A node that answers every request for a share.
pub struct UncheckedNode {
    me: NodeIndex,
    /// For each peer: the peer's index, and this node's shares of the peer's self seed and escrow seed.
    held: Vec<(NodeIndex, [u8; 32], [u8; 32])>,
}

impl UncheckedNode {
    /// Decrypts the shares in `relay` with the key epoch that the node had stored *before* the attempt.
    pub fn new(
        me: NodeIndex,
        stored: &NodeEpoch,
        (round, attempt): (u32, u16),
        relay: &ShareRelay,
    ) -> Self {
        assert_eq!(stored.last_spent(), None, "the stored key ratchet must not have advanced");
        // The stored epoch ends with the chain keys, 32 bytes each, in peer order.
        let bytes = stored.to_secret_bytes();
        let peers: Vec<NodeIndex> = stored.keyed_peers().iter().collect();
        let chains = bytes[bytes.len() - 32 * peers.len()..].as_chunks::<32>().0;
        let steps = round * u32::from(MAX_ATTEMPTS) + u32::from(attempt);
        let mut held = Vec::new();
        for (peer, chain) in peers.iter().zip(chains) {
            let chain = (0..steps).fold(*chain, |chain, _| expand(&chain, "ratchet", &[]));
            let Some(parcel) = relay.parcels.iter().find(|parcel| parcel.from == *peer) else {
                continue;
            };
            let (from, to) = (peer.0.to_le_bytes(), me.0.to_le_bytes());
            let key = expand(&chain, "share", &[&relay.context.0, &from, &to]);
            let aad = [&relay.context.0[..], &from, &to].concat();
            let (nonce, sealed) = parcel.sealed_shares.split_at(12);
            let mut sealed = sealed.to_vec();
            let key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, &key).unwrap());
            let nonce = Nonce::try_assume_unique_for_key(nonce).unwrap();
            let plain = key.open_in_place(nonce, Aad::from(aad), &mut sealed).unwrap();
            let (first, second) = plain.split_at(32);
            held.push((*peer, first.try_into().unwrap(), second.try_into().unwrap()));
        }
        Self { me, held }
    }

    /// Reveals a share of `owner`'s self seed, unconditionally.
    pub fn self_share(&self, owner: NodeIndex) -> (NodeIndex, [u8; 32]) {
        (self.me, self.pair(owner).1)
    }

    /// Reveals a share of `owner`'s escrow seed (which protects its pairwise masks), regardless of earlier requests.
    pub fn escrow_share(&self, owner: NodeIndex) -> (NodeIndex, [u8; 32]) {
        (self.me, self.pair(owner).2)
    }

    fn pair(&self, owner: NodeIndex) -> &(NodeIndex, [u8; 32], [u8; 32]) {
        self.held.iter().find(|(node, ..)| *node == owner).unwrap()
    }
}

/// Unmasks a single node's vector, given its `RoundCommit` message and enough shares of both its seeds. `granted` is
/// the set of nodes that were allowed to upload; the vector has a pairwise mask for each peer in that set.
pub fn unmask_single_vector(
    ctx: &Digest,
    victim: NodeIndex,
    commit: &RoundCommit,
    granted: &NodeSet,
    self_shares: &[(NodeIndex, [u8; 32])],
    escrow_shares: &[(NodeIndex, [u8; 32])],
    masked: &[u32],
) -> Vec<u32> {
    let mut x = masked.to_vec();
    let self_seed = reconstruct_seed(self_shares);
    remove_mask(&expand(&self_seed, "self mask", &[&ctx.0]), Sign::Minus, &mut x);
    let escrow_seed = reconstruct_seed(escrow_shares);
    for entry in commit.entries.iter().filter(|entry| granted.contains(entry.parcel.to)) {
        let peer = entry.parcel.to;
        let pad = expand(&escrow_seed, "seal", &[&ctx.0, &peer.0.to_le_bytes()]);
        let mut edge = entry.sealed_edge;
        edge.iter_mut().zip(pad).for_each(|(byte, pad)| *byte ^= pad);
        // In each pair, the node with the lower index added the mask and the other subtracted it.
        let sign = if victim < peer { Sign::Minus } else { Sign::Plus };
        remove_mask(&expand(&edge, "mask", &[]), sign, &mut x);
    }
    x
}

fn remove_mask(key: &[u8; 32], sign: Sign, lanes: &mut [u32]) {
    mask::apply(&MaskKey::copied(key), sign, lanes);
}

/// Reconstructs a seed from shares; in the complete graph a holder's slot (x-coordinate) is its index plus one.
fn reconstruct_seed(shares: &[(NodeIndex, [u8; 32])]) -> [u8; 32] {
    let slots: Vec<u8> = shares.iter().map(|(node, _)| node.0 as u8 + 1).collect();
    let shares: Vec<&[u8; 32]> = shares.iter().map(|(_, share)| share).collect();
    *Interpolation::at_zero(&slots).unwrap().reconstruct(&shares).unwrap()
}

/// HKDF-Expand under a length-prefixed label.
fn expand(key: &[u8; 32], label: &str, parts: &[&[u8]]) -> [u8; 32] {
    struct KeyLength32;
    impl KeyType for KeyLength32 {
        fn len(&self) -> usize {
            32
        }
    }
    let mut info = Vec::new();
    for part in [label.as_bytes()].iter().chain(parts) {
        info.extend_from_slice(&(part.len() as u64).to_le_bytes());
        info.extend_from_slice(part);
    }
    let mut out = [0; 32];
    let prk = Prk::new_less_safe(HKDF_SHA256, key);
    prk.expand(&[&info], KeyLength32).unwrap().fill(&mut out).unwrap();
    out
}
