//! Tests of model states that are kept in files.

use std::fs;

use tributary_launcher::syncs;

use super::*;

/// Returns a state that is just large enough for a file, and differs in each round.
fn state(round: u32) -> Vec<u8> {
    round.to_le_bytes().repeat(files::MIN_FILE_BYTES / 4)
}

pub(super) fn certified(round: u32) -> StateChange {
    let (state, certificate) = (state(round).into(), round.to_le_bytes().to_vec());
    StateChange::State { job: "j".into(), state, certificate, client_state: None }
}

pub(super) fn state_files(folder: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    paths.filter(|path| is_state_file(path)).collect()
}

fn is_state_file(path: &Path) -> bool {
    path.to_string_lossy().contains("node.db-state-")
}

async fn with_job(folder: &Path) -> Storage {
    let storage = Storage::open(folder).await.unwrap();
    storage.persist(&accepted(0, "j")).await.unwrap();
    storage
}

async fn stored_state(storage: &Storage) -> Vec<u8> {
    storage.model("j").await.unwrap().unwrap().state.unwrap().0
}

async fn bytes_in_database(storage: &Storage) -> i64 {
    let select =
        "SELECT length(state) + (SELECT coalesce(sum(length(bytes)), 0) FROM piece) FROM job";
    sqlx::query_scalar(select).fetch_one(&storage.pool).await.unwrap()
}

#[tokio::test]
async fn each_state_gets_a_new_file_and_the_superseded_one_is_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let storage = with_job(dir.path()).await;
    storage.persist(&StateChange::Start { job: "j".into(), state: state(9).into() }).await.unwrap();
    assert!(storage.open_jobs().await.unwrap().remove(0).start == Some(state(9)));
    for round in 0..3 {
        let before = state_files(dir.path());
        storage.persist(&certified(round)).await.unwrap();
        let after = state_files(dir.path());
        assert!(before.len() == 1 && after.len() == 1 && after != before);
        assert!(stored_state(&storage).await == state(round));
        assert_eq!(bytes_in_database(&storage).await, 0);
    }
    let ended = |job: &str| {
        let (job, outcome) = (job.to_owned(), "done".to_owned());
        StateChange::Ended { entry: None, job, outcome, keeps_tensors: false }
    };
    // An ended job keeps its certified state, but not its initial one.
    let start = StateChange::Start { job: "k".into(), state: state(9).into() };
    for change in [ended("j"), accepted(1, "k"), start, ended("k")] {
        storage.persist(&change).await.unwrap();
    }
    assert_eq!((state_files(dir.path()).len(), storage.models().await.unwrap().len()), (1, 1));
    assert!(stored_state(&storage).await == state(2));
}

#[tokio::test]
async fn a_running_job_continues_from_a_state_in_the_database() {
    let dir = tempfile::tempdir().unwrap();
    let storage = with_job(dir.path()).await;
    let earlier = Storage { min_file_bytes: usize::MAX, chunk_bytes: 9_000, ..storage.clone() };
    earlier.persist(&certified(0)).await.unwrap();
    assert!(state_files(dir.path()).is_empty() && stored_state(&storage).await == state(0));
    storage.persist(&certified(1)).await.unwrap();
    assert!(stored_state(&storage).await == state(1));
    assert_eq!(bytes_in_database(&storage).await, 0);
}

#[tokio::test]
async fn a_failed_commit_keeps_the_old_state_and_its_file_is_swept_unless_pinned() {
    let dir = tempfile::tempdir().unwrap();
    let storage = with_job(dir.path()).await;
    storage.persist(&certified(0)).await.unwrap();
    let changes = [certified(1), accepted(0, "j")];
    storage.write(&changes.each_ref().map(Write::Change)).await.unwrap_err();
    let pin = storage.pin_state_files().unwrap();
    storage.sweep_state_files().await;
    assert_eq!(state_files(dir.path()).len(), 2);
    drop(pin);
    storage.sweep_state_files().await;
    assert_eq!(state_files(dir.path()).len(), 1);
    assert!(stored_state(&storage).await == state(0));
}

