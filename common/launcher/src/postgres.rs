//! A disposable PostgreSQL server, which uses the locally installed programs and keeps its files in a temporary
//! directory.
//!
//! Clients connect through a socket in that directory as the user `owner`, without a password.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, LazyLock, Mutex, PoisonError, Weak};

use anyhow::{Context, Result, ensure};

use crate::command::{describe, log_tail};

/// Makes directory and database names unique.
static COUNT: AtomicU32 = AtomicU32::new(0);

/// A running server.
#[derive(Debug)]
pub struct Postgres {
    folder: PathBuf,
    programs: PathBuf,
}

impl Postgres {
    /// Starts a server. If PostgreSQL is not installed, prints "skipped" and returns `None`.
    ///
    /// # Errors
    /// If it does not start, or is missing while `TRIBUTARY_REQUIRE_POSTGRES` is set.
    pub fn start() -> Result<Option<Self>> {
        Self::start_with("")
    }

    /// Starts a server with additional lines in `postgresql.conf`.
    ///
    /// # Errors
    /// As [`Postgres::start`].
    pub fn start_with(settings: &str) -> Result<Option<Self>> {
        let Some(programs) = programs() else {
            return Self::skip_test(
                "no PostgreSQL server programs (initdb, pg_ctl) on this machine",
            );
        };
        // Use `/tmp`, because socket paths must be short and accessible to the server's user.
        let folder = Path::new("/tmp").join(format!("tributary-postgres-{}", unique_suffix()));
        fs::create_dir(&folder).with_context(|| format!("cannot create {}", folder.display()))?;
        let server = Self { folder, programs };
        run(Command::new("chmod").arg("700").arg(&server.folder))?;
        Self::chown_to_server_user(&server.folder)?;
        server.initialise()?;
        let (file, socket) = (server.path("data/postgresql.conf"), server.folder.display());
        let local_settings =
            format!("unix_socket_directories = '{socket}'\nlisten_addresses = ''\nfsync = off");
        fs::write(
            &file,
            format!("{}\n{local_settings}\n{settings}\n", fs::read_to_string(&file)?),
        )?;
        server.resume()?;
        Ok(Some(server))
    }

    /// Returns the server shared by this process's tests, starting it if necessary. It suits tests that need only a
    /// separate database.
    ///
    /// # Errors
    /// As [`Postgres::start`].
    pub fn shared() -> Result<Option<Arc<Self>>> {
        static SHARED: Mutex<Weak<Postgres>> = Mutex::new(Weak::new());
        let mut shared = SHARED.lock().unwrap_or_else(PoisonError::into_inner);
        let server = match shared.upgrade() {
            Some(server) => Some(server),
            None => Self::start()?.map(Arc::new),
        };
        *shared = server.as_ref().map_or_else(Weak::new, Arc::downgrade);
        Ok(server)
    }

    /// Reports that a test is skipped because a prerequisite is missing.
    ///
    /// # Errors
    /// If `TRIBUTARY_REQUIRE_POSTGRES` is set.
    pub fn skip_test<T>(reason: &str) -> Result<Option<T>> {
        ensure!(std::env::var_os("TRIBUTARY_REQUIRE_POSTGRES").is_none(), "{reason}");
        println!("skipped: {reason}");
        Ok(None)
    }

    /// Creates an empty database and returns its URL for `[store] database`. If the server supports ICU, the database
    /// uses a linguistic collation instead of byte order, like most production databases.
    ///
    /// # Errors
    /// If the server refuses.
    pub fn new_database(&self) -> Result<String> {
        let name = format!("state_{}", COUNT.fetch_add(1, Ordering::Relaxed));
        let create_statement = format!("CREATE DATABASE {name}");
        let with_icu =
            format!("{create_statement} TEMPLATE template0 LOCALE_PROVIDER icu ICU_LOCALE 'en-US'");
        self.sql("postgres", &with_icu).or_else(|_| self.sql("postgres", &create_statement))?;
        Ok(format!("postgres://owner@localhost/{name}?host={}", self.folder.display()))
    }

    /// Runs statements in a database, given by name or URL, and returns the rows.
    ///
    /// # Errors
    /// If the server reports an error.
    pub fn sql(&self, database: &str, statements: &str) -> Result<String> {
        run(self.psql(&self.folder, 5432, database).args(["-c", statements]))
    }

    /// Builds a `psql` command for a socket directory, which may belong to a connection pooler.
    pub fn psql(&self, socket: &Path, port: u16, database: &str) -> Command {
        let mut psql = self.program("psql");
        psql.arg("-h").arg(socket).args(["-p", &port.to_string(), "-U", "owner", "-d", database]);
        psql.args(["-qXAt", "-v", "ON_ERROR_STOP=1"]);
        psql
    }

