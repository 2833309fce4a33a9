//! Shamir sharing of a node's two seeds. The *self seed* generates the node's self mask, and the *escrow seed* lets the
//! aggregator decrypt the node's pairwise mask secrets if the node drops out.
//!
//! The *dealer* owns the seeds. It publishes the hash of each share, and seals (encrypts) a pair of shares for each
//! *holder*. A holder's *slot* is the x-coordinate of its shares.

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, RandomizedNonceKey, UnboundKey};
use aws_lc_rs::error::Unspecified;
use rand_core::RngCore;
use zeroize::{Zeroize as _, Zeroizing};

use crate::digest::{Digest, hash};
use crate::fault::Fault;
use crate::fips;
use crate::graph::Graph;
use crate::ids::{NodeIndex, NodeSet};
use crate::messages::SEALED_SHARES;
use crate::secret::{EscrowSeed, EscrowShare, SelfSeed, SelfShare, ShareKey};
use crate::shamir;

/// Bytes of the nonce in front of a sealed pair.
const NONCE_BYTES: usize = 12;

/// One holder's shares of a dealer's two seeds.
pub(crate) struct SharePair {
    pub(crate) self_share: SelfShare,
    pub(crate) escrow_share: EscrowShare,
}

impl SharePair {
    /// Hash of the share of the self seed, as its dealer publishes it.
    pub(crate) fn self_hash(&self, ctx: &Digest, from: NodeIndex, to: NodeIndex) -> Digest {
        self_share_hash(ctx, from, to, self.self_share.expose())
    }

    /// Hash of the share of the escrow seed, as its dealer publishes it.
    pub(crate) fn escrow_hash(&self, ctx: &Digest, from: NodeIndex, to: NodeIndex) -> Digest {
        escrow_share_hash(ctx, from, to, self.escrow_share.expose())
    }

    /// Seals the pair for its holder with AES-256-GCM. Context, dealer and holder are the associated data.
    ///
    /// The key is single-use, but a node whose disk was rolled back would reuse it for different shares. The nonce is
    /// therefore random, so that the ciphertexts from before and after a rollback do not reveal the XOR of the shares.
    pub(crate) fn seal(
        &self,
        key: &ShareKey,
        ctx: &Digest,
        from: NodeIndex,
        to: NodeIndex,
        rng: &mut dyn RngCore,
    ) -> Result<[u8; SEALED_SHARES], Fault> {
        let aad = Aad::from(associated_data(ctx, from, to));
        self.seal_with(key, aad, (!fips::is_enabled()).then_some(rng))
    }

    /// Seals the pair. If `rng` is `None`, the cryptographic library generates the nonce, as FIPS 140 requires.
    fn seal_with(
        &self,
        key: &ShareKey,
        aad: Aad<[u8; 36]>,
        rng: Option<&mut dyn RngCore>,
    ) -> Result<[u8; SEALED_SHARES], Fault> {
        let mut out = [0u8; SEALED_SHARES];
        let (nonce, sealed) = out.split_at_mut(NONCE_BYTES);
        let (body, tag) = sealed.split_at_mut(64);
        let (first, second) = body.split_at_mut(32);
        first.copy_from_slice(self.self_share.expose());
        second.copy_from_slice(self.escrow_share.expose());
        let sealed = match rng {
            Some(rng) => {
                let mut random_nonce = [0u8; NONCE_BYTES];
                rng.fill_bytes(&mut random_nonce);
                nonce.copy_from_slice(&random_nonce);
                let nonce = Nonce::assume_unique_for_key(random_nonce);
                UnboundKey::new(&AES_256_GCM, key.expose()).and_then(|key| {
                    LessSafeKey::new(key).seal_in_place_separate_tag(nonce, aad, body)
                })
            }
            None => aead(key).and_then(|key| {
                let (random_nonce, tag) = key.seal_in_place_separate_tag(aad, body)?;
                nonce.copy_from_slice(random_nonce.as_ref());
                Ok(tag)
            }),
        };
        let Ok(auth_tag) = sealed else {
            out.zeroize();
            return Err(Fault::Crypto { what: "sealing shares" });
        };
        tag.copy_from_slice(auth_tag.as_ref());
        Ok(out)
    }

