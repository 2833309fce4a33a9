//! Tests of storing large values as objects, in a folder and in a bucket.

use std::fs;
use std::path::PathBuf;

use tributary_launcher::S3;

use super::*;
use crate::testing::on_sqlite_and_postgres;
use crate::{BucketAccess, CertifiedState, Commit, Credentials, LargeValue, conformance};

fn step(round: u32, state: &[u8]) -> Commit {
    let certified = CertifiedState { round, bytes: state.to_vec(), certificate: vec![1] };
    Commit { certified: Some(certified), ..Commit::default() }
}

/// Makes the store split large values into objects of at most 8 bytes in a temporary folder, and submits a job.
async fn with_object_folder(store: Store) -> (Store, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let objects = Objects::folder(dir.path().join("objects"));
    let store = Store { piece_size: 1, ..store }.with_objects(objects).await.unwrap();
    store.submit("j", "toy", "spec", "local", 1, None).await.unwrap();
    (store, dir)
}

fn object_path(store: &Store, bytes: &[u8]) -> PathBuf {
    PathBuf::from(store.objects_location().unwrap()).join(hex::encode(object_name(bytes)))
}

/// Backdates the marks by just over a day. A mark records when an object was first found to be unreferenced.
async fn age_marks_by_one_day(store: &Store) {
    let age_marks = query("UPDATE unnamed_object SET since = since - 86400001");
    age_marks.execute(&store.pool).await.unwrap();
}

#[tokio::test]
async fn values_as_objects_pass_the_conformance_suite() {
    on_sqlite_and_postgres(async |store| {
        let dir = tempfile::tempdir().unwrap();
        let objects = Objects::folder(dir.path().to_owned());
        let store = Store { piece_size: 1, ..store }.with_objects(objects).await.unwrap();
        conformance::suite(&store).await;
        let count_inline_data =
            "SELECT (SELECT count(*) FROM piece) + (SELECT max(length(bytes)) FROM state)";
        assert_eq!(query_scalar::<i64>(count_inline_data).fetch_one(&store.pool).await.unwrap(), 0);
    })
    .await;
}

#[tokio::test]
async fn changed_or_missing_object_gives_a_temporary_error_with_its_path() {
    on_sqlite_and_postgres(async |store| {
        let (store, _dir) = with_object_folder(store).await;
        store.commit("j", &step(1, b"12345678abc")).await.unwrap();
        let second = object_path(&store, b"abc");
        for (content, expected_text) in
            [(Some("abd"), "was changed"), (Some("abcd"), "was changed"), (None, "is missing")]
        {
            content
                .map_or_else(|| fs::remove_file(&second), |new| fs::write(&second, new))
                .unwrap();
            let part = store.part("j", LargeValue::State, 1).await.unwrap_err();
            for error in [part, store.state("j").await.unwrap_err()] {
                let message = error.to_string();
                assert!(
                    message.contains(expected_text) && message.contains(second.to_str().unwrap()),
                    "{message}"
                );
                assert!(error.failure_cause().is_temporary());
            }
        }
        fs::write(&second, "abc").unwrap();
        assert_eq!(store.state("j").await.unwrap().unwrap().bytes, b"12345678abc");
        let store_without_objects = Store { objects: None, ..store.clone() };
        assert!(
            store_without_objects.state("j").await.unwrap_err().to_string().contains("is not set")
        );
        // A value in the database can replace one in the object store, and vice versa.
        for (round, writer) in [(2, &store_without_objects), (3, &store)] {
            let bytes = [round as u8; 10];
            writer.commit("j", &step(round, &bytes)).await.unwrap();
            assert_eq!(store.state("j").await.unwrap().unwrap().bytes, bytes);
            assert_eq!(store.size("j", LargeValue::State).await.unwrap(), Some(10));
        }
    })
    .await;
}

#[tokio::test]
async fn a_commit_whose_objects_cannot_be_written_changes_nothing() {
    on_sqlite_and_postgres(async |store| {
        let (store, dir) = with_object_folder(store).await;
        fs::write(dir.path().join("objects"), "a file in the folder's place").unwrap();
        let error = store.commit("j", &step(1, b"new")).await.unwrap_err();
        assert!(error.failure_cause().is_temporary(), "{error}");
        assert_eq!(store.state("j").await.unwrap(), None);
        let stale_upload_error =
            store.check_upload_age(SystemTime::now() - UNREFERENCED_RETENTION).unwrap_err();
        assert!(stale_upload_error.failure_cause().is_temporary());
    })
    .await;
}