    /// Returns a path in the server's directory, which also contains its socket and `log`.
    pub fn path(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// Stops the server immediately, as in a crash.
    ///
    /// # Errors
    /// If the server is not running.
    pub fn stop(&self) -> Result<()> {
        run(self.pg_ctl().args(["-m", "immediate", "stop"])).map(drop)
    }

    /// Starts the stopped server.
    ///
    /// # Errors
    /// If it does not start. The error includes the end of its log.
    pub fn resume(&self) -> Result<()> {
        let log = self.path("log");
        let started = run(self.pg_ctl().arg("-l").arg(&log).arg("start"));
        started.map(drop).with_context(|| log_tail(&log, 10))
    }

    /// Copies this server's data to the server `standby`. The caller must have stopped `standby` and emptied its data
    /// directory. When `standby` is next started, it runs as a streaming standby of this server.
    ///
    /// # Errors
    /// If `pg_basebackup` fails.
    pub fn back_up_as_standby(&self, standby: &Self) -> Result<()> {
        let mut copy = self.program("pg_basebackup");
        copy.args(["-U", "owner", "--write-recovery-conf", "--checkpoint=fast", "--no-sync", "-h"]);
        run(copy.arg(&self.folder).arg("-D").arg(standby.path("data")))?;
        let file = standby.path("data/postgresql.conf");
        let socket = format!("unix_socket_directories = '{}'\n", standby.folder.display());
        Ok(fs::write(&file, fs::read_to_string(&file)? + &socket)?)
    }

    /// Builds a command that runs as the server's user: the current operating-system account, or `postgres` if that
    /// account is root, because PostgreSQL refuses to run as root.
    pub fn command_as_server_user(program: &Path) -> Command {
        let mut command = Command::new(if is_root() { Path::new("setpriv") } else { program });
        if is_root() {
            command.args(["--reuid=postgres", "--regid=postgres", "--clear-groups"]).arg(program);
        }
        command.current_dir("/tmp").stdin(Stdio::null());
        command
    }

    /// Makes the server's user the owner of a file or directory.
    ///
    /// # Errors
    /// If there is no such user.
    pub fn chown_to_server_user(path: &Path) -> Result<()> {
        if is_root() {
            run(Command::new("chown").arg("postgres").arg(path))?;
        }
        Ok(())
    }

    /// Creates the data directory. Copying is several times faster than `initdb`, so the first directory that `initdb`
    /// creates is cached as a template next to the current executable.
    fn initialise(&self) -> Result<()> {
        let copy = |from: &Path, to: &Path| run(Command::new("cp").arg("-a").arg(from).arg(to));
        let version = run(self.program("initdb").arg("--version"))?;
        let name = version.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
        let (data, template) = (self.path("data"), std::env::current_exe()?.with_file_name(name));
        if template.is_dir() {
            copy(&template, &data)?;
            return Ok(());
        }
        let options =
            ["-A", "trust", "-U", "owner", "-E", "UTF8", "--locale=C", "--wal-segsize=1", "-N"];
        run(self.program("initdb").args(options).arg("-D").arg(&data))?;
        // Cache the new data directory atomically. Failure is harmless: another test may have cached one first, or the
        // executable's directory may be read-only.
        let partial = template.with_extension(unique_suffix());
        if copy(&data, &partial).is_err() || fs::rename(&partial, &template).is_err() {
            let _ = fs::remove_dir_all(&partial);
        }
        Ok(())
    }

    /// Builds a command for one of the server's programs.
    fn program(&self, name: &str) -> Command {
        Self::command_as_server_user(&self.programs.join(name))
    }

    fn pg_ctl(&self) -> Command {
        let mut control = self.program("pg_ctl");
        control.arg("-w").arg("-D").arg(self.path("data"));
        control
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        // The server may already be stopped.
        let _ = self.stop();
        let _ = fs::remove_dir_all(&self.folder);
    }
}

fn unique_suffix() -> String {
    let nanos = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().subsec_nanos();
    format!("{}-{}-{nanos}", std::process::id(), COUNT.fetch_add(1, Ordering::Relaxed))
}

/// Runs a command and returns its standard output.
fn run(command: &mut Command) -> Result<String> {
    let output = command.output().with_context(|| describe(command))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{}: {}: {stderr}", describe(command), output.status);
    Ok(String::from_utf8_lossy(&output.stdout).trim_end().to_owned())
}

fn is_root() -> bool {
    static IS_ROOT: LazyLock<bool> =
        LazyLock::new(|| run(Command::new("id").arg("-u")).is_ok_and(|id| id == "0"));
    *IS_ROOT
}

/// Finds the directory that contains `initdb`, `pg_ctl` and `psql`.
fn programs() -> Option<PathBuf> {
    let path = std::env::var_os("PATH").unwrap_or_default();
    let versioned_dirs = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let versioned_dirs = versioned_dirs.map(|version| version.path().join("bin"));
    let mut directories = versioned_dirs.chain(std::env::split_paths(&path));
    directories.find(|directory| {
        ["initdb", "pg_ctl", "psql"].iter().all(|name| directory.join(name).is_file())
    })
}
