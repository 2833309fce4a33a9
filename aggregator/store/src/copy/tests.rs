//! Tests of copies between SQLite and PostgreSQL, with and without an object store.

use std::collections::BTreeSet;

use tributary_launcher::Postgres;

use super::*;
use crate::sql::Value;
use crate::testing::{KEY, database};
use crate::{CertifiedState, Commit, StoredSource, conformance};

/// Returns an SQLite store with the conformance suite's data, a large value, and more rows than a copy transfers in one
/// batch.
pub(super) async fn populated_store(folder: &Path) -> Store {
    let store = Store::open(&folder.join("first.db")).await.unwrap();
    conformance::suite(&Store { piece_size: 7, ..store.clone() }).await;
    store.submit("large", "a\0b", "spec", "local", 1, None).await.unwrap();
    let bytes = (0..1_200_000_u32).map(|number| (number % 251) as u8).collect();
    let certified = Some(CertifiedState { round: 1, bytes, certificate: vec![1] });
    let mut log_entries: Vec<_> =
        (0..150).map(|number| (number, format!("line {number}"))).collect();
    log_entries[70].1 = "é".repeat(600_000);
    let step = Commit { certified, log_entries, sum: Some((0, Vec::new())), ..Commit::default() };
    store.commit("large", &step).await.unwrap();
    store
}

/// Returns the rows of all tables in an SQLite store, and each job's large values, for comparing two stores.
pub(super) async fn dump(store: &Store) -> Vec<(String, Vec<Vec<Value>>)> {
    let names = "SELECT name FROM sqlite_schema WHERE type = 'table' ORDER BY name";
    let skipped_tables = [
        "_sqlx_migrations",
        "sqlite_sequence",
        "federation",
        "moved",
        "object",
        "object_folder",
        "piece",
        "published_sum",
        "state",
    ];
    let mut tables = Vec::new();
    for name in query_scalar::<String>(names).fetch_all(&store.pool).await.unwrap() {
        let rows = query(format!("SELECT * FROM {name}")).fetch_all(&store.pool).await.unwrap();
        let rows =
            rows.iter().map(|row| (0..).map_while(|number| row.value(number).ok()).collect());
        let mut rows: Vec<Vec<Value>> =
            rows.filter(|_| !skipped_tables.contains(&name.as_str())).collect();
        rows.sort_by_cached_key(|row| format!("{row:?}"));
        tables.push((name, rows));
    }
    for job in store.list_jobs().await.unwrap() {
        let state = store.state(&job.id).await.unwrap();
        let state = state.into_iter().flat_map(|s| [(s.round, s.bytes), (s.round, s.certificate)]);
        let values = store.sums(&job.id).await.unwrap().into_iter().chain(state);
        let row = |(round, bytes): (u32, _)| {
            vec![Value::Integer(Some(round.into())), Value::Bytes(Some(bytes))]
        };
        tables.push((job.id, values.map(row).collect()));
    }
    tables
}

#[tokio::test]
async fn postgres_and_sqlite_schemas_match() {
    let Some(postgres) = Postgres::shared().unwrap() else { return };
    let dir = tempfile::tempdir().unwrap();
    let file = Store::open(&dir.path().join("a.db")).await.unwrap();
    let server = Store::create(&database(&postgres), dir.path(), &KEY).await.unwrap();
    let sqlite_schema = "SELECT t.name || '.' || c.name || ' ' || replace(lower(c.type), 'integer', 'bigint')
             || iif(c.\"notnull\" OR c.pk, ' not null', '')
         FROM sqlite_schema t, pragma_table_info(t.name) c WHERE t.type = 'table' AND t.name NOT GLOB '*sql*_*'
         UNION SELECT name FROM sqlite_schema WHERE type = 'index' AND sql IS NOT NULL";
    let postgres_schema = "SELECT table_name || '.' || column_name || ' ' || replace(data_type, 'bytea', 'blob')
             || CASE is_nullable WHEN 'NO' THEN ' not null' ELSE '' END
             || CASE WHEN data_type = 'text' AND collation_name IS NULL THEN ' by locale' ELSE '' END
         FROM information_schema.columns
         WHERE table_schema = 'public' AND table_name <> '_sqlx_migrations' AND column_name <> 'rowid'
         UNION SELECT CAST(indexname AS TEXT) FROM pg_indexes
         WHERE schemaname = 'public' AND indexname NOT IN (SELECT conname FROM pg_constraint)";
    let read_schema = async |select: &'static str, store: &Store| {
        BTreeSet::from_iter(query_scalar::<String>(select).fetch_all(&store.pool).await.unwrap())
    };
    let (sqlite_schema, postgres_schema) =
        (read_schema(sqlite_schema, &file).await, read_schema(postgres_schema, &server).await);
    assert!(sqlite_schema.contains("job.id text not null") && sqlite_schema.contains("job_open"));
    assert_eq!(sqlite_schema.symmetric_difference(&postgres_schema).collect::<Vec<_>>(), [""; 0]);
    // A copy omits only the tables that locate the pieces of large values, and `LOCAL_TABLES`.
    let copied: Vec<_> =
        tables::without_pieces().await.unwrap().into_iter().map(|table| table.name).collect();
    let tables = sqlite_schema.iter().filter_map(|column| Some(column.split_once('.')?.0));
    let omitted: BTreeSet<_> =
        tables.filter(|table| copied.iter().all(|name| name != table)).collect();
    let piece_tables = ["lost_object", "object", "piece"];
    assert_eq!(omitted, piece_tables.into_iter().chain(tables::LOCAL_TABLES).collect());
}

