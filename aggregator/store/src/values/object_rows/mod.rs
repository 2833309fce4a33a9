//! Maps large values (round sums and model states) to objects in the object store, and garbage-collects unreferenced
//! objects.
//!
//! An object is uploaded before the commit that references it. An unreferenced object is *marked* by a row in
//! `unnamed_object`, and deleted if it is still marked a day later, when no writer or reader can be using it. A writer
//! removes the mark before uploading. A deletion request cannot be cancelled, so the mark durably records the request's
//! start, and stays until the object store responds or so much time has passed that the request can no longer take
//! effect.

pub(crate) mod binding;
mod local;
pub(crate) mod lost;

use std::time::{Duration, SystemTime};

use crate::Store;
use crate::failure_cause::FailureCause;
use crate::model::StoreError;
use crate::objects::{ObjectHash, Objects, object_name, random_name};
use crate::sql::{Query, Row, Transaction, array, map_rows, query, query_scalar};
use crate::values::piecewise::{self, PiecewiseValue};

/// Retention time of an unreferenced object.
const UNREFERENCED_RETENTION: Duration = Duration::from_secs(24 * 3600);

/// Maximum time after which an unanswered deletion request may still take effect. A request to a bucket times out after
/// two minutes.
const MAX_DELETION_DELAY: Duration = Duration::from_secs(3600);

/// Number of objects that are looked up or marked at a time.
const MARK_BATCH_SIZE: usize = 256;

/// An SQL condition on `unnamed_object`: the object is referenced.
const IS_REFERENCED: &str =
    "EXISTS (SELECT 1 FROM object WHERE object.sha256 = unnamed_object.sha256)";

/// A piece of a value in the object store.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Object {
    pub(crate) name: ObjectHash,
    pub(crate) size: u64,
    /// The piece's index in its value, if this struct was read from a row of the table `object`; otherwise 0.
    pub(crate) number: u32,
    /// Whether it is recorded as lost.
    pub(crate) is_lost: bool,
}

impl Store {
    /// Makes the store write new models and sums to the object store `objects`. Existing ones stay where they are.
    ///
    /// # Errors
    /// Returns any database error.
    pub async fn with_objects(self, objects: Objects) -> Result<Self, StoreError> {
        let objects = Some(objects.with_prefix(self.claim_folder_name().await?));
        Ok(Self { objects, ..self })
    }

    /// Returns the name of this database's own folder of objects, if it has one.
    async fn folder_name(&self) -> Result<Option<String>, StoreError> {
        query_scalar("SELECT name FROM object_folder").fetch_optional(&self.pool).await
    }

    /// Returns the name of this database's own folder of objects, choosing one if necessary.
    async fn claim_folder_name(&self) -> Result<String, StoreError> {
        if let Some(name) = self.folder_name().await? {
            return Ok(name);
        }
        let insert = "INSERT INTO object_folder (one, name) VALUES (1, $1) ON CONFLICT DO NOTHING";
        query(insert).bind(random_name()?).execute(&self.pool).await?;
        self.folder_name().await?.ok_or(StoreError::Corrupt("object_folder"))
    }

    /// Returns the object store's location for display, or `None` if there is no object store.
    #[must_use]
    pub fn objects_location(&self) -> Option<String> {
        self.objects.as_ref().map(Objects::display_location)
    }

    /// Records missing objects, marks unreferenced ones, and deletes those marked more than a day ago. Returns the
    /// number deleted. Several processes may call this concurrently.
    ///
    /// # Errors
    /// Returns any error of the database or the object store. The next call continues the work.
    pub async fn sweep_objects(&self) -> Result<u64, StoreError> {
        let Some(objects) = &self.objects else { return Ok(0) };
        self.bind_objects().await?;
        query(format!("DELETE FROM unnamed_object WHERE {IS_REFERENCED}"))
            .execute(&self.pool)
            .await?;
        let delete_stale_losses = "DELETE FROM lost_object
             WHERE NOT EXISTS (SELECT 1 FROM object WHERE object.sha256 = lost_object.sha256)";
        query(delete_stale_losses).execute(&self.pool).await?;
        for found in self.record_missing(objects).await?.chunks(MARK_BATCH_SIZE) {
            self.mark_unreferenced(found).await?;
        }
        let cutoff = self.clock().await? - UNREFERENCED_RETENTION.as_millis() as i64;
        let due = query_scalar::<Vec<u8>>("SELECT sha256 FROM unnamed_object WHERE since < $1");
        let mut deleted = 0;
        for name in due.bind(cutoff).fetch_all(&self.pool).await? {
            let name: ObjectHash = array(name, "unnamed_object.sha256")?;
            deleted += u64::from(self.delete_unreferenced(objects, &name, cutoff).await?);
        }
        Ok(deleted)
    }

