//! A node's data directory: credentials, signing key, state database, configuration.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use tributary_daemon::data_dir::file_modes::create_private_dir;
use tributary_daemon::data_dir::restore_marker::{RestoreMarker, is_database_lost};
use tributary_daemon::keys::signing_key;
use tributary_data::Assets;
use tributary_dp::SecretRng;
use tributary_model_files::merged::job_of_weights;
use tributary_model_files::release_list::ReleaseList;
use tributary_secagg::{Identity, VerifyingKey};
use tributary_training::TrainerKind;
use tributary_training::remote::{Library, Program};
use tributary_transport::NodeCredentials;

use crate::config::policy_file;
use crate::config::{Config, OwnTls};
use crate::datasets::sources::Sources;
use crate::datasets::usable;
use crate::engine::{EngineSetup, Recency};
use crate::policy::Policy;
use crate::state::ledger_copy::{LedgerCopy, LedgerCopyConfig};
use crate::state::ledger_head::LedgerHeadFile;
use crate::state::lock::{self, DirLock, LockError};
use crate::state::releases::ReleaseStore;
use crate::state::storage::{DatasetRow, Storage};
use crate::trainers::Trainers;

/// File with the CA certificates that may issue the aggregator's certificate.
pub(crate) const CA_FILE: &str = "ca.pem";

/// The error for an enrolled node whose database is gone. No command that reads replaces it with an empty one.
#[derive(Debug, thiserror::Error)]
#[error(
    "{} is missing or empty: this database holds the budget ledger, the datasets and the approvals. Put the file back, \
     or restore the newest backup with `tributary node backup restore`. If there is no backup, `tributary node budget recover` \
     starts a new database from the ledger's copy or export",
    .0.display()
)]
pub struct LostDatabase(PathBuf);

/// The path of a node's data directory, with access to its files.
#[derive(Debug, Clone)]
pub struct DataDir(PathBuf);

impl DataDir {
    /// Opens a directory that `tributary node enrol` has created.
    ///
    /// # Errors
    /// Fails if the directory has no configuration file, or a restore into it did not finish.
    pub fn open(path: &Path) -> anyhow::Result<Self> {
        RestoreMarker::in_dir(path).check()?;
        let dir = Self(path.to_owned());
        if !dir.config_file().exists() {
            bail!(
                "{} is not a node's data directory; make one with `tributary node enrol`",
                path.display()
            );
        }
        Ok(dir)
    }

    /// Wraps the path of a directory that is being restored.
    pub fn new_unchecked(path: &Path) -> Self {
        Self(path.to_owned())
    }

    /// Creates the directory of a new node. Refuses a directory that is already enrolled.
    ///
    /// # Errors
    /// Fails if the directory is already enrolled or cannot be created.
    pub fn create(path: &Path) -> anyhow::Result<Self> {
        RestoreMarker::in_dir(path).check()?;
        let dir = Self(path.to_owned());
        if dir.config_file().exists() {
            bail!("{} is already enrolled; nothing was changed", path.display());
        }
        create_private_dir(path)?;
        Ok(dir)
    }

    /// The directory itself.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// `node.toml`.
    pub fn config_file(&self) -> PathBuf {
        self.0.join(crate::config::FILE)
    }

    /// `node.db`.
    pub fn database(&self) -> PathBuf {
        self.0.join(crate::state::storage::FILE)
    }

    /// The key that signs protocol messages, PKCS#8 in hex.
    pub fn signing_key_file(&self) -> PathBuf {
        self.0.join("signing-key.hex")
    }

    /// The configuration.
    ///
    /// # Errors
    /// As [`Config::load`].
    pub fn config(&self) -> anyhow::Result<Config> {
        Ok(Config::load(&self.0)?)
    }

    /// The policy that the configuration names, within the memory of this machine or container.
    ///
    /// # Errors
    /// As [`policy_file::load`].
    pub fn policy(&self, config: &Config) -> anyhow::Result<Policy> {
        let memory_mib = tributary_process::machine_memory().map(|bytes| bytes >> 20);
        let policy = policy_file::load(&self.0.join(&config.policy))?.within_memory(memory_mib);
        Ok(Policy {
            machine: self.trainers(config, config.trainer, &policy).machine(),
            prepared_limit_mib: config.prepared.as_ref().map(|prepared| prepared.limit_mib),
            ..policy
        })
    }

    /// The signing identity.
    ///
    /// # Errors
    /// If the file is missing, readable by others or not a valid key.
    pub fn identity(&self) -> anyhow::Result<Identity> {
        signing_key::load(&self.signing_key_file())
    }

