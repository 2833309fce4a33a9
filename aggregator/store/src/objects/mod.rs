//! A content-addressed object store: a bucket or folder with pieces of large values, each named by its SHA-256.
//!
//! Objects are immutable, so the bucket needs no conditional writes. Every read is verified. This module is independent
//! of the database rows that reference objects. A *state* here is everything that one aggregator stores, not a model
//! state. Each state keeps its objects in its own folder (key prefix).

mod folder;
pub(crate) mod local;

use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use aws_lc_rs::digest::{SHA256, digest};
use tributary_daemon::bucket::{self, Bucket, BucketError, SettingNames};

pub use tributary_daemon::bucket::{
    BucketAccess, CredentialSource, Credentials, Encryption, WebIdentity,
};

use self::folder::Folder;
use crate::failure_cause::FailureCause;
use crate::model::StoreError;

/// The SHA-256 of an object's bytes, or the name of a [local] object.
pub(crate) type ObjectHash = [u8; 32];

/// The fault descriptions of [`StoreError::BadObject`].
pub(crate) const MISSING: &str = "is missing";
const CHANGED: &str = "was changed: its SHA-256 hash does not match its name";
const DAMAGED: &str = "was changed: its checksum does not match its name";

/// The content of a marker file, for an administrator who finds it. Only the file's name is checked.
const MARKER_TEXT: &str = "This folder belongs to the state of a Tributary aggregator, which does not start without this file.\n";

/// The bucket's settings in `aggregator.toml`.
const SETTING_NAMES: SettingNames =
    SettingNames { section: "[store]", location: "objects", prefix: "objects_" };

/// A handle to an object store.
#[derive(Debug, Clone)]
pub struct Objects {
    /// The bucket's address or the folder's path, for display.
    address: String,
    /// The key prefix of this state's objects.
    prefix: String,
    backend: Backend,
    /// The name of the marker file that binds this object store to the database, once this process has verified the
    /// marker file.
    marker: Arc<OnceLock<String>>,
}

#[derive(Debug, Clone)]
enum Backend {
    Folder(Folder),
    Bucket(Arc<Bucket>),
    /// A store that cannot be used, with the reason.
    Unusable(String),
}

/// A failure's cause and message, without the store's location.
type Failure = (FailureCause, String);

impl Objects {
    /// Uses a folder, which is created on demand.
    #[must_use]
    pub fn folder(path: PathBuf) -> Self {
        Self::new(path.display().to_string(), Backend::Folder(Folder(path)))
    }

    /// Uses `s3://BUCKET/PREFIX`. No request is made yet, and only the configured endpoint is ever contacted.
    ///
    /// # Errors
    /// Fails if the address or access settings are invalid.
    pub fn bucket(address: &str, access: BucketAccess) -> Result<Self, String> {
        let bucket = Bucket::new(address, access, SETTING_NAMES)?;
        Ok(Self::new(address.trim_end_matches('/').to_owned(), Backend::Bucket(Arc::new(bucket))))
    }

    /// Returns a store on which every operation fails with this reason.
    #[must_use]
    pub fn unusable(address: &str, why: String) -> Self {
        Self::new(address.to_owned(), Backend::Unusable(why))
    }

    /// Writes, reads, lists and deletes a test object outside any state's folder.
    ///
    /// # Errors
    /// From the first operation that fails.
    pub async fn probe(&self) -> Result<(), StoreError> {
        let probe = self.clone().with_prefix("probe".to_owned());
        let bytes = random_name()?.into_bytes();
        let (name, size) = (object_name(&bytes), bytes.len());
        probe.put(&name, bytes).await?;
        probe.read(&name, size as u64).await?;
        probe.list().await?;
        probe.delete(&name).await
    }

    pub(crate) fn with_prefix(self, prefix: String) -> Self {
        Self { prefix, marker: Arc::default(), ..self }
    }

    /// Returns the canonical location: the bucket's address or the folder's resolved path, regardless of how the
    /// setting spells it.
    #[must_use]
    pub fn location(&self) -> String {
        match &self.backend {
            Backend::Folder(folder) => folder.real_path().display().to_string(),
            Backend::Bucket(_) | Backend::Unusable(_) => {
                self.address.trim_end_matches('/').to_owned()
            }
        }
    }

    pub(crate) fn marker(&self) -> Option<&str> {
        self.marker.get().map(String::as_str)
    }

    pub(crate) fn set_marker(&self, marker: String) {
        self.marker.get_or_init(|| marker);
    }

    pub(crate) async fn put_marker(&self, marker: &str) -> Result<(), StoreError> {
        self.write(&self.marker_key(marker), MARKER_TEXT.into()).await
    }

    pub(crate) async fn has_marker(&self, marker: &str) -> Result<bool, StoreError> {
        Ok(self.fetch(&self.marker_key(marker), 0).await?.is_some())
    }

    /// Fails if the previously verified marker file is missing, as when a network share is unmounted.
    pub(crate) async fn require_marker(&self) -> Result<(), StoreError> {
        match self.marker() {
            Some(marker) if !self.has_marker(marker).await? => {
                let problem = format!(
                    "its marker file {} is missing. Mount the folder again, or put the file back. If the objects are \
                     permanently lost, stop the service and run `tributary aggregator store adopt`",
                    self.marker_key(marker)
                );
                Err(self.store_error((FailureCause::Unreachable, problem)))
            }
            _ => Ok(()),
        }
    }

