//! The thread that drives a PostgreSQL connection. It fetches rows until the result ends or the consumer drops the
//! receiver.

use std::sync::mpsc::{Receiver, SyncSender};
use std::time::{Duration, Instant};

use sqlx::postgres::{PgConnection, PgRow};
use sqlx::{AssertSqlSafe, Column, Connection as _, Row as _, TypeInfo, ValueRef};
use tokio_stream::StreamExt as _;
use tributary_data::source::Row;

use super::command::without_terminator;
use super::config::Config;
use super::connection::{Description, open};
use super::connection_errors::redacted_error;
use super::encoding::Conversion;
use super::statement::with_positional_columns;

/// Timeout for rolling back and closing.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Number of cells at which a batch is sent even if it has fewer than `fetch_rows` rows. It applies to `Cursor` and
/// `Statement` requests, whose rows a researcher's query can make very wide.
const MAX_BATCH_CELLS: usize = 1 << 18;

/// Sets a savepoint, and disables sorting and JIT compilation. For a `GROUP BY` on buckets of a numeric column, the
/// planner estimates one group per distinct value instead of per bucket, and would therefore sort all rows.
/// JIT-compiling a thousand sums takes longer than computing them, and no timeout interrupts the compilation.
const PLANNER_SETTINGS: &str = "SAVEPOINT asked; SET LOCAL enable_sort = off; SET LOCAL jit = off";

type Columns = SyncSender<Result<Description, String>>;
type Batches = SyncSender<Result<Vec<Row>, Failure>>;

/// A request for rows.
pub(super) enum RowRequest {
    /// All rows of the SQL query that defines the dataset, with the columns at these indices. No further request may
    /// follow.
    Columns(Vec<usize>),
    /// A statement's rows through a cursor, with the timeout applied to each fetch. No further request may follow.
    Cursor(String),
    /// A statement's rows without a cursor, so that PostgreSQL can use parallel workers.
    Statement(String),
}

/// A failure to read rows.
pub(super) struct Failure {
    pub(super) text: String,
    /// True if the connection is still usable and the statement either raised an SQL error or timed out. False if the
    /// statement was cancelled on the server.
    pub(super) is_recoverable: bool,
}

/// Connects, reports the columns, and sends the rows of each request followed by an empty batch. The consumer stops
/// early by dropping the receiver.
pub(super) fn run(
    config: &Config,
    columns: &Columns,
    requests: &Receiver<RowRequest>,
    rows: &Batches,
) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = match runtime {
        Ok(runtime) => runtime,
        Err(error) => {
            _ = columns.send(Err(error.to_string()));
            return;
        }
    };
    let (connection, description) = match runtime.block_on(open(config)) {
        Ok(opened) => opened,
        Err(text) => {
            _ = columns.send(Err(text));
            return;
        }
    };
    let (width, conversion) = (description.columns.len(), description.conversion);
    _ = columns.send(Ok(description));
    let mut reader = Reader { connection, config, rows, conversion: Conversion::Server };
    let final_result = loop {
        match requests.recv() {
            Ok(RowRequest::Statement(statement)) => {
                let result = runtime.block_on(reader.statement(statement));
                _ = rows.send(result.map(|()| Vec::new()));
            }
            Ok(RowRequest::Cursor(statement)) => {
                break Some(runtime.block_on(reader.cursor(&statement)));
            }
            Ok(RowRequest::Columns(column_indices)) => {
                break Some(runtime.block_on(reader.all_rows(&column_indices, width, conversion)));
            }
            Err(_) => break None,
        }
    };
    // Disconnect before the final batch, because the consumer may then open another reader, which may need PgBouncer's
    // only server connection.
    runtime.block_on(disconnect(reader.connection));
    if let Some(result) = final_result {
        _ = rows.send(result.map(|()| Vec::new()));
    }
}

struct Reader<'a> {
    connection: PgConnection,
    config: &'a Config,
    rows: &'a Batches,
    /// The conversion of the cells that arrive now.
    conversion: Conversion,
}

