//! Conversions between protobuf messages and domain types. [`crate::control`] has those of the control API.

mod codes;
mod enrolment;
mod node;
mod renewal;
mod roster;
mod server;

use prost::Message;

use crate::error::WireError;
use crate::fields::array;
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
