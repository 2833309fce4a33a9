//! Where the long values of a running job lie: unfinished uploads, and the model before and after a round.

use std::io;

use tributary_files::ScratchFolder;
use tributary_secagg::{Blob, Scratch};
use tributary_store::PiecewiseValue;

use super::Hub;

/// What is shorter stays in memory, bytes: rounds of questions and small models touch no further file.
const LONG: usize = 1 << 20;

impl Hub {
    /// For one job: beside the database and not in `/tmp`, which may be memory.
    pub(super) fn scratch(&self) -> Scratch {
        let folder = ScratchFolder::new(self.store.folder());
        Scratch::new(LONG, move || {
            let warn = |error: &io::Error| tracing::warn!(%error, "no scratch file; memory is used instead");
            folder.file().inspect_err(warn)
        })
    }
}

/// A sum or a state as the store reads it.
#[derive(Debug)]
pub struct StoredBlob(pub Blob);

impl PiecewiseValue for StoredBlob {
    fn size(&self) -> usize {
        self.0.size()
    }

    fn read(&self, first: usize, into: &mut [u8]) -> io::Result<()> {
        self.0.read(first, into)
    }
}
