//! Client calls that submit, list, cancel, hold, resume, prioritise and retire jobs.

use anyhow::bail;
use tonic::Request;
use tributary_control_plane::api::long_poll;
use tributary_control_plane::jobs::job_list::{JobFilter, JobMatches};
use tributary_control_plane::jobs::older_software::downgrade_for_aggregator;
use tributary_control_plane::jobs::omitted_settings::{
    DeclaredCount, choose_defaults, declared_records,
};
use tributary_control_plane::jobs::status::JobStatus;
use tributary_job::family::{Graph, ModelSpec};
use tributary_job::{Version, WrittenJob};
use tributary_messages::{Diagnostic, UNCODED, note, warning};
use tributary_model_files::release::stages_of_weights;
use tributary_wire::control::{
    ArrangeJob, CatalogueSearch, JobAction, JobName, SubmissionReply, SubmitJob,
};
use tributary_wire::{Text, v1};

use super::tensors::withhold_unstated;
use super::{Client, collect_stream, job_request, status_to_error};

impl Client {
    /// Queues a job, and returns its identifier and notes for the submitter. `from_job` names a finished job whose
    /// model the new job continues to train.
    ///
    /// # Errors
    /// If the call fails, or the aggregator is too old to support `from_job`.
    pub async fn submit(
        &mut self,
        spec: &WrittenJob,
        from_job: Option<&str>,
    ) -> anyhow::Result<(String, Vec<Diagnostic>)> {
        let mut spec = with_base_stages(spec)?;
        if from_job.is_some() {
            // The job starts from the earlier job's model, and the aggregator gives it that job's tensor file.
            spec.model.set_tensor_file(None);
        }
        let warning = withhold_unstated(&mut spec)?;
        if let Some(tensors) = Box::pin(self.read_tensors(&spec)).await? {
            spec.model.set_tensor_folder(None);
            return self.submit_in_known_edition(&spec, None, Some(&tensors)).await;
        }
        let (id, mut notes) = self.submit_to_any_version(spec, from_job).await?;
        notes.extend(warning);
        Ok((id, notes))
    }

    /// Submits a job, and again without the settings that the aggregator does not know.
    async fn submit_to_any_version(
        &mut self,
        mut spec: WrittenJob,
        from_job: Option<&str>,
    ) -> anyhow::Result<(String, Vec<Diagnostic>)> {
        match self.submit_in_known_edition(&spec, from_job, None).await {
            Err(error)
                if spec.defaults.is_some()
                    && format!("{error:#}").contains("unknown field `defaults`") =>
            {
                spec.use_first_edition();
                let (id, mut notes) = Box::pin(self.submit_to_any_version(spec, from_job)).await?;
                notes.push(note!(
                    "older_software",
                    "the aggregator predates release 0.7.0, so the job has `defaults = 1`"
                ));
                Ok((id, notes))
            }
            // An older aggregator lacks the tuning recipe, so the client applies it.
            Err(error)
                if spec.passes.is_some()
                    && format!("{error:#}").contains("unknown field `passes`") =>
            {
                spec.limit_version(Version::OF_RELEASE_0_5);
                let (resolved, chosen) = choose_defaults(&spec, self.offered_counts(&spec).await?);
                let (id, notes) =
                    Box::pin(self.submit_to_any_version(resolved.into(), from_job)).await?;
                Ok((id, [chosen, notes].concat()))
            }
            // An older aggregator does not know what this release records about a base.
            Err(error) if format!("{error:#}").contains("unknown field `") => {
                let given = spec.outline();
                let mut warnings = downgrade_for_aggregator(&mut spec, Version::OF_RELEASE_0_5);
                if spec.outline() == given {
                    return Err(error.context(
                        "the aggregator's software is too old for a setting of this job: remove the setting, or ask \
                         the central team to upgrade",
                    ));
                }
                let (id, notes) = Box::pin(self.submit_to_any_version(spec, from_job)).await?;
                warnings.retain(|warning| !notes.contains(warning));
                Ok((id, [notes, warnings].concat()))
            }
            submitted => submitted,
        }
    }

