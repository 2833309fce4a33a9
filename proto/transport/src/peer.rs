//! The authenticated peer of a connection, for use by request handlers.

use std::fmt;
use std::net::SocketAddr;

use tonic::{Request, Status};
use tributary_wire::{AgencyName, Member};

use crate::pki::revocation::{PeerCertificate, RevocationList};

/// A peer's identity, taken from its certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerIdentity {
    /// A member with a valid certificate.
    Member(Member),
    /// A client that presented no certificate. It may enrol and nothing else.
    Anonymous,
}

/// Connection metadata, available in the extensions of every request.
#[derive(Debug, Clone)]
pub struct PeerInfo {
    /// The peer's identity.
    pub identity: PeerIdentity,
    /// The certificate that the peer presented.
    pub certificate: Option<PeerCertificate>,
    /// The peer's socket address.
    pub remote: SocketAddr,
    /// The negotiated key exchange group, for display.
    pub key_exchange: &'static str,
    pub(crate) revocations: RevocationList,
}

impl fmt::Display for PeerIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Member(member) => member.fmt(f),
            Self::Anonymous => f.write_str("nobody"),
        }
    }
}

impl PeerInfo {
    /// Refuses a member that has been revoked since it connected.
    ///
    /// # Errors
    /// `PERMISSION_DENIED`.
    pub(crate) fn check_not_revoked(&self) -> Result<(), Status> {
        let (PeerIdentity::Member(member), Some(certificate)) = (&self.identity, &self.certificate)
        else {
            return Ok(());
        };
        match self.revocations.rejection_reason(member, certificate) {
            None => Ok(()),
            Some(reason) => Err(Status::permission_denied(format!("{member} {reason}"))),
        }
    }
}

/// Returns the member (agency or user) that made this request, with its certificate.
///
/// # Errors
/// `UNAUTHENTICATED` without a client certificate (or if the request did not arrive through this crate's listener);
/// `PERMISSION_DENIED` if the member or its certificate has been revoked since the member connected.
pub fn require_member<T>(request: &Request<T>) -> Result<(Member, PeerCertificate), Status> {
    let Some(peer) = request.extensions().get::<PeerInfo>() else {
        return Err(Status::unauthenticated("the connection has no identity"));
    };
    peer.check_not_revoked()?;
    match (&peer.identity, &peer.certificate) {
        (PeerIdentity::Member(member), Some(certificate)) => {
            Ok((member.clone(), certificate.clone()))
        }
        _ => Err(Status::unauthenticated("this call needs a certificate: enrol this node first")),
    }
}

/// Returns the peer's address for display, or `None` if the request did not arrive through this crate's listener.
pub fn remote_address<T>(request: &Request<T>) -> Option<SocketAddr> {
    request.extensions().get::<PeerInfo>().map(|peer| peer.remote)
}

/// Returns the agency that made this request.
///
/// # Errors
/// As [`require_member`], and `PERMISSION_DENIED` for a person.
pub fn require_agency<T>(request: &Request<T>) -> Result<AgencyName, Status> {
    match require_member(request)?.0 {
        Member::Agency(agency) => Ok(agency),
        person => Err(Status::permission_denied(format!("{person} is not an agency"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pki::certificate::Fingerprint;
    use crate::pki::revocation::Revocations;
    use std::time::SystemTime;

    #[test]
    fn require_agency_needs_an_agency_identity_and_sees_later_revocations() {
        let north = AgencyName::new("north").unwrap();
        let revocations = Revocations::new([]);
        let certificate = PeerCertificate {
            serial: "1".into(),
            key: Fingerprint([1; 32]),
            not_before: SystemTime::UNIX_EPOCH,
            not_after: SystemTime::UNIX_EPOCH,
            foreign: false,
        };
        let info = |identity| PeerInfo {
            certificate: (identity != PeerIdentity::Anonymous).then(|| certificate.clone()),
            identity,
            remote: ([127, 0, 0, 1], 1).into(),
            key_exchange: "",
            revocations: revocations.list(),
        };
        let mut request = Request::new(());
        let code = |r: &Request<()>| require_agency(r).unwrap_err().code();
        assert_eq!(code(&request), tonic::Code::Unauthenticated, "the request has no PeerInfo");
        request.extensions_mut().insert(info(PeerIdentity::Anonymous));
        assert_eq!(code(&request), tonic::Code::Unauthenticated);
        let ada = PeerIdentity::Member("researcher/ada".parse().unwrap());
        request.extensions_mut().insert(info(ada));
        assert_eq!(code(&request), tonic::Code::PermissionDenied);
        let member = PeerIdentity::Member(north.clone().into());
        request.extensions_mut().insert(info(member));
        assert_eq!(require_agency(&request).unwrap(), north);
        revocations.revoke(AgencyName::new("south").unwrap());
        assert_eq!(require_agency(&request).unwrap(), north);
        revocations.revoke(north);
        assert_eq!(code(&request), tonic::Code::PermissionDenied);
    }
}
