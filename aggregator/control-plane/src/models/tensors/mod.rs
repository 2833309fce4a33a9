//! Receives the tensor file of a submitted job, and checks it against the job, its stated origin and all releases.
//!
//! Nothing is stored before these checks have passed.

mod fingerprint;
mod released;
mod stage;
#[cfg(test)]
mod tests;

use std::time::Duration;

use bytes::Bytes;
use tonic::{Status, Streaming};
use tributary_job::JobSpec;
use tributary_model_files::tensor_file;
use tributary_wire::v1::JobPiece;

pub(super) use self::released::load_fingerprint;
pub(crate) use self::stage::list_stages;
use crate::error::{OperationError, invalid};
use crate::jobs::job_names::resolve_job;
use crate::models::export;
use crate::view::View;

/// How long a client may take to send a piece.
const PIECE_TIMEOUT: Duration = Duration::from_secs(120);

/// Returns the next piece of an upload.
pub(crate) async fn next_piece(
    pieces: &mut Streaming<JobPiece>,
) -> Result<Option<JobPiece>, Status> {
    let piece = tokio::time::timeout(PIECE_TIMEOUT, pieces.message()).await;
    piece.map_err(|_| Status::deadline_exceeded("the upload stalled: submit the job again"))?
}

/// Receives the tensor file of a valid job, up to the size that the job states.
pub(crate) async fn receive(
    spec: &JobSpec,
    mut pieces: Streaming<JobPiece>,
) -> Result<Bytes, Status> {
    let limit = spec.model.tensor_file().map_or(0, |carried| carried.file.bytes);
    let mut bytes = Vec::new();
    while let Some(piece) = next_piece(&mut pieces).await? {
        bytes.extend(piece.tensors);
        if bytes.len() as u64 > limit {
            let problem =
                format!("the tensor file has more than the {limit} bytes that the job states");
            return Err(Status::invalid_argument(problem));
        }
    }
    Ok(bytes.into())
}

/// Returns the tensor file to store with a job: that of `from_job`, or else the uploaded one.
pub(crate) async fn admit(
    view: &View,
    spec: &JobSpec,
    from_job: Option<&str>,
    uploaded: Option<Bytes>,
) -> Result<Option<Bytes>, OperationError> {
    let Some(carried) = spec.model.tensor_file() else { return Ok(None) };
    if let Some(id) = from_job {
        return Ok(view.store().tensors(id).await?.map(Bytes::from));
    }
    let bytes = uploaded.filter(|_| carried.origin.is_some() && carried.folder.is_none());
    let bytes = bytes.ok_or_else(|| {
        invalid("model.tensor_file: submit this job with `tributary job submit`, which sends the file with its origin")
    })?;
    let mut earlier = None;
    if let Some(hash) = carried.origin_job() {
        let job = resolve_job(view, hash).await?;
        earlier = Some(export::trained_model(view.store(), &job).await.map_err(invalid)?);
    }
    let model = spec.model.clone();
    // Hashing a large file takes seconds.
    let check = move || {
        tensor_file::check(&model, &bytes).map_err(invalid)?;
        if let Some(earlier) = earlier {
            tensor_file::check_origin(&bytes, &earlier.model, earlier.frozen.as_deref())
                .map_err(invalid)?;
        }
        Ok(Some(bytes))
    };
    tokio::task::spawn_blocking(check).await.map_err(invalid)?
}
