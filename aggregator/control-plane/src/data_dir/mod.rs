//! The aggregator's data directory: CA, signing identity, state database, configuration.

pub mod backup;
pub mod codebooks;
pub mod running;

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use tributary_daemon::data_dir::file_modes::create_private_dir;
use tributary_daemon::data_dir::restore_marker::{RestoreMarker, is_database_lost};
use tributary_daemon::keys::signing_key;
use tributary_daemon::web;
use tributary_files::{if_exists, with_suffix};
use tributary_secagg::Identity;
use tributary_store::{CopySummary, Destination, Objects, Store};

use crate::config::{Config, PortalConfig, StoreConfig};

/// The path of a data directory, with accessors for its contents.
#[derive(Debug, Clone)]
pub struct DataDir(PathBuf);

impl DataDir {
    /// Opens a directory that `tributary aggregator init` has created.
    ///
    /// # Errors
    /// If the path is not a data directory, or a restore into it did not finish.
    pub fn open(path: &Path) -> anyhow::Result<Self> {
        RestoreMarker::in_dir(path).check()?;
        let dir = Self(path.to_owned());
        if !dir.ca_key().exists() {
            bail!(
                "{} is not an aggregator's data directory; create one with `tributary aggregator init`",
                path.display()
            );
        }
        Ok(dir)
    }

    /// Wraps a path without checking that it is a data directory.
    pub fn new_unchecked(path: &Path) -> Self {
        Self(path.to_owned())
    }

    /// Creates the folder for a new data directory.
    ///
    /// # Errors
    /// If the path is a data directory already, or cannot be created.
    pub fn create(path: &Path) -> anyhow::Result<Self> {
        RestoreMarker::in_dir(path).check()?;
        let dir = Self(path.to_owned());
        if dir.ca_key().exists() || dir.config_file().exists() {
            bail!(
                "{} is already an aggregator's data directory; nothing was changed",
                path.display()
            );
        }
        // The folder will hold the keys and the control socket.
        create_private_dir(path)?;
        Ok(dir)
    }

    /// The directory itself.
    pub fn path(&self) -> &Path {
        &self.0
    }

    /// `aggregator.toml`.
    pub fn config_file(&self) -> PathBuf {
        self.0.join(crate::config::FILE)
    }

    /// The path of the certificate authority's private key.
    pub fn ca_key(&self) -> PathBuf {
        self.0.join("ca-key.pem")
    }

    /// The path of the key that signs protocol messages. The file holds hex-encoded PKCS#8.
    pub fn signing_key(&self) -> PathBuf {
        self.0.join("signing-key.hex")
    }

    /// The path of the release signing key, which is created for the first signed model release.
    pub fn release_key(&self) -> PathBuf {
        self.0.join("release-key.pem")
    }

    /// The path of the SQLite database file.
    pub fn database(&self) -> PathBuf {
        self.0.join("aggregator.db")
    }

    /// The configuration.
    ///
    /// # Errors
    /// As [`Config::load`].
    pub fn config(&self) -> anyhow::Result<Config> {
        Ok(Config::load(&self.0)?)
    }

    /// Loads the aggregator's signing key.
    ///
    /// # Errors
    /// If the file is missing, readable by others or malformed.
    pub fn identity(&self) -> anyhow::Result<Identity> {
        signing_key::load(&self.signing_key())
    }

    /// Stores a new signing identity.
    ///
    /// # Errors
    /// If the key file cannot be written.
    pub fn save_identity(&self, identity: &Identity) -> anyhow::Result<()> {
        signing_key::save(&self.signing_key(), identity)
    }

    /// Returns the `[store]` settings. If `aggregator.toml` does not contain the text `store` outside comments, errors
    /// in that file do not block access to the database.
    ///
    /// # Errors
    /// As [`Config::load`].
    pub fn store_settings(&self) -> anyhow::Result<StoreConfig> {
        let has_no_store_section = match std::fs::read_to_string(self.config_file()) {
            Ok(text) => !text.lines().any(|line| {
                line.split('#').next().is_some_and(|setting_text| setting_text.contains("store"))
            }),
            Err(error) => error.kind() == std::io::ErrorKind::NotFound,
        };
        Ok(if has_no_store_section { StoreConfig::default() } else { self.config()?.store })
    }

    /// Opens the store that the configuration names.
    ///
    /// # Errors
    /// If the database is missing, and as [`Store::open`] or [`Store::connect`].
    pub async fn store(&self) -> anyhow::Result<Store> {
        self.store_with(&self.store_settings()?).await
    }

    /// Opens the store configured in `settings`.
    ///
    /// # Errors
    /// As [`Self::store`].
    pub async fn store_with(&self, settings: &StoreConfig) -> anyhow::Result<Store> {
        let store = self.open_database(settings).await?;
        // Defer object store errors until first use, because most commands read no objects and need no credentials.
        let objects = settings.object_store(self.path()).unwrap_or_else(|why| {
            settings
                .objects
                .as_ref()
                .map(|location| Objects::unusable(location, format!("{why:#}")))
        });
        let Some(objects) = objects else { return Ok(store) };
        Ok(store.with_objects(objects).await?)
    }

