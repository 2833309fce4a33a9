//! Tests against a real PostgreSQL server, directly and through PgBouncer.

#![cfg(unix)]

mod conformance;
mod neighbours;
mod query_pushdown;
mod randomised;
mod reloads;
mod server;
mod settings;

use tributary_data::Assets;
use tributary_job::JobSpec;
use tributary_job::spec::DataSpec;

use self::server::{POOL_PORT, Server};
use super::*;
use crate::datasets::records::{Kind, Records, SelectedRecords};

impl Server {
    /// Writes a dataset configuration with this SQL query, and returns the dataset's records.
    fn records(&self, query: &str, mapping: &str) -> SelectedRecords {
        self.records_via_pool(None, query, mapping)
    }

    /// Like [`Server::records`], but connects through the PgBouncer pool of this mode, if one is given.
    fn records_via_pool(&self, pool: Option<&str>, query: &str, mapping: &str) -> SelectedRecords {
        self.records_with(pool, query, mapping, "fetch_rows = 3")
    }

    /// Like `records_via_pool`, with additional lines in the configuration.
    fn records_with(
        &self,
        pool: Option<&str>,
        query: &str,
        mapping: &str,
        extra_settings: &str,
    ) -> SelectedRecords {
        let path = self.path("query.toml");
        let (socket, port) =
            (self.path(pool.unwrap_or_default()), pool.map_or(5432, |_| POOL_PORT));
        let text = format!(
            "socket = {socket:?}\nport = {port}\ntls = \"off\"\ndatabase = \"postgres\"\nuser = \"owner\"\n\
             query = {query:?}\n{extra_settings}\n"
        );
        std::fs::write(&path, text).unwrap();
        Records::new(path, Kind::parse("postgres").unwrap(), Some(mapping))
            .unwrap()
            .last_versions()
            .unwrap()
    }

    fn log(&self) -> String {
        std::fs::read_to_string(self.path("log")).unwrap()
    }

    /// Returns the error lines of the PostgreSQL server's log.
    fn errors(&self) -> String {
        self.log().split_inclusive('\n').filter(|line| line.contains("ERROR:")).collect()
    }
}

fn spec() -> DataSpec {
    JobSpec::from_toml(crate::fixtures::JOB).unwrap().data
}

fn cells(table: &mut dyn Table, columns: &[&str]) -> Vec<Vec<String>> {
    let names: Vec<String> = columns.iter().map(|name| (*name).to_owned()).collect();
    table.select(&names).unwrap();
    let (mut row, mut scratch, mut rows) = (Row::default(), Vec::new(), Vec::new());
    while table.next(&mut row).unwrap() {
        let mut text = |at| String::from_utf8(row.cell(at).text(&mut scratch).to_vec()).unwrap();
        rows.push((0..columns.len()).map(&mut text).collect());
    }
    rows
}

const TABLE: &str = "CREATE TABLE t (id int, x numeric(8,3), ill boolean, day date, r real, s text); \
                     INSERT INTO t SELECT i, i / 8.0, i % 2 = 0, date '2020-02-27' + i, i * 0.1, ' a ' \
                     FROM generate_series(1, 10) AS i; INSERT INTO t (id) VALUES (11);";
const QUERY: &str = "SELECT id, x, ill, day, r, s FROM t ORDER BY id";
const MAPPING: &str =
    "[columns.x]\n[columns.y]\nfrom = \"ill\"\nvalues = { true = \"1\", false = \"0\" }";

#[test]
fn query_is_read_as_a_table_and_cannot_modify_data() {
    let Some(server) = Server::start() else { return };
    server.sql(None, TABLE);
    let records = server.records(QUERY, MAPPING);
    assert_eq!(records.check().unwrap(), 11);
    let (data, skipped) = records.load(&spec(), &Assets::none()).unwrap();
    // Row 11 has only an `id`, so it has no label and is skipped.
    assert_eq!((data.len(), skipped.unknown_labels), (10, 1));
    assert_eq!(data.labels(&[0, 1]), [0.0, 1.0]);
    let mut table = Query::open(&server.path("query.toml"), &SqlSettings::default()).unwrap();
    assert_eq!(table.names().unwrap(), ["id", "x", "ill", "day", "r", "s"]);
    let rows = cells(&mut table, &["x", "day", "r", "s"]);
    assert_eq!(
        (rows.len(), &rows[0][..]),
        (11, &["0.125", "2020-02-28", "0.1", "a"].map(str::to_owned)[..])
    );
    let error = |query: &str| server.records(query, MAPPING).check().unwrap_err().to_string();
    let missing = error("SELECT id, ill FROM t");
    assert!(missing.contains("columns.x"), "{missing}");
    let duplicate_error = error("SELECT x, x, ill FROM t");
    assert!(duplicate_error.contains("two columns named \"x\""), "{duplicate_error}");
    // SQLSTATE 42601 is a syntax error, and 22P02 is text that cannot be cast to the requested type.
    for (query, expected_text) in [
        ("SELECT x, ill FROM t; DROP TABLE t", "42601"),
        ("DELETE FROM t RETURNING x, ill", "SQLSTATE"),
        ("SELECT x, ill FROM nowhere", "nowhere"),
        ("WITH gone AS (DELETE FROM t RETURNING x, ill) SELECT x, ill FROM gone", "SQLSTATE"),
        ("SELECT 'secret'::text::int AS x, 1 AS ill", "SQLSTATE 22P02"),
    ] {
        let error = error(query);
        assert!(
            error.starts_with("PostgreSQL: ") && error.contains(expected_text),
            "{query}: {error}"
        );
        assert!(!error.contains("secret"), "{error}");
    }
    let commented = "SELECT x, ill FROM t; -- it's all\n";
    assert_eq!(
        server.records(commented, MAPPING).check().unwrap(),
        11,
        "the rejected statements must not delete rows"
    );
    // A query that returns no rows still has known columns.
    let empty = server.records("SELECT x, ill FROM t WHERE false", MAPPING);
    assert!(matches!(empty.check(), Err(DataError::Empty)));
    assert_eq!(empty.load(&spec(), &Assets::none()).unwrap().0.len(), 0);
}

