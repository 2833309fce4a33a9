//! Tests of full and incremental backups, and of copying a database whose object store has lost objects.

use super::tests::{dump, populated_store};
use super::*;
use crate::objects::object_name;
use crate::testing::{KEY, on_sqlite_and_postgres};
use crate::{CertifiedState, Commit, JobState};

/// Returns the commit of a certified round, whose sum and model each span several storage pieces.
fn round_commit(job: &str, round: u32) -> Commit {
    let bytes = |label: &str| format!("the {label} of round {round} of {job}").into_bytes();
    let certified = CertifiedState { round, bytes: bytes("model"), certificate: bytes("proof") };
    Commit {
        log_entries: vec![(round.into(), format!("round {round} of {job}"))],
        sum: Some((round, bytes("sum"))),
        certified: Some(certified),
        ..Commit::default()
    }
}

async fn train(store: &Store, job: &str, rounds: std::ops::Range<u32>) {
    if rounds.start == 0 {
        let tensors = format!("the tensors of {job}").into_bytes();
        store.put_tensors(job, &tensors).await.unwrap();
        assert_eq!(store.tensors(job).await.unwrap(), Some(tensors));
        store.submit(job, "toy", "spec", "local", 1, None).await.unwrap();
    }
    for number in rounds {
        store.commit(job, &round_commit(job, number)).await.unwrap();
    }
}

async fn append_audit_line(store: &Store, number: u64, line: &str) {
    store.append_audit_entry(None, |_| Ok((number, line.to_owned()))).await.unwrap();
}

/// Attaches a folder as the object store, with 16-byte objects (the object size is `8 * piece_size`).
async fn with_folder(store: Store, folder: &Path) -> Store {
    Store { piece_size: 2, ..store }.with_objects(Objects::folder(folder.join("o"))).await.unwrap()
}

async fn count_rows(file: &Path, table: &str) -> u64 {
    let store = Store::open(file).await.unwrap();
    let select = query_scalar(format!("SELECT count(*) FROM {table}"));
    let count = select.fetch_one(&store.pool).await.unwrap();
    store.close().await;
    count
}

async fn assert_same(restored: &Path, full: &Path) {
    let [restored, full] = [Store::open(restored).await.unwrap(), Store::open(full).await.unwrap()];
    assert_eq!(restored.list_jobs().await.unwrap(), full.list_jobs().await.unwrap());
    for (found, expected) in dump(&restored).await.iter().zip(&dump(&full).await) {
        assert!(found == expected, "{}", expected.0);
    }
}

#[tokio::test]
async fn incremental_backups_hold_only_what_is_new_and_merge_into_a_full_one() {
    for has_objects in [false, true] {
        on_sqlite_and_postgres(async |store| {
            let dir = tempfile::tempdir().unwrap();
            let file = |name: &str| dir.path().join(name);
            let mut store = Store { piece_size: 7, ..store };
            if has_objects {
                store = with_folder(store, dir.path()).await;
            }
            for job in ["unchanged", "running", "ending", "archived"] {
                train(&store, job, 0..3).await;
            }
            append_audit_line(&store, 0, "first").await;
            let base = store.snapshot(&file("base")).await.unwrap();

            train(&store, "running", 3..12).await;
            train(&store, "new", 0..1).await;
            let end = Commit { state: Some((JobState::Done, String::new())), ..Commit::default() };
            for job in ["ending", "archived"] {
                store.commit(job, &end).await.unwrap();
            }
            append_audit_line(&store, 1, "second").await;
            let first = store.snapshot_since(&file("first"), Some(&base)).await.unwrap();

            assert!(store.archive_job("archived", 3, "{}", 5).await.unwrap());
            store.clear_archived("archived").await.unwrap();
            train(&store, "running", 12..13).await;
            store.admit_person("researcher/ada", 1).await.unwrap();
            let second = store.snapshot_since(&file("second"), Some(&first)).await.unwrap();

            // The second incremental backup builds on the first, so it cannot be merged directly into the full backup.
            let wrong_base =
                fs::copy(file("base"), file("misfit")).map(|_| file("misfit")).unwrap();
            second.merge(&wrong_base, &file("second")).await.unwrap_err();
            first.merge(&file("base"), &file("first")).await.unwrap();
            second.merge(&file("base"), &file("second")).await.unwrap();
            store.snapshot(&file("full")).await.unwrap();
            assert_same(&file("base"), &file("full")).await;
            // The first incremental backup contains 4 new or changed jobs, the log entries and sums of 10 new rounds, 2
            // new models and 1 new audit log entry.
            for (table, rows) in
                [("job", 4), ("record", 10), ("published_sum", 10), ("state", 2), ("own_record", 1)]
            {
                assert_eq!(count_rows(&file("first"), table).await, rows, "{table}");
            }
        })
        .await;
    }
}

