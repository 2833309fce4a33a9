//! Proofs of protocol violations, which a third party can verify with only the roster. A proof consists of signed
//! messages that contradict each other or a commitment.
//!
//! A *dealer* splits its self seed (the seed of its own mask) and its escrow seed (which encrypts its pairwise mask
//! secrets) into Shamir shares. Its commit message has one *parcel* of encrypted shares for each *holder*, which the
//! aggregator forwards in a *relay*. An *edge* is the secret behind two peers' pairwise mask. See "Notation" in
//! `PROTOCOL.md`.

use crate::codec::{DecodeError, Limits, Reader, Writer};
use crate::dealing::{escrow_share_hash, self_share_hash};
use crate::digest::Digest;
use crate::ids::{NodeIndex, Party};
use crate::messages::{
    Kind, NodeMessage, RoundCommit, ServerMessage, ShareRelay, SignedMessage, UnmaskShares,
};
use crate::roster::Roster;
use crate::secret::{EscrowSeed, SelfSeed};
use crate::shamir::Interpolation;

/// Signed frames that together prove which party violated the protocol, even if other parties lie.
///
/// Only [`Evidence::AlteredRelay`] can be rebutted. A dealer that signed two commits can collude with a holder to frame
/// an honest aggregator: they present the second commit together with the relay that was made from the first. The
/// aggregator rebuts this by presenting both commits as the dealer's [`Evidence::Equivocation`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Evidence {
    /// One party signed two different messages of the same kind under the same context hash.
    Equivocation {
        /// The first message.
        first: Vec<u8>,
        /// The conflicting message.
        second: Vec<u8>,
    },
    /// A holder revealed a share that differs from the one it accepted. The holder's `Ready` message identifies the
    /// relay, which contains the hash of the share.
    BadShare {
        /// The holder's `Ready`.
        ready: Vec<u8>,
        /// The `ShareRelay` that the `Ready` identifies.
        relay: Vec<u8>,
        /// The holder's `UnmaskShares`.
        shares: Vec<u8>,
    },
    /// A node revealed a share of its own seed, and the share does not match the hash in the node's commit.
    BadOwnShare {
        /// The dealer's `RoundCommit`.
        commit: Vec<u8>,
        /// The dealer's `UnmaskShares`.
        shares: Vec<u8>,
    },
    /// Shares that all match the dealer's hashes reconstruct a value that contradicts the dealer's commitment.
    BadDealing {
        /// The dealer's `RoundCommit`, which lists each holder's slot (Shamir x-coordinate).
        commit: Vec<u8>,
        /// `UnmaskShares` of `shamir_t` holders.
        shares: Vec<Vec<u8>>,
    },
    /// The aggregator relayed a parcel that differs from the one the dealer signed.
    AlteredRelay {
        /// The dealer's `RoundCommit`.
        commit: Vec<u8>,
        /// The aggregator's `ShareRelay` to the holder.
        relay: Vec<u8>,
    },
}

