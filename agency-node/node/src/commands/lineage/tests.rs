//! Tests of the lineage of a job that continued with a new dataset version.

use tributary_job::source::{ApprovalKind, SignedSource, SourceStatement};

use super::*;
use crate::fixtures::{enrolled_data_dir, withdrawn};
use crate::state::audit::{Event, event};
use crate::state::storage::{Change, Source, Storage};

const HASH: &str = "1f2e3d4c";

fn source(version: &str, card: &str) -> SignedSource {
    let statement = SourceStatement {
        version: SourceStatement::VERSION,
        job: HASH.into(),
        agency: "a".into(),
        dataset: "d".into(),
        card: Some(card.into()),
        dataset_version: version.into(),
        approval: ApprovalKind::Steward,
        study: None,
        until: None,
        extensions: Default::default(),
        critical: Vec::new(),
    };
    let key = tributary_secagg::Identity::generate().unwrap();
    let (statement, signature) = statement.sign(&key).unwrap();
    SignedSource { statement, signature: hex::encode(signature), card: None, from_round: 0 }
}

fn accepted(hash: &str, version: &str) -> Event {
    let job = event::Job {
        hash: hash.into(),
        name: "toy".into(),
        dataset: "d".into(),
        mode: "record".into(),
        epsilon: Some(1.5),
        delta: 1e-6,
        rounds: 3,
        agencies: vec!["a".into(), "b".into()],
        asks: None,
    };
    let (grounds, dataset_version) = ("approved by jane".to_owned(), version.to_owned());
    Event::JobAccepted { job, grounds, dataset_version, source: Some(source(version, "one")) }
}

/// Returns the event as release 0.7.0 wrote it.
fn resumed(version: &str, card: &str) -> Event {
    let (job, grounds) = (HASH.to_owned(), "approved by joe".to_owned());
    Event::JobResumed { job, grounds, dataset_version: None, source: Some(source(version, card)) }
}

/// Returns the audit event for one charged attempt, in which a noisy vector leaves the agency.
fn release(round: u32, attempt: u16) -> Event {
    Event::Release {
        job: HASH.into(),
        round,
        attempt,
        operation: "training".into(),
        dataset: "d".into(),
        rdp: 0.1,
        epsilon_spent: Some(0.5),
    }
}

/// Appends the events to the audit log, with timestamps one minute apart.
async fn append_events(storage: &Storage, first_minute: u32, events: Vec<Event>) {
    for (minute, event) in (first_minute..).zip(events) {
        let at = format!("2026-01-01T00:{minute:02}:00Z");
        storage.record(&at, &event, Change::None).await.unwrap();
    }
}

#[tokio::test]
async fn lineage_tells_contents_apart_that_share_a_source_statement() {
    let (_root, dir) = enrolled_data_dir();
    let read = |content: &str, source| Event::JobResumed {
        job: HASH.to_owned(),
        grounds: "approved by joe".to_owned(),
        dataset_version: Some(content.to_owned()),
        source,
    };
    let events = vec![
        accepted(HASH, "first"),
        read("second", Some(source("registered", "one"))),
        release(0, 0),
        read("third", None),
        release(1, 0),
        // The job resumes after a pause.
        read("third", None),
        release(2, 0),
    ];
    append_events(&dir.storage().await.unwrap(), 0, events).await;
    let lineage = report(&dir, HASH).await.unwrap();
    let parts = lineage.job.parts.iter().map(|part| (&*part.dataset_version, part.rounds_charged));
    assert_eq!(Vec::from_iter(parts), [("first", 0), ("second", 1), ("third", 2)]);
    assert_eq!(lineage.to_string().matches("stated to others as version registered").count(), 2);
}

