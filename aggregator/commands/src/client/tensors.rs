//! Decides whether a custom network's tensors leave this machine, and uploads them with their job.
//!
//! All parties of a job see its tensors, so they are sent only with a stated origin.

use anyhow::{Context as _, bail};
use tributary_control_plane::models::transfer::file_receiver::MODEL;
use tributary_job::WrittenJob;
use tributary_job::family::Graph;
use tributary_job::family::graph::{TensorFile, TensorOrigin};
use tributary_messages::{Diagnostic, warning};
use tributary_model_files::tensor_file;
use tributary_wire::limits::MAX_FILE_CHUNK_BYTES;
use tributary_wire::v1;

use super::{Client, status_to_error};

/// How a researcher sends the tensors.
const REMEDY: &str = "To send them to all parties, state their origin with --origin: \
    untrained, public, or the job that trained them";

impl Client {
    /// States the origin of a job's tensors: `untrained`, `public`, or the name of a job.
    pub(crate) async fn state_origin(
        &mut self,
        spec: &mut WrittenJob,
        origin: &str,
    ) -> anyhow::Result<()> {
        let carried = spec.model.tensor_file().cloned();
        let carried = carried
            .context("--origin: the job has no tensor file, which `tributary.write_job` writes")?;
        let origin = Some(match origin {
            "untrained" => TensorOrigin::Untrained,
            "public" => TensorOrigin::Public,
            job => {
                let status = self
                    .status(job)
                    .await
                    .context("--origin must be untrained, public or a job")?;
                TensorOrigin::Job(status.hash.context("--origin: that job has not begun")?)
            }
        });
        if carried.origin.is_some() && carried.origin != origin {
            bail!(
                "--origin: the job file states another origin: leave the option out, or export the module again"
            );
        }
        spec.model.set_tensor_file(Some(TensorFile { origin, ..carried }));
        Ok(spec.validate()?)
    }

    /// Returns the job's tensor file, after checking it against the job and against a job that is its origin.
    pub(super) async fn read_tensors(
        &mut self,
        spec: &WrittenJob,
    ) -> anyhow::Result<Option<Vec<u8>>> {
        let Some(bytes) = tensor_file::read(&spec.model)? else { return Ok(None) };
        if let Some(hash) = spec.model.tensor_file().and_then(TensorFile::origin_job) {
            let problem =
                "the tensors' origin must be a job of this aggregator, and not a local run";
            let id = self.status(hash).await.context(problem)?.id;
            let folder = tempfile::tempdir()?;
            let model = folder.path().join(MODEL);
            self.fetch_model(&id).await?.save_model(&model).await?;
            let frozen = std::fs::read(folder.path().join(tensor_file::FILE)).ok();
            tensor_file::check_origin(&bytes, &std::fs::read(model)?, frozen.as_deref())?;
        }
        Ok(Some(bytes))
    }

    /// Submits a job with its tensor file.
    pub(super) async fn upload(
        &mut self,
        job: v1::SubmitJobRequest,
        tensors: &[u8],
    ) -> anyhow::Result<v1::SubmitJobReply> {
        let mut pieces = vec![v1::JobPiece { job: Some(job), tensors: Vec::new() }];
        for chunk in tensors.chunks(MAX_FILE_CHUNK_BYTES) {
            pieces.push(v1::JobPiece { job: None, tensors: chunk.to_vec() });
        }
        let reply = self.client.upload_job(tokio_stream::iter(pieces)).await;
        Ok(reply.map_err(status_to_error)?.into_inner())
    }
}

/// Removes a tensor file without an origin from the job, and returns a warning that names what is lost.
pub(super) fn withhold_unstated(spec: &mut WrittenJob) -> anyhow::Result<Option<Diagnostic>> {
    let Some(carried) = spec.model.tensor_file().filter(|carried| carried.origin.is_none()) else {
        return Ok(None);
    };
    if let Some(base) = spec.model.family().custom_network().and_then(Graph::carried_base) {
        let names: Vec<&str> = base.frozen.iter().map(|tensor| tensor.name.as_str()).collect();
        bail!("the job cannot run without the frozen tensors {}. {REMEDY}", names.join(", "));
    }
    let names = carried.trained.join(", ");
    spec.model.set_tensor_file(None);
    Ok(Some(warning!(
        "starting_values_lost",
        "the starting values of {names} are lost, and drawn anew. {REMEDY}"
    )))
}
