//! Tests of large values in files beside an SQLite database.

use std::fs;
use std::path::{Path, PathBuf};

use tributary_daemon::database::files::MIN_FILE_BYTES;
use tributary_launcher::syncs;

use super::*;
use crate::{CertifiedState, Commit, Destination};

/// Returns a value that is just large enough for a file, and differs in each round.
fn value(round: u32) -> Vec<u8> {
    round.to_le_bytes().repeat(MIN_FILE_BYTES / 4)
}

fn step(round: u32) -> Commit {
    let certified = CertifiedState { round, bytes: value(round), certificate: vec![1] };
    Commit { certified: Some(certified), ..Commit::default() }
}

fn sum(round: u32) -> Commit {
    Commit { sum: Some((round, value(round))), ..Commit::default() }
}

async fn with_job(folder: &Path) -> Store {
    let store = Store::open(&folder.join("a.db")).await.unwrap();
    store.submit("j", "toy", "spec", "local", 1, None).await.unwrap();
    store
}

async fn files(store: &Store) -> Vec<PathBuf> {
    let folder = store.local_objects_location().await.unwrap().unwrap();
    fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect()
}

/// Returns the round of the stored state, after checking its bytes.
async fn stored_round(store: &Store) -> u32 {
    let state = store.state("j").await.unwrap().unwrap();
    assert!(state.bytes == value(state.round));
    state.round
}

#[tokio::test]
async fn superseded_and_pruned_values_are_deleted_at_once() {
    let dir = tempfile::tempdir().unwrap();
    // Each value takes three objects.
    let store = Store { piece_size: 3_000, ..with_job(dir.path()).await };
    for round in 0..3 {
        store.commit("j", &step(round)).await.unwrap();
        assert_eq!((stored_round(&store).await, files(&store).await.len()), (round, 3));
    }
    store.commit("j", &sum(0)).await.unwrap();
    // A commit that fails leaves no file.
    store.commit("j", &sum(0)).await.unwrap_err();
    assert!(store.sum("j", 0).await.unwrap() == Some(value(0)) && files(&store).await.len() == 6);
    let inline = "SELECT (SELECT count(*) FROM piece) + (SELECT length(bytes) FROM state)";
    assert_eq!(query_scalar::<i64>(inline).fetch_one(&store.pool).await.unwrap(), 0);
    store.prune_sum("j", 0).await.unwrap();
    store.compact().await.unwrap();
    assert_eq!((stored_round(&store).await, files(&store).await.len()), (2, 3));
}

#[tokio::test]
async fn pinned_files_and_those_of_a_crash_are_deleted_later() {
    let dir = tempfile::tempdir().unwrap();
    let store = with_job(dir.path()).await;
    store.commit("j", &step(0)).await.unwrap();
    let pin = store.pin_local_objects().unwrap();
    store.commit("j", &step(1)).await.unwrap();
    assert!(!store.sweep_local_objects().await.unwrap() && files(&store).await.len() == 2);
    drop(pin);
    store.commit("j", &step(2)).await.unwrap();
    assert_eq!(files(&store).await.len(), 1);
    // A process has written a value, and died before its commit.
    store.put_objects(Some(&value(3)), &mut Vec::new()).await.unwrap();
    let restarted = Store::open(&dir.path().join("a.db")).await.unwrap();
    assert!(restarted.sweep_local_objects().await.unwrap());
    assert_eq!((stored_round(&restarted).await, files(&restarted).await.len()), (2, 1));
}

#[tokio::test]
async fn a_backup_during_rounds_is_whole_and_its_job_continues_without_touching_the_original() {
    let dir = tempfile::tempdir().unwrap();
    let service = with_job(dir.path()).await;
    let command = Store::open(&dir.path().join("a.db")).await.unwrap();
    service.commit("j", &step(0)).await.unwrap();
    let copies = [0, 1, 2].map(|number| dir.path().join(format!("copy-{number}.db")));
    let rounds = async {
        for round in 1..40 {
            service.commit("j", &step(round)).await.unwrap();
        }
    };
    let backups = async {
        for copy in &copies {
            assert_eq!(command.snapshot(copy).await.unwrap().incomplete_jobs().count(), 0);
        }
    };
    tokio::join!(rounds, backups);
    for copy in &copies {
        // The state is in the database, as earlier releases stored it.
        let restored = Store::open(copy).await.unwrap();
        assert_eq!(restored.local_objects_location().await.unwrap(), None);
        restored.commit("j", &step(stored_round(&restored).await + 100)).await.unwrap();
        assert!(restored.sweep_local_objects().await.unwrap());
        assert!(stored_round(&restored).await >= 100 && files(&restored).await.len() == 1);
    }
    assert_eq!(stored_round(&service).await, 39);
}

