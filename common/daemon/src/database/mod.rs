//! SQLite helpers shared by the daemons: schema migrations, large values, free space and consistent copies. They
//! require only one table in a daemon's schema: `piece`, which holds all but the first piece of each large value.

pub mod files;
pub mod pieces;
pub mod space;

use std::io;
use std::path::Path;

use sqlx::migrate::{Migration, MigrationType, Migrator};
use sqlx::sqlite::SqlitePool;
use sqlx::{Row as _, SqlSafeStr as _};

/// Builds a migrator that upgrades a database from any earlier version. Each step has a number, a name and SQL
/// statements. A step that has shipped in a software release must never change.
///
/// Steps are listed explicitly because sqlx's macro would require a second build of sqlx, with TLS and SQLite.
pub fn migrator(steps: &[(i64, &'static str, &'static str)]) -> Migrator {
    let step = |(number, name, statements): &(i64, &'static str, &'static str)| {
        let (kind, statements) = (MigrationType::Simple, statements.into_sql_str());
        Migration::new(*number, (*name).into(), kind, statements, false)
    };
    Migrator::with_migrations(steps.iter().map(step).collect())
}

/// Creates a database's file before SQLite does, so that only its owner can read it. SQLite gives its log files the same
/// permissions. The files of an existing database lose their permissions for other users.
///
/// # Errors
/// If a missing file cannot be created.
pub fn create_private(path: &Path) -> io::Result<()> {
    // An existing file is never opened here, because closing it would release this process's SQLite locks.
    match tributary_files::create_new(path, tributary_files::PRIVATE) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {}
        created => return created.map(drop),
    }
    #[cfg(unix)]
    for suffix in ["", "-wal", "-shm"] {
        use std::os::unix::fs::PermissionsExt as _;
        let file = tributary_files::with_suffix(path, suffix);
        let mode = file.metadata().map_or(0, |found| found.permissions().mode());
        if mode & 0o007 != 0 {
            // Only the owner can change the mode, and another user's command must still be able to open the database.
            let _ = std::fs::set_permissions(&file, std::fs::Permissions::from_mode(mode & !0o077));
        }
    }
    Ok(())
}

/// Writes a consistent copy of the database to a new file that only its owner can read, even during concurrent writes.
///
/// # Errors
/// If the file `to` already exists or cannot be written.
pub async fn copy(from: &SqlitePool, to: &Path) -> Result<(), sqlx::Error> {
    let not_text = || sqlx::Error::Configuration("the copy's path is not UTF-8".into());
    let path = to.to_str().ok_or_else(not_text)?;
    tributary_files::create_new(to, tributary_files::PRIVATE)?;
    sqlx::query("VACUUM INTO ?").bind(path).execute(from).await.map(drop)
}

/// Runs SQLite's integrity check and returns whether it passed.
///
/// # Errors
/// If the database cannot be read.
pub async fn is_intact(pool: &SqlitePool) -> Result<bool, sqlx::Error> {
    let row = sqlx::query("PRAGMA integrity_check").fetch_one(pool).await?;
    Ok(row.try_get::<String, _>(0)? == "ok")
}
