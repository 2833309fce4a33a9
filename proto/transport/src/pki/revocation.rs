//! The live revocation set. It is loaded from the aggregator's store, checked at every handshake and call, and watched
//! for the lifetime of each connection.
//!
//! A member is revoked by name. A certificate is revoked by key, so that it stays revoked when its holder enrols again.
//! Certificates that the federation's CA issued before their holder's latest enrolment are also rejected, even if the
//! store does not list their keys.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::sync::watch;
use tributary_wire::{AgencyName, Member};

use crate::pki::certificate::{self, CertificateFault, Fingerprint};

/// The period by which an issued certificate's `not_before` is backdated, to tolerate a peer whose clock is slightly
/// behind.
pub const BACKDATE: Duration = Duration::from_secs(300);

/// A snapshot of all revocations.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RevocationSet {
    /// Members that are rejected with any certificate.
    pub members: BTreeSet<Member>,
    /// Keys (SHA-256 over SubjectPublicKeyInfo) whose certificates are refused.
    pub keys: BTreeSet<[u8; 32]>,
    /// The time of each member's latest enrolment. Certificates that the federation's CA issued earlier are rejected.
    pub enrolled: BTreeMap<Member, SystemTime>,
    /// The time of each user's latest certificate revocation. The revoked certificate may have been used to open a
    /// session that then continues without a certificate, such as a portal session, which must end too.
    pub signed_out: BTreeMap<Member, SystemTime>,
}

/// The attributes of a verified certificate, other than its holder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerCertificate {
    /// Serial number, hexadecimal; unique within its authority.
    pub serial: String,
    /// SHA-256 over the public key.
    pub key: Fingerprint,
    /// First second of its validity.
    pub not_before: SystemTime,
    /// Last second of its validity.
    pub not_after: SystemTime,
    /// Whether the issuer is an agency's own CA rather than the federation's.
    pub foreign: bool,
}

/// The write handle of the revocation set, held by the component that reads the aggregator's store.
#[derive(Debug)]
pub struct Revocations(watch::Sender<Arc<RevocationSet>>);

/// A read handle of the revocation set. It is cheap to clone.
#[derive(Debug, Clone)]
pub struct RevocationList(watch::Receiver<Arc<RevocationSet>>);

impl RevocationSet {
    /// Returns the reason why a member with this certificate is rejected, if it is.
    pub fn rejection_reason(
        &self,
        member: &Member,
        certificate: &PeerCertificate,
    ) -> Option<&'static str> {
        if self.members.contains(member) {
            return Some("is revoked");
        }
        if self.keys.contains(&certificate.key.0) {
            return Some("presents a certificate that is revoked");
        }
        let issued = certificate.not_before.checked_add(BACKDATE)?;
        let enrolled = self.enrolled.get(member)?;
        (!certificate.foreign && issued < *enrolled)
            .then_some("presents a certificate from before its latest enrolment")
    }
}

impl RevocationSet {
    /// Returns the reason to reject or close a connection with this certificate, if any. An agency that is revoked by
    /// name may still connect with a certificate from the agency's own CA whose key is not revoked: that is how the
    /// agency enrols again, and [`crate::access`] lets it do nothing else.
    pub fn handshake_refusal(
        &self,
        member: &Member,
        certificate: &PeerCertificate,
    ) -> Option<&'static str> {
        let blocks_handshake = !certificate.foreign || self.keys.contains(&certificate.key.0);
        self.rejection_reason(member, certificate).filter(|_| blocks_handshake)
    }
}

impl RevocationSet {
    /// Returns whether a session without a certificate, opened at `since`, must end. That is so if the member is
    /// revoked, if one of its certificates was revoked after `since`, or if it enrolled again after `since`, because a
    /// new enrolment may have given the name to a different person.
    pub fn ends_session(&self, member: &Member, since: SystemTime) -> bool {
        let is_later = |times: &BTreeMap<Member, SystemTime>| {
            times.get(member).is_some_and(|time| since < *time)
        };
        self.members.contains(member) || is_later(&self.enrolled) || is_later(&self.signed_out)
    }
}

impl<const N: usize> From<[AgencyName; N]> for RevocationSet {
    fn from(agencies: [AgencyName; N]) -> Self {
        Self { members: agencies.into_iter().map(Member::Agency).collect(), ..Self::default() }
    }
}

impl PeerCertificate {
    /// Reads a certificate that has been verified. `foreign` is true if an agency's own CA issued it.
    ///
    /// # Errors
    /// [`CertificateFault::Der`].
    pub fn read(der: &[u8], foreign: bool) -> Result<Self, CertificateFault> {
        let validity = certificate::validity(der)?;
        Ok(Self {
            serial: certificate::serial(der)?,
            key: certificate::key_fingerprint(der)?,
            not_before: validity.not_before,
            not_after: validity.not_after,
            foreign,
        })
    }
}

impl Revocations {
    /// Creates the handle with an initial revocation set.
    pub fn new(revoked: impl Into<RevocationSet>) -> Self {
        Self(watch::Sender::new(Arc::new(revoked.into())))
    }

    /// Replaces the set and closes the connections whose member or certificate is now revoked. Returns whether the set
    /// changed.
    pub fn replace(&self, revoked: impl Into<RevocationSet>) -> bool {
        let revoked = revoked.into();
        self.0.send_if_modified(|set| {
            let changed = **set != revoked;
            if changed {
                *set = Arc::new(revoked);
            }
            changed
        })
    }

