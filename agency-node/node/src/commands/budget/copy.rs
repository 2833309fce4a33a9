//! The `tributary node budget copy` command, which starts, moves, repairs or ends the copy of the budget ledger.
//!
//! A copy that the node leaves is marked as closed, so that no restore mistakes it for a complete ledger.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use tributary_messages::warning;

use crate::budget_ledger::BudgetLedger;
use crate::commands::DataDirArg;
use crate::commands::support::context::audit_command;
use crate::data_dir::DataDir;
use crate::state::ledger_copy::{
    CopyError, CopyProblem, LedgerCopy, LedgerCopyConfig, SECTION, SERVICE_FOLDER,
};
use crate::state::storage::{Storage, StorageError};

// The options of `budget copy`.
#[derive(Debug, clap::Args)]
pub struct CopyArgs {
    #[command(flatten)]
    dir: DataDirArg,
    /// A folder on another disk, or s3://BUCKET/PREFIX. If left out, the copy that node.toml names is written anew.
    #[arg(value_name = "LOCATION")]
    ledger_copy: Option<String>,
    #[command(flatten)]
    bucket: BucketArgs,
    /// Stop copying. No restore accepts the copy afterwards.
    #[arg(long, conflicts_with = "ledger_copy")]
    off: bool,
}

// The options that go with the address of a bucket.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct BucketArgs {
    /// For a bucket: a file with the lines `aws_access_key_id = ..` and `aws_secret_access_key = ..`.
    #[arg(long, value_name = "FILE", requires = "ledger_copy")]
    credentials_file: Option<PathBuf>,
    /// For a bucket: the S3 server, https://HOST:PORT. If left out, it is Amazon's server for the region.
    #[arg(long, value_name = "URL", requires = "ledger_copy")]
    endpoint: Option<String>,
    /// For a bucket: its region; us-east-1 if left out.
    #[arg(long, requires = "ledger_copy")]
    region: Option<String>,
    /// For a bucket: a PEM file with certificate authorities to trust in addition to the system's.
    #[arg(long, value_name = "FILE", requires = "ledger_copy")]
    ca: Option<PathBuf>,
    /// For a bucket: the KMS key with which the server encrypts the copy.
    #[arg(long, value_name = "KEY", requires = "ledger_copy")]
    kms_key: Option<String>,
}

impl BucketArgs {
    /// Returns the settings for a location. Options that are left out keep their `configured` values, if the location is
    /// the same.
    pub(crate) fn settings(
        &self,
        location: &str,
        configured: Option<&LedgerCopyConfig>,
    ) -> anyhow::Result<LedgerCopyConfig> {
        let location = if location.contains("://") {
            location.trim_end_matches('/').to_owned()
        } else {
            let folder: PathBuf = std::path::absolute(location)?.components().collect();
            folder.to_str().context("the folder's path is not valid Unicode")?.to_owned()
        };
        let kept = configured.filter(|kept| kept.location == location).cloned().unwrap_or_default();
        let absolute = |file: &Option<PathBuf>| file.as_ref().map(std::path::absolute).transpose();
        let settings = LedgerCopyConfig {
            location,
            credentials_file: absolute(&self.credentials_file)?.or(kept.credentials_file),
            endpoint: self.endpoint.clone().or(kept.endpoint),
            region: self.region.clone().or(kept.region),
            ca: absolute(&self.ca)?.or(kept.ca),
            kms_key: self.kms_key.clone().or(kept.kms_key),
        };
        ensure!(
            !settings.is_bucket() || settings.credentials_file.is_some(),
            "a bucket needs --credentials-file"
        );
        settings.check().map_err(anyhow::Error::msg)?;
        Ok(settings)
    }
}

impl CopyArgs {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        let (dir, _lock) = self.dir.lock_exclusive("budget copy").await?;
        let configured = dir.config()?.ledger_copy;
        match (&self.ledger_copy, configured) {
            (Some(location), configured) => {
                start(&dir, self.bucket.settings(location, configured.as_ref())?).await
            }
            (None, Some(_)) if self.off => turn_off(&dir).await,
            (None, Some(configured)) => start(&dir, configured).await,
            (None, None) if self.off => {
                println!("the budget ledger is not copied");
                Ok(())
            }
            (None, None) => bail!("name a folder on another disk, or s3://BUCKET/PREFIX"),
        }
    }
}

