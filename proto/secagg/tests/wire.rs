//! The byte format: snapshots of every message (a change to a snapshot breaks running deployments and needs a new
//! protocol version), and decoding of corrupted input.

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests may panic")]

use crate::wire_frames::{MEMBERS, hello_entry, node_messages, server_messages};
use proptest::prelude::*;
use tributary_secagg::messages::{EpochHellos, KEM_KEY_BYTES, Kind, MaskedChunk, ResultQc};
use tributary_secagg::{
    CHUNK_LANES, DecodeError, Digest, Limits, MAX_ROSTER, NodeMessage, PROTOCOL_VERSION,
    ServerMessage, hash,
};

fn limits() -> Limits {
    Limits::for_members(MEMBERS)
}

/// Formats a frame for a snapshot: in hexadecimal if it is short, and otherwise as its length and hash.
fn describe(name: String, bytes: &[u8]) -> String {
    let hash = hash("snapshot", &[bytes]);
    if bytes.len() <= 400 {
        format!("{name} ({} bytes)\n  {}\n", bytes.len(), hex_lines(bytes))
    } else {
        format!("{name} ({} bytes)\n  {hash}\n", bytes.len())
    }
}

fn hex_lines(bytes: &[u8]) -> String {
    let lines: Vec<String> = bytes
        .chunks(32)
        .map(|line| line.iter().map(|byte| format!("{byte:02x}")).collect())
        .collect();
    lines.join("\n  ")
}

#[test]
fn frames_of_nodes() {
    let text: String = node_messages()
        .iter()
        .map(|message| describe(message.kind().to_string(), &message.encode()))
        .collect();
    insta::assert_snapshot!(text);
}

#[test]
fn frames_of_the_aggregator() {
    let text: String = server_messages()
        .iter()
        .map(|message| describe(message.kind().to_string(), &message.encode()))
        .collect();
    insta::assert_snapshot!(text);
}

#[test]
fn every_frame_round_trips_and_nothing_else_decodes() {
    let limits = limits();
    for message in node_messages() {
        let bytes = message.encode();
        assert_eq!(NodeMessage::decode(&bytes, &limits), Ok(message));
        assert!(
            ServerMessage::decode(&bytes, &limits).is_err(),
            "a node message must not decode as an aggregator message"
        );
        assert_corruption_is_handled(&bytes, |bytes| {
            NodeMessage::decode(bytes, &limits).map(|m| m.encode())
        });
    }
    for message in server_messages() {
        let bytes = message.encode();
        assert_eq!(ServerMessage::decode(&bytes, &limits), Ok(message));
        assert!(
            NodeMessage::decode(&bytes, &limits).is_err(),
            "an aggregator message must not decode as a node message"
        );
        assert_corruption_is_handled(&bytes, |bytes| {
            ServerMessage::decode(bytes, &limits).map(|m| m.encode())
        });
    }
}

/// Asserts that every truncation, an extra byte and a different protocol version are rejected. A frame with a changed
/// byte must be rejected or re-encode to exactly the changed frame. `decode` decodes a frame and encodes it again.
fn assert_corruption_is_handled(
    bytes: &[u8],
    decode: impl Fn(&[u8]) -> Result<Vec<u8>, DecodeError>,
) {
    for cut in 0..bytes.len() {
        assert!(decode(&bytes[..cut]).is_err(), "{cut} bytes of {}", bytes.len());
    }
    let mut longer = bytes.to_vec();
    longer.push(0);
    assert_eq!(decode(&longer), Err(DecodeError::Trailing(1)));
    let mut wrong_version = bytes.to_vec();
    wrong_version[0] ^= 1;
    assert!(matches!(decode(&wrong_version), Err(DecodeError::Version { expected, .. })
        if expected == PROTOCOL_VERSION));
    for position in (2..bytes.len()).step_by(1 + bytes.len() / 500) {
        let mut changed = bytes.to_vec();
        changed[position] ^= 0x41;
        if let Ok(reencoded) = decode(&changed) {
            assert_eq!(reencoded, changed, "the encoding must be canonical");
        }
    }
}

