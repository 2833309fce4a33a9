//! Errors in decoding or validating a peer's message.

/// The error for a message that violates the wire format. The error names the field in the schema's dotted notation;
/// nothing of the content is quoted, so the error may be logged and sent.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum WireError {
    /// The bytes cannot be decoded as protobuf.
    #[error("frame from the peer: not a protobuf message of this schema")]
    NotProtobuf,
    /// A required field is absent.
    #[error("frame from the peer: {field} is missing")]
    Missing {
        /// The field.
        field: &'static str,
    },
    /// Bytes, text or a list of a forbidden length.
    #[error(
        "frame from the peer: {field} has length {found}, but the allowed range is {min} to {max}"
    )]
    Length {
        /// The field.
        field: &'static str,
        /// Length found (bytes, characters or items).
        found: usize,
        /// Smallest allowed length.
        min: usize,
        /// Largest allowed length.
        max: usize,
    },
    /// An enum value that is 0 (unspecified) or unknown to this version.
    #[error(
        "frame from the peer: {field} has the unknown code {value}; is the peer's software newer?"
    )]
    UnknownCode {
        /// The field.
        field: &'static str,
        /// The number found.
        value: i32,
    },
    /// A value that contradicts the format.
    #[error("frame from the peer: {field} {problem}")]
    Invalid {
        /// The field.
        field: &'static str,
        /// Description of the defect.
        problem: &'static str,
    },
}
