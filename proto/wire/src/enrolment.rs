//! The validated enrolment request and reply. They are independent of the generated protobuf types.

use std::collections::BTreeMap;
use std::fmt;

use zeroize::Zeroizing;

use crate::members::Member;
use crate::text::Text;

/// A request to enrol with a one-time token.
pub struct Enrol {
    /// The client's protocol version; compare with [`crate::PROTOCOL_VERSION`].
    pub protocol_version: u32,
    /// The text of the one-time enrolment token. It is secret.
    pub token: Zeroizing<String>,
    /// The unverified PKCS#10 request as DER, or `None` if the agency uses its own CA.
    pub certificate_request: Option<Vec<u8>>,
    /// The Ed25519 public key for the agency's protocol messages, or `None` for a user.
    pub signing_key: Option<[u8; 32]>,
    /// The client's software version, for display.
    pub software_version: Text,
}

/// The aggregator's reply to a successful enrolment.
#[derive(Clone, PartialEq, Eq)]
pub struct Enrolled {
    /// The member's certificate chain, leaf first, if a certificate was requested.
    pub certificate_chain_pem: Option<String>,
    /// The CA certificates that the member trusts from now on, as PEM.
    pub ca_pem: String,
    /// Ed25519 public key that verifies the aggregator's protocol messages.
    pub aggregator_signing_key: [u8; 32],
    /// The enrolled member.
    pub member: Member,
    /// The text of each dataset's codebook. The names are valid, but the texts are not checked.
    pub codebooks: BTreeMap<String, String>,
}

impl fmt::Debug for Enrol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { protocol_version, software_version, .. } = self;
        write!(f, "Enrol(version {protocol_version}, {software_version:?}, token <redacted>)")
    }
}

impl fmt::Debug for Enrolled {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Enrolled({})", self.member)
    }
}

impl fmt::Debug for crate::v1::EnrolRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "EnrolRequest(version {}, token <redacted>)", self.protocol_version)
    }
}
