//! The `agency-node budget` operations that show, verify and repair the privacy budget ledger.
//!
//! The ledger's *head* is its length and last hash. The *head file* stores the head outside the database, so that a
//! rollback is detected. Most operations open the database without comparing it with the head file, so that an outdated
//! ledger can be inspected. A node is *halted*, and refuses to connect, when the aggregator has seen a different or
//! longer ledger from the same agency.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use tributary_ledger::{Entry, Head};
use tributary_secagg::VerifyingKey;

use crate::budget_ledger::{BudgetLedger, BudgetStatus};
use crate::commands::support::io::{print_json, read_text};
use crate::data_dir::DataDir;
use crate::engine::StateChange;
use crate::session::timestamp;
use crate::state::halt;
use crate::state::ledger_head::contains;
use crate::state::storage::{DurableStore as _, Storage};

/// Why jobs end when the ledger is repaired: the cause that is stored with each job, and the explanation that is
/// printed.
const ROLLBACK_END_REASONS: (&str, &str) = (
    "an older node state was restored",
    "its keys belong to the node state that was lost in the rollback",
);

/// Prints each dataset's spent, reserved and remaining budget, and the ledger's head.
pub(crate) async fn show(dir: &DataDir, json: bool) -> anyhow::Result<()> {
    let storage = dir.storage_unchecked().await?;
    warn_if_outdated(&storage).await;
    let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    let head = head_text(ledger.head());
    if json {
        return print_json(&as_json(&ledger, &head)?);
    }
    print_accounts(&ledger);
    println!(
        "budget ledger: {} entries, head {head}; keep a note of the head off this machine",
        ledger.head().length
    );
    Ok(())
}

/// Returns the status by dataset. Information about the ledger as a whole is under the key `_book`, which is not a
/// valid dataset name.
fn as_json(ledger: &BudgetLedger, head: &str) -> anyhow::Result<serde_json::Value> {
    let shared = ledger.shared().keys();
    let statuses: BTreeMap<&String, BudgetStatus> = ledger
        .accounts()
        .keys()
        .chain(shared)
        .filter_map(|name| Some((name, ledger.status(name)?)))
        .collect();
    let mut statuses = serde_json::to_value(statuses)?;
    if let Some(map) = statuses.as_object_mut() {
        for (name, status) in map.iter_mut() {
            status["account"] = ledger.account_name(name).unwrap_or(name).into();
        }
        let ledger_info = serde_json::json!({ "entries": ledger.head().length, "head": head });
        map.insert("_book".to_owned(), ledger_info);
    }
    Ok(statuses)
}

pub(crate) fn print_accounts(ledger: &BudgetLedger) {
    for (name, account) in ledger.accounts() {
        let status = account.status();
        println!(
            "{name}: epsilon {:.3} spent, {:.3} with reservations, of {} (delta {:e}, unit: one \
             {}, add/remove adjacency; {} open jobs)",
            status.spent,
            status.committed,
            status.limit,
            status.delta,
            status.unit,
            account.open.len()
        );
        account_notes(ledger, name).iter().for_each(|line| println!("{line}"));
    }
}

/// Returns additional notes about an account (a privacy budget), one per line.
pub(crate) fn account_notes(ledger: &BudgetLedger, name: &str) -> Vec<String> {
    let Some(status) = ledger.status(name) else { return Vec::new() };
    let mut lines = Vec::new();
    if status.share > 0.0 {
        lines.push(format!(
            "{name}: {:.0} % of its privacy budget is spent or reserved; this is not a percentage of epsilon, because \
             each further release adds less epsilon",
            (status.share * 100.0).max(1.0)
        ));
    }
    // Mention the delta that is set aside for failures only if more than a tenth of it is used.
    if status.delta_share > 0.1 {
        lines.push(format!(
            "{name}: {:.0} % of the delta that is reserved for failures of masking, the noise sampler and \
             cryptography is used up; a lower epsilon limit makes each job use less of this delta (`budget tighten`)",
            status.delta_share * 100.0
        ));
    }
    let sharing = ledger.shared().iter().filter(|(_, account)| *account == name);
    lines.extend(sharing.map(|(other, _)| format!("{other}: shares the budget of {name}")));
    if status.unprotected {
        lines.push(format!("{name}: no epsilon bound: exact sums were released (mode none)"));
    }
    if status.written_off {
        let lost = "entries of the budget ledger were lost; all of the budget counts as spent";
        lines.push(format!("{name}: {lost}"));
    }
    lines
}

/// Lowers the epsilon limit of a dataset's privacy budget.
pub(crate) async fn tighten(dir: &DataDir, dataset: &str, epsilon: f64) -> anyhow::Result<()> {
    let storage = dir.storage().await?;
    let mut ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    let entry = ledger.tighten(dataset, epsilon, &timestamp(), &dir.identity()?)?;
    storage.append_all(&[entry]).await?;
    print_accounts(&ledger);
    Ok(())
}

