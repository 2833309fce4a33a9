//! The `tributary node budget recover` command, which repairs a budget ledger that lacks entries. `backup restore` uses
//! the same operations.
//!
//! The ledger's *head* is its length and last hash, and the *head file* stores it outside the database. A node is
//! *halted* when the aggregator has seen a different or longer ledger from the same agency.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use tributary_daemon::data_dir::restore_marker::{is_database_lost, set_database_aside};
use tributary_files::with_suffix;
use tributary_job::Manifest;
use tributary_ledger::Entry;

use super::ledger::{check_lines, head_text, parse_entries, read_lines, resolve_halt};
use crate::budget_ledger::{BudgetEntry, BudgetLedger};
use crate::clock::timestamp;
use crate::commands::support::context;
use crate::data_dir::DataDir;
use crate::engine::{StateChange, StoredJob, survives_restore};
use crate::state::halt;
use crate::state::ledger_copy::{CopiedLedger, CopyProblem, LedgerCopy};
use crate::state::ledger_head::contains;
use crate::state::storage::{DurableStore as _, Storage};

/// The repair method.
#[derive(Debug, clap::Args)]
// The group needs its own name, because the command's arguments already form a clap group named `Recover`.
#[group(id = "how", required = true, multiple = false)]
pub struct Recover {
    /// Restore the missing entries from this file, which must be the newest output of `budget export`.
    #[arg(long, value_name = "BOOK.jsonl")]
    export: Option<PathBuf>,
    /// Restore the missing entries from the ledger's copy that node.toml names.
    #[arg(long)]
    ledger_copy: bool,
    /// Treat every budget as spent, because the missing entries are permanently lost.
    #[arg(long)]
    write_off: bool,
    /// Confirm that the ledger is up to date and has this head. Use this if the head file (`book.head`) is lost, after
    /// comparing the ledger's head with one that you stored elsewhere. Also use it if the node refuses to connect
    /// because the aggregator has seen another ledger of this agency, but this node's ledger already records all
    /// spending.
    #[arg(long, value_name = "LENGTH:HASH")]
    accept_head: Option<String>,
}

impl Recover {
    pub(super) async fn run(&self, dir: &DataDir) -> anyhow::Result<()> {
        // A write-off of an empty ledger would charge nothing, so it needs the database.
        let is_new =
            is_database_lost(&dir.database()) && (self.export.is_some() || self.ledger_copy);
        if is_new {
            set_database_aside(&dir.database())?;
            dir.open_or_create_database().await?.close().await;
        }
        let storage = dir.storage_unchecked().await?;
        let outcome = match self.repair(dir, &storage).await {
            Ok(outcome) => outcome,
            Err(error) => {
                storage.close().await;
                if is_new {
                    remove_database(dir);
                }
                return Err(error);
            }
        };
        context::continue_audit_log(&storage).await?;
        context::audit_command(&storage, "budget recover", outcome).await
    }

    /// Repairs the ledger, and returns the outcome for the audit log.
    async fn repair(&self, dir: &DataDir, storage: &Storage) -> anyhow::Result<&'static str> {
        if let Some(file) = &self.export {
            recover_from(dir, storage, file).await?;
            Ok("entries were restored from an export")
        } else if self.ledger_copy {
            let copy = storage.copy().context("node.toml names no copy of the budget ledger")?;
            recover_from_copy(dir, storage, copy, &copy.read_all().await?).await?;
            Ok("entries were restored from the copy")
        } else if let Some(head) = &self.accept_head {
            accept_head(storage, head).await?;
            // This fixed audit log wording means that the operator confirmed that the budget ledger is up to date.
            Ok("the book was said to be the newest")
        } else {
            write_off(dir, storage).await?;
            Ok("every budget counts as spent")
        }
    }
}

