//! Brings the budget ledger of a restored database and its decisions up to date, continues or ends its jobs in progress,
//! and audits the restore.

use std::path::{Path, PathBuf};

use anyhow::{Context, ensure};
use tributary_ledger::Entry;

use crate::budget_ledger::BudgetLedger;
use crate::clock::timestamp;
use crate::commands::budget::{copy, ledger, recover};
use crate::commands::support::context;
use crate::data_dir::DataDir;
use crate::state::halt;
use crate::state::ledger_copy::{CopiedDecisions, CopiedLedger, DECISIONS, LedgerCopy};
use crate::state::ledger_head::LedgerHeadError;
use crate::state::storage::{Storage, StorageError};

/// The source of the ledger entries that were written after the backup.
pub(super) enum LaterEntries {
    /// The ledger's copy, with its verified content.
    Copy(Box<LedgerCopy>, CopiedLedger),
    /// A file that `budget export` wrote.
    Export(PathBuf),
    /// There is none, so every budget counts as spent if entries may be missing.
    WriteOff,
    /// The operator has named none. The head file shows whether entries are missing.
    Unknown,
}

/// Brings the budget ledger up to date and settles the jobs in progress. Returns `Some(error)` if the ledger lacks entries
/// and their source is unknown. `has_head` states whether the head file exists; without that file, missing entries
/// cannot be detected.
pub(super) async fn reconcile(
    dir: &DataDir,
    has_head: bool,
    later: &LaterEntries,
    was_interrupted: bool,
) -> anyhow::Result<Option<StorageError>> {
    // The copy is not written during a restore, so that a repeated restore finds it unchanged.
    let storage = dir.open_or_create_database().await?;
    let reconciled = async {
        let decisions = find_decisions(dir, &storage, later).await?;
        let missing_entries = reconcile_ledger(dir, &storage, has_head, later).await?;
        if missing_entries.is_none() {
            context::continue_audit_log(&storage).await?;
            match &decisions {
                Some(copied) => storage.adopt_decisions(copied).await?,
                None => println!(
                    "ATTENTION: no copy of this node's decisions was found. Before you start the node, repeat every \
                     withdrawal, denial, revocation, removal of a key, and change of a card or the policy since the backup"
                ),
            }
            if was_interrupted {
                context::audit_command(&storage, "backup restore", "interrupted, and begun again")
                    .await?;
            }
            context::audit_command(&storage, "backup restore", "put back").await?;
        }
        Ok(missing_entries)
    };
    let reconciled = reconciled.await;
    // Close the database, because SQLite would otherwise apply this database's write-ahead log to a database that
    // replaces it.
    storage.close().await;
    remove_empty_wal(&dir.database());
    reconciled
}

/// Removes an empty write-ahead log. Two SQLite connections that close simultaneously each leave the log for the other
/// to delete. The log holds no data, and no other process has the database open.
pub(super) fn remove_empty_wal(database: &Path) {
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

/// Returns the latest decisions in the copy that is being restored and in the one that the settings name.
async fn find_decisions(
    dir: &DataDir,
    storage: &Storage,
    later: &LaterEntries,
) -> anyhow::Result<Option<CopiedDecisions>> {
    let mut found = Vec::new();
    if let Some(configured) = dir.ledger_copy()? {
        found.extend(storage.copied_decisions(&configured).await.ok().flatten());
    }
    // Another node's copy is refused with its ledger.
    if let LaterEntries::Copy(copy, copied) = later
        && copied.header.key == dir.identity()?.verifying_key()
    {
        match storage.copied_decisions(copy).await {
            Err(StorageError::Copy(error)) => anyhow::bail!(
                "{error}. Put an intact {DECISIONS} there, or delete that file and repeat the decisions since the backup"
            ),
            copied => found.extend(copied?),
        }
    }
    Ok(found.into_iter().max_by_key(|copied| copied.written))
}

async fn reconcile_ledger(
    dir: &DataDir,
    storage: &Storage,
    has_head: bool,
    later: &LaterEntries,
) -> anyhow::Result<Option<StorageError>> {
    if let LaterEntries::Copy(copy, copied) = later {
        catch_up_from_copy(dir, storage, copy, copied).await?;
        return Ok(None);
    }
    if !has_head {
        recover::end_jobs(dir, storage, None, |_| true).await?;
        match later {
            LaterEntries::Export(file) => catch_up_from_export(dir, storage, file).await?,
            _ => write_off_budgets(dir, storage).await?,
        }
        return Ok(None);
    }
    match storage.check_ledger_head().await {
        Ok(()) => {
            let mut ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
            recover::continue_jobs(dir, storage, &mut ledger).await?;
        }
        Err(error @ StorageError::LedgerHead(LedgerHeadError::Behind { .. })) => match later {
            LaterEntries::Export(file) => recover::recover_from(dir, storage, file).await?,
            LaterEntries::WriteOff => recover::write_off(dir, storage).await?,
            // The operator may yet locate an up-to-date copy of the database, so write nothing that would conflict with
            // it.
            _ => return Ok(Some(error)),
        },
        Err(error) => return Err(error.into()),
    }
    Ok(None)
}

/// Imports the entries of the ledger's copy, and makes the node continue that copy.
async fn catch_up_from_copy(
    dir: &DataDir,
    storage: &Storage,
    copy: &LedgerCopy,
    copied: &CopiedLedger,
) -> anyhow::Result<()> {
    recover::recover_from_copy(dir, storage, copy, copied).await?;
    let former = dir.ledger_copy()?;
    copy::save_settings(dir, Some(copy.settings()))?;
    if let Some(former) = former
        && !copy::is_same_place(former.settings(), copy.settings())
    {
        copy::close_at_head(dir, &former).await?;
    }
    if let Some(last) = ledger::parse_entries(&copied.lines)?.last() {
        println!(
            "the copy of the budget ledger ends with entry {}, dated {}. If this node answered anything after that, the \
             copy is outdated: do not start the node, and restore from the newest copy",
            last.sequence + 1,
            last.at
        );
    }
    Ok(())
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
        recover::recover_from_lines(dir, storage, (file, &exported)).await?;
    } else {
        let mut ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
        storage.append_all(&recover::forfeit_open_jobs(dir, &mut ledger)?).await?;
        storage.ledger_head().set(ledger.head())?;
    }
    println!("{end_warning}");
    Ok(())
}

/// Returns a warning about where an export ends. Without a head file, only the operator can tell whether the export
/// covers the node's last job.
pub(super) fn export_end_warning(export: &[String]) -> anyhow::Result<String> {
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
