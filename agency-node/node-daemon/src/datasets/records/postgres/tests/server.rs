//! A temporary local PostgreSQL server for tests, with PgBouncer in front.
//!
//! If either is not installed, the tests are skipped, or fail if `TRIBUTARY_REQUIRE_POSTGRES` is set. Both
//! are reached through sockets in the test's folder.

use std::path::PathBuf;
use std::process::{Child, Stdio};
use std::time::Duration;

use tributary_launcher::Postgres;

/// The port number in the file name of PgBouncer's Unix socket. No TCP port is opened.
pub const POOL_PORT: u16 = 6432;

/// A running server.
pub struct Server {
    postgres: Postgres,
    pgbouncer: PathBuf,
}

/// PgBouncer with one connection to the server.
pub struct Pool(Child);

impl Server {
    /// Starts the server. Prints a note and returns `None` if PostgreSQL or PgBouncer is not installed.
    pub fn start() -> Option<Self> {
        // Debian installs PgBouncer in `/usr/sbin`, which is not on every user's PATH.
        let path = std::env::var_os("PATH").unwrap_or_default();
        let directories = std::env::split_paths(&path).chain(["/usr/sbin".into()]);
        let Some(pgbouncer) =
            directories.map(|directory| directory.join("pgbouncer")).find(|file| file.is_file())
        else {
            return Postgres::skip_test("no PgBouncer on this machine").unwrap();
        };
        Some(Self { postgres: Postgres::start_with("log_statement = all").unwrap()?, pgbouncer })
    }

    /// Returns a path in the server's folder, which also holds its socket.
    pub fn path(&self, name: &str) -> PathBuf {
        self.postgres.path(name)
    }

    /// Runs SQL statements, through PgBouncer if `pool` names a pooling mode, and directly otherwise.
    pub fn sql(&self, pool: Option<&str>, sql: &str) {
        self.sql_in(pool, "postgres", sql);
    }

    /// As [`Self::sql`], in any database.
    pub fn sql_in(&self, pool: Option<&str>, database: &str, sql: &str) {
        let (socket, port) =
            (self.path(pool.unwrap_or_default()), pool.map_or(5432, |_| POOL_PORT));
        let mut psql = self.postgres.psql(&socket, port, database);
        let status = psql.args(["-c", sql]).stdout(Stdio::null()).status().unwrap();
        assert!(status.success(), "{sql}: {status}");
    }

    /// Returns how many times a dataset's query has been started, according to the server's log.
    pub fn query_count(&self) -> usize {
        let log = std::fs::read_to_string(self.path("log")).unwrap();
        // A cursor that is only declared, as in the review of a statement, reads nothing.
        log.split("DECLARE records").skip(1).filter(|rest| rest.contains("FETCH ")).count()
    }

    /// Starts PgBouncer in a pooling mode (`session` or `transaction`). Its socket is in a folder that is named after
    /// the mode.
    pub fn pool(&self, mode: &str) -> Pool {
        let (folder, file) = (self.path(mode), self.path(&format!("{mode}.ini")));
        std::fs::create_dir(&folder).unwrap();
        let (server, socket_dir) = (folder.parent().unwrap().display(), folder.display());
        let settings = format!(
            "[databases]\npostgres = host={server} user=owner pool_size=1\n[pgbouncer]\nlisten_addr =\n\
             listen_port = {POOL_PORT}\nunix_socket_dir = {socket_dir}\nauth_type = any\npool_mode = {mode}\n\
             query_wait_timeout = 30\n"
        );
        std::fs::write(&file, settings).unwrap();
        Postgres::chown_to_server_user(&folder).unwrap();
        let mut command = Postgres::command_as_server_user(&self.pgbouncer);
        let child = command.arg(&file).stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
        let mut pool = Pool(child);
        while !folder.join(format!(".s.PGSQL.{POOL_PORT}")).exists() {
            assert!(pool.0.try_wait().unwrap().is_none(), "PgBouncer has ended");
            std::thread::sleep(Duration::from_millis(10));
        }
        pool
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        _ = self.0.kill();
        _ = self.0.wait();
    }
}