/// Deletes a database that the running command has created, and that must not be mistaken for the node's state.
pub(crate) fn remove_database(dir: &DataDir) {
    for suffix in ["", "-wal", "-shm"] {
        let _ = std::fs::remove_file(with_suffix(&dir.database(), suffix));
    }
}

/// Restores the ledger's missing entries from an export.
pub(crate) async fn recover_from(
    dir: &DataDir,
    storage: &Storage,
    path: &Path,
) -> anyhow::Result<()> {
    let lines = read_lines(path)?;
    ensure!(!lines.is_empty(), "{} is empty", path.display());
    recover_from_lines(dir, storage, (path, &lines)).await
}

/// As [`recover_from`], for an export that has been read already. Standard input can be read only once.
pub(crate) async fn recover_from_lines(
    dir: &DataDir,
    storage: &Storage,
    (path, lines): (&Path, &[String]),
) -> anyhow::Result<()> {
    parse_entries(lines)?;
    check_lines(lines, &dir.identity()?.verifying_key())?;
    // If the head file exists, `extend` shows that the export is complete.
    let is_complete = storage.ledger_head().read()?.is_some();
    extend(dir, storage, lines, &path.display().to_string(), is_complete).await
}

/// Restores the ledger's missing entries from its copy, which `copied` holds in full.
pub(crate) async fn recover_from_copy(
    dir: &DataDir,
    storage: &Storage,
    copy: &LedgerCopy,
    CopiedLedger { header, lines }: &CopiedLedger,
) -> anyhow::Result<()> {
    if header.key != dir.identity()?.verifying_key() {
        bail!(copy.error(CopyProblem::Foreign(header.key.fingerprint())));
    }
    ensure!(!header.is_closed, copy.error(CopyProblem::Closed));
    let source = format!("the copy in {}", copy.settings().location);
    ensure!(
        lines.len() >= storage.ledger_lines().await?.len(),
        "{source} is older than this database, so it cannot show what was spent since: name the newest copy, or restore \
         an earlier backup if this one was made while the node was waiting for its copy; nothing was changed"
    );
    extend(dir, storage, lines, &source, true).await
}

/// Appends the entries that `source` has beyond the end of the ledger, and settles the jobs in progress. If the source is
/// known to have every charge, training jobs continue; otherwise every job ends, and its whole reservation is charged.
async fn extend(
    dir: &DataDir,
    storage: &Storage,
    source_lines: &[String],
    source: &str,
    is_complete: bool,
) -> anyhow::Result<()> {
    let (lines, entries) = (storage.ledger_lines().await?, parse_entries(source_lines)?);
    if !source_lines.starts_with(&lines) {
        let shared = lines.iter().zip(source_lines).take_while(|(own, other)| own == other).count();
        let own_entries = parse_entries(&lines)?;
        let is_forfeit = |entry: &Entry| {
            matches!(BudgetEntry::from_body(&entry.body), Ok(BudgetEntry::Forfeited { .. }))
        };
        // Absorbing would add a job's later charges to its forfeited reservation.
        let remedy = if shared < source_lines.len()
            && own_entries.iter().skip(shared).all(is_forfeit)
        {
            "An earlier restore used an older export. Restore the backup again, into an empty directory and with this source"
        } else {
            "If it is another ledger of this agency, add its charges with `tributary node budget absorb`"
        };
        bail!("{source} does not extend this budget ledger; nothing was changed. {remedy}");
    }
    if let Some(newest) = storage.ledger_head().read()?.filter(|head| !contains(&entries, head)) {
        bail!(
            "{source} ends at entry {}, and the budget ledger once had {} entries: a newer export is needed; nothing was \
             changed",
            entries.len(),
            newest.length
        );
    }
    let is_new_database = storage.audit_lines().await?.is_empty() && lines.is_empty();
    let mut ledger = BudgetLedger::replay(&entries)?;
    let missing = entries.get(lines.len()..).unwrap_or_default();
    // One transaction holds both, because the head file that it writes makes a later recovery trust the same source.
    let forfeited = if is_complete { Vec::new() } else { forfeit_open_jobs(dir, &mut ledger)? };
    // The keys go first, because the node can start as soon as the entries are written.
    storage.erase_job_keys().await?;
    storage.append_all(&[missing, &forfeited].concat()).await?;
    if is_complete {
        continue_jobs(dir, storage, &mut ledger).await?;
        // Appending writes the head file, but a source that ends where the database does has nothing to append.
        if !entries.is_empty() && storage.ledger_head().read()?.is_none() {
            storage.ledger_head().set(ledger.head())?;
        }
    } else {
        end_jobs(dir, storage, Some(&mut ledger), |_| true).await?;
    }
    storage.check_ledger_head().await?;
    println!(
        "{} entries were restored; the budget ledger has {}",
        missing.len(),
        ledger.head().length
    );
    if is_new_database {
        // A new database lacks the salt with which the node recognises the head that the aggregator has stored. Only
        // the lengths can be compared, and a longer ledger still halts the node.
        halt::resolve_up_to(storage, None, Some(entries.len() as u64)).await?;
    } else {
        resolve_halt(storage, source, &entries).await?;
    }
    let budgets = ledger.accounts().keys().filter(|name| ledger.account(name).is_some());
    for name in budgets.chain(ledger.shared().keys()) {
        if !storage.datasets().await?.iter().any(|row| row.name == *name) {
            println!(
                "{name} is in the budget ledger but not registered here: add it again, with the same budget settings"
            );
        }
    }
    Ok(())
}

