//! Classifies database failures, to determine whether a retry can help and what to advise the operator.

use std::io::ErrorKind;

use tributary_daemon::database::space;

/// The cause of a store failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FailureCause {
    /// The disk is full.
    Full,
    /// The folder cannot be written to, because the file system is read-only or write permission is missing.
    ReadOnly,
    /// An input/output error occurred on the underlying storage.
    Io,
    /// Another program has held a database lock for too long.
    Busy,
    /// The database server does not respond, or has closed the connection.
    Unreachable,
    /// The database server rejects this user, or the server's certificate is not trusted.
    Refused,
    /// The file is damaged or was not written by this software.
    Damaged,
    /// Only this operation failed; the store still works.
    Operation,
}

impl FailureCause {
    /// Classifies an SQLite error.
    pub(crate) fn from_sqlite(error: &sqlx::Error) -> Self {
        if space::is_disk_full(error) {
            return Self::Full;
        }
        let error = match error {
            sqlx::Error::Database(error) => error,
            sqlx::Error::PoolTimedOut | sqlx::Error::WorkerCrashed => return Self::Busy,
            sqlx::Error::Io(io) => {
                return match io.kind() {
                    ErrorKind::ResourceBusy => Self::Busy,
                    ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Self::Full,
                    ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => Self::ReadOnly,
                    _ => Self::Io,
                };
            }
            _ => return Self::Operation,
        };
        // The low byte is the primary result code (https://www.sqlite.org/rescode.html): 3, 8 and 14 are PERM,
        // READONLY and CANTOPEN; 10 is IOERR; 11 and 26 are CORRUPT and NOTADB.
        match error.code().and_then(|code| code.parse::<u32>().ok()).map(|code| code & 0xff) {
            Some(3 | 8 | 14) => Self::ReadOnly,
            Some(10) => Self::Io,
            // BUSY, LOCKED, NOMEM, INTERRUPT and PROTOCOL (a locking race): the operation itself is not at fault.
            Some(5 | 6 | 7 | 9 | 15) => Self::Busy,
            Some(11 | 26) => Self::Damaged,
            _ => Self::Operation,
        }
    }

    /// Returns whether a later retry can succeed without restoring a backup.
    #[must_use]
    pub fn is_temporary(self) -> bool {
        !matches!(self, Self::Damaged | Self::Operation)
    }

    /// Returns the operator's remedy for an SQLite database.
    pub(crate) fn advice(self) -> &'static str {
        match self {
            Self::Full => "Free disk space on the database's volume",
            Self::ReadOnly => {
                "Make the database's folder writable: mount the file system for writing, or fix the permissions. \
                 Under systemd the unit has to allow it with `ReadWritePaths=`"
            }
            Self::Io => {
                "Free disk space on the database's volume, or check the disk: the system log has details"
            }
            Self::Busy => {
                "Stop the program that locks the file, such as a backup tool or an SQL client"
            }
            Self::Damaged => {
                "Keep the file and restore a backup in its place (`tributary aggregator backup restore`), then start \
                 the service again"
            }
            Self::Unreachable | Self::Refused | Self::Operation => "Nothing was changed",
        }
    }

    /// Returns the operator's remedy for a PostgreSQL database.
    pub(crate) fn advice_for_server(self) -> &'static str {
        match self {
            Self::Full => "Free disk space on the database server",
            Self::ReadOnly => {
                "Point `database` under [store] at the primary server, or promote this standby server"
            }
            Self::Io => "Check the disks of the database server, whose log has details",
            Self::Busy => {
                "Look in pg_stat_activity for the sessions that hold locks or connections"
            }
            Self::Unreachable => {
                "Start the database server, or check the network and `database` under [store]"
            }
            Self::Refused => {
                "Check `database`, `password_file`, `ca` and `client_cert` under [store], and that the user owns the database"
            }
            Self::Damaged => {
                "Keep this database, and restore a backup into a new one (`tributary aggregator backup restore`)"
            }
            Self::Operation => "Nothing was changed",
        }
    }
}
