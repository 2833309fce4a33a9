//! The context (`ctx`) of an attempt: a hash of everything that the parties must agree on. Each party computes it from
//! its own state.

use crate::digest::{Digest, hash};
use crate::ids::NodeSet;
use crate::packing::LaneBits;
use crate::roster::Roster;
use crate::vector::Shape;

/// A party's own view of the attempt. A node fills it from its own
/// manifest, model state and log, never from the aggregator's message.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct RoundView {
    /// Round of the job, counted from zero.
    pub round: u32,
    /// Attempt of the round, counted from zero.
    pub attempt: u16,
    /// Which operation of the job the vector belongs to (training, evaluation).
    pub operation: u8,
    /// Number of lanes (elements) in the vector.
    pub vector_len: u32,
    /// Lane width `b` in bits. The sum is modulo `2^b`.
    pub lane_bits: LaneBits,
    /// Hash of the state at the start of the round: model, optimiser, clip norm and round number.
    pub state_hash: Digest,
    /// Hash of the round's parameters: clip norm, quantisation scale, noise, modulus, thresholds and communication
    /// graph.
    pub params_hash: Digest,
    /// Digest of the previous round's certificate (`ResultQc`), or zero in the first round.
    pub previous: Digest,
}

/// Computes the context (`ctx`): the hash of the job hash, the key epoch's transcript hash, the view and the cohort.
#[must_use]
pub fn context(roster: &Roster, transcript: &Digest, view: &RoundView, cohort: &NodeSet) -> Digest {
    hash(
        "ctx",
        &[
            &roster.job.0,
            &transcript.0,
            &view.round.to_le_bytes(),
            &view.attempt.to_le_bytes(),
            &[view.operation],
            &view.vector_len.to_le_bytes(),
            &[view.lane_bits.bits()],
            &view.state_hash.0,
            &view.params_hash.0,
            &cohort.encode(),
            &view.previous.0,
        ],
    )
}

impl RoundView {
    /// Length and lane width of the vectors.
    #[must_use]
    pub fn shape(&self) -> Shape {
        Shape { length: self.vector_len as usize, bits: self.lane_bits }
    }
}

/// Returns the context of the messages that set up a key epoch. It covers the epoch number, the restart count and the
/// nodes that were excluded for not revealing their coin (their random contribution to the communication graph).
pub(crate) fn epoch_context(
    roster: &Roster,
    epoch: u32,
    restart: u8,
    excluded: &NodeSet,
) -> Digest {
    let parts: [&[u8]; 4] =
        [&roster.digest().0, &epoch.to_le_bytes(), &[restart], &excluded.encode()];
    hash("epoch", &parts)
}

/// Hashes the set of nodes that are permitted to upload (P2 in `PROTOCOL.md`) under a context.
pub(crate) fn granted_hash(ctx: &Digest, granted: &NodeSet) -> Digest {
    hash("granted", &[&ctx.0, &granted.encode()])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::NodeIndex;
    use crate::{Identity, Thresholds};

    #[test]
    fn every_field_changes_the_context() {
        let keys: Vec<_> = (0..4).map(|_| Identity::generate().unwrap().verifying_key()).collect();
        let thresholds = Thresholds::complete_graph(3, 0.0, 0.0, 0).unwrap();
        let roster = Roster::new(Digest::ZERO, keys[..3].to_vec(), keys[3], thresholds).unwrap();
        let view = RoundView {
            round: 1,
            attempt: 1,
            operation: 1,
            vector_len: 1,
            lane_bits: LaneBits::FULL,
            state_hash: Digest::ZERO,
            params_hash: Digest::ZERO,
            previous: Digest::ZERO,
        };
        let (full, other) = (NodeSet::full(3), hash("other", &[]));
        let mut seen = vec![context(&roster, &Digest::ZERO, &view, &full)];
        seen.push(context(&roster, &other, &view, &full));
        seen.push(context(&roster, &Digest::ZERO, &view, &NodeSet::from_nodes(3, [NodeIndex(1)])));
        for changed in [
            RoundView { round: 2, ..view.clone() },
            RoundView { attempt: 2, ..view.clone() },
            RoundView { operation: 2, ..view.clone() },
            RoundView { vector_len: 2, ..view.clone() },
            RoundView { lane_bits: LaneBits::new(31).unwrap(), ..view.clone() },
            RoundView { state_hash: other, ..view.clone() },
            RoundView { params_hash: other, ..view.clone() },
            RoundView { previous: other, ..view.clone() },
        ] {
            seen.push(context(&roster, &Digest::ZERO, &changed, &full));
        }
        seen.sort();
        let all = seen.len();
        seen.dedup();
        assert_eq!(seen.len(), all);
    }
}