/// Adds the spending of another budget ledger of this agency.
pub(crate) async fn absorb(dir: &DataDir, file: &Path, key: Option<&str>) -> anyhow::Result<()> {
    let storage = dir.storage().await?;
    let (local_entries, lines) = (storage.ledger_entries().await?, read_lines(file)?);
    let identity = dir.identity()?;
    let key = key.map(VerifyingKey::from_hex).transpose()?;
    check_lines(&lines, &key.unwrap_or_else(|| identity.verifying_key())).with_context(|| {
        format!(
            "{} is not a budget ledger signed by the expected key (by default, this node's); give the ledger's \
             signing key with --key",
            file.display()
        )
    })?;
    let (mut ledger, other_entries) =
        (BudgetLedger::replay(&local_entries)?, parse_entries(&lines)?);
    let entries = ledger.absorb(&local_entries, &other_entries, &timestamp(), &identity)?;
    storage.append_all(&entries).await?;
    match entries.len() {
        0 => println!("all charges of that ledger are already counted here"),
        _ => print_accounts(&ledger),
    }
    resolve_halt(&storage, file, &other_entries).await
}

/// Lets a halted node connect again, if the absorbed ledger is the one that caused the halt.
async fn resolve_halt(
    storage: &Storage,
    file: &Path,
    other_entries: &[Entry],
) -> anyhow::Result<()> {
    let halt = storage.halt().await?.filter(|halt| halt.why.is_some());
    // Record that the other ledger has been absorbed, even if it has not caused a halt yet.
    let is_resolved = halt::resolve(storage, Some(other_entries)).await?;
    let Some(halt) = halt else { return Ok(()) };
    if is_resolved {
        println!("the node may connect again");
        return Ok(());
    }
    println!(
        "ATTENTION: the node still refuses to connect: the aggregator has seen a budget ledger with {} entries, and \
         {} (with {} entries) is older or is a different ledger. Export the ledger again from the newest copy of the node",
        halt.entries.unwrap_or_default(),
        file.display(),
        other_entries.len()
    );
    Ok(())
}

/// Prints the budget ledger as JSON lines.
pub(crate) async fn export(dir: &DataDir) -> anyhow::Result<()> {
    let storage = dir.storage_unchecked().await?;
    warn_if_outdated(&storage).await;
    storage.ledger_lines().await?.iter().for_each(|line| println!("{line}"));
    Ok(())
}

/// Verifies the hash chain, signatures, totals and head file, and then checks that the ledger contains `head` and
/// begins with the entries in `export`, if they are given.
pub(crate) async fn verify(
    dir: &DataDir,
    export: Option<&Path>,
    head: Option<&str>,
) -> anyhow::Result<()> {
    let storage = dir.storage_unchecked().await?;
    let lines = storage.ledger_lines().await?;
    let actual_head = check_lines(&lines, &dir.identity()?.verifying_key())?;
    BudgetLedger::replay(&storage.ledger_entries().await?)?;
    storage.check_ledger_head().await?;
    if let Some(head) = head {
        let saved = Head::parse(head).context("--head: expected LENGTH:HASH")?;
        ensure!(
            contains(&storage.ledger_entries().await?, &saved),
            "the budget ledger does not contain the head {head}"
        );
        println!("the head {head} is part of the budget ledger");
    }
    if let Some(path) = export {
        let saved = read_lines(path)?;
        if lines.len() < saved.len() || lines.iter().zip(&saved).any(|(a, b)| a != b) {
            bail!("{} is not the beginning of this budget ledger", path.display());
        }
        println!("{} holds the first {} entries of the budget ledger", path.display(), saved.len());
    }
    println!(
        "the budget ledger is valid: {} entries, head {}",
        actual_head.length, actual_head.hash
    );
    Ok(())
}

/// Verifies an exported ledger against an agency's signing key, for an auditor without the data directory.
pub(crate) fn audit(path: &Path, key: &str) -> anyhow::Result<()> {
    let lines = read_lines(path)?;
    let head = check_lines(&lines, &VerifyingKey::from_hex(key)?)?;
    let ledger = BudgetLedger::replay(&parse_entries(&lines)?)?;
    print_accounts(&ledger);
    println!("{} is valid: {} entries, head {}", path.display(), head.length, head_text(&head));
    Ok(())
}

