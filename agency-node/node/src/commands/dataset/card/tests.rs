//! Tests that dataset cards are checked against the table, versioned, published and withdrawn, and that their content
//! is not derived from the records.

use super::*;
use crate::budget_ledger::BudgetLimit;
use crate::clock::timestamp;
use crate::commands::support::context::CommandContext;
use crate::consent::{Approval, Decision};
use crate::fixtures::register;
use crate::fixtures::steward::{node_with_pending_job, offer};
use crate::state::storage::Source;

const CARD: &str = "title = \"Visits\"\ndescription = \"Visits of patients\"\n\
                    contact = { name = \"Office\", email = \"data@nih.example\" }\n\
                    terms = { permission = \"GRU\" }\n";

/// A node with a registered table `d`.
async fn node_with_table(table: &str) -> (tempfile::TempDir, DataDir) {
    let (root, dir) = crate::fixtures::enrolled_data_dir();
    let path = root.path().join("t.csv");
    std::fs::write(&path, table).unwrap();
    let storage = dir.storage().await.unwrap();
    let mut ledger = BudgetLedger::replay(&[]).unwrap();
    let limit = BudgetLimit::new(4.0, 1e-6).unwrap();
    let entry = ledger.register("d", limit, &timestamp(), &dir.identity().unwrap()).unwrap();
    let row = DatasetRow {
        name: "d".into(),
        path: path.to_str().unwrap().into(),
        declared_records: 300,
        content: None,
        source: Source::default(),
    };
    storage.add_dataset(&row, Some(&entry)).await.unwrap();
    (root, dir)
}

async fn publish_file(root: &tempfile::TempDir, dir: &DataDir, text: &str) -> Result<(), String> {
    let file = root.path().join("card.toml");
    std::fs::write(&file, text).unwrap();
    let action = CardAction { set: Some(file), ..CardAction::default() };
    run_card_action(dir, "d", &action, false, Default::default())
        .await
        .map_err(|error| format!("{error:#}"))
}

async fn published_card(dir: &DataDir) -> Option<DatasetCard> {
    let cards = dir.storage().await.unwrap().cards().await.unwrap();
    cards.get("d").map(|text| DatasetCard::from_canonical(text).unwrap())
}

#[tokio::test]
async fn card_gets_registration_facts_and_an_increasing_version() {
    let (root, dir) = node_with_table("age,sex\n31,f\n").await;
    publish_file(&root, &dir, CARD).await.unwrap();
    let facts = published_card(&dir).await.unwrap().facts;
    let actual = (facts.agency.as_str(), facts.dataset.as_str(), facts.unit.as_str());
    assert_eq!((actual, facts.records, facts.version), (("a", "d", "record"), 300, 1));
    publish_file(&root, &dir, &format!("{CARD}[columns.age]\nabout = \"Years\"\n")).await.unwrap();
    assert_eq!(published_card(&dir).await.unwrap().facts.version, 2);
    for show in [false, true] {
        run_card_action(
            &dir,
            "d",
            &CardAction { show, ..CardAction::default() },
            false,
            Default::default(),
        )
        .await
        .unwrap();
    }
    for _ in 0..2 {
        run_card_action(
            &dir,
            "d",
            &CardAction { withdraw: true, ..CardAction::default() },
            false,
            Default::default(),
        )
        .await
        .unwrap();
        assert!(published_card(&dir).await.is_none());
    }
    publish_file(&root, &dir, CARD).await.unwrap();
    assert_eq!(published_card(&dir).await.unwrap().facts.version, 3);
    let recorded = dir.storage().await.unwrap().audit_lines().await.unwrap();
    assert_eq!(
        recorded.len(),
        4,
        "expected audit events for three publications and the first withdrawal"
    );
    assert!(
        run_card_action(&dir, "e", &CardAction::default(), false, Default::default())
            .await
            .unwrap_err()
            .to_string()
            .contains("no dataset e")
    );
}