#[tokio::test]
async fn copy_to_postgres_with_objects_and_back_preserves_the_state() {
    let Some(postgres) = Postgres::shared().unwrap() else { return };
    let dir = tempfile::tempdir().unwrap();
    let (first, server) = (populated_store(dir.path()).await, database(&postgres));
    let (to_server, objects) =
        (Destination::Server(server.clone()), Objects::folder(dir.path().join("o")));
    let copied = first.copy_to(&to_server, Some(objects.clone()), &KEY).await.unwrap();
    assert!(copied.bytes > 1_200_000 && copied.rows > 150, "{copied:?}");
    let second_copy_error = first.copy_to(&to_server, None, &KEY).await.unwrap_err().to_string();
    assert!(second_copy_error.contains("not empty"), "{second_copy_error}");

    let connect = async || Store::connect(&server, dir.path(), &KEY).await.unwrap();
    let second = connect().await.with_objects(objects).await.unwrap();
    assert_eq!(second.list_jobs().await.unwrap(), first.list_jobs().await.unwrap());
    // Automatically assigned row numbers in the copy must continue after the highest copied number.
    for store in [&first, &second] {
        store.submit("later", "toy", "spec", "local", 1, None).await.unwrap();
        let sources = vec![StoredSource { agency: "nih".into(), text: "later".into() }];
        store.commit("later", &Commit { sources, ..Commit::default() }).await.unwrap();
    }
    let round_trip_file = dir.path().join("back.db");
    let (to_file, serving) = (Destination::File(round_trip_file.clone()), connect().await);
    serving.queue().await.unwrap();
    let in_service = second.copy_to(&to_file, None, &KEY).await.unwrap_err().to_string();
    assert!(
        in_service.contains("the database is in use") && !round_trip_file.exists(),
        "{in_service}"
    );
    let backup = dir.path().join("backup.db");
    second.snapshot(&backup).await.unwrap();
    serving.close().await;
    let other = second.copy_to(&to_file, None, &[8; 32]).await;
    assert!(matches!(other, Err(StoreError::OtherFederation(_))), "{other:?}");
    second.copy_to(&to_file, None, &KEY).await.unwrap();
    assert!(
        second.copy_to(&to_file, None, &KEY).await.unwrap_err().to_string().contains("already")
    );
    let expected = dump(&first).await;
    for file in [round_trip_file, backup] {
        let found = dump(&Store::open(&file).await.unwrap()).await;
        assert_eq!(found.len(), expected.len());
        for (found, expected) in found.iter().zip(&expected) {
            assert!(found == expected, "{}", expected.0);
        }
    }
}

