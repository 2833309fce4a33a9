//! Enrolment, certificate renewal, and an agency's requests for the progress and the releases of its jobs. Every
//! certificate is stored before it is returned.

mod replies;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::SystemTime;

use tokio::sync::watch;
use tonic::{Request, Response, Status};
use tributary_control_plane::audit::{Actor, AuditEvent};
use tributary_control_plane::data_dir::DataDir;
use tributary_control_plane::data_dir::codebooks::Codebooks;
use tributary_control_plane::identity::roster;
use tributary_control_plane::identity::sign_in::codes;
use tributary_control_plane::identity::trust::Trust;
use tributary_control_plane::models::releases;
use tributary_control_plane::models::signed_release::delivery::{Chunks, Deliveries};
use tributary_control_plane::unix_now;
use tributary_secagg::Identity;
use tributary_store::{Agency, CertificateRefusal, NewCertificate, Store, StoreError};
use tributary_transport::pki::certificate;
use tributary_transport::v1::enrolment_server::Enrolment;
use tributary_transport::v1::membership_server::Membership;
use tributary_transport::{
    CertificateAuthority, EnrolmentToken, Member, PeerCertificate, PeerIdentity, PeerInfo,
    download, require_agency, require_member,
};
use tributary_wire::delivery::CollectRelease;
use tributary_wire::enrolment::{Enrol, Enrolled};
use tributary_wire::renewal::{Renew, Renewed};
use tributary_wire::v1::{
    CollectReleaseRequest, EnrolReply, EnrolRequest, FollowReply, FollowRequest, ProgressReply,
    ProgressRequest, RenewReply, RenewRequest, RosterReply, RosterRequest,
};

use self::replies::{EnrolmentRequest, IssuedCertificate, RecentReplies};
use crate::job_board::Board;
use crate::service::check_version;

/// The issuer name stored for a foreign certificate, which is one issued by an agency's own certificate authority.
const FOREIGN_ISSUER: &str = "foreign";

/// Issues client certificates in exchange for enrolment tokens or existing certificates.
#[derive(Clone)]
pub struct MembershipService {
    pub(crate) dir: DataDir,
    pub(crate) store: Store,
    pub(crate) trust: Arc<Trust>,
    pub(crate) identity: Arc<Identity>,
    /// Recently issued certificates, so that a repeated enrolment request gets the same certificate.
    pub(crate) replies: Arc<RecentReplies>,
    pub(crate) deliveries: Arc<Deliveries>,
    pub(crate) board: watch::Receiver<Board>,
}

#[tonic::async_trait]
impl Enrolment for MembershipService {
    async fn enrol(&self, request: Request<EnrolRequest>) -> Result<Response<EnrolReply>, Status> {
        // Enrol in a separate task, so that a client that disconnects cannot leave a partly recorded enrolment.
        let service = self.clone();
        let enrolment = tokio::spawn(async move { service.enrol_member(request).await });
        enrolment.await.map_err(|_| Status::internal("the enrolment failed; try again"))?
    }
}

