//! The commands `dataset share-budget` and `dataset separate-budget`, by which an agency says whether two datasets are about
//! the same people. A comparison of identifiers can refute that they are new, but never prove it.

use anyhow::ensure;
use tributary_messages::warning;

use crate::budget_ledger::{BudgetLedger, BudgetStatus};
use crate::clock::timestamp;
use crate::commands::budget::ledger;
use crate::commands::support::context;
use crate::data_dir::DataDir;
use crate::problems::units;
use crate::state::audit;
use crate::state::ledger_handover::lock_ledger;

/// Records the statement that a dataset's people and records are in no other budget of this node.
pub(super) async fn state_separate(dir: &DataDir, name: &str) -> anyhow::Result<()> {
    let storage = dir.storage().await?;
    let ledger_lock = lock_ledger(dir.path(), "dataset separate-budget").await?;
    let mut ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    let outcome =
        format!("{name}: the agency states that its people and records are in no other budget");
    if !ledger.is_stated_separate(name) {
        let entry = ledger.state_separate(
            name,
            &audit::describe_account(),
            &timestamp(),
            &dir.identity()?,
        )?;
        storage.append_all(&[entry]).await?;
        context::audit_command(&storage, "dataset separate-budget", &outcome).await?;
    }
    println!("{outcome}");
    drop(ledger_lock);
    let rows = storage.datasets().await?;
    let withdrawn = storage.withdrawn().await?.into_keys().collect();
    let row = context::find_dataset(&rows, name)?;
    let records = row.records().map_err(anyhow::Error::msg)?;
    let compared = units::Compared::list(name, &rows, &withdrawn, &ledger);
    for problem in units::find_known(dir.path(), (row, &records), &compared) {
        warning!("dataset_registration", "{}: {}", problem.message, problem.remedy).emit();
    }
    Ok(())
}

