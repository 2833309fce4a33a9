//! The gRPC control service. The authorisation layer limits remote users to the calls that their role permits, and
//! local users ([`crate::api::local`]) may make all calls. This module adds the rules that depend on a request's
//! content.

use std::fmt::Display;
use std::pin::Pin;
use std::sync::Arc;

use serde::Serialize;
use tokio::sync::Notify;
use tokio_stream::{Stream, StreamExt as _};
use tonic::metadata::MetadataMap;
use tonic::{Request, Response, Status};
use tributary_job::WrittenJob;
use tributary_job::manifest::MANIFEST_VERSION;
use tributary_job::period::{self, MAX_PERIODS, Period};
use tributary_messages::note;
use tributary_model_files::release_list::Release;
use tributary_secagg::Identity;
use tributary_store::Store;
use tributary_transport::v1::control_server::Control;
use tributary_transport::{Member, Role, download};
use tributary_wire::control::{
    AccessRequested, ArrangeJob, CloseStudy, IssueToken, IssuedToken, JobName, ProjectChange,
    ProjectChanged, RequestAccess, Revoke, SubmissionReply, SubmitJob, WaiveModel,
};
use tributary_wire::limits::MAX_NOTES;
use tributary_wire::v1;
use tributary_wire::{Capabilities, Text};
use zeroize::Zeroizing;

use crate::api::caller::Caller;
use crate::api::{long_poll, version};
use crate::audit::{Actor, AuditEvent};
use crate::data_dir::{DataDir, running};
use crate::error::OperationError;
use crate::identity::authorities::Authorities;
use crate::identity::trust::Trust;
use crate::identity::{admission, agencies, links};
use crate::jobs::{StoredJob, cancellation, queue};
use crate::models::tensors;
use crate::models::transfer::file_sender::FileSender;
use crate::models::transfer::replies::{chunk_message, export_error};
use crate::models::{fairness, job_status, releases};
use crate::planning::forecast::Spending;
use crate::view::View;
use crate::{catalogue, notifications, projects, studies, submission};

type ReplyStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

/// The result of a gRPC call.
type Reply<T> = Result<Response<T>, Status>;

/// The implementation of the control API.
#[derive(Clone)]
pub struct ControlService {
    /// The data directory.
    pub dir: DataDir,
    /// The aggregator's database and object store.
    pub store: Store,
    /// The portal's base URL, if a portal is configured.
    pub portal: Option<String>,
    /// The key that signs the audit log.
    pub identity: Arc<Identity>,
    /// Whether the service that runs jobs is in this process, in another process, or not running.
    pub location: ServiceLocation,
}

/// The location of the service that runs submitted jobs.
#[derive(Clone)]
pub enum ServiceLocation {
    /// The service runs in this process and is woken as soon as a job or study is submitted.
    InProcess {
        /// The certificates and members that the service accepts.
        trust: Arc<Trust>,
        /// Wakes the scheduler when a job or study is submitted.
        submitted: Arc<Notify>,
    },
    /// The service runs in another process, which polls the store.
    OtherProcess,
    /// No service is running until `tributary aggregator serve` starts one.
    NotRunning,
}

impl ControlService {
    /// Creates the control service for a command that opens the data directory and the store directly, whether or not a
    /// daemon is running.
    pub async fn standalone(dir: &DataDir) -> anyhow::Result<Self> {
        let config = dir.config()?;
        Ok(Self {
            store: dir.store().await?,
            portal: config.portal.as_ref().map(|portal| portal.address(&config.hosts)),
            identity: Arc::new(dir.identity()?),
            location: match running::find_service(dir)? {
                Some(_) => ServiceLocation::OtherProcess,
                None => ServiceLocation::NotRunning,
            },
            dir: dir.clone(),
        })
    }

