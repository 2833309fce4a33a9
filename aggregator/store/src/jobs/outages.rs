//! Storage outages. Each aggregator process records its own outage in the database, so that all processes and CLI
//! commands give the same reason for a stalled job.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use crate::Store;
use crate::failure_cause::FailureCause;
use crate::model::StoreError;
use crate::objects::{object_name, random_name};
use crate::sql::{map_rows, query};

/// Timeout of the small test write that checks whether the object store is available.
const PROBE_TIMEOUT: Duration = Duration::from_secs(10);

/// The storage that a process cannot write to.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum OutageKind {
    /// The disk of the process's data directory.
    Disk,
    /// The bucket or folder for models and sums.
    ObjectStore,
}

/// Why a process cannot store rounds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Outage {
    /// The process name; empty with SQLite, which has a single process.
    pub process: String,
    /// The affected storage.
    pub kind: OutageKind,
    /// The error and its remedy. It contains paths and addresses, so only operators may see it.
    pub problem: String,
}

impl OutageKind {
    /// Returns a description without paths or addresses, which any member may see.
    pub fn describe(self) -> &'static str {
        match self {
            Self::Disk => "its disk is full or read-only",
            Self::ObjectStore => "its object store rejects writes",
        }
    }

    fn stored_name(self) -> &'static str {
        match self {
            Self::Disk => "disk",
            Self::ObjectStore => "object-store",
        }
    }

    fn from_stored(text: &str) -> Result<Self, StoreError> {
        let found =
            [Self::Disk, Self::ObjectStore].into_iter().find(|kind| kind.stored_name() == text);
        found.ok_or(StoreError::Corrupt("outage.kind"))
    }
}

impl Store {
    /// Reports a process's outage. The report expires after `lifetime`, in case the process dies.
    pub async fn report_outage(
        &self,
        outage: &Outage,
        lifetime: Duration,
    ) -> Result<(), StoreError> {
        let upsert = format!(
            "INSERT INTO outage (process, kind, problem, until) VALUES ($1, $2, $3, {} + $4)
             ON CONFLICT (process) DO UPDATE SET kind = excluded.kind, problem = excluded.problem, until = excluded.until",
            self.pool.clock()
        );
        let upsert = query(upsert).bind(&outage.process).bind(outage.kind.stored_name());
        let millis = i64::try_from(lifetime.as_millis()).unwrap_or(i64::MAX);
        self.execute_without_write_lock(upsert.bind(&outage.problem).bind(millis)).await.map(drop)
    }

    /// Withdraws a process's outage report, and deletes the expired reports of all processes.
    pub async fn end_outage(&self, process: &str) -> Result<(), StoreError> {
        let clock = self.pool.clock();
        let delete = format!("DELETE FROM outage WHERE process = $1 OR until <= {clock}");
        self.execute_without_write_lock(query(delete).bind(process)).await.map(drop)
    }

    /// Returns the current outages, ordered by process.
    pub async fn outages(&self) -> Result<Vec<Outage>, StoreError> {
        let clock = self.pool.clock();
        // Ignore the report of a process whose lease has expired, because that process may have died.
        let select = format!(
            "SELECT process, kind, problem FROM outage WHERE until > {clock}
             AND (process = '' OR process IN (SELECT name FROM process WHERE until > {clock})) ORDER BY process"
        );
        let rows = query(select).fetch_all(&self.pool).await?;
        map_rows(&rows, |(process, kind, problem): (_, String, _)| {
            Ok(Outage { process, kind: OutageKind::from_stored(&kind)?, problem })
        })
    }

    /// Returns the started jobs that cannot store a round, each with a cause that any member may see.
    pub async fn stalled_jobs(&self) -> Result<BTreeMap<String, String>, StoreError> {
        let (database_obstacle, outages) = (self.write_obstacle().await, self.outages().await?);
        if database_obstacle.is_none() && outages.is_empty() {
            return Ok(BTreeMap::new());
        }
        let cause = |owner: Option<&String>| {
            // With PostgreSQL (`is_shared`), an outage affects only the jobs of the reporting process. With SQLite, a
            // single process runs all jobs.
            let affects_job =
                |outage: &&Outage| !self.is_shared() || Some(&outage.process) == owner;
            let reported = outages.iter().find(affects_job).map(|outage| outage.kind.describe());
            database_obstacle.as_deref().or(reported).map(str::to_owned)
        };
        let started_jobs = self.owners().await?.into_iter().filter(|job| job.has_started);
        Ok(started_jobs.filter_map(|job| Some((job.job, cause(job.owner.as_ref())?))).collect())
    }

