//! A cancellation-safe connection that returns to the pool only if it has no open transaction and no statement in
//! progress.
//!
//! sqlx's own transaction stays open, with its locks, if the future that begins it is dropped. That happens to a
//! request handler whose client disconnects.

use std::sync::Arc;

use sqlx::pool::PoolConnection;
use sqlx::postgres::PgConnection;
use sqlx::{AssertSqlSafe, Executor as _, Postgres};
use tokio::runtime::Handle;
use tokio::sync::OwnedMutexGuard;
use tokio::time::timeout;

use super::{CONNECT_TIMEOUT, STATEMENT_TIMEOUT, errors, escape_nul};
use crate::failure_cause::FailureCause;
use crate::model::StoreError;
use crate::sql::{Row, Statement, StatementResult, Value};

/// A connection, with its transaction if one was begun.
pub(crate) struct ConnectionGuard {
    /// `None` while a response is pending, and permanently if none arrived.
    connection: Option<PoolConnection<Postgres>>,
    in_transaction: bool,
    /// The guard of the in-process mutex `write_gate`, which lets one connection at a time request the database's write
    /// lock.
    write_permit: Option<OwnedMutexGuard<()>>,
    /// The name of the database, for error messages.
    name: Arc<str>,
}

/// Closes a connection that is dropped while a response is pending, so that the server rolls back.
struct InFlightGuard(Option<PoolConnection<Postgres>>);

/// A request to the server.
enum Request {
    /// Several statements without bound values.
    Script(String),
    Statement(Statement),
}

impl ConnectionGuard {
    pub(super) fn new(connection: PoolConnection<Postgres>, name: Arc<str>) -> Self {
        Self { connection: Some(connection), in_transaction: false, write_permit: None, name }
    }

    pub(super) async fn begin(
        &mut self,
        script: String,
        write_permit: Option<OwnedMutexGuard<()>>,
    ) -> Result<(), StoreError> {
        (self.in_transaction, self.write_permit) = (true, write_permit);
        self.round_trip(Request::Script(script)).await.map(drop)
    }

    pub(in crate::sql) async fn run(
        &mut self,
        statement: Statement,
    ) -> Result<StatementResult, StoreError> {
        self.round_trip(Request::Statement(statement)).await
    }

    pub(in crate::sql) async fn commit(mut self) -> Result<(), StoreError> {
        // After an earlier error in the transaction, `COMMIT` alone would roll back and report success. `SELECT 1`
        // fails in that case, which exposes the error.
        match self.round_trip(Request::Script("SELECT 1; COMMIT".to_owned())).await {
            Ok(_) => {
                self.in_transaction = false;
                Ok(())
            }
            Err(StoreError::Server { database, cause: FailureCause::Unreachable, error }) => {
                Err(StoreError::CommitUnconfirmed { database, error })
            }
            Err(error) => Err(error),
        }
    }

    async fn round_trip(&mut self, request: Request) -> Result<StatementResult, StoreError> {
        let mut in_flight = InFlightGuard(self.connection.take());
        let result = match &mut in_flight.0 {
            Some(connection) => timeout(STATEMENT_TIMEOUT, send(connection, request)).await.ok(),
            None => None,
        };
        let result = result.unwrap_or_else(|| Err(errors::timeout_error()));
        let result = result.map_err(|error| errors::to_store_error(&self.name, error));
        // If the server is unreachable or read-only, discard the connection, so that the next one can reach a new
        // primary.
        let is_lost = |error: &StoreError| {
            matches!(error.failure_cause(), FailureCause::Unreachable | FailureCause::ReadOnly)
        };
        if !result.as_ref().is_err_and(is_lost) {
            self.connection = in_flight.0.take();
        }
        result
    }
}

impl Drop for ConnectionGuard {
    fn drop(&mut self) {
        if !self.in_transaction {
            return;
        }
        let (mut in_flight, write_permit) =
            (InFlightGuard(self.connection.take()), self.write_permit.take());
        let Ok(runtime) = Handle::try_current() else { return };
        runtime.spawn(async move {
            let _write_permit = write_permit;
            let Some(connection) = in_flight.connection() else { return };
            let rollback =
                timeout(CONNECT_TIMEOUT, send(connection, Request::Script("ROLLBACK".to_owned())));
            if matches!(rollback.await, Ok(Ok(_))) {
                // Return the connection to the pool. If it stayed in the guard, it would be closed.
                drop(in_flight.0.take());
            }
        });
    }
}

impl InFlightGuard {
    fn connection(&mut self) -> Option<&mut PgConnection> {
        self.0.as_deref_mut()
    }
}

impl Drop for InFlightGuard {
    fn drop(&mut self) {
        drop(self.0.take().map(PoolConnection::detach));
    }
}

async fn send(
    connection: &mut PgConnection,
    request: Request,
) -> Result<StatementResult, sqlx::Error> {
    let mut result = StatementResult::default();
    let statement = match request {
        Request::Script(script) => {
            return connection.execute(AssertSqlSafe(script)).await.map(|_| result);
        }
        Request::Statement(statement) => statement,
    };
    let mut query = sqlx::query(AssertSqlSafe(statement.text));
    for value in statement.values {
        query = match value {
            Value::Integer(integer) => query.bind(integer),
            Value::Text(text) => query.bind(text.map(escape_nul)),
            Value::Bytes(bytes) => query.bind(bytes),
        };
    }
    if statement.wants_rows {
        result.rows = query.fetch_all(connection).await?.into_iter().map(Row::Postgres).collect();
    } else {
        result.changed = query.execute(connection).await?.rows_affected();
    }
    Ok(result)
}
