//! The client state that an agency keeps between rounds: its SCAFFOLD control variate c_i (Karimireddy et al. 2020,
//! Algorithm 1) or its personalised tensors (`training.personal`). It holds the value after the certified rounds and a
//! pending update.
//!
//! Like the model state that all agencies share, the client state changes only with certified rounds. The pending
//! update is persisted before the node sends its masked vector. After a crash the node cannot recompute the update, but
//! must still apply it if the round's certificate shows that the vector is in the sum. The client state is derived from
//! records and never leaves the node. This module must not depend on records or trainers; `contribution` computes the
//! values.

use tributary_secagg::{Digest, NodeIndex, ResultQc};
use zeroize::Zeroizing;

use crate::engine::Secret;

/// The client state of one job.
pub(in crate::engine) struct ClientState {
    value: Vec<f32>,
    pending: Option<PendingUpdate>,
}

/// The new client state, computed together with the node's latest contribution to a sum. That contribution may already
/// have been sent. `context` is the hash that identifies the attempt.
struct PendingUpdate {
    round: u32,
    context: Digest,
    value: Vec<f32>,
}

/// The prefix that identifies the format of an encoded client state.
const MAGIC: &[u8; 8] = b"TRBCTRL1";

impl ClientState {
    /// Creates the client state before the first round.
    pub(in crate::engine) fn new(value: Vec<f32>) -> Self {
        Self { value, pending: None }
    }

    /// Returns the value after the latest certified round.
    pub(in crate::engine) fn value(&self) -> &[f32] {
        &self.value
    }

    /// Records `value` as the pending update, which becomes the client state if the vector about to be sent is in the
    /// round's certified sum.
    pub(in crate::engine) fn propose(&mut self, round: u32, context: Digest, value: Vec<f32>) {
        self.pending = Some(PendingUpdate { round, context, value });
    }

    /// Applies or discards the pending update once the shared model state after `completed` rounds is certified. The
    /// certificate names the attempt and its survivors.
    pub(in crate::engine) fn settle(
        &mut self,
        completed: u32,
        certificate: &ResultQc,
        own_index: NodeIndex,
    ) {
        let is_just_certified =
            |pending: &mut PendingUpdate| pending.round.checked_add(1) == Some(completed);
        let Some(pending) = self.pending.take_if(is_just_certified) else { return };
        if certificate.context == pending.context && certificate.survivors.contains(own_index) {
            self.value = pending.value;
        }
    }

    /// Returns the round of a pending update if it is unknown whether that round's sum included this node's vector.
    /// That happens if the job has advanced and this node never saw the round's certificate.
    pub(in crate::engine) fn undecided_round(&self, completed: u32) -> Option<u32> {
        self.pending.as_ref().map(|pending| pending.round).filter(|round| *round < completed)
    }

    /// Encodes the client state for the node's database, in little-endian order.
    pub(in crate::engine) fn encode(&self) -> Secret {
        let vectors = 1 + usize::from(self.pending.is_some());
        // A pending update has a 36-byte header: the round number and the context hash.
        let mut out = Vec::with_capacity(MAGIC.len() + 36 + self.value.len() * 4 * vectors);
        out.extend_from_slice(MAGIC);
        let write_floats = |out: &mut Vec<u8>, values: &[f32]| {
            values.iter().for_each(|v| out.extend_from_slice(&v.to_le_bytes()));
        };
        write_floats(&mut out, &self.value);
        if let Some(PendingUpdate { round, context, value }) = &self.pending {
            out.extend_from_slice(&round.to_le_bytes());
            out.extend_from_slice(&context.0);
            write_floats(&mut out, value);
        }
        Secret(Zeroizing::new(out))
    }