#[tokio::test]
async fn sweep_deletes_only_objects_unreferenced_for_a_day() {
    on_sqlite_and_postgres(async |store| {
        let (store, _dir) = with_object_folder(store).await;
        for (round, state) in (1..).zip([b"old", b"two", b"new"]) {
            store.commit("j", &step(round, state)).await.unwrap();
        }
        let foreign = object_path(&store, b"").with_file_name("README");
        fs::write(&foreign, "").unwrap();
        assert_eq!(store.sweep_objects().await.unwrap(), 0);
        age_marks_by_one_day(&store).await;
        // Upload an object again without committing a row that refers to it, which protects the object from deletion.
        store.put_objects(Some(&b"two".to_vec()), &mut Vec::new()).await.unwrap();
        assert_eq!(store.sweep_objects().await.unwrap(), 1);
        let exists = |bytes: &[u8; 3]| object_path(&store, bytes).exists();
        assert_eq!([b"old", b"two", b"new"].map(exists), [false, true, true]);
        age_marks_by_one_day(&store).await;
        assert_eq!(store.sweep_objects().await.unwrap(), 1);
        assert!(exists(b"new") && !exists(b"two") && foreign.exists());
    })
    .await;
}

#[tokio::test]
#[ignore = "slow: it needs an S3 server"]
async fn a_real_bucket_passes_the_conformance_suite_and_refuses_a_wrong_key() {
    let Some(mut server) = S3::start().unwrap() else { return };
    let endpoint = server.endpoint();
    let bucket = |address: &str, secret: &str| {
        let secret = secret.to_owned().into();
        let credentials = Credentials { key: S3::KEY.to_owned(), secret, token: None };
        let (endpoint, region) = (Some(endpoint.clone()), "us-east-1".to_owned());
        Objects::bucket(
            address,
            BucketAccess {
                endpoint,
                region,
                authorities: None,
                credentials: credentials.into(),
                encryption: None,
            },
        )
    };
    let objects = bucket("s3://tributary/a/prefix", S3::SECRET).unwrap();
    objects.probe().await.unwrap();
    on_sqlite_and_postgres(async |store| {
        let store = Store { piece_size: 1, ..store }.with_objects(objects.clone()).await.unwrap();
        conformance::suite(&store).await;
        let state_objects = store.objects.as_ref().unwrap();
        assert_eq!(store.sweep_objects().await.unwrap(), 0);
        age_marks_by_one_day(&store).await;
        assert!(store.sweep_objects().await.unwrap() > 0);
        let referenced = query_scalar::<Vec<u8>>("SELECT DISTINCT sha256 FROM object ORDER BY 1");
        assert_eq!(
            referenced.fetch_all(&store.pool).await.unwrap(),
            state_objects.list().await.unwrap()
        );

        let (store, large) = (
            Store { piece_size: crate::store::MAX_PIECE_BYTES, ..store.clone() },
            vec![5; 5 << 20],
        );
        store.commit("b", &step(9, &large)).await.unwrap();
        assert!(store.state("b").await.unwrap().unwrap().bytes == large);
        let first = object_name(&large[..store.object_size()]);
        state_objects.put(&first, b"other".to_vec()).await.unwrap();
        assert!(store.state("b").await.unwrap_err().to_string().contains("was changed"));
        state_objects.delete(&first).await.unwrap();
        assert!(store.state("b").await.unwrap_err().to_string().contains("is missing"));
    })
    .await;
    let refused = bucket("s3://tributary", "hunter2").unwrap().probe().await.unwrap_err();
    let message = format!("{refused} {refused:?}");
    assert!(message.contains("SignatureDoesNotMatch") && !message.contains("hunter2"), "{message}");
    assert!(bucket("s3://", "x").is_err() && bucket("s3://tributary", "").is_err());
    server.stop();
    let unreachable = objects.probe().await.unwrap_err();
    assert_eq!(unreachable.failure_cause(), FailureCause::Unreachable, "{unreachable}");
}
