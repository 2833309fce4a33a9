//! Tests of deletions against a mock bucket whose responses the test controls.

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, oneshot};

use super::*;
use crate::testing::on_sqlite_and_postgres;
use crate::{BucketAccess, Commit, Credentials};

/// Returns a bucket that accepts all writes and lists nothing, and a channel that yields one sender for each DELETE
/// request. The request waits until the test sends the response's HTTP status through that sender.
async fn mock_bucket() -> (Objects, mpsc::Receiver<oneshot::Sender<u16>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = Some(format!("http://{}", listener.local_addr().unwrap()));
    let (deletion_sender, deletions) = mpsc::channel(1);
    tokio::spawn(async move {
        loop {
            tokio::spawn(handle_request(
                listener.accept().await.unwrap().0,
                deletion_sender.clone(),
            ));
        }
    });
    let credentials = Credentials { key: "k".into(), secret: "s".to_owned().into(), token: None };
    let access = BucketAccess {
        endpoint,
        region: "r".into(),
        authorities: None,
        credentials: credentials.into(),
        encryption: None,
    };
    (Objects::bucket("s3://b", access).unwrap(), deletions)
}

async fn handle_request(stream: TcpStream, deletion_sender: mpsc::Sender<oneshot::Sender<u16>>) {
    let (mut stream, mut head) = (BufReader::new(stream), String::new());
    // Read up to the blank line (two bytes, CRLF) that ends the request's headers.
    while stream.read_line(&mut head).await.unwrap() > 2 {}
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    stream.read_exact(&mut body).await.unwrap();
    let (status, body) = if head.starts_with("DELETE") {
        let (status_sender, status) = oneshot::channel();
        deletion_sender.send(status_sender).await.unwrap();
        (status.await.unwrap(), "")
    } else {
        (200, "<ListBucketResult></ListBucketResult>")
    };
    let head = format!("etag: \"1\"\r\nconnection: close\r\ncontent-length: {}", body.len());
    stream
        .write_all(format!("HTTP/1.1 {status} X\r\n{head}\r\n\r\n{body}").as_bytes())
        .await
        .unwrap();
}

#[tokio::test]
async fn pending_deletion_blocks_writes_of_that_object_only() {
    on_sqlite_and_postgres(async |store| {
        let (objects, mut deletions) = mock_bucket().await;
        let store = store.with_objects(objects).await.unwrap();
        store.submit("j", "toy", "spec", "local", 1, None).await.unwrap();
        let sum = |round, byte| Commit { sum: Some((round, vec![byte])), ..Commit::default() };
        // Each case is an object's content and the HTTP status of its deletion: success, refusal or gateway timeout.
        for (byte, status) in [(0_u8, 204), (1, 403), (2, 504)] {
            let (same_object_commit, other_object_commit) =
                (sum(byte.into(), byte), sum(10 + u32::from(byte), 9));
            let assert_blocked = async || {
                let error = store.commit("j", &same_object_commit).await.unwrap_err();
                assert!(error.to_string().contains("is being deleted"), "{error}");
                assert!(error.failure_cause().is_temporary());
            };
            // Mark the object as unreferenced since 1970, so that the next sweep deletes it.
            let insert_expired_mark =
                query("INSERT INTO unnamed_object (sha256, since) VALUES ($1, 0)");
            insert_expired_mark.bind(object_name(&[byte])).execute(&store.pool).await.unwrap();
            let during_deletion = async {
                let answer = deletions.recv().await.unwrap();
                assert_blocked().await;
                store.commit("j", &other_object_commit).await.unwrap();
                assert_eq!(
                    store.sweep_objects().await.unwrap(),
                    0,
                    "a second sweep must skip an object that is being deleted"
                );
                answer.send(status).unwrap();
            };
            let (swept, ()) = tokio::join!(store.sweep_objects(), during_deletion);
            assert_eq!(swept.ok(), (status == 204).then_some(1));
            if status == 504 {
                assert!(deletions.try_recv().is_err(), "a timed-out deletion is not retried");
                assert_blocked().await;
                // Move the deletion's start back by just over an hour (in milliseconds), so that the deletion no longer
                // counts as in flight.
                let age_deletion =
                    "UPDATE unnamed_object SET deleting_since = deleting_since - 3600001";
                query(age_deletion).execute(&store.pool).await.unwrap();
            }
            store.commit("j", &same_object_commit).await.unwrap();
        }
    })
    .await;
}
