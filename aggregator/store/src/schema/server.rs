//! The same schema for PostgreSQL: a base, and the steps after it in the server's types.

use sqlx::migrate::{Migration, MigrationType, Migrator};
use sqlx::{AssertSqlSafe, SqlSafeStr as _};

use super::STEPS;

/// What the steps up to its number have made of a file.
const BASE: (i64, &str, &str) = (98, "base", include_str!("base.sql"));

/// Texts are ordered by their bytes, as in a file, whatever the database's locale; and every integer has 64 bits.
const TYPES: [(&str, &str); 3] =
    [(" TEXT", " TEXT COLLATE \"C\""), (" BLOB", " BYTEA"), (" INTEGER", " BIGINT")];

pub(crate) fn of_server() -> Migrator {
    let steps = [&BASE].into_iter().chain(STEPS.iter().filter(|step| step.0 > BASE.0));
    let steps = steps.map(|(number, name, statements)| {
        let typed = |text: String, (written, meant): (&str, &str)| text.replace(written, meant);
        let statements = TYPES.into_iter().fold((*statements).to_owned(), typed);
        let statements = AssertSqlSafe(statements).into_sql_str();
        Migration::new(*number, (*name).into(), MigrationType::Simple, statements, false)
    });
    Migrator::with_migrations(steps.collect())
}