/// Writes the whole ledger to a location, and makes the node keep its copy there. The caller must hold the data
/// directory's lock.
pub(crate) async fn start(dir: &DataDir, settings: LedgerCopyConfig) -> anyhow::Result<()> {
    let storage = dir.storage().await?;
    let copy = LedgerCopy::new(settings, dir.path());
    let location = &copy.settings().location;
    if !copy.settings().is_bucket() {
        prepare_folder(dir, Path::new(location))?;
    }
    if let Err(error) = check_replaceable(&storage, &copy).await? {
        bail!("{}; nothing was changed", error.explain());
    }
    let former = storage.copy().filter(|former| !is_same_place(former.settings(), copy.settings()));
    let (lines, identity) = (storage.ledger_lines().await?, dir.identity()?);
    // A copy that the node does not follow must never look complete, so it stays closed until node.toml names it.
    let is_followed = storage.copy().is_some() && former.is_none();
    copy.write(&lines, &identity, !is_followed).await?;
    if let Some(former) = former {
        close(dir, &storage, former).await?;
    }
    storage.sync_decisions(&copy, true).await?;
    save_settings(dir, Some(copy.settings()))?;
    copy.write(&lines, &identity, false).await?;
    let storage = storage.with_copy(None);
    audit_command(&storage, "budget copy", &format!("the ledger is copied to {location}")).await?;
    storage.close().await;
    println!("the budget ledger ({} entries) is copied to {location} from now on", lines.len());
    println!(
        "a restore also needs a backup, however old: `tributary node backup create`. While the copy cannot be reached, the \
         node answers nothing"
    );
    Ok(())
}

async fn turn_off(dir: &DataDir) -> anyhow::Result<()> {
    let storage = dir.storage().await?;
    if let Some(copy) = storage.copy() {
        close(dir, &storage, copy).await?;
    }
    save_settings(dir, None)?;
    let outcome = "the budget ledger is no longer copied";
    println!("{outcome}");
    audit_command(&storage.with_copy(None), "budget copy", outcome).await
}

/// Checks that overwriting a copy loses no charge. The inner error is the reason why it might.
async fn check_replaceable(
    storage: &Storage,
    copy: &LedgerCopy,
) -> anyhow::Result<Result<(), CopyError>> {
    let header = match copy.read_newest().await {
        Ok(copied) => copied.header,
        Err(error @ CopyError { problem: CopyProblem::Absent | CopyProblem::Damaged(_), .. }) => {
            if copy.has_segment_beyond(storage.ledger_lines().await?.len() as u64).await? {
                ensure_written_off(storage, &error).await?;
            }
            return Ok(Ok(()));
        }
        Err(error) => return Ok(Err(error)),
    };
    // These heads include those of absorbed ledgers.
    if storage.heads_at(header.head.length).await?.contains(&header.head) {
        return Ok(Ok(()));
    }
    match storage.check_copy(copy, &header).await {
        Ok(()) | Err(StorageError::Copy(CopyError { problem: CopyProblem::Closed, .. })) => {
            Ok(Ok(()))
        }
        // The header shows that the ledger lacks entries, and they cannot be read.
        Err(StorageError::Copy(error @ CopyError { problem: CopyProblem::Damaged(_), .. })) => {
            ensure_written_off(storage, &error).await?;
            Ok(Ok(()))
        }
        Err(StorageError::Copy(error)) => Ok(Err(error)),
        Err(error) => Err(error.into()),
    }
}

/// Fails unless every budget counts as spent. `error` is the damage of a copy that held more than the ledger.
async fn ensure_written_off(storage: &Storage, error: &CopyError) -> anyhow::Result<()> {
    let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    ensure!(
        ledger.accounts().values().all(|account| account.written_off),
        "{error}. It held entries that this node's ledger lacks: repair it from a backup of its own, or count \
                 every budget as spent with `tributary node budget recover --write-off`; nothing was changed"
    );
    Ok(())
}

