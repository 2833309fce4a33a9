//! Conversions between protobuf messages and domain types, and the field validators that [`crate::control`] also uses.

mod codes;
mod enrolment;
mod node;
mod renewal;
mod roster;
mod server;

use prost::Message;

use crate::error::WireError;
use crate::limits::MAX_PEM_BYTES;
use crate::session::{FromNode, LedgerMark, ToNode};
use crate::v1;

impl FromNode {
    /// Parses the bytes of one frame.
    ///
    /// # Errors
    /// Any [`WireError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        v1::NodeFrame::decode(bytes).map_err(|_| WireError::NotProtobuf)?.try_into()
    }

    /// The bytes of the frame.
    pub fn encode(self) -> Vec<u8> {
        v1::NodeFrame::from(self).encode_to_vec()
    }
}

impl ToNode {
    /// Parses the bytes of one frame.
    ///
    /// # Errors
    /// Any [`WireError`].
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        v1::ServerFrame::decode(bytes).map_err(|_| WireError::NotProtobuf)?.try_into()
    }

    /// The bytes of the frame.
    pub fn encode(self) -> Vec<u8> {
        v1::ServerFrame::from(self).encode_to_vec()
    }
}

/// Validates that a field has exactly `N` bytes.
pub(crate) fn array<const N: usize>(
    field: &'static str,
    bytes: &[u8],
) -> Result<[u8; N], WireError> {
    let found = bytes.len();
    bytes.try_into().map_err(|_| WireError::Length { field, found, min: N, max: N })
}

/// Returns `value` if its length, `found`, is between `min` and `max`.
pub(crate) fn bounded<T>(
    field: &'static str,
    value: T,
    found: usize,
    min: usize,
    max: usize,
) -> Result<T, WireError> {
    if (min..=max).contains(&found) {
        return Ok(value);
    }
    Err(WireError::Length { field, found, min, max })
}

/// Validates that a PEM field is non-empty and within the size limit.
fn pem(field: &'static str, text: String) -> Result<String, WireError> {
    let found = text.len();
    bounded(field, text, found, 1, MAX_PEM_BYTES)
}

/// Parses the entry count of an agency's budget ledger and the salted hash of its last entry. The protobuf schema calls
/// this pair a book mark. `field` is the field name for errors.
fn parse_ledger_mark(field: &'static str, ledger: &v1::BookMark) -> Result<LedgerMark, WireError> {
    Ok(LedgerMark { entries: ledger.entries, mark: array(field, &ledger.mark)? })
}

impl From<LedgerMark> for v1::BookMark {
    fn from(ledger: LedgerMark) -> Self {
        Self { entries: ledger.entries, mark: ledger.mark.to_vec() }
    }
}

/// Validates that a field has between 1 and `max` bytes.
fn bytes(field: &'static str, value: Vec<u8>, max: usize) -> Result<Vec<u8>, WireError> {
    let found = value.len();
    bounded(field, value, found, 1, max)
}

/// Validates an optional field of at most `max` bytes. An empty field counts as absent.
pub(crate) fn optional(
    field: &'static str,
    v: Vec<u8>,
    max: usize,
) -> Result<Option<Vec<u8>>, WireError> {
    if v.is_empty() { Ok(None) } else { bytes(field, v, max).map(Some) }
}
