//! Test fixtures on the loopback interface: a CA, a gRPC server with stub services, and clients that connect to it.

#![allow(clippy::unwrap_used, clippy::panic, dead_code)]

use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};
use tributary_transport::v1::control_server::Control;
use tributary_transport::v1::enrolment_server::Enrolment as EnrolmentService;
use tributary_transport::v1::membership_server::Membership;
use tributary_transport::*;
use tributary_wire::enrolment::{Enrol, Enrolled};
use tributary_wire::renewal::{Renew, Renewed};
use tributary_wire::session::{FromNode, Secagg, ToNode, Welcome};
use tributary_wire::v1::{
    AccessReply, AccessRequest, AgencyReport, ArrangeJobReply, ArrangeJobRequest, CancelJobReply,
    CatalogueEntry, CatalogueRequest, CloseStudyRequest, FileChunk, IssueTokenReply,
    IssueTokenRequest, JobReport, JobRequest, LineageReport, LineageRequest, ListAgenciesRequest,
    ListJobsRequest, ListStudiesRequest, OpenPortalReply, OpenPortalRequest, RevokeReply,
    RevokeRequest, StudyReport, SubmitJobReply, SubmitJobRequest, WaiveModelReply,
    WaiveModelRequest,
};
use tributary_wire::v1::{
    ChangeProjectReply, ChangeProjectRequest, ListProjectsRequest, ProjectReport, VersionReply,
    VersionRequest,
};
use tributary_wire::v1::{
    EnrolReply, EnrolRequest, NodeFrame, RenewReply, RenewRequest, ServerFrame,
};
use tributary_wire::{PROTOCOL_VERSION, Text};

/// A timeout that no test operation should reach, even on a busy machine.
pub const TEST_TIMEOUT: Duration = Duration::from_secs(20);
pub const HOUR: Duration = Duration::from_secs(3600);

pub fn agency(name: &str) -> AgencyName {
    AgencyName::new(name).unwrap()
}

/// Creates a CA whose validity began a day ago, so that tests can issue backdated certificates.
pub fn new_test_ca() -> CertificateAuthority {
    let yesterday = SystemTime::now() - 24 * HOUR;
    CertificateAuthority::create("test", TrustDomain::default(), yesterday, 240 * HOUR).unwrap().0
}

/// Returns an agency's credentials, with a certificate that expires one hour after `issued`.
pub fn node_credentials(
    ca: &CertificateAuthority,
    name: &str,
    issued: SystemTime,
) -> NodeCredentials {
    let request = CertificateRequest::generate().unwrap();
    let chain_pem = ca.issue_agency(&request.request_der, &agency(name), HOUR, issued).unwrap();
    NodeCredentials { ca_pem: ca.certificate_pem().to_owned(), chain_pem, key_pem: request.key_pem }
}

/// A running server.
pub struct TestServer {
    pub ca: Arc<CertificateAuthority>,
    pub endpoint: String,
    pub port: u16,
    pub revocations: Revocations,
    pub tls: Arc<ServerTls>,
    /// A hook that modifies the enrolment service's reply.
    pub tamper: Arc<Mutex<Option<Tamper>>>,
    /// A hook that modifies the membership service's reply.
    pub renewal_tamper: Arc<Mutex<Option<RenewTamper>>>,
    pub stop: Option<oneshot::Sender<()>>,
    pub server: JoinHandle<Result<(), TransportError>>,
}

/// A hook that tampers with an enrolment reply. It receives the CA, the PKCS#10 request and the honest reply.
pub type Tamper = Box<dyn Fn(&CertificateAuthority, &[u8], &mut EnrolReply) + Send>;

/// A hook that tampers with a renewal reply. It receives the CA, the PKCS#10 request and the honest reply.
pub type RenewTamper = Box<dyn Fn(&CertificateAuthority, &[u8], &mut RenewReply) + Send>;

impl TestServer {
    pub async fn start() -> Self {
        Self::start_with(
            new_test_ca(),
            SystemTime::now(),
            &["localhost", "127.0.0.1"],
            short_timeouts(),
        )
        .await
    }

    /// Starts a server whose certificate expires one hour after `issued`.
    pub async fn start_with(
        ca: CertificateAuthority,
        issued: SystemTime,
        names: &[&str],
        options: ServerOptions,
    ) -> Self {
        let credentials = ca.issue_server(names, HOUR, issued).unwrap();
        Self::with_credentials(ca, credentials, options).await
    }

