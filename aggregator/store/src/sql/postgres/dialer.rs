//! Finds PostgreSQL connection options that currently work: the current password, and the host that accepts writes.

use std::hash::{BuildHasher as _, RandomState};
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use sqlx::Connection as _;
use sqlx::postgres::{PgConnectOptions, PgConnection};
use tokio::time::timeout;

use super::{APPLICATION, CONNECT_TIMEOUT, Server, errors};
use crate::failure_cause::FailureCause;
use crate::model::StoreError;

/// Connection timeout per host, so that an unresponsive one leaves time for the next within [`CONNECT_TIMEOUT`].
const PER_HOST_TIMEOUT: Duration = Duration::from_secs(4);

/// Connects without the connection pool, because the pool would keep retrying a failed connection and not report why it
/// failed.
pub(super) struct Dialer {
    server: Server,
    /// The `application_name` of this store's connections.
    application: String,
    /// Index of the host that last worked. It is tried first, so that a former primary that comes back is not
    /// preferred.
    last_host: AtomicUsize,
}

impl Dialer {
    pub(super) fn new(server: &Server) -> Self {
        let instance_id = RandomState::new().hash_one(std::process::id());
        let application = format!("{APPLICATION} {instance_id:016x}");
        Self { server: server.clone(), application, last_host: AtomicUsize::new(0) }
    }

    pub(super) fn has_several_hosts(&self) -> bool {
        self.server.has_several_hosts()
    }

    /// Opens a connection, and returns it with the options that worked.
    ///
    /// # Errors
    /// Fails if no host is usable. The message lists each host's failure.
    pub(super) async fn connect(&self) -> Result<(PgConnection, PgConnectOptions), StoreError> {
        let server_error =
            |cause, error| StoreError::Server { database: self.server.to_string(), cause, error };
        let candidates = self.server.options(&self.application);
        let candidates =
            candidates.map_err(|e| server_error(FailureCause::Refused, e.to_string()))?;
        let mut candidates: Vec<_> = candidates.into_iter().enumerate().collect();
        candidates.rotate_left(self.last_host.load(Ordering::Relaxed));
        let (mut overall_cause, mut problems) = (FailureCause::Unreachable, Vec::new());
        for (index, options) in candidates {
            let (cause, problem) = match self.connect_to(&options).await {
                Ok(connection) => {
                    self.last_host.store(index, Ordering::Relaxed);
                    return Ok((connection, options));
                }
                Err(error) => errors::classify(&error),
            };
            if !self.has_several_hosts() {
                return Err(server_error(cause, problem));
            }
            // The overall cause is `Unreachable` only if no host failed for another reason, such as a rejected
            // password.
            overall_cause = if cause == FailureCause::Unreachable { overall_cause } else { cause };
            problems.push(format!("{}:{}: {problem}", options.get_host(), options.get_port()));
        }
        Err(server_error(overall_cause, problems.join("; ")))
    }

    async fn connect_to(&self, options: &PgConnectOptions) -> Result<PgConnection, sqlx::Error> {
        let has_several_hosts = self.has_several_hosts();
        let connecting = async {
            let mut connection = PgConnection::connect_with(options).await?;
            if has_several_hosts {
                expect_writable(&mut connection).await?;
            }
            Ok(connection)
        };
        let limit = if has_several_hosts { PER_HOST_TIMEOUT } else { CONNECT_TIMEOUT };
        timeout(limit, connecting).await.map_err(|_| errors::timeout_error())?
    }
}

/// Fails if the server is read-only, as libpq's `target_session_attrs=read-write` does.
pub(super) async fn expect_writable(connection: &mut PgConnection) -> Result<(), sqlx::Error> {
    let query = sqlx::query_scalar("SELECT current_setting('transaction_read_only') = 'off'");
    let is_writable: bool = query.fetch_one(connection).await?;
    if is_writable {
        Ok(())
    } else {
        Err(io::Error::other("the server is a read-only standby").into())
    }
}
