//! Tests that stored state survives reopening and migration, and that writes are atomic.

mod kill;
mod state_files;

use tributary_ledger::Entry;

use super::*;
use crate::engine::{Secret, StateChange};

fn entry(sequence: u64) -> Entry {
    Entry {
        sequence,
        at: String::new(),
        kind: "test".into(),
        body: serde_json::Value::Null,
        previous: String::new(),
        hash: format!("{sequence:064x}"),
        signature: String::new(),
    }
}

fn accepted(sequence: u64, job: &str) -> StateChange {
    StateChange::Accepted { entry: Some(entry(sequence)), job: job.into(), manifest: "{}".into() }
}

#[tokio::test]
async fn jobs_and_datasets_survive_reopening() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Storage::open(dir.path()).await.unwrap();
    let (name, path) = ("d".into(), "/x.csv".into());
    let source =
        Source { kind: "jsonl".into(), mapping: Some("missing = []".into()), ..Default::default() };
    let row = DatasetRow { name, path, declared_records: 9, content: Some("0".into()), source };
    storage.add_dataset(&row, Some(&entry(0))).await.unwrap();
    assert!(
        storage.add_dataset(&row, Some(&entry(1))).await.is_err(),
        "a dataset name must be unique"
    );
    storage.persist(&accepted(1, "j")).await.unwrap();
    let client_state = |byte| Some(Secret(vec![byte].into()));
    let state = |byte, client_state| StateChange::State {
        job: "j".into(),
        state: vec![byte].into(),
        certificate: vec![2],
        client_state,
    };
    storage.persist(&state(8, client_state(3))).await.unwrap();
    storage.persist(&state(1, None)).await.unwrap();
    let open = storage.open_jobs().await.unwrap().remove(0);
    assert_eq!(
        (open.state.unwrap().0, open.client_state),
        (vec![1], Some(vec![3])),
        "a state change without a client state keeps the stored one"
    );
    let client_state_change =
        StateChange::ClientState { job: "j".into(), client_state: client_state(4).unwrap() };
    storage.persist(&client_state_change).await.unwrap();
    assert_eq!(storage.open_jobs().await.unwrap().remove(0).answered, None);
    // The node has answered the start message of key epoch 3, restart 1.
    let answered = StateChange::EpochAnswered { job: "j".into(), number: (3, 1) };
    storage.persist(&answered).await.unwrap();
    storage.close().await;
    let storage = Storage::open(dir.path()).await.unwrap();
    let first_months = Some(FirstMonthList::new(storage.dir(), "d"));
    let row = DatasetRow { source: Source { first_months, ..row.source }, ..row };
    assert_eq!(storage.datasets().await.unwrap(), [row]);
    let open = storage.open_jobs().await.unwrap().remove(0);
    assert_eq!(open.state, Some((vec![1], vec![2])));
    assert_eq!((open.answered, open.client_state), (Some((3, 1)), Some(vec![4])));
    let (entry, job) = (Some(entry(2)), "j".to_owned());
    let ended = StateChange::Ended { entry, job, outcome: "done".into(), keeps_tensors: false };
    storage.persist(&ended).await.unwrap();
    assert!(storage.open_jobs().await.unwrap().is_empty());
    let secrets_erased = sqlx::query("SELECT own IS NULL AND epoch IS NULL FROM job");
    let secrets_erased = secrets_erased.fetch_one(&storage.pool).await.unwrap();
    assert!(
        secrets_erased.get::<bool, _>(0),
        "the client state and key-epoch secret must be erased"
    );
    assert_eq!(storage.ledger_lines().await.unwrap().len(), 3);
    // A finished job can never be accepted again.
    assert!(storage.persist(&accepted(3, "j")).await.is_err());
    assert!(storage.open_jobs().await.unwrap().is_empty());
}

