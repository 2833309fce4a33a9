//! Messages of the first half of key epoch setup. Each node sends a *hello* with its public keys and a commitment to
//! its *coin*, a random contribution to the seed of the communication graph. The coins are revealed once the *roll*,
//! the list of all hellos, is fixed.
//!
//! A hello's signature covers a hash of the keys, so that a node can verify the epoch's membership without receiving
//! all keys. The node receives the keys of its *peers*, its neighbours in the graph, once the hash over the roll and
//! all coins has determined the graph.

use super::Wire;
use super::statement::{Kind, statement};
use crate::codec::{DecodeError, Limits, Reader, Writer};
use crate::digest::{Digest, hash};
use crate::identity::{Identity, Signature, VerifyingKey};
use crate::ids::NodeIndex;
use crate::roster::Roster;

/// Bytes of an ML-KEM-768 encapsulation key (FIPS 203).
pub const KEM_KEY_BYTES: usize = 1184;

/// A node's fresh key-agreement keys for one epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PublicKeys {
    /// X25519 public key (RFC 7748).
    pub x25519: [u8; 32],
    /// ML-KEM-768 encapsulation key.
    pub kem_key: Box<[u8; KEM_KEY_BYTES]>,
}

impl PublicKeys {
    /// Returns the hash of the keys, which the hello's signature covers.
    #[must_use]
    pub fn digest(&self) -> Digest {
        hash("epoch keys", &[&self.x25519, self.kem_key.as_ref()])
    }

    fn write(&self, writer: &mut Writer) {
        writer.raw(&self.x25519);
        writer.raw(self.kem_key.as_ref());
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, DecodeError> {
        Ok(Self { x25519: reader.array()?, kem_key: Box::new(reader.array()?) })
    }
}

/// The part of a hello that is broadcast to all nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HelloEntry {
    /// The node.
    pub from: NodeIndex,
    /// [`PublicKeys::digest`] of its keys.
    pub keys: Digest,
    /// [`coin_commitment`] of its coin.
    pub coin: Digest,
    /// Signature of `from` under the epoch's context.
    pub signature: Signature,
}

impl HelloEntry {
    /// The encoded size: the node index, two digests and the signature.
    const BYTES: usize = 2 + 32 + 32 + 64;

    /// The bytes that are signed, under the context of the epoch's set-up.
    #[must_use]
    pub fn statement(&self, context: &Digest) -> Digest {
        let mut writer = Writer::new();
        self.write_body(&mut writer);
        statement(Kind::EpochHello, context, &writer.finish())
    }

    pub(crate) fn signed_by(mut self, identity: &Identity, context: &Digest) -> Self {
        self.signature = identity.sign(&self.statement(context).0);
        self
    }

    pub(crate) fn is_signed_by(&self, key: &VerifyingKey, context: &Digest) -> bool {
        key.verify(&self.statement(context).0, &self.signature).is_ok()
    }

    fn write_body(&self, writer: &mut Writer) {
        writer.u16(self.from.0);
        writer.digest(&self.keys);
        writer.digest(&self.coin);
    }

    fn write(&self, writer: &mut Writer) {
        self.write_body(writer);
        writer.raw(&self.signature);
    }

    fn read(reader: &mut Reader<'_>, limits: &Limits) -> Result<Self, DecodeError> {
        Ok(Self {
            from: reader.node(limits)?,
            keys: reader.digest()?,
            coin: reader.digest()?,
            signature: reader.array()?,
        })
    }
}

/// Returns the commitment to a node's coin, which is published before any coin is revealed.
#[must_use]
pub fn coin_commitment(context: &Digest, from: NodeIndex, coin: &[u8; 32]) -> Digest {
    hash("coin", &[&context.0, &from.to_bytes(), coin])
}

/// A node's signed public keys and coin commitment for one epoch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EpochHello {
    /// Context of the epoch's set-up.
    pub context: Digest,
    /// The part that is broadcast to all nodes.
    pub entry: HelloEntry,
    /// The keys; the signature covers their digest.
    pub keys: PublicKeys,
}

impl Wire for EpochHello {
    const KIND: Kind = Kind::EpochHello;

    fn write(&self, writer: &mut Writer) {
        writer.digest(&self.context);
        self.entry.write(writer);
        self.keys.write(writer);
    }

    fn read(reader: &mut Reader<'_>, limits: &Limits) -> Result<Self, DecodeError> {
        Ok(Self {
            context: reader.digest()?,
            entry: HelloEntry::read(reader, limits)?,
            keys: PublicKeys::read(reader)?,
        })
    }
}

