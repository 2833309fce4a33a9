//! Client calls that download job results: models, signed releases and evidence.

use std::path::Path;

use anyhow::Context as _;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Response, Status, Streaming};
use tributary_control_plane::models::fairness;
use tributary_control_plane::models::transfer::file_receiver::FileReceiver;
use tributary_daemon::process::ErrorCode;
use tributary_messages::note;
use tributary_model_files::provenance::MODEL;
use tributary_model_files::release_list::Release;
use tributary_transport::download::Download;
use tributary_wire::control::{FileChunk, JobName, WaiveModel};
use tributary_wire::v1;

use super::{Client, job_request, status_to_error};

impl Client {
    /// Downloads a job's model and model card.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn fetch_model(&mut self, job: &str) -> anyhow::Result<FileReceiver> {
        let client = self.client.clone();
        let call = move |request| {
            let mut client = client.clone();
            async move { client.fetch_model(request).await }
        };
        receive(job_request(job)?, call).await
    }

    /// Resolves the name of a base model. If `name` is a job's identifier, hash prefix or release, this downloads the
    /// job's model and returns its folder. A folder or a name on the model hub is returned unchanged.
    ///
    /// # Errors
    /// If the job has no model that the user may export.
    pub async fn resolve_base(&mut self, name: &str) -> anyhow::Result<String> {
        let mut releases = Vec::new();
        if name.contains('@') && !Path::new(name).is_dir() {
            releases = self.releases(name).await?.unwrap_or_default();
        }
        anyhow::ensure!(releases.len() <= 1, "{name} names several models: give NAME@VERSION");
        // A model on the hub has no `@` in its name, and a path has a separator or exists.
        let names_release = name.contains('@') && !name.contains('/') && !Path::new(name).is_dir();
        anyhow::ensure!(
            !names_release || !releases.is_empty(),
            ErrorCode::UnknownModel.error(format!(
                "there is no model {name}: `tributary model list` shows the versions"
            ))
        );
        let name = releases.first().map_or(name, |release| release.job.as_str());
        if !names_job(name) || Path::new(name).is_dir() {
            return Ok(name.to_owned());
        }
        let files = self.fetch_model(name).await?;
        let folder = tributary_hub_client::download_folder().with_file_name("jobs").join(name);
        std::fs::create_dir_all(&folder)
            .with_context(|| format!("cannot create {}", folder.display()))?;
        files.save_model(&folder.join(MODEL)).await?;
        note!("model_exported", "the model of job {name} was exported to {}", folder.display())
            .emit();
        Ok(folder.to_string_lossy().into_owned())
    }

    /// Downloads a job's signed release: the model with its provenance and a signature.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn fetch_signed_release(&mut self, job: &str) -> anyhow::Result<FileReceiver> {
        let client = self.client.clone();
        let call = move |request| {
            let mut client = client.clone();
            async move { client.fetch_release(request).await }
        };
        receive(job_request(job)?, call).await
    }

    /// Returns the releases that `model` names, or all if it is empty. Returns `None` if the aggregator keeps no list.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn releases(&mut self, model: &str) -> anyhow::Result<Option<Vec<Release>>> {
        match self.client.list_releases(v1::ReleasesRequest { model: model.to_owned() }).await {
            Err(status) if status.code() == Code::Unimplemented => Ok(None),
            reply => parse_releases(reply.map_err(status_to_error)?.get_ref()).map(Some),
        }
    }

    /// Returns a release with the names of its output columns, which a list of several releases leaves out.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn with_column_names(&mut self, release: &Release) -> anyhow::Result<Release> {
        let found = self.releases(&release.hash).await?.unwrap_or_default();
        Ok(found.into_iter().next().unwrap_or_else(|| release.clone()))
    }

    /// Makes a release current, and returns all versions of its name.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn promote(&mut self, model: String) -> anyhow::Result<Vec<Release>> {
        let reply = self.client.promote_model(v1::ReleasesRequest { model }).await;
        parse_releases(reply.map_err(status_to_error)?.get_ref())
    }

    /// Recalls a release, and returns it together with those that build on it.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn recall(&mut self, model: String, reason: String) -> anyhow::Result<Vec<Release>> {
        let reply = self.client.recall_model(v1::RecallRequest { model, reason }).await;
        parse_releases(reply.map_err(status_to_error)?.get_ref())
    }

    /// Records a waiver for a model that failed its job's fairness gate.
    ///
    /// # Errors
    /// If the reason is invalid or the call fails.
    pub async fn waive(&mut self, job: &str, reason: &str) -> anyhow::Result<()> {
        let reason = fairness::gate::parse_waiver_reason(reason)?;
        let job = JobName::parse("job", job.to_owned())?;
        let request = v1::WaiveModelRequest::from(WaiveModel { job, reason });
        let reply = self.client.waive_model(request).await;
        reply.map_err(status_to_error)?;
        Ok(())
    }

    /// Downloads a job's evidence: its manifest, job log and round sums.
    ///
    /// # Errors
    /// If the call fails.
    pub async fn fetch_evidence(&mut self, job: &str) -> anyhow::Result<FileReceiver> {
        let client = self.client.clone();
        let call = move |request| {
            let mut client = client.clone();
            async move { client.fetch_evidence(request).await }
        };
        receive(job_request(job)?, call).await
    }
}

/// Whether a name has the form of a job's identifier or hash, both of which end in at least eight hexadecimal digits.
fn names_job(name: &str) -> bool {
    let digits = name.rsplit('-').next().unwrap_or_default();
    digits.len() >= 8
        && digits.bytes().all(|byte| byte.is_ascii_hexdigit())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte))
}

fn parse_releases(reply: &v1::ReleasesReply) -> anyhow::Result<Vec<Release>> {
    let releases: Vec<Release> = serde_json::from_str(&reply.json)?;
    anyhow::ensure!(
        releases.iter().all(Release::is_valid),
        "the aggregator sent an invalid list of releases"
    );
    Ok(releases)
}

/// Starts a download that resumes after a broken connection.
async fn receive<F, R>(request: v1::JobRequest, call: F) -> anyhow::Result<FileReceiver>
where
    F: FnMut(Request<v1::JobRequest>) -> R + Send + 'static,
    R: Future<Output = Result<Response<Streaming<v1::FileChunk>>, Status>> + Send,
{
    let mut download = Download::start(request, call).await.map_err(status_to_error)?;
    let (sender, chunks) = mpsc::channel(1);
    tokio::spawn(async move {
        while let Some(chunk) = download.next_chunk().await.transpose() {
            let chunk =
                chunk.map_err(status_to_error).and_then(|chunk| Ok(FileChunk::try_from(chunk)?));
            let has_failed = chunk.is_err();
            if sender.send(chunk).await.is_err() || has_failed {
                return;
            }
        }
    });
    Ok(FileReceiver::new(ReceiverStream::new(chunks)))
}
