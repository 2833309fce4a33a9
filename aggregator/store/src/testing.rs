//! Stores for tests.

use tributary_launcher::Postgres;

use crate::{Server, Store};

/// The federation's public signing key in tests.
pub(crate) const KEY: [u8; 32] = [7; 32];

/// Runs a test on an empty SQLite store and, if PostgreSQL is installed, on an empty PostgreSQL store.
pub(crate) async fn on_sqlite_and_postgres(test: impl AsyncFn(Store)) {
    let dir = tempfile::tempdir().unwrap();
    test(Store::open(&dir.path().join("a.db")).await.unwrap()).await;
    let Some(postgres) = Postgres::shared().unwrap() else { return };
    test(Store::create(&database(&postgres), dir.path(), &KEY).await.unwrap()).await;
}

/// Creates an empty PostgreSQL database.
pub(crate) fn database(postgres: &Postgres) -> Server {
    Server::parse(&postgres.new_database().unwrap()).unwrap()
}