    /// Decodes the output of [`Self::encode`] for the given number of parameters. Returns `None` for any other input.
    pub(in crate::engine) fn decode(bytes: &[u8], parameters: usize) -> Option<Self> {
        let vector_bytes = parameters.checked_mul(4)?;
        let (value, rest) = bytes.strip_prefix(MAGIC)?.split_at_checked(vector_bytes)?;
        let read_floats = |bytes: &[u8]| -> Vec<f32> {
            bytes.as_chunks().0.iter().copied().map(f32::from_le_bytes).collect()
        };
        let pending = if rest.is_empty() {
            None
        } else {
            let (round, rest) = rest.split_first_chunk()?;
            let (context, rest) = rest.split_first_chunk()?;
            let (round, context) = (u32::from_le_bytes(*round), Digest(*context));
            let pending_bytes = Some(rest).filter(|rest| rest.len() == vector_bytes)?;
            Some(PendingUpdate { round, context, value: read_floats(pending_bytes) })
        };
        Some(Self { value: read_floats(value), pending })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_secagg::NodeSet;

    fn certificate(context: u8, survivors: &[u16]) -> ResultQc {
        ResultQc {
            context: Digest([context; 32]),
            manifest_hash: Digest::ZERO,
            sum_root: Digest::ZERO,
            state_hash: Digest::ZERO,
            survivors: NodeSet::from_nodes(5, survivors.iter().map(|i| NodeIndex(*i))),
            signatures: Vec::new(),
        }
    }

    fn state_with_pending_update() -> ClientState {
        let mut client_state = ClientState { value: vec![1.0, 2.0], pending: None };
        client_state.propose(7, Digest([9; 32]), vec![3.0, 4.0]);
        client_state
    }

    /// Encodes and decodes the client state, as a restart does.
    fn round_trip(client_state: &ClientState) -> ClientState {
        ClientState::decode(&client_state.encode().0, 2).unwrap()
    }

    #[test]
    fn update_applies_only_if_its_attempt_is_certified_with_this_node() {
        // This node has index 0. Its pending update has context 9 and belongs to the zero-based round 7, which is
        // certified once 8 rounds are completed.
        for (completed, context, survivors, expected, stays_pending) in [
            (8, 9, &[0, 1, 2][..], [3.0, 4.0], false),
            // The update is not applied if this node is not a survivor, if another attempt was certified, or if the
            // round has not ended.
            (8, 9, &[1, 2, 3], [1.0, 2.0], false),
            (8, 5, &[0, 1, 2], [1.0, 2.0], false),
            (7, 9, &[0, 1, 2], [1.0, 2.0], true),
        ] {
            let mut client_state = round_trip(&state_with_pending_update());
            client_state.settle(completed, &certificate(context, survivors), NodeIndex(0));
            assert_eq!(
                round_trip(&client_state).value(),
                expected,
                "{completed} {context} {survivors:?}"
            );
            assert_eq!(client_state.pending.is_some(), stays_pending);
            assert_eq!(client_state.undecided_round(completed), None);
        }
    }

    /// A later round's certificate does not show whether this round's sum included the node's vector, so the node must
    /// not guess.
    #[test]
    fn a_round_whose_certificate_was_never_seen_stays_undecided() {
        let mut client_state = state_with_pending_update();
        client_state.settle(9, &certificate(9, &[0, 1, 2]), NodeIndex(0));
        client_state.settle(10, &certificate(1, &[0, 1, 2]), NodeIndex(0));
        assert_eq!(
            (client_state.value(), round_trip(&client_state).undecided_round(10)),
            (&[1.0, 2.0][..], Some(7))
        );
    }

    #[test]
    fn decode_rejects_bytes_of_the_wrong_length() {
        let bytes = state_with_pending_update().encode().0;
        assert!(ClientState::decode(&bytes, 2).is_some());
        for parameters in [0, 1, 3] {
            assert!(ClientState::decode(&bytes, parameters).is_none(), "{parameters}");
        }
        for length in 0..bytes.len() {
            // The prefix followed by two `f32` values is a valid encoding without a pending update.
            let is_valid_without_pending = length == MAGIC.len() + 8;
            assert_eq!(
                ClientState::decode(&bytes[..length], 2).is_some(),
                is_valid_without_pending,
                "{length}"
            );
        }
        assert!(format!("{:?}", state_with_pending_update().encode()).contains("redacted"));
    }
}
