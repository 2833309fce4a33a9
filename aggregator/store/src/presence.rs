//! Records which agencies are connected to which aggregator process, for CLI commands and other aggregator processes to
//! read.
//!
//! With SQLite the rows are valid only while the aggregator daemon runs, which the caller must check.

use crate::Store;
use crate::model::StoreError;
use crate::sql::{map_rows, query};

/// An agency with an open session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectedAgency {
    /// The agency.
    pub agency: String,
    /// The session's start time, in Unix seconds.
    pub since: i64,
    /// The software version that the node reports.
    pub software: String,
}

impl Store {
    /// Stores a process's new sessions and deletes its closed ones. If `closed` is `None`, deletes all its earlier
    /// sessions.
    pub async fn change_connected(
        &self,
        process: &str,
        opened: &[ConnectedAgency],
        closed: Option<&[String]>,
    ) -> Result<(), StoreError> {
        let mut tx = self.pool.begin_with_row_locks().await?;
        if closed.is_none() {
            query("DELETE FROM session WHERE process = $1").bind(process).execute(&mut tx).await?;
        }
        for agency in closed.unwrap_or_default() {
            let delete = query("DELETE FROM session WHERE agency = $1 AND process = $2");
            delete.bind(agency).bind(process).execute(&mut tx).await?;
        }
        for ConnectedAgency { agency, since, software } in opened {
            let upsert = query(
                "INSERT INTO session (agency, since, software, process) VALUES ($1, $2, $3, $4)
                 ON CONFLICT (agency) DO UPDATE SET since = excluded.since,
                     software = excluded.software, process = excluded.process",
            );
            upsert.bind(agency).bind(since).bind(software).bind(process).execute(&mut tx).await?;
        }
        tx.commit().await
    }

    /// Returns the connected agencies, ordered by name. With PostgreSQL, only the sessions of processes with a valid
    /// lease are included.
    pub async fn connected(&self) -> Result<Vec<ConnectedAgency>, StoreError> {
        Ok(self
            .connected_with_process()
            .await?
            .into_iter()
            .map(|(connected, _)| connected)
            .collect())
    }

    /// Returns each connected agency with the name of the aggregator process to which it is connected.
    pub async fn connected_with_process(
        &self,
    ) -> Result<Vec<(ConnectedAgency, String)>, StoreError> {
        let process_condition = if self.is_shared() {
            format!("IN (SELECT name FROM process WHERE until > {})", self.pool.clock())
        } else {
            // With SQLite there is only one process, whose name is empty.
            "= ''".to_owned()
        };
        let select = format!(
            "SELECT agency, since, software, process FROM session WHERE session.process {process_condition}
             ORDER BY agency"
        );
        let rows = query(select).fetch_all(&self.pool).await?;
        map_rows(&rows, |(agency, since, software, process)| {
            Ok((ConnectedAgency { agency, since, software }, process))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::owners::tests::{LONG_LEASE, process};

    #[tokio::test]
    async fn a_process_changes_its_own_sessions_and_they_end_with_its_lease() {
        crate::testing::on_sqlite_and_postgres(async |store| {
            let connected = |agency: &str| ConnectedAgency {
                agency: agency.to_owned(),
                since: 5,
                software: "0.1.0".to_owned(),
            };
            let at_process = |process: &str, agency: &str| (connected(agency), process.to_owned());
            let own_process = if store.is_shared() { "a" } else { "" };
            for name in ["a", "b"] {
                store.acquire_lease(&process(name), LONG_LEASE).await.unwrap();
            }
            let both = [connected("nasa"), connected("nih")];
            store.change_connected(own_process, &[connected("doe")], None).await.unwrap();
            store.change_connected(own_process, &both, None).await.unwrap();
            assert_eq!(store.connected().await.unwrap(), both);
            if !store.is_shared() {
                return;
            }
            // The agency connects to the second process before the first process reports the agency's disconnection.
            store.change_connected("b", &[connected("nih")], Some(&[])).await.unwrap();
            store.change_connected("a", &[], Some(&["nih".to_owned()])).await.unwrap();
            assert_eq!(
                store.connected_with_process().await.unwrap(),
                [at_process("a", "nasa"), at_process("b", "nih")]
            );
            store.release_lease(&process("a")).await.unwrap();
            assert_eq!(store.connected_with_process().await.unwrap(), [at_process("b", "nih")]);
        })
        .await;
    }
}
