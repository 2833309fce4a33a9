//! The `tributary node backup` commands, which back up the node's database and configuration, even while the daemon
//! runs, or restore such a backup.
//!
//! A backup does not record the privacy budget that was spent after it was made. A backup therefore omits the jobs'
//! secure aggregation keys, and restoring it ends the jobs in progress. After a restore, the node releases no results
//! until the budget ledger is known to be up to date or is written off (every budget then counts as spent). The *head
//! file*, `book.head`, stores the length and last hash of the ledger outside the database, so that a rollback is
//! detected.

mod reconcile;
mod restore;

use std::path::{Path, PathBuf};

use anyhow::Context;
use clap::Subcommand;
use tributary_daemon::data_dir::archive::{BackupPart, Contents, RestoreRule, StagingFolder};
use tributary_messages::warning;

use self::restore::{LaterCharges, restore};
use super::DataDirArg;
use crate::commands::support::context;
use crate::config;
use crate::data_dir::DataDir;
use crate::state::storage;

/// Back up the node's database and configuration, even while the daemon runs, or restore a backup.
#[derive(Debug, Subcommand)]
pub enum Backup {
    /// Write the node's database, configuration, policy and CA certificates into one file, with checksums. The daemon
    /// may keep running.
    Create {
        #[command(flatten)]
        dir: DataDirArg,
        /// The file to create; only its owner can read it.
        #[arg(long, value_name = "FILE")]
        out: PathBuf,
        /// Include the secret keys and the certificate. Anyone with such a backup can act as this agency; protect it
        /// like the keys themselves.
        #[arg(long)]
        with_keys: bool,
    },
    /// Restore a backup into a directory that has no database. The daemon must be stopped.
    ///
    /// Most training jobs continue with new keys, if the restored ledger is known to have every charge. All other jobs in
    /// progress end at this node. If a restore is interrupted, the directory stays unusable until you run the same command again.
    Restore {
        /// The backup.
        file: PathBuf,
        #[command(flatten)]
        dir: DataDirArg,
        /// Folder with `signing-key.hex`, if that file is neither in the backup nor in the data directory.
        #[arg(long, value_name = "DIR")]
        keys: Option<PathBuf>,
        #[command(flatten)]
        later_charges: Box<LaterCharges>,
    },
}

impl Backup {
    pub(super) async fn run(self) -> anyhow::Result<()> {
        match self {
            Self::Create { dir, out, with_keys } => {
                let dir = dir.open()?;
                let contents = create(&dir, &out, with_keys).await?;
                let bytes: u64 = contents.files.values().map(|item| item.bytes).sum();
                println!("{}: {} files, {bytes} bytes", out.display(), contents.files.len());
                if !with_keys {
                    println!(
                        "the backup omits signing-key.hex: keep one copy of that file in your secret store"
                    );
                }
                if !dir.releases().adaptations().jobs().unwrap_or_default().is_empty() {
                    println!(
                        "the backup omits the adapted models: if they are lost, run `tributary node model adapt` again"
                    );
                }
                match dir.ledger_copy()? {
                    Some(copy) => println!(
                        "a restore takes later charges from the ledger's copy in {}",
                        copy.settings().location
                    ),
                    None => println!(
                        "privacy budget that is spent later is not in this backup: let the node copy its ledger \
                         (`tributary node budget copy`), or keep the output of `tributary node budget export` off this machine"
                    ),
                }
                Ok(())
            }
            Self::Restore { file, dir, keys, later_charges } => {
                restore(&file, &dir.data_dir, keys.as_deref(), &later_charges).await
            }
        }
    }
}

/// Returns the files of a backup, in restore order. The head files of the budget ledger and audit log are excluded,
/// because restoring them would make an older database appear up to date.
fn backup_files(dir: &Path) -> [BackupPart; 7] {
    let part = |name, rule, secret| BackupPart { name, path: dir.join(name), rule, secret };
    [
        part(storage::FILE, RestoreRule::MustBeAbsent, false),
        part("policy.toml", RestoreRule::KeepExisting, false),
        part("ca.pem", RestoreRule::KeepExisting, false),
        part("chain.pem", RestoreRule::KeepExisting, true),
        part("key.pem", RestoreRule::KeepExisting, true),
        part("signing-key.hex", RestoreRule::MustMatch, true),
        part(config::FILE, RestoreRule::KeepExisting, false),
    ]
}

async fn create(dir: &DataDir, out: &Path, with_keys: bool) -> anyhow::Result<Contents> {
    let staging = StagingFolder::create_beside(out)?;
    let copy = staging.path().join(storage::FILE);
    let storage = dir.storage_unchecked().await?;
    let lost = storage.snapshot(&copy).await.with_context(|| {
        format!("copying the state to {}; is the disk full?", staging.path().display())
    })?;
    for error in lost {
        warning!(
            "backup_incomplete",
            "the backup lacks a model state, so keep the earlier backups: {error}"
        )
        .emit();
    }
    let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
    let now = i64::try_from(now).unwrap_or(i64::MAX);
    if dir.config().is_ok_and(|config| config.policy != Path::new("policy.toml")) {
        println!(
            "the policy is stored elsewhere and is not in the backup: keep a copy of that file, too"
        );
    }
    let contents = staging.finish(out, &backup_files(dir.path()), &copy, (with_keys, now))?;
    let outcome = if with_keys { "made, with the keys" } else { "made, without the keys" };
    context::audit_command(&storage, "backup create", outcome).await?;
    storage.close().await;
    Ok(contents)
}

#[cfg(test)]
mod tests;
