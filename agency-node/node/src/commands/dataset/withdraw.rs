//! The `tributary node dataset withdraw` command, which permanently bars a dataset from jobs and informs the
//! aggregator. It deletes what the node has derived from the records without noise, but not the dataset's own files.

use std::io::{BufRead, IsTerminal as _, Write as _};
use std::path::Path;

use anyhow::{Context, ensure};
use tributary_job::source::withdrawal_digest;
use tributary_wire::DatasetName;
use tributary_wire::limits::MAX_TEXT_CHARS;
use tributary_wire::session::Withdrawal;

use crate::budget_ledger::BudgetLedger;
use crate::commands::model::adaptation::withdrawn_datasets;
use crate::commands::support::context;
use crate::data_dir::DataDir;
use crate::datasets::converted::Conversion;
use crate::prepared::{PreparedStore, delete_leftovers};
use crate::problems::{Stored, delete_baseline};
use crate::state::audit::{self, Event};
use crate::state::storage::{Change, Storage, WithdrawnRow};

/// Permanently withdraws a dataset. `confirmed` skips the prompt.
pub(super) async fn withdraw(
    dir: &DataDir,
    name: &str,
    reason: &str,
    confirmed: bool,
) -> anyhow::Result<()> {
    // Skip the check that the budget ledger is up to date, because a running daemon may be writing the ledger.
    let storage = dir.storage_unchecked().await?;
    context::find_dataset(&storage.datasets().await?, name)?;
    if let Some(row) = storage.withdrawn().await?.get(name) {
        println!("{name} has been withdrawn since {}", row.since());
        return delete_derived_files(dir, &storage, name).await;
    }
    let reason = context::checked_reason(reason, MAX_TEXT_CHARS)?;
    if !confirmed {
        let input = std::io::stdin();
        ensure!(
            input.is_terminal(),
            "a withdrawal cannot be undone, and there is no terminal to confirm it: use --yes"
        );
        confirm(name, &mut input.lock())?;
    }
    let now = context::now(&storage).await?;
    let time = now.time().context("this node cannot determine the current time")?;
    let unix_seconds = u64::try_from(time.unix_timestamp())?;
    let digest = withdrawal_digest(&dir.config()?.agency, name, unix_seconds);
    let signature = dir.identity()?.sign(&digest.0);
    let withdrawal = Withdrawal { dataset: DatasetName::new(name)?, unix_seconds, signature };
    let (dataset, by) = (name.to_owned(), audit::describe_account());
    let event = Event::DatasetWithdrawn { dataset, reason: reason.clone(), by };
    let row = WithdrawnRow { withdrawal, reason };
    storage.record(&now.0, &event, Change::Withdraw(&row)).await?;
    let deleted = delete_derived_files(dir, &storage, name).await;
    print_consequences(&storage, name).await?;
    deleted
}

/// Deletes the prepared records, findings, adaptations and comparisons of a withdrawn dataset.
async fn delete_derived_files(dir: &DataDir, storage: &Storage, name: &str) -> anyhow::Result<()> {
    let remedy = || {
        format!("{name} is withdrawn, but files that come from it remain: run this command again")
    };
    let config = dir.config()?;
    if let Some(store) = PreparedStore::new(dir.path(), &config) {
        store.delete_dataset(name);
    }
    delete_baseline(dir.path(), name);
    let deleted = dir.releases().delete_derived_from(&withdrawn_datasets(storage).await?);
    // One failure must not spare the other files.
    let findings = Stored::delete_findings(dir.path(), name);
    let leftovers = delete_leftovers(storage, &config, &dir.identity()?.verifying_key()).await;
    for job in deleted.with_context(remedy)? {
        println!("the adaptation of the model of job {job:.12} is deleted");
    }
    findings.with_context(remedy)?;
    leftovers.with_context(remedy)
}

/// Asks the user at the terminal to confirm by typing the dataset's name.
fn confirm(name: &str, input: &mut impl BufRead) -> anyhow::Result<()> {
    print!("No job will use {name} again, and this cannot be undone. Type its name to continue: ");
    std::io::stdout().flush()?;
    let mut typed = String::new();
    input.read_line(&mut typed)?;
    ensure!(
        typed.trim() == name,
        "{name} is not withdrawn: the name that you typed does not match"
    );
    Ok(())
}