#[test]
fn column_names_are_matched_by_the_same_rules_as_in_a_table_file() {
    let Some(server) = Server::start() else { return };
    let query = "SELECT 1.5 AS Age, 2 AS \"Größe\", 3 AS \"A\", 4 AS a";
    let records = server.records(query, "");
    for records in [&records, &records.snapshot().unwrap()] {
        let mut table = records.open().unwrap();
        assert_eq!(
            cells(table.as_mut(), &["Age", " gro\u{308}ße", "A", "a"]),
            [["1.5", "2", "3", "4"]]
        );
        let missing = records.open().unwrap().select(&["ages".to_owned()]).unwrap_err().to_string();
        assert!(missing.ends_with("did you mean \"age\"?"), "{missing}");
    }
}

#[test]
fn one_connection_of_a_pool_is_enough_and_the_query_runs_once() {
    let Some(server) = Server::start() else { return };
    server.sql(None, TABLE);
    for mode in ["session", "transaction"] {
        let _pool = server.pool(mode);
        // Another client has left a prepared statement on the shared connection.
        server.sql(Some(mode), "PREPARE sqlx_s_1 AS SELECT 1");
        let records = server.records_via_pool(Some(mode), QUERY, MAPPING);
        let before = server.query_count();
        assert_eq!(records.check().unwrap(), 11, "{mode}");
        assert_eq!(server.query_count(), before + 1, "{mode}");
        // A reader that stops early also releases the connection.
        drop(records.open().unwrap());
        let snapshot = records.snapshot().unwrap();
        let before = server.query_count();
        let both = [snapshot.open().unwrap(), snapshot.open().unwrap()];
        let [first, second] = both.map(|mut table| cells(table.as_mut(), &["s", "id", "r", "ill"]));
        assert_eq!((first.len(), &first), (11, &second));
        assert_eq!(
            (&first[3][..], &first[10][..]),
            (
                &["a", "4", "0.4", "true"].map(str::to_owned)[..],
                &["", "11", "", ""].map(str::to_owned)[..]
            )
        );
        assert_eq!(snapshot.check().unwrap(), 11);
        assert_eq!(snapshot.load(&spec(), &Assets::none()).unwrap().0.len(), 10);
        assert_eq!(
            server.query_count(),
            before,
            "{mode}: reading the snapshot must not query the database"
        );
        assert_eq!(records.load(&spec(), &Assets::none()).unwrap().0.len(), 10);
    }
}

#[test]
fn unreachable_server_gives_a_connection_error() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("query.toml");
    let text = "host = \"127.0.0.1\"\nport = 1\ntls = \"off\"\ndatabase = \"d\"\nuser = \"u\"\nquery = \"select 1\"";
    std::fs::write(&path, text).unwrap();
    let error = Query::open(&path, &SqlSettings::default()).err().unwrap().to_string();
    assert!(error.starts_with("PostgreSQL: connecting: "), "{error}");
}

#[test]
fn a_conflict_with_recovery_is_retried_and_names_the_standbys_setting() {
    let Some(server) = Server::start() else { return };
    server.sql(
        None,
        "CREATE TABLE t AS SELECT 1 AS x; CREATE FUNCTION cancelled(x int) RETURNS int LANGUAGE plpgsql STABLE \
         AS 'BEGIN IF x = 1 THEN RAISE serialization_failure; END IF; RETURN x; END'",
    );
    let records = server.records("SELECT cancelled(x) AS x FROM t", "");
    let error = retry_after_conflicts(|| records.snapshot()).unwrap_err().to_string();
    assert!(error.contains("max_standby_streaming_delay"), "{error}");
    assert_eq!(server.query_count(), 3);
    let read_and_end_conflict = || {
        let rows = records.check();
        server.sql(None, "UPDATE t SET x = 2");
        rows
    };
    assert_eq!(retry_after_conflicts(read_and_end_conflict).unwrap(), 1);
}
