//! The connected agencies and their processes, for commands and other processes to read.
//!
//! With SQLite the rows are valid only while the service runs, which the caller must check.

use crate::Store;
use crate::model::StoreError;
use crate::sql::{each, query};

/// An agency with an open session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Connected {
    /// The agency.
    pub agency: String,
    /// The session's start time, in Unix seconds.
    pub since: i64,
    /// The software version that the node reports.
    pub software: String,
}

impl Store {
    /// Stores a process's new sessions and deletes its closed ones. If `left` is `None`, deletes all its earlier
    /// sessions.
    pub async fn change_connected(
        &self,
        process: &str,
        came: &[Connected],
        left: Option<&[String]>,
    ) -> Result<(), StoreError> {
        let mut tx = self.pool.begin_rows().await?;
        if left.is_none() {
            query("DELETE FROM session WHERE process = $1").bind(process).execute(&mut tx).await?;
        }
        for agency in left.unwrap_or_default() {
            let delete = query("DELETE FROM session WHERE agency = $1 AND process = $2");
            delete.bind(agency).bind(process).execute(&mut tx).await?;
        }
        for Connected { agency, since, software } in came {
            let upsert = query(
                "INSERT INTO session (agency, since, software, process) VALUES ($1, $2, $3, $4)
                 ON CONFLICT (agency) DO UPDATE SET since = excluded.since,
                     software = excluded.software, process = excluded.process",
            );
            upsert.bind(agency).bind(since).bind(software).bind(process).execute(&mut tx).await?;
        }
        tx.commit().await
    }

    /// Returns the connected agencies by name. With PostgreSQL, only processes with a valid lease count.
    pub async fn connected(&self) -> Result<Vec<Connected>, StoreError> {
        Ok(self.connected_to().await?.into_iter().map(|(connected, _)| connected).collect())
    }

    /// Returns the connected agencies with their processes.
    pub async fn connected_to(&self) -> Result<Vec<(Connected, String)>, StoreError> {
        let whose = match self.is_shared() {
            true => format!("IN (SELECT name FROM process WHERE until > {})", self.pool.clock()),
            false => "= ''".to_owned(),
        };
        let select = format!(
            "SELECT agency, since, software, process FROM session WHERE session.process {whose}
             ORDER BY agency"
        );
        let rows = query(select).fetch_all(&self.pool).await?;
        each(&rows, |(agency, since, software, process)| {
            Ok((Connected { agency, since, software }, process))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::owners::tests::{LONG, process};

    #[tokio::test]
    async fn a_process_changes_its_own_sessions_and_they_end_with_its_lease() {
        crate::testing::on_both(async |store| {
            let of = |agency: &str| Connected {
                agency: agency.to_owned(),
                since: 5,
                software: "0.1.0".to_owned(),
            };
            let at = |process: &str, agency: &str| (of(agency), process.to_owned());
            let own = if store.is_shared() { "a" } else { "" };
            for name in ["a", "b"] {
                store.join(&process(name), LONG).await.unwrap();
            }
            let both = [of("nasa"), of("nih")];
            store.change_connected(own, &[of("doe")], None).await.unwrap();
            store.change_connected(own, &both, None).await.unwrap();
            assert_eq!(store.connected().await.unwrap(), both);
            if !store.is_shared() {
                return;
            }
            // The agency connects to the second process before the first reports its disconnection.
            store.change_connected("b", &[of("nih")], Some(&[])).await.unwrap();
            store.change_connected("a", &[], Some(&["nih".to_owned()])).await.unwrap();
            assert_eq!(store.connected_to().await.unwrap(), [at("a", "nasa"), at("b", "nih")]);
            store.leave(&process("a")).await.unwrap();
            assert_eq!(store.connected_to().await.unwrap(), [at("b", "nih")]);
        })
        .await;
    }
}
