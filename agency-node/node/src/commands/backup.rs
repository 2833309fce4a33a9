//! The `agency-node backup` commands, which back up the node's database and configuration, even while the daemon runs,
//! or restore such a backup.
//!
//! A backup does not record the privacy budget that was spent after it was made. A backup therefore omits the jobs'
//! secure aggregation keys, and restoring it ends the jobs in progress. After a restore, the node releases no results
//! until the budget ledger is known to be up to date or is written off (every budget then counts as spent). The *head
//! file*, `book.head`, stores the length and last hash of the ledger outside the database, so that a rollback is
//! detected.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use clap::Subcommand;
use tributary_daemon::data_dir::archive::{self, BackupPart, Contents, RestoreRule, StagingFolder};
use tributary_ledger::Entry;
use tributary_process::println_hint;

use tributary_process::shell::quoted;

use super::DataDirArg;
use crate::budget_ledger::BudgetLedger;
use crate::commands::budget::ledger;
use crate::commands::support::context;
use crate::config;
use crate::consent::Decision;
use crate::data_dir::{DataDir, RESTORE_PENDING_FILE};
use crate::session::timestamp;
use crate::state::ledger_head::{LedgerHeadError, LedgerHeadFile};
use crate::state::lock::DirLock;
use crate::state::storage::{self, Storage, StorageError};
use crate::state::{audit, halt};

/// Why jobs end when a backup is restored: the cause that is stored with each job, and the explanation that is printed
/// for each job. The restore itself is recorded in the audit log with the outcome "put back".
const RESTORE_END_REASONS: (&str, &str) =
    ("a backup was restored", "backups do not contain the job's keys");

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
    /// Jobs in progress end at this node, because the backup does not record what the node sent for them after the
    /// backup was made.
    Restore {
        /// The backup.
        file: PathBuf,
        #[command(flatten)]
        dir: DataDirArg,
        /// Folder with `signing-key.hex`, if that file is neither in the backup nor in the data directory.
        #[arg(long, value_name = "DIR")]
        keys: Option<PathBuf>,
        #[command(flatten)]
        later_charges: LaterCharges,
    },
}

