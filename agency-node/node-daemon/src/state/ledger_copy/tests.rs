//! Tests that the copy follows the ledger, that a write which cannot be copied fails, and that every damage is noticed.

use std::sync::Arc;

use super::*;
use crate::engine::StateChange;
use crate::fixtures::enrolled_data_dir;
use crate::state::storage::{DurableStore as _, Storage, StorageError};

/// A daemon's storage with an empty copy in the folder `copy`.
struct Fixture {
    root: tempfile::TempDir,
    storage: Storage,
    copy: Arc<LedgerCopy>,
    chain: tributary_ledger::Chain,
}

impl Fixture {
    async fn new() -> Self {
        let (root, dir) = enrolled_data_dir();
        let location = root.path().join("copy").display().to_string();
        std::fs::create_dir(&location).unwrap();
        let settings = LedgerCopyConfig { location, ..LedgerCopyConfig::default() };
        let copy = Arc::new(LedgerCopy::new(settings, dir.path()));
        copy.write(&[], &dir.identity().unwrap(), false).await.unwrap();
        let storage = dir.storage().await.unwrap().with_copy(Some(copy.clone())).requiring_copy();
        Self { root, storage, copy, chain: tributary_ledger::Chain::new() }
    }

    /// Appends entries in one transaction.
    async fn append(&mut self, count: usize) -> Result<(), StorageError> {
        let entry = |_| self.chain.append("t", "k", serde_json::json!({}), |_| [0; 64]).unwrap();
        let changes: Vec<_> = (0..count).map(entry).map(StateChange::Ledger).collect();
        let writes: Vec<_> = changes.iter().map(crate::state::storage::Write::Change).collect();
        self.storage.write(&writes).await
    }

    fn file(&self, name: &str) -> PathBuf {
        self.root.path().join("copy").join(name)
    }

    async fn assert_complete(&self) {
        let lines = self.storage.ledger_lines().await.unwrap();
        assert_eq!(self.copy.read_all().await.unwrap().lines, lines);
    }
}

fn problem(result: Result<(), StorageError>) -> CopyProblem {
    match result {
        Err(StorageError::Copy(error)) => error.problem,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn copy_is_complete_after_every_write_across_segment_boundaries() {
    let mut fixture = Fixture::new().await;
    for count in [0, 1, 62, 1, 1, 63, 150] {
        fixture.append(count).await.unwrap();
        fixture.assert_complete().await;
    }
}

#[tokio::test]
async fn write_fails_while_the_copy_is_away_and_the_copy_catches_up() {
    let mut fixture = Fixture::new().await;
    fixture.append(2).await.unwrap();
    let (folder, away) = (fixture.file(""), fixture.root.path().join("away"));
    std::fs::rename(&folder, &away).unwrap();
    // An empty mount point must not become a new copy.
    std::fs::create_dir(&folder).unwrap();
    assert_eq!(problem(fixture.append(1).await), CopyProblem::Absent);
    assert!(!fixture.file(NEWEST).exists());
    // The head file stays within the copy, so a restore from the copy is accepted.
    assert_eq!(fixture.storage.ledger_head().read().unwrap().unwrap().length, 2);
    std::fs::rename(&away, &folder).unwrap();
    fixture.storage.update_copy().await.unwrap();
    fixture.assert_complete().await;
}

#[tokio::test]
async fn every_truncation_and_a_missing_or_altered_segment_is_noticed() {
    let mut fixture = Fixture::new().await;
    fixture.append(66).await.unwrap();
    let is_damaged = async || {
        matches!(fixture.copy.read_all().await.unwrap_err().problem, CopyProblem::Damaged(_))
    };
    let newest = std::fs::read_to_string(fixture.file(NEWEST)).unwrap();
    for length in 0..newest.trim_end().len() {
        std::fs::write(fixture.file(NEWEST), &newest[..length]).unwrap();
        assert!(is_damaged().await, "{length}");
    }
    // Shortening the header too invalidates its signature.
    std::fs::write(fixture.file(NEWEST), newest.replacen("\"66:", "\"65:", 1)).unwrap();
    assert!(fixture.copy.read_newest().await.is_err());
    std::fs::write(fixture.file(NEWEST), newest).unwrap();
    let segment = fixture.file(&segment_name(0));
    let text = std::fs::read_to_string(&segment).unwrap();
    std::fs::write(&segment, text.replacen("\"k\"", "\"x\"", 1)).unwrap();
    assert!(is_damaged().await);
    std::fs::remove_file(segment).unwrap();
    assert!(is_damaged().await);
}

#[tokio::test]
async fn longer_forked_foreign_or_closed_copy_is_never_overwritten() {
    let mut fixture = Fixture::new().await;
    fixture.append(2).await.unwrap();
    let dir = crate::data_dir::DataDir::open(fixture.storage.dir()).unwrap();
    let (own, other) = (dir.identity().unwrap(), Identity::generate().unwrap());
    let ledger = |length: usize, at: &str| {
        let mut chain = tributary_ledger::Chain::new();
        let entry = |_| chain.append(at, "k", serde_json::json!({}), |_| [0; 64]).unwrap();
        (0..length).map(entry).map(|entry| entry.to_line().unwrap()).collect::<Vec<_>>()
    };
    let foreign = CopyProblem::Foreign(other.verifying_key().fingerprint());
    for (lines, identity, is_closed, expected) in [
        (ledger(3, "t"), &own, false, CopyProblem::Ahead { copied: 3, own: 2 }),
        (ledger(3, "u"), &own, false, CopyProblem::Forked),
        (ledger(1, "u"), &own, false, CopyProblem::Forked),
        (ledger(1, "u"), &other, false, foreign.clone()),
        (ledger(0, "t"), &other, false, foreign),
        (ledger(1, "t"), &own, true, CopyProblem::Closed),
    ] {
        fixture.copy.write(&lines, identity, is_closed).await.unwrap();
        assert_eq!(problem(fixture.storage.update_copy().await), expected);
        assert_eq!(fixture.copy.read_all().await.unwrap().lines, lines);
    }
    // After the node has replaced its signing key, it continues its own ledger's copy.
    fixture.copy.write(&ledger(2, "t"), &other, false).await.unwrap();
    fixture.storage.update_copy().await.unwrap();
    assert_eq!(fixture.copy.read_all().await.unwrap().header.key, own.verifying_key());
}

#[test]
fn settings_suit_the_location_and_survive_mistakes_in_other_sections() {
    let read = LedgerCopyConfig::from_node_settings;
    assert_eq!(read("not toml\n# [ledger_copy]"), Ok(None));
    assert!(read("unknown = 1\n[ledger_copy]\nlocation = '/mnt/a'").unwrap().is_some());
    for wrong in
        ["not toml", "location = 'a'", "location = 's3://b/p'", "location = '/a'\nregion = 'r'"]
    {
        assert!(read(&format!("[ledger_copy]\n{wrong}")).is_err(), "{wrong}");
    }
}