#[tokio::test]
async fn a_card_that_does_not_fit_the_table_changes_nothing() {
    let (root, dir) = node_with_table("age,sex\n31,f\n").await;
    publish_file(&root, &dir, CARD).await.unwrap();
    let columns = "[columns.ages]\nnumber = { min = 0, max = 120 }\n[columns.city]\n";
    let error = publish_file(&root, &dir, &format!("{CARD}{columns}")).await.unwrap_err();
    for part in ["nothing was published", "columns.ages", "did you mean \"age\"?", "columns.city"] {
        assert!(error.contains(part), "{part}: {error}");
    }
    let error = publish_file(&root, &dir, &CARD.replace("title", "titel")).await.unwrap_err();
    assert!(error.contains("did you mean `title`?"), "{error}");
    assert_eq!(published_card(&dir).await.unwrap().facts.version, 1);
}

#[tokio::test]
async fn newly_unhidden_columns_are_listed() {
    let (root, dir) = node_with_table("age,sex\n31,f\n").await;
    let both = format!("{CARD}[columns.age]\nhidden = true\n[columns.sex]\nhidden = true\n");
    publish_file(&root, &dir, &both).await.unwrap();
    let before = published_card(&dir).await.unwrap().to_canonical().unwrap();
    publish_file(&root, &dir, &format!("{CARD}[columns.age]\nhidden = true\n[columns.sex]\n"))
        .await
        .unwrap();
    let new_card = published_card(&dir).await.unwrap();
    assert_eq!(unhidden_columns(&before, &new_card), ["sex"]);
    assert_eq!(unhidden_columns("", &new_card), [""; 0]);
}

#[test]
fn hidden_column_with_a_readable_source_gives_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let rule = "[columns.pay]\nfrom = \"salary\"\n";
    let hides_pay = "[columns.pay]\nhidden = true\n";
    let hides_pay_and_salary = format!("{hides_pay}[columns.Salary]\nhidden = true\n");
    for (mapping, columns, expects_warning) in [
        (rule.to_owned(), hides_pay, true),
        (rule.to_owned(), hides_pay_and_salary.as_str(), false),
        (format!("unmapped = \"hide\"\n{rule}"), hides_pay, false),
    ] {
        // A JSON Lines file has no header, so its rows determine the columns. Column names match case-insensitively.
        for (file, table) in [
            ("t.csv", "age,salary\n31,50000\n"),
            ("u.csv", "age,SALARY\n31,50000\n"),
            ("t.jsonl", "{\"age\": 31, \"salary\": 50000}\n"),
            ("u.jsonl", "{\"age\": 31, \"Salary\": 50000}\n"),
        ] {
            let path = dir.path().join(file);
            std::fs::write(&path, table).unwrap();
            let kind = crate::datasets::records::Kind::File;
            let records = Records::new(path, kind, Some(&mapping)).unwrap();
            let text = format!("{CARD}{columns}");
            let card = DatasetCard::from_toml(&text, sample_facts()).unwrap();
            let actual = exposure_warnings(&card, &records).unwrap();
            let is_warned = actual.iter().any(|line| line.contains("derives it from salary"));
            assert_eq!(is_warned, expects_warning, "{file}: {actual:?}");
        }
    }
}

/// Jobs may read a column that the card lists as visible, even if the mapping derives it from a hidden column.
#[test]
fn visible_column_derived_from_a_hidden_one_gives_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("t.csv");
    std::fs::write(&path, "salary,rent\n50000,900\n").unwrap();
    let warnings_for = |mapping: &str, columns: &str| {
        let kind = crate::datasets::records::Kind::File;
        let records = Records::new(path.clone(), kind, Some(mapping)).unwrap();
        let card = DatasetCard::from_toml(&format!("{CARD}{columns}"), sample_facts()).unwrap();
        exposure_warnings(&card, &records).unwrap().join("; ")
    };
    let (rule, hides) =
        ("[columns.pay]\nexpr = \"salary / 12\"\n", "[columns.salary]\nhidden = true\n");
    let actual = warnings_for(rule, &format!("{hides}[columns.pay]\n"));
    assert!(
        actual.contains("columns.pay: your mapping derives it from salary, which the card hides")
    );
    assert_eq!(warnings_for(rule, hides), "", "a derived column that the card omits is hidden too");
    assert!(warnings_for("[columns.salary]\nfrom = \"rent\"\n", hides).contains("from rent"));
}