    /// Revokes one agency, which closes its open connections.
    pub fn revoke(&self, agency: AgencyName) {
        self.0.send_modify(|set| {
            Arc::make_mut(set).members.insert(Member::Agency(agency));
        });
    }

    /// Returns a read handle.
    pub fn list(&self) -> RevocationList {
        RevocationList(self.0.subscribe())
    }
}

impl RevocationList {
    /// Returns the reason why a member with this certificate is currently rejected, if it is.
    pub fn rejection_reason(
        &self,
        member: &Member,
        certificate: &PeerCertificate,
    ) -> Option<&'static str> {
        self.0.borrow().rejection_reason(member, certificate)
    }

    /// As [`RevocationSet::handshake_refusal`].
    pub fn handshake_refusal(
        &self,
        member: &Member,
        certificate: &PeerCertificate,
    ) -> Option<&'static str> {
        self.0.borrow().handshake_refusal(member, certificate)
    }

    /// As [`RevocationSet::ends_session`].
    pub fn ends_session(&self, member: &Member, since: SystemTime) -> bool {
        self.0.borrow().ends_session(member, since)
    }

    /// Waits until this member or certificate is rejected, which may never happen. For a revoked member that connected
    /// to enrol again, waits until its certificate is rejected.
    pub async fn until_refused(mut self, member: &Member, certificate: &PeerCertificate) {
        let enrolling = self.rejection_reason(member, certificate).is_some();
        let revoked = self.0.wait_for(|set| {
            if enrolling {
                set.handshake_refusal(member, certificate).is_some()
            } else {
                set.rejection_reason(member, certificate).is_some()
            }
        });
        if revoked.await.is_err() {
            // The write handle was dropped, so the process is shutting down.
            std::future::pending::<()>().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> SystemTime {
        SystemTime::UNIX_EPOCH + Duration::from_secs(seconds)
    }

    fn certificate_issued_at(at_second: u64, key: u8) -> PeerCertificate {
        PeerCertificate {
            serial: "4001".into(),
            key: Fingerprint([key; 32]),
            not_before: at(at_second) - BACKDATE,
            not_after: at(at_second + 1000),
            foreign: false,
        }
    }

    #[test]
    fn old_certificate_stays_revoked_after_re_enrolment() {
        let north: Member = "north".parse().unwrap();
        let (old, new) = (certificate_issued_at(1000, 1), certificate_issued_at(2000, 2));
        let mut revoked = RevocationSet::from([AgencyName::new("north").unwrap()]);
        assert!(
            revoked.rejection_reason(&north, &old).is_some()
                && revoked.rejection_reason(&north, &new).is_some()
        );
        // After re-enrolment, an old certificate is rejected by its key or, if the revocation set does not list the
        // key, because it was issued before the enrolment.
        revoked.members.clear();
        revoked.keys.insert([1; 32]);
        assert!(revoked.rejection_reason(&north, &old).is_some());
        assert_eq!(revoked.rejection_reason(&north, &new), None);
        revoked.keys.clear();
        assert_eq!(revoked.rejection_reason(&north, &old), None);
        revoked.enrolled.insert(north.clone(), at(2000));
        assert!(revoked.rejection_reason(&north, &old).is_some());
        assert_eq!(revoked.rejection_reason(&north, &new), None);
        // The enrolment time does not apply to certificates from an agency's own authority.
        let agency_issued = PeerCertificate { foreign: true, ..old.clone() };
        assert_eq!(revoked.rejection_reason(&north, &agency_issued), None);
        // An agency that is revoked by name may connect with another certificate from its own CA, in order to enrol
        // again.
        revoked.members.insert(north.clone());
        assert!(revoked.rejection_reason(&north, &agency_issued).is_some());
        assert_eq!(revoked.handshake_refusal(&north, &agency_issued), None);
        assert!(
            revoked.handshake_refusal(&north, &new).is_some(),
            "a revoked agency may not connect with a certificate from the federation's CA"
        );
        revoked.keys.insert([1; 32]);
        assert!(
            revoked.handshake_refusal(&north, &agency_issued).is_some(),
            "a revoked key may not connect, even with a certificate from the agency's CA"
        );
        revoked.keys.clear();
        revoked.members.clear();
        let south: Member = "south".parse().unwrap();
        assert_eq!(
            revoked.rejection_reason(&south, &old),
            None,
            "north's enrolment does not affect south"
        );
    }

    #[test]
    fn session_ends_on_revocation_or_re_enrolment() {
        let ada: Member = "researcher/ada".parse().unwrap();
        let mut revoked = RevocationSet::default();
        assert!(!revoked.ends_session(&ada, at(1000)), "the set has no entry for this member");
        revoked.enrolled.insert(ada.clone(), at(1000));
        assert!(!revoked.ends_session(&ada, at(1000)) && revoked.ends_session(&ada, at(999)));
        revoked.signed_out.insert(ada.clone(), at(1500));
        assert!(
            revoked.ends_session(&ada, at(1499)),
            "the revoked certificate may have opened this session"
        );
        assert!(!revoked.ends_session(&ada, at(1500)));
        revoked.members.insert(ada.clone());
        assert!(revoked.ends_session(&ada, at(2000)));
    }
}