/// The reason why evidence fails verification.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EvidenceError {
    /// A frame of the evidence cannot be decoded.
    #[error("a message in the evidence cannot be read: {0}")]
    Unreadable(#[from] DecodeError),
    /// The frames decode but prove no violation.
    #[error("the evidence is inconclusive: {0}")]
    Inconclusive(&'static str),
}

const NO_VIOLATION: EvidenceError = EvidenceError::Inconclusive("all messages follow the protocol");

impl Evidence {
    /// Verifies the evidence, and returns the offending party with a description of the violation.
    ///
    /// # Errors
    /// [`EvidenceError`] if the messages prove nothing.
    pub fn verify(&self, roster: &Roster) -> Result<(Party, String), EvidenceError> {
        let limits = Limits::for_members(roster.size());
        match self {
            Self::Equivocation { first, second } => {
                verify_equivocation(roster, &limits, first, second)
            }
            Self::BadShare { ready, relay, shares } => {
                verify_bad_share(roster, &limits, ready, relay, shares)
            }
            Self::BadOwnShare { commit, shares } => {
                verify_bad_own_share(roster, &limits, commit, shares)
            }
            Self::BadDealing { commit, shares } => {
                verify_bad_dealing(roster, &limits, commit, shares)
            }
            Self::AlteredRelay { commit, relay } => {
                verify_altered_relay(roster, &limits, commit, relay)
            }
        }
    }

    /// Canonical bytes, for a log or a file.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let (kind, frames): (u8, Vec<&Vec<u8>>) = match self {
            Self::Equivocation { first, second } => (1, vec![first, second]),
            Self::BadShare { ready, relay, shares } => (2, vec![ready, relay, shares]),
            Self::BadOwnShare { commit, shares } => (5, vec![commit, shares]),
            Self::BadDealing { commit, shares } => {
                (3, [commit].into_iter().chain(shares).collect())
            }
            Self::AlteredRelay { commit, relay } => (4, vec![commit, relay]),
        };
        let mut writer = Writer::new();
        writer.u8(kind);
        writer.count(frames.len());
        for frame in frames {
            writer.chunk(frame);
        }
        writer.finish()
    }

    /// Reads what [`Self::encode`] writes.
    ///
    /// # Errors
    /// [`DecodeError`] if the bytes are anything else.
    pub fn decode(bytes: &[u8], limits: &Limits) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let kind = reader.u8()?;
        // The largest proof, `BadDealing`, has a commit and one frame per holder. Each frame has a 4-byte length
        // prefix.
        let max_frames = limits.members.saturating_add(1);
        let frames = reader.list(max_frames, 4, |reader| reader.blob(limits.max_frame))?;
        reader.finish()?;
        let mut frames = frames.into_iter();
        let missing = DecodeError::Malformed("evidence lacks a message");
        let first = frames.next().ok_or(missing.clone())?;
        let rest: Vec<Vec<u8>> = frames.collect();
        let single_frame = |rest: Vec<Vec<u8>>| match <[Vec<u8>; 1]>::try_from(rest) {
            Ok([frame]) => Ok(frame),
            Err(_) => Err(missing.clone()),
        };
        Ok(match kind {
            1 => Self::Equivocation { first, second: single_frame(rest)? },
            2 => {
                let [relay, shares] =
                    <[Vec<u8>; 2]>::try_from(rest).map_err(|_| missing.clone())?;
                Self::BadShare { ready: first, relay, shares }
            }
            3 => Self::BadDealing { commit: first, shares: rest },
            4 => Self::AlteredRelay { commit: first, relay: single_frame(rest)? },
            5 => Self::BadOwnShare { commit: first, shares: single_frame(rest)? },
            _ => return Err(DecodeError::Malformed("unknown kind of evidence")),
        })
    }
}

/// Verifies that one party signed both conflicting frames. Below, `a` and `b` are (statement hash, signature) pairs.
fn verify_equivocation(
    roster: &Roster,
    limits: &Limits,
    first: &[u8],
    second: &[u8],
) -> Result<(Party, String), EvidenceError> {
    if first == second {
        return Err(EvidenceError::Inconclusive("the two messages are the same"));
    }
    if let (Ok(one), Ok(other)) =
        (NodeMessage::decode(first, limits), NodeMessage::decode(second, limits))
    {
        if one.kind() != other.kind() || one.context() != other.context() {
            return Err(EvidenceError::Inconclusive("the messages differ in kind or context"));
        }
        let (Some(a), Some(b)) = (one.signed_statement(), other.signed_statement()) else {
            return Err(EvidenceError::Inconclusive("messages of this kind are not signed"));
        };
        if a.0 == b.0 {
            return Err(EvidenceError::Inconclusive("the signed statements are identical"));
        }
        let signer =
            roster.members.iter().zip(0u16..).find(|(key, _)| {
                key.verify(&a.0.0, &a.1).is_ok() && key.verify(&b.0.0, &b.1).is_ok()
            });
        let (_, node) =
            signer.ok_or(EvidenceError::Inconclusive("no single member signed both messages"))?;
        let violation = format!("signed two different {} messages in one context", one.kind());
        return Ok((Party::Node(NodeIndex(node)), violation));
    }
    let one = ServerMessage::decode(first, limits)?;
    let other = ServerMessage::decode(second, limits)?;
    if one.kind() == Kind::Abort {
        return Err(EvidenceError::Inconclusive("abort reasons may differ between nodes"));
    }
    if one.kind() != other.kind() || one.context() != other.context() {
        return Err(EvidenceError::Inconclusive("the messages differ in kind or context"));
    }
    let (Some(a), Some(b)) = (one.signed_statement(), other.signed_statement()) else {
        return Err(EvidenceError::Inconclusive("messages of this kind are not signed"));
    };
    if a.0 == b.0 {
        return Err(EvidenceError::Inconclusive("the signed statements are identical"));
    }
    let key = &roster.aggregator;
    if key.verify(&a.0.0, &a.1).is_err() || key.verify(&b.0.0, &b.1).is_err() {
        return Err(EvidenceError::Inconclusive("the aggregator did not sign both messages"));
    }
    // Each node gets its own relay, so two relays contradict each other only if their parcels have the same recipient
    // or they list different sets of nodes as having committed.
    if let (ServerMessage::ShareRelay(one), ServerMessage::ShareRelay(other)) = (&one, &other) {
        let to = |relay: &ShareRelay| relay.parcels.first().map(|parcel| parcel.to);
        if to(one) != to(other) && one.committed == other.committed {
            return Err(EvidenceError::Inconclusive("the relays are for different nodes"));
        }
    }
    let violation = format!("signed two different {} messages in one context", one.kind());
    Ok((Party::Aggregator, violation))
}