/// Merges two datasets' privacy budgets (accounts) and their spending. With `allow_exhausted`, it does so even if the
/// combined spending exhausts the merged budget.
pub(super) async fn share_budget(
    dir: &DataDir,
    (name, other_dataset): (&str, &str),
    allow_exhausted: bool,
) -> anyhow::Result<()> {
    let storage = dir.storage().await?;
    let mut budget_ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    let account = budget_ledger.account_name(name);
    if account.is_some() && account == budget_ledger.account_name(other_dataset) {
        println!("{name} and {other_dataset} already share one budget");
        return Ok(());
    }
    let entry =
        budget_ledger.merge_accounts(name, other_dataset, &timestamp(), &dir.identity()?)?;
    // `share` and `delta_share` are the used fractions of the budget's limit and of its withheld delta.
    let has_budget_left = |status: BudgetStatus| status.share < 1.0 && status.delta_share < 1.0;
    ensure!(
        allow_exhausted || budget_ledger.status(name).is_some_and(has_budget_left),
        "the combined spending of {name} and {other_dataset} would exhaust the merged budget, which has the lower \
         epsilon limit and the smaller delta of the two: no job could use either dataset. Nothing was changed; \
         --leave-nothing merges them anyway"
    );
    storage.append_all(&[entry]).await?;
    let outcome = format!(
        "{name} shares the budget of {}",
        budget_ledger.account_name(name).unwrap_or(other_dataset)
    );
    context::audit_command(&storage, "dataset share-budget", &outcome).await?;
    ledger::print_accounts(&budget_ledger);
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tributary_job::Operation;

    use super::super::add::{BudgetSource, budget_limit, register_dataset};
    use super::*;
    use crate::fixtures::{charge, cost, enrolled_data_dir};
    use crate::state::storage::Source;

    async fn register(dir: &DataDir, root: &Path, name: &str, epsilon: f64) {
        let table = root.join(name);
        std::fs::write(&table, format!("x,y\n1,{name}\n")).unwrap();
        let budget = BudgetSource::NewAccount(budget_limit(epsilon, 1e-6).unwrap());
        register_dataset(dir, name, &table, &Source::default(), 10, &budget).await.unwrap();
    }

    async fn load_ledger(dir: &DataDir) -> BudgetLedger {
        BudgetLedger::replay(&dir.storage().await.unwrap().ledger_entries().await.unwrap()).unwrap()
    }

    #[tokio::test]
    async fn a_further_budget_is_warned_of_until_it_is_merged_or_stated_to_be_separate() {
        let (root, dir) = enrolled_data_dir();
        for name in ["c", "b", "a"] {
            register(&dir, root.path(), name, 2.0).await;
        }
        let storage = dir.storage().await.unwrap();
        let unstated = async || {
            let problems = crate::problems::Inputs::load(&storage).await.unwrap().unstated;
            Vec::from_iter(problems.into_iter().filter_map(|problem| problem.dataset))
        };
        assert_eq!(unstated().await, ["b", "a"]);
        share_budget(&dir, ("c", "b"), false).await.unwrap();
        assert_eq!(unstated().await, ["a"]);
        state_separate(&dir, "a").await.unwrap();
        assert!(unstated().await.is_empty());
        assert!(state_separate(&dir, "unknown").await.is_err());
    }

    #[tokio::test]
    async fn merging_budgets_is_idempotent_and_written_to_the_audit_log_once() {
        let (root, dir) = enrolled_data_dir();
        for name in ["a", "b"] {
            register(&dir, root.path(), name, 2.0).await;
        }
        let unknown = share_budget(&dir, ("b", "c"), false).await.unwrap_err().to_string();
        assert!(unknown.contains("dataset c has no budget"), "{unknown}");
        for _ in 0..2 {
            share_budget(&dir, ("b", "a"), false).await.unwrap();
        }
        assert_eq!(load_ledger(&dir).await.account_name("b"), Some("a"));
        let lines = dir.storage().await.unwrap().audit_lines().await.unwrap();
        let matching_events = lines.iter().filter(|line| line.contains("b shares the budget of a"));
        assert_eq!(matching_events.count(), 1, "a repeated merge must not be audited again");
    }

    #[tokio::test]
    async fn merge_that_exhausts_the_budget_needs_the_leave_nothing_option() {
        let (root, dir) = enrolled_data_dir();
        register(&dir, root.path(), "a", 2.0).await;
        register(&dir, root.path(), "b", 2.0).await;
        let (mut budget_ledger, identity) = (load_ledger(&dir).await, dir.identity().unwrap());
        // With a noise multiplier of 2.6, each job spends more than half of a budget.
        let (at, job_cost) = (timestamp(), cost(&[(Operation::Training, 2.6, 1)]));
        let curve = tributary_dp::subsampled_gaussian(1.0, 2.6).unwrap();
        let mut entries = Vec::new();
        for (name, job) in [("a", "one"), ("b", "two")] {
            entries.extend(budget_ledger.reserve(name, job, &job_cost, &at, &identity).unwrap());
            let charge = charge(job, 0);
            entries.push(budget_ledger.charge(name, charge, Some(&curve), &at, &identity).unwrap());
        }
        entries.extend(budget_ledger.close("two", &at, &identity).unwrap());
        dir.storage().await.unwrap().append_all(&entries).await.unwrap();
        let running = share_budget(&dir, ("b", "a"), true).await.unwrap_err().to_string();
        assert!(running.contains("job one is in progress on the budget of a"), "{running}");
        let closed = budget_ledger.close("one", &at, &identity).unwrap().unwrap();
        dir.storage().await.unwrap().append_all(&[closed]).await.unwrap();
        let refused = share_budget(&dir, ("b", "a"), false).await.unwrap_err().to_string();
        assert!(refused.contains("--leave-nothing"), "{refused}");
        assert_eq!(load_ledger(&dir).await.accounts().len(), 2, "nothing was changed");
        share_budget(&dir, ("b", "a"), true).await.unwrap();
        assert!(load_ledger(&dir).await.status("b").unwrap().share >= 1.0);
    }
}