/// Marks a copy as closed, or warns if it cannot be reached. Fails if it holds charges that the ledger lacks.
async fn close(dir: &DataDir, storage: &Storage, copy: &LedgerCopy) -> anyhow::Result<()> {
    if let Ok(Some(copied)) = storage.copied_decisions(copy).await {
        storage.adopt_decisions(&copied).await?;
    }
    let closed = match check_replaceable(storage, copy).await? {
        Ok(()) => match copy.read_newest().await {
            Ok(_) => copy.write(&storage.ledger_lines().await?, &dir.identity()?, true).await,
            Err(error) => Err(error),
        },
        Err(CopyError { problem: CopyProblem::Foreign(_), .. }) => return Ok(()),
        Err(error @ CopyError { problem: CopyProblem::Unreachable(_), .. }) => Err(error),
        Err(error) => bail!("{}; nothing was changed", error.explain()),
    };
    if let Err(error) = closed {
        warning!(
            "ledger_copy",
            "{error}. That copy will lack later charges: delete it if it reappears, and make a new backup, \
             because earlier ones name it"
        ).emit();
    }
    Ok(())
}

/// Marks this node's copy as closed without adding entries, if it can be reached.
pub(crate) async fn close_at_head(dir: &DataDir, copy: &LedgerCopy) -> anyhow::Result<()> {
    let identity = dir.identity()?;
    if let Ok(copied) = copy.read_all().await
        && copied.header.key == identity.verifying_key()
        && let Err(error) = copy.write(&copied.lines, &identity, true).await
    {
        warning!("ledger_copy", "{error}. That copy will lack later charges: delete it").emit();
    }
    Ok(())
}

/// Returns whether two settings name the same folder or bucket.
pub(crate) fn is_same_place(a: &LedgerCopyConfig, b: &LedgerCopyConfig) -> bool {
    let resolved = |settings: &LedgerCopyConfig| Path::new(&settings.location).canonicalize().ok();
    (a.location == b.location && a.endpoint == b.endpoint)
        || resolved(a).is_some_and(|folder| Some(folder) == resolved(b))
}

/// Creates the copy's folder, which must be outside the data directory.
fn prepare_folder(dir: &DataDir, folder: &Path) -> anyhow::Result<()> {
    let is_new = !folder.exists();
    tributary_files::create_folder(folder)?;
    if folder.canonicalize()?.starts_with(dir.path().canonicalize()?) {
        if is_new {
            let _ = std::fs::remove_dir(folder);
        }
        bail!("{} is inside the data directory: choose a folder on another disk", folder.display());
    }
    if !folder.starts_with(SERVICE_FOLDER) {
        println!(
            "under systemd, use {SERVICE_FOLDER} instead, or add this folder to the units' `ReadWritePaths=`"
        );
    }
    if folder.metadata()?.dev() == dir.path().metadata()?.dev() {
        warning!(
            "ledger_copy",
            "{} is on the same file system as the data directory, so a lost disk would take both",
            folder.display()
        )
        .emit();
    }
    Ok(())
}

/// Replaces the section of `node.toml`, and keeps the rest of the file as it is.
pub(crate) fn save_settings(
    dir: &DataDir,
    settings: Option<&LedgerCopyConfig>,
) -> anyhow::Result<()> {
    if dir.config()?.ledger_copy.as_ref() == settings {
        return Ok(());
    }
    let file = dir.config_file().canonicalize()?;
    let original = tributary_files::read_text(&file)?;
    let section = settings.map(toml::Value::try_from).transpose()?;
    let text = tributary_settings::edit::set(&original, &[SECTION], section)
        .with_context(|| format!("editing {}", file.display()))?;
    let mode = file.metadata()?.permissions().mode() & 0o777;
    tributary_files::replace(&file, text.as_bytes(), Some(mode))
        .with_context(|| format!("writing {}", file.display()))
}
