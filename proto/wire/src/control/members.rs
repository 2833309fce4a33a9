//! Control messages for membership: agency listings, enrolment tokens, revocation and portal links.

use std::fmt;

use zeroize::Zeroizing;

use super::{read_notes, write_notes};
use crate::error::WireError;
use crate::fields::{array, bounded};
use crate::limits::{MAX_LINK_CHARS, MAX_TOKEN_CHARS, MAX_TOKEN_HOURS};
use crate::members::Member;
use crate::names::AgencyName;
use crate::text::Text;
use crate::v1;

/// The aggregator's information about one agency.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AgencyReport {
    /// The agency's name.
    pub agency: AgencyName,
    /// Whether the agency is revoked.
    pub revoked: bool,
    /// The Ed25519 public key that verifies the agency's protocol messages.
    pub signing_key: [u8; 32],
    /// The serial number of the agency's newest valid certificate, and that certificate's expiry in Unix seconds.
    pub certificate: Option<(Serial, u64)>,
}

impl TryFrom<v1::AgencyReport> for AgencyReport {
    type Error = WireError;

    fn try_from(m: v1::AgencyReport) -> Result<Self, WireError> {
        let serial = Some(m.serial).filter(|serial| !serial.is_empty());
        let serial = serial.map(|serial| parse_serial("agency.serial", &serial)).transpose()?;
        Ok(Self {
            agency: AgencyName::parse("agency.agency", m.agency)?,
            revoked: m.revoked,
            signing_key: array("agency.signing_key", &m.signing_key)?,
            certificate: serial.map(|serial| (serial, m.certificate_ends)),
        })
    }
}

impl From<AgencyReport> for v1::AgencyReport {
    fn from(m: AgencyReport) -> Self {
        let (serial, certificate_ends) =
            m.certificate.map_or_else(Default::default, |(serial, ends)| (serial.0, ends));
        Self {
            agency: m.agency.into(),
            revoked: m.revoked,
            signing_key: m.signing_key.to_vec(),
            serial,
            certificate_ends,
        }
    }
}

/// Serial number of a certificate: 1 to 40 lower-case hexadecimal digits.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Serial(pub(crate) String);

impl Serial {
    /// Parses a serial number, or returns `None` if it is invalid. Colons and upper-case digits, which other tools
    /// print, are accepted.
    pub fn new(text: &str) -> Option<Self> {
        let text: String = text.trim().chars().filter(|c| *c != ':').collect();
        let text = text.to_ascii_lowercase();
        let valid = (1..=40).contains(&text.len()) && text.bytes().all(|b| b.is_ascii_hexdigit());
        valid.then_some(Self(text))
    }

    /// The digits.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Serial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn parse_serial(field: &'static str, text: &str) -> Result<Serial, WireError> {
    let problem = "is not a serial number in hexadecimal";
    Serial::new(text).ok_or(WireError::Invalid { field, problem })
}

/// A request for a one-time enrolment token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IssueToken {
    /// The member that the token enrols.
    pub member: Member,
    /// The token's validity, in hours.
    pub valid_hours: u32,
}

impl TryFrom<v1::IssueTokenRequest> for IssueToken {
    type Error = WireError;

    fn try_from(m: v1::IssueTokenRequest) -> Result<Self, WireError> {
        let problem = match m.valid_hours {
            0 => Some("is 0, so the token would expire immediately"),
            hours if hours > MAX_TOKEN_HOURS => Some("is more than a year"),
            _ => None,
        };
        if let Some(problem) = problem {
            return Err(WireError::Invalid { field: "token.valid_hours", problem });
        }
        Ok(Self { member: Member::parse("token.member", m.member)?, valid_hours: m.valid_hours })
    }
}

impl From<IssueToken> for v1::IssueTokenRequest {
    fn from(m: IssueToken) -> Self {
        Self { member: m.member.to_string(), valid_hours: m.valid_hours }
    }
}

/// A one-time token: a secret.
pub struct IssuedToken {
    /// The token.
    pub token: Zeroizing<String>,
    /// Notes for the operator, for example that another member used this name before.
    pub notes: Vec<Text>,
}

