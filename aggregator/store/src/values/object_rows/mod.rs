//! Maps large values to objects, and garbage-collects unreferenced objects.
//!
//! An object is uploaded before the step that references it. An unreferenced object is marked, and deleted if still
//! marked a day later, when no writer or reader can be using it. A writer removes the mark first. A deletion cannot be
//! cancelled, so the mark durably records its start, and stays until the object store responds or the request is too
//! old to arrive.

pub(crate) mod binding;
pub(crate) mod lost;

use std::time::{Duration, SystemTime};

use crate::Store;
use crate::failure_cause::FailureCause;
use crate::model::StoreError;
use crate::sql::{Query, Row, Transaction, array, map_rows, query, query_scalar};
use crate::values::objects::{Name, Objects, new_folder_name, object_name};
use crate::values::piecewise::{self, PiecewiseValue};

/// Retention time of an unreferenced object.
const UNREFERENCED_RETENTION: Duration = Duration::from_secs(24 * 3600);

/// How long a deletion without an answer may still arrive. A request to a bucket is given up after two minutes.
const MAX_DELETION_DELAY: Duration = Duration::from_secs(3600);

/// Objects that are looked up, or marked, at a time.
const BATCH: usize = 256;

/// An SQL condition on `unnamed_object`: the object is referenced.
const IS_REFERENCED: &str =
    "EXISTS (SELECT 1 FROM object WHERE object.sha256 = unnamed_object.sha256)";

/// A piece of a value in the object store.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Object {
    pub(crate) name: Name,
    pub(crate) size: u64,
    /// The piece's index in its value, if it was read from a row.
    pub(crate) number: u32,
    /// Whether it is recorded as lost.
    pub(crate) is_lost: bool,
}

impl Store {
    /// Stores new models and sums in this object store. Existing ones stay in the database.
    ///
    /// # Errors
    /// From the database.
    pub async fn with_objects(self, objects: Objects) -> Result<Self, StoreError> {
        let known = || query_scalar::<String>("SELECT name FROM object_folder");
        if known().fetch_optional(&self.pool).await?.is_none() {
            let insert =
                "INSERT INTO object_folder (one, name) VALUES (1, $1) ON CONFLICT DO NOTHING";
            query(insert).bind(new_folder_name()?).execute(&self.pool).await?;
        }
        let objects = Some(objects.with_prefix(known().fetch_one(&self.pool).await?));
        Ok(Self { objects, ..self })
    }

    /// Returns the object store's location for display, or `None` if all values are in the database.
    #[must_use]
    pub fn objects_location(&self) -> Option<String> {
        self.objects.as_ref().map(Objects::display_location)
    }

    /// Records missing objects, marks unreferenced ones, and deletes those marked more than a day ago. Returns the
    /// number deleted. Several processes may call this concurrently.
    ///
    /// # Errors
    /// From the database or the object store; the next call goes on.
    pub async fn sweep_objects(&self) -> Result<u64, StoreError> {
        let Some(objects) = &self.objects else { return Ok(0) };
        self.bind_objects().await?;
        query(format!("DELETE FROM unnamed_object WHERE {IS_REFERENCED}"))
            .execute(&self.pool)
            .await?;
        let unneeded = "DELETE FROM lost_object
             WHERE NOT EXISTS (SELECT 1 FROM object WHERE object.sha256 = lost_object.sha256)";
        query(unneeded).execute(&self.pool).await?;
        for found in self.record_missing(objects).await?.chunks(BATCH) {
            self.mark_unreferenced(found).await?;
        }
        let before = self.clock().await? - UNREFERENCED_RETENTION.as_millis() as i64;
        let due = query_scalar::<Vec<u8>>("SELECT sha256 FROM unnamed_object WHERE since < $1");
        let mut deleted = 0;
        for name in due.bind(before).fetch_all(&self.pool).await? {
            let name: Name = array(name, "unnamed_object.sha256")?;
            deleted += u64::from(self.delete_unreferenced(objects, &name, before).await?);
        }
        Ok(deleted)
    }

