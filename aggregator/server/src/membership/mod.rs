//! Enrolment and certificate renewal. Every certificate is stored before it is returned.

mod replies;

use std::sync::Arc;
use std::time::SystemTime;

use tonic::{Request, Response, Status};
use tributary_control_plane::audit::{Actor, AuditEvent};
use tributary_control_plane::identity::roster;
use tributary_control_plane::identity::sign_in::codes;
use tributary_control_plane::identity::trust::Trust;
use tributary_control_plane::unix_now;
use tributary_secagg::Identity;
use tributary_store::{Agency, CertificateRefusal, NewCertificate, Store, StoreError};
use tributary_transport::pki::certificate;
use tributary_transport::v1::enrolment_server::Enrolment;
use tributary_transport::v1::membership_server::Membership;
use tributary_transport::{
    CertificateAuthority, EnrolmentToken, Member, PeerCertificate, PeerIdentity, PeerInfo,
    require_member,
};
use tributary_wire::enrolment::{Enrol, Enrolled};
use tributary_wire::renewal::{Renew, Renewed};
use tributary_wire::v1::{
    EnrolReply, EnrolRequest, RenewReply, RenewRequest, RosterReply, RosterRequest,
};

use self::replies::{EnrolmentRequest, IssuedCertificate, RecentReplies};
use crate::service::check_version;

/// The stored issuer of a certificate from an agency's own certificate authority.
const FOREIGN_ISSUER: &str = "foreign";

/// Issues client certificates in exchange for enrolment tokens or existing certificates.
#[derive(Clone)]
pub struct MembershipService {
    pub(crate) store: Store,
    pub(crate) trust: Arc<Trust>,
    pub(crate) identity: Arc<Identity>,
    pub(crate) replies: Arc<RecentReplies>,
}

#[tonic::async_trait]
impl Enrolment for MembershipService {
    async fn enrol(&self, request: Request<EnrolRequest>) -> Result<Response<EnrolReply>, Status> {
        // In a task of its own, so that a caller who hangs up leaves no enrolment half recorded.
        let service = self.clone();
        let enrolment = tokio::spawn(async move { service.enrol_member(request).await });
        enrolment.await.map_err(|_| Status::internal("the enrolment failed; try again"))?
    }
}

