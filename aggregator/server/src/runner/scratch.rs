//! Where the long values of a running job lie: unfinished uploads, and the model before and after a round.

use std::io;
use std::sync::Arc;

use tributary_files::ScratchFolder;
use tributary_secagg::{Blob, Scratch};
use tributary_store::{PiecewiseValue, Store};

/// What is shorter stays in memory, bytes: rounds of questions and small models touch no further file.
const LONG: usize = 1 << 20;

/// Beside the database and not in `/tmp`, which may be memory.
pub(crate) fn folder(store: &Store) -> Arc<ScratchFolder> {
    Arc::new(ScratchFolder::new(store.folder(), |error| {
        tracing::error!(
            %error,
            "a scratch file in the data directory fails; what cannot be written stays in memory. Free disk space, or \
             check the disk"
        );
    }))
}

/// For a job.
pub(super) fn in_folder(folder: Arc<ScratchFolder>) -> Scratch {
    Scratch::new(LONG, move || folder.file())
}

/// A sum or a state as the store reads it.
#[derive(Debug)]
pub(crate) struct StoredBlob(pub(super) Blob);

impl PiecewiseValue for StoredBlob {
    fn size(&self) -> usize {
        self.0.size()
    }

    fn read(&self, first: usize, into: &mut [u8]) -> io::Result<()> {
        self.0.read(first, into)
    }
}