    /// Queues a job. `pieces` has its tensor file.
    async fn queue_job(
        &self,
        caller: Caller,
        parsed: SubmitJob,
        pieces: Option<tonic::Streaming<v1::JobPiece>>,
    ) -> Reply<v1::SubmitJobReply> {
        version::check_client(parsed.manifest_version)?;
        let spec = WrittenJob::from_toml(&parsed.job_toml).map_err(malformed)?;
        let from_job = parsed.from_job.as_ref().map(JobName::as_str);
        let (submitter, actor) = (caller.submitter(), self.actor(&caller));
        // Operators and local callers, for whom `required_owner` is `None`, may have any number of jobs in the queue.
        if caller.required_owner().is_some() {
            submission::check_queue_quota(&self.store, &submitter).await?;
        }
        let uploaded = match pieces {
            Some(pieces) => Some(tensors::receive(&spec.outline(), pieces).await?),
            None => None,
        };
        let mut accepted = submission::submit_with_tensors(
            &self.store,
            (&spec, uploaded),
            from_job,
            &submitter,
            &actor,
        )
        .await?;
        self.location.wake_scheduler();
        submission::keep_sql(&self.store, &accepted.id, &spec.outline(), &parsed.sql).await;
        // The job is queued already, so a failure to describe its status is ignored.
        accepted.notes.extend(match self.location {
            ServiceLocation::NotRunning => {
                vec![note!(
                    "service_not_running",
                    "the job waits until the service runs (`tributary aggregator serve`)"
                )]
            }
            _ => queue::initial_status(&self.view(&caller), &accepted.id).await.unwrap_or_default(),
        });
        let job = JobName::parse("submitted.job", accepted.id).map_err(malformed)?;
        let sent = [&accepted.default_notes, &accepted.notes].map(|all| all.iter().take(MAX_NOTES));
        let note_codes =
            sent.clone().into_iter().flatten().map(|note| Text::clipped(&note.code)).collect();
        let [default_notes, notes] = sent.map(|all| all.map(Text::clipped).collect::<Vec<_>>());
        Ok(Response::new(SubmissionReply { job, notes, default_notes, note_codes }.into()))
    }
}

/// Only a single release keeps the names of its columns, because a reply has a limited size.
fn reply_with_releases(mut found: Vec<Release>) -> Reply<v1::ReleasesReply> {
    if found.len() > 1 {
        found = found.into_iter().map(Release::without_column_names).collect();
    }
    Ok(Response::new(v1::ReleasesReply { json: json(&found)? }))
}

impl ServiceLocation {
    fn wake_scheduler(&self) {
        if let Self::InProcess { submitted, .. } = self {
            submitted.notify_one();
        }
    }
}

#[tonic::async_trait]
impl Control for ControlService {
    type ListJobsStream = ReplyStream<v1::JobReport>;
    type ListAgenciesStream = ReplyStream<v1::AgencyReport>;
    type FetchModelStream = ReplyStream<v1::FileChunk>;
    type FetchReleaseStream = ReplyStream<v1::FileChunk>;
    type FetchEvidenceStream = ReplyStream<v1::FileChunk>;
    type SearchCatalogueStream = ReplyStream<v1::CatalogueEntry>;
    type ListStudiesStream = ReplyStream<v1::StudyReport>;
    type ListProjectsStream = ReplyStream<v1::ProjectReport>;

    async fn show_version(&self, _: Request<v1::VersionRequest>) -> Reply<v1::VersionReply> {
        Ok(Response::new(v1::VersionReply { manifest_version: MANIFEST_VERSION }))
    }

    async fn submit_job(
        &self,
        request: Request<v1::SubmitJobRequest>,
    ) -> Reply<v1::SubmitJobReply> {
        let (caller, parsed): (_, SubmitJob) = parse_request(request)?;
        self.queue_job(caller, parsed, None).await
    }

    async fn upload_job(
        &self,
        request: Request<tonic::Streaming<v1::JobPiece>>,
    ) -> Reply<v1::SubmitJobReply> {
        let (caller, mut pieces) = (Caller::from_request(&request)?, request.into_inner());
        let job = tensors::next_piece(&mut pieces).await?.and_then(|piece| piece.job);
        let parsed = SubmitJob::try_from(job.unwrap_or_default()).map_err(malformed)?;
        self.queue_job(caller, parsed, Some(pieces)).await
    }

