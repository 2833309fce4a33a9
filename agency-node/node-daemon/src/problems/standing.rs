//! Finds the problems that follow from the node's state without reading a row: budgets, cards, jobs and models.

use std::collections::BTreeMap;
use std::path::Path;

use tributary_model_files::release_list::Release;

use super::inputs::Inputs;
use super::problem::{BROKEN_EXPORT, Effect, Fix, Problem};
use super::stored::Findings;
use super::{baseline, calendar};
use crate::datasets::{location, usable};
use crate::state::releases::Delivery;
use crate::state::storage::{DatasetRow, Storage, StorageError};

/// Returns these problems for the given datasets, and for the node's jobs and models.
pub(super) async fn find(
    inputs: &Inputs,
    storage: &Storage,
    datasets: &BTreeMap<String, Findings>,
) -> Result<Vec<Problem>, StorageError> {
    let (dir, mut problems) = (&inputs.dir, Vec::new());
    for row in inputs.datasets.iter().filter(|row| datasets.contains_key(&row.name)) {
        let size = datasets.get(&row.name).and_then(|findings| findings.size.as_ref());
        problems.extend(size.and_then(|size| baseline::find(dir.path(), &row.name, size)));
        problems.extend(find_twin(inputs, row, datasets));
        problems.extend(inputs.unstated.iter().filter(|it| it.concerns(&row.name)).cloned());
        problems.extend(find_outdated_card(inputs, &row.name));
        problems.extend(calendar::find(dir.path(), row, &inputs.ledger));
    }
    problems.extend(super::database::find_edited_keys(inputs, storage).await?);
    let jobs = storage.unfinished_jobs().await?;
    for finding in jobs.iter().filter_map(|job| usable::finding(dir.path(), job)) {
        let usable::Finding { dataset, message, remedy, .. } = finding;
        let problem = Problem::new(BROKEN_EXPORT, &dataset, Effect::LostRows, message, remedy);
        problems.push(problem.with_fix(Fix::Node(format!("dataset check {dataset}"))));
    }
    // The daemon replaces a list that cannot be read.
    let (list, store) = (dir.release_list().unwrap_or_default(), dir.releases());
    for release in list.releases.iter().filter(|release| release.recall.is_some()) {
        let hash = &release.hash;
        let has_arrived = matches!(store.delivery(hash), Delivery::Received(_) | Delivery::Deleted);
        if !store.is_recall_handled(hash)
            && (has_arrived || storage.accepted_job(hash).await?.is_some())
        {
            problems.push(recalled_model(release));
        }
    }
    for release in list.releases.iter().filter(|release| release.is_current()) {
        if let Delivery::Unavailable { why } = store.delivery(&release.hash) {
            problems.push(missing_model(release, &why));
        }
    }
    Ok(problems)
}

/// Finds a dataset with another budget that has the same file, or that has or was registered with the same bytes.
fn find_twin(
    inputs: &Inputs,
    row: &DatasetRow,
    datasets: &BTreeMap<String, Findings>,
) -> Option<Problem> {
    let current = |row: &DatasetRow| datasets.get(&row.name)?.content.as_ref();
    let name = &row.name;
    let is_twin = |other: &&DatasetRow| {
        location::is_same(Path::new(&row.path), Path::new(&other.path))
            || current(row).is_some_and(|own| {
                own.was_registered_as(other)
                    || current(other).is_some_and(|now| own.is_copy_of(now))
            })
    };
    let other = &inputs.with_other_budget(name).find(is_twin)?.name;
    let merge = format!("dataset share-budget {name} --with {other}");
    let message = format!(
        "its table is also that of {other}, but the datasets have two budgets: no budget limits their combined \
         privacy loss"
    );
    let remedy =
        format!("Put the right export back, or merge the budgets: `tributary node {merge}`");
    let problem = Problem::new("two_budgets", name, Effect::FalseEpsilon, message, remedy);
    Some(problem.with_fix(Fix::Node(merge)))
}

/// Finds a card that lists other periods than the budget has, as after an interrupted command.
fn find_outdated_card(inputs: &Inputs, name: &str) -> Option<Problem> {
    let open = inputs.ledger.open_filter(name)?.periods;
    (inputs.card(name)?.periods != open).then(|| {
        let confirm = format!("dataset period {name} --confirm");
        let message = "its card does not list its open periods".to_owned();
        let remedy = format!("Run `tributary node {confirm}`");
        Problem::new("unlisted_periods", name, Effect::LostRows, message, remedy)
            .with_fix(Fix::Node(confirm))
    })
}

fn missing_model(release: &Release, why: &str) -> Problem {
    let address = release.address();
    let message = format!("this agency lacks the current model {address}: {why}");
    let remedy = format!(
        "Remove that cause or, if the agency does not need the model, run `tributary node model forget {address} --release`"
    );
    let problem = Problem::new("current_model_missing", "", Effect::Attention, message, remedy);
    Problem {
        dataset: None,
        subject: Some(address),
        ..problem.with_fix(Fix::Node("model list".to_owned()))
    }
}

fn recalled_model(release: &Release) -> Problem {
    let address = release.address();
    let forget = format!("model forget {address} --release");
    let remedy = format!(
        "Stop using it, review the decisions that it has affected, and then run `tributary node {forget}`"
    );
    let problem =
        Problem::new("recalled_model", "", Effect::Attention, release.to_string(), remedy);
    Problem { dataset: None, subject: Some(address), ..problem.with_fix(Fix::Node(forget)) }
}