fn node_message(kind: Kind) -> NodeMessage {
    node_messages().into_iter().find(|message| message.kind() == kind).unwrap()
}

fn server_message(kind: Kind) -> ServerMessage {
    server_messages().into_iter().find(|message| message.kind() == kind).unwrap()
}

/// Bytes in front of the body of a message: version, kind and context.
const HEADER_BYTES: usize = 2 + 1 + 32;

#[test]
fn sample_messages_cover_every_kind() {
    let mut kinds: Vec<u8> = node_messages().iter().map(|m| m.kind() as u8).collect();
    kinds.extend(server_messages().iter().map(|m| m.kind() as u8));
    kinds.sort_unstable();
    kinds.dedup();
    // The first range is the kinds of node messages, and the second those of aggregator messages.
    let expected: Vec<u8> = (0x01..=0x0c).chain(0x40..=0x4d).collect();
    assert_eq!(kinds, expected);
}

#[test]
fn unknown_message_kinds_are_rejected() {
    let limits = limits();
    let mut bytes = node_message(Kind::Ready).encode();
    for kind in (0..=u8::MAX).filter(|kind| !(0x01..=0x0c).contains(kind)) {
        bytes[2] = kind;
        assert_eq!(NodeMessage::decode(&bytes, &limits), Err(DecodeError::UnknownKind(kind)));
    }
    let mut bytes = server_message(Kind::UploadTurn).encode();
    for kind in (0..=u8::MAX).filter(|kind| !(0x40..=0x4d).contains(kind)) {
        bytes[2] = kind;
        assert_eq!(ServerMessage::decode(&bytes, &limits), Err(DecodeError::UnknownKind(kind)));
    }
}

#[test]
fn earlier_protocol_versions_are_rejected() {
    for found in [1u16, 2] {
        let mut bytes = node_message(Kind::Ready).encode();
        bytes[..2].copy_from_slice(&found.to_le_bytes());
        let refusal = NodeMessage::decode(&bytes, &limits()).unwrap_err();
        assert_eq!(refusal, DecodeError::Version { found, expected: 3 });
        assert!(refusal.to_string().contains("upgrade the older side"));
    }
}

#[test]
fn only_lane_widths_of_1_to_32_bits_decode() {
    let mut bytes = server_message(Kind::RoundStart).encode();
    // The lane width follows the epoch, round, attempt, operation and vector length.
    let at = HEADER_BYTES + 4 + 4 + 2 + 1 + 4;
    // The sample message has lanes of 26 bits.
    assert_eq!(bytes[at], 26);
    for bits in 0..=u8::MAX {
        bytes[at] = bits;
        let found = ServerMessage::decode(&bytes, &limits());
        if (1..=32).contains(&bits) {
            assert!(found.is_ok());
        } else {
            let expected_text = "a lane width is not 1 to 32 bits";
            assert_eq!(found, Err(DecodeError::Malformed(expected_text)), "{bits}");
        }
    }
}

#[test]
fn flags_other_than_zero_or_one_are_rejected() {
    let mut bytes = node_message(Kind::RoundCommit).encode();
    let at = HEADER_BYTES + 32 + 32;
    // The byte after the two seed commitments is the presence flag of `own_share_hashes`.
    assert_eq!(bytes[at], 1);
    for flag in [2, 0x81, u8::MAX] {
        bytes[at] = flag;
        let expected_text = "a flag is neither 0 nor 1";
        assert_eq!(
            NodeMessage::decode(&bytes, &limits()),
            Err(DecodeError::Malformed(expected_text)),
            "{flag}"
        );
    }
    // A wrong presence flag shifts all later fields.
    bytes[at] = 0;
    assert!(NodeMessage::decode(&bytes, &limits()).is_err());
}

#[test]
fn unknown_abort_reasons_are_rejected() {
    let mut bytes = server_message(Kind::Abort).encode();
    for reason in 0..=u8::MAX {
        bytes[HEADER_BYTES] = reason;
        let found = ServerMessage::decode(&bytes, &limits());
        // The defined abort reasons have the codes 1 to 14.
        assert_eq!(found.is_ok(), (1..=14).contains(&reason), "{reason}");
    }
}