    /// Stores a new signing identity.
    ///
    /// # Errors
    /// Fails if the key file cannot be written.
    pub fn save_identity(&self, identity: &Identity) -> anyhow::Result<()> {
        signing_key::save(&self.signing_key_file(), identity)
    }

    /// Loads the TLS certificates and private key for the connection to the aggregator.
    ///
    /// # Errors
    /// If a file is missing, readable by others or malformed.
    pub fn credentials(&self, config: &Config) -> anyhow::Result<NodeCredentials> {
        load_credentials(&self.0, config.tls.as_ref())
    }

    /// Stores the credentials that the aggregator issued. If the agency uses its own certificate, only the CA
    /// certificates are stored.
    ///
    /// # Errors
    /// Fails if a file cannot be written.
    pub fn save_credentials(
        &self,
        config: &Config,
        credentials: &NodeCredentials,
    ) -> anyhow::Result<()> {
        match config.tls {
            None => Ok(credentials.save(&self.0)?),
            Some(_) => Ok(tributary_files::save(
                &self.0.join("ca.pem"),
                credentials.ca_pem.as_bytes(),
                false,
            )?),
        }
    }

    /// Opens the state database and checks its budget ledger against the file `book.head`, which detects an outdated
    /// copy of the database.
    ///
    /// # Errors
    /// As [`Storage::open`] and [`Storage::check_ledger_head`].
    pub async fn storage(&self) -> anyhow::Result<Storage> {
        let storage = self.storage_unchecked().await?;
        if let Err(error) = storage.check_ledger_head().await {
            // Close the database, so that no stale SQLite WAL file remains when the operator replaces `node.db`.
            storage.close().await;
            return Err(error.into());
        }
        Ok(storage)
    }

    /// Opens the state database without checking its budget ledger against `book.head`, for inspection or repair.
    ///
    /// # Errors
    /// Fails if the database is lost or a restore did not finish, and as [`Storage::open`].
    pub async fn storage_unchecked(&self) -> anyhow::Result<Storage> {
        RestoreMarker::in_dir(&self.0).check()?;
        if is_database_lost(&self.database()) {
            bail!(LostDatabase(self.database()));
        }
        let copy = self.ledger_copy()?.map(Arc::new);
        Ok(self.open_or_create_database().await?.with_copy(copy))
    }

    /// Opens the database for an enrolment, and creates it unless the directory has had a budget ledger.
    ///
    /// # Errors
    /// As [`DataDir::storage`].
    pub async fn storage_for_enrolment(&self) -> anyhow::Result<Storage> {
        if !LedgerHeadFile::in_dir(&self.0).path().exists() {
            self.open_or_create_database().await?.close().await;
        }
        self.storage().await
    }

    /// Returns the copy of the budget ledger that `node.toml` names, if any.
    ///
    /// # Errors
    /// Fails if those settings cannot be read.
    pub fn ledger_copy(&self) -> anyhow::Result<Option<LedgerCopy>> {
        let file = self.config_file();
        let text = if file.exists() { tributary_files::read_text(&file)? } else { String::new() };
        let settings = LedgerCopyConfig::from_node_settings(&text).map_err(anyhow::Error::msg);
        let settings = settings.with_context(|| file.display().to_string())?;
        Ok(settings.map(|settings| LedgerCopy::new(settings, &self.0)))
    }

    /// Opens or creates the database without any check and without the ledger's copy. Only an enrolment, a restore or a
    /// recovery may call this.
    pub async fn open_or_create_database(&self) -> anyhow::Result<Storage> {
        lock::require_same_machine(&self.0)?;
        Storage::open(&self.0)
            .await
            .with_context(|| format!("opening the state database in {}", self.0.display()))
            // Without the signing key, the audit log is read-only.
            .map(|storage| storage.with_signer(self.identity().ok().map(Arc::new)))
    }

    /// Locks the data directory against other writing processes until the returned lock is dropped.
    ///
    /// # Errors
    /// If another process holds the lock; the message says which.
    pub fn lock(&self, command: &str) -> Result<DirLock, LockError> {
        DirLock::take(&self.0, command)
    }

    /// Public files that jobs name by their hash: tokenizers and base models.
    pub fn assets(&self) -> Assets {
        Assets::new(self.0.join("assets"))
    }

    /// The signed releases that this agency has received.
    pub fn releases(&self) -> ReleaseStore {
        ReleaseStore::in_dir(&self.0)
    }

