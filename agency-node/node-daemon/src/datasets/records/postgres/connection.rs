//! Opens the configured PostgreSQL connection and a read-only transaction.
//!
//! No session state outlasts the transaction, so that PgBouncer can lend the server's connection to other clients: no
//! prepared statement has a name, and settings are made with `SET LOCAL`.

use std::sync::OnceLock;
use std::time::Duration;

use sqlx::postgres::{PgConnectOptions, PgConnection, PgSslMode};
use sqlx::{AssertSqlSafe, Column, ConnectOptions, Row as _};
use tributary_daemon::tls_trust::system_authorities_pem;

use super::command::without_terminator;
use super::config::{Config, Tls};
use super::connection_errors::redacted_error;
use super::encoding::Conversion;
use super::locks;
use super::types::Type;

/// Time limit for establishing the connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);

/// Default connection options, created while the environment variables in `STICKY_VARIABLES` were unset.
static BASE_OPTIONS: OnceLock<PgConnectOptions> = OnceLock::new();

/// Environment variables that sqlx turns into settings that cannot be unset.
const STICKY_VARIABLES: [&str; 5] =
    ["PGHOSTADDR", "PGOPTIONS", "PGSSLROOTCERT", "PGSSLCERT", "PGSSLKEY"];

/// What a dataset's query returns.
pub(super) struct Description {
    /// The name and type of each column.
    pub(super) columns: Vec<(String, Type)>,
    pub(super) conversion: Conversion,
}

/// Prevents environment variables from affecting which database and rows are read, because approvals are bound only to
/// the registered configuration file. The variables are restored for child processes.
///
/// Call this first, while the program has only one thread.
#[expect(unsafe_code, reason = "sqlx cannot create options without reading the environment")]
pub fn ignore_environment() {
    let saved_variables = STICKY_VARIABLES.map(|name| (name, std::env::var_os(name)));
    let saved_variables =
        saved_variables.iter().filter_map(|(name, value)| Some((name, value.as_ref()?)));
    // SAFETY: no other thread reads or changes the environment, since there is none yet.
    saved_variables.clone().for_each(|(name, _)| unsafe { std::env::remove_var(name) });
    BASE_OPTIONS.get_or_init(PgConnectOptions::new_without_pgpass);
    // SAFETY: as above.
    saved_variables.for_each(|(name, value)| unsafe { std::env::set_var(name, value) });
}

/// Connects, starts a read-only transaction, and declares the cursor `records` for the query without executing it. Also
/// returns the column names and types.
pub(super) async fn open(config: &Config) -> Result<(PgConnection, Description), String> {
    let mut connection = connect_within_limit(config, options(config)?.connect()).await?;
    locks::begin(&mut connection, config).await?;
    let declared = locks::declare(&mut connection, "records", config).await;
    declared.map_err(|e| redacted_error("preparing the query", &e))?;
    // The next statement returns one row of NULLs with the columns of the configured query, without executing that
    // query.
    let columns = format!(
        "SELECT q.* FROM (SELECT 1) AS one LEFT JOIN ({}\n) AS q ON false",
        without_terminator(config.query.trim())
    );
    let columns = sqlx::raw_sql(AssertSqlSafe(columns)).fetch_one(&mut connection).await;
    let columns = columns.map_err(|e| redacted_error("reading the columns of the query", &e))?;
    let columns = columns.columns().iter().map(|column| {
        (column.name().to_owned(), Type::from_oid(column.type_info().oid().map_or(0, |oid| oid.0)))
    });
    let columns = columns.collect();
    let encoding = sqlx::raw_sql("SHOW server_encoding").fetch_one(&mut connection).await;
    let encoding = encoding.and_then(|row| row.try_get::<String, _>(0));
    let encoding = encoding.map_err(|e| redacted_error("reading the database's encoding", &e))?;
    Ok((connection, Description { columns, conversion: Conversion::from_name(&encoding) }))
}

/// Awaits a new connection, and explains its failure.
pub(super) async fn connect_within_limit<T>(
    config: &Config,
    connecting: impl Future<Output = Result<T, sqlx::Error>>,
) -> Result<T, String> {
    let connection = tokio::time::timeout(CONNECT_TIMEOUT, connecting).await.map_err(|_| {
        "PostgreSQL: connecting took longer than 20 s: the server, or its connection pooler, is busy or unreachable"
            .to_owned()
    })?;
    connection.map_err(|e| {
        let has_no_password = config.password_file.is_none() && config.password_env.is_none();
        // SQLSTATE 28P01 is `invalid_password`.
        let is_password_error =
            e.as_database_error().is_some_and(|e| e.code().as_deref() == Some("28P01"));
        let hint = if has_no_password && is_password_error {
            ". The connection's configuration file names no password: set password_file or password_env"
        } else {
            ""
        };
        redacted_error("connecting", &e) + hint
    })
}

/// Builds the connection options from the configuration file alone, ignoring environment variables.
pub(super) fn options(config: &Config) -> Result<PgConnectOptions, String> {
    let options = BASE_OPTIONS.get_or_init(PgConnectOptions::new_without_pgpass).clone();
    let mut options = options
        .port(config.port)
        .database(&config.database)
        .username(&config.user)
        .password(config.password()?.as_deref().map_or("", String::as_str))
        .application_name("agency-node")
        // PgBouncer rejects `extra_float_digits` as a startup parameter, so the transaction sets it instead.
        .extra_float_digits(None)
        .disable_statement_logging()
        .ssl_mode(match config.tls() {
            Tls::Verify => PgSslMode::VerifyFull,
            Tls::Off => PgSslMode::Disable,
        });
    options = match (&config.host, &config.socket) {
        (Some(host), _) => options.host(host),
        (None, Some(socket)) => options.socket(socket),
        (None, None) => options,
    };
    if let Some(ca) = &config.ca {
        options = options.ssl_root_cert(ca);
    } else if config.tls() == Tls::Verify {
        options = options.ssl_root_cert_from_pem(system_authorities_pem());
    }
    if let (Some(certificate), Some(key)) = (&config.client_cert, &config.client_key) {
        options = options.ssl_client_cert(certificate).ssl_client_key(key);
    }
    Ok(options)
}