    /// Submits a job, and again with the defaults of edition 2 if the aggregator has release 0.7.0.
    async fn submit_in_known_edition(
        &mut self,
        spec: &WrittenJob,
        from_job: Option<&str>,
        tensors: Option<&[u8]>,
    ) -> anyhow::Result<(String, Vec<Diagnostic>)> {
        match Box::pin(self.submit_as_given(spec, from_job, tensors)).await {
            Err(error) if lacks_third_edition(&format!("{error:#}")) => {
                let (declared, _) = declared_records(spec, self.offered_counts(spec).await?);
                let mut older = spec.clone();
                older.use_second_edition(&declared);
                let (id, mut notes) =
                    Box::pin(self.submit_as_given(&older, from_job, tensors)).await?;
                notes.push(note!(
                    "older_software",
                    "the aggregator predates release 0.8.0, so the job keeps its passes but gets none of the other defaults of `defaults = 3`"
                ));
                let ignored = older.describe_ignored_settings(&older.resolve(&declared));
                notes.extend(ignored.map(|text| warning!("setting_ignored", "{text}")));
                Ok((id, notes))
            }
            submitted => submitted,
        }
    }

    /// Returns the records that agencies declare for the job's dataset.
    async fn offered_counts(&mut self, spec: &WrittenJob) -> anyhow::Result<Vec<DeclaredCount>> {
        let search = CatalogueSearch::Words(Text::clipped(&spec.dataset));
        let offered = self.catalogue(search).await?.into_iter().map(|offer| {
            let (agency, dataset) = (offer.agency.as_str(), offer.dataset.as_str());
            (agency.to_owned(), dataset.to_owned(), offer.declared_records)
        });
        Ok(offered.collect())
    }

    async fn submit_as_given(
        &mut self,
        spec: &WrittenJob,
        from_job: Option<&str>,
        tensors: Option<&[u8]>,
    ) -> anyhow::Result<(String, Vec<Diagnostic>)> {
        let (mut resolved_spec, mut notes) = (spec.outline(), Vec::new());
        if spec.has_omissions() {
            // An older aggregator cannot choose defaults for the settings that the job file omits, so the
            // client chooses their values here, in case the aggregator is such a version.
            // It does not report its agencies' versions either, so assume one in which evaluations and training share the budget.
            let mut older = spec.clone();
            notes.extend(downgrade_for_aggregator(&mut older, Version::WITH_LOSS_ACCOUNTANT));
            let (resolved, chosen) = choose_defaults(&older, self.offered_counts(spec).await?);
            resolved_spec = resolved;
            notes.extend(chosen);
        }
        let parent_job =
            from_job.map(|job| JobName::parse("from_job", job.to_owned())).transpose()?;
        let open_job_toml = Some(spec.to_toml()?);
        let request = SubmitJob {
            job_toml: resolved_spec.to_full_toml()?,
            from_job: parent_job,
            open_job_toml,
            max_manifest_version: Version::NEWEST.number(),
        };
        let request = v1::SubmitJobRequest::from(request);
        let reply = match tensors {
            Some(tensors) => self.upload(request, tensors).await?,
            None => self.client.submit_job(request).await.map_err(status_to_error)?.into_inner(),
        };
        let submission = SubmissionReply::try_from(reply)?;
        // An older aggregator silently ignores `from_job`, and would spend the budget on training from scratch.
        if let Some(parent_job) = from_job
            && self.status(submission.job.as_str()).await?.from_job.is_none()
        {
            self.cancel(submission.job.as_str()).await?;
            bail!(
                "the aggregator cannot continue from the model of {parent_job}: its software is older than this client. \
                 Job {} was cancelled; ask the central team to update the aggregator",
                submission.job.as_str()
            );
        }
        let mut codes = submission.note_codes.iter();
        let mut read = |line: &Text| {
            Diagnostic::from_line(codes.next().map_or(UNCODED, Text::as_str), line.as_str())
        };
        // If the aggregator chose the defaults itself, its notes replace those about the values chosen here.
        if let Some(default_notes) = submission.default_notes {
            notes = default_notes.iter().map(&mut read).collect();
            // The aggregator cannot know what the job would have gained from later versions.
            let version =
                Version::shared_with(submission.max_manifest_version).max(Version::OF_RELEASE_0_6);
            notes.extend(downgrade_for_aggregator(&mut spec.clone(), version));
        }
        notes.extend(submission.notes.iter().map(read));
        Ok((submission.job.as_str().to_owned(), notes))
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

/// Whether an aggregator has refused `defaults = 3`, or a number of passes outside the tuning recipe.
fn lacks_third_edition(error: &str) -> bool {
    error.contains("defaults: must be 1 or 2") || error.contains("passes: applies only to")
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