    /// Returns the maximum object size in bytes. Objects are larger than pieces, because requests cost more than rows.
    pub(crate) fn object_size(&self) -> usize {
        8 * self.piece_size
    }

    /// Writes a value as objects, one at a time; `None` where there is no object store.
    pub(crate) async fn put_objects(
        &self,
        value: Option<&impl PiecewiseValue>,
    ) -> Result<Option<Vec<Object>>, StoreError> {
        let (Some(objects), Some(value)) = (&self.objects, value) else { return Ok(None) };
        self.bind_objects().await?;
        let mut written = Vec::new();
        for first in (0..value.size()).step_by(self.object_size()) {
            let bytes = piecewise::read(value, first, self.object_size())?;
            let object = Object::from_bytes(&bytes);
            self.unmark(objects, &object.name).await?;
            objects.put(&object.name, bytes).await?;
            written.push(object);
        }
        Ok(Some(written))
    }

    /// Rejects a step whose upload `began` so long ago, as in a frozen process, that its objects may have been swept.
    pub(crate) fn check_upload_age(&self, began: SystemTime) -> Result<(), StoreError> {
        match &self.objects {
            Some(objects) if began.elapsed().is_ok_and(|age| age > UNREFERENCED_RETENTION / 2) => {
                Err(too_slow(objects, "writing a round"))
            }
            _ => Ok(()),
        }
    }

    /// Deletes an object if its mark is older than `before`, and returns whether it did. No transaction is open during
    /// the request.
    async fn delete_unreferenced(
        &self,
        objects: &Objects,
        name: &Name,
        before: i64,
    ) -> Result<bool, StoreError> {
        let (began, clock, is_free) = (SystemTime::now(), self.pool.clock(), self.no_deletion());
        let take = format!(
            "UPDATE unnamed_object SET deleting_since = {clock}
             WHERE sha256 = $1 AND since < $2 AND {is_free} AND NOT {IS_REFERENCED} RETURNING deleting_since"
        );
        let deletion_start =
            query_scalar::<i64>(take).bind(name).bind(before).fetch_optional(&self.pool);
        let Some(deletion_start) = deletion_start.await? else { return Ok(false) };
        // This process was suspended, and writers may soon stop waiting for the deletion.
        if began.elapsed().is_ok_and(|age| age > MAX_DELETION_DELAY / 2) {
            return Err(too_slow(objects, "deleting an object"));
        }
        let done = objects.delete(name).await;
        let clear = match done.as_ref().map_err(StoreError::failure_cause) {
            Ok(()) => "DELETE FROM unnamed_object WHERE sha256 = $1 AND deleting_since = $2",
            Err(FailureCause::Refused | FailureCause::ReadOnly) => {
                "UPDATE unnamed_object SET deleting_since = NULL WHERE sha256 = $1 AND deleting_since = $2"
            }
            Err(_) => return done.map(|()| false),
        };
        query(clear).bind(name).bind(deletion_start).execute(&self.pool).await?;
        done.map(|()| true)
    }

    /// Returns an SQL condition on `unnamed_object`: no deletion is in flight.
    fn no_deletion(&self) -> String {
        let (clock, bound) = (self.pool.clock(), MAX_DELETION_DELAY.as_millis());
        format!("(deleting_since IS NULL OR deleting_since < {clock} - {bound})")
    }

