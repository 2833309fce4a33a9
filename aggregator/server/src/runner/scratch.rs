//! Scratch files for a running job's large values: partial uploads, and the model before and after a round.

use std::io;
use std::sync::Arc;

use tributary_coordinator::Capacity;
use tributary_daemon::data_dir::disk;
use tributary_files::ScratchFolder;
use tributary_secagg::{Blob, Scratch};
use tributary_store::{PiecewiseValue, Store};

use super::messages::Context;

/// Values below this size in bytes stay in memory, which costs a job about eight times this size by default. Writing
/// every upload to a scratch file, with its checksum, takes longer than adding it to the sum.
const MIN_SPILL_BYTES: usize = 4 << 20;

/// Returns the scratch folder. It is beside the database, because `/tmp` may be backed by memory.
pub(crate) fn folder(store: &Store) -> Arc<ScratchFolder> {
    Arc::new(ScratchFolder::new(store.folder(), |error| {
        tracing::error!(
            %error,
            "cannot use a scratch file in the data directory; data that cannot be written stays in memory. Free disk \
             space, or check the disk"
        );
    }))
}

/// Returns a job's capacity with the scratch space that its uploads may take now. That is an eighth of the free disk, because
/// stalled uploads may triple it, and the database and other jobs share the disk.
pub(super) fn capacity(context: &Context) -> Capacity {
    let free = disk::free_bytes(context.writer.store.folder()).unwrap_or(0);
    Capacity { scratch_bytes: context.capacity.scratch_bytes.min(free / 8), ..context.capacity }
}

/// Creates a job's scratch storage in `folder`.
pub(super) fn in_folder(folder: Arc<ScratchFolder>) -> Scratch {
    Scratch::new(MIN_SPILL_BYTES, move || folder.file())
}

/// A round sum or model state that the store reads in pieces when it commits the value.
#[derive(Debug)]
pub(crate) struct StoredBlob(pub(super) Blob);

impl PiecewiseValue for StoredBlob {
    fn size(&self) -> usize {
        self.0.size()
    }

    fn read(&self, offset: usize, buffer: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, buffer)
    }
}