/// Returns the entries that charge each open job its whole reservation, since it may have spent more than `ledger` shows.
pub(crate) fn forfeit_open_jobs(
    dir: &DataDir,
    ledger: &mut BudgetLedger,
) -> anyhow::Result<Vec<Entry>> {
    for job in ledger.open_jobs().into_keys() {
        println!(
            "job {job}: all the budget that it reserved counts as spent, since its actual spending is unknown"
        );
    }
    Ok(ledger.forfeit_open_jobs(&timestamp(), &dir.identity()?)?)
}

/// Writes off the lost entries by treating every budget as spent.
pub(crate) async fn write_off(dir: &DataDir, storage: &Storage) -> anyhow::Result<()> {
    let mut ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    let local_head = ledger.head().clone();
    let (copied_head, has_longer_copy) = match storage.copy() {
        Some(copy) => (
            copy.read_newest().await.ok().map(|copied| copied.header),
            copy.has_segment_beyond(local_head.length).await.unwrap_or(false),
        ),
        None => (None, false),
    };
    // Without a header, only the copy's other files show that it was longer.
    let has_longer_copy = has_longer_copy && copied_head.is_none();
    let key = dir.identity()?.verifying_key();
    let copied_head = copied_head.filter(|header| header.key == key).map(|header| header.head);
    let own_entries = storage.ledger_entries().await?;
    let lost_head =
        storage.ledger_head().read()?.filter(|lost_head| lost_head.length > local_head.length);
    let lost_head = lost_head.or(copied_head.filter(|head| !contains(&own_entries, head)));
    let Some(lost_head) =
        lost_head.or((has_longer_copy || is_halted(storage).await?).then_some(local_head))
    else {
        bail!(
            "the budget ledger is not behind its head file, and the aggregator has seen no other ledger of this \
             agency: there is nothing to write off"
        );
    };
    let entry = ledger.write_off(&lost_head, &timestamp(), &dir.identity()?)?;
    storage.append_all(&[entry]).await?;
    end_jobs(dir, storage, Some(&mut ledger), |_| true).await?;
    halt::resolve(storage, None).await?;
    println!(
        "any lost entries up to {} are written off; every budget in this ledger counts as spent. Data about other \
         people can be registered as new datasets",
        head_text(&lost_head)
    );
    Ok(())
}