/// How to account for charges made after the backup.
#[derive(Debug, Default, clap::Args)]
pub struct LaterCharges {
    /// The newest export of the budget ledger (`agency-node budget export`), which you keep outside this machine.
    /// Ledger entries that are in the export but not in the backup are restored too.
    #[arg(long, value_name = "BOOK.jsonl", conflicts_with = "write_off")]
    book: Option<PathBuf>,
    /// Treat every privacy budget as fully spent. Use this if you have no export of the budget ledger that was made
    /// after this node's last job.
    #[arg(long)]
    write_off: bool,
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
                println_hint!(
                    "privacy budget that is spent later is not in this backup: also keep the output of `agency-node \
                     budget export` off this machine"
                );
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
    storage.snapshot(&copy).await.with_context(|| {
        format!("copying the state to {}; is the disk full?", staging.path().display())
    })?;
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

/// Contents of [`RESTORE_PENDING_FILE`] if the directory had the ledger's head file when the restore began.
const MARKER: &[u8] = b"`backup restore` did not finish: run it again\n";
/// Contents of [`RESTORE_PENDING_FILE`] otherwise. The restore then writes a head file, which a retry must not trust.
const MARKER_WITHOUT_HEAD: &[u8] = b"`backup restore` began without book.head and did not finish\n";

async fn restore(
    file: &Path,
    path: &Path,
    keys: Option<&Path>,
    later_charges: &LaterCharges,
) -> anyhow::Result<()> {
    let _lock = if path.exists() { Some(DirLock::take(path, "backup restore")?) } else { None };
    let has_head = LedgerHeadFile::in_dir(path).read()?.is_some();
    ensure!(
        has_head || later_charges.book.is_some() || later_charges.write_off,
        "a backup does not record the privacy budget spent after it was made, and book.head, which would show that \
         spending, is not in {}. Name the newest export of the budget ledger with --book; if there is none from after \
         the last job, --write-off counts every budget as spent. Nothing was changed",
        path.display()
    );
    let is_new_dir = !path.exists();
    // This marker file prevents the restored budget ledger from being used before `reconcile` has brought it up to
    // date, even if this process is killed.
    let pending = path.join(RESTORE_PENDING_FILE);
    let earlier_marker = std::fs::read(&pending).ok();
    ensure!(
        !has_head || earlier_marker.as_deref() != Some(MARKER_WITHOUT_HEAD),
        "an unfinished `backup restore` may have written the book.head in {}, so that file does not prove what was \
         spent. Restore into an empty directory instead. Nothing was changed",
        path.display()
    );
    let database = path.join(storage::FILE);
    let had_database = database.exists();
    tributary_files::create_folder(path)?;
    tributary_files::save(&pending, if has_head { MARKER } else { MARKER_WITHOUT_HEAD }, false)?;
    let contents = archive::restore(file, path, &backup_files(path), keys).inspect_err(|_| {
        // The marker must stay if this restore or an interrupted one may have left an outdated database.
        if earlier_marker.is_none() && (had_database || !database.exists()) {
            let _ = std::fs::remove_file(&pending);
        }
        if is_new_dir {
            let _ = std::fs::remove_dir(path);
        }
    })?;
    let dir = DataDir::open(path)?;
    let reconciled = reconcile(&dir, has_head, later_charges).await;
    if reconciled.is_err() && !has_head {
        // Remove the restored database: without a head file, its outdated ledger could be mistaken for the latest one.
        for suffix in ["", "-wal", "-shm"] {
            let _ = std::fs::remove_file(path.join(format!("{}{suffix}", storage::FILE)));
        }
    }
    // Remove the marker file once an outdated ledger cannot be mistaken for the latest one: `reconcile` succeeded, a
    // head file would reveal the rollback, or this restore has left neither a database nor a head file.
    let left_no_state =
        || !database.exists() && matches!(LedgerHeadFile::in_dir(path).read(), Ok(None));
    if reconciled.is_ok() || has_head || left_no_state() {
        std::fs::remove_file(&pending)?;
    }
    let missing_entries_error =
        reconciled.context("the budget ledger was not brought up to date")?;
    println!("{} was restored from the backup", path.display());
    println!("  backup made by version {} at {}", contents.software, contents.date());
    println!(
        "  repeat any registrations, withdrawals, key pins and decisions made after the backup (`dataset`, `peers`, \
         `steward`, `study`)"
    );
    if let Some(missing_entries_error) = missing_entries_error {
        println!("the node cannot start yet: {missing_entries_error}");
        return Ok(());
    }
    if dir.credentials(&dir.config()?).is_err() {
        println_hint!("next: agency-node renew --data-dir {} --token-file TOKEN", quoted(path));
    }
    println_hint!("next: agency-node serve --data-dir {}", quoted(path));
    Ok(())
}

/// Brings the budget ledger up to date and ends the jobs in progress. Returns `Some(error)` if the ledger lacks entries
/// and the operator gave neither `--book` nor `--write-off`. `has_head` states whether the head file exists; without
/// that file, missing entries cannot be detected.
async fn reconcile(
    dir: &DataDir,
    has_head: bool,
    later_charges: &LaterCharges,
) -> anyhow::Result<Option<StorageError>> {
    let storage = dir.storage_unchecked().await?;
    let reconciled = reconcile_ledger(dir, &storage, has_head, later_charges).await;
    // Close the database, because SQLite would otherwise apply this database's write-ahead log to a database that
    // replaces it.
    storage.close().await;
    remove_empty_wal(&dir.path().join(storage::FILE));
    reconciled
}

/// Removes an empty write-ahead log. Two SQLite connections that close simultaneously each leave the log for the other
/// to delete. The log holds no data, and no other process has the database open.
fn remove_empty_wal(database: &Path) {
    let side_file = |suffix: &str| {
        let mut name = database.as_os_str().to_owned();
        name.push(suffix);
        PathBuf::from(name)
    };
    if std::fs::metadata(side_file("-wal")).is_ok_and(|log| log.len() == 0) {
        let _ = std::fs::remove_file(side_file("-wal"));
        let _ = std::fs::remove_file(side_file("-shm"));
    }
}

async fn reconcile_ledger(
    dir: &DataDir,
    storage: &Storage,
    has_head: bool,
    later_charges: &LaterCharges,
) -> anyhow::Result<Option<StorageError>> {
    if !has_head {
        ledger::end_jobs(dir, storage, None, RESTORE_END_REASONS).await?;
        match &later_charges.book {
            Some(file) => catch_up_from_export(dir, storage, file).await?,
            None => write_off_budgets(dir, storage).await?,
        }
        context::continue_audit_log(storage).await?;
        deny_open_jobs(storage).await?;
    } else {
        match (storage.check_ledger_head().await, &later_charges.book) {
            (Ok(()), _) => {
                let mut complete_ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
                ledger::end_jobs(dir, storage, Some(&mut complete_ledger), RESTORE_END_REASONS)
                    .await?;
            }
            (Err(StorageError::LedgerHead(LedgerHeadError::Behind { .. })), Some(file)) => {
                ledger::recover_from(dir, file).await?;
            }
            (Err(StorageError::LedgerHead(LedgerHeadError::Behind { .. })), None)
                if later_charges.write_off =>
            {
                ledger::write_off(dir).await?;
            }
            // The operator may yet locate an up-to-date copy of the database, so write nothing that would conflict with
            // it.
            (Err(error @ StorageError::LedgerHead(LedgerHeadError::Behind { .. })), None) => {
                return Ok(Some(error));
            }
            (Err(error), _) => return Err(error.into()),
        }
    }
    context::continue_audit_log(storage).await?;
    context::audit_command(storage, "backup restore", "put back").await?;
    Ok(None)
}

/// Imports the entries that an export has beyond the end of this ledger. An identical export confirms that the ledger
/// is up to date.
async fn catch_up_from_export(dir: &DataDir, storage: &Storage, file: &Path) -> anyhow::Result<()> {
    let (exported, local_lines) = (ledger::read_lines(file)?, storage.ledger_lines().await?);
    ensure!(!exported.is_empty(), "{} is empty", file.display());
    ensure!(
        exported.len() >= local_lines.len(),
        "{} is older than the backup, so it cannot show what was spent since: name the newest export, or use \
         --write-off",
        file.display()
    );
    let end_warning = export_end_warning(&exported)?;
    if exported != local_lines {
        ledger::recover_from(dir, file).await?;
    } else {
        let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
        storage.ledger_head().set(ledger.head())?;
    }
    println!("{end_warning}");
    Ok(())
}

/// Returns a warning about where an export ends. Without a head file, only the operator can tell whether the export
/// covers the node's last job.
fn export_end_warning(export: &[String]) -> anyhow::Result<String> {
    let last: Entry = serde_json::from_str(export.last().map_or("", String::as_str))
        .context("the last line of the export is not an entry of a budget ledger")?;
    Ok(format!(
        "ATTENTION: the export of the budget ledger ends with entry {}, dated {}. If this node took part in a job or \
         answered a query after that, the budget that it spent is missing: do not start the node, and restore the \
         backup into another empty directory with --write-off instead of --book",
        last.sequence + 1,
        last.at
    ))
}

/// Treats every budget as spent.
async fn write_off_budgets(dir: &DataDir, storage: &Storage) -> anyhow::Result<()> {
    let mut ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    let newest = ledger.head().clone();
    let entry = ledger.write_off(&newest, &timestamp(), &dir.identity()?)?;
    storage.append_all(&[entry]).await?;
    halt::resolve(storage, None).await?;
    Ok(())
}

/// Denies the jobs that still hold a reservation in the ledger, since they may have spent more than the ledger records.
/// Their reservations remain permanently, and the jobs are not resumed.
async fn deny_open_jobs(storage: &Storage) -> anyhow::Result<()> {
    let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    for job in ledger.accounts().values().flat_map(|account| account.open.keys()) {
        let (by, at) = (audit::describe_account(), context::now(storage).await?.0);
        let reason = "a backup was restored, and what this job has spent is not known".to_owned();
        context::store_refusal(
            storage,
            job,
            false,
            &Decision::Denied { by, at, reason, message: None },
        )
        .await?;
        println!(
            "job {job}: its reserved privacy budget stays reserved, since its actual spending is unknown"
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::budget_ledger::BudgetLimit;
    use crate::engine::StateChange;
    use crate::fixtures::{charge, cost, enrolled_data_dir};
    use crate::state::storage::DurableStore as _;
    use tributary_job::Operation;

    /// Charges job `j` for each uncharged round below `rounds`. Registers the dataset's budget first if necessary.
    async fn charge_up_to(dir: &DataDir, rounds: u32) {
        let (storage, identity) = (dir.storage().await.unwrap(), dir.identity().unwrap());
        let mut ledger = BudgetLedger::replay(&storage.ledger_entries().await.unwrap()).unwrap();
        let (at, cost) = (timestamp(), cost(&[(Operation::Training, 20.0, 9)]));
        if ledger.accounts().is_empty() {
            let limit = BudgetLimit::new(8.0, 1e-6).unwrap();
            storage
                .append_ledger_entry(&ledger.register("d", limit, &at, &identity).unwrap())
                .await
                .unwrap();
            let reservation = ledger.reserve("d", "j", &cost, &at, &identity).unwrap().unwrap();
            storage.append_ledger_entry(&reservation).await.unwrap();
        }
        let curve = &cost.releases[&Operation::Training].curve;
        for round in
            (0..rounds).filter(|round| !ledger.is_round_charged("j", *round)).collect::<Vec<_>>()
        {
            let entry =
                ledger.charge("d", charge("j", round), Some(curve), &at, &identity).unwrap();
            storage.append_ledger_entry(&entry).await.unwrap();
        }
        storage.close().await;
    }

    async fn status(dir: &DataDir) -> crate::budget_ledger::BudgetStatus {
        let storage = dir.storage().await.unwrap();
        let ledger = storage.ledger_entries().await.unwrap();
        storage.close().await;
        BudgetLedger::replay(&ledger).unwrap().status("d").unwrap()
    }

    /// Returns a temporary folder, a data directory in it, a backup made after two charges, and restore options that
    /// name a ledger export made after five charges.
    async fn backup_and_later_export() -> (tempfile::TempDir, DataDir, PathBuf, LaterCharges) {
        let (root, dir) = enrolled_data_dir();
        charge_up_to(&dir, 2).await;
        let (file, export) = (root.path().join("b.tar"), root.path().join("book.jsonl"));
        let contents = create(&dir, &file, true).await.unwrap();
        assert_eq!(contents.files.len(), 3, "database, configuration and signing key");
        charge_up_to(&dir, 5).await;
        let storage = dir.storage().await.unwrap();
        let lines = storage.ledger_lines().await.unwrap();
        storage.close().await;
        std::fs::write(&export, lines.join("\n")).unwrap();
        (root, dir, file, LaterCharges { book: Some(export), write_off: false })
    }

    /// Copies the directory without its database.
    fn without_database(dir: &DataDir, target: &Path) {
        std::fs::create_dir(target).unwrap();
        for file in std::fs::read_dir(dir.path()).unwrap().map(Result::unwrap) {
            if !file.file_name().to_str().unwrap().starts_with(storage::FILE) {
                std::fs::copy(file.path(), target.join(file.file_name())).unwrap();
            }
        }
    }

    #[tokio::test]
    async fn restore_on_a_new_machine_needs_a_ledger_export_or_write_off() {
        let (root, dir, file, newest) = backup_and_later_export().await;
        let before = status(&dir).await;
        let new_dir = root.path().join("new");
        let error =
            restore(&file, &new_dir, None, &LaterCharges::default()).await.unwrap_err().to_string();
        assert!(error.contains("--book") && !new_dir.exists(), "{error}");
        // Restoring with a file that is not an export of this ledger leaves no usable node directory.
        let foreign = root.path().join("foreign.jsonl");
        std::fs::write(&foreign, "{}").unwrap();
        let foreign = LaterCharges { book: Some(foreign), write_off: false };
        let refused_dir = root.path().join("refused");
        restore(&file, &refused_dir, None, &foreign).await.unwrap_err();
        assert!(refused_dir.exists() && !refused_dir.join(storage::FILE).exists());

        restore(&file, &new_dir, None, &newest).await.unwrap();
        let dir = DataDir::open(&new_dir).unwrap();
        let after = status(&dir).await;
        assert_eq!((after.spent, after.committed), (before.spent, before.committed));
        let storage = dir.storage().await.unwrap();
        storage.check_audit().await.unwrap();
        let consent = storage.consent().await.unwrap();
        assert!(matches!(consent.decisions.get("j"), Some(Decision::Denied { .. })));

        let written_off_dir = root.path().join("written-off");
        let write_off = LaterCharges { book: None, write_off: true };
        restore(&file, &written_off_dir, None, &write_off).await.unwrap();
        assert!(status(&DataDir::open(&written_off_dir).unwrap()).await.written_off);
    }

    #[tokio::test]
    async fn a_refused_retry_keeps_an_interrupted_restore_unusable() {
        let (root, _dir, file, newest) = backup_and_later_export().await;
        // Simulate a restore that was killed after it unpacked the backup.
        let target = root.path().join("new");
        archive::restore(&file, &target, &backup_files(&target), None).unwrap();
        std::fs::write(target.join(RESTORE_PENDING_FILE), "").unwrap();

        restore(&file, &target, None, &newest).await.unwrap_err();
        let error = DataDir::open(&target).unwrap().storage().await.map(drop).unwrap_err();
        assert!(error.to_string().contains("did not finish"), "{error}");
    }

    #[tokio::test]
    async fn a_retry_does_not_trust_the_head_file_of_an_interrupted_restore() {
        let (root, _dir, file, newest) = backup_and_later_export().await;
        // Simulate a restore that was killed just before its end, after which the operator moved the database away.
        let (restored, target) = (root.path().join("restored"), root.path().join("new"));
        restore(&file, &restored, None, &newest).await.unwrap();
        without_database(&DataDir::open(&restored).unwrap(), &target);
        std::fs::write(target.join(RESTORE_PENDING_FILE), MARKER_WITHOUT_HEAD).unwrap();

        let error = restore(&file, &target, None, &newest).await.unwrap_err().to_string();
        assert!(error.contains("Restore into an empty directory"), "{error}");
    }

    #[tokio::test]
    async fn restore_warns_about_jobs_after_the_end_of_the_export() {
        let (_root, _dir, _file, newest) = backup_and_later_export().await;
        let export = std::fs::read_to_string(newest.book.unwrap()).unwrap();
        let lines: Vec<String> = export.lines().map(str::to_owned).collect();
        let last: Entry = serde_json::from_str(&lines[lines.len() - 1]).unwrap();
        let warning = export_end_warning(&lines).unwrap();
        let end_warning = format!("ends with entry {}, dated {}.", lines.len(), last.at);
        assert!(warning.contains(&end_warning) && warning.contains("--write-off"), "{warning}");
        assert!(export_end_warning(&["{}".to_owned()]).is_err());
    }

    #[tokio::test]
    async fn ledger_behind_its_head_file_is_refused_until_recovered() {
        let (root, dir, file, newest) = backup_and_later_export().await;
        let before = status(&dir).await.spent;
        let overwrite_error =
            restore(&file, dir.path(), None, &newest).await.unwrap_err().to_string();
        assert!(overwrite_error.contains("nothing was changed"), "{overwrite_error}");
        let (without_export, with_export) =
            (root.path().join("without-export"), root.path().join("with-export"));
        without_database(&dir, &without_export);
        restore(&file, &without_export, None, &LaterCharges::default()).await.unwrap();
        let refused = DataDir::open(&without_export).unwrap().storage().await.unwrap_err();
        let refused = format!("{refused:#}");
        assert!(refused.contains("newer charges are missing"), "{refused}");
        without_database(&dir, &with_export);
        restore(&file, &with_export, None, &newest).await.unwrap();
        assert_eq!(status(&DataDir::open(&with_export).unwrap()).await.spent, before);
    }

    #[tokio::test]
    async fn latest_database_stays_usable_after_an_unreconciled_restore() {
        let (root, dir, file, _) = backup_and_later_export().await;
        let (holding_dir, old_export) = (root.path().join("aside"), root.path().join("old.jsonl"));
        let move_state = |from: &Path, to: &Path| {
            std::fs::create_dir_all(to).unwrap();
            for file in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
                if file.file_name().to_str().unwrap().starts_with(storage::FILE) {
                    std::fs::rename(file.path(), to.join(file.file_name())).unwrap();
                }
            }
        };
        let storage = dir.storage().await.unwrap();
        std::fs::write(&old_export, storage.ledger_lines().await.unwrap()[..2].join("\n")).unwrap();
        storage.close().await;
        for export in [None, Some(old_export)] {
            move_state(dir.path(), &holding_dir);
            let is_refused = export.is_some();
            let later_charges = LaterCharges { book: export, write_off: false };
            let restored = restore(&file, dir.path(), None, &later_charges).await;
            assert_eq!(restored.is_err(), is_refused);
            let file_exists =
                |suffix: &str| dir.path().join(format!("{}{suffix}", storage::FILE)).exists();
            assert_eq!(["", "-wal", "-shm"].map(file_exists), [true, false, false]);
            assert!(dir.storage().await.is_err());
            move_state(dir.path(), &root.path().join("restored"));
            move_state(&holding_dir, dir.path());
            let storage = dir.storage().await.unwrap();
            storage.check_audit().await.unwrap();
            storage.close().await;
        }
    }

    #[tokio::test]
    async fn backup_omits_job_keys() {
        let (root, dir) = enrolled_data_dir();
        let storage = dir.storage().await.unwrap();
        let (job, secret) = ("j".to_owned(), b"an epoch's secret key".to_vec());
        let accepted =
            StateChange::Accepted { entry: None, job: job.clone(), manifest: "{}".into() };
        storage.persist(&accepted).await.unwrap();
        let epoch_secret = crate::engine::Secret(secret.clone().into());
        storage.persist(&StateChange::Epoch { job, secret: epoch_secret }).await.unwrap();
        let file = root.path().join("b.tar");
        create(&dir, &file, true).await.unwrap();
        let bytes = std::fs::read(&file).unwrap();
        assert!(!bytes.windows(secret.len()).any(|window| window == secret));
        assert!(
            bytes.windows(5).any(|window| window == b"audit"),
            "the backup contains the rest of the database"
        );
    }
}
