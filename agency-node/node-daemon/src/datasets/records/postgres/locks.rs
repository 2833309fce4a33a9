//! Begins the transaction in which a dataset's statement runs, and locks the statement's tables before any row is read.
//!
//! `TRUNCATE`, `REFRESH MATERIALIZED VIEW` and the replacement of a table are not MVCC-safe: a snapshot from before their commit
//! sees neither the old rows nor the new ones (<https://www.postgresql.org/docs/current/mvcc-caveats.html>). `REPEATABLE READ` takes
//! its snapshot before it waits for a lock, and so does a single statement on a view or on partitions. Hence the transaction is
//! `READ COMMITTED`, and a first statement only takes the locks, which last until its end.

use std::time::{Duration, Instant};

use serde_json::Value;
use sqlx::postgres::{PgConnection, PgRow};
use sqlx::{AssertSqlSafe, Row as _};

use super::command::without_terminator;
use super::config::Config;
use super::connection_errors::redacted_error;
use super::types::string_literal;

/// The time after which the node releases its locks and tries again. It is shorter than the server's default `deadlock_timeout`, so that
/// a reload which needs one of those locks is not aborted.
const LOCK_TIMEOUT: &str = "500ms";

/// The SQLSTATEs `lock_not_available` and `deadlock_detected`.
const LOCK_CONFLICTS: [&str; 2] = ["55P03", "40P01"];

/// Begins a read-only transaction with the dataset's settings, in which no table of its statement can be replaced.
pub(super) async fn begin(connection: &mut PgConnection, config: &Config) -> Result<(), String> {
    let [zone, date_order] = config.settings.values();
    let begin = format!(
        "BEGIN ISOLATION LEVEL READ COMMITTED READ ONLY; SET LOCAL statement_timeout = '{}s'; \
         SET LOCAL lock_timeout = '{LOCK_TIMEOUT}'; SET LOCAL timezone = {}; SET LOCAL datestyle = 'ISO, {date_order}'; \
         SET LOCAL intervalstyle = 'postgres'; SET LOCAL bytea_output = 'hex'; SET LOCAL extra_float_digits = 2",
        config.statement_timeout_seconds,
        string_literal(zone)
    );
    let (started, limit) =
        (Instant::now(), Duration::from_secs(config.statement_timeout_seconds.into()));
    loop {
        let begun = run(connection, &begin).await;
        begun.map_err(|e| {
            redacted_error(&format!("starting the transaction in the time zone {zone:?}"), &e)
        })?;
        let Err(error) = lock_tables(connection, config).await else {
            return Ok(());
        };
        if !is_lock_conflict(&error) {
            return Err(redacted_error("preparing the query", &error));
        }
        if started.elapsed() >= limit {
            return Err("PostgreSQL: a table stayed locked for longer than statement_timeout_seconds. Raise that setting if a \
                        reload takes so long"
                .to_owned());
        }
        run(connection, "ROLLBACK").await.map_err(|e| redacted_error("waiting for a lock", &e))?;
        // The server logs every attempt, so they become rarer.
        tokio::time::sleep(started.elapsed() / 8).await;
    }
}

/// Declares a cursor for the dataset's statement without executing it.
pub(super) async fn declare(
    connection: &mut PgConnection,
    cursor: &str,
    config: &Config,
) -> Result<(), sqlx::Error> {
    let query = config.query.trim().trim_end_matches(';');
    // An unnamed prepared statement allows only one SQL command, so a second command after a semicolon is rejected.
    let declare = format!("DECLARE {cursor} NO SCROLL CURSOR FOR {query}");
    sqlx::query(AssertSqlSafe(declare)).persistent(false).execute(connection).await.map(drop)
}

async fn lock_tables(connection: &mut PgConnection, config: &Config) -> Result<(), sqlx::Error> {
    // Unlike `LOCK TABLE`, planning reaches materialised views, and needs no privilege on a whole table.
    declare(connection, "locks", config).await?;
    // A plan may hold a text that has no UTF-8 form, which must not fail the transaction.
    let query = without_terminator(&config.query);
    let plan =
        run(connection, &format!("SAVEPOINT plan; EXPLAIN (VERBOSE, FORMAT JSON) {query}")).await;
    run(connection, "ROLLBACK TO plan; RELEASE plan").await?;
    // A function locks its tables only when it runs.
    let plan = plan.unwrap_or_default();
    let plan = plan.first().and_then(|row| row.try_get_unchecked::<&str, _>(0).ok());
    let plan: Value = plan.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default();
    for call in plan.pointer("/0/Plan").map(table_functions).unwrap_or_default() {
        let called =
            run(connection, &format!("SAVEPOINT called; SELECT FROM {call} LIMIT 1")).await;
        match called {
            Err(error) if is_lock_conflict(&error) => return Err(error),
            // The call needs its place in the statement, as when its arguments come from another table.
            Err(_) => drop(run(connection, "ROLLBACK TO called; MOVE 1 IN locks").await?),
            Ok(_) => {}
        }
        run(connection, "RELEASE called").await?;
    }
    run(connection, "CLOSE locks; SET LOCAL lock_timeout TO DEFAULT").await.map(drop)
}

/// Returns the calls of the functions that a plan reads rows from, except PostgreSQL's own.
fn table_functions(node: &Value) -> Vec<&str> {
    let field = |name: &str| node.get(name)?.as_str();
    let own = field("Function Call").filter(|_| field("Schema") != Some("pg_catalog"));
    let children = node.get("Plans").and_then(Value::as_array).into_iter().flatten();
    own.into_iter().chain(children.flat_map(table_functions)).collect()
}

fn is_lock_conflict(error: &sqlx::Error) -> bool {
    let code = error.as_database_error().and_then(|error| error.code());
    code.is_some_and(|code| LOCK_CONFLICTS.contains(&&*code))
}

async fn run(connection: &mut PgConnection, commands: &str) -> Result<Vec<PgRow>, sqlx::Error> {
    sqlx::raw_sql(AssertSqlSafe(commands.to_owned())).fetch_all(connection).await
}
