//! Keeps the large values of an SQLite database without an object store as [local objects](local), and deletes those
//! that no row refers to. [`files`] explains the order of syncs, commits and deletions.
//!
//! As in an object store, each database has its own folder, so a restored database never deletes the original's files.

use std::io;
use std::path::PathBuf;
use std::sync::atomic::Ordering;

use tributary_daemon::database::files;
use tributary_files::sync_folder;

use super::Object;
use crate::Store;
use crate::model::StoreError;
use crate::objects::{MISSING, ObjectHash, Objects, local};
use crate::sql::query;
use crate::values::piecewise::PiecewiseValue;

/// The folder beside the database that holds the databases' own folders.
const FOLDER: &str = "local-objects";

impl Store {
    /// Returns the folder of the local objects for display, or `None` if there is no such folder.
    pub async fn local_objects_location(&self) -> Result<Option<String>, StoreError> {
        let location = self.local_objects().await?.as_ref().map(Objects::display_location);
        Ok(location.filter(|location| PathBuf::from(location).exists()))
    }

    /// Deletes the local objects that no row refers to, and records the missing ones as lost. While a reader or writer is
    /// at work, the deletion is left to [`Store::resume_local_sweep`]. Returns whether it is complete.
    ///
    /// # Errors
    /// Returns any error of the database or the disk.
    pub async fn sweep_local_objects(&self) -> Result<bool, StoreError> {
        let Some(objects) = self.local_objects().await? else { return Ok(true) };
        let is_complete = self.delete_unreferenced_local(&objects).await;
        self.needs_sweep.store(!matches!(is_complete, Ok(true)), Ordering::Relaxed);
        is_complete
    }

    /// Sweeps the local objects if this process has had to postpone a deletion.
    ///
    /// # Errors
    /// As [`Store::sweep_local_objects`].
    pub async fn resume_local_sweep(&self) -> Result<(), StoreError> {
        if self.needs_sweep.load(Ordering::Relaxed) {
            self.sweep_local_objects().await?;
        }
        Ok(())
    }

    /// Keeps all local objects from being deleted. Take the pin before reading rows, or before writing objects.
    pub(crate) fn pin_local_objects(&self) -> Result<Option<files::Pin>, StoreError> {
        let pin = (!self.is_shared()).then(|| files::Pin::new(&self.folder));
        pin.transpose().map_err(|error| self.disk_error(error))
    }

    /// Writes a large value durably as local objects. Returns `None` if it belongs in the database. The name of each
    /// new object is added to `created`, also if a later one fails.
    pub(super) async fn put_local(
        &self,
        value: &impl PiecewiseValue,
        created: &mut Vec<ObjectHash>,
    ) -> Result<Option<Vec<Object>>, StoreError> {
        if self.is_shared() || value.size() < files::MIN_FILE_BYTES {
            return Ok(None);
        }
        let folder = self.folder.join(FOLDER).join(self.claim_folder_name().await?);
        let (mut buffer, mut written) = (vec![0; value.size().min(self.object_size())], Vec::new());
        for offset in (0..value.size()).step_by(self.object_size()) {
            buffer.truncate(value.size() - offset);
            value.read(offset, &mut buffer).map_err(StoreError::Unreadable)?;
            let (folder, name) = (folder.clone(), ObjectHash::default());
            let mut object = Object { name, size: buffer.len() as u64, number: 0, is_lost: false };
            let create = move || Ok((local::create(&folder, &buffer)?, buffer));
            (object.name, buffer) = self.run_blocking(create).await?;
            created.push(object.name);
            written.push(object);
        }
        self.run_blocking(move || sync_folder(&folder)).await?;
        Ok(Some(written))
    }

    /// Reads and verifies a local object.
    pub(super) async fn read_local(&self, object: &Object) -> Result<Vec<u8>, StoreError> {
        match self.local_objects().await? {
            Some(objects) => objects.read(&object.name, object.size).await,
            None => Err(StoreError::BadObject { object: hex::encode(object.name), fault: MISSING }),
        }
    }

    /// Deletes the local objects that a commit has superseded, unless a reader may still need them.
    pub(crate) async fn delete_superseded(&self, mut names: Vec<ObjectHash>) {
        names.retain(local::is_local);
        if names.is_empty() {
            return;
        }
        if !self.is_unpinned().unwrap_or(false) {
            return self.needs_sweep.store(true, Ordering::Relaxed);
        }
        self.delete_local(&names).await;
        // The commit has succeeded, and a failed sweep is repeated.
        let _ = self.resume_local_sweep().await;
    }

    /// Deletes local objects that nobody can need. After a failure, they are left to a sweep.
    pub(crate) async fn delete_local(&self, names: &[ObjectHash]) {
        let delete = async {
            match self.local_objects().await? {
                Some(objects) => delete_all(&objects, names).await,
                None => Ok(()),
            }
        };
        if !names.is_empty() && delete.await.is_err() {
            self.needs_sweep.store(true, Ordering::Relaxed);
        }
    }

    async fn delete_unreferenced_local(&self, objects: &Objects) -> Result<bool, StoreError> {
        let listed = objects.list().await?;
        if !self.is_unpinned()? {
            return Ok(false);
        }
        let select = query(format!("{} ORDER BY 1", Object::SELECT));
        let mut referenced = Object::from_rows(&select.fetch_all(&self.pool).await?)?;
        referenced.retain(|object| local::is_local(&object.name));
        let is_unreferenced = |name: &ObjectHash| {
            local::is_local(name)
                && referenced.binary_search_by_key(name, |object| object.name).is_err()
        };
        let unreferenced: Vec<_> = listed.iter().copied().filter(is_unreferenced).collect();
        if !self.is_unpinned()? {
            return Ok(false);
        }
        delete_all(objects, &unreferenced).await?;
        // An object that is newer than the listing is read and found intact.
        referenced.retain(|object| !object.is_lost && listed.binary_search(&object.name).is_err());
        self.verify(&referenced).await.map(|()| true)
    }

    /// Returns `None` if the database has never had a local object.
    async fn local_objects(&self) -> Result<Option<Objects>, StoreError> {
        if self.is_shared() {
            return Ok(None);
        }
        let name = self.folder_name().await?;
        Ok(name.map(|name| Objects::folder(self.folder.join(FOLDER)).with_prefix(name)))
    }

    fn is_unpinned(&self) -> Result<bool, StoreError> {
        files::is_unpinned(&self.folder).map_err(|error| self.disk_error(error))
    }

    async fn run_blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, StoreError> {
        let result = tokio::task::spawn_blocking(work).await.map_err(io::Error::other);
        result.and_then(|result| result).map_err(|error| self.disk_error(error))
    }

    /// Local objects are on the database's disk, so their failures have the database's remedies.
    fn disk_error(&self, error: io::Error) -> StoreError {
        StoreError::Folder { folder: self.folder.clone(), error: sqlx::Error::Io(error) }
    }
}

async fn delete_all(objects: &Objects, names: &[ObjectHash]) -> Result<(), StoreError> {
    for name in names {
        objects.delete(name).await?;
    }
    Ok(())
}