    /// Decrypts the output of [`Self::seal`]. Returns `None` if it was not sealed under this key for this context,
    /// dealer and holder.
    pub(crate) fn open(
        key: &ShareKey,
        ctx: &Digest,
        from: NodeIndex,
        to: NodeIndex,
        sealed: &[u8; SEALED_SHARES],
    ) -> Result<Option<Self>, Fault> {
        let mut buffer = Zeroizing::new(*sealed);
        let aad = Aad::from(associated_data(ctx, from, to));
        let (nonce, sealed) = buffer.split_at_mut(NONCE_BYTES);
        let key = aead(key).map_err(|_| Fault::Crypto { what: "AES-256-GCM key" })?;
        let Ok(plain) = key.open_in_place(read_nonce(nonce)?, aad, sealed) else {
            return Ok(None);
        };
        let Some((first, rest)) = plain.split_first_chunk::<32>() else { return Ok(None) };
        let Some((second, [])) = rest.split_first_chunk::<32>() else { return Ok(None) };
        let (self_bytes, escrow_bytes) = (SelfShare::copied(first), EscrowShare::copied(second));
        Ok(Some(Self { self_share: self_bytes, escrow_share: escrow_bytes }))
    }
}

/// Splits both seeds into one pair of shares per holder; `holders` pairs each holder with its slot. If the
/// communication graph is complete, the dealer is also a holder.
pub(crate) fn deal(
    self_seed: &SelfSeed,
    escrow_seed: &EscrowSeed,
    threshold: u16,
    holders: &[(NodeIndex, u8)],
    rng: &mut dyn RngCore,
) -> Result<Vec<(NodeIndex, SharePair)>, Fault> {
    let slots: Vec<u8> = holders.iter().map(|(_, slot)| *slot).collect();
    let to_fault = |error: shamir::ShamirError| Fault::misuse(error.to_string());
    let threshold = usize::from(threshold);
    let self_shares = shamir::deal(self_seed.expose(), threshold, &slots, rng).map_err(to_fault)?;
    let escrow_shares =
        shamir::deal(escrow_seed.expose(), threshold, &slots, rng).map_err(to_fault)?;
    let pairs =
        self_shares.iter().zip(&escrow_shares).map(|(self_share, escrow_share)| SharePair {
            self_share: SelfShare::copied(self_share),
            escrow_share: EscrowShare::copied(escrow_share),
        });
    Ok(holders.iter().map(|(holder, _)| *holder).zip(pairs).collect())
}

/// Returns the holders of `dealer`'s shares within `cohort` and their slots, sorted by node index. The holders and the
/// slots are derived from the communication graph, not taken from a message.
pub(crate) fn holders(graph: &Graph, dealer: NodeIndex, cohort: &NodeSet) -> Vec<(NodeIndex, u8)> {
    let holders = graph.holders(dealer).intersection(cohort);
    holders.iter().filter_map(|holder| Some((holder, graph.slot(dealer, holder)?))).collect()
}

/// Returns the hash against which a revealed share of a self seed is verified.
pub(crate) fn self_share_hash(
    ctx: &Digest,
    from: NodeIndex,
    to: NodeIndex,
    share: &[u8; 32],
) -> Digest {
    hash("self share", &[&ctx.0, &from.to_bytes(), &to.to_bytes(), share])
}

/// Returns the hash against which a revealed share of an escrow seed is verified.
pub(crate) fn escrow_share_hash(
    ctx: &Digest,
    from: NodeIndex,
    to: NodeIndex,
    share: &[u8; 32],
) -> Digest {
    hash("escrow share", &[&ctx.0, &from.to_bytes(), &to.to_bytes(), share])
}

fn aead(key: &ShareKey) -> Result<RandomizedNonceKey, Unspecified> {
    RandomizedNonceKey::new(&AES_256_GCM, key.expose())
}

fn read_nonce(bytes: &[u8]) -> Result<Nonce, Fault> {
    Nonce::try_assume_unique_for_key(bytes).map_err(|_| Fault::Crypto { what: "AES-256-GCM nonce" })
}

/// Concatenates the 32-byte context and the 2-byte indices of dealer and holder.
fn associated_data(ctx: &Digest, from: NodeIndex, to: NodeIndex) -> [u8; 36] {
    let mut out = [0u8; 36];
    let bytes = ctx.0.into_iter().chain(from.to_bytes()).chain(to.to_bytes());
    for (target, byte) in out.iter_mut().zip(bytes) {
        *target = byte;
    }
    out
}

#[cfg(test)]
mod tests {
    use rand_chacha::ChaCha20Rng;
    use rand_chacha::rand_core::SeedableRng as _;