    /// Returns the maximum object size in bytes. Objects are larger than the pieces that are stored in database rows,
    /// because a request to the object store costs more than writing a database row.
    pub(crate) fn object_size(&self) -> usize {
        8 * self.piece_size
    }

    /// Uploads a value as objects, one at a time. Without an object store, a large value becomes local objects, whose
    /// names are added to `created`. Returns `None` if there is no value, or it belongs in the database.
    pub(crate) async fn put_objects(
        &self,
        value: Option<&impl PiecewiseValue>,
        created: &mut Vec<ObjectHash>,
    ) -> Result<Option<Vec<Object>>, StoreError> {
        let Some(value) = value else { return Ok(None) };
        let Some(objects) = &self.objects else { return self.put_local(value, created).await };
        self.bind_objects().await?;
        let mut written = Vec::new();
        for offset in (0..value.size()).step_by(self.object_size()) {
            let bytes = piecewise::read(value, offset, self.object_size())?;
            let object = Object::from_bytes(&bytes);
            self.unmark(objects, &object.name).await?;
            objects.put(&object.name, bytes).await?;
            written.push(object);
        }
        Ok(Some(written))
    }

    /// Rejects a commit whose upload started so long ago, for example in a frozen process, that its objects may have
    /// been garbage-collected.
    pub(crate) fn check_upload_age(&self, started_at: SystemTime) -> Result<(), StoreError> {
        match &self.objects {
            Some(objects)
                if started_at.elapsed().is_ok_and(|age| age > UNREFERENCED_RETENTION / 2) =>
            {
                Err(too_slow_error(objects, "writing a round"))
            }
            _ => Ok(()),
        }
    }

    /// Deletes an object if it was marked before the time `cutoff`, and returns whether it did. No transaction is open
    /// during the deletion request to the object store.
    async fn delete_unreferenced(
        &self,
        objects: &Objects,
        name: &ObjectHash,
        cutoff: i64,
    ) -> Result<bool, StoreError> {
        let (started_at, clock, no_deletion_in_flight) =
            (SystemTime::now(), self.pool.clock(), self.no_deletion_condition());
        let claim_deletion = format!(
            "UPDATE unnamed_object SET deleting_since = {clock}
             WHERE sha256 = $1 AND since < $2 AND {no_deletion_in_flight} AND NOT {IS_REFERENCED} RETURNING deleting_since"
        );
        let deletion_start =
            query_scalar::<i64>(claim_deletion).bind(name).bind(cutoff).fetch_optional(&self.pool);
        let Some(deletion_start) = deletion_start.await? else { return Ok(false) };
        // Do not send the request if much time has passed, as after a suspension of this process. Writers wait for a
        // deletion only for `MAX_DELETION_DELAY`, so a late request could delete an object that was uploaded again.
        if started_at.elapsed().is_ok_and(|age| age > MAX_DELETION_DELAY / 2) {
            return Err(too_slow_error(objects, "deleting an object"));
        }
        let result = objects.delete(name).await;
        // If the object store refused the request, the deletion cannot take effect any more, so `deleting_since` is
        // cleared. After any other error the request may still arrive, so the row stays unchanged.
        let clear = match result.as_ref().map_err(StoreError::failure_cause) {
            Ok(()) => "DELETE FROM unnamed_object WHERE sha256 = $1 AND deleting_since = $2",
            Err(FailureCause::Refused | FailureCause::ReadOnly) => {
                "UPDATE unnamed_object SET deleting_since = NULL WHERE sha256 = $1 AND deleting_since = $2"
            }
            Err(_) => return result.map(|()| false),
        };
        query(clear).bind(name).bind(deletion_start).execute(&self.pool).await?;
        result.map(|()| true)
    }

    /// Returns an SQL condition on `unnamed_object`: no deletion is in flight.
    fn no_deletion_condition(&self) -> String {
        let (clock, bound) = (self.pool.clock(), MAX_DELETION_DELAY.as_millis());
        format!("(deleting_since IS NULL OR deleting_since < {clock} - {bound})")
    }