impl MembershipService {
    /// Returns the codebooks for a member whose token has been accepted. The token is then used up, so a damaged file must
    /// not fail the enrolment.
    fn find_codebooks(&self, member: &Member) -> BTreeMap<String, String> {
        if member.agency().is_none() {
            return BTreeMap::new();
        }
        let published = Codebooks::load(self.dir.path()).and_then(|found| found.to_published());
        published.unwrap_or_else(|error| {
            tracing::error!(
                "{member} has enrolled without the codebooks, so send it their files: {error:#}"
            );
            BTreeMap::new()
        })
    }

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
                    "this token is for {member}, a person: use it with `tributary connect`"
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
                codebooks: self.find_codebooks(member),
            };
            Response::new(reply.into())
        };
        let cache_key =
            parsed.certificate_request.clone().map(|certificate_request| EnrolmentRequest {
                token_hash: token.secret_hash(),
                certificate_request,
                signing_key: parsed.signing_key,
            });
        if let Some(issued) = cache_key.as_ref().and_then(|request| self.replies.find(request)) {
            let stored = self.store.certificate(&issued.key).await.map_err(unavailable_status)?;
            if stored.is_some_and(|stored| stored.revoked_at.is_none()) {
                tracing::info!(%member, "returned the same certificate for a repeated enrolment request");
                return Ok(reply(Some(issued.chain_pem)));
            }
        }
        // The certificate's expiry, if the token comes from the device flow of single sign-on. It is `None` for other
        // tokens.
        let expires_at =
            codes::allowed_until(&self.store, &token).await.map_err(unavailable_status)?;
        // Read the clock for the enrolment's timestamp before issuing the certificate. A certificate that predates its
        // member's last enrolment counts as replaced, so reading the time after issuing could invalidate the new
        // certificate.
        let now = unix_now();
        // Validate the request before consuming the token, so that an invalid request leaves the token usable.
        let (chain, certificate) = match &parsed.certificate_request {
            Some(request) => {
                let (pem, new_certificate) = self.issue_certificate(
                    authorities.issuing(),
                    request,
                    member,
                    None,
                    expires_at,
                )?;
                (Some(pem), new_certificate)
            }
            None => (None, foreign_certificate(member, peer.as_ref())?),
        };
        let key = parsed.signing_key.as_ref();
        let hash = token.secret_hash();
        let agencies_before = match key {
            Some(_) => self.store.agencies().await.map_err(unavailable_status)?,
            None => Vec::new(),
        };
        let enrolled = if expires_at.is_some() {
            let added = self.store.enrol_by_code(&hash, &certificate, now).await;
            added.map_err(unavailable_status)?.map_err(refusal_status)?;
            member.to_string()
        } else {
            let enrolled = self
                .store
                .enrol(&hash, key, &certificate, now)
                .await
                .map_err(unavailable_status)?;
            enrolled.map_err(|e| Status::permission_denied(e.to_string()))?
        };
        if enrolled != member.to_string() {
            return Err(Status::permission_denied("the token is for another member"));
        }
        if let Some((request, chain_pem)) = cache_key.zip(chain.clone()) {
            self.replies.insert(request, IssuedCertificate { chain_pem, key: certificate.key });
        }
        tracing::info!(%member, serial = %certificate.serial, "enrolled");
        let is_replaced = |agency: &Agency| {
            agency.name == enrolled
                && agency.revoked_at.is_none()
                && Some(&agency.signing_key) != key
        };
        if agencies_before.iter().any(is_replaced) {
            tracing::warn!(
                "{member} was enrolled already, and has another signing key now: ask the agency by telephone whether \
                 it made this change; if not, run `tributary aggregator node revoke {member}`"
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
    type CollectReleaseStream = Chunks;

    async fn follow_releases(
        &self,
        request: Request<FollowRequest>,
    ) -> Result<Response<FollowReply>, Status> {
        let agency = require_agency(&request)?;
        let reply =
            releases::follow(&self.store, &self.identity, agency.as_str(), request.into_inner());
        Ok(Response::new(reply.await?))
    }

    async fn collect_release(
        &self,
        request: Request<CollectReleaseRequest>,
    ) -> Result<Response<Chunks>, Status> {
        let agency = require_agency(&request)?;
        let (wants_tensors, headers) = (request.get_ref().tensors, request.metadata().clone());
        let parsed = CollectRelease::try_from(request.into_inner())
            .map_err(|e| Status::invalid_argument(e.to_string()))?;
        let chunks = if wants_tensors {
            self.deliveries.deliver_tensors(&agency, &parsed.job).await?
        } else {
            self.deliveries.deliver(&agency, parsed).await?
        };
        Ok(download::reply(&headers, chunks).await?.map(|chunks| Box::pin(chunks) as Chunks))
    }

    async fn show_progress(
        &self,
        request: Request<ProgressRequest>,
    ) -> Result<Response<ProgressReply>, Status> {
        let (agency, board) = (require_agency(&request)?.to_string(), self.board.borrow());
        let own_jobs = board.iter().filter(|(_, agencies)| agencies.contains(&agency));
        let json = own_jobs.map(|(job, _)| serde_json::to_string(job)).collect::<Result<_, _>>();
        let json = json.map_err(|error| Status::internal(error.to_string()))?;
        Ok(Response::new(ProgressReply { json }))
    }

    async fn show_roster(
        &self,
        _: Request<RosterRequest>,
    ) -> Result<Response<RosterReply>, Status> {
        let roster = roster::current(&self.store, self.identity.verifying_key().0).await;
        Ok(Response::new(roster.map_err(unavailable_status)?.into()))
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
            .map_err(unavailable_status)?;
        if presented.foreign {
            let store_result = self
                .store
                .put_foreign_certificate(
                    &certificate_row(&name, &presented, FOREIGN_ISSUER, None),
                    now,
                )
                .await;
            store_result.map_err(unavailable_status)?;
        }
        let authorities = self.trust.authorities();
        let issuer = authorities.issuing().fingerprint().to_string();
        // `renew_now` asks the client to renew early, because its certificate is not known to come from the authority
        // that currently issues certificates.
        let (chain, renew_now) = match &parsed.certificate_request {
            Some(_) if presented.foreign => {
                return Err(Status::failed_precondition(
                    "this agency's certificates come from its own authority: request the renewal from that authority",
                ));
            }
            Some(request) => {
                let parent = Some(presented.serial.clone());
                // For a user with a single sign-on account, only a sign-in at the identity provider extends the
                // certificate's lifetime. Changing the key or the certificate authority does not.
                let has_account =
                    self.store.has_account(&name).await.map_err(unavailable_status)?;
                let expires_at = has_account.then_some(presented.not_after);
                let (pem, new_certificate) = self.issue_certificate(
                    authorities.issuing(),
                    request,
                    &member,
                    parent,
                    expires_at,
                )?;
                let renewed = self
                    .store
                    .put_renewed_certificate(&new_certificate, now)
                    .await
                    .map_err(unavailable_status)?;
                renewed.map_err(refusal_status)?;
                let (from, serial) = (&presented.serial, &new_certificate.serial);
                tracing::info!(%member, %from, %serial, "certificate renewed");
                let (from, serial) = (from.clone(), serial.clone());
                self.audit(&member, AuditEvent::Renewed { member: name, from, serial }).await?;
                (Some(pem), false)
            }
            None if presented.foreign => (None, false),
            None => {
                let stored =
                    self.store.certificate(&presented.key.0).await.map_err(unavailable_status)?;
                (None, stored.is_none_or(|stored| stored.certificate.issuer != issuer))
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
        actor.log_event(&self.store, event).await.map_err(unavailable_status)
    }

    /// Issues a certificate that expires at `expires_at` or, if that is `None`, after the default lifetime.
    fn issue_certificate(
        &self,
        ca: &CertificateAuthority,
        request: &[u8],
        member: &Member,
        renewed_from: Option<String>,
        expires_at: Option<SystemTime>,
    ) -> Result<(String, NewCertificate), Status> {
        let now = SystemTime::now();
        let remaining_lifetime =
            expires_at.map(|expires_at| expires_at.duration_since(now).unwrap_or_default());
        let pem = ca
            .issue_member(
                request,
                member,
                remaining_lifetime.unwrap_or_else(|| self.trust.lifetime()),
                now,
            )
            .map_err(|e| Status::invalid_argument(e.to_string()))?;
        let parsed_certificate = certificate::leaf_from_pem(&pem)
            .and_then(|leaf| PeerCertificate::read(&leaf, false))
            .map_err(|e| Status::internal(e.to_string()))?;
        let issuer = ca.fingerprint().to_string();
        let new_certificate =
            certificate_row(&member.to_string(), &parsed_certificate, &issuer, renewed_from);
        Ok((pem, new_certificate))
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
            "the token is for {member}, but the certificate of this connection belongs to {presented}"
        ))),
        None => Err(Status::invalid_argument(format!(
            "the client sent neither a certificate request nor a certificate from an authority that \
             the aggregator's [[pki]] settings name for {member}"
        ))),
    }
}

fn certificate_row(
    member: &str,
    certificate: &PeerCertificate,
    issuer: &str,
    renewed_from: Option<String>,
) -> NewCertificate {
    let expiry = certificate.not_after.duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    NewCertificate {
        member: member.to_owned(),
        serial: certificate.serial.clone(),
        key: certificate.key.0,
        issuer: issuer.to_owned(),
        renewed_from,
        ends_at: i64::try_from(expiry.as_secs()).unwrap_or(i64::MAX),
    }
}

fn refusal_status(refusal: CertificateRefusal) -> Status {
    match refusal {
        CertificateRefusal::TooMany => Status::resource_exhausted(refusal.to_string()),
        _ => Status::permission_denied(refusal.to_string()),
    }
}

fn unavailable_status(error: StoreError) -> Status {
    tracing::error!(%error, "cannot store an enrolment or certificate renewal");
    Status::unavailable("the aggregator cannot write its state; try again later")
}