#[tokio::test]
async fn large_values_are_chunked_and_stale_chunks_are_deleted() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Storage { chunk_bytes: 4, ..Storage::open(dir.path()).await.unwrap() };
    storage.persist(&accepted(0, "j")).await.unwrap();
    let value = |length: u8| (0..length).collect::<Vec<u8>>();
    let client_state = |length| Secret(value(length).into());
    let chunk_count = async |kind: &str| -> i64 {
        let count = sqlx::query("SELECT count(*) FROM piece WHERE what = ?").bind(kind);
        count.fetch_one(&storage.pool).await.unwrap().get(0)
    };
    // The first chunk is stored in the job's row, and the extra chunks in the `piece` table, where `own` denotes the
    // client state.
    for (length, extra_chunks) in [(3, 0), (4, 0), (5, 1), (30, 7), (9, 2)] {
        let (job, state, certificate) = ("j".to_owned(), value(length).into(), vec![2]);
        let change = StateChange::State {
            job,
            state,
            certificate,
            client_state: Some(client_state(length)),
        };
        storage.persist(&change).await.unwrap();
        let open = storage.open_jobs().await.unwrap().remove(0);
        assert_eq!(open.state.unwrap().0, value(length));
        assert_eq!(open.client_state, Some(value(length)));
        assert_eq!(
            (chunk_count("state").await, chunk_count("own").await),
            (extra_chunks, extra_chunks),
            "{length}"
        );
    }
    storage
        .persist(&StateChange::ClientState { job: "j".into(), client_state: client_state(21) })
        .await
        .unwrap();
    assert_eq!(storage.model("j").await.unwrap().unwrap().client_state, Some(value(21)));
    let (entry, job) = (Some(entry(1)), "j".to_owned());
    let ended = StateChange::Ended { entry, job, outcome: "done".into(), keeps_tensors: false };
    storage.persist(&ended).await.unwrap();
    assert_eq!(chunk_count("own").await, 0);
    let model = storage.model("j").await.unwrap().unwrap();
    assert_eq!((model.state.unwrap().0, model.client_state), (value(9), None));
}

#[tokio::test]
async fn initial_state_is_kept_until_a_round_is_certified() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Storage { chunk_bytes: 4, ..Storage::open(dir.path()).await.unwrap() };
    let start =
        |job: &str| StateChange::Start { job: job.into(), state: Vec::from_iter(0..9).into() };
    let stored_initial_state = async || storage.open_jobs().await.unwrap().remove(0).start;
    let chunk_count = async || -> i64 {
        let count = sqlx::query("SELECT count(*) FROM piece WHERE what = 'start'");
        count.fetch_one(&storage.pool).await.unwrap().get(0)
    };
    storage.persist(&accepted(0, "j")).await.unwrap();
    assert_eq!(stored_initial_state().await, None);
    storage.persist(&start("j")).await.unwrap();
    assert_eq!(stored_initial_state().await, Some((0..9).collect()));
    let (state, certificate, client_state) = (vec![1].into(), vec![2], None);
    let certified = StateChange::State { job: "j".into(), state, certificate, client_state };
    storage.persist(&certified).await.unwrap();
    assert_eq!((stored_initial_state().await, chunk_count().await), (None, 0));
    // The initial state is also deleted if the job ends before any round is certified.
    let ended = |job: &str| {
        let (entry, outcome) = (None, "done".to_owned());
        StateChange::Ended { entry, job: job.into(), outcome, keeps_tensors: false }
    };
    storage.persist(&ended("j")).await.unwrap();
    storage.persist(&accepted(1, "k")).await.unwrap();
    storage.persist(&start("k")).await.unwrap();
    storage.persist(&ended("k")).await.unwrap();
    let initial_state_count = sqlx::query("SELECT count(*) FROM job WHERE start IS NOT NULL");
    let initial_state_count: i64 =
        initial_state_count.fetch_one(&storage.pool).await.unwrap().get(0);
    assert_eq!((initial_state_count, chunk_count().await), (0, 0));
}

/// Fills a database that has the schema of version 0.1.0, and opens it with the current version.
#[tokio::test]
async fn migration_from_an_old_schema_preserves_all_data() {
    let dir = tempfile::tempdir().unwrap();
    let options = SqliteConnectOptions::new().filename(dir.path().join(FILE));
    let pool = SqlitePoolOptions::new().connect_with(options.create_if_missing(true));
    let pool = pool.await.unwrap();
    let mut old_migrator = database::migrator(schema::STEPS);
    let old_migrations: Vec<_> =
        old_migrator.migrations.iter().filter(|m| m.version <= 3).cloned().collect();
    assert_eq!(old_migrations.len(), 3);
    old_migrator.migrations = old_migrations.into();
    old_migrator.run(&pool).await.unwrap();
    let line = entry(0).to_line().unwrap();
    // The `book` table is the budget ledger. The job's three blobs are its key-epoch secret, model state and round
    // certificate, and its last two numbers are the answered key epoch and restart count. `anchor` holds the sequence
    // number of the first ledger entry whose head was also written to the head file.
    for statement in [
        &format!("INSERT INTO book VALUES (0, '{line}')"),
        "INSERT INTO dataset VALUES ('d', '/x.csv', 9, NULL)",
        "INSERT INTO job VALUES ('j', '{}', x'01', x'02', x'03', NULL, 3, 1)",
        "INSERT INTO anchor VALUES (1, 0)",
    ] {
        sqlx::query(sqlx::AssertSqlSafe(statement.to_owned())).execute(&pool).await.unwrap();
    }
    pool.close().await;
    let storage = Storage::open(dir.path()).await.unwrap();
    assert_eq!(Vec::from_iter(storage.unasked_units().await.unwrap()), ["d"]);
    storage.settle_unit("d").await.unwrap();
    assert!(storage.unasked_units().await.unwrap().is_empty());
    assert_eq!(storage.ledger_entries().await.unwrap(), [entry(0)]);
    assert_eq!(storage.datasets().await.unwrap()[0].declared_records, 9);
    let job = storage.open_jobs().await.unwrap().remove(0);
    assert_eq!((job.epoch, job.answered), (Some(vec![1]), Some((3, 1))));
    assert_eq!((job.state, job.client_state), (Some((vec![2], vec![3])), None));
    assert_eq!(storage.checkpoints("j").await.unwrap(), []);
}

