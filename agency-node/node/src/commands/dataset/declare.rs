//! The `tributary node dataset declare` command, which corrects the declared number of records.
//!
//! A job's manifest contains each agency's declared number, from which all parties derive how sums are scaled and
//! clamped. A node participates only while its own declared number equals the one in the manifest, so the number cannot
//! change until the jobs that use it have ended. A job's results and costs are always computed with the number in its
//! manifest, even after a change.

use anyhow::{Context as _, bail, ensure};
use tributary_catalogue::DatasetCard;
use tributary_job::Manifest;
use tributary_job::plan::MAX_RECORDS_PER_NODE;
use tributary_messages::warning;

use super::{add, card};
use crate::commands::support::context;
use crate::commands::support::context::find_dataset;
use crate::data_dir::DataDir;
use crate::state::storage::{Change, Storage};

/// Changes the declared number, including on the dataset card.
pub(super) async fn declare(dir: &DataDir, name: &str, records: u64) -> anyhow::Result<()> {
    ensure!(
        records > 0 && i64::try_from(records).is_ok(),
        "--declared-records must be from 1 to {}",
        i64::MAX
    );
    let storage = dir.storage().await?;
    let row_before_lock = find_dataset(&storage.datasets().await?, name)?.clone();
    // Lowering the count to `MAX_RECORDS_PER_NODE` or less makes the dataset eligible for training jobs, so check that
    // the table itself is within the limit.
    if records <= MAX_RECORDS_PER_NODE && row_before_lock.declared_records > MAX_RECORDS_PER_NODE {
        let table = row_before_lock.records().map_err(anyhow::Error::msg)?;
        table
            .check()
            .with_context(|| format!("cannot lower the declared record count of {name}"))?;
    }
    let ledger_lock =
        crate::state::ledger_handover::lock_ledger(dir.path(), "dataset declare").await?;
    let mut row = find_dataset(&storage.datasets().await?, name)?.clone();
    ensure!(row == row_before_lock, "another process has just changed {name}; nothing was changed");
    if let Some(withdrawn) = storage.withdrawn().await?.get(name) {
        bail!("{name} has been withdrawn since {}: no job can use it again", withdrawn.since());
    }
    let (before, now) = (row.declared_records, context::now(&storage).await?);
    if before != records {
        let jobs = unfinished_jobs(&storage, name).await?;
        ensure!(
            jobs.is_empty(),
            "{name} keeps its {before} declared records, because these jobs were made with that number and would \
             fail if it changed: {}. Try again when they have ended. To end them now, use `tributary node study deny` \
             (or `revoke`) for pending jobs and `tributary node job abandon` for those in progress; the central team \
             has to submit them again",
            jobs.join(", ")
        );
        let outcome = format!("{name} has {records} declared records instead of {before}");
        let event = context::command_event("dataset declare", outcome.as_str());
        let change = Change::Declare { dataset: name, records };
        storage.record(&now.0, &event, change).await?;
        println!("{outcome}");
    } else {
        println!("{name} already has {records} declared records");
    }
    row.declared_records = records;
    if let Some(text) = storage.cards().await?.get(name) {
        let published = DatasetCard::from_canonical(text)?;
        if published.facts.records != records {
            let facts = card::card_facts(dir, &storage, &row, &now).await?;
            let corrected = DatasetCard { facts, ..published };
            println!("{}", card::publish_card(&storage, &corrected, &now).await?);
        }
    }
    // Release the lock first, so that the daemon is not paused while the table is read.
    drop(ledger_lock);
    let rows = row.records().ok().and_then(|table| table.check_with_row_count(None, records).ok());
    if let Some(rows) = rows
        && let Some(remark) = add::declared_count_warning(name, records, rows)
    {
        warning!("declared_records", "{remark}").emit();
    }
    Ok(())
}