    use super::*;

    #[test]
    fn sealed_pairs_open_only_for_their_holder_dealer_and_context() {
        let mut rng = ChaCha20Rng::seed_from_u64(3);
        let (self_seed, escrow_seed) = (SelfSeed::random(&mut rng), EscrowSeed::random(&mut rng));
        let holders = [0, 1, 2, 3].map(|node| (NodeIndex(node), node as u8 + 1));
        let dealt = deal(&self_seed, &escrow_seed, 3, &holders, &mut rng).unwrap();
        assert_eq!(dealt.len(), 4);
        let (ctx, other) = (hash("c", &[]), hash("d", &[]));
        let key = ShareKey::copied(&[8; 32]);
        let (from, to) = (NodeIndex(0), NodeIndex(2));
        let sealed = dealt[2].1.seal(&key, &ctx, from, to, &mut rng).unwrap();
        let open = |key: &ShareKey, ctx, from, to, sealed: &[u8; SEALED_SHARES]| {
            SharePair::open(key, ctx, from, to, sealed).unwrap()
        };
        let opened = open(&key, &ctx, from, to, &sealed).unwrap();
        assert_eq!(opened.self_share.expose(), dealt[2].1.self_share.expose());
        assert_eq!(opened.escrow_share.expose(), dealt[2].1.escrow_share.expose());
        assert!(open(&key, &other, from, to, &sealed).is_none());
        assert!(open(&key, &ctx, to, from, &sealed).is_none());
        assert!(open(&ShareKey::copied(&[9; 32]), &ctx, from, to, &sealed).is_none());
        // Alter a byte of the nonce, of the ciphertext and of the authentication tag.
        for at in [0, 40, 91] {
            let mut altered = sealed;
            altered[at] ^= 1;
            assert!(open(&key, &ctx, from, to, &altered).is_none());
        }
        // After a disk rollback, a node encrypts different shares under the same key. The two ciphertexts must not
        // reveal the difference of the shares.
        let again = dealt[1].1.seal(&key, &ctx, from, to, &mut rng).unwrap();
        let (first, second) = (dealt[2].1.self_share.expose(), dealt[1].1.self_share.expose());
        let leaked = (0..32)
            .all(|i| sealed[NONCE_BYTES + i] ^ again[NONCE_BYTES + i] == first[i] ^ second[i]);
        assert!(!leaked);
        let mut altered = sealed;
        altered[40] ^= 1;
        assert!(open(&key, &ctx, from, to, &altered).is_none());
    }

    #[test]
    fn pairs_sealed_with_fips_nonces_open_in_either_mode() {
        let pair = SharePair {
            self_share: SelfShare::copied(&[1; 32]),
            escrow_share: EscrowShare::copied(&[2; 32]),
        };
        let (key, ctx) = (ShareKey::copied(&[8; 32]), hash("c", &[]));
        let (from, to) = (NodeIndex(0), NodeIndex(2));
        let aad = || Aad::from(associated_data(&ctx, from, to));
        let [mut one, other] = [(); 2].map(|()| pair.seal_with(&key, aad(), None).unwrap());
        assert_ne!(one[..NONCE_BYTES], other[..NONCE_BYTES]);
        let opened = SharePair::open(&key, &ctx, from, to, &other).unwrap().unwrap();
        assert_eq!(opened.escrow_share.expose(), &[2; 32]);
        // Decrypt the shares with `LessSafeKey`, the key type that seals them outside FIPS mode.
        let non_fips_key = LessSafeKey::new(UnboundKey::new(&AES_256_GCM, key.expose()).unwrap());
        let (nonce, sealed) = one.split_at_mut(NONCE_BYTES);
        let opened = non_fips_key.open_in_place(read_nonce(nonce).unwrap(), aad(), sealed).unwrap();
        assert_eq!(opened.to_vec(), [[1u8; 32], [2; 32]].concat());
    }

    #[test]
    fn share_hash_depends_on_kind_dealer_and_holder() {
        let (ctx, share) = (Digest::ZERO, [1u8; 32]);
        let (a, b) = (NodeIndex(1), NodeIndex(2));
        let found = self_share_hash(&ctx, a, b, &share);
        assert_ne!(found, self_share_hash(&ctx, b, a, &share));
        assert_ne!(found, escrow_share_hash(&ctx, a, b, &share));
    }
}
