//! Converts the chunks and the failures of a download to gRPC replies.

use tonic::Status;
use tributary_daemon::process::ErrorCode;
use tributary_store::StoreError;
use tributary_wire::control::FileChunk;
use tributary_wire::v1;

use crate::error::OperationError;

const LOST_OBJECT: &str = "a stored object of this job is lost: ask an operator to run `tributary aggregator store check`";

/// Converts an export failure into a gRPC status.
pub(crate) fn export_error(error: anyhow::Error) -> Status {
    if let Some(StoreError::BadObject { .. }) = error.downcast_ref() {
        tracing::error!("an export failed: {error:#}");
        return Status::failed_precondition(LOST_OBJECT);
    }
    let code = error.downcast_ref().map_or(ErrorCode::Failed, OperationError::code);
    OperationError::Denied(code, format!("{error:#}")).into()
}

/// Converts the next chunk of a download, or the failure to read it.
pub(crate) fn chunk_message(chunk: anyhow::Result<FileChunk>) -> Result<v1::FileChunk, Status> {
    chunk.map(v1::FileChunk::from).map_err(|error| {
        tracing::error!("a download failed: {error:#}");
        match error.downcast_ref() {
            Some(StoreError::BadObject { .. }) => Status::data_loss(LOST_OBJECT),
            _ => Status::unavailable(
                "the aggregator cannot read the remaining data; try again later",
            ),
        }
    })
}