/// Returns the names of a dataset's running and pending jobs, whose manifests contain the current declared count.
async fn unfinished_jobs(storage: &Storage, dataset: &str) -> anyhow::Result<Vec<String>> {
    let (open, consent) = (storage.open_jobs().await?, storage.consent().await?);
    let name = |manifest: &str| {
        let spec = Manifest::from_canonical(manifest).ok()?.spec;
        (spec.dataset == dataset).then_some(spec.name)
    };
    // Accepted queries are excluded: each has already computed its sums, or ends when the daemon starts.
    let mut names: Vec<String> =
        open.iter().filter(|job| !job.is_query()).filter_map(|job| name(&job.manifest)).collect();
    let mut waiting = storage.requests().await?;
    waiting.retain(|request| {
        let is_open = || open.iter().any(|job| hex::encode(job.hash()) == request.job);
        request.outcome.is_none() && consent.refusal(&request.job).is_none() && !is_open()
    });
    names.extend(waiting.iter().filter_map(|request| name(&request.manifest)));
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::requests::decide::record_refusal;
    use crate::commands::support::context::CommandContext;
    use crate::engine::StateChange;
    use crate::fixtures::steward::node_with_pending_job;
    use crate::state::storage::DurableStore as _;

    async fn declared(dir: &DataDir) -> u64 {
        dir.storage().await.unwrap().datasets().await.unwrap().remove(0).declared_records
    }

    #[tokio::test]
    async fn declared_count_changes_only_without_unfinished_jobs() {
        let (_root, dir, job) = node_with_pending_job().await;
        let storage = dir.storage().await.unwrap();
        let assert_refused = async |expected_text: &str| {
            let error = declare(&dir, "d", 4).await.unwrap_err().to_string();
            assert!(error.contains(expected_text) && error.contains("job abandon"), "{error}");
            assert_eq!(declared(&dir).await, 10);
        };
        let name = {
            let manifest = storage.requests().await.unwrap().remove(0).manifest;
            Manifest::from_canonical(&manifest).unwrap().spec.name
        };
        assert_refused(&name).await;
        let context = CommandContext::from_dir(dir.clone()).await.unwrap();
        record_refusal(&context, &job, "the number is wrong", false).await.unwrap();
        declare(&dir, "d", 4).await.unwrap();
        declare(&dir, "d", 4).await.unwrap();
        assert_eq!(declared(&dir).await, 4);
        let lines = storage.audit_lines().await.unwrap();
        let matching_events =
            lines.iter().filter(|line| line.contains("4 declared records instead of 10"));
        assert_eq!(matching_events.count(), 1, "a repeated declaration must not be audited again");

        declare(&dir, "d", 10).await.unwrap();
        let manifest = storage.requests().await.unwrap().remove(0).manifest;
        let accepted = StateChange::Accepted { entry: None, job: job.clone(), manifest };
        storage.persist(&accepted).await.unwrap();
        assert_refused(&name).await;
        let outcome = "completed".to_owned();
        let ended = StateChange::Ended { entry: None, job, outcome, keeps_tensors: false };
        storage.persist(&ended).await.unwrap();
        declare(&dir, "d", 4).await.unwrap();
        for (name, records) in [("e", 4), ("d", 0)] {
            assert!(declare(&dir, name, records).await.is_err());
        }
    }

    #[tokio::test]
    async fn declare_republishes_the_card_with_the_new_count() {
        let (root, dir) = crate::fixtures::enrolled_data_dir();
        let table = root.path().join("t.csv");
        std::fs::write(&table, "x,y\n1,0\n").unwrap();
        let budget = add::BudgetSource::NewAccount(add::budget_limit(2.0, 1e-6).unwrap());
        add::register_dataset(&dir, "d", &table, &Default::default(), 100, &budget).await.unwrap();
        let storage = dir.storage().await.unwrap();
        let row = storage.datasets().await.unwrap().remove(0);
        let now = context::now(&storage).await.unwrap();
        let facts = card::card_facts(&dir, &storage, &row, &now).await.unwrap();
        let text = "title = \"Visits\"\ndescription = \"Visits of patients\"\n\
                    contact = { name = \"Office\", email = \"data@nih.example\" }\n\
                    terms = { permission = \"GRU\" }\n";
        let written = DatasetCard::from_toml(text, facts).unwrap();
        card::publish_card(&storage, &written, &now).await.unwrap();
        declare(&dir, "d", 1).await.unwrap();
        let card = DatasetCard::from_canonical(&storage.cards().await.unwrap()["d"]).unwrap();
        assert_eq!((card.facts.records, card.facts.version, card.title), (1, 2, written.title));
    }
}