/// Prints what a withdrawal changes, and what it does not: trained models and the datasets that share the budget.
async fn print_consequences(storage: &Storage, name: &str) -> anyhow::Result<()> {
    println!(
        "{name} is withdrawn: no job uses it again; its budget, history and audit events are kept"
    );
    let jobs = storage.open_jobs().await?;
    let running = jobs.iter().filter(|job| job.dataset().as_deref() == Some(name)).count();
    if running > 0 {
        println!("jobs in progress that end at this node before they spend more budget: {running}");
    }
    println!(
        "The daemon informs the aggregator, which marks the models that were trained on these data. The models keep \
         what they have learnt unless they are retrained without the data"
    );
    println!(
        "This node keeps no adaptation to {name}. Delete any that `model adapt --out` or `model export --merged` has \
         written, and its predictions"
    );
    let (ledger, withdrawn) =
        (BudgetLedger::replay(&storage.ledger_entries().await?)?, storage.withdrawn().await?);
    let mut others = storage.datasets().await?;
    let path = &context::find_dataset(&others, name)?.path;
    if Conversion::find(Path::new(path)).is_some() {
        println!(
            "The converted texts remain in {path}. Unless another dataset reads them, delete them and stop any scheduled conversion"
        );
    }
    others.retain(|row| {
        !withdrawn.contains_key(&row.name)
            && ledger.account_name(&row.name) == ledger.account_name(name)
    });
    if !others.is_empty() {
        let names: Vec<_> = others.iter().map(|row| row.name.as_str()).collect();
        println!(
            "Jobs may still use these datasets, which share the same budget and may hold the same people: {}",
            names.join(", ")
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::add::{BudgetSource, budget_limit, register_dataset};
    use super::super::retire;
    use super::*;
    use crate::fixtures::enrolled_data_dir;
    use crate::state::storage::Source;

    #[tokio::test]
    async fn withdrawal_is_signed_idempotent_and_permanent() {
        let (root, dir) = enrolled_data_dir();
        let table = root.path().join("t.csv");
        std::fs::write(&table, "x,y\n1,0\n").unwrap();
        let register = async |name: &str, budget: BudgetSource| {
            register_dataset(&dir, name, &table, &Source::default(), 10, &budget).await
        };
        let own_budget = || BudgetSource::NewAccount(budget_limit(2.0, 1e-6).unwrap());
        register("d", own_budget()).await.unwrap();
        let storage = dir.storage().await.unwrap();
        let before = storage.ledger_entries().await.unwrap();
        for (name, reason, expected_text) in
            [("e", "consent ended", "no dataset e"), ("d", " ", "--reason")]
        {
            let refused = withdraw(&dir, name, reason, true).await.unwrap_err().to_string();
            assert!(refused.contains(expected_text), "{refused}");
        }
        assert!(storage.withdrawn().await.unwrap().is_empty());
        for reason in ["consent\nended", "again"] {
            withdraw(&dir, "d", reason, true).await.unwrap();
        }
        let row = storage.withdrawn().await.unwrap().remove("d").unwrap();
        assert_eq!(row.reason, "consent ended");
        // The date of the withdrawal begins with a year of this century.
        assert!(row.since().starts_with("20"), "{}", row.since());
        let digest = withdrawal_digest("a", "d", row.withdrawal.unix_seconds);
        let key = dir.identity().unwrap().verifying_key();
        key.verify(&digest.0, &row.withdrawal.signature).unwrap();
        let lines = storage.audit_lines().await.unwrap();
        let matching_events = lines.iter().filter(|line| line.contains("dataset-withdrawn"));
        assert_eq!(matching_events.count(), 1, "a repeated withdrawal must not be audited again");
        assert_eq!(
            storage.ledger_entries().await.unwrap(),
            before,
            "the budget ledger is unchanged"
        );

        let again = register("d", own_budget()).await.unwrap_err().to_string();
        assert!(again.contains("choose another name"), "{again}");
        for undo in [true, false] {
            let refused = retire::retire(&dir, "d", undo).await.unwrap_err().to_string();
            assert!(refused.contains("withdrawn"), "{refused}");
        }
        register("new", BudgetSource::SharedWith("d".into())).await.unwrap();
    }

    #[test]
    fn confirmation_needs_the_exact_dataset_name() {
        confirm("d", &mut "d\n".as_bytes()).unwrap();
        for typed in ["y\n", "D\n", "\n", ""] {
            let refused = confirm("d", &mut typed.as_bytes()).unwrap_err().to_string();
            assert!(refused.contains("not withdrawn"), "{refused}");
        }
    }
}