    /// Tests the object store by writing and deleting a small object, and returns the error if the write fails. Returns
    /// `None` if there is no object store.
    pub async fn object_store_problem(&self) -> Option<StoreError> {
        let objects = self.objects.as_ref()?;
        let bytes = random_name().ok()?.into_bytes();
        let name = object_name(&bytes);
        let timed_out = |_| {
            let problem = format!(
                "no answer within {} s. Check the bucket's server and the network",
                PROBE_TIMEOUT.as_secs()
            );
            Err(StoreError::Objects {
                place: objects.display_location(),
                cause: FailureCause::Unreachable,
                problem,
            })
        };
        let write = async {
            // Check first that the object store is the one that belongs to this database.
            self.confirm_objects(objects).await?;
            objects.put(&name, bytes).await
        };
        let written = tokio::time::timeout(PROBE_TIMEOUT, write).await;
        let problem = written.unwrap_or_else(timed_out).err();
        if problem.is_none() {
            // A failed deletion is harmless: storing a round does not depend on deletions, and the periodic cleanup
            // removes unreferenced objects.
            let _ = tokio::time::timeout(PROBE_TIMEOUT, objects.delete(&name)).await;
        }
        problem
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::jobs::owners::{self, tests::LONG_LEASE};
    use crate::testing::on_sqlite_and_postgres;
    use crate::{Commit, JobState, Objects};

    #[tokio::test]
    async fn an_outage_stalls_the_jobs_of_its_process_until_it_ends_or_expires() {
        on_sqlite_and_postgres(async |store| {
            for (job, owner) in [("here", "a"), ("there", "b"), ("waits", "a")] {
                store.submit(job, "n", "spec", "local", 1, None).await.unwrap();
                let state = (job != "waits").then(|| (JobState::Training, String::new()));
                store.commit(job, &Commit { state, ..Commit::default() }).await.unwrap();
                let ownerships = store.owners().await.unwrap();
                store
                    .claim_job(
                        ownerships.iter().find(|ownership| ownership.job == job).unwrap(),
                        owner,
                    )
                    .await
                    .unwrap();
            }
            let stalled = async || Vec::from_iter(store.stalled_jobs().await.unwrap().into_keys());
            let (process, problem) = ("a".to_owned(), "s3://bucket: refused".to_owned());
            let outage = Outage { process, kind: OutageKind::ObjectStore, problem };
            store.report_outage(&outage, LONG_LEASE).await.unwrap();
            assert_eq!(
                store.outages().await.unwrap(),
                [],
                "a report is ignored while its process has no lease"
            );
            store.acquire_lease(&owners::tests::process("a"), LONG_LEASE).await.unwrap();
            assert_eq!(store.outages().await.unwrap(), std::slice::from_ref(&outage));
            let expected = if store.is_shared() { &["here"][..] } else { &["here", "there"] };
            assert_eq!(stalled().await, expected);
            store.end_outage("a").await.unwrap();
            assert_eq!(stalled().await, [""; 0]);
            store.report_outage(&outage, Duration::ZERO).await.unwrap();
            assert_eq!(store.outages().await.unwrap(), []);
        })
        .await;
    }

    #[tokio::test]
    async fn probe_deletes_its_test_object_and_detects_an_unwritable_object_store() {
        let dir = tempfile::tempdir().unwrap();
        let (objects_folder, moved_folder) = (dir.path().join("objects"), dir.path().join("away"));
        std::fs::create_dir(&objects_folder).unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        let store = store.with_objects(Objects::folder(objects_folder.clone())).await.unwrap();
        assert!(store.object_store_problem().await.is_none());
        assert!(store.objects.as_ref().unwrap().list().await.unwrap().is_empty());
        std::fs::rename(&objects_folder, &moved_folder).unwrap();
        std::fs::write(&objects_folder, "no folder").unwrap();
        assert!(matches!(store.object_store_problem().await, Some(StoreError::Objects { .. })));
    }
}
