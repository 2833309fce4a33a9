//! The `tributary node budget` operations that show, export, verify and extend the privacy budget ledger.
//!
//! The ledger's *head* is its length and last hash. The *head file* stores the head outside the database, so that a
//! rollback is detected. Most operations open the database without comparing it with the head file, so that an outdated
//! ledger can be inspected. A node is *halted*, and refuses to connect, when the aggregator has seen a different or
//! longer ledger from the same agency.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, bail, ensure};
use tributary_ledger::{Entry, Head};
use tributary_messages::warning;
use tributary_process::streams;
use tributary_secagg::VerifyingKey;

use crate::budget_ledger::{BudgetLedger, BudgetStatus, budget_of};
use crate::clock::timestamp;
use crate::commands::support::io::print_json;
use crate::data_dir::DataDir;
use crate::state::halt;
use crate::state::ledger_copy::CopyProblem;
use crate::state::ledger_head::{LedgerHeadError, contains};
use crate::state::storage::{Storage, StorageError};

/// What the epsilon of a budget means after its unit has changed from the record to the person.
pub(crate) const SPENT_PER_RECORD: &str = "What earlier jobs spent stays spent. Those jobs protected single records, so \
    the epsilon per person covers only the later jobs";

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
    if ledger.reported_accounts().any(|(_, account)| account.status().spent > 0.0) {
        println!(
            "a job's own epsilon can be higher, because it counts unused retries, or lower, because the ledger's also \
             holds for jobs that were chosen after seeing earlier results; both are upper bounds"
        );
    }
    println!(
        "budget ledger: {} entries, head {head}; keep a note of the head off this machine",
        ledger.head().length
    );
    Ok(())
}

/// Returns the status by dataset and by `DATASET/PERIOD`. Information about the ledger as a whole is under the key `_book`, which is not a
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
    for (name, account) in ledger.reported_accounts() {
        let status = account.status();
        println!("{name}: {}", status.describe_shares());
        // `budget tighten` and `budget absorb` can leave more spent than the limit allows.
        let relation = if status.spent > status.limit + 1e-4 { "above" } else { "within" };
        println!(
            "{name}: the guarantee so far is epsilon {:.3}, {relation} the limit of {} (delta {:e}, unit: one {}, \
             add/remove adjacency; {} open jobs)",
            status.spent,
            status.limit,
            status.delta,
            status.unit,
            account.open.len()
        );
        println!("{name}: the whole budget pays for {}", account.limit.describe_capacity());
        account_notes(ledger, name).iter().for_each(|line| println!("{line}"));
    }
}

/// Returns additional notes about an account (a privacy budget), one per line.
pub(crate) fn account_notes(ledger: &BudgetLedger, name: &str) -> Vec<String> {
    let Some(account) = ledger.accounts().get(name) else { return Vec::new() };
    let (status, mut lines) = (account.status(), Vec::new());
    if !ledger.periods(name).is_empty() {
        lines.push(format!("{name}: these figures cover only the jobs that read rows of any date; see its periods for what is left"));
    }
    // Mention the delta that is set aside for failures only if more than a tenth of it is used.
    if status.delta_share > 0.1 {
        lines.push(format!(
            "{name}: {:.0} % of the delta that is reserved for failures of masking, the noise sampler and \
             cryptography is used up; a lower epsilon limit makes each job use less of this delta (`budget tighten`)",
            status.delta_share * 100.0
        ));
    }
    let sharing = ledger.shared().iter().filter(|(_, account)| *account == budget_of(name));
    lines.extend(sharing.map(|(other, _)| format!("{other}: shares the budget of {name}")));
    if status.unprotected {
        lines.push(format!("{name}: no epsilon bound: exact sums were released (mode none)"));
    }
    if status.spent_per_record {
        lines.push(format!("{name}: {SPENT_PER_RECORD}"));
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
    resolve_halt(&storage, &file.display().to_string(), &other_entries).await
}

/// Lets a halted node connect again, if the absorbed ledger is the one that caused the halt.
pub(super) async fn resolve_halt(
    storage: &Storage,
    source: &str,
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
         {source} (with {} entries) is older or is a different ledger. Export the ledger again from the newest copy of the node",
        halt.entries.unwrap_or_default(),
        other_entries.len()
    );
    Ok(())
}

/// Prints the budget ledger or its copy as JSON lines, or writes them to `out`. An outdated ledger is still printed, for
/// inspection, but the command then fails.
pub(crate) async fn export(dir: &DataDir, out: Option<&Path>, of_copy: bool) -> anyhow::Result<()> {
    let out = out.filter(|file| !streams::is_stream(file));
    let (lines, checked) = if of_copy {
        let copy = dir.ledger_copy()?.context("node.toml names no copy of the budget ledger")?;
        let copied = copy.read_all().await?;
        let foreign = CopyProblem::Foreign(copied.header.key.fingerprint());
        ensure!(copied.header.key == dir.identity()?.verifying_key(), copy.error(foreign));
        if copied.header.is_closed {
            warning!("ledger_copy", "{}", copy.error(CopyProblem::Closed)).emit();
        }
        (copied.lines, Ok(()))
    } else {
        let storage = dir.storage_unchecked().await?;
        let checked = match storage.check_ledger_head().await {
            // Without a head file nothing shows that entries are missing, and its recovery needs an export.
            Err(error @ StorageError::LedgerHead(LedgerHeadError::Missing { .. })) => {
                warning!("ledger_copy", "{error}").emit();
                Ok(())
            }
            checked => checked,
        };
        (storage.ledger_lines().await?, checked)
    };
    let text: String = lines.iter().map(|line| format!("{line}\n")).collect();
    match out {
        Some(file) if checked.is_ok() => tributary_files::save(file, text.as_bytes(), true)?,
        Some(_) => {}
        None => print!("{text}"),
    }
    checked.context("the budget ledger is not known to be complete")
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

async fn warn_if_outdated(storage: &Storage) {
    if let Err(error) = storage.check_ledger_head().await {
        warning!("ledger_copy", "{error}").emit();
    }
}

/// Verifies the hash chain and signatures of a ledger's JSON lines, and returns its head.
pub(super) fn check_lines(lines: &[String], key: &VerifyingKey) -> anyhow::Result<Head> {
    Ok(tributary_ledger::verify_lines(lines.join("\n").as_bytes(), &key.0, |_| {})?)
}

pub(crate) fn read_lines(path: &Path) -> anyhow::Result<Vec<String>> {
    Ok(streams::read_input(path, "ledger export")?.lines().map(str::to_owned).collect())
}

pub(crate) fn parse_entries(lines: &[String]) -> anyhow::Result<Vec<Entry>> {
    let entry = |(i, line): (usize, &String)| {
        serde_json::from_str(line)
            .with_context(|| format!("line {} is not a budget ledger entry", i + 1))
    };
    lines.iter().enumerate().map(entry).collect()
}

pub(super) fn head_text(head: &Head) -> String {
    format!("{}:{}", head.length, head.hash)
}

#[cfg(test)]
mod tests;