impl MembershipService {
    async fn enrol_member(
        &self,
        request: Request<EnrolRequest>,
    ) -> Result<Response<EnrolReply>, Status> {
        let peer = request.extensions().get::<PeerInfo>().cloned();
        let parsed = Enrol::try_from(request.into_inner())
            .map_err(|e| Status::invalid_argument(e.to_string()))?;
        check_version(parsed.protocol_version).map_err(Status::failed_precondition)?;
        let token = EnrolmentToken::parse(&parsed.token)
            .map_err(|e| Status::permission_denied(e.to_string()))?;
        let member = token.member();
        match (member, &parsed.signing_key) {
            (Member::Agency(_), None) => {
                return Err(Status::invalid_argument("an agency needs a signing key to enrol"));
            }
            (Member::Person(..), Some(_)) => {
                return Err(Status::permission_denied(format!(
                    "this token is for {member}, a person: use it with `aggregator connect`"
                )));
            }
            _ => {}
        }
        let authorities = self.trust.authorities();
        let reply = |certificate_chain_pem| {
            let reply = Enrolled {
                certificate_chain_pem,
                ca_pem: authorities.trusted_pem(),
                aggregator_signing_key: self.identity.verifying_key().0,
                member: member.clone(),
            };
            Response::new(reply.into())
        };
        let repeatable =
            parsed.certificate_request.clone().map(|certificate_request| EnrolmentRequest {
                token_hash: token.secret_hash(),
                certificate_request,
                signing_key: parsed.signing_key,
            });
        if let Some(issued) = repeatable.as_ref().and_then(|request| self.replies.find(request)) {
            let stored = self.store.certificate(&issued.key).await.map_err(unavailable)?;
            if stored.is_some_and(|stored| stored.revoked_at.is_none()) {
                tracing::info!(%member, "an enrolment was repeated, and gets the same certificate");
                return Ok(reply(Some(issued.chain_pem)));
            }
        }
        let until = codes::allowed_until(&self.store, &token).await.map_err(unavailable)?;
        // Take the time before issuing: a certificate older than the last enrolment counts as replaced.
        let now = unix_now();
        // The request is checked before the token is used up: a mistake costs no token.
        let (chain, certificate) = match &parsed.certificate_request {
            Some(request) => {
                let (pem, new) = self.issue(authorities.issuing(), request, member, None, until)?;
                (Some(pem), new)
            }
            None => (None, foreign_certificate(member, peer.as_ref())?),
        };
        let key = parsed.signing_key.as_ref();
        let hash = token.secret_hash();
        let before = match key {
            Some(_) => self.store.agencies().await.map_err(unavailable)?,
            None => Vec::new(),
        };
        let enrolled = if until.is_some() {
            let added = self.store.enrol_by_code(&hash, &certificate, now).await;
            added.map_err(unavailable)?.map_err(refusal_status)?;
            member.to_string()
        } else {
            let enrolled =
                self.store.enrol(&hash, key, &certificate, now).await.map_err(unavailable)?;
            enrolled.map_err(|e| Status::permission_denied(e.to_string()))?
        };
        if enrolled != member.to_string() {
            return Err(Status::permission_denied("the token is for another member"));
        }
        if let Some((request, chain_pem)) = repeatable.zip(chain.clone()) {
            self.replies.insert(request, IssuedCertificate { chain_pem, key: certificate.key });
        }
        tracing::info!(%member, serial = %certificate.serial, "enrolled");
        let is_replaced = |agency: &Agency| {
            agency.name == enrolled
                && agency.revoked_at.is_none()
                && Some(&agency.signing_key) != key
        };
        if before.iter().any(is_replaced) {
            tracing::warn!(
                "{member} was enrolled already, and has another signing key now: ask the agency by telephone whether \
                 it made this change; if not, `aggregator node revoke {member}`"
            );
        }
        let serial = certificate.serial.clone();
        self.audit(member, AuditEvent::Enrolled { member: member.to_string(), serial }).await?;
        self.trust.refresh(&self.store).await;
        Ok(reply(chain))
    }
}

#[tonic::async_trait]
impl Membership for MembershipService {
    async fn show_roster(
        &self,
        _: Request<RosterRequest>,
    ) -> Result<Response<RosterReply>, Status> {
        let roster = roster::current(&self.store, self.identity.verifying_key().0).await;
        Ok(Response::new(roster.map_err(unavailable)?.into()))
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<RenewReply>, Status> {
        let (member, presented) = require_member(&request)?;
        let parsed = Renew::try_from(request.into_inner())
            .map_err(|e| Status::invalid_argument(e.to_string()))?;
        let trusted: Vec<String> = parsed.trusted_authorities.iter().map(hex::encode).collect();
        let (name, now) = (member.to_string(), unix_now());
        self.store
            .put_trusted_authorities(&name, &trusted.join(" "), now)
            .await
            .map_err(unavailable)?;
        if presented.foreign {
            let seen = self
                .store
                .put_foreign_certificate(
                    &certificate_row(&name, &presented, FOREIGN_ISSUER, None),
                    now,
                )
                .await;
            seen.map_err(unavailable)?;
        }
        let authorities = self.trust.authorities();
        let issuer = authorities.issuing().fingerprint().to_string();
        let (chain, renew_now) = match &parsed.certificate_request {
            Some(_) if presented.foreign => {
                return Err(Status::failed_precondition(
                    "this agency's certificates come from its own authority: renew there",
                ));
            }
            Some(request) => {
                let parent = Some(presented.serial.clone());
                // Only a sign-in at the identity provider extends the lifetime. Changing the key or authority does
                // not.
                let has_account = self.store.has_account(&name).await.map_err(unavailable)?;
                let until = has_account.then_some(presented.not_after);
                let (pem, new) =
                    self.issue(authorities.issuing(), request, &member, parent, until)?;
                let renewed =
                    self.store.put_renewed_certificate(&new, now).await.map_err(unavailable)?;
                renewed.map_err(refusal_status)?;
                let (from, serial) = (&presented.serial, &new.serial);
                tracing::info!(%member, %from, %serial, "certificate renewed");
                let (from, serial) = (from.clone(), serial.clone());
                self.audit(&member, AuditEvent::Renewed { member: name, from, serial }).await?;
                (Some(pem), false)
            }
            None if presented.foreign => (None, false),
            None => {
                let known = self.store.certificate(&presented.key.0).await.map_err(unavailable)?;
                (None, known.is_none_or(|known| known.certificate.issuer != issuer))
            }
        };
        let ca_pem = authorities.trusted_pem();
        let reply = Renewed { certificate_chain_pem: chain, ca_pem, renew_now };
        Ok(Response::new(reply.into()))
    }
}

impl MembershipService {
    async fn audit(&self, member: &Member, event: AuditEvent) -> Result<(), Status> {
        let actor = Actor::new(self.identity.clone(), member.to_string());
        actor.log_event(&self.store, event).await.map_err(unavailable)
    }

