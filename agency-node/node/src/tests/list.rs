//! Tests that the list of problems is quiet for sound tables, honest about its age, and confined to the agency.

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use super::*;
use crate::engine::Recency;

const FINDINGS_FILE: &str = "problems.json";

#[tokio::test(flavor = "multi_thread")]
async fn a_problem_changes_nothing_that_is_sent_and_is_notified_once_without_its_counts() {
    let mut agency = Agency::new().await;
    agency.run("dataset key d --confirm --column id").await.unwrap();
    agency.write("second-part.csv", &part(0..37, "2025-03-15"));
    let sent = async |agency: &Agency| {
        let storage = &agency.storage;
        let (rows, salt) = (storage.datasets().await.unwrap(), storage.salt().await.unwrap());
        let source = agency.sources.open(&rows, &salt).remove("d").unwrap();
        (source.inspect)(Recency::Now);
        let state = (storage.cards().await.unwrap(), storage.ledger_lines().await.unwrap());
        (rows, state, (source.version)().unwrap(), agency.load_for_job().await.unwrap())
    };
    let before = sent(&agency).await;
    let problem = agency.expect_open("repeated_keys", true).await;
    assert!(problem.message.contains("37 rows"), "{problem}");
    assert_eq!(sent(&agency).await, before);

    let (config, reads) = (agency.dir.config().unwrap(), agency.sources.reads.clone());
    agency.watch = ProblemWatch::new(&config, &agency.storage, &agency.metrics, reads);
    agency.await_daemon("repeated_keys", true).await;
    let notice = "d has the open problem repeated_keys: see `tributary node status`";
    assert_eq!(agency.notifications().await, [notice], "a restart must not repeat it");
    let lines = agency.storage.audit_lines_with(&["problem-opened"]).await.unwrap();
    let event = serde_json::json!({
        "event": "problem-opened", "code": "repeated_keys", "subject": "d", "effect": "false_epsilon"
    });
    assert_eq!(serde_json::from_str::<serde_json::Value>(&lines[0]).unwrap()["body"], event);
    let metrics = agency.metrics.metrics();
    let sample =
        r#"tributary_node_open_problem{code="repeated_keys",dataset="d",effect="false_epsilon"} 1"#;
    assert!(metrics.lines().any(|line| line == sample), "{metrics}");
    let file = agency.dir.path().join(FINDINGS_FILE);
    assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_reads_no_large_table_and_says_how_old_its_findings_are() {
    let agency = Agency::new().await;
    let shown = async || agency.views().await[0].clone();
    // Readers skip this file, but it makes the folder large.
    agency.write(".notes", &"x".repeat(2 << 20));
    agency.write("part.csv", &part(0..200, "2025-03-15"));
    let status = shown().await;
    assert!(status.contains("have not been checked yet") && !status.contains("Remedy"), "{status}");
    agency.run("dataset check d").await.unwrap_err();
    let status = shown().await;
    assert!(status.contains("[excess_rows]") && !status.contains("before its last"), "{status}");
    agency.write("part.csv", &part(0..100, "2025-03-15").replacen(",x,", ",size,", 1));
    let status = shown().await;
    for text in ["[excess_rows]", "[changed_format]", "before its last change", "is not running"] {
        assert!(status.contains(text), "{text}: {status}");
    }
    std::fs::write(agency.dir.path().join(FINDINGS_FILE), "{").unwrap();
    assert!(shown().await.contains("have not been checked yet"));
}

#[tokio::test(flavor = "multi_thread")]
async fn healthy_public_tables_have_no_problem() {
    let data = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../../shared/data");
    if !data.is_dir() {
        println!("skipped: no public files in {}", data.display());
        return;
    }
    for table in [
        "tables/bank.csv.gz",
        "tables/concrete.csv.gz",
        "tables/diabetes.csv.gz",
        "tables/mammography.csv.gz",
        "acs_income_states/HI.csv",
        "texts/birds/birds.csv.gz",
        "texts/clinc/clinc.csv.gz",
    ] {
        let (agency, path) = (Agency::without_dataset().await, data.join(table));
        let records = crate::state::storage::Source::default().records(&path).unwrap();
        let (mut rows, columns) = (records.open().unwrap(), records.columns().unwrap().unwrap());
        let proposed =
            tributary_profile::propose_codebook(&mut *rows, &Default::default(), &columns);
        let card = toml::Table::from_iter([(
            "columns".to_owned(),
            toml::Value::try_from(proposed.unwrap().codebook.columns).unwrap(),
        )]);
        agency.register(&format!("--path {}", path.display()), &card.to_string()).await;
        agency.run("dataset check d").await.unwrap();
        assert_eq!(agency.problems().await, [], "{table}");
    }
}
