//! Tests of the store on SQLite.

use std::time::Duration;

use sqlx::sqlite::{SqliteConnectOptions, SqlitePoolOptions};
use tributary_daemon::database;

use super::*;
use crate::{CertifiedState, Commit, JobState, schema};

#[cfg(unix)]
#[tokio::test]
async fn only_the_owner_can_read_a_new_or_an_existing_database() {
    use std::os::unix::fs::PermissionsExt as _;
    let dir = tempfile::tempdir().unwrap();
    let files = ["a.db", "a.db-wal", "a.db-shm"].map(|name| dir.path().join(name));
    let modes =
        || files.each_ref().map(|file| file.metadata().unwrap().permissions().mode() & 0o777);
    let _open = Store::open(&files[0]).await.unwrap();
    assert_eq!(modes(), [0o600; 3]);
    for file in &files {
        std::fs::set_permissions(file, std::fs::Permissions::from_mode(0o644)).unwrap();
    }
    Store::open(&files[0]).await.unwrap();
    assert_eq!(modes(), [0o600; 3]);
}

#[tokio::test]
async fn large_value_is_split_and_replacement_leaves_no_stale_pieces() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.db");
    let store = Store { piece_size: 4, ..Store::open(&path).await.unwrap() };
    store.submit("j", "n", "spec", "local", 5, None).await.unwrap();
    let value = |length: u8| (0..length).collect::<Vec<u8>>();
    for (round, length) in (0_u32..).zip([0_u8, 3, 4, 5, 8, 30, 9, 1]) {
        let certified = Some(CertifiedState { round, bytes: value(length), certificate: vec![1] });
        let sum = Some((round, value(length)));
        store.commit("j", &Commit { certified, sum, ..Commit::default() }).await.unwrap();
        assert_eq!(store.state("j").await.unwrap().unwrap().bytes, value(length));
        assert_eq!(store.sum("j", round).await.unwrap(), Some(value(length)));
        // The table `piece` holds all of a value's 4-byte pieces except the first.
        let pieces = query_scalar("SELECT count(*) FROM piece WHERE what = 'state'");
        let pieces: i64 = pieces.fetch_one(&store.pool).await.unwrap();
        assert_eq!(pieces, i64::from(length.div_ceil(4).saturating_sub(1)), "{length}");
    }
    assert_eq!(store.summed_rounds("j").await.unwrap(), (0..8).collect::<Vec<_>>());
    assert_eq!(store.sum("j", 8).await.unwrap(), None);
    // Values stay readable in a snapshot that is opened with a different piece size.
    let copy = dir.path().join("copy.db");
    store.snapshot(&copy).await.unwrap();
    let copy = Store::open(&copy).await.unwrap();
    assert_eq!(copy.sum("j", 5).await.unwrap(), Some(value(30)));
}

#[tokio::test]
async fn waiting_for_a_state_ends_with_the_state_or_the_limit() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.db");
    let (store, other_process) =
        (Store::open(&path).await.unwrap(), Store::open(&path).await.unwrap());
    let (is_done, hour) = (|state, _: &str| state == JobState::Done, Duration::from_secs(3600));
    assert_eq!(store.wait_for_job_state("unknown", hour, is_done).await.unwrap(), None);
    for (job, writer) in [("own", &store), ("other", &other_process)] {
        store.submit(job, "n", "spec", "local", 5, None).await.unwrap();
        let found = store.wait_for_job_state(job, Duration::from_millis(1), is_done).await;
        assert_eq!(found.unwrap().unwrap().0, JobState::Waiting);
        let run = async {
            for state in [JobState::Training, JobState::Done] {
                let commit = Commit { state: Some((state, String::new())), ..Commit::default() };
                writer.commit(job, &commit).await.unwrap();
            }
        };
        let (found, ()) = tokio::join!(store.wait_for_job_state(job, hour, is_done), run);
        assert_eq!(found.unwrap().unwrap().0, JobState::Done);
    }
}

#[tokio::test]
async fn full_disk_error_names_the_folder_and_is_temporary() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.db");
    let store = Store::open(&path).await.unwrap();
    store.submit("j", "n", "spec", "local", 5, None).await.unwrap();
    let size_limited = sqlite::options(&path).pragma("max_page_count", "100");
    let size_limited =
        Store { pool: Pool::Sqlite(sqlite::open(size_limited).await.unwrap()), ..store.clone() };
    // The sum goes into a file, and the log entry fills the database.
    let sum = |bytes| Commit {
        sum: Some((0, vec![7; bytes])),
        log_entries: vec![(0, "x".repeat(bytes))],
        ..Commit::default()
    };
    // Fail more often than the pool has connections, to show that no connection stays stuck in a transaction that
    // SQLite rolled back.
    for _ in 0..9 {
        let disk_full_error = size_limited.commit("j", &sum(1 << 20)).await.unwrap_err();
        assert_eq!(disk_full_error.failure_cause(), FailureCause::Full, "{disk_full_error}");
        assert!(disk_full_error.failure_cause().is_temporary());
        let message = disk_full_error.to_string();
        assert!(message.contains(dir.path().to_str().unwrap()), "{message}");
        assert!(message.contains("Free disk space") && !message.contains("backup"), "{message}");
    }
    let objects = store.local_objects_location().await.unwrap().unwrap();
    assert_eq!(std::fs::read_dir(objects).unwrap().count(), 0, "failed commits leave no file");
    size_limited.commit("j", &Commit::default()).await.unwrap();
    store.commit("j", &sum(1 << 20)).await.unwrap();
    // Storing a second sum for the same round is an error of that job only, not a store outage.
    let duplicate_error = store.commit("j", &sum(1)).await.unwrap_err();
    assert_eq!(duplicate_error.failure_cause(), FailureCause::Operation);
}

