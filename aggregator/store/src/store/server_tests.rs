//! Tests specific to PostgreSQL: several processes, locks and outages.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, UnixStream};
use tokio::task::JoinSet;
use tributary_launcher::Postgres;

use super::*;
use crate::testing::{KEY, database, on_sqlite_and_postgres};
use crate::{Commit, JobState, NewCertificate, StoredStudy};

/// Opens `count` stores concurrently on an empty database.
async fn open_stores(postgres: &Postgres, count: usize) -> Vec<Store> {
    let (server, mut starting) = (database(postgres), JoinSet::new());
    for _ in 0..count {
        let server = server.clone();
        starting.spawn(async move { Store::create(&server, Path::new("."), &KEY).await.unwrap() });
    }
    starting.join_all().await
}

fn log_commit(number: u64, line: &str) -> Commit {
    Commit { log_entries: vec![(number, line.to_owned())], ..Commit::default() }
}

#[tokio::test]
async fn concurrent_processes_share_one_audit_log_and_redeem_a_token_once() {
    let Some(postgres) = Postgres::shared().unwrap() else { return };
    let stores = open_stores(&postgres, 4).await;
    assert!(stores[0].is_shared());
    stores[0].put_token(&[1; 32], "nih", 100).await.unwrap();
    let mut running = JoinSet::new();
    for (number, store) in (0_u8..).zip(stores.clone()) {
        running.spawn(async move {
            let certificate = NewCertificate {
                member: "nih".to_owned(),
                serial: number.to_string(),
                key: [number; 32],
                issuer: "ca".to_owned(),
                renewed_from: None,
                ends_at: 1000,
            };
            let enrolled = store.enrol(&[1; 32], Some(&[number; 32]), &certificate, 5).await;
            for _ in 0..20 {
                let next = |last: Option<&str>| {
                    let number = last.map_or(0, |last| last.parse::<u64>().unwrap() + 1);
                    Ok((number, number.to_string()))
                };
                store.append_audit_entry(None, next).await.unwrap();
            }
            enrolled.unwrap().is_ok()
        });
    }
    assert_eq!(running.join_all().await.into_iter().filter(|won| *won).count(), 1);
    let expected: Vec<_> = (0..80).map(|number| number.to_string()).collect();
    assert_eq!(stores[0].audit_log().await.unwrap(), expected);
}

#[tokio::test]
async fn commit_does_not_wait_for_other_jobs_locks_and_a_frozen_process_loses_its_locks() {
    let Some(postgres) = Postgres::shared().unwrap() else { return };
    let stores = open_stores(&postgres, 2).await;
    let (frozen, other) = (&stores[0], &stores[1]);
    for job in ["a", "b"] {
        other.submit(job, "toy", "spec", "local", 1, None).await.unwrap();
    }
    let mut open_transaction = frozen.pool.begin().await.unwrap();
    query("UPDATE job SET reason = 'late' WHERE id = 'a'")
        .execute(&mut open_transaction)
        .await
        .unwrap();
    other.commit("b", &log_commit(0, "goes on")).await.unwrap();
    // `open_transaction` still works, which shows that the commit for job `b` did not wait for `open_transaction` to
    // time out.
    let select_timeout = "SELECT current_setting('idle_in_transaction_session_timeout')";
    assert_eq!(
        query_scalar::<String>(select_timeout).fetch_one(&mut open_transaction).await.unwrap(),
        "10s"
    );
    let shorten_timeout = "SET LOCAL idle_in_transaction_session_timeout = '300ms'";
    query(shorten_timeout).execute(&mut open_transaction).await.unwrap();
    // These writes need locks that `open_transaction` holds. They proceed once the server has ended it for idling.
    other.put_token(&[1; 32], "nih", 5).await.unwrap();
    other.commit("a", &log_commit(0, "goes on, too")).await.unwrap();
    assert!(open_transaction.commit().await.unwrap_err().failure_cause().is_temporary());
    assert_eq!(frozen.job_state("a").await.unwrap(), Some((JobState::Waiting, String::new())));
}

