//! Detects objects that are missing from the object store or corrupted, and records them as *lost* in the database so
//! that every aggregator process can report them.

use super::Object;
use crate::Store;
use crate::failure_cause::FailureCause;
use crate::model::StoreError;
use crate::objects::{MISSING, Objects, local};
use crate::sql::{Query, map_rows, query};

/// An SQL condition on `object`: the object is not recorded as lost.
pub(super) const NOT_LOST: &str = "object.sha256 NOT IN (SELECT sha256 FROM lost_object)";

/// Maximum number of objects read concurrently. Each has up to 4 MiB.
pub(crate) const PARALLEL_READS: usize = 16;

/// An object (a part of a model or sum) that the aggregator's database refers to, but that is missing or corrupted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LostObject {
    /// The job that needs it.
    pub job: String,
    /// The round whose sum contains the object; `None` for the job's model.
    pub round: Option<u32>,
    /// Its file name, which in an object store is its SHA-256 in hex.
    pub name: String,
    /// Whether the object exists with different content. Otherwise it is missing.
    pub is_changed: bool,
}

impl LostObject {
    /// Describes the value that the object belongs to.
    #[must_use]
    pub fn value(&self) -> String {
        self.round.map_or_else(|| "model".to_owned(), |round| format!("sum of round {round}"))
    }
}

impl Store {
    /// Returns the objects recorded as lost, ordered by job, without contacting the object store.
    pub async fn lost_objects(&self) -> Result<Vec<LostObject>, StoreError> {
        // `CROSS JOIN` fixes the join order. SQLite would otherwise scan `object`, which has a row for every round
        // that was ever run.
        let select = query(
            "SELECT job, what, object.sha256, is_changed FROM lost_object CROSS JOIN object
             WHERE object.sha256 = lost_object.sha256 ORDER BY job, length(what), what, number",
        );
        let rows = select.fetch_all(&self.pool).await?;
        map_rows(&rows, |(job, value_name, name, is_changed): (_, String, Vec<u8>, _)| {
            let round = value_name.split_once(' ').and_then(|(_, round)| round.parse().ok());
            Ok(LostObject { job, round, name: hex::encode(name), is_changed })
        })
    }

    /// Reads every object of one job, or of all jobs, and updates the list of lost objects. Returns the number of
    /// objects checked, including the lost ones.
    ///
    /// # Errors
    /// Fails if the object store does not belong to this database or is unreachable, or on a database error.
    pub async fn verify_objects(&self, job: Option<&str>) -> Result<usize, StoreError> {
        let _pin = self.pin_local_objects()?;
        let select = query(format!("{} WHERE $1 IS NULL OR job = $1", Object::SELECT)).bind(job);
        let referenced = Object::from_rows(&select.fetch_all(&self.pool).await?)?;
        self.verify(&referenced).await.map(|()| referenced.len())
    }

    /// Reads a sample of the lost objects again, and clears the lost status of those that were restored.
    ///
    /// # Errors
    /// As [`Store::verify_objects`].
    pub async fn recheck_lost_objects(&self) -> Result<(), StoreError> {
        let select = query(format!(
            "{} WHERE object.sha256 IN (SELECT sha256 FROM lost_object ORDER BY random() LIMIT 64)",
            Object::SELECT
        ));
        self.verify(&Object::from_rows(&select.fetch_all(&self.pool).await?)?).await
    }

    /// Reads and verifies an object, and records whether it is lost.
    pub(crate) async fn read_object(&self, object: &Object) -> Result<Vec<u8>, StoreError> {
        let read = self.fetch_object(object).await;
        let update = match &read {
            Ok(_) if object.is_lost => object.clear_loss(),
            Err(StoreError::BadObject { fault, .. }) if !object.is_lost => {
                object.record_loss(fault)
            }
            _ => return read,
        };
        // A database that cannot be written must not prevent reading. The next read retries the update.
        let _ = update.execute(&self.pool).await;
        read
    }

    /// Calls [`Store::read_object`] concurrently for up to [`PARALLEL_READS`] objects. The result for a lost object is
    /// a description of its fault.
    pub(crate) async fn read_objects(
        &self,
        objects: &[Object],
    ) -> Result<Vec<Result<Vec<u8>, &'static str>>, StoreError> {
        let read = |object: &Object| {
            let (store, object) = (self.clone(), *object);
            tokio::spawn(async move { store.read_object(&object).await })
        };
        let mut results = Vec::new();
        for task in objects.iter().map(read).collect::<Vec<_>>() {
            let task_error = |error| StoreError::Unreadable(std::io::Error::other(error));
            results.push(match task.await.map_err(task_error)? {
                Ok(bytes) => Ok(bytes),
                Err(StoreError::BadObject { fault, .. }) => Err(fault),
                Err(error) => return Err(error),
            });
        }
        Ok(results)
    }

    /// Reads and verifies an object without writing to the database.
    pub(crate) async fn fetch_object(&self, object: &Object) -> Result<Vec<u8>, StoreError> {
        if local::is_local(&object.name) {
            return self.read_local(object).await;
        }
        let Some(objects) = &self.objects else {
            return Err(if object.is_lost {
                StoreError::BadObject { object: hex::encode(object.name), fault: MISSING }
            } else {
                StoreError::Objects {
                    // No location is configured, so these words take its place in the error message.
                    place: "of this state database".to_owned(),
                    cause: FailureCause::Refused,
                    problem:
                        "models and sums are stored there, but `objects` under [store] is not set"
                            .to_owned(),
                }
            });
        };
        let read = objects.read(&object.name, object.size).await;
        if matches!(read, Err(StoreError::BadObject { .. })) && !object.is_lost {
            // Confirm that the object store belongs to this database: in a wrong or unmounted object store, every
            // object would appear lost.
            self.confirm_objects(objects).await?;
        }
        read
    }

    /// Records as lost the referenced objects that the object store does not list, and returns the names of all objects
    /// that it does list.
    pub(super) async fn record_missing(
        &self,
        objects: &Objects,
    ) -> Result<Vec<[u8; 32]>, StoreError> {
        // Read the rows before the listing, because an object is uploaded before the row that references it is
        // committed.
        let select = query(format!("{} WHERE {NOT_LOST}", Object::SELECT));
        let mut missing = Object::from_rows(&select.fetch_all(&self.pool).await?)?;
        let listed = objects.list().await?;
        missing.retain(|object| {
            !local::is_local(&object.name) && listed.binary_search(&object.name).is_err()
        });
        self.verify(&missing).await.map(|()| listed)
    }

    pub(super) async fn verify(&self, objects: &[Object]) -> Result<(), StoreError> {
        for batch in objects.chunks(PARALLEL_READS) {
            self.read_objects(batch).await?;
        }
        Ok(())
    }
}

impl Object {
    /// Builds the statement that records this object as lost.
    pub(crate) fn record_loss(&self, fault: &str) -> Query {
        let insert =
            "INSERT INTO lost_object (sha256, is_changed) VALUES ($1, $2) ON CONFLICT DO NOTHING";
        query(insert).bind(self.name).bind(fault != MISSING)
    }

    /// Builds the statement that clears this object's lost status.
    pub(crate) fn clear_loss(&self) -> Query {
        query("DELETE FROM lost_object WHERE sha256 = $1").bind(self.name)
    }
}
