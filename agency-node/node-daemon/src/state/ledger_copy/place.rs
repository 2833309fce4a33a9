//! Reads and atomically replaces named files in the folder or bucket of the ledger's copy. It does not interpret them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::Duration;

use tributary_daemon::bucket::{Bucket, BucketAccess, CredentialSource, Encryption, SettingNames};
use tributary_files::{if_exists, sync_folder};

use super::settings::{LedgerCopyConfig, SERVICE_FOLDER};

/// The bucket's settings in `node.toml`.
const SETTING_NAMES: SettingNames =
    SettingNames { section: "[ledger_copy]", location: "location", prefix: "" };

/// How long a folder may take for one operation. A network share that is gone hangs instead of failing.
const FOLDER_TIMEOUT: Duration = Duration::from_secs(30);

/// The operations that have timed out, by folder. No other starts there until they end, because a late write would
/// replace a newer file.
static OVERDUE: Mutex<Vec<(PathBuf, JoinHandle<()>)>> = Mutex::new(Vec::new());

/// A folder or a bucket. Errors are messages that include the remedy.
#[derive(Debug)]
pub(super) enum Place {
    Folder(PathBuf),
    Bucket(Box<Bucket>),
}

impl Place {
    pub(super) fn open(settings: &LedgerCopyConfig, data_dir: &Path) -> Result<Self, String> {
        settings.check()?;
        let Some(credentials) = &settings.credentials_file else {
            return Ok(Self::Folder(settings.location.clone().into()));
        };
        let with_key = |key| Encryption { algorithm: "aws:kms", kms_key: Some(key) };
        let access = BucketAccess {
            endpoint: settings.endpoint.clone(),
            region: settings.region.clone().unwrap_or_else(|| "us-east-1".to_owned()),
            authorities: settings.ca.as_ref().map(|file| data_dir.join(file)),
            credentials: CredentialSource::File(data_dir.join(credentials)),
            encryption: settings.kms_key.clone().map(with_key),
        };
        tributary_transport::install_provider();
        Ok(Self::Bucket(Box::new(Bucket::new(&settings.location, access, SETTING_NAMES)?)))
    }

    /// Returns a file's content, or `None` if there is no such file.
    pub(super) async fn read(&self, name: &str) -> Result<Option<Vec<u8>>, String> {
        match self {
            Self::Bucket(bucket) => bucket.read(name).await.map_err(|error| error.text),
            Self::Folder(folder) => {
                let file = folder.join(name);
                run_blocking(folder, FOLDER_TIMEOUT, move || if_exists(std::fs::read(file))).await
            }
        }
    }

    /// Replaces a file durably. The folder is never created, because it may be a share that is not mounted.
    pub(super) async fn write(&self, name: &str, text: String) -> Result<(), String> {
        match self {
            Self::Bucket(bucket) => {
                bucket.put(name, text.into_bytes()).await.map_err(|error| error.text)
            }
            Self::Folder(folder) => {
                let (parent, file) = (folder.clone(), folder.join(name));
                run_blocking(folder, FOLDER_TIMEOUT, move || {
                    tributary_files::replace(
                        &file,
                        text.as_bytes(),
                        Some(tributary_files::PRIVATE),
                    )?;
                    sync_folder(&parent)
                })
                .await
            }
        }
    }
}

/// Runs a file operation on a detached thread, so that a hanging share blocks neither the daemon nor its exit.
async fn run_blocking<T: Send + 'static>(
    folder: &Path,
    timeout: Duration,
    operation: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> Result<T, String> {
    let overdue = || OVERDUE.lock().unwrap_or_else(PoisonError::into_inner);
    let result = async {
        overdue().retain(|(_, thread)| !thread.is_finished());
        let is_hanging = overdue().iter().any(|(hanging, _)| hanging == folder);
        if is_hanging {
            return Err(io::Error::from(io::ErrorKind::TimedOut));
        }
        let (sender, receiver) = tokio::sync::oneshot::channel();
        let thread = std::thread::Builder::new().spawn(move || _ = sender.send(operation()))?;
        match tokio::time::timeout(timeout, receiver).await {
            Ok(result) => result.map_err(io::Error::other)?,
            Err(_) => {
                overdue().push((folder.to_owned(), thread));
                Err(io::Error::from(io::ErrorKind::TimedOut))
            }
        }
    };
    result.await.map_err(|error| {
        format!(
            "{error}. Check that the folder is mounted and has space, and that the node's user may write to it; under \
             systemd, it must be {SERVICE_FOLDER} or be listed in `ReadWritePaths=`, and exist when the service starts"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn hanging_folder_times_out_and_starts_nothing_until_the_operation_ends() {
        let (folder, (release, released)) =
            (Path::new("/hanging"), std::sync::mpsc::channel::<()>());
        let hang = move || Ok(released.recv().is_ok());
        assert!(
            run_blocking(folder, Duration::from_millis(1), hang)
                .await
                .unwrap_err()
                .contains("timed out")
        );
        run_blocking(folder, FOLDER_TIMEOUT, || Ok(())).await.unwrap_err();
        drop(release);
        while run_blocking(folder, FOLDER_TIMEOUT, || Ok(())).await.is_err() {
            tokio::task::yield_now().await;
        }
    }
}