/// Restores the ledger's missing entries from an export.
pub(crate) async fn recover_from(dir: &DataDir, path: &Path) -> anyhow::Result<()> {
    let storage = dir.storage_unchecked().await?;
    let (lines, exported_lines) = (storage.ledger_lines().await?, read_lines(path)?);
    let entries = parse_entries(&exported_lines)?;
    check_lines(&exported_lines, &dir.identity()?.verifying_key())?;
    ensure!(
        lines.len() <= exported_lines.len()
            && lines.iter().zip(&exported_lines).all(|(a, b)| a == b),
        "{} does not extend this budget ledger; nothing was changed",
        path.display()
    );
    if let Some(newest) = storage.ledger_head().read()?.filter(|head| !contains(&entries, head)) {
        bail!(
            "{} ends at entry {}, and the budget ledger once had {} entries: a newer export is needed; nothing was \
             changed",
            path.display(),
            entries.len(),
            newest.length
        );
    }
    // If the head file exists, the check above has shown that the export is complete.
    let has_head_file = storage.ledger_head().read()?.is_some();
    let mut ledger = BudgetLedger::replay(&entries)?;
    let missing = entries.get(lines.len()..).unwrap_or_default();
    storage.append_all(missing).await?;
    end_jobs(dir, &storage, Some(&mut ledger), ROLLBACK_END_REASONS).await?;
    if has_head_file {
        // Close the jobs that are open only in the restored ledger entries. The node's database is a copy from before
        // those jobs began, so the database lacks the data to resume them.
        let open = ledger.accounts().values().flat_map(|account| account.open.keys());
        for job in open.cloned().collect::<Vec<String>>() {
            if let Some(entry) = ledger.close(&job, &timestamp(), &dir.identity()?)? {
                storage.append_all(&[entry]).await?;
            }
        }
    }
    storage.check_ledger_head().await?;
    println!(
        "{} entries were restored; the budget ledger has {}",
        missing.len(),
        ledger.head().length
    );
    resolve_halt(&storage, path, &entries).await?;
    for name in ledger.accounts().keys().chain(ledger.shared().keys()) {
        if !storage.datasets().await?.iter().any(|row| row.name == *name) {
            println!(
                "{name} is in the budget ledger but not registered here: add it again, with the same budget settings"
            );
        }
    }
    Ok(())
}

/// Writes off the lost entries by treating every budget as spent.
pub(crate) async fn write_off(dir: &DataDir) -> anyhow::Result<()> {
    let storage = dir.storage_unchecked().await?;
    let mut ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    let local_head = ledger.head().clone();
    let lost_head =
        storage.ledger_head().read()?.filter(|lost_head| lost_head.length > local_head.length);
    let Some(lost_head) = lost_head.or(is_halted(&storage).await?.then_some(local_head)) else {
        bail!(
            "the budget ledger is not behind its head file, and the aggregator has seen no other ledger of this \
             agency: there is nothing to write off"
        );
    };
    let entry = ledger.write_off(&lost_head, &timestamp(), &dir.identity()?)?;
    storage.append_all(&[entry]).await?;
    end_jobs(dir, &storage, Some(&mut ledger), ROLLBACK_END_REASONS).await?;
    halt::resolve(&storage, None).await?;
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
pub(crate) async fn accept_head(dir: &DataDir, head: &str) -> anyhow::Result<()> {
    let storage = dir.storage_unchecked().await?;
    let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    let (is_head_file_missing, halted) =
        (storage.ledger_head().read()?.is_none(), is_halted(&storage).await?);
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
        halt::resolve_up_to(&storage, None, Some(ledger.head().length)).await?;
        println!("you confirmed that this budget ledger is complete: the node may connect again");
    }
    Ok(())
}

/// Ends the jobs in progress, whose keys and rounds belong to a node state that was lost. With a `ledger`, their unused
/// reservations are freed. `cause` is stored with each job, and `why` is printed for the operator.
pub(crate) async fn end_jobs(
    dir: &DataDir,
    storage: &Storage,
    mut ledger: Option<&mut BudgetLedger>,
    (cause, why): (&str, &str),
) -> anyhow::Result<()> {
    for job in storage.open_jobs().await? {
        let job_hash = hex::encode(job.hash());
        let entry = match &mut ledger {
            Some(ledger) => ledger.close(&job_hash, &timestamp(), &dir.identity()?)?,
            None => None,
        };
        let outcome = format!("ended because {cause}");
        storage
            .persist(&StateChange::Ended {
                entry,
                job: job_hash,
                outcome,
                keeps_tensors: job.keeps_tensors(),
            })
            .await?;
        println!("the job in progress was ended here: {why}");
    }
    Ok(())
}

async fn warn_if_outdated(storage: &Storage) {
    if let Err(error) = storage.check_ledger_head().await {
        eprintln!("warning: {error}");
    }
}

/// Verifies the hash chain and signatures of a ledger's JSON lines, and returns its head.
fn check_lines(lines: &[String], key: &VerifyingKey) -> anyhow::Result<Head> {
    Ok(tributary_ledger::verify_lines(lines.join("\n").as_bytes(), &key.0, |_| {})?)
}

pub(crate) fn read_lines(path: &Path) -> anyhow::Result<Vec<String>> {
    Ok(read_text(path)?.lines().map(str::to_owned).collect())
}

fn parse_entries(lines: &[String]) -> anyhow::Result<Vec<Entry>> {
    let entry = |(i, line): (usize, &String)| {
        serde_json::from_str(line)
            .with_context(|| format!("line {} is not a budget ledger entry", i + 1))
    };
    lines.iter().enumerate().map(entry).collect()
}

fn head_text(head: &Head) -> String {
    format!("{}:{}", head.length, head.hash)
}

#[cfg(test)]
mod tests;