    async fn list_jobs(
        &self,
        request: Request<v1::ListJobsRequest>,
    ) -> Reply<Self::ListJobsStream> {
        let view = self.view(&Caller::from_request(&request)?);
        let statuses = queue::statuses(&view).await?;
        stream_reports(&statuses, |json| v1::JobReport { json })
    }

    async fn job_status(&self, request: Request<v1::JobRequest>) -> Reply<v1::JobReport> {
        let awaits_end = long_poll::is_requested(&request);
        let (caller, id): (_, JobName) = parse_request(request)?;
        if awaits_end {
            long_poll::await_end(&self.view(&caller), id.as_str()).await?;
        }
        let status = job_status::status(&self.store, id.as_str(), caller.member()).await?;
        Ok(Response::new(v1::JobReport { json: json(&status)? }))
    }

    async fn cancel_job(&self, request: Request<v1::JobRequest>) -> Reply<v1::CancelJobReply> {
        let (caller, id): (_, JobName) = parse_request(request)?;
        let cancelled_by =
            caller.member().map_or_else(|| "the operator".to_owned(), Member::to_string);
        let (required_owner, actor) = (caller.required_owner(), self.actor(&caller));
        cancellation::cancel_and_wait(
            &self.store,
            id.as_str(),
            &cancelled_by,
            required_owner,
            &actor,
        )
        .await?;
        Ok(Response::new(v1::CancelJobReply {}))
    }

    async fn list_agencies(
        &self,
        _: Request<v1::ListAgenciesRequest>,
    ) -> Reply<Self::ListAgenciesStream> {
        let agencies = agencies::all(&self.store).await?;
        Ok(stream_items(agencies.into_iter().map(Into::into).collect()))
    }

    async fn issue_token(
        &self,
        request: Request<v1::IssueTokenRequest>,
    ) -> Reply<v1::IssueTokenReply> {
        let (caller, parsed): (_, IssueToken) = parse_request(request)?;
        if matches!(parsed.member, Member::Person(Role::Operator, _)) && caller.member().is_some() {
            // Operator tokens are issued only on the aggregator's machine. Otherwise one stolen operator certificate
            // could be turned into permanent access.
            return Err(Status::permission_denied(
                "operators can be created on the aggregator's own machine only: run `tributary aggregator role \
                 token` there",
            ));
        }
        // Reload the certificate authorities, because the service may not have noticed a rotation yet.
        let authorities = Authorities::load(&self.dir).map_err(data_dir_error)?;
        let authority = authorities.serving().fingerprint();
        let actor = self.actor(&caller);
        let notes = admission::name_reuse_warnings(&self.store, &parsed.member).await?;
        let token = admission::issue_token(
            &self.store,
            authority,
            &parsed.member,
            parsed.valid_hours,
            &actor,
        );
        let token = Zeroizing::new(token.await?.to_string());
        tracing::info!(%caller, member = %parsed.member, "a token was issued");
        Ok(Response::new(IssuedToken { token, notes }.into()))
    }

    async fn revoke(&self, request: Request<v1::RevokeRequest>) -> Reply<v1::RevokeReply> {
        let (caller, revocation): (_, Revoke) = parse_request(request)?;
        let revoked = admission::revoke(&self.store, &revocation, &self.actor(&caller)).await?;
        tracing::info!(%caller, "a member or certificate was revoked");
        if let ServiceLocation::InProcess { trust, .. } = &self.location {
            trust.refresh(&self.store).await;
        }
        // Wake the scheduler, so that it tells the agencies of the revocation immediately.
        self.location.wake_scheduler();
        Ok(Response::new(revoked.into()))
    }