/// Returns whether the node refuses to connect because the aggregator has seen a different or longer ledger of this
/// agency.
async fn is_halted(storage: &Storage) -> anyhow::Result<bool> {
    Ok(storage.halt().await?.is_some_and(|halt| halt.why.is_some()))
}

/// Accepts the ledger as up to date even though its head file is lost or the aggregator reports a longer ledger.
pub(crate) async fn accept_head(storage: &Storage, head: &str) -> anyhow::Result<()> {
    let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    let (is_head_file_missing, halted) =
        (storage.ledger_head().read()?.is_none(), is_halted(storage).await?);
    ensure!(
        is_head_file_missing || halted,
        "{} exists: a head can be accepted only if this file is missing, or the aggregator has seen a different or \
         longer ledger",
        storage.ledger_head().path().display()
    );
    let actual_head = head_text(ledger.head());
    ensure!(actual_head == head, "the budget ledger's head is {actual_head}; nothing was changed");
    if is_head_file_missing {
        storage.ledger_head().set(ledger.head())?;
        println!("{} was recreated", storage.ledger_head().path().display());
    } else {
        // Dismissing the aggregator's report does not waive the check of the head file.
        storage.check_ledger_head().await?;
    }
    if halted {
        halt::resolve_up_to(storage, None, Some(ledger.head().length)).await?;
        println!("you confirmed that this budget ledger is complete: the node may connect again");
    }
    Ok(())
}

/// Lets the training jobs continue that are open in `ledger`, which must have every charge. The other jobs end, and
/// their unused reservations are freed.
pub(crate) async fn continue_jobs(
    dir: &DataDir,
    storage: &Storage,
    ledger: &mut BudgetLedger,
) -> anyhow::Result<()> {
    let open = ledger.open_jobs().into_iter();
    let open: Vec<_> = open.map(|(job, reservation)| (job.clone(), reservation.clone())).collect();
    let must_end = |job: &StoredJob| {
        let hash = hex::encode(job.hash());
        open.iter().all(|(other, _)| *other != hash)
            || !Manifest::from_canonical(&job.manifest).is_ok_and(|job| survives_restore(&job.spec))
    };
    end_jobs(dir, storage, Some(&mut *ledger), must_end).await?;
    for (job, reservation) in &open {
        let reserved = reservation.remaining_releases().unwrap_or_default().into_keys();
        let mut kinds = reserved.chain(reservation.attempts.values().map(|attempt| attempt.kind));
        if kinds.any(|kind| kind.is_query()) {
            let entry = ledger.close(job, &timestamp(), &dir.identity()?)?;
            storage.append_all(entry.as_slice()).await?;
        } else if storage.accepted_job(job).await?.is_none() {
            println!(
                "job {job} is newer than the backup, and keeps its reservation. Repeat the registrations and key pins \
                 that it needs before you start the node. It continues once it is approved again"
            );
        } else if !ledger.is_closed(job) {
            println!("job {job} continues with new keys when the node starts");
        }
    }
    Ok(())
}

/// Ends the selected jobs in progress, which belong to a node state that was lost. With a `ledger`, their unused
/// reservations are freed.
pub(crate) async fn end_jobs(
    dir: &DataDir,
    storage: &Storage,
    mut ledger: Option<&mut BudgetLedger>,
    is_selected: impl Fn(&StoredJob) -> bool,
) -> anyhow::Result<()> {
    for job in storage.open_jobs().await?.into_iter().filter(is_selected) {
        let job_hash = hex::encode(job.hash());
        let entry = match &mut ledger {
            Some(ledger) => ledger.close(&job_hash, &timestamp(), &dir.identity()?)?,
            None => None,
        };
        let outcome = "ended because an older node state was restored".to_owned();
        println!("the job in progress was ended here: {job_hash}");
        storage
            .persist(&StateChange::Ended {
                entry,
                job: job_hash,
                outcome,
                keeps_tensors: job.keeps_tensors(),
            })
            .await?;
    }
    Ok(())
}