#[tokio::test]
async fn a_backup_during_rounds_holds_the_state_of_its_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let (daemon, command) = (with_job(dir.path()).await, Storage::open(dir.path()).await.unwrap());
    daemon.persist(&certified(0)).await.unwrap();
    let rounds = async {
        for round in 1..40 {
            daemon.persist(&certified(round)).await.unwrap();
        }
    };
    let backups = async {
        for _ in 0..5 {
            let backup = tempfile::tempdir().unwrap();
            assert!(command.snapshot(&backup.path().join(FILE)).await.unwrap().is_empty());
            let restored = Storage::open(backup.path()).await.unwrap();
            let (bytes, certificate) = restored.model("j").await.unwrap().unwrap().state.unwrap();
            assert!(bytes == state(u32::from_le_bytes(certificate.try_into().unwrap())));
        }
    };
    tokio::join!(rounds, backups);
}

#[tokio::test]
async fn a_restored_backup_keeps_the_files_of_the_database_that_was_set_aside() {
    let (dir, aside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let storage = with_job(dir.path()).await;
    storage.persist(&certified(0)).await.unwrap();
    storage.snapshot(&aside.path().join("backup")).await.unwrap();
    storage.persist(&certified(1)).await.unwrap();
    storage.close().await;
    fs::rename(dir.path().join(FILE), aside.path().join(FILE)).unwrap();
    fs::rename(aside.path().join("backup"), dir.path().join(FILE)).unwrap();
    let restored = Storage::open(dir.path()).await.unwrap();
    restored.sweep_state_files().await;
    for round in 2..4 {
        restored.persist(&certified(round)).await.unwrap();
    }
    restored.close().await;
    assert_eq!(state_files(dir.path()).len(), 2);
    fs::rename(aside.path().join(FILE), dir.path().join(FILE)).unwrap();
    assert!(stored_state(&Storage::open(dir.path()).await.unwrap()).await == state(1));
}

#[tokio::test]
async fn a_damaged_or_missing_file_is_named_and_stops_neither_listing_nor_backups() {
    let dir = tempfile::tempdir().unwrap();
    let storage = with_job(dir.path()).await;
    storage.persist(&certified(0)).await.unwrap();
    let file = state_files(dir.path()).remove(0);
    for (content, problem) in [(Some(state(1)), "is damaged"), (None, "is missing")] {
        content.map_or_else(|| fs::remove_file(&file), |bytes| fs::write(&file, bytes)).unwrap();
        let error = storage.model("j").await.err().unwrap().to_string();
        for part in [file.to_str().unwrap(), problem, "backup restore"] {
            assert!(error.contains(part), "{error}");
        }
        assert!(storage.open_jobs().await.unwrap().remove(0).state.unwrap().0.is_empty());
        let backup = tempfile::tempdir().unwrap();
        assert_eq!(storage.snapshot(&backup.path().join(FILE)).await.unwrap().len(), 1);
    }
    fs::write(&file, state(0)).unwrap();
    assert!(stored_state(&storage).await == state(0));
}

#[tokio::test]
#[ignore = "the child process of the test below, which starts it"]
async fn traced_child() {
    let Some(folder) = std::env::var_os(syncs::FOLDER) else { return };
    let storage = with_job(Path::new(&folder)).await;
    for round in 0..2 {
        storage.persist(&certified(round)).await.unwrap();
    }
}

#[test]
fn the_file_and_its_folder_are_synced_before_the_commit_and_the_old_file_is_deleted_after_it() {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().canonicalize().unwrap();
    let name_of = |path: &Path| {
        let names = [
            (is_state_file(path), "state"),
            (path == folder, "folder"),
            (path.ends_with("node.db-wal"), "log"),
        ];
        names.into_iter().find_map(|(matches, name)| matches.then_some(name))
    };
    let child = "state::storage::tests::state_files::traced_child";
    let Some(calls) = syncs::trace_test(child, &folder, name_of).unwrap() else { return };
    let (calls, round) =
        (calls.join(", "), "write state, sync state, sync folder, write log, sync log");
    assert!(calls.contains(&format!("{round}, {round}, delete state")), "{calls}");
}