    pub async fn with_credentials(
        ca: CertificateAuthority,
        credentials: ServerCredentials,
        options: ServerOptions,
    ) -> Self {
        let ca = Arc::new(ca);
        let revocations = Revocations::new([]);
        let domain = TrustDomain::default();
        let tls =
            ServerTls::new(&credentials, ca.certificate_pem(), domain, revocations.list()).unwrap();
        let tls = Arc::new(tls);
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let tamper = Arc::new(Mutex::new(None));
        let enrolment = TestEnrolmentService { ca: ca.clone(), tamper: tamper.clone() };
        let renewal_hook = Arc::new(Mutex::new(None));
        let renewal = TestMembershipService { ca: ca.clone(), tamper: renewal_hook.clone() };
        let (stop, stopped) = oneshot::channel();
        let server = tokio::spawn(serve(
            listener,
            tls.clone(),
            with_control(routes(enrolment, Echo), renewal, StubControl),
            options,
            async move { drop(stopped.await) },
        ));
        let endpoint = format!("https://127.0.0.1:{port}");
        Self {
            ca,
            endpoint,
            port,
            revocations,
            tls,
            tamper,
            renewal_tamper: renewal_hook,
            stop: Some(stop),
            server,
        }
    }

    /// Credentials of an agency, issued now.
    pub fn agency_credentials(&self, name: &str) -> NodeCredentials {
        node_credentials(&self.ca, name, SystemTime::now())
    }

    /// Connects an agency with valid credentials.
    pub async fn connect(&self, name: &str) -> tonic::transport::Channel {
        connect(&self.endpoint, &self.agency_credentials(name), &ClientOptions::default())
            .await
            .unwrap()
    }

    /// Returns the error with which these credentials are rejected.
    pub async fn connection_error(&self, credentials: &NodeCredentials) -> TransportError {
        connect(&self.endpoint, credentials, &ClientOptions::default()).await.unwrap_err()
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub fn token(&self, name: &str) -> EnrolmentToken {
        EnrolmentToken::new(agency(name), self.ca.fingerprint(), SystemTime::now() + HOUR).unwrap()
    }
}

/// Returns server options with a short handshake timeout and shutdown grace period.
pub fn short_timeouts() -> ServerOptions {
    ServerOptions {
        handshake_timeout: Duration::from_secs(3),
        shutdown_grace: Duration::from_millis(200),
        ..ServerOptions::default()
    }
}

/// Both directions of one session.
pub struct Session {
    pub to_server: mpsc::Sender<NodeFrame>,
    pub from_server: Streaming<ServerFrame>,
}

impl Session {
    pub async fn open(channel: tonic::transport::Channel) -> Result<Self, Status> {
        let (to_server, frames) = mpsc::channel(4);
        let mut client = federation_client(channel);
        let response = client.session(ReceiverStream::new(frames)).await?;
        Ok(Self { to_server, from_server: response.into_inner() })
    }

    pub async fn send(&self, frame: FromNode) {
        self.to_server.send(frame.into()).await.unwrap();
    }

    pub async fn receive(&mut self) -> Result<ToNode, Status> {
        let frame = self.from_server.message().await?.ok_or_else(|| Status::aborted("end"))?;
        Ok(frame.try_into().unwrap())
    }
}

/// A session handler that reports the caller's identity and key exchange group in `Welcome::software_version`, and then
/// echoes every secure-aggregation frame.
struct Echo;

#[tonic::async_trait]
impl Federation for Echo {
    type Frames = ReceiverStream<Result<ServerFrame, Status>>;

