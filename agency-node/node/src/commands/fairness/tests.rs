//! Tests of the steward's fairness report, and of the errors when a job has no attribution (the estimate of each
//! agency's effect on the fairness gap).

use super::*;
use crate::engine::StateChange;
use crate::fixtures::groups::{Table, federation, job, states};
use crate::fixtures::{Federation, JOB, enrolled_data_dir};
use crate::state::storage::{DatasetRow, DurableStore as _, Storage};

/// Stores a job with its latest certified state and returns its hash.
async fn store_job(storage: &Storage, job: &Job, state: &ModelState) -> String {
    let (hash, manifest) = (job.hash().to_string(), job.text().to_owned());
    let accepted = StateChange::Accepted { entry: None, job: hash.clone(), manifest };
    let (state, certificate) = (state.encode().into(), vec![1]);
    let certified =
        StateChange::State { job: hash.clone(), state, certificate, client_state: None };
    let (job, outcome) = (hash.clone(), "completed".to_owned());
    let ended = StateChange::Ended { entry: None, job, outcome, keeps_tensors: false };
    for state_change in [accepted, certified, ended] {
        storage.persist(&state_change).await.unwrap();
    }
    hash
}

/// Creates the node of the federation's first agency, with `table` registered as dataset `d`.
async fn node(table: Table) -> (tempfile::TempDir, DataDir, Storage) {
    let (root, dir) = enrolled_data_dir();
    let path = root.path().join("t.csv");
    std::fs::write(&path, table.text()).unwrap();
    let row = DatasetRow {
        name: "d".into(),
        path: path.to_str().unwrap().into(),
        declared_records: 400,
        content: None,
        source: Default::default(),
    };
    let storage = dir.storage().await.unwrap();
    storage.add_dataset(&row, None).await.unwrap();
    (root, dir, storage)
}

fn columns(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

#[tokio::test]
async fn category_effects_sum_to_the_published_effect() {
    let (_root, dir, storage) = node(Table::Correlated).await;
    let tables = [
        Table::Correlated,
        Table::Correlated,
        Table::Inverted,
        Table::Correlated,
        Table::Correlated,
    ];
    let federation = federation(&job("attribution = true\n"), tables);
    let hash = store_job(&storage, &federation.job, states(&federation).last().unwrap()).await;
    let report = build_report(&dir, &hash, &columns(&["sex", "y"]), 3).await.unwrap();
    let (sum, published) =
        (report.kinds.iter().map(|kind| kind.change).sum::<f64>(), report.change);
    let published = published.unwrap().value;
    assert!(published < 0.0 && (sum / published - 1.0).abs() < 0.01, "{sum} {published}");
    // Positively labelled men and negatively labelled women cause the model's gap.
    let labels: Vec<String> = report.kinds.iter().map(|kind| kind.is.join(", ")).collect();
    let mut top_two = [&*labels[0], &*labels[1]];
    top_two.sort_unstable();
    assert_eq!((labels.len(), top_two), (4, ["sex f, y 0", "sex m, y 1"]), "{labels:?}");
    let records: u64 = report.kinds.iter().map(|kind| kind.records).sum();
    assert_eq!((records, report.singles.len()), (report.records, 3));
    // `singles` holds the individual records whose removal would shrink the gap most. The table's 400 records are on
    // lines 2 to 401, after the header.
    assert!(
        report.singles.iter().all(|record| (2..=401).contains(&record.line) && record.change < 0.0)
    );
    let text = report.to_string();
    for expected_text in
        ["sent nowhere", "higher for m than for f", "sex m, y 1", "by line number in the table"]
    {
        assert!(text.contains(expected_text), "{expected_text:?} is not in\n{text}");
    }
    let persons = records_by(&dir, &hash, "who").await.unwrap();
    // The table has 100 persons, but a person whose records are all held out from training has no category.
    assert!((80..=100).contains(&persons.kinds.len()), "expected one category per person");
    let error = format!("{:#}", records_by(&dir, &hash, "town").await.unwrap_err());
    assert!(error.contains("no column \"town\""), "{error}");
}

async fn records_by(dir: &DataDir, job: &str, column: &str) -> anyhow::Result<Report> {
    build_report(dir, job, &columns(&[column]), 0).await
}

#[tokio::test]
async fn missing_attribution_error_gives_the_cause() {
    let (_root, dir, storage) = node(Table::Independent).await;
    let job_without_fairness = Federation::new(JOB).job;
    let unattributed = federation(&job(""), [Table::Independent; 5]);
    let attributed = federation(&job("attribution = true\n"), [Table::Independent; 5]);
    let (unattributed_states, attributed_states) = (states(&unattributed), states(&attributed));
    let unfinished =
        federation(&job("attribution = true\nthreshold = 0.4\n"), [Table::Independent; 5]);
    for (job, state, expected_text) in [
        (
            &job_without_fairness,
            &job_without_fairness.initial_state(),
            "defines no fairness groups",
        ),
        (&unattributed.job, unattributed_states.last().unwrap(), "does not attribute gaps"),
        (&attributed.job, attributed_states.last().unwrap(), "has passed its fairness gate"),
        (&unfinished.job, &attributed_states[4], "4 of 15 rounds"),
    ] {
        let hash = store_job(&storage, job, state).await;
        let error = records_by(&dir, &hash, "sex").await.unwrap_err().to_string();
        assert!(error.contains(expected_text), "{error}");
    }
}