#[tokio::test]
async fn job_log_persists_after_reopening() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.db");
    let store = Store::open(&path).await.unwrap();
    store.submit("j", "n", "spec", "local", 5, None).await.unwrap();
    let commit = Commit { log_entries: vec![(0, "line".into())], ..Commit::default() };
    store.commit("j", &commit).await.unwrap();
    store.close().await;
    let reopened = Store::open(&path).await.unwrap();
    assert_eq!(reopened.job_log("j").await.unwrap(), ["line"]);
}

#[tokio::test]
async fn snapshot_is_consistent_during_concurrent_writes() {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("a.db")).await.unwrap();
    store.submit("j", "n", "spec", "local", 5, None).await.unwrap();
    let writer = store.clone();
    let writes = tokio::spawn(async move {
        for i in 0..200_u64 {
            let log_entries = vec![(i, format!("line {i}"))];
            writer.commit("j", &Commit { log_entries, ..Commit::default() }).await.unwrap();
        }
    });
    let copy = dir.path().join("copy.db");
    while store.job_log("j").await.unwrap().len() < 20 {}
    store.snapshot(&copy).await.unwrap();
    writes.await.unwrap();
    assert!(store.snapshot(&copy).await.is_err(), "an existing file must not be overwritten");
    let copied = Store::open(&copy).await.unwrap().job_log("j").await.unwrap();
    assert!((20..=200).contains(&copied.len()), "{}", copied.len());
    for (i, line) in copied.iter().enumerate() {
        assert_eq!(*line, format!("line {i}"), "the job log must have no gap");
    }
}

/// Populates a database with the schema of version 0.1.0, and opens it with the current code.
#[tokio::test]
async fn migration_from_the_first_schema_preserves_all_data() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.db");
    let options = SqliteConnectOptions::new().filename(&path).create_if_missing(true);
    let pool = SqlitePoolOptions::new().connect_with(options).await.unwrap();
    let mut old_migrator = database::migrator(schema::MIGRATIONS);
    let old_migrations: Vec<_> =
        old_migrator.migrations.iter().filter(|m| m.version <= 1).cloned().collect();
    assert_eq!(old_migrations.len(), 1);
    old_migrator.migrations = old_migrations.into();
    old_migrator.run(&pool).await.unwrap();
    for statement in [
        "INSERT INTO agency VALUES ('nih', x'0101010101010101010101010101010101010101010101010101010101010101', 7, NULL)",
        "INSERT INTO job VALUES ('j', 'toy', 'name = 1', 5, 'training', '', '{}', '{}', x'02')",
        "INSERT INTO record VALUES ('j', 0, 'line 0')",
        "INSERT INTO published_sum VALUES ('j', 0, x'03')",
        "INSERT INTO state VALUES ('j', 1, x'04', x'05')",
    ] {
        sqlx::query(statement).execute(&pool).await.unwrap();
    }
    pool.close().await;
    let store = Store::open(&path).await.unwrap();
    let agency = store.agencies().await.unwrap().remove(0);
    assert_eq!((agency.name.as_str(), agency.enrolled_at), ("nih", 7));
    let job = store.job("j").await.unwrap().unwrap();
    assert_eq!((job.state, job.submitter.as_str()), (JobState::Training, "local"));
    assert_eq!(job.from_job, None);
    assert_eq!(store.job_log("j").await.unwrap(), ["line 0"]);
    assert_eq!(store.sums("j").await.unwrap(), [(0, vec![3])]);
    assert_eq!(store.state("j").await.unwrap().unwrap().certificate, [5]);
    assert_eq!(store.audit_log().await.unwrap(), [""; 0]);
}

#[tokio::test]
async fn migration_assumes_that_agencies_with_datasets_support_manifest_version_12() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.db");
    let options = SqliteConnectOptions::new().filename(&path).create_if_missing(true);
    let pool = SqlitePoolOptions::new().connect_with(options).await.unwrap();
    let mut old_migrator = database::migrator(schema::MIGRATIONS);
    // Stop before migration 160, which adds the agencies' manifest versions.
    old_migrator.migrations.to_mut().retain(|migration| migration.version <= 150);
    old_migrator.run(&pool).await.unwrap();
    for statement in [
        "INSERT INTO agency (name, signing_key, enrolled_at) VALUES ('nih', x'01', 7), ('va', x'02', 7)",
        "INSERT INTO offer (agency, dataset, records) VALUES ('nih', 'toy', 300)",
    ] {
        sqlx::query(statement).execute(&pool).await.unwrap();
    }
    pool.close().await;
    let store = Store::open(&path).await.unwrap();
    assert_eq!(store.manifest_versions().await.unwrap(), [("nih".to_owned(), 12)].into());
}

#[tokio::test]
async fn schema_of_a_newer_version_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.db");
    let store = Store::open(&path).await.unwrap();
    query(
        "INSERT INTO _sqlx_migrations (version, description, success, checksum, execution_time)
         VALUES (9999, 'future', 1, x'00', 0)",
    )
    .execute(&store.pool)
    .await
    .unwrap();
    store.close().await;
    assert!(matches!(Store::open(&path).await, Err(StoreError::Migration(_))));
}

#[tokio::test]
async fn non_database_file_is_rejected_and_left_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("a.db");
    std::fs::write(&path, b"the contents of an unrelated file that is not a database").unwrap();
    assert!(Store::open(&path).await.is_err());
    assert!(std::fs::read(&path).unwrap().starts_with(b"the contents of an unrelated file"));
}