/// Wherever a message names a node, an index equal to the roster size (the smallest invalid index) is rejected.
#[test]
fn node_indices_outside_the_roster_are_rejected() {
    let outside = DecodeError::Malformed("a node index lies outside the roster");
    // `at` is the byte offset of a node index. A hash or share takes 32 bytes, a signature 64, and a list length or
    // node index 2.
    let check_node_frame = |kind, at: usize| {
        let mut bytes = node_message(kind).encode();
        bytes[at..at + 2].copy_from_slice(&MEMBERS.to_le_bytes());
        assert_eq!(NodeMessage::decode(&bytes, &limits()), Err(outside.clone()), "{kind} {at}");
    };
    let check_server_frame = |kind, at: usize| {
        let mut bytes = server_message(kind).encode();
        bytes[at..at + 2].copy_from_slice(&MEMBERS.to_le_bytes());
        assert_eq!(ServerMessage::decode(&bytes, &limits()), Err(outside.clone()), "{kind} {at}");
    };
    check_node_frame(Kind::EpochHello, HEADER_BYTES);
    let parcels = HEADER_BYTES + 32 + 2;
    check_node_frame(Kind::EpochKem, parcels);
    check_node_frame(Kind::EpochKem, parcels + 2);
    let entries = HEADER_BYTES + 32 + 32 + 1 + 64 + 2;
    check_node_frame(Kind::RoundCommit, entries + 32);
    check_node_frame(Kind::RoundCommit, entries + 34);
    check_node_frame(Kind::SurvivorAck, HEADER_BYTES + 32 + 64 + 2);
    check_node_frame(Kind::UnmaskShares, HEADER_BYTES + 2);
    check_node_frame(Kind::UnmaskShares, HEADER_BYTES + 2 + 34 + 2);
    check_server_frame(Kind::EpochHellos, HEADER_BYTES + 2);
    check_server_frame(Kind::EpochPeers, HEADER_BYTES + 2);
    check_server_frame(Kind::EpochPeers, HEADER_BYTES + 2 + 2 * 34 + 2);
    check_server_frame(Kind::EpochKems, parcels);
    let node_set_bytes = 2 + 1;
    check_server_frame(Kind::ShareRelay, HEADER_BYTES + node_set_bytes + 2);
    check_server_frame(Kind::SurvivorQc, HEADER_BYTES + 32 + 2);
    check_server_frame(Kind::ResultQc, HEADER_BYTES + 3 * 32 + node_set_bytes + 2);
}

#[test]
fn node_sets_with_a_wrong_size_or_padding_bits_are_rejected() {
    // `at` is the byte offset of the node set in each frame. A node set is encoded as the roster size (2 bytes, here
    // 5), followed by one bit per node.
    for (kind, at) in [(Kind::Complaint, HEADER_BYTES), (Kind::EpochDone, HEADER_BYTES + 32)] {
        let good = node_message(kind).encode();
        let mut wrong_size = good.clone();
        wrong_size[at] = 6;
        let expected_text = "a node set has the wrong roster size";
        assert_eq!(
            NodeMessage::decode(&wrong_size, &limits()),
            Err(DecodeError::Malformed(expected_text))
        );
        let mut with_padding_bit = good;
        with_padding_bit[at + 2] |= 1 << 5;
        let expected_text = "a node set has bits outside the roster";
        assert_eq!(
            NodeMessage::decode(&with_padding_bit, &limits()),
            Err(DecodeError::Malformed(expected_text))
        );
    }
}