    /// Removes an object's mark. Fails with a temporary error while the object is being deleted.
    async fn unmark(&self, objects: &Objects, name: &ObjectHash) -> Result<(), StoreError> {
        let marked = || query("SELECT 1 FROM unnamed_object WHERE sha256 = $1").bind(name);
        if marked().fetch_optional(&self.pool).await?.is_none() {
            return Ok(());
        }
        let delete_mark = format!(
            "DELETE FROM unnamed_object WHERE sha256 = $1 AND {}",
            self.no_deletion_condition()
        );
        let mut tx = self.pool.begin_with_row_locks().await?;
        query(delete_mark).bind(name).execute(&mut tx).await?;
        if marked().fetch_optional(&mut tx).await?.is_none() {
            return tx.commit().await;
        }
        let problem = format!(
            "object {} is being deleted; it can be written again once the deletion is confirmed, or in an hour at the \
             latest",
            hex::encode(name)
        );
        Err(StoreError::Objects {
            place: objects.display_location(),
            cause: FailureCause::Busy,
            problem,
        })
    }

    /// Marks the unreferenced objects in `found`, a sorted batch of the names that the object store lists.
    async fn mark_unreferenced(&self, found: &[ObjectHash]) -> Result<(), StoreError> {
        let known = query_scalar::<Vec<u8>>(
            "SELECT sha256 FROM object WHERE sha256 BETWEEN $1 AND $2
             UNION SELECT sha256 FROM unnamed_object WHERE sha256 BETWEEN $1 AND $2 ORDER BY 1",
        );
        let known = known.bind(found.first()).bind(found.last()).fetch_all(&self.pool).await?;
        let is_new = |name: &&ObjectHash| known.binary_search(&name.to_vec()).is_err();
        let unreferenced: Vec<&ObjectHash> = found.iter().filter(is_new).collect();
        if unreferenced.is_empty() {
            return Ok(());
        }
        let now = self.clock().await?;
        let mut tx = self.pool.begin().await?;
        for name in unreferenced {
            let mark =
                "INSERT INTO unnamed_object (sha256, since) VALUES ($1, $2) ON CONFLICT DO NOTHING";
            query(mark).bind(name).bind(now).execute(&mut tx).await?;
        }
        tx.commit().await
    }
}

impl Object {
    /// The `SELECT` and `FROM` clauses of a statement whose rows [`Object::from_rows`] decodes.
    pub(crate) const SELECT: &str =
        "SELECT object.sha256, size, number, lost_object.sha256 IS NOT NULL
         FROM object LEFT JOIN lost_object ON lost_object.sha256 = object.sha256";

    pub(crate) fn from_bytes(bytes: &[u8]) -> Self {
        Self { name: object_name(bytes), size: bytes.len() as u64, number: 0, is_lost: false }
    }

    /// Builds the statement that records this object as a piece of a value.
    pub(crate) fn insert(&self, (job, value_key): (&str, &str), number: i64) -> Query {
        let insert =
            "INSERT INTO object (job, what, number, sha256, size) VALUES ($1, $2, $3, $4, $5)";
        query(insert).bind(job).bind(value_key).bind(number).bind(self.name).bind(self.size as i64)
    }

    /// Returns the object that holds a piece of a value, or `None` if the piece is stored in the database or does not
    /// exist.
    pub(crate) async fn find(
        tx: &mut Transaction,
        (job, value_key): (&str, &str),
        number: u32,
    ) -> Result<Option<Self>, StoreError> {
        let select =
            query(format!("{} WHERE job = $1 AND what = $2 AND number = $3", Self::SELECT));
        let rows = select.bind(job).bind(value_key).bind(number).fetch_all(tx).await?;
        Ok(Self::from_rows(&rows)?.pop())
    }

    /// Returns a value's objects in order.
    pub(crate) async fn all(
        tx: &mut Transaction,
        (job, value_key): (&str, &str),
    ) -> Result<Vec<Self>, StoreError> {
        let select =
            query(format!("{} WHERE job = $1 AND what = $2 ORDER BY number", Self::SELECT));
        Self::from_rows(&select.bind(job).bind(value_key).fetch_all(tx).await?)
    }

    pub(crate) fn from_rows(rows: &[Row]) -> Result<Vec<Self>, StoreError> {
        map_rows(rows, |(name, size, number, is_lost)| {
            Ok(Self { name: array(name, "object.sha256")?, size, number, is_lost })
        })
    }
}

fn too_slow_error(objects: &Objects, operation: &str) -> StoreError {
    let problem = format!("{operation} has taken too long; it will be retried");
    StoreError::Objects {
        place: objects.display_location(),
        cause: FailureCause::Unreachable,
        problem,
    }
}

#[cfg(test)]
mod binding_tests;
#[cfg(test)]
mod deletion_tests;
#[cfg(test)]
mod local_tests;
#[cfg(test)]
mod tests;