#[tokio::test]
async fn a_copy_that_fails_or_does_not_read_back_leaves_no_state() {
    let Some(postgres) = Postgres::shared().unwrap() else { return };
    let dir = tempfile::tempdir().unwrap();
    let (first, server) = (populated_store(dir.path()).await, database(&postgres));
    let (to_server, target) =
        (Destination::Server(server.clone()), Store::connect_empty(&server, dir.path()).await);
    let target = target.unwrap();
    for (table, fault, expected_text) in [
        ("study", "RAISE disk_full", "Free disk space"),
        ("record", "NEW.line = upper(NEW.line)", "the table record failed verification"),
        ("piece", "NEW.bytes = set_bit(NEW.bytes, 0, 0)", "the table state failed verification"),
    ] {
        for statement in [
            format!(
                "CREATE FUNCTION fault() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN {fault}; RETURN NEW; END'"
            ),
            format!(
                "CREATE TRIGGER fault BEFORE INSERT ON {table} FOR EACH ROW EXECUTE FUNCTION fault()"
            ),
        ] {
            query(statement).execute(&target.pool).await.unwrap();
        }
        let error = first.copy_to(&to_server, None, &KEY).await.unwrap_err().to_string();
        assert!(error.contains(expected_text), "{error}");
        assert!(matches!(
            Store::connect(&server, dir.path(), &KEY).await,
            Err(StoreError::NoState(_))
        ));
        query("DROP FUNCTION fault CASCADE").execute(&target.pool).await.unwrap();
    }
    first.copy_to(&to_server, None, &KEY).await.unwrap();

    // A failed copy leaves no file behind.
    let first = first.with_objects(Objects::folder(dir.path().join("o"))).await.unwrap();
    first.commit("large", &Commit { sum: Some((7, vec![1])), ..Commit::default() }).await.unwrap();
    fs::remove_dir_all(dir.path().join("o")).unwrap();
    let empty = tempfile::tempdir().unwrap();
    let missing = first.snapshot(&empty.path().join("a.db")).await.unwrap_err().to_string();
    assert!(missing.contains("is missing"), "{missing}");
    assert_eq!(fs::read_dir(empty.path()).unwrap().count(), 0);
}

#[tokio::test]
async fn a_state_that_has_moved_is_not_opened_until_that_is_undone() {
    let dir = tempfile::tempdir().unwrap();
    let [old, new, backup] = ["old.db", "new.db", "backup.db"].map(|name| dir.path().join(name));
    let first = Store::open(&old).await.unwrap();
    first.snapshot(&backup).await.unwrap();
    first.copy_to(&Destination::File(backup.clone()), None, &KEY).await.unwrap_err();
    let heads_before = log_heads(&mut first.pool.begin_reading().await.unwrap()).await.unwrap();
    first.append_audit_entry(None, |_| Ok((0, "a revocation".to_owned()))).await.unwrap();
    // The audit log has grown since `heads_before`, so a copy from that time is outdated and the move is refused.
    assert!(!first.mark_moved("a copy that lacks it", &heads_before).await.unwrap());
    Store::open(&old).await.unwrap();

    first.copy_to(&Destination::File(new.clone()), None, &KEY).await.unwrap();
    // The error gives the new location and the time of the move, whose year begins with `20`.
    let (message, new_location) =
        (Store::open(&old).await.unwrap_err().to_string(), new.display().to_string());
    assert!(
        message.contains(&format!("moved to {new_location} at 20"))
            && message.contains("store reopen"),
        "{message}"
    );
    let second = Store::open(&new).await.unwrap();
    assert_eq!(Store::reopen_file(&old).await.unwrap(), Some(new_location));
    assert_eq!(Store::reopen_file(&old).await.unwrap(), None);
    assert_eq!(Store::open(&old).await.unwrap().audit_log().await.unwrap(), ["a revocation"]);

    let Some(postgres) = Postgres::shared().unwrap() else { return };
    let server = database(&postgres);
    second.copy_to(&Destination::Server(server.clone()), None, &KEY).await.unwrap();
    let connect = async || Store::connect(&server, dir.path(), &KEY).await;
    let third = connect().await.unwrap();
    third.snapshot(&dir.path().join("later.db")).await.unwrap();
    Store::check_server(&server, &KEY).await.unwrap();
    third.copy_to(&Destination::File(dir.path().join("back.db")), None, &KEY).await.unwrap();
    for error in
        [connect().await.unwrap_err(), Store::check_server(&server, &KEY).await.unwrap_err()]
    {
        assert!(error.to_string().contains("back.db at"), "{error}");
    }
    assert!(Store::reopen(&server, &KEY).await.unwrap().is_some());
    connect().await.unwrap();
}