    async fn open_portal(
        &self,
        request: Request<v1::OpenPortalRequest>,
    ) -> Reply<v1::OpenPortalReply> {
        let caller = Caller::from_request(&request)?;
        let member = caller.member().ok_or_else(|| {
            Status::failed_precondition(
                "on the aggregator's own machine, create a portal sign-in link with \
                `tributary aggregator role link`",
            )
        })?;
        let (address, actor) = (self.portal.as_deref(), self.actor(&caller));
        let link =
            links::issue_link(&self.store, address, member, links::IMMEDIATE_VALIDITY, &actor)
                .await?;
        Ok(Response::new(link.into()))
    }

    async fn fetch_model(&self, request: Request<v1::JobRequest>) -> Reply<Self::FetchModelStream> {
        let headers = request.metadata().clone();
        let (caller, job) = self.authorise_results(request).await?;
        let (_, files) = crate::models::export::model(&self.store, &job, &caller.submitter())
            .await
            .map_err(export_error)?;
        self.log_event(&caller, AuditEvent::ModelExported { job: job.id.clone() }).await?;
        stream_files(&headers, files).await
    }

    async fn show_lineage(&self, request: Request<v1::LineageRequest>) -> Reply<v1::LineageReport> {
        let (caller, subject) = parse_request(request)?;
        let json = crate::models::lineage::report_for_api(&self.view(&caller), &subject).await?;
        Ok(Response::new(v1::LineageReport { json }))
    }

    async fn fetch_release(
        &self,
        request: Request<v1::JobRequest>,
    ) -> Reply<Self::FetchReleaseStream> {
        let headers = request.metadata().clone();
        let (caller, job) = self.authorise_results(request).await?;
        let (recipient, identity, key) =
            (caller.submitter(), self.identity.clone(), self.dir.release_key());
        let files =
            crate::models::signed_release::files(&self.store, &job, &recipient, &key, identity)
                .await
                .map_err(export_error)?;
        self.log_event(&caller, AuditEvent::ModelExported { job: job.id.clone() }).await?;
        stream_files(&headers, files).await
    }

    async fn waive_model(
        &self,
        request: Request<v1::WaiveModelRequest>,
    ) -> Reply<v1::WaiveModelReply> {
        let (caller, WaiveModel { job, reason }) = parse_request(request)?;
        let (caller_id, actor) = (caller.member(), self.actor(&caller));
        fairness::gate::waive(&self.store, job.as_str(), reason.as_str(), caller_id, &actor)
            .await?;
        Ok(Response::new(v1::WaiveModelReply {}))
    }

    async fn list_releases(
        &self,
        request: Request<v1::ReleasesRequest>,
    ) -> Reply<v1::ReleasesReply> {
        let (caller, model) = (Caller::from_request(&request)?, request.into_inner().model);
        let found = releases::list(&self.view(&caller), caller.member(), &model).await?;
        reply_with_releases(found)
    }

    async fn promote_model(
        &self,
        request: Request<v1::ReleasesRequest>,
    ) -> Reply<v1::ReleasesReply> {
        let (caller, model) = (Caller::from_request(&request)?, request.into_inner().model);
        let versions = releases::promote(&self.view(&caller), &model, &self.actor(&caller)).await?;
        reply_with_releases(versions)
    }

    async fn recall_model(&self, request: Request<v1::RecallRequest>) -> Reply<v1::ReleasesReply> {
        let caller = Caller::from_request(&request)?;
        let v1::RecallRequest { model, reason } = request.into_inner();
        let recalled =
            releases::recall(&self.view(&caller), &model, &reason, &self.actor(&caller)).await?;
        reply_with_releases(recalled)
    }

    async fn fetch_evidence(
        &self,
        request: Request<v1::JobRequest>,
    ) -> Reply<Self::FetchEvidenceStream> {
        let headers = request.metadata().clone();
        let (caller, job) = self.authorise_results(request).await?;
        if matches!(caller, Caller::Member(Member::Person(Role::Researcher, _)))
            && !job.spec().map_err(OperationError::from)?.is_query()
        {
            let problem = format!(
                "job {} trains a model: its evidence is available only to an operator or an auditor, so that a job's \
                 author is not its verifier. Researchers can export evidence only for queries",
                job.id
            );
            return Err(Status::permission_denied(problem));
        }
        let files =
            crate::models::export::evidence(&self.store, &job).await.map_err(export_error)?;
        self.log_event(&caller, AuditEvent::EvidenceGiven { job: job.id.clone() }).await?;
        stream_files(&headers, files).await
    }