    /// Removes an object's mark. Fails with a temporary error while the object is being deleted.
    async fn unmark(&self, objects: &Objects, name: &Name) -> Result<(), StoreError> {
        let marked = || query("SELECT 1 FROM unnamed_object WHERE sha256 = $1").bind(name);
        if marked().fetch_optional(&self.pool).await?.is_none() {
            return Ok(());
        }
        let take =
            format!("DELETE FROM unnamed_object WHERE sha256 = $1 AND {}", self.no_deletion());
        let mut tx = self.pool.begin_with_row_locks().await?;
        query(take).bind(name).execute(&mut tx).await?;
        if marked().fetch_optional(&mut tx).await?.is_none() {
            return tx.commit().await;
        }
        let problem = format!(
            "object {} is being deleted; it is written again once that is answered, or in an hour",
            hex::encode(name)
        );
        Err(StoreError::Objects {
            place: objects.display_location(),
            cause: FailureCause::Busy,
            problem,
        })
    }

    /// Marks the unreferenced objects in `found`, which must be sorted.
    async fn mark_unreferenced(&self, found: &[Name]) -> Result<(), StoreError> {
        let known = query_scalar::<Vec<u8>>(
            "SELECT sha256 FROM object WHERE sha256 BETWEEN $1 AND $2
             UNION SELECT sha256 FROM unnamed_object WHERE sha256 BETWEEN $1 AND $2 ORDER BY 1",
        );
        let known = known.bind(found.first()).bind(found.last()).fetch_all(&self.pool).await?;
        let is_new = |name: &&Name| known.binary_search(&name.to_vec()).is_err();
        let new: Vec<&Name> = found.iter().filter(is_new).collect();
        if new.is_empty() {
            return Ok(());
        }
        let now = self.clock().await?;
        let mut tx = self.pool.begin().await?;
        for name in new {
            let mark =
                "INSERT INTO unnamed_object (sha256, since) VALUES ($1, $2) ON CONFLICT DO NOTHING";
            query(mark).bind(name).bind(now).execute(&mut tx).await?;
        }
        tx.commit().await
    }
}

impl Object {
    /// The beginning of a statement whose rows [`Object::from_rows`] takes.
    pub(crate) const SELECT: &str =
        "SELECT object.sha256, size, number, lost_object.sha256 IS NOT NULL
         FROM object LEFT JOIN lost_object ON lost_object.sha256 = object.sha256";

    pub(crate) fn from_bytes(bytes: &[u8]) -> Self {
        Self { name: object_name(bytes), size: bytes.len() as u64, number: 0, is_lost: false }
    }

    /// Builds the statement that records this object as a piece of a value.
    pub(crate) fn insert(&self, (job, label): (&str, &str), number: i64) -> Query {
        let insert =
            "INSERT INTO object (job, what, number, sha256, size) VALUES ($1, $2, $3, $4, $5)";
        query(insert).bind(job).bind(label).bind(number).bind(self.name).bind(self.size as i64)
    }

    /// A piece of a value; `None` if it lies in the database or does not exist.
    pub(crate) async fn find(
        tx: &mut Transaction,
        (job, label): (&str, &str),
        number: u32,
    ) -> Result<Option<Self>, StoreError> {
        let select =
            query(format!("{} WHERE job = $1 AND what = $2 AND number = $3", Self::SELECT));
        let rows = select.bind(job).bind(label).bind(number).fetch_all(tx).await?;
        Ok(Self::from_rows(&rows)?.pop())
    }

    /// Returns a value's objects in order.
    pub(crate) async fn all(
        tx: &mut Transaction,
        (job, label): (&str, &str),
    ) -> Result<Vec<Self>, StoreError> {
        let select =
            query(format!("{} WHERE job = $1 AND what = $2 ORDER BY number", Self::SELECT));
        Self::from_rows(&select.bind(job).bind(label).fetch_all(tx).await?)
    }

    pub(crate) fn from_rows(rows: &[Row]) -> Result<Vec<Self>, StoreError> {
        map_rows(rows, |(name, size, number, is_lost)| {
            Ok(Self { name: array(name, "object.sha256")?, size, number, is_lost })
        })
    }
}

fn too_slow(objects: &Objects, label: &str) -> StoreError {
    let problem = format!("{label} has taken too long; it will be retried");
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
mod tests;