#[tokio::test]
async fn a_damaged_or_missing_file_is_named_and_recorded_as_lost() {
    let dir = tempfile::tempdir().unwrap();
    let store = with_job(dir.path()).await;
    store.commit("j", &step(0)).await.unwrap();
    let file = files(&store).await.remove(0);
    for (content, problem) in [(Some(value(1)), "was changed"), (None, "is missing")] {
        content.map_or_else(|| fs::remove_file(&file), |bytes| fs::write(&file, bytes)).unwrap();
        let error = store.state("j").await.unwrap_err().to_string();
        assert!(error.contains(file.to_str().unwrap()) && error.contains(problem), "{error}");
        assert_eq!(store.lost_objects().await.unwrap().len(), 1);
        fs::write(&file, value(0)).unwrap();
        store.recheck_lost_objects().await.unwrap();
        assert_eq!(store.lost_objects().await.unwrap(), []);
    }
    fs::remove_file(&file).unwrap();
    store.find_lost_local_objects().await.unwrap();
    assert_eq!(store.lost_objects().await.unwrap().len(), 1);
}

#[tokio::test]
async fn an_outdated_copy_of_the_database_file_keeps_the_newer_objects_of_the_original() {
    let dir = tempfile::tempdir().unwrap();
    let [original, outdated] = ["a.db", "outdated.db"].map(|name| dir.path().join(name));
    let store = with_job(dir.path()).await;
    store.commit("j", &sum(0)).await.unwrap();
    query("PRAGMA wal_checkpoint(TRUNCATE)").execute(&store.pool).await.unwrap();
    store.close().await;
    fs::copy(&original, &outdated).unwrap();
    let store = Store::open(&original).await.unwrap();
    store.commit("j", &sum(1)).await.unwrap();
    // These are the steps of a service in its first day, with a round during a backup.
    let copy = Store::open(&outdated).await.unwrap();
    copy.find_lost_local_objects().await.unwrap();
    copy.commit("j", &step(0)).await.unwrap();
    let pin = copy.pin_local_objects().unwrap();
    copy.commit("j", &step(1)).await.unwrap();
    drop(pin);
    assert!(copy.resume_local_sweep().await.unwrap() && files(&copy).await.len() == 3);
    assert!(store.sum("j", 1).await.unwrap() == Some(value(1)));
}

#[tokio::test]
async fn local_objects_stay_readable_with_an_object_store_and_are_copied() {
    let dir = tempfile::tempdir().unwrap();
    let store = with_job(dir.path()).await;
    for commit in [step(0), sum(0)] {
        store.commit("j", &commit).await.unwrap();
    }
    assert_eq!(store.check_objects().await.unwrap(), None);
    let store = store.with_objects(Objects::folder(dir.path().join("objects"))).await.unwrap();
    store.commit("j", &step(1)).await.unwrap();
    store.sweep_objects().await.unwrap();
    assert_eq!((files(&store).await.len(), store.lost_objects().await.unwrap().len()), (1, 0));
    let copy = dir.path().join("copy.db");
    store.copy_to(&Destination::File(copy.clone()), None, &[7; 32]).await.unwrap();
    let copy = Store::open(&copy).await.unwrap();
    assert!(stored_round(&copy).await == 1 && copy.sum("j", 0).await.unwrap() == Some(value(0)));
}

#[tokio::test]
#[ignore = "the child process of the test below, which starts it"]
async fn traced_child() {
    let Some(folder) = std::env::var_os(syncs::FOLDER) else { return };
    let store = with_job(Path::new(&folder)).await;
    for round in 0..2 {
        store.commit("j", &step(round)).await.unwrap();
    }
}

#[test]
fn the_file_and_its_folder_are_synced_before_the_commit_and_the_old_file_is_deleted_after_it() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().canonicalize().unwrap();
    let name_of = |path: &Path| {
        let depth = path.ancestors().position(|folder| folder.ends_with("local-objects"));
        let name = depth.map(|depth| ["parent", "folder", "object"][depth]);
        name.or(path.ends_with("a.db-wal").then_some("log"))
    };
    let child = "values::object_rows::local_tests::traced_child";
    let Some(calls) = syncs::trace_test(child, &folder, name_of).unwrap() else { return };
    let (calls, round) =
        (calls.join(", "), "write object, sync object, sync folder, write log, sync log");
    assert!(calls.contains(&format!("sync parent, {round}, {round}, delete object")), "{calls}");
}