    async fn arrange_job(
        &self,
        request: Request<v1::ArrangeJobRequest>,
    ) -> Reply<v1::ArrangeJobReply> {
        let (caller, parsed): (_, ArrangeJob) = parse_request(request)?;
        let (required_owner, actor) = (caller.required_owner(), self.actor(&caller));
        let job = parsed.job.as_str();
        queue::arrange_job(&self.store, job, parsed.arrangement, required_owner, &actor).await?;
        Ok(Response::new(v1::ArrangeJobReply {}))
    }

    async fn search_catalogue(
        &self,
        request: Request<v1::CatalogueRequest>,
    ) -> Reply<Self::SearchCatalogueStream> {
        let (caller, search) = parse_request(request)?;
        let found = catalogue::find(&self.view(&caller), &search).await?;
        Ok(stream_items(found.into_iter().map(|entry| entry.report.into()).collect()))
    }

    async fn request_access(&self, request: Request<v1::AccessRequest>) -> Reply<v1::AccessReply> {
        let (caller, parsed): (_, RequestAccess) = parse_request(request)?;
        let (submitter, actor) = (caller.submitter(), self.actor(&caller));
        let mut accepted =
            submission::request_study(&self.store, &parsed.study_toml, &submitter, &actor).await?;
        self.location.wake_scheduler();
        if matches!(self.location, ServiceLocation::NotRunning) {
            let text =
                "agencies receive the study when the service runs (`tributary aggregator serve`)";
            accepted.submission_notes.push(note!("study", "{text}"));
        }
        let notes = accepted.submission_notes.iter().take(MAX_NOTES).map(Text::clipped).collect();
        Ok(Response::new(AccessRequested { study: accepted.hash.0, notes }.into()))
    }

    async fn close_study(&self, request: Request<v1::CloseStudyRequest>) -> Reply<v1::AccessReply> {
        let (caller, CloseStudy { study }) = parse_request(request)?;
        let (caller_id, actor) = (caller.submitter(), self.actor(&caller));
        let (_, notes) =
            studies::close(&self.store, &hex::encode(study), &caller_id, &actor).await?;
        let notes = notes.iter().take(MAX_NOTES).map(Text::clipped).collect();
        Ok(Response::new(AccessRequested { study, notes }.into()))
    }

    async fn list_studies(
        &self,
        request: Request<v1::ListStudiesRequest>,
    ) -> Reply<Self::ListStudiesStream> {
        let view = self.view(&Caller::from_request(&request)?);
        let client = Capabilities::from_names(&request.get_ref().capabilities);
        let periods: Result<Vec<Period>, _> =
            request.get_ref().periods.iter().map(|text| text.parse()).collect();
        let periods = period::merge(&periods.map_err(crate::error::invalid)?);
        if periods.len() > MAX_PERIODS {
            return Err(OperationError::Invalid(format!(
                "name at most {MAX_PERIODS} separate periods"
            ))
            .into());
        }
        let (spending_study_hash, mut items) =
            (hex::encode(request.into_inner().spending_of), Vec::new());
        let all = studies::all(&view).await?;
        for status in all.into_iter().filter(|status| studies::can_read(&client, &status.study)) {
            let mut report = v1::StudyReport { json: json(&status)?, ..Default::default() };
            if status.hash == spending_study_hash {
                let spending = Spending::for_study(&view, &spending_study_hash, &periods).await;
                report.spending_json = json(&spending.map_err(OperationError::from)?)?;
            }
            items.push(report);
        }
        Ok(stream_items(items))
    }