/// An approved study without a column list may read every column on the card, including those added later.
#[tokio::test]
async fn exposing_new_columns_to_approved_studies_gives_a_warning() {
    let (_root, dir, _) = node_with_pending_job().await;
    let context = CommandContext::from_dir(dir.clone()).await.unwrap();
    let jane = register(&context, "jane").await;
    let study = offer(&dir, |_| {}).await;
    let study_with_columns = offer(&dir, |study| study.columns = vec!["x".into()]).await;
    let storage = dir.storage().await.unwrap();
    let card = |columns: &str| {
        let text = format!("{CARD}{columns}");
        DatasetCard::from_toml(&text, RegistrationFacts { dataset: "d".into(), ..sample_facts() })
            .unwrap()
    };
    let (before, after) = (card("[columns.x]\n"), card("[columns.x]\n[columns.y]\n"));
    let before = before.to_canonical().unwrap();
    assert_eq!(study_exposure_warning(&storage, &before, &after).await.unwrap(), None);
    for hash in [&study, &study_with_columns] {
        let times = ("2026-01-01T00:00:00Z", "2026-01-31T00:00:00Z");
        let approval = Approval::new(("a", hash), ("d", "any"), "jane", times);
        let approval = approval.sign(&jane.identity).unwrap();
        let decision = Decision::Approved { approval };
        // Storing the approval requires an audit event. Its type does not matter here.
        let event = crate::state::audit::Event::StudyRevoked {
            study: hash.clone(),
            by: "test".into(),
            reason: "test".into(),
        };
        context.record(&event, Change::Decide { job: hash, decision: &decision }).await.unwrap();
    }
    let actual = study_exposure_warning(&storage, &before, &after).await.unwrap().unwrap();
    assert!(
        actual.contains("without further approval: y. ") && actual.contains(&study[..12]),
        "{actual}"
    );
    assert!(!actual.contains(&study_with_columns[..12]), "{actual}");
    let same = after.to_canonical().unwrap();
    assert_eq!(study_exposure_warning(&storage, &same, &after).await.unwrap(), None);
}

fn sample_facts() -> RegistrationFacts {
    RegistrationFacts {
        agency: "a".into(),
        dataset: "d".into(),
        records: 1,
        unit: "record".into(),
        version: 1,
        date: "2026-01-01".into(),
    }
}

#[test]
fn card_bound_equal_to_the_columns_minimum_or_maximum_gives_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    let warnings = |file: &str, table: &str, columns: &str| {
        let path = dir.path().join(file);
        std::fs::write(&path, table).unwrap();
        let records = Records::new(path, crate::datasets::records::Kind::File, None).unwrap();
        let card = DatasetCard::from_toml(&format!("{CARD}{columns}"), sample_facts()).unwrap();
        check_against_table(card, &records)
            .map(|draft| draft.warnings)
            .map_err(|error| error.to_string())
    };
    let table = "age,sex\n31,f\n17,m\n90,f\n";
    let age =
        |min: u32, max: u32| format!("[columns.age]\nnumber = {{ min = {min}, max = {max} }}\n");
    assert_eq!(warnings("t.csv", table, &age(0, 120)), Ok(Vec::new()));
    assert_eq!(warnings("t.csv", table, "[columns.sex]\n"), Ok(Vec::new()));
    let found = warnings("t.csv", table, &age(17, 120)).unwrap();
    assert!(found.len() == 1 && found[0].contains("columns.age.number: min = 17"), "{found:?}");
    assert_eq!(warnings("t.csv", table, &age(17, 90)).unwrap().len(), 2);
    // Without a header, the table may have any column.
    let lines = "{\"age\": 31}\n{\"age\": 17}\n";
    assert_eq!(warnings("t.jsonl", lines, &age(0, 31)).unwrap().len(), 1);
    assert_eq!(warnings("t.jsonl", lines, "[columns.sex]\n"), Ok(Vec::new()));
}

