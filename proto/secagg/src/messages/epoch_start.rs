//! The aggregator's signed message that starts a key epoch.

use super::Wire;
use super::statement::{Kind, SignedMessage, signed_message};
use crate::codec::{DecodeError, Limits, Reader, Writer};
use crate::context::epoch_context;
use crate::digest::Digest;
use crate::fault::Fault;
use crate::identity::{Identity, Signature};
use crate::ids::NodeSet;
use crate::roster::Roster;

/// Maximum number of epochs in a job. Epochs are numbered from 1. This limit and `MAX_RESTARTS` together bound how
/// often an adversary can force a new random communication graph.
pub const MAX_EPOCHS: u32 = 16;

/// Maximum number of times that an epoch may restart because a node did not reveal its coin (its random contribution to
/// the communication graph).
pub const MAX_RESTARTS: u8 = 3;

/// The start of a key epoch. Every node of the roster answers with a hello message, which carries its fresh public
/// keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EpochStart {
    /// Context of the epoch's set-up: a hash of the roster, the epoch number, the restart count and the excluded nodes.
    pub context: Digest,
    /// Number of the epoch. Epoch numbers increase within a job.
    pub epoch: u32,
    /// Number of earlier restarts of this epoch.
    pub restart: u8,
    /// Nodes excluded because they did not reveal their coin.
    pub excluded: NodeSet,
    /// Signature of the aggregator.
    pub signature: Signature,
}

impl EpochStart {
    /// The aggregator's signed start of an epoch.
    #[must_use]
    pub fn new(
        roster: &Roster,
        identity: &Identity,
        epoch: u32,
        restart: u8,
        excluded: NodeSet,
    ) -> Self {
        let context = epoch_context(roster, epoch, restart, &excluded);
        Self { context, epoch, restart, excluded, signature: [0; 64] }.signed_by(identity)
    }

    /// Verifies the aggregator's signature, that the context matches `roster`, and that the epoch number and restart
    /// count are within their limits.
    ///
    /// # Errors
    /// [`Fault::PeerMisbehaved`] naming the aggregator.
    pub fn verify(&self, roster: &Roster) -> Result<(), Fault> {
        if self.context != epoch_context(roster, self.epoch, self.restart, &self.excluded) {
            return Err(Fault::aggregator("started an epoch of another job or roster"));
        }
        if self.epoch == 0 || self.epoch > MAX_EPOCHS || self.restart > MAX_RESTARTS {
            return Err(Fault::aggregator(format!(
                "started epoch {} (setup attempt {}); a job has epochs 1 to {MAX_EPOCHS}, each with at most \
                 {MAX_RESTARTS} restarts",
                self.epoch,
                u16::from(self.restart) + 1
            )));
        }
        if (self.restart == 0) != self.excluded.is_empty() {
            return Err(Fault::aggregator(
                "excluded nodes without restarting the epoch, or restarted it without excluding a node",
            ));
        }
        if !self.is_signed_by(&roster.aggregator) {
            return Err(Fault::aggregator("did not sign the start of the epoch"));
        }
        Ok(())
    }

    fn write_body(&self, writer: &mut Writer) {
        writer.digest(&self.context);
        writer.u32(self.epoch);
        writer.u8(self.restart);
        self.excluded.write(writer);
    }
}

signed_message!(EpochStart);

impl Wire for EpochStart {
    const KIND: Kind = Kind::EpochStart;

    fn write(&self, writer: &mut Writer) {
        self.write_body(writer);
        writer.raw(&self.signature);
    }

    fn read(reader: &mut Reader<'_>, limits: &Limits) -> Result<Self, DecodeError> {
        Ok(Self {
            context: reader.digest()?,
            epoch: reader.u32()?,
            restart: reader.u8()?,
            excluded: NodeSet::read(reader, limits.members)?,
            signature: reader.array()?,
        })
    }
}