    async fn notifications(
        &self,
        request: Request<v1::NotificationsRequest>,
    ) -> Reply<v1::NotificationsReply> {
        let (caller, change) = parse_request(request)?;
        let (member, has_mailer) =
            (caller.submitter(), self.dir.config().is_ok_and(|config| config.mail.is_some()));
        notifications::change(&self.store, has_mailer, &member, change).await?;
        let inbox = notifications::inbox(&self.store, has_mailer, &member).await;
        Ok(Response::new(v1::NotificationsReply {
            json: json(&inbox.map_err(OperationError::from)?)?,
        }))
    }

    async fn list_projects(
        &self,
        request: Request<v1::ListProjectsRequest>,
    ) -> Reply<Self::ListProjectsStream> {
        let view = self.view(&Caller::from_request(&request)?);
        stream_reports(&projects::all(&view).await?, |json| v1::ProjectReport { json })
    }

    async fn change_project(
        &self,
        request: Request<v1::ChangeProjectRequest>,
    ) -> Reply<v1::ChangeProjectReply> {
        let (caller, change): (_, ProjectChange) = parse_request(request)?;
        let (caller_id, actor) = (caller.submitter(), self.actor(&caller));
        let notes = projects::change(&self.store, change, &caller_id, &actor).await?;
        self.location.wake_scheduler();
        let notes = notes.iter().take(MAX_NOTES).map(Text::clipped).collect();
        Ok(Response::new(ProjectChanged { notes }.into()))
    }
}

impl ControlService {
    fn actor(&self, caller: &Caller) -> Actor {
        Actor::new(self.identity.clone(), caller.to_string())
    }

    fn view(&self, caller: &Caller) -> View {
        View::for_caller(&self.store, caller.member())
    }

    async fn log_event(&self, caller: &Caller, event: AuditEvent) -> Result<(), Status> {
        let logged = self.actor(caller).log_event(&self.store, event).await;
        Ok(logged.map_err(OperationError::from)?)
    }

    /// Returns the caller and the requested job, after checking that the caller may access its results.
    async fn authorise_results(
        &self,
        request: Request<v1::JobRequest>,
    ) -> Result<(Caller, StoredJob), Status> {
        let (caller, id): (_, JobName) = parse_request(request)?;
        let view = self.view(&caller);
        let job = releases::resolve_job(&view, id.as_str()).await?;
        studies::check_results(&view, &job).await?;
        Ok((caller, job))
    }
}

fn data_dir_error(error: anyhow::Error) -> Status {
    Status::unavailable(format!("cannot read the aggregator's data directory: {error:#}"))
}

fn malformed(error: impl Display) -> Status {
    Status::invalid_argument(error.to_string())
}

/// Identifies the caller and parses the request.
fn parse_request<M, T: TryFrom<M, Error: Display>>(
    request: Request<M>,
) -> Result<(Caller, T), Status> {
    Ok((Caller::from_request(&request)?, T::try_from(request.into_inner()).map_err(malformed)?))
}

fn json(value: &impl Serialize) -> Result<String, Status> {
    serde_json::to_string(value).map_err(|e| Status::internal(e.to_string()))
}

/// Streams each item as JSON in a separate message.
fn stream_reports<M: Send + 'static>(
    items: &[impl Serialize],
    report: fn(String) -> M,
) -> Reply<ReplyStream<M>> {
    Ok(stream_items(items.iter().map(|item| json(item).map(report)).collect::<Result<_, _>>()?))
}

fn stream_items<T: Send + 'static>(items: Vec<T>) -> Response<ReplyStream<T>> {
    Response::new(Box::pin(tokio_stream::iter(items).map(Ok)))
}

/// Streams files in chunks, at the pace of the connection. The request's `headers` tell where an interrupted download resumes.
async fn stream_files(
    headers: &MetadataMap,
    files: FileSender,
) -> Reply<ReplyStream<v1::FileChunk>> {
    let reply = download::reply(headers, files.stream().map(chunk_message)).await?;
    Ok(reply.map(|chunks| Box::pin(chunks) as ReplyStream<_>))
}