#[tokio::test]
async fn cancelled_waiter_does_not_hold_the_write_lock() {
    let Some(postgres) = Postgres::shared().unwrap() else { return };
    let stores = open_stores(&postgres, 2).await;
    let open_transaction = stores[0].pool.begin().await.unwrap();
    let waiting = stores[1].put_token(&[1; 32], "nih", 5);
    assert!(tokio::time::timeout(Duration::from_millis(200), waiting).await.is_err());
    drop(open_transaction);
    for (token, store) in [(1, &stores[1]), (2, &stores[0])] {
        store.put_token(&[token; 32], "nih", 5).await.unwrap();
    }
}

#[tokio::test]
async fn connect_rejects_empty_and_other_federations_databases() {
    let Some(postgres) = Postgres::shared().unwrap() else { return };
    let (server, folder) = (database(&postgres), Path::new("."));
    assert!(matches!(Store::connect(&server, folder, &KEY).await, Err(StoreError::NoState(_))));
    Store::connect_empty(&server, folder).await.unwrap();
    assert!(matches!(Store::connect(&server, folder, &KEY).await, Err(StoreError::NoState(_))));
    Store::create(&server, folder, &KEY).await.unwrap();
    Store::connect(&server, folder, &KEY).await.unwrap();
    let other = [8; 32];
    let results = [
        Store::connect(&server, folder, &other).await,
        Store::create(&server, folder, &other).await,
    ];
    assert!(results.iter().all(|opened| matches!(opened, Err(StoreError::OtherFederation(_)))));
}

#[tokio::test]
async fn unreachable_or_full_server_is_a_temporary_error() {
    let Some(postgres) = Postgres::start().unwrap() else { return };
    let (server, folder) = (database(&postgres), Path::new("."));
    let store = Store::create(&server, folder, &KEY).await.unwrap();
    store.submit("j", "toy", "spec", "local", 1, None).await.unwrap();
    postgres.stop().unwrap();
    let connect_error = Store::connect(&server, folder, &KEY).await.unwrap_err();
    let probe_error = store.server_problem().await.unwrap();
    for error in
        [connect_error, probe_error, store.commit("j", &log_commit(0, "a")).await.unwrap_err()]
    {
        assert_eq!(error.failure_cause(), FailureCause::Unreachable, "{error}");
        assert!(error.failure_cause().is_temporary() && error.to_string().contains(&store.name()));
    }
    postgres.resume().unwrap();
    store.commit("j", &log_commit(0, "a")).await.unwrap();
    assert!(store.server_problem().await.is_none());
    // Make the server raise its disk-full error without filling a disk.
    for statement in [
        "CREATE FUNCTION no_room() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE disk_full; END'",
        "CREATE TRIGGER no_room BEFORE INSERT ON record EXECUTE FUNCTION no_room()",
    ] {
        query(statement).execute(&store.pool).await.unwrap();
    }
    let disk_full_error = store.commit("j", &log_commit(1, "b")).await.unwrap_err();
    assert_eq!(disk_full_error.failure_cause(), FailureCause::Full, "{disk_full_error}");
    query("DROP TRIGGER no_room ON record").execute(&store.pool).await.unwrap();
    store.commit("j", &log_commit(1, "b")).await.unwrap();
    assert_eq!(store.job_log("j").await.unwrap(), ["a", "b"]);
}