    /// Issues a certificate that expires at `until`, or after the default lifetime.
    fn issue(
        &self,
        ca: &CertificateAuthority,
        request: &[u8],
        member: &Member,
        renewed_from: Option<String>,
        until: Option<SystemTime>,
    ) -> Result<(String, NewCertificate), Status> {
        let now = SystemTime::now();
        let remaining_lifetime = until.map(|until| until.duration_since(now).unwrap_or_default());
        let pem = ca
            .issue_member(
                request,
                member,
                remaining_lifetime.unwrap_or_else(|| self.trust.lifetime()),
                now,
            )
            .map_err(|e| Status::invalid_argument(e.to_string()))?;
        let read = certificate::leaf_from_pem(&pem)
            .and_then(|leaf| PeerCertificate::read(&leaf, false))
            .map_err(|e| Status::internal(e.to_string()))?;
        let issuer = ca.fingerprint().to_string();
        let new = certificate_row(&member.to_string(), &read, &issuer, renewed_from);
        Ok((pem, new))
    }
}

/// Returns the certificate that an agency with its own authority presents during enrolment.
fn foreign_certificate(member: &Member, peer: Option<&PeerInfo>) -> Result<NewCertificate, Status> {
    let presented = peer.and_then(|peer| match (&peer.identity, &peer.certificate) {
        (PeerIdentity::Member(presented), Some(certificate)) if certificate.foreign => {
            Some((presented, certificate))
        }
        _ => None,
    });
    match presented {
        Some((presented, certificate)) if presented == member => {
            Ok(certificate_row(&member.to_string(), certificate, FOREIGN_ISSUER, None))
        }
        Some((presented, _)) => Err(Status::permission_denied(format!(
            "the token is for {member}, the certificate of this connection is {presented}'s"
        ))),
        None => Err(Status::invalid_argument(format!(
            "there is neither a certificate request nor a certificate of an authority that \
             [[pki]] names for {member}"
        ))),
    }
}

fn certificate_row(
    member: &str,
    certificate: &PeerCertificate,
    issuer: &str,
    renewed_from: Option<String>,
) -> NewCertificate {
    let ends = certificate.not_after.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    NewCertificate {
        member: member.to_owned(),
        serial: certificate.serial.clone(),
        key: certificate.key.0,
        issuer: issuer.to_owned(),
        renewed_from,
        ends_at: i64::try_from(ends.as_secs()).unwrap_or(i64::MAX),
    }
}

fn refusal_status(refusal: CertificateRefusal) -> Status {
    match refusal {
        CertificateRefusal::TooMany => Status::resource_exhausted(refusal.to_string()),
        _ => Status::permission_denied(refusal.to_string()),
    }
}

fn unavailable(error: StoreError) -> Status {
    tracing::error!(%error, "membership");
    Status::unavailable("the aggregator cannot write its state; try again later")
}