fn verify_bad_share(
    roster: &Roster,
    limits: &Limits,
    ready: &[u8],
    relay: &[u8],
    shares: &[u8],
) -> Result<(Party, String), EvidenceError> {
    let NodeMessage::Ready(ready) = NodeMessage::decode(ready, limits)? else {
        return Err(EvidenceError::Inconclusive("the first message is not a Ready message"));
    };
    let ServerMessage::ShareRelay(relay) = ServerMessage::decode(relay, limits)? else {
        return Err(EvidenceError::Inconclusive("the second message is not a relay"));
    };
    let (holder, shares) = signed_shares(roster, limits, shares)?;
    let signed = roster.member(holder).is_some_and(|key| ready.is_signed_by(key));
    if !signed || ready.relay != relay.statement() || ready.context != shares.context {
        return Err(EvidenceError::Inconclusive("the holder did not accept this relay"));
    }
    for parcel in &relay.parcels {
        let (dealer, ctx) = (parcel.from, &shares.context);
        let wrong_self = shares.self_share(dealer).is_some_and(|share| {
            self_share_hash(ctx, dealer, holder, share) != parcel.self_share_hash
        });
        let wrong_escrow = shares.escrow_share(dealer).is_some_and(|share| {
            escrow_share_hash(ctx, dealer, holder, share) != parcel.escrow_share_hash
        });
        if wrong_self || wrong_escrow {
            let violation =
                format!("revealed a share of node {dealer} that differs from the one it accepted");
            return Ok((Party::Node(holder), violation));
        }
    }
    Err(NO_VIOLATION)
}

fn verify_bad_own_share(
    roster: &Roster,
    limits: &Limits,
    commit: &[u8],
    shares: &[u8],
) -> Result<(Party, String), EvidenceError> {
    let (node, commit) = signed_commit(roster, limits, commit)?;
    let (holder, shares) = signed_shares(roster, limits, shares)?;
    if node != holder || commit.context != shares.context {
        return Err(EvidenceError::Inconclusive("the messages differ in sender or context"));
    }
    let [committed_self_hash, committed_escrow_hash] = commit
        .own_share_hashes
        .ok_or(EvidenceError::Inconclusive("the node kept no share of its own"))?;
    let ctx = &commit.context;
    let wrong_self = shares
        .self_share(node)
        .is_some_and(|share| self_share_hash(ctx, node, node, share) != committed_self_hash);
    let wrong_escrow = shares
        .escrow_share(node)
        .is_some_and(|share| escrow_share_hash(ctx, node, node, share) != committed_escrow_hash);
    if wrong_self || wrong_escrow {
        return Ok((
            Party::Node(node),
            "revealed a share of its own seed that contradicts its commit".into(),
        ));
    }
    Err(NO_VIOLATION)
}