#[tokio::test]
async fn lineage_lists_each_dataset_version_with_its_charges() {
    let (root, dir) = enrolled_data_dir();
    let path = root.path().join("t.csv");
    std::fs::write(&path, "wert,y\n1,0\n").unwrap();
    let mapping = Some("[columns.x]\nfrom = \"wert\"\n".to_owned());
    let row = DatasetRow {
        name: "d".into(),
        path: path.to_str().unwrap().into(),
        declared_records: 10,
        content: None,
        source: Source { kind: String::new(), mapping, ..Default::default() },
    };
    let storage = dir.storage().await.unwrap();
    storage.add_dataset(&row, None).await.unwrap();
    let current_version =
        VersionTracker::for_dataset(&row, &storage.salt().await.unwrap()).current().unwrap();
    let (dataset, was, is) = ("d".to_owned(), "old".to_owned(), current_version.clone());
    let events = vec![
        accepted("1f2e0000", "other"),
        accepted(HASH, "old"),
        release(0, 0),
        release(1, 0),
        release(1, 1),
        // A restart logs the same dataset version and card again, which must not start a new part of the lineage.
        resumed("old", "one"),
        Event::DatasetChanged { dataset, was, is },
        resumed(&current_version, "two"),
        release(2, 0),
    ];
    append_events(&storage, 0, events).await;

    let lineage = report(&dir, "1f2e3d").await.unwrap();
    let [first, second] = &lineage.job.parts[..] else { panic!("{:?}", lineage.job.parts) };
    assert_eq!((first.dataset_version.as_str(), first.rounds_charged), ("old", 2));
    assert_eq!(first.attempts_charged, 3);
    assert_eq!(first.changed.as_deref(), Some("2026-01-01T00:06:00Z"));
    assert_eq!(first.to.as_deref(), Some("2026-01-01T00:07:00Z"));
    assert_eq!((&second.dataset_version, second.rounds_charged), (&current_version, 1));
    assert_eq!((&second.to, &second.changed), (&None, &None));
    let text = lineage.to_string();
    for expected_text in [
        "t.csv (csv, 1 mapped column)",
        "file or mapping changed at 2026-01-01T00:06:00Z",
        "file and mapping are unchanged",
        "approved by joe",
        "card two",
        "2 rounds charged, in 3 attempts",
        "in progress",
        "from = \"wert\"",
    ] {
        assert!(text.contains(expected_text), "{expected_text} is not in:\n{text}");
    }

    let (job, outcome) = (HASH.to_owned(), "completed".to_owned());
    append_events(&storage, 20, vec![Event::JobEnded { job, outcome }]).await;
    let (row, dataset, by) = (withdrawn("d"), "d".to_owned(), "root".to_owned());
    let event = Event::DatasetWithdrawn { dataset, reason: row.reason.clone(), by };
    storage.record("2026-01-02T00:00:00Z", &event, Change::Withdraw(&row)).await.unwrap();
    std::fs::remove_file(&path).unwrap();
    let lineage = report(&dir, HASH).await.unwrap();
    assert_eq!(lineage.job.parts[1].to.as_deref(), Some("2026-01-01T00:20:00Z"));
    let text = lineage.to_string();
    for expected_text in
        ["withdrawn since 2026", "cannot be read now", "it is unknown whether", "completed"]
    {
        assert!(text.contains(expected_text), "{expected_text} is not in:\n{text}");
    }
    let json = serde_json::to_value(&lineage).unwrap();
    assert_eq!(json["parts"][0]["statement"]["card"], "one");
    assert_eq!(json["registered"]["mapping"], "[columns.x]\nfrom = \"wert\"\n");
}

#[tokio::test]
async fn unknown_or_ambiguous_hash_prefix_is_refused() {
    let (_root, dir) = enrolled_data_dir();
    let storage = dir.storage().await.unwrap();
    append_events(&storage, 0, vec![accepted("1f2e0000", "v"), accepted(HASH, "v")]).await;
    for (prefix, expected_text) in [("1f2e", "more of the hash"), ("77", "was accepted here")] {
        let refused = report(&dir, prefix).await.unwrap_err().to_string();
        assert!(refused.contains(expected_text), "{refused}");
    }
}
