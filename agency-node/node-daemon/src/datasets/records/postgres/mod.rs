//! A PostgreSQL query as a read-only table, streamed through a cursor with a few thousand rows in memory. For a
//! researcher's query, the database may group and sum the rows (`query_pushdown.rs`).
//!
//! The SQL text is the agency's own and is stored in the dataset's configuration file. No job can change that SQL text,
//! so a researcher cannot probe the data by making the statement fail. A dedicated thread drives the connection,
//! because tables are read from code that cannot await network I/O.

mod command;
mod config;
mod connection;
mod connection_errors;
mod defaults;
mod encoding;
mod instants;
mod key_source;
mod locks;
mod query_pushdown;
mod reader;
mod review;
mod snapshot;
mod statement;
mod types;

use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

use tributary_data::DataError;
use tributary_data::mapping::SqlSettings;
use tributary_data::query::pushdown;
use tributary_data::records::{Origin, column_positions};
use tributary_data::source::{Row, Table};

pub use self::config::{Config, PushdownMode, Tls};
use self::connection::Description;
pub use self::connection::ignore_environment;
pub use self::connection_errors::retry_after_conflicts;
pub use self::defaults::default_settings;
use self::encoding::Conversion;
pub use self::key_source::key_source;
use self::query_pushdown::PushdownSession;
use self::reader::{Failure, RowRequest};
pub use self::review::{Hazard, Review};
use self::snapshot::SnapshotOrigin;
use self::types::Type;

/// The user-facing name of this kind of source.
const NAME: &str = "postgres";

/// Maximum number of buffered row batches.
const MAX_BUFFERED_BATCHES: usize = 2;

/// The rows of the agency's SQL query. The query starts when `Table::select` is called, and holds one connection until
/// the last row.
pub struct Query {
    names: Vec<String>,
    types: Vec<Type>,
    conversion: Conversion,
    requests: SyncSender<RowRequest>,
    batches: Receiver<Result<Vec<Row>, Failure>>,
    /// Whether the last statement failed while the connection stayed usable.
    statement_failed: bool,
    batch: std::vec::IntoIter<Row>,
    /// The cells of the current result that hold a `timestamptz`.
    instants: Vec<usize>,
}

impl Query {
    /// Connects to the database of a configuration file, and fetches the names and types of its query's columns.
    ///
    /// # Errors
    /// Fails if the file is invalid, or the database is unreachable or rejects the query.
    pub fn open(path: &Path, settings: &SqlSettings) -> Result<Self, DataError> {
        Self::connect(Config::load_with(path, settings)?)
    }

    fn connect(config: Config) -> Result<Self, DataError> {
        let (columns_out, columns) = sync_channel(1);
        let (requests_out, requests_in) = sync_channel(1);
        let (batches_out, batches) = sync_channel(MAX_BUFFERED_BATCHES);
        let thread = std::thread::Builder::new().name("postgres".into());
        let run = move || reader::run(&config, &columns_out, &requests_in, &batches_out);
        thread.spawn(run).map_err(|e| DataError::Database(e.to_string()))?;
        let columns = columns.recv().unwrap_or_else(|_| Err(READER_ENDED.into()));
        let Description { columns, conversion } = columns.map_err(DataError::Database)?;
        let (names, types) = columns.into_iter().unzip();
        Ok(Self {
            names,
            types,
            conversion,
            requests: requests_out,
            batches,
            statement_failed: false,
            batch: Vec::new().into_iter(),
            instants: Vec::new(),
        })
    }

    /// Returns the first cell of each row of a statement, or `None` if the statement fails but the connection stays
    /// usable.
    fn first_column(&mut self, statement: String) -> Result<Option<Vec<String>>, DataError> {
        self.request(RowRequest::Statement(statement), &[])?;
        let (mut row, mut texts) = (Row::default(), Vec::new());
        loop {
            match self.next(&mut row) {
                Ok(true) => texts.push(String::from_utf8_lossy(row.untrimmed_text(0)).into_owned()),
                Ok(false) => return Ok(Some(texts)),
                Err(_) if self.statement_failed => return Ok(None),
                Err(error) => return Err(error),
            }
        }
    }

    /// Asks the reader thread for a new result set, whose rows then arrive in batches. Their first cells come from
    /// these `columns` of the agency's query.
    fn request(&mut self, row_request: RowRequest, columns: &[usize]) -> Result<(), DataError> {
        let is_instant = |column: &usize| self.types.get(*column) == Some(&Type::Instant);
        self.instants =
            (0..columns.len()).filter(|at| columns.get(*at).is_some_and(is_instant)).collect();
        self.statement_failed = false;
        self.requests.try_send(row_request).map_err(|_| DataError::Database(READER_ENDED.into()))
    }
}

const READER_ENDED: &str = "PostgreSQL: the reading thread ended unexpectedly";

impl Table for Query {
    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        let column_indices = column_positions(&self.names, columns)?;
        self.request(RowRequest::Columns(column_indices.clone()), &column_indices)
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        loop {
            if let Some(next) = self.batch.next() {
                *row = next;
                for at in &self.instants {
                    if let Some(utc) = instants::in_utc(row.untrimmed_text(*at)) {
                        row.set_text(*at, utc.as_bytes());
                    }
                }
                return Ok(true);
            }
            match self.batches.recv() {
                // An empty batch marks the end.
                Ok(Ok(rows)) if rows.is_empty() => return Ok(false),
                Ok(Ok(rows)) => self.batch = rows.into_iter(),
                Ok(Err(Failure { text, is_recoverable: recoverable })) => {
                    self.statement_failed = recoverable;
                    return Err(DataError::Database(text));
                }
                Err(_) => return Err(DataError::Database(READER_ENDED.into())),
            }
        }
    }

    fn names(&self) -> Option<Vec<String>> {
        Some(self.names.clone())
    }
}

/// The dataset origin that reads from the PostgreSQL database of a configuration file.
#[derive(Debug, Default)]
pub struct Database(SqlSettings);

impl Origin for Database {
    fn name(&self) -> &'static str {
        NAME
    }

    fn open(&self, path: &Path) -> Result<Box<dyn Table>, DataError> {
        Ok(Box::new(Query::open(path, &self.0)?))
    }

    fn fetch(&self, path: &Path) -> Result<Option<Arc<dyn Origin>>, DataError> {
        let snapshot = retry_after_conflicts(|| SnapshotOrigin::take(Query::open(path, &self.0)?))?;
        Ok(Some(Arc::new(snapshot)))
    }

    fn with_settings(&self, settings: SqlSettings) -> Option<Arc<dyn Origin>> {
        Some(Arc::new(Self(settings)))
    }

    fn database(&self, path: &Path) -> Result<Option<Box<dyn pushdown::Database>>, DataError> {
        let config = Config::load_with(path, &self.0)?;
        // The setting `questions` selects how much of a researcher's query the database computes. By default, the
        // database only returns rows.
        if matches!(config.questions, None | Some(PushdownMode::Rows)) {
            return Ok(None);
        }
        Ok(Some(Box::new(PushdownSession::open(config)?)))
    }
}

#[cfg(test)]
mod tests;
