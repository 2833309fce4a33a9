//! The PostgreSQL schema: a baseline, followed by the later SQLite migrations with their column types translated to
//! PostgreSQL's.

use sqlx::migrate::{Migration, MigrationType, Migrator};
use sqlx::{AssertSqlSafe, SqlSafeStr as _};

use super::MIGRATIONS;

/// The baseline's migration number, name and SQL. The baseline creates the same schema as the SQLite migrations up to
/// and including that number.
const BASE: (i64, &str, &str) = (98, "base", include_str!("base.sql"));

/// Type translations. As in SQLite, text sorts bytewise regardless of locale, and integers have 64 bits.
const TYPES: [(&str, &str); 3] =
    [(" TEXT", " TEXT COLLATE \"C\""), (" BLOB", " BYTEA"), (" INTEGER", " BIGINT")];

pub(crate) fn postgres_migrator() -> Migrator {
    let migrations = [&BASE].into_iter().chain(MIGRATIONS.iter().filter(|step| step.0 > BASE.0));
    let migrations = migrations.map(|(number, name, statements)| {
        let translate_type = |text: String, (sqlite_type, postgres_type): (&str, &str)| {
            text.replace(sqlite_type, postgres_type)
        };
        let statements = TYPES.into_iter().fold((*statements).to_owned(), translate_type);
        let statements = AssertSqlSafe(statements).into_sql_str();
        Migration::new(*number, (*name).into(), MigrationType::Simple, statements, false)
    });
    Migrator::with_migrations(migrations.collect())
}