#[tokio::test]
async fn conflicting_checkpoints_are_stored_too() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Storage::open(dir.path()).await.unwrap();
    let checkpoint = |length, head, conflict: Option<&str>| StateChange::Checkpoint {
        job: "j".into(),
        length,
        head: [head; 32],
        signature: [7; 64],
        conflict: conflict.map(str::to_owned),
    };
    for change in [
        checkpoint(3, 1, None),
        checkpoint(3, 1, None),
        checkpoint(5, 2, None),
        checkpoint(3, 9, Some("rewritten")),
    ] {
        storage.persist(&change).await.unwrap();
    }
    let stored = storage.checkpoints("j").await.unwrap();
    let summaries: Vec<_> =
        stored.iter().map(|row| (row.length, row.head[0], row.conflict.is_some())).collect();
    assert_eq!(summaries, [(3, 1, false), (5, 2, false), (3, 9, true)]);
    assert_eq!(storage.checkpointed_jobs().await.unwrap(), ["j"]);
}

#[tokio::test]
async fn a_job_and_its_reservation_are_durable_together_or_not_at_all() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Storage::open(dir.path()).await.unwrap();
    storage.persist(&accepted(0, "j")).await.unwrap();
    // The ledger entry's sequence number is already in use, so the job must not be stored either.
    assert!(storage.persist(&accepted(0, "k")).await.is_err());
    storage.persist(&accepted(1, "k")).await.unwrap();
    // The job already exists, so its second reservation must not be stored.
    assert!(storage.persist(&accepted(2, "k")).await.is_err());
    assert_eq!(storage.ledger_lines().await.unwrap().len(), 2);
}

#[cfg(unix)]
#[tokio::test]
async fn the_file_is_readable_by_its_owner_alone() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().unwrap();
    let _storage = Storage::open(dir.path()).await.unwrap();
    let mode = std::fs::metadata(dir.path().join(FILE)).unwrap().permissions().mode();
    assert_eq!(mode & 0o077, 0);
}

#[tokio::test]
async fn approval_request_of_an_ended_job_is_closed() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Storage::open(dir.path()).await.unwrap();
    let persist = async |change: StateChange| storage.persist(&change).await.unwrap();
    let requested = |job: &str| {
        let (job, manifest, at) = (job.to_owned(), "{}".to_owned(), "now".to_owned());
        StateChange::Requested { job, manifest, at }
    };
    let closed = |job: &str, outcome: &str| {
        let (job, outcome) = (job.to_owned(), outcome.to_owned());
        StateChange::RequestClosed { job, outcome }
    };
    let outcomes = async || {
        let mut all = storage.requests().await.unwrap();
        all.sort_by_key(|request| request.job.clone());
        all.into_iter().map(|request| request.outcome).collect::<Vec<_>>()
    };
    let (job, manifest) = ("here".to_owned(), "{}".to_owned());
    persist(StateChange::Accepted { entry: None, job: job.clone(), manifest }).await;
    let outcome = "completed".to_owned();
    persist(StateChange::Ended { entry: None, job, outcome, keeps_tensors: false }).await;
    // The job `lost` has no row in the job table, as after a restore, so only the budget ledger would record its end.
    persist(requested("here")).await;
    persist(requested("lost")).await;
    assert_eq!(outcomes().await, [None, None]);
    storage.close_ended_requests().await.unwrap();
    // `close_ended_requests` has closed only the request of `here`, and a closed request keeps its first outcome.
    persist(closed("here", "over")).await;
    persist(closed("lost", "over")).await;
    assert_eq!(outcomes().await, ["completed", "over"].map(|text| Some(text.to_owned())));
}