impl fmt::Debug for IssuedToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("IssuedToken(<redacted>)")
    }
}

impl TryFrom<v1::IssueTokenReply> for IssuedToken {
    type Error = WireError;

    fn try_from(m: v1::IssueTokenReply) -> Result<Self, WireError> {
        let token = Zeroizing::new(m.token);
        let found = token.len();
        let token = bounded("token.token", token, found, 1, MAX_TOKEN_CHARS)?;
        Ok(Self { token, notes: read_notes("token.notes", m.notes)? })
    }
}

impl From<IssuedToken> for v1::IssueTokenReply {
    fn from(mut m: IssuedToken) -> Self {
        Self { token: std::mem::take(&mut *m.token), notes: write_notes(m.notes) }
    }
}

impl fmt::Debug for v1::IssueTokenReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("IssueTokenReply(<redacted>)")
    }
}

/// A request to revoke a member or a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Revoke {
    /// An agency or user, together with all of that member's certificates.
    Member {
        /// The member to revoke.
        member: Member,
        /// Whether the jobs that this member submitted continue. Otherwise they are ended.
        keep_jobs: bool,
    },
    /// One certificate, and the certificates that were obtained by renewing it.
    Certificate(Serial),
}

impl TryFrom<v1::RevokeRequest> for Revoke {
    type Error = WireError;

    fn try_from(m: v1::RevokeRequest) -> Result<Self, WireError> {
        match (m.member.is_empty(), m.serial.is_empty()) {
            (false, true) => {
                let member = Member::parse("revoke.member", m.member)?;
                Ok(Self::Member { member, keep_jobs: m.keep_jobs })
            }
            (true, false) => Ok(Self::Certificate(parse_serial("revoke.serial", &m.serial)?)),
            _ => {
                let problem = "or revoke.serial must be set, but not both";
                Err(WireError::Invalid { field: "revoke.member", problem })
            }
        }
    }
}

impl From<Revoke> for v1::RevokeRequest {
    fn from(m: Revoke) -> Self {
        match m {
            Revoke::Member { member, keep_jobs } => {
                Self { member: member.to_string(), serial: String::new(), keep_jobs }
            }
            Revoke::Certificate(serial) => {
                Self { member: String::new(), serial: serial.0, keep_jobs: false }
            }
        }
    }
}

/// The reply to a revocation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RevocationReply {
    /// Number of certificates revoked.
    pub certificates: u32,
    /// Notes on the work that the revocation ended or left running.
    pub notes: Vec<Text>,
}

impl TryFrom<v1::RevokeReply> for RevocationReply {
    type Error = WireError;

    fn try_from(m: v1::RevokeReply) -> Result<Self, WireError> {
        Ok(Self { certificates: m.certificates, notes: read_notes("revoked.notes", m.notes)? })
    }
}

impl From<RevocationReply> for v1::RevokeReply {
    fn from(m: RevocationReply) -> Self {
        Self { certificates: m.certificates, notes: write_notes(m.notes) }
    }
}

/// A secret, single-use sign-in link.
pub struct PortalLink {
    /// The URL that signs the user in to the portal.
    pub link: Zeroizing<String>,
}

impl fmt::Debug for PortalLink {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PortalLink(<redacted>)")
    }
}

impl TryFrom<v1::OpenPortalReply> for PortalLink {
    type Error = WireError;

    fn try_from(m: v1::OpenPortalReply) -> Result<Self, WireError> {
        let link = Zeroizing::new(m.link);
        let found = link.len();
        Ok(Self { link: bounded("portal.link", link, found, 1, MAX_LINK_CHARS)? })
    }
}

impl From<PortalLink> for v1::OpenPortalReply {
    fn from(mut m: PortalLink) -> Self {
        Self { link: std::mem::take(&mut *m.link) }
    }
}

impl fmt::Debug for v1::OpenPortalReply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OpenPortalReply(<redacted>)")
    }
}