impl Reader<'_> {
    /// Reads all rows of the SQL query that defines the dataset, which has `width` columns.
    async fn all_rows(
        &mut self,
        column_indices: &[usize],
        width: usize,
        conversion: Conversion,
    ) -> Result<(), Failure> {
        if !conversion.needs_stored_bytes() {
            // `open` has declared this cursor.
            return self.fetch("records", Some(column_indices)).await;
        }
        // The columns are renamed, because the driver requires names in UTF-8. The client encoding `SQL_ASCII` turns the
        // server's conversion off, after the server has read the statement.
        let table = with_positional_columns(without_terminator(self.config.query.trim()), width);
        let declare = format!(
            "DECLARE stored NO SCROLL CURSOR FOR SELECT * FROM {table}; SET LOCAL client_encoding = 'SQL_ASCII'"
        );
        self.send(declare, None, &mut 0).await?;
        self.conversion = conversion;
        self.fetch("stored", Some(column_indices)).await
    }

    async fn fetch(
        &mut self,
        cursor: &str,
        column_indices: Option<&[usize]>,
    ) -> Result<(), Failure> {
        let (next, mut count) = (format!("FETCH {} FROM {cursor}", self.config.fetch_rows), 0);
        while self.send(next.clone(), column_indices, &mut count).await? {}
        Ok(())
    }

    async fn cursor(&mut self, statement: &str) -> Result<(), Failure> {
        self.send(format!("DECLARE asked NO SCROLL CURSOR FOR {statement}"), None, &mut 0).await?;
        self.fetch("asked", None).await
    }

    /// Runs a statement within a savepoint, so that the transaction is unchanged whether it fails or not.
    async fn statement(&mut self, statement: String) -> Result<(), Failure> {
        self.send(PLANNER_SETTINGS.to_owned(), None, &mut 0).await?;
        let result = self.send(statement, None, &mut 0).await;
        let rollback = sqlx::raw_sql("ROLLBACK TO SAVEPOINT asked").execute(&mut self.connection);
        let rollback = tokio::time::timeout(CLOSE_TIMEOUT, rollback)
            .await
            .is_ok_and(|rollback| rollback.is_ok());
        result.map(drop).map_err(|failure| Failure {
            is_recoverable: failure.is_recoverable && rollback,
            ..failure
        })
    }

    /// Runs SQL commands and forwards their rows, with the columns at `column_indices`, or with all columns if that is
    /// `None`. Returns whether there were rows and the receiver still exists. `count` is the number of rows read so
    /// far, and is used to number the rows.
    async fn send(
        &mut self,
        commands: String,
        column_indices: Option<&[usize]>,
        count: &mut u64,
    ) -> Result<bool, Failure> {
        let (started, initial_count, mut batch) = (Instant::now(), *count, Vec::<Row>::new());
        let limit = Duration::from_secs(self.config.statement_timeout_seconds.into());
        let failure = |error| Failure::from_error(&error, started.elapsed() >= limit);
        let conversion = self.conversion;
        // Use PostgreSQL's simple query protocol, which returns every value as text.
        let mut fetched = sqlx::raw_sql(AssertSqlSafe(commands)).fetch(&mut self.connection);
        while let Some(row) = fetched.next().await {
            // Send a full batch only once a further row has arrived. A fetch's last batch is thus sent after the fetch
            // has ended, so waiting for the consumer does not count towards the statement timeout.
            let buffered_cells = batch.len() * batch.first().map_or(0, Row::len);
            let is_full = batch.len() >= self.config.fetch_rows as usize
                || (column_indices.is_none() && buffered_cells >= MAX_BATCH_CELLS);
            if is_full && self.rows.send(Ok(std::mem::take(&mut batch))).is_err() {
                return Ok(false);
            }
            *count += 1;
            batch.push(
                row.and_then(|row| convert_row(&row, column_indices, *count, conversion))
                    .map_err(failure)?,
            );
        }
        Ok(*count > initial_count && self.rows.send(Ok(batch)).is_ok())
    }
}

impl Failure {
    fn from_error(error: &sqlx::Error, timed_out: bool) -> Self {
        let code = error.as_database_error().and_then(|error| error.code());
        // SQLSTATE class 08 is a connection error. Class 57 is an intervention on the database server, such as a
        // cancellation or a shutdown, and its code 57014 also covers the statement timeout.
        let is_recoverable = code.is_some_and(|code| match code.get(..2) {
            Some("08") => false,
            Some("57") => timed_out && code == "57014",
            _ => true,
        });
        Self { text: redacted_error("reading", error), is_recoverable }
    }
}

/// Rolls back and closes cleanly, so that a pool can reuse the server connection.
async fn disconnect(mut connection: PgConnection) {
    let closing = async {
        _ = sqlx::raw_sql("ROLLBACK").execute(&mut connection).await;
        _ = connection.close().await;
    };
    _ = tokio::time::timeout(CLOSE_TIMEOUT, closing).await;
}

/// Converts a database row to text cells, spelling booleans as `true` and `false`. `number` is the row's position in
/// the result.
fn convert_row(
    row: &PgRow,
    column_indices: Option<&[usize]>,
    number: u64,
    conversion: Conversion,
) -> Result<Row, sqlx::Error> {
    let (mut out, width) = (Row::default(), column_indices.map_or(row.len(), <[usize]>::len));
    out.start(number, width);
    for at in 0..width {
        let column_index =
            column_indices.and_then(|column_indices| column_indices.get(at)).copied().unwrap_or(at);
        let value = row.try_get_raw(column_index)?;
        if value.is_null() {
            continue;
        }
        let is_bool =
            row.columns().get(column_index).is_some_and(|c| c.type_info().name() == "BOOL");
        match value.as_bytes().unwrap_or_default() {
            b"t" if is_bool => out.set_text(at, b"true"),
            b"f" if is_bool => out.set_text(at, b"false"),
            bytes => out.set_text(at, &conversion.decode(bytes)),
        }
    }
    Ok(out)
}
