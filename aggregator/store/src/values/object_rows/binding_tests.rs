//! Tests of which object stores a database accepts, and of how lost objects are detected.

use std::fs;
use std::path::{Path, PathBuf};

use super::*;
use crate::Commit;
use crate::testing::on_sqlite_and_postgres;

/// Returns a handle to the same database with `folder` as its object store, as if a new process had opened both.
async fn with_object_folder(store: &Store, folder: &Path) -> Store {
    store.clone().with_objects(Objects::folder(folder.to_owned())).await.unwrap()
}

fn sum_commit(round: u32) -> Commit {
    Commit { sum: Some((round, vec![round as u8])), ..Commit::default() }
}

/// Returns the path of the object that holds the one-byte sum of `sum_commit(round)`.
fn object_path(store: &Store, round: u8) -> PathBuf {
    Path::new(&store.objects_location().unwrap()).join(hex::encode(object_name(&[round])))
}

/// Returns a store that holds the sums of two rounds in the object folder `right`.
async fn with_two_sums(store: &Store, dir: &Path) -> Store {
    let store = with_object_folder(store, &dir.join("right")).await;
    store.submit("j", "toy", "spec", "local", 1, None).await.unwrap();
    for round in 0..2 {
        store.commit("j", &sum_commit(round)).await.unwrap();
    }
    store
}

async fn assert_refused(store: &Store, expected_text: &str) {
    let message = store.check_objects().await.unwrap_err().to_string();
    assert!(message.contains(expected_text) && message.contains("store adopt"), "{message}");
}

#[tokio::test]
async fn empty_omitted_or_incomplete_object_store_is_refused_and_a_moved_one_is_accepted() {
    on_sqlite_and_postgres(async |base_store| {
        let dir = tempfile::tempdir().unwrap();
        assert_eq!(base_store.check_objects().await.unwrap(), None);
        let bound_store = with_two_sums(&base_store, dir.path()).await;
        assert_refused(&base_store, "`objects` is not set").await;
        let misconfigured_store = with_object_folder(&base_store, &dir.path().join("wrong")).await;
        assert_refused(&misconfigured_store, "marker file is missing").await;
        misconfigured_store.commit("j", &sum_commit(2)).await.unwrap_err();
        misconfigured_store.sweep_objects().await.unwrap_err();
        misconfigured_store.snapshot(&dir.path().join("backup")).await.unwrap_err();
        assert!(!dir.path().join("wrong").exists());

        // To a running process, renaming the folder looks like unmounting a network share.
        fs::rename(dir.path().join("right"), dir.path().join("moved")).unwrap();
        assert!(
            bound_store
                .commit("j", &sum_commit(2))
                .await
                .unwrap_err()
                .failure_cause()
                .is_temporary()
        );
        assert!(matches!(bound_store.sum("j", 0).await, Err(StoreError::Objects { .. })));
        assert!(!dir.path().join("right").exists());
        assert_eq!(bound_store.lost_objects().await.unwrap(), []);

        let moved = with_object_folder(&base_store, &dir.path().join("moved")).await;
        fs::remove_file(object_path(&moved, 1)).unwrap();
        assert_refused(&moved, "without 1 of 2 objects").await;
        fs::write(object_path(&moved, 1), [1]).unwrap();
        moved.commit("j", &sum_commit(2)).await.unwrap();
        // At the object store's recorded location, a missing object affects only its job and does not cause the object
        // store to be refused.
        fs::remove_file(object_path(&moved, 1)).unwrap();
        let store_with_equivalent_path =
            with_object_folder(&base_store, &dir.path().join("moved/./")).await;
        assert_eq!(store_with_equivalent_path.check_objects().await.unwrap(), None);
    })
    .await;
}

#[tokio::test]
async fn database_that_predates_marker_files_accepts_only_a_store_with_its_objects() {
    on_sqlite_and_postgres(async |base_store| {
        let dir = tempfile::tempdir().unwrap();
        let bound_store = with_two_sums(&base_store, dir.path()).await;
        query("DELETE FROM object_store").execute(&bound_store.pool).await.unwrap();
        fs::remove_file(object_path(&bound_store, 1)).unwrap();
        assert_refused(&base_store, "`objects` is not set").await;
        let misconfigured_store = with_object_folder(&base_store, &dir.path().join("wrong")).await;
        assert_refused(&misconfigured_store, "none of the state's 2 objects").await;
        misconfigured_store.bind_objects().await.unwrap_err();

        let upgraded = with_object_folder(&base_store, &dir.path().join("right")).await;
        assert_eq!(upgraded.check_objects().await.unwrap(), None);
        upgraded.sweep_objects().await.unwrap();
        assert_eq!(upgraded.lost_objects().await.unwrap()[0].round, Some(1));
        assert_refused(&misconfigured_store, "marker file is missing").await;
    })
    .await;
}

#[tokio::test]
async fn adopting_an_object_store_records_its_missing_objects_and_the_earlier_one_is_then_refused()
{
    on_sqlite_and_postgres(async |base_store| {
        let dir = tempfile::tempdir().unwrap();
        with_two_sums(&base_store, dir.path()).await;
        base_store.adopt_objects().await.unwrap_err();
        let adopted_store = with_object_folder(&base_store, &dir.path().join("new")).await;
        adopted_store.adopt_objects().await.unwrap();
        assert_eq!(adopted_store.lost_objects().await.unwrap().len(), 2);
        adopted_store.commit("j", &sum_commit(2)).await.unwrap();
        assert_refused(&with_object_folder(&base_store, &dir.path().join("right")).await, "marker")
            .await;

        // Restore the sum of round 0 and corrupt that of round 2. The sum of round 1 stays missing.
        fs::write(object_path(&adopted_store, 0), [0]).unwrap();
        fs::write(object_path(&adopted_store, 2), [9]).unwrap();
        assert_eq!(adopted_store.verify_objects(None).await.unwrap(), 3);
        let lost = adopted_store.lost_objects().await.unwrap();
        let lost: Vec<_> = lost.iter().map(|lost| (lost.round, lost.is_changed)).collect();
        assert_eq!(lost, [(Some(1), false), (Some(2), true)]);
    })
    .await;
}