/// The hello messages of the epoch's nodes, sorted by node index. This list is called the roll.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EpochHellos {
    /// Context of the epoch's set-up.
    pub context: Digest,
    /// One entry per node.
    pub hellos: Vec<HelloEntry>,
}

impl EpochHellos {
    /// Returns the roll's hash, computed over the roster and all signed hellos. It fixes the epoch's membership.
    #[must_use]
    pub fn roll(&self, roster: &Roster) -> Digest {
        let mut writer = Writer::new();
        for hello in &self.hellos {
            hello.write(&mut writer);
        }
        hash("epoch roll", &[&self.context.0, &roster.digest().0, &writer.finish()])
    }
}

impl Wire for EpochHellos {
    const KIND: Kind = Kind::EpochHellos;

    fn write(&self, writer: &mut Writer) {
        writer.digest(&self.context);
        writer.count(self.hellos.len());
        for hello in &self.hellos {
            hello.write(writer);
        }
    }

    fn read(reader: &mut Reader<'_>, limits: &Limits) -> Result<Self, DecodeError> {
        let context = reader.digest()?;
        let hellos = reader
            .list(limits.members, HelloEntry::BYTES, |reader| HelloEntry::read(reader, limits))?;
        Ok(Self { context, hellos })
    }
}

/// A node's coin, revealed after the node has seen the roll. It is sent only if the communication graph is sparse, and
/// needs no signature because only this node knows a coin that matches the commitment in its hello.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EpochReveal {
    /// Context of the epoch's set-up.
    pub context: Digest,
    /// [`EpochHellos::roll`] of the hellos that the aggregator sent to this node.
    pub roll: Digest,
    /// The coin.
    pub coin: [u8; 32],
}

impl Wire for EpochReveal {
    const KIND: Kind = Kind::EpochReveal;

    fn write(&self, writer: &mut Writer) {
        writer.digest(&self.context);
        writer.digest(&self.roll);
        writer.raw(&self.coin);
    }

    fn read(reader: &mut Reader<'_>, _: &Limits) -> Result<Self, DecodeError> {
        Ok(Self { context: reader.digest()?, roll: reader.digest()?, coin: reader.array()? })
    }
}

/// The coins of all nodes, and the keys of the receiver's peers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EpochPeers {
    /// Context of the epoch's set-up.
    pub context: Digest,
    /// The coin of every node of the roll, sorted by node index; empty if the communication graph is complete.
    pub coins: Vec<(NodeIndex, [u8; 32])>,
    /// The keys of the receiver's peers in the roll, sorted by node index.
    pub keys: Vec<(NodeIndex, PublicKeys)>,
}

/// Returns the seed of the communication graph: a hash over the roll and all nodes' coins.
#[must_use]
pub fn joint_coin(roll: &Digest, coins: &[(NodeIndex, [u8; 32])]) -> Digest {
    let mut writer = Writer::new();
    for (node, coin) in coins {
        writer.u16(node.0);
        writer.raw(coin);
    }
    hash("joint coin", &[&roll.0, &writer.finish()])
}

/// Returns the epoch transcript, which binds the members, their keys and the graph. Every key and context of the epoch
/// depends on it.
#[must_use]
pub fn transcript(roll: &Digest, joint_coin: &Digest) -> Digest {
    hash("epoch transcript", &[&roll.0, &joint_coin.0])
}

impl Wire for EpochPeers {
    const KIND: Kind = Kind::EpochPeers;

    fn write(&self, writer: &mut Writer) {
        writer.digest(&self.context);
        writer.count(self.coins.len());
        for (node, coin) in &self.coins {
            writer.u16(node.0);
            writer.raw(coin);
        }
        writer.count(self.keys.len());
        for (node, keys) in &self.keys {
            writer.u16(node.0);
            keys.write(writer);
        }
    }

    fn read(reader: &mut Reader<'_>, limits: &Limits) -> Result<Self, DecodeError> {
        Ok(Self {
            context: reader.digest()?,
            coins: reader.list(limits.members, 2 + 32, |reader| {
                Ok((reader.node(limits)?, reader.array()?))
            })?,
            keys: reader.list(limits.members, 2 + 32 + KEM_KEY_BYTES, |reader| {
                Ok((reader.node(limits)?, PublicKeys::read(reader)?))
            })?,
        })
    }
}