fn verify_bad_dealing(
    roster: &Roster,
    limits: &Limits,
    commit: &[u8],
    shares: &[Vec<u8>],
) -> Result<(Party, String), EvidenceError> {
    let (dealer, commit) = signed_commit(roster, limits, commit)?;
    let ctx = &commit.context;
    let (mut slots, mut self_shares, mut escrow_shares) = (Vec::new(), Vec::new(), Vec::new());
    for frame in shares {
        let (holder, shares) = signed_shares(roster, limits, frame)?;
        let published =
            commit.published_share_hashes(dealer, holder).filter(|_| shares.context == *ctx);
        let (Some([self_hash, escrow_hash]), Some(slot)) = (published, commit.slot(dealer, holder))
        else {
            return Err(EvidenceError::Inconclusive("a holder has no share of this dealer"));
        };
        slots.push(slot);
        let check_hash = |found: Digest, expected: Digest| {
            let wrong = EvidenceError::Inconclusive("a share is not the one that was dealt");
            if found == expected { Ok(()) } else { Err(wrong) }
        };
        if let Some(share) = shares.self_share(dealer) {
            check_hash(self_share_hash(ctx, dealer, holder, share), self_hash)?;
            self_shares.push(*share);
        }
        if let Some(share) = shares.escrow_share(dealer) {
            check_hash(escrow_share_hash(ctx, dealer, holder, share), escrow_hash)?;
            escrow_shares.push(*share);
        }
    }
    if slots.len() < usize::from(roster.thresholds.shamir_t) {
        return Err(EvidenceError::Inconclusive("too few holders to reconstruct the seed"));
    }
    let interpolation_error = |_| EvidenceError::Inconclusive("the shares cannot be interpolated");
    let interpolation = Interpolation::at_zero(&slots).map_err(interpolation_error)?;
    let reconstruct = |shares: &[[u8; 32]]| {
        let shares: Vec<&[u8; 32]> = shares.iter().collect();
        interpolation.reconstruct(&shares).map_err(interpolation_error)
    };
    let blame = |violation: &str| Ok((Party::Node(dealer), violation.to_owned()));
    if self_shares.len() == slots.len() {
        let seed = reconstruct(&self_shares)?;
        let seed = SelfSeed::copied(&seed);
        if seed.commitment(ctx, dealer) != commit.self_commitment {
            return blame("shared a self seed that contradicts its commitment");
        }
    }
    if escrow_shares.len() == slots.len() {
        let seed = reconstruct(&escrow_shares)?;
        let seed = EscrowSeed::copied(&seed);
        if seed.commitment(ctx, dealer) != commit.escrow_commitment {
            return blame("shared an escrow seed that contradicts its commitment");
        }
        for entry in &commit.entries {
            let edge = seed.open(ctx, entry.parcel.to, &entry.sealed_edge);
            if edge.is_ok_and(|edge| edge.tag(ctx) != entry.parcel.edge_tag) {
                return blame("escrowed a pairwise mask secret that contradicts its published tag");
            }
        }
    }
    Err(NO_VIOLATION)
}

fn verify_altered_relay(
    roster: &Roster,
    limits: &Limits,
    commit: &[u8],
    relay: &[u8],
) -> Result<(Party, String), EvidenceError> {
    let (dealer, commit) = signed_commit(roster, limits, commit)?;
    let ServerMessage::ShareRelay(relay) = ServerMessage::decode(relay, limits)? else {
        return Err(EvidenceError::Inconclusive("the second message is not a relay"));
    };
    if relay.context != commit.context || !relay.is_signed_by(&roster.aggregator) {
        return Err(EvidenceError::Inconclusive("the aggregator did not sign this relay"));
    }
    let relayed = relay.parcels.iter().find(|parcel| parcel.from == dealer);
    let parcel = relayed
        .ok_or(EvidenceError::Inconclusive("the relay contains no shares from the dealer"))?;
    if commit.entry(parcel.to).is_some_and(|entry| entry.parcel != *parcel) {
        let violation = format!("altered the shares of node {dealer} for node {}", parcel.to);
        return Ok((Party::Aggregator, violation));
    }
    Err(NO_VIOLATION)
}

/// Decodes a `RoundCommit` and identifies its signer.
fn signed_commit(
    roster: &Roster,
    limits: &Limits,
    frame: &[u8],
) -> Result<(NodeIndex, RoundCommit), EvidenceError> {
    let NodeMessage::RoundCommit(commit) = NodeMessage::decode(frame, limits)? else {
        return Err(EvidenceError::Inconclusive("the first message is not a commit"));
    };
    let signer = find_signer(roster, &commit)?;
    Ok((signer, commit))
}

/// Decodes an `UnmaskShares` and identifies its signer.
fn signed_shares(
    roster: &Roster,
    limits: &Limits,
    frame: &[u8],
) -> Result<(NodeIndex, UnmaskShares), EvidenceError> {
    let NodeMessage::UnmaskShares(shares) = NodeMessage::decode(frame, limits)? else {
        return Err(EvidenceError::Inconclusive("a message holds no shares"));
    };
    let signer = find_signer(roster, &shares)?;
    Ok((signer, shares))
}

fn find_signer<M: SignedMessage>(roster: &Roster, message: &M) -> Result<NodeIndex, EvidenceError> {
    let statement = message.statement();
    let signed = |key: &crate::VerifyingKey| key.verify(&statement.0, message.signature()).is_ok();
    roster
        .members
        .iter()
        .zip(0u16..)
        .find(|(key, _)| signed(key))
        .map(|(_, node)| NodeIndex(node))
        .ok_or(EvidenceError::Inconclusive("a message is not signed by any roster member"))
}