#[tokio::test]
async fn merge_preserves_every_table_and_unrelated_base_gives_full_backup() {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str| dir.path().join(name);
    let empty = Store::open(&file("empty")).await.unwrap();
    let base = empty.snapshot(&file("base")).await.unwrap();
    let store = populated_store(dir.path()).await;
    let changes = store.snapshot_since(&file("changes"), Some(&base)).await.unwrap();
    changes.merge(&file("base"), &file("changes")).await.unwrap();
    store.snapshot(&file("full")).await.unwrap();
    assert_same(&file("base"), &file("full")).await;

    append_audit_line(&empty, 0, "another federation").await;
    let foreign = empty.snapshot(&file("foreign")).await.unwrap();
    assert!(!store.snapshot_since(&file("again"), Some(&foreign)).await.unwrap().is_incremental());
    assert_same(&file("again"), &file("full")).await;
}

#[tokio::test]
async fn lost_object_is_recorded_in_backups_and_copies_and_can_be_restored() {
    on_sqlite_and_postgres(async |store| {
        let dir = tempfile::tempdir().unwrap();
        let file = |name: &str| dir.path().join(name);
        let store = with_folder(store, dir.path()).await;
        train(&store, "damaged", 0..2).await;
        train(&store, "intact", 0..1).await;
        let model = round_commit("damaged", 1).certified.unwrap().bytes;
        // The model is stored in two objects of at most 16 bytes. Delete the second one.
        let piece = &model[16..];
        let object = |store: &Store| {
            Path::new(&store.objects_location().unwrap()).join(hex::encode(object_name(piece)))
        };
        fs::remove_file(object(&store)).unwrap();

        let base = store.snapshot(&file("base")).await.unwrap();
        assert_eq!(base.incomplete_jobs().collect::<Vec<_>>(), [("damaged", 1)]);
        let unchanged_backup = store.snapshot_since(&file("still"), Some(&base)).await.unwrap();
        assert_eq!(unchanged_backup.incomplete_jobs().count(), 1);

        // The object is still recorded as lost after the backup is restored and copied to another store. The other
        // pieces are kept.
        fs::copy(file("base"), file("restored")).unwrap();
        let restored = Store::open(&file("restored")).await.unwrap();
        assert_eq!(restored.check_objects().await.unwrap(), None);
        let error = restored.state("damaged").await.unwrap_err();
        assert!(matches!(error, StoreError::BadObject { .. }), "{error}");
        let objects = Objects::folder(file("moved objects"));
        let destination = Destination::File(file("moved"));
        restored.copy_to(&destination, Some(objects.clone()), &KEY).await.unwrap();
        let moved = Store::open(&file("moved")).await.unwrap().with_objects(objects).await.unwrap();
        assert_eq!(moved.lost_objects().await.unwrap(), store.lost_objects().await.unwrap());
        assert_eq!(moved.sums("intact").await.unwrap(), store.sums("intact").await.unwrap());
        fs::write(object(&moved), piece).unwrap();
        assert_eq!(moved.state("damaged").await.unwrap().unwrap().bytes, model);

        // Once the lost object is put back into the original object store, the next incremental backup includes it, so
        // the backups together are complete again.
        fs::write(object(&store), piece).unwrap();
        store.recheck_lost_objects().await.unwrap();
        let repaired_backup = store.snapshot_since(&file("mended"), Some(&base)).await.unwrap();
        assert_eq!(repaired_backup.incomplete_jobs().count(), 0);
        repaired_backup.merge(&file("base"), &file("mended")).await.unwrap();
        let merged = Store::open(&file("base")).await.unwrap();
        assert_eq!(merged.state("damaged").await.unwrap().unwrap().bytes, model);
    })
    .await;
}