    /// Copies all data of the store `from` to the database and object store that `to` configures.
    ///
    /// # Errors
    /// As [`Store::copy_to`].
    pub async fn copy_state(&self, from: &Store, to: &StoreConfig) -> anyhow::Result<CopySummary> {
        let destination = match to.server(self.path())? {
            Some(server) => Destination::Server(server),
            None => Destination::File(self.database()),
        };
        let key = self.identity()?.verifying_key().0;
        Ok(from.copy_to(&destination, to.object_store(self.path())?, &key).await?)
    }

    /// Rewrites `aggregator.db` to use the object store that `to` configures, or no object store, by copying the
    /// database to a new file that then replaces the old file. Closes `from`, and returns a summary and the path to
    /// which the old file was renamed.
    ///
    /// # Errors
    /// As [`Store::copy_to`], or if a file cannot be renamed.
    pub async fn rewrite_file(
        &self,
        from: &Store,
        to: &StoreConfig,
    ) -> anyhow::Result<(CopySummary, PathBuf)> {
        let (path, key) = (self.database(), self.identity()?.verifying_key().0);
        let new_path = with_suffix(&path, ".new");
        let destination = Destination::File(new_path.clone());
        let copied = from.copy_to(&destination, to.object_store(self.path())?, &key).await?;
        from.close().await;
        let names = (1..).map(|number| with_suffix(&path, &format!(".moved-{number}")));
        let old_path = names
            .take(1000)
            .find(|old_path| !old_path.exists())
            .context("the data directory has too many old database files (*.moved-N)")?;
        let swap = || {
            for suffix in ["-wal", "-shm", ""] {
                if_exists(std::fs::rename(
                    with_suffix(&path, suffix),
                    with_suffix(&old_path, suffix),
                ))?;
            }
            std::fs::rename(&new_path, &path)?;
            tributary_files::sync_folder(self.path())
        };
        swap().with_context(|| {
            format!(
                "the copy is complete, but putting it in place failed: rename {} to {}",
                new_path.display(),
                path.display()
            )
        })?;
        Ok((CopySummary { database: path.display().to_string(), ..copied }, old_path))
    }

    /// Clears the marker that `store copy` left in the configured database, so that this database can be opened again.
    /// Returns the destination of that copy, or `None` if there was no marker.
    ///
    /// # Errors
    /// If the database is missing, and as [`Store::reopen`].
    pub async fn reopen_state(&self) -> anyhow::Result<Option<String>> {
        Ok(match self.store_settings()?.server(self.path())? {
            Some(server) => Store::reopen(&server, &self.identity()?.verifying_key().0).await?,
            None => Store::reopen_file(&self.expect_file()?).await?,
        })
    }

    async fn open_database(&self, settings: &StoreConfig) -> anyhow::Result<Store> {
        if let Some(server) = settings.server(self.path())? {
            let key = self.identity()?.verifying_key().0;
            return Ok(Store::connect(&server, self.path(), &key).await?);
        }
        self.expect_file()?;
        self.open_file().await
    }

    /// Returns the path of the SQLite file, which must exist. A missing file is not recreated, because with an empty
    /// database the aggregator would know no agencies, and their running jobs would end.
    ///
    /// # Errors
    /// If the file is missing or empty.
    pub fn expect_file(&self) -> anyhow::Result<PathBuf> {
        let path = self.database();
        ensure!(
            !is_database_lost(&path),
            "{} is missing or empty: this database holds the agencies, jobs and logs. Put the file back, or restore the newest \
             backup with `tributary aggregator backup restore`",
            path.display()
        );
        Ok(path)
    }

    /// Opens the store configured in `settings`, creating an empty one if necessary.
    ///
    /// # Errors
    /// As [`Store::open`] or [`Store::create`].
    pub async fn new_store(&self, settings: &StoreConfig) -> anyhow::Result<Store> {
        let Some(server) = settings.server(self.path())? else { return self.open_file().await };
        let key = self.identity()?.verifying_key().0;
        Ok(Store::create(&server, self.path(), &key).await?)
    }

    async fn open_file(&self) -> anyhow::Result<Store> {
        let path = self.database();
        let opened = Store::open(&path).await;
        opened.with_context(|| match probe_write_error(self.path()) {
            Some(why) => format!("opening {}, which must be writable: {why}", path.display()),
            None => format!("opening {}", path.display()),
        })
    }
}

/// Tests whether a folder is writable, and returns the error if not. SQLite reports only that it cannot open its file.
pub fn probe_write_error(folder: &Path) -> Option<std::io::Error> {
    let probe = folder.join(format!(".write-probe-{}", std::process::id()));
    let created = std::fs::OpenOptions::new().write(true).create_new(true).open(&probe);
    // A leftover probe file is harmless.
    let _ = std::fs::remove_file(&probe);
    created.err()
}

/// Loads the portal's certificate and key. Returns `None` if the portal does not use TLS.
///
/// # Errors
/// If either file is unusable.
pub fn portal_tls(dir: &DataDir, settings: &PortalConfig) -> anyhow::Result<Option<web::Tls>> {
    let (Some(certificate), Some(key)) = (&settings.certificate, &settings.key) else {
        return Ok(None);
    };
    let [certificate, key] = [certificate, key].map(|path| dir.path().join(path));
    let tls = web::load_tls_config(&certificate, &key);
    tls.map(Some).map_err(|problem| anyhow::anyhow!("[portal]: {problem}"))
}
