//! Tests a PostgreSQL dataset behind PgBouncer through the node's `dataset add` command, and that neither daemon takes
//! its database's address from the environment.

#![cfg(unix)]

#[cfg(test)]
#[path = "../../../agency-node/node-daemon/src/datasets/records/postgres/tests/server.rs"]
mod server;

use std::fs;
use std::net::TcpListener;
use std::sync::mpsc;

use tributary_tests::call::call;
use tributary_tests::{Aggregator, Federation};

use self::server::{POOL_PORT, Server};

#[test]
fn postgres_dataset_ignores_pg_variables_and_is_read_once() {
    let Some(server) = Server::start() else { return };
    server.sql(
        None,
        "CREATE TABLE t AS SELECT i AS id, i * 1.5 AS Dose FROM generate_series(1, 140) i; \
         CREATE SCHEMA other; CREATE TABLE other.t AS SELECT 1 AS id, 1 AS dose;",
    );
    let federation = Federation::enrolled(&["north"]);
    let node = &federation.nodes[0];
    let write = |file: &str, socket: &str, port: u16, query: &str| {
        let path = node.dir().join(file);
        let text = format!(
            "socket = {:?}\nport = {port}\ndatabase = \"postgres\"\nuser = \"owner\"\nquery = \"{query}\"\n",
            server.path(socket)
        );
        fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let add = |name: &str, path: &str| {
        let mut command = node.command(&["dataset", "add", "--name", name, "--path", path]);
        command.args([
            "--format",
            "postgres",
            "--epsilon-limit",
            "2",
            "--no-person",
            "--new-records",
        ]);
        for (variable, value) in [
            ("PGOPTIONS", "-c search_path=other"),
            ("PGHOST", "nowhere.invalid"),
            ("PGHOSTADDR", "127.0.0.2"),
            ("PGPORT", "1"),
            ("PGUSER", "nobody"),
            ("PGDATABASE", "none"),
            ("PGPASSWORD", "wrong"),
            ("PGSSLMODE", "require"),
            ("PGSSLCERT", "/nowhere"),
            ("PGSSLROOTCERT", "/nowhere"),
        ] {
            command.env(variable, value);
        }
        call(&mut command)
    };
    // Start PgBouncer with transaction pooling. Only dataset `a` connects through PgBouncer.
    let _pool = server.pool("transaction");
    let pooled = write("a.toml", "transaction", POOL_PORT, "SELECT id, dose FROM t");
    // The 140 rows of `public.t` are declared as 200 records, because the count is rounded up.
    let before = server.query_count();
    assert!(
        add("a", &pooled).ok().contains("a: 200 records"),
        "the table must come from the public schema, despite PGOPTIONS"
    );
    // One database query suffices to count the records.
    assert_eq!(server.query_count(), before + 1);
    // Adding `b` does not read `a` again.
    let other = write("b.toml", "", 5432, "SELECT id, dose + 1 AS dose FROM t");
    add("b", &other).ok();
    assert_eq!(server.query_count(), before + 2);
    let wrong = write("c.toml", "", 5432, "SELECT id FROM nothing");
    let message = add("c", &wrong)
        .refused(&["c.toml could not be registered", "PostgreSQL: preparing the query: relation"]);
    // The message names the missing table (`nothing`) and the connection settings file (`c.toml`) only once each.
    assert_eq!(
        (message.matches("nothing").count(), message.matches("c.toml").count()),
        (1, 1),
        "{message}"
    );
}

#[test]
fn no_variable_redirects_a_connection_to_another_address() {
    let configured = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = configured.local_addr().unwrap().port();
    let other = TcpListener::bind(("127.0.0.2", port)).unwrap();
    let (sender, reached) = mpsc::channel();
    for (name, listener) in [("configured", configured), ("other", other)] {
        let sender = sender.clone();
        // Each connection is reported before it is closed, which makes the command fail.
        std::thread::spawn(move || listener.incoming().try_for_each(|_open| sender.send(name)));
    }
    let assert_only_configured_is_reached = || {
        let reached: Vec<&str> = reached.try_iter().collect();
        assert!(reached.contains(&"configured") && !reached.contains(&"other"), "{reached:?}");
    };
    let federation = Federation::enrolled(&["north"]);
    let node = &federation.nodes[0];
    let path = node.dir().join("a.toml");
    let settings =
        "host = '127.0.0.1'\ntls = 'off'\ndatabase = 'd'\nuser = 'u'\nquery = 'SELECT 1'";
    fs::write(&path, format!("port = {port}\n{settings}")).unwrap();
    let mut add = node.command(&["dataset", "add", "--name", "a", "--format", "postgres"]);
    add.args(["--epsilon-limit", "2", "--path"]).arg(&path).env("PGHOSTADDR", "127.0.0.2");
    call(&mut add).refused(&["PostgreSQL"]);
    assert_only_configured_is_reached();

    let folder = tempfile::tempdir().unwrap();
    let aggregator = Aggregator::init(folder.path());
    let path = aggregator.dir().join("aggregator.toml");
    let store = format!("[store]\ndatabase = 'postgres://u@127.0.0.1:{port}/d'");
    fs::write(&path, format!("{}\n{store}", fs::read_to_string(&path).unwrap())).unwrap();
    call(aggregator.command(&["check-config"]).env("PGHOSTADDR", "127.0.0.2"))
        .refused(&["PostgreSQL"]);
    assert_only_configured_is_reached();
}

#[test]
fn a_dataset_keeps_its_time_zone_and_adopts_another_only_if_no_row_changes_its_period() {
    let Some(server) = Server::start() else { return };
    server.sql(
        None,
        "CREATE TABLE t AS SELECT timestamptz '2025-01-01 03:00Z' + i * interval '3 days' AS at FROM generate_series(0, 99) i; \
         ALTER DATABASE postgres SET timezone = 'America/Los_Angeles'",
    );
    let federation = Federation::enrolled(&["north"]);
    let node = &federation.nodes[0];
    let write = |file: &str, text: &str| {
        fs::write(node.dir().join(file), text).unwrap();
        node.dir().join(file).to_str().unwrap().to_owned()
    };
    let connection = format!(
        "socket = {:?}\ndatabase = 'postgres'\nuser = 'owner'\nquery = 'SELECT at::date AS day FROM t'",
        server.path("")
    );
    let run = |arguments: &[&str]| call(&mut node.command(&[&["dataset"], arguments].concat()));
    let has_problem = || run(&["check", "d"]).stderr.contains("[database_time_zone]");
    let state = |zone: &str| {
        let mapping = write("m.toml", &format!("[database]\ntimezone = '{zone}'"));
        run(&["map", "d", "--mapping", &mapping])
    };
    let added = run(&[
        "add",
        "d",
        "--path",
        &write("d.toml", &connection),
        "--format",
        "postgres",
        "--no-person",
        "--new-records",
    ]);
    assert!(added.ok().contains("time zone America/Los_Angeles"));
    run(&["period", "d", "--date", "day", "--open", "..2024,2025", "--confirm"]).ok();
    assert!(!has_problem());

    server.sql(None, "ALTER DATABASE postgres SET timezone = 'Asia/Tokyo'");
    assert!(run(&["map", "d", "--redetect"]).ok().contains("time zone America/Los_Angeles"));
    assert!(has_problem());
    state("Asia/Tokyo").refused(&["would move rows out of their period"]);
    state("America/Los_Angeles").ok();
    assert!(!has_problem());

    server.sql(None, "DELETE FROM t WHERE at < '2025-01-02'");
    state("Asia/Tokyo").ok();
    assert!(run(&["map", "d"]).ok().contains("time zone Asia/Tokyo"));
}