#[tokio::test]
async fn card_that_reads_cells_differently_gives_a_new_version() {
    let (root, dir) =
        node_with_table(&format!("age,sex\n-9,1\n90+,2\n{}", "40,1\n".repeat(30))).await;
    let storage = dir.storage().await.unwrap();
    let current = async || {
        let row = storage.datasets().await.unwrap().remove(0);
        let tracker = crate::datasets::version::VersionTracker::for_dataset(&row, b"salt");
        let ages = row.records().unwrap().column_contents(&["age".to_owned()]).unwrap();
        (tracker.current().unwrap(), ages[0].range)
    };
    let without_card = current().await;
    assert_eq!(without_card.1, Some((-9.0, 40.0)));
    let bounds = format!("{CARD}[columns.age]\nnumber = {{ min = 0, max = 120 }}\n");
    publish_file(&root, &dir, &bounds).await.unwrap();
    assert_eq!(current().await, without_card);
    let rules = bounds.replace("120 }", "120, coded = { \"90+\" = 90 } }\nmissing = [\"-9\"]");
    publish_file(&root, &dir, &rules).await.unwrap();
    let with_rules = current().await;
    assert_ne!(with_rules.0, without_card.0);
    assert_eq!(with_rules.1, Some((40.0, 90.0)));
    publish_file(&root, &dir, &rules.replace("120", "110")).await.unwrap();
    assert_eq!(current().await, with_rules);
    let withdraw = CardAction { withdraw: true, ..CardAction::default() };
    run_card_action(&dir, "d", &withdraw, false, Default::default()).await.unwrap();
    assert_eq!(current().await, without_card);
    let events =
        storage.audit_lines_with(&[crate::state::audit::DATASET_EVENT_MARKER]).await.unwrap();
    assert_eq!(events.len(), 2, "{events:?}");
}

#[test]
fn a_picture_must_have_as_many_values_as_the_table_has_pixel_columns() {
    let header = ["label", "p0", "p1", "p2", "p3"].map(str::to_owned);
    for (width, mistakes) in [(1, 1), (2, 0), (3, 1)] {
        let text = format!("{CARD}[columns.p0]\npicture = {{ height = 2, width = {width} }}\n");
        let card = DatasetCard::from_toml(&text, sample_facts()).unwrap();
        for mapped in [None, Some(Shape { width: 2, height: 2, channels: 1 })] {
            assert_eq!(
                wrong_picture_sizes(&card, Some(&header), mapped).len(),
                mistakes,
                "{width}"
            );
        }
        let as_many_pixels = Shape { width: 4, height: 1, channels: 1 };
        assert_eq!(wrong_picture_sizes(&card, Some(&header), Some(as_many_pixels)).len(), 1);
    }
}

#[tokio::test]
async fn a_card_that_was_read_from_the_records_is_refused_with_the_reason() {
    let (root, dir) = node_with_table("age\n31\n").await;
    let error =
        publish_file(&root, &dir, &format!("from_records = true\n{CARD}")).await.unwrap_err();
    assert!(error.contains("were read from the records"), "{error}");
    assert!(published_card(&dir).await.is_none());
}

#[test]
fn a_default_record_count_that_one_row_decides_has_a_warning() {
    let warned = (0..150).filter(|rows| disclosure::row_count_warning(*rows).is_some());
    assert_eq!(Vec::from_iter(warned), [90, 91, 136, 137]);
}