/// Starts a proxy that, whenever it is `armed`, forwards the next `COMMIT` and disconnects instead of returning the
/// response.
async fn commit_dropping_proxy(socket: PathBuf, armed: Arc<AtomicBool>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let (mut server, armed) = (UnixStream::connect(&socket).await.unwrap(), armed.clone());
            tokio::spawn(async move {
                let (mut request_buffer, mut response_buffer, mut drops_response) =
                    (vec![0; 4096], vec![0; 4096], false);
                loop {
                    let forwarded = tokio::select! {
                        read = client.read(&mut request_buffer) => {
                            let request = &request_buffer[..read.ok().filter(|read| *read > 0)?];
                            let commits = request.windows(7).any(|word| word == b"COMMIT\0");
                            drops_response |= commits && armed.swap(false, Ordering::SeqCst);
                            server.write_all(request).await
                        }
                        read = server.read(&mut response_buffer) => {
                            client.write_all(&response_buffer[..read.ok().filter(|read| *read > 0 && !drops_response)?]).await
                        }
                    };
                    if forwarded.is_err() {
                        return Some(());
                    }
                }
            });
        }
    });
    port
}

#[tokio::test]
async fn unconfirmed_commit_is_stored_exactly_once() {
    let Some(postgres) = Postgres::shared().unwrap() else { return };
    let armed = Arc::new(AtomicBool::new(false));
    let port = commit_dropping_proxy(postgres.path(".s.PGSQL.5432"), armed.clone()).await;
    let address =
        postgres.new_database().unwrap().replace("localhost", &format!("127.0.0.1:{port}"));
    let server = Server::parse(address.split('?').next().unwrap()).unwrap();
    let store = Store::create(&server, Path::new("."), &KEY).await.unwrap();
    store.submit("j", "toy", "spec", "local", 1, None).await.unwrap();
    let step = Commit { sum: Some((0, vec![1, 2])), ..log_commit(0, "first") };
    armed.store(true, Ordering::SeqCst);
    let unconfirmed_error = store.commit("j", &step).await.unwrap_err();
    assert!(
        matches!(unconfirmed_error, StoreError::CommitUnconfirmed { .. })
            && unconfirmed_error.failure_cause().is_temporary()
    );
    assert_eq!(
        store.job_log("j").await.unwrap(),
        ["first"],
        "the commit was stored although its response was lost"
    );
    store.commit("j", &step).await.unwrap();
    armed.store(true, Ordering::SeqCst);
    // This call succeeds, and stores the entry once, although the response to its `COMMIT` is lost too.
    store.append_audit_entry(None, |_| Ok((0, "own".to_owned()))).await.unwrap();
    assert!(!armed.load(Ordering::SeqCst));
    assert_eq!(store.audit_log().await.unwrap(), ["own"]);
}

#[tokio::test]
async fn retried_commit_is_idempotent() {
    on_sqlite_and_postgres(async |store| {
        store.submit("j", "toy", "spec", "local", 1, None).await.unwrap();
        let step = Commit { sum: Some((0, vec![1, 2])), ..log_commit(0, "first") };
        for _ in 0..2 {
            store.commit("j", &step).await.unwrap();
        }
        let other = store.commit("j", &log_commit(0, "another")).await.unwrap_err();
        assert_eq!(other.failure_cause(), FailureCause::Operation);
        assert_eq!(store.job_log("j").await.unwrap(), ["first"]);
    })
    .await;
}

#[tokio::test]
async fn text_round_trips_and_sorts_bytewise_and_clock_is_current() {
    on_sqlite_and_postgres(async |store| {
        let mut texts =
            ["a", "B", "a\0b", "a\u{1}", "a\u{1}\u{1}\0", "a\u{2}", "a-c", "ab", "é", "z"];
        for text in texts {
            store.submit(text, "toy", text, "local", 1, None).await.unwrap();
        }
        texts.sort_unstable();
        let jobs = store.jobs().await.unwrap();
        assert_eq!(jobs.iter().map(|job| job.specification.as_str()).collect::<Vec<_>>(), texts);
        assert_eq!(store.search_jobs("\0b").await.unwrap().len(), 1);
        let (text, submitter) = ("\0".to_owned(), "local".to_owned());
        let study = StoredStudy { hash: [1; 32], text, submitter, at: 1, ended_at: None };
        store.put_study(&study).await.unwrap();
        assert_eq!(store.studies().await.unwrap(), [study]);
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
        assert!((store.clock().await.unwrap() - now).abs() < 3_600_000);
    })
    .await;
}
