//! The `tributary node dataset relocate` command, which corrects a dataset's path and keeps everything else about it.

use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use tributary_catalogue::DatasetCard;
use tributary_data::records::Extent;
use tributary_messages::warning;

use super::{BudgetSource, would_share};
use crate::budget_ledger::BudgetLedger;
use crate::commands::dataset::format_detection;
use crate::commands::support::context::{self, find_dataset};
use crate::data_dir::DataDir;
use crate::datasets::duplicates::{self, Content};
use crate::datasets::header::{self, Mismatch};
use crate::datasets::records::{Kind, Records};
use crate::datasets::{declared, location, version};
use crate::problems::units;
use crate::state::audit::{self, Event};
use crate::state::ledger_handover;
use crate::state::storage::{Change, DatasetRow, Storage};

/// Stores a new path with an audit event, if its table fits the dataset and has no other budget. The old path need not exist.
pub(crate) async fn relocate(dir: &DataDir, name: &str, path: &Path) -> anyhow::Result<()> {
    let storage = dir.storage().await?;
    let registered = storage.datasets().await?;
    let before = find_dataset(&registered, name)?;
    check_not_withdrawn(&storage, name).await?;
    let path =
        location::absolute(path).with_context(|| format!("dataset file {}", path.display()))?;
    let text = path.to_str().context("the path is not UTF-8")?;
    if before.path == text {
        println!("{name} is already registered at {text}");
        return Ok(());
    }
    let row = DatasetRow { path: text.to_owned(), ..before.clone() };
    let records = row.records().map_err(anyhow::Error::msg)?;
    let rows = check_table(&row, &records, storage.cards().await?.get(name).map(String::as_str));
    let rows = rows.with_context(|| {
        format!(
            "the path of {name} was not changed, because {text} cannot replace its table. A table with another layout needs \
             `dataset add` with --shares-budget-with {name}"
        )
    })?;
    // Hash the files before taking the ledger lock, which pauses the daemon.
    let content = Content::read(&path, &row.source).with_context(|| format!("reading {text}"))?;
    let copies = duplicates::duplicates_of(&path, &content, &registered);

    let ledger_lock = ledger_handover::lock_ledger(dir.path(), "dataset relocate").await?;
    ensure!(
        storage.datasets().await? == registered,
        "another process has just changed the datasets; nothing was changed, so run the command again"
    );
    check_not_withdrawn(&storage, name).await?;
    let ledger = BudgetLedger::replay(&storage.ledger_entries().await?)?;
    let budget = BudgetSource::SharedWith(name.to_owned());
    for (DatasetRow { name: other, .. }, duplicate_kind) in copies {
        ensure!(
            would_share(&ledger, &budget, other),
            "{text} {duplicate_kind}, as {other}: a table can have only one budget. If both datasets are about the same \
             people, first run `tributary node dataset share-budget {name} --with {other}`"
        );
    }
    let outcome = format!("{name} is read from {text} instead of {}", before.path);
    record(&storage, &row, &content, &outcome).await?;
    drop(ledger_lock);

    println!("{outcome}: {}, {rows} rows", records.description());
    if let Some(remark) = declared::excess_warning(name, row.declared_records, rows) {
        warning!("dataset_registration", "{remark}").emit();
    }
    let withdrawn = storage.withdrawn().await?.into_keys().collect();
    let compared = units::Compared::list(name, &registered, &withdrawn, &ledger);
    for problem in units::find_known(dir.path(), (&row, &records), &compared) {
        warning!("dataset_registration", "{}: {}", problem.message, problem.remedy).emit();
    }
    // A refusal would leave no remedy, because the format can be detected again only at a path that exists.
    let changed = records.format_changes(Extent::Full).changed;
    if !changed.is_empty() {
        warning!(
            "dataset_registration",
            "the table does not match the stored format, so cells may be misread or missing ({}). Correct it, or accept the \
             change: `tributary node dataset map {name} --redetect`",
            changed.join("; ")
        )
        .emit();
    }
    Ok(())
}

async fn check_not_withdrawn(storage: &Storage, name: &str) -> anyhow::Result<()> {
    if let Some(withdrawn) = storage.withdrawn().await?.get(name) {
        bail!("{name} has been withdrawn since {}: no job can use it again", withdrawn.since());
    }
    Ok(())
}

/// Checks a table under the dataset's stored format, mapping and `card`. Returns its number of rows.
fn check_table(row: &DatasetRow, records: &Records, card: Option<&str>) -> anyhow::Result<u64> {
    if Kind::parse(&row.source.kind) == Ok(Kind::Postgres) {
        format_detection::check_statement(records)?;
        // The search for a mismatch below contacts no database.
        if let Some(card) = card.map(DatasetCard::from_canonical).transpose()? {
            records.check_columns(&Vec::from_iter(card.columns.into_keys()))?;
        }
    }
    if let Some(log) = records.transaction_log() {
        bail!("{}. {}, and use that folder", log.problem(), log.export_advice());
    }
    if let Some(Mismatch::Settings(problem) | Mismatch::Columns(problem)) =
        header::find_mismatch(row, card)
    {
        bail!(problem);
    }
    let files = records.inventory()?.require_usable()?;
    let usable = records.clone().without_unusable(&files);
    Ok(usable.check_with_row_count(None, row.declared_records)?)
}

/// Stores the path together with its audit event, and logs the dataset's new version if the content differs.
async fn record(
    storage: &Storage,
    row: &DatasetRow,
    content: &Content,
    outcome: &str,
) -> anyhow::Result<()> {
    let at = context::now(storage).await?.0;
    let change = Change::Relocate { dataset: &row.name, path: &row.path };
    storage.record(&at, &context::command_event("dataset relocate", outcome), change).await?;
    let salt = version::source_salt(&row.source, &storage.salt().await?);
    let is = version::from_content_hash(&content.whole, &salt);
    let lines = storage.audit_lines_with(&[audit::DATASET_EVENT_MARKER]).await?;
    let audited = audit::dataset_versions(&lines)?.remove(&row.name);
    if let Some(was) = audited.filter(|was| *was != is) {
        let event = Event::DatasetChanged { dataset: row.name.clone(), was, is };
        storage.record(&at, &event, Change::None).await?;
    }
    Ok(())
}
