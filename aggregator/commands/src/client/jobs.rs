//! Client calls that submit, list, cancel, hold, resume, prioritise and retire jobs.

use tonic::{Code, Request};
use tributary_control_plane::api::{long_poll, version};
use tributary_control_plane::jobs::job_list::{JobFilter, JobMatches};
use tributary_control_plane::jobs::status::JobStatus;
use tributary_job::WrittenJob;
use tributary_job::family::{Graph, ModelSpec};
use tributary_job::manifest::MANIFEST_VERSION;
use tributary_messages::{Diagnostic, UNCODED};
use tributary_model_files::release::stages_of_weights;
use tributary_wire::control::{ArrangeJob, JobAction, JobName, SubmissionReply, SubmitJob};
use tributary_wire::{Text, v1};

use super::tensors::withhold_unstated;
use super::{Client, collect_stream, job_request, status_to_error};

impl Client {
    /// Queues a job, and returns its identifier and notes for the submitter. `from_job` names a finished job whose
    /// model the new job continues to train.
    ///
    /// # Errors
    /// If the call fails, or the aggregator has another manifest version.
    pub async fn submit(
        &mut self,
        spec: &WrittenJob,
        from_job: Option<&str>,
    ) -> anyhow::Result<(String, Vec<Diagnostic>)> {
        self.submit_with_sql(spec, from_job, "").await
    }

    /// Like [`Self::submit`], with the SQL from which a query was compiled.
    pub(crate) async fn submit_with_sql(
        &mut self,
        spec: &WrittenJob,
        from_job: Option<&str>,
        sql: &str,
    ) -> anyhow::Result<(String, Vec<Diagnostic>)> {
        self.check_version().await?;
        let mut spec = with_base_stages(spec)?;
        if from_job.is_some() {
            // The job starts from the earlier job's model, and the aggregator gives it that job's tensor file.
            spec.model.set_tensor_file(None);
        }
        let warning = withhold_unstated(&mut spec)?;
        let tensors = Box::pin(self.read_tensors(&spec)).await?;
        if tensors.is_some() {
            spec.model.set_tensor_folder(None);
        }
        let request = v1::SubmitJobRequest::from(SubmitJob {
            job_toml: spec.to_toml()?,
            sql: sql.to_owned(),
            from_job: from_job.map(|job| JobName::parse("from_job", job.to_owned())).transpose()?,
            manifest_version: MANIFEST_VERSION,
        });
        let reply = match tensors {
            Some(tensors) => self.upload(request, &tensors).await?,
            None => self.client.submit_job(request).await.map_err(status_to_error)?.into_inner(),
        };
        let submission = SubmissionReply::try_from(reply)?;
        let mut codes = submission.note_codes.iter();
        let read = |line: &Text| {
            Diagnostic::from_line(codes.next().map_or(UNCODED, Text::as_str), line.as_str())
        };
        let notes = submission.default_notes.iter().chain(&submission.notes).map(read);
        Ok((submission.job.as_str().to_owned(), notes.chain(warning).collect()))
    }

    /// Checks that the aggregator is not older than this client.
    pub(crate) async fn check_version(&mut self) -> anyhow::Result<()> {
        let found = match self.client.show_version(v1::VersionRequest {}).await {
            Err(status) if status.code() == Code::Unimplemented => None,
            reply => Some(reply.map_err(status_to_error)?.into_inner().manifest_version),
        };
        Ok(version::check_aggregator(found)?)
    }

    /// All jobs, oldest first.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn jobs(&mut self) -> anyhow::Result<Vec<JobStatus>> {
        let stream =
            self.client.list_jobs(v1::ListJobsRequest {}).await.map_err(status_to_error)?;
        let reports = collect_stream(stream.into_inner()).await?;
        reports.iter().map(|report| Ok(JobStatus::from_remote_json(&report.json)?)).collect()
    }

    /// Returns up to `limit` jobs that match `filter`, newest first.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn find_jobs(
        &mut self,
        filter: &JobFilter,
        limit: usize,
    ) -> anyhow::Result<JobMatches> {
        let mut jobs = self.jobs().await?;
        jobs.retain(|job| filter.retired || !job.retired);
        let total = jobs.len();
        jobs.retain(|job| filter.matches(job));
        let matching = jobs.len();
        jobs.reverse();
        jobs.truncate(limit);
        Ok(JobMatches { jobs, matching, total })
    }

    /// Returns the status of a job.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn status(&mut self, job: &str) -> anyhow::Result<JobStatus> {
        self.request_status(Request::new(job_request(job)?)).await
    }

    /// Returns the status of a job as soon as it ends, or after a short wait ([`long_poll`]).
    ///
    /// # Errors
    /// If the call fails.
    pub async fn await_status(&mut self, job: &str) -> anyhow::Result<JobStatus> {
        self.request_status(long_poll::request(job_request(job)?)).await
    }

    async fn request_status(
        &mut self,
        request: Request<v1::JobRequest>,
    ) -> anyhow::Result<JobStatus> {
        let reply = self.client.job_status(request).await.map_err(status_to_error)?;
        Ok(JobStatus::from_remote_json(&reply.into_inner().json)?)
    }

    /// Cancels a job.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn cancel(&mut self, job: &str) -> anyhow::Result<()> {
        self.client.cancel_job(job_request(job)?).await.map_err(status_to_error)?;
        Ok(())
    }

    /// Changes a job's queue position, or whether it is held (paused) or retired (hidden from lists).
    ///
    /// # Errors
    /// If the call fails.
    pub async fn arrange(&mut self, job: &str, arrangement: JobAction) -> anyhow::Result<()> {
        let job = JobName::parse("job", job.to_owned())?;
        let request = v1::ArrangeJobRequest::from(ArrangeJob { job, arrangement });
        self.client.arrange_job(request).await.map_err(status_to_error)?;
        Ok(())
    }
}

/// Lists the stages of a custom network's base. Unlike other jobs with a base, such a job needs no `model pin`.
fn with_base_stages(spec: &WrittenJob) -> anyhow::Result<WrittenJob> {
    let mut spec = spec.clone();
    let ModelSpec::Graph(Graph { base: Some(base), .. }) = &mut spec.model else { return Ok(spec) };
    let folder = std::path::PathBuf::from(&base.name);
    if spec.base_stages.is_empty() {
        spec.base_stages = stages_of_weights(&folder.join(&base.file.name))?;
    }
    // The Python package puts an earlier model into a temporary folder of this name, whose path means nothing to a steward.
    let name = spec.base_stages.last().map(|stage| format!("model-of-job-{:.12}", stage.job_hash));
    if let Some(name) = name.filter(|name| folder.ends_with(name)) {
        base.name = name;
    }
    Ok(spec)
}