#[test]
fn decoder_enforces_size_limits() {
    let bytes = node_message(Kind::RoundCommit).encode();
    let small = Limits { max_frame: bytes.len() - 1, ..limits() };
    assert!(matches!(NodeMessage::decode(&bytes, &small), Err(DecodeError::TooLarge { .. })));
    // Node indices and node sets are validated against the roster size, so these messages are malformed for a roster
    // of four.
    let other = Limits::for_members(4);
    for kind in [Kind::SurvivorAck, Kind::ResultAck, Kind::Complaint, Kind::EpochDone] {
        assert!(matches!(
            NodeMessage::decode(&node_message(kind).encode(), &other),
            Err(DecodeError::Malformed(_))
        ));
    }
    // A full chunk fits the default limits; a longer one is refused.
    let data = vec![1; CHUNK_LANES * 4];
    let mut chunk = MaskedChunk { context: Digest::ZERO, index: 0, data };
    let full = NodeMessage::from(chunk.clone());
    assert_eq!(NodeMessage::decode(&full.encode(), &limits()), Ok(full));
    chunk.data.push(1);
    let refusal = NodeMessage::decode(&NodeMessage::from(chunk).encode(), &limits());
    assert_eq!(refusal, Err(DecodeError::Malformed("a chunk has too many lanes")));
    // A list with more entries than the roster has members is rejected.
    let hellos = vec![hello_entry(0); usize::from(MEMBERS) + 1];
    let long = ServerMessage::from(EpochHellos { context: Digest::ZERO, hellos });
    let expected_text = "a list has more entries than the roster has members";
    assert_eq!(
        ServerMessage::decode(&long.encode(), &limits()),
        Err(DecodeError::Malformed(expected_text))
    );
    // Every frame of the largest roster fits as well, and a roster size above `MAX_ROSTER` does not raise the limits.
    let largest = Limits::for_members(MAX_ROSTER);
    assert!(largest.max_frame > usize::from(MAX_ROSTER) * (KEM_KEY_BYTES + 200));
    assert!(largest.max_frame < 1 << 22);
    assert_eq!(Limits::for_members(u16::MAX), largest);
}

#[test]
fn result_certificate_round_trips_without_a_frame() {
    let ServerMessage::ResultQc(certificate) = server_message(Kind::ResultQc) else {
        panic!("expected the certificate")
    };
    let bytes = certificate.encode();
    assert_eq!(ResultQc::decode(&bytes, &limits()), Ok(certificate));
    for cut in 0..bytes.len() {
        assert!(ResultQc::decode(&bytes[..cut], &limits()).is_err());
    }
    assert!(ResultQc::decode(&bytes[1..], &limits()).is_err());
    let longer = [bytes.as_slice(), &[0]].concat();
    assert_eq!(ResultQc::decode(&longer, &limits()), Err(DecodeError::Trailing(1)));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn decoders_survive_random_bytes(mut bytes in proptest::collection::vec(any::<u8>(), 0..600), kind: u8) {
        if bytes.len() > 2 {
            bytes[..2].copy_from_slice(&PROTOCOL_VERSION.to_le_bytes());
            // All message kinds are below 0x50, so this makes a valid kind more likely.
            bytes[2] = kind % 0x50;
        }
        if let Ok(message) = NodeMessage::decode(&bytes, &limits()) {
            prop_assert_eq!(message.encode(), &bytes[..]);
        }
        if let Ok(message) = ServerMessage::decode(&bytes, &limits()) {
            prop_assert_eq!(message.encode(), &bytes[..]);
        }
    }

    #[test]
    fn decoders_survive_spliced_frames(which in 0usize..27, at in 0usize..4000, patch in proptest::collection::vec(any::<u8>(), 1..12)) {
        let mut frames: Vec<Vec<u8>> = node_messages().iter().map(NodeMessage::encode).collect();
        frames.extend(server_messages().iter().map(ServerMessage::encode));
        // `which` selects one of the 27 sample frames. The patch spares the first 2 bytes, which hold the protocol
        // version.
        let mut bytes = frames.swap_remove(which);
        let at = 2 + at % (bytes.len() - 2);
        let end = (at + patch.len()).min(bytes.len());
        bytes[at..end].copy_from_slice(&patch[..end - at]);
        if let Ok(message) = NodeMessage::decode(&bytes, &limits()) {
            prop_assert_eq!(message.encode(), &bytes[..]);
        }
        if let Ok(message) = ServerMessage::decode(&bytes, &limits()) {
            prop_assert_eq!(message.encode(), &bytes[..]);
        }
    }
}
