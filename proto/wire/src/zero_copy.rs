//! Zero-copy encoding and decoding of session frames at the aggregator.

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::{WireType, encode_key, encode_varint};

use crate::v1::server_frame::Frame;
use crate::v1::{NodeFrame, ServerFrame};

/// The protobuf field numbers of `ServerFrame.secagg` and of its last field, `Secagg.frame`.
const SECAGG_FIELD_NUMBERS: (u32, u32) = (4, 2);

impl NodeFrame {
    /// Decodes one message. A secure-aggregation frame in it references `bytes` without copying.
    ///
    /// # Errors
    /// The protobuf decoding error, as text.
    pub fn from_bytes(bytes: Bytes) -> Result<Self, String> {
        Self::decode(bytes).map_err(|error| error.to_string())
    }
}

impl ServerFrame {
    /// Encodes the message as a header and a payload. The payload is the secure-aggregation frame, if any. It is shared
    /// rather than copied, because the same sum goes to every node.
    #[must_use]
    pub fn into_bytes(self) -> (Vec<u8>, Bytes) {
        match self.frame {
            Some(Frame::Secagg(mut secagg)) if !secagg.frame.is_empty() => {
                let mut head = Vec::new();
                write_field_header(SECAGG_FIELD_NUMBERS.0, secagg.encoded_len(), &mut head);
                let frame = std::mem::take(&mut secagg.frame);
                head.extend(secagg.encode_to_vec());
                write_field_header(SECAGG_FIELD_NUMBERS.1, frame.len(), &mut head);
                (head, frame)
            }
            frame => (Self { frame }.encode_to_vec(), Bytes::new()),
        }
    }
}

/// Writes the protobuf tag (field number and wire type) and length prefix of a length-delimited field.
fn write_field_header(field: u32, length: usize, out: &mut Vec<u8>) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(length as u64, out);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::{Idle, Secagg};

    #[test]
    fn split_encoding_matches_protobuf_without_copying() {
        let secagg = |length| Secagg { job_hash: vec![3; 32], frame: vec![7; length].into() };
        // A varint length grows to two bytes at 128. The enclosing `Secagg` message is 36 bytes longer than the
        // payload, so the boundary cases are payloads of 92 and 128 bytes.
        let frames =
            [0, 1, 91, 92, 127, 128, 213_035].map(|length| Some(Frame::Secagg(secagg(length))));
        for frame in frames.into_iter().chain([None, Some(Frame::Idle(Idle { text: "a".into() }))])
        {
            let message = ServerFrame { frame };
            let (head, payload) = message.clone().into_bytes();
            assert!([&head[..], &payload].concat() == message.encode_to_vec());
            if let Some(Frame::Secagg(secagg)) = message.frame {
                assert!(
                    secagg.frame.is_empty() || secagg.frame.as_ptr() == payload.as_ptr(),
                    "the payload was copied"
                );
            }
        }
    }
}