    /// Reads the list of releases that the daemon has stored.
    pub fn release_list(&self) -> anyhow::Result<ReleaseList> {
        let path = self.releases().list_path();
        let remedy =
            || format!("cannot use {}: restart the daemon, which fetches it again", path.display());
        let Some(signed) = tributary_files::if_exists(std::fs::read(&path)).with_context(remedy)?
        else {
            return Ok(ReleaseList::default());
        };
        let config = self.config()?;
        let aggregator = VerifyingKey::from_hex(&config.aggregator_key)?;
        ReleaseList::from_signed(&signed, aggregator, &config.agency).with_context(remedy)
    }

    /// Returns this node's trainer configuration.
    pub fn trainers(&self, config: &Config, kind: TrainerKind, policy: &Policy) -> Trainers {
        let own_key = config.tls.iter().map(|tls| self.0.join(&tls.key));
        let program = Program {
            library: Library::Libtorch,
            path: config.trainer_program.as_ref().map(|path| self.0.join(path)),
            compute: config.compute(policy),
            assets: self.assets().folder().map(Path::to_owned),
            secrets: own_key.chain([self.0.clone()]).collect(),
            timeout: Duration::from_secs(config.trainer_seconds),
        };
        Trainers {
            kind,
            program,
            transformers_program: config
                .transformers_program
                .as_ref()
                .map(|path| self.0.join(path)),
            processes: config.trainer_processes,
            max_memory_mib: policy.max_memory_mib,
            data_dir: self.0.clone(),
        }
    }

    /// Returns the readers of datasets, without a store of prepared records.
    pub fn sources(&self) -> Sources {
        Sources::new(&self.0, self.assets())
    }

    /// Builds the setup of an engine that does all work on the calling thread.
    ///
    /// # Errors
    /// If key, policy or configuration cannot be used.
    pub fn setup(
        &self,
        config: &Config,
        trainer: TrainerKind,
        datasets: &[DatasetRow],
        salt: &[u8],
    ) -> anyhow::Result<EngineSetup> {
        let policy = self.policy(config)?;
        let trainers = self.trainers(config, trainer, &policy);
        let (policy, trainers) = (
            Policy { machine: trainers.machine(), ..policy },
            trainers.factory(config.agency.clone()),
        );
        let (threads, assets) = (policy.threads(config.threads()), self.assets());
        let data_dir = self.0.clone();
        let tensor_folder = assets.clone();
        let mut datasets = self.sources().open(datasets, salt);
        for source in datasets.values_mut() {
            let (inspect, version) = (source.inspect.clone(), source.version.clone());
            source.version = Arc::new(move || {
                inspect(Recency::Round);
                version()
            });
        }
        Ok(EngineSetup {
            agency: config.agency.clone(),
            identity: Arc::new(self.identity()?),
            aggregator: VerifyingKey::from_hex(&config.aggregator_key)?,
            policy,
            datasets,
            spawn: Box::new(|work| work()),
            reread_interval: Duration::from_secs(config.database_reread_seconds),
            on_table_loaded: Arc::new(move |job, data| usable::observe(&data_dir, job, data)),
            trainers,
            tensor_files: Box::new(move |sha256| {
                std::fs::read(tensor_folder.find("tensor file", sha256).ok()?).ok()
            }),
            base_origin: Arc::new(move |sha256| job_of_weights(&assets.find("base", sha256).ok()?)),
            threads,
            constant_time: true,
            simulated: false,
            randomness: Box::new(SecretRng::from_os),
        })
    }
}

/// Loads the current private key, certificate chain and CA certificates.
///
/// # Errors
/// If a file is missing or malformed, or other users can read the private key.
pub(crate) fn load_credentials(
    dir: &Path,
    own_tls: Option<&OwnTls>,
) -> anyhow::Result<NodeCredentials> {
    let Some(own_tls) = own_tls else { return Ok(NodeCredentials::load(dir)?) };
    Ok(NodeCredentials {
        ca_pem: tributary_files::read_text(&dir.join(CA_FILE))?,
        chain_pem: tributary_files::read_text(&dir.join(&own_tls.certificate))?,
        key_pem: tributary_files::read_secret(&dir.join(&own_tls.key))?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(unix)]
    #[test]
    fn new_directory_has_mode_0700() {
        use std::os::unix::fs::PermissionsExt;
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("a/b");
        DataDir::create(&path).unwrap();
        DataDir::create(&path).unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o700);
    }
}
