//! Keeps the large values of an SQLite database without an object store as [local objects](local), and deletes those
//! that no row refers to. [`files`] explains the order of syncs, commits and deletions.
//!
//! As in an object store, each database has its own folder, so a restored database never deletes the original's files.

use std::io;
use std::path::PathBuf;
use std::sync::{MutexGuard, PoisonError};

use tributary_daemon::database::files;
use tributary_files::sync_folder;

use super::Object;
use super::lost::NOT_LOST;
use crate::Store;
use crate::model::StoreError;
use crate::objects::{MISSING, ObjectHash, Objects, local};
use crate::sql::{query, query_scalar};
use crate::values::piecewise::PiecewiseValue;

/// The folder beside the database that holds the databases' own folders.
const FOLDER: &str = "local-objects";

impl Store {
    /// Returns the folder of the local objects for display, or `None` if there is no such folder.
    pub async fn local_objects_location(&self) -> Result<Option<String>, StoreError> {
        let location = self.local_objects().await?.as_ref().map(Objects::display_location);
        Ok(location.filter(|location| PathBuf::from(location).exists()))
    }

    /// Records the missing local objects as lost.
    ///
    /// # Errors
    /// Returns any error of the database or the disk.
    pub async fn find_lost_local_objects(&self) -> Result<(), StoreError> {
        let Some(objects) = self.local_objects().await? else { return Ok(()) };
        let _pin = self.pin_local_objects()?;
        let select = query(format!("{} WHERE {NOT_LOST}", Object::SELECT));
        let mut missing = Object::from_rows(&select.fetch_all(&self.pool).await?)?;
        let listed = objects.list().await?;
        missing.retain(|object| {
            local::is_local(&object.name) && listed.binary_search(&object.name).is_err()
        });
        self.verify(&missing).await
    }

    /// Deletes all local objects that no row refers to. If the database file is an outdated copy, these include the newer
    /// objects of the original. Returns as [`Store::resume_local_sweep`].
    ///
    /// # Errors
    /// Returns any error of the database or the disk.
    pub async fn sweep_local_objects(&self) -> Result<bool, StoreError> {
        let Some(objects) = self.local_objects().await? else { return Ok(true) };
        let mut names = objects.list().await?;
        let select = query_scalar::<Vec<u8>>("SELECT sha256 FROM object ORDER BY 1");
        let referenced = select.fetch_all(&self.pool).await?;
        names.retain(|name| referenced.binary_search_by(|known| known[..].cmp(name)).is_err());
        self.postpone_deletion(names);
        self.resume_local_sweep().await
    }

    /// Deletes the local objects whose deletion this process has postponed. Returns false if a reader or writer is at
    /// work, so that they must wait for another call.
    ///
    /// # Errors
    /// As [`Store::sweep_local_objects`].
    pub async fn resume_local_sweep(&self) -> Result<bool, StoreError> {
        let names = std::mem::take(&mut *self.postponed());
        let is_complete = self.delete_unreferenced_local(&names).await;
        if !matches!(is_complete, Ok(true)) {
            self.postpone_deletion(names);
        }
        is_complete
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
    pub(crate) async fn delete_superseded(&self, names: Vec<ObjectHash>) {
        if names.iter().any(local::is_local) {
            self.postpone_deletion(names);
            // The commit has succeeded, and a failed deletion is repeated.
            let _ = self.resume_local_sweep().await;
        }
    }

    /// Deletes local objects that no row has ever referred to. After a failure, the deletion is postponed.
    pub(crate) async fn delete_local(&self, names: Vec<ObjectHash>) {
        if !names.is_empty() && self.delete_all(&names).await.is_err() {
            self.postpone_deletion(names);
        }
    }

    /// Leaves local objects to [`Store::resume_local_sweep`], which keeps those that a row then refers to.
    pub(crate) fn postpone_deletion(&self, names: Vec<ObjectHash>) {
        self.postponed().extend(names.into_iter().filter(local::is_local));
    }

    fn postponed(&self) -> MutexGuard<'_, Vec<ObjectHash>> {
        self.postponed_deletions.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes steps 2 to 5 of [`files`], and returns whether it has completed them.
    async fn delete_unreferenced_local(&self, names: &[ObjectHash]) -> Result<bool, StoreError> {
        if names.is_empty() {
            return Ok(true);
        }
        if !self.is_unpinned()? {
            return Ok(false);
        }
        let mut unreferenced = Vec::new();
        for name in names {
            let select = query("SELECT 1 FROM object WHERE sha256 = $1").bind(name);
            if select.fetch_optional(&self.pool).await?.is_none() {
                unreferenced.push(*name);
            }
        }
        if !self.is_unpinned()? {
            return Ok(false);
        }
        self.delete_all(&unreferenced).await.map(|()| true)
    }

    async fn delete_all(&self, names: &[ObjectHash]) -> Result<(), StoreError> {
        let Some(objects) = self.local_objects().await? else { return Ok(()) };
        for name in names {
            objects.delete(name).await?;
        }
        Ok(())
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