    async fn session(&self, request: Request<NodeFrames>) -> Result<Self::Frames, Status> {
        // The access control middleware has inserted the caller's identity into the request; the handler does no
        // authentication of its own.
        let Some(PeerIdentity::Member(agency)) = request.extensions().get().cloned() else {
            return Err(Status::internal(
                "access control admitted a client without a member identity",
            ));
        };
        let key_exchange = request.extensions().get::<PeerInfo>().unwrap().key_exchange;
        let mut frames = request.into_inner();
        let (sender, receiver) = mpsc::channel(4);
        let welcome = ToNode::Welcome(Welcome {
            protocol_version: PROTOCOL_VERSION,
            software_version: Text::clipped(format!("{agency} {key_exchange}")),
            unix_seconds: 0,
            capabilities: Default::default(),
        });
        tokio::spawn(async move {
            if sender.send(Ok(welcome.into())).await.is_err() {
                return;
            }
            loop {
                let answer = match frames.message().await {
                    Ok(None) => return,
                    Ok(Some(frame)) => match FromNode::try_from(frame) {
                        Ok(FromNode::Secagg(m)) => Ok(ToNode::Secagg(m).into()),
                        Ok(_) => continue,
                        Err(error) => Err(Status::invalid_argument(error.to_string())),
                    },
                    Err(status) => Err(status),
                };
                let last = answer.is_err();
                if sender.send(answer).await.is_err() || last {
                    return;
                }
            }
        });
        Ok(ReceiverStream::new(receiver))
    }
}

/// An enrolment service that issues a certificate for any well-formed token, unless the token is for an agency with the
/// literal name `unknown`.
struct TestEnrolmentService {
    ca: Arc<CertificateAuthority>,
    tamper: Arc<Mutex<Option<Tamper>>>,
}

#[tonic::async_trait]
impl EnrolmentService for TestEnrolmentService {
    async fn enrol(&self, request: Request<EnrolRequest>) -> Result<Response<EnrolReply>, Status> {
        assert!(request.extensions().get::<PeerIdentity>().is_some());
        let invalid = |e: &dyn std::fmt::Display| Status::invalid_argument(e.to_string());
        let request = Enrol::try_from(request.into_inner()).map_err(|e| invalid(&e))?;
        let token = EnrolmentToken::parse(&request.token).map_err(|e| invalid(&e))?;
        if token.member().to_string() == "unknown" {
            return Err(Status::permission_denied("this token is not known or was used"));
        }
        let now = SystemTime::now();
        let csr = request.certificate_request;
        let issue = |csr: &Vec<u8>| self.ca.issue_member(csr, token.member(), HOUR, now);
        let chain = csr.as_ref().map(issue).transpose().map_err(|e| invalid(&e))?;
        let mut reply = EnrolReply::from(Enrolled {
            certificate_chain_pem: chain,
            ca_pem: self.ca.certificate_pem().to_owned(),
            aggregator_signing_key: [8; 32],
            member: token.member().clone(),
            codebooks: Default::default(),
        });
        if let Some(tamper) = self.tamper.lock().unwrap().as_ref() {
            tamper(&self.ca, &csr.unwrap_or_default(), &mut reply);
        }
        Ok(Response::new(reply))
    }
}

/// A membership service that renews any member's certificate.
struct TestMembershipService {
    ca: Arc<CertificateAuthority>,
    tamper: Arc<Mutex<Option<RenewTamper>>>,
}

#[tonic::async_trait]
impl Membership for TestMembershipService {
    type CollectReleaseStream = ReceiverStream<Result<FileChunk, Status>>;

    async fn follow_releases(
        &self,
        _: Request<tributary_wire::v1::FollowRequest>,
    ) -> StubResult<tributary_wire::v1::FollowReply> {
        stub_reply()
    }

    async fn collect_release(
        &self,
        _: Request<tributary_wire::v1::CollectReleaseRequest>,
    ) -> StubResult<Self::CollectReleaseStream> {
        stub_reply()
    }

    async fn show_progress(
        &self,
        _: Request<tributary_wire::v1::ProgressRequest>,
    ) -> StubResult<tributary_wire::v1::ProgressReply> {
        stub_reply()
    }

    async fn show_roster(
        &self,
        _: Request<tributary_wire::v1::RosterRequest>,
    ) -> StubResult<tributary_wire::v1::RosterReply> {
        stub_reply()
    }

    async fn renew(&self, request: Request<RenewRequest>) -> Result<Response<RenewReply>, Status> {
        let (member, _) = require_member(&request)?;
        let invalid = |e: &dyn std::fmt::Display| Status::invalid_argument(e.to_string());
        let request = Renew::try_from(request.into_inner()).map_err(|e| invalid(&e))?;
        let now = SystemTime::now();
        let csr = request.certificate_request;
        let issue = |csr: &Vec<u8>| self.ca.issue_member(csr, &member, HOUR, now);
        let mut reply = RenewReply::from(Renewed {
            certificate_chain_pem: csr.as_ref().map(issue).transpose().map_err(|e| invalid(&e))?,
            ca_pem: self.ca.certificate_pem().to_owned(),
            renew_now: false,
        });
        if let Some(tamper) = self.tamper.lock().unwrap().as_ref() {
            tamper(&self.ca, &csr.unwrap_or_default(), &mut reply);
        }
        Ok(Response::new(reply))
    }
}

/// A stub control service. Every call returns `DATA_LOSS`, by which a test recognises that the call passed access
/// control.
struct StubControl;

type StubResult<T> = Result<Response<T>, Status>;

fn stub_reply<T>() -> StubResult<T> {
    Err(Status::data_loss("reached"))
}

#[tonic::async_trait]
impl Control for StubControl {
    type ListJobsStream = ReceiverStream<Result<JobReport, Status>>;
    type ListAgenciesStream = ReceiverStream<Result<AgencyReport, Status>>;
    type FetchModelStream = ReceiverStream<Result<FileChunk, Status>>;
    type FetchEvidenceStream = ReceiverStream<Result<FileChunk, Status>>;
    type SearchCatalogueStream = ReceiverStream<Result<CatalogueEntry, Status>>;
    type ListStudiesStream = ReceiverStream<Result<StudyReport, Status>>;
    type ListProjectsStream = ReceiverStream<Result<ProjectReport, Status>>;
    type FetchReleaseStream = ReceiverStream<Result<FileChunk, Status>>;