    /// Returns the location of this state's objects, for display.
    pub(crate) fn display_location(&self) -> String {
        format!("{}/{}", self.address, self.prefix)
    }

    /// Writes an object durably. An existing object of the same name is overwritten, which repairs it if it was
    /// corrupt.
    pub(crate) async fn put(&self, name: &ObjectHash, bytes: Vec<u8>) -> Result<(), StoreError> {
        self.write(&self.key(name), bytes).await
    }

    async fn write(&self, key: &str, bytes: Vec<u8>) -> Result<(), StoreError> {
        let result = match &self.backend {
            Backend::Folder(folder) => {
                // Once the marker is verified, the folder is never created again. Otherwise a write to an unmounted
                // network share would recreate the folder on the local disk.
                if self.marker().is_none() {
                    folder
                        .create(&self.prefix)
                        .await
                        .map_err(|failure| self.store_error(failure))?;
                }
                self.require_marker().await?;
                folder.put(key, bytes).await
            }
            Backend::Bucket(bucket) => bucket.put(key, bytes).await.map_err(bucket_failure),
            Backend::Unusable(why) => Err(refused(why)),
        };
        result.map_err(|failure| self.store_error(failure))
    }

    /// Reads an object and verifies its hash.
    pub(crate) async fn read(&self, name: &ObjectHash, size: u64) -> Result<Vec<u8>, StoreError> {
        let key = self.key(name);
        let fault = match self.fetch(&key, size).await? {
            Some(bytes) if is_intact(name, &bytes) => return Ok(bytes),
            Some(_) if local::is_local(name) => DAMAGED,
            Some(_) => CHANGED,
            None => MISSING,
        };
        Err(StoreError::BadObject { object: format!("{}/{key}", self.address), fault })
    }

    /// Reads the bytes stored under `key` without verifying them, or returns `None` if nothing is stored there. `size`
    /// is the expected length, which limits how much is read from a folder.
    async fn fetch(&self, key: &str, size: u64) -> Result<Option<Vec<u8>>, StoreError> {
        let found = match &self.backend {
            Backend::Folder(folder) => folder.read(key, size).await,
            Backend::Bucket(bucket) => bucket.read(key).await.map_err(bucket_failure),
            Backend::Unusable(why) => Err(refused(why)),
        };
        found.map_err(|failure| self.store_error(failure))
    }

    /// Deletes an object. A missing object is not an error.
    pub(crate) async fn delete(&self, name: &ObjectHash) -> Result<(), StoreError> {
        let key = self.key(name);
        let result = match &self.backend {
            Backend::Folder(folder) => folder.delete(&key).await,
            Backend::Bucket(bucket) => bucket.delete(&key).await.map_err(bucket_failure),
            Backend::Unusable(why) => Err(refused(why)),
        };
        result.map_err(|failure| self.store_error(failure))
    }

    /// Returns the sorted names of this state's objects, ignoring other files.
    pub(crate) async fn list(&self) -> Result<Vec<ObjectHash>, StoreError> {
        let found = match &self.backend {
            Backend::Folder(folder) => folder.list(&self.prefix).await,
            Backend::Bucket(bucket) => {
                let names = bucket.list(&self.prefix).await.map_err(bucket_failure);
                names.map(|names| names.iter().filter_map(|name| parse_name(name)).collect())
            }
            Backend::Unusable(why) => Err(refused(why)),
        };
        let mut names = found.map_err(|failure| self.store_error(failure))?;
        names.sort_unstable();
        Ok(names)
    }

    fn new(address: String, backend: Backend) -> Self {
        Self { address, prefix: String::new(), backend, marker: Arc::default() }
    }

    fn key(&self, name: &ObjectHash) -> String {
        format!("{}/{}", self.prefix, hex::encode(name))
    }

    fn marker_key(&self, marker: &str) -> String {
        format!("{}/marker-{marker}", self.prefix)
    }

    fn store_error(&self, (cause, problem): Failure) -> StoreError {
        StoreError::Objects { place: self.address.clone(), cause, problem }
    }
}

pub(crate) fn object_name(bytes: &[u8]) -> ObjectHash {
    let mut name = ObjectHash::default();
    name.copy_from_slice(digest(&SHA256, bytes).as_ref());
    name
}

fn is_intact(name: &ObjectHash, bytes: &[u8]) -> bool {
    if local::is_local(name) { local::matches(name, bytes) } else { object_name(bytes) == *name }
}

/// Returns a random name for a state's folder. Such names also serve as marker names and as the content of test
/// objects.
pub(crate) fn random_name() -> Result<String, StoreError> {
    let mut name = [0; 8];
    aws_lc_rs::rand::fill(&mut name).map_err(|_| StoreError::Randomness)?;
    Ok(hex::encode(name))
}

/// Parses an object name from a file name or key suffix.
fn parse_name(text: &str) -> Option<ObjectHash> {
    hex::decode(text).ok()?.try_into().ok()
}

fn bucket_failure(BucketError { cause, text }: BucketError) -> Failure {
    match cause {
        bucket::FailureCause::Unreachable => (FailureCause::Unreachable, text),
        bucket::FailureCause::Refused => (FailureCause::Refused, text),
    }
}

fn refused(why: &str) -> Failure {
    (FailureCause::Refused, why.to_owned())
}