    async fn request_access(&self, _: Request<AccessRequest>) -> StubResult<AccessReply> {
        stub_reply()
    }
    async fn show_version(&self, _: Request<VersionRequest>) -> StubResult<VersionReply> {
        stub_reply()
    }
    async fn list_projects(
        &self,
        _: Request<ListProjectsRequest>,
    ) -> StubResult<Self::ListProjectsStream> {
        stub_reply()
    }
    async fn change_project(
        &self,
        _: Request<ChangeProjectRequest>,
    ) -> StubResult<ChangeProjectReply> {
        stub_reply()
    }
    async fn notifications(
        &self,
        _: Request<tributary_wire::v1::NotificationsRequest>,
    ) -> StubResult<tributary_wire::v1::NotificationsReply> {
        stub_reply()
    }
    async fn close_study(&self, _: Request<CloseStudyRequest>) -> StubResult<AccessReply> {
        stub_reply()
    }
    async fn list_studies(
        &self,
        _: Request<ListStudiesRequest>,
    ) -> StubResult<Self::ListStudiesStream> {
        stub_reply()
    }
    async fn show_lineage(&self, _: Request<LineageRequest>) -> StubResult<LineageReport> {
        stub_reply()
    }
    async fn fetch_release(&self, _: Request<JobRequest>) -> StubResult<Self::FetchReleaseStream> {
        stub_reply()
    }
    async fn open_portal(&self, _: Request<OpenPortalRequest>) -> StubResult<OpenPortalReply> {
        stub_reply()
    }
    async fn list_releases(
        &self,
        _: Request<tributary_wire::v1::ReleasesRequest>,
    ) -> StubResult<tributary_wire::v1::ReleasesReply> {
        stub_reply()
    }

    async fn recall_model(
        &self,
        _: Request<tributary_wire::v1::RecallRequest>,
    ) -> StubResult<tributary_wire::v1::ReleasesReply> {
        stub_reply()
    }

    async fn promote_model(
        &self,
        _: Request<tributary_wire::v1::ReleasesRequest>,
    ) -> StubResult<tributary_wire::v1::ReleasesReply> {
        stub_reply()
    }

    async fn waive_model(&self, _: Request<WaiveModelRequest>) -> StubResult<WaiveModelReply> {
        stub_reply()
    }

    async fn upload_job(
        &self,
        _: Request<Streaming<tributary_wire::v1::JobPiece>>,
    ) -> StubResult<SubmitJobReply> {
        stub_reply()
    }
    async fn submit_job(&self, _: Request<SubmitJobRequest>) -> StubResult<SubmitJobReply> {
        stub_reply()
    }
    async fn list_jobs(&self, _: Request<ListJobsRequest>) -> StubResult<Self::ListJobsStream> {
        stub_reply()
    }
    async fn job_status(&self, _: Request<JobRequest>) -> StubResult<JobReport> {
        stub_reply()
    }
    async fn cancel_job(&self, _: Request<JobRequest>) -> StubResult<CancelJobReply> {
        stub_reply()
    }
    async fn list_agencies(
        &self,
        _: Request<ListAgenciesRequest>,
    ) -> StubResult<Self::ListAgenciesStream> {
        stub_reply()
    }
    async fn issue_token(&self, _: Request<IssueTokenRequest>) -> StubResult<IssueTokenReply> {
        stub_reply()
    }
    async fn revoke(&self, _: Request<RevokeRequest>) -> StubResult<RevokeReply> {
        stub_reply()
    }
    async fn fetch_model(&self, _: Request<JobRequest>) -> StubResult<Self::FetchModelStream> {
        stub_reply()
    }
    async fn fetch_evidence(
        &self,
        _: Request<JobRequest>,
    ) -> StubResult<Self::FetchEvidenceStream> {
        stub_reply()
    }
    async fn arrange_job(&self, _: Request<ArrangeJobRequest>) -> StubResult<ArrangeJobReply> {
        stub_reply()
    }
    async fn search_catalogue(
        &self,
        _: Request<CatalogueRequest>,
    ) -> StubResult<Self::SearchCatalogueStream> {
        stub_reply()
    }
}

/// Returns a secure-aggregation frame, which the test server echoes.
pub fn ping(byte: u8) -> FromNode {
    FromNode::Secagg(Secagg { job: [byte; 32], frame: vec![byte; 100_000].into() })
}
