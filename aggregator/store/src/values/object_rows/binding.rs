//! Binds an object store to the aggregator's state (its database), so that a wrong `objects` setting cannot scatter the
//! objects over two locations.
//!
//! The state's folder in the object store holds a marker file with a random name, which the database records together
//! with the location. A location without the marker is refused. A new location with the marker may be an outdated copy,
//! so it must also hold every object that the state references. A state that predates marker files adopts the first
//! location that holds one of its objects.

use std::path::Path;
use std::time::Duration;

use super::lost::NOT_LOST;
use crate::Store;
use crate::failure_cause::FailureCause;
use crate::model::StoreError;
use crate::objects::{Objects, local, random_name};
use crate::sql::{Query, query, query_as, query_scalar};

/// Maximum wait at startup for an unresponsive object store, unless the database records a location other than the
/// configured one.
const START_TIMEOUT: Duration = Duration::from_secs(5);

/// The remedy appended to every refusal.
const REMEDY: &str = "Correct `objects` under [store], or mount its folder. `tributary aggregator store copy` copies the state \
    to another store. If the objects are permanently lost, `tributary aggregator store adopt` continues without them";

/// How the configured object store relates to the state.
enum BindingStatus {
    /// The object store holds this marker and belongs to the state.
    Bound(String),
    /// The state has no marker yet, and may adopt the object store.
    Adoptable,
    /// The object store does not belong to the state, for this reason.
    Foreign(String),
}

impl Store {
    /// Checks that the configured object store, or the absence of one, matches the state. Changes nothing.
    ///
    /// An unreachable object store is an error only if the database records a different location. Otherwise the failure
    /// is returned as `Ok(Some(warning))`. Nothing is written to the object store before the check has succeeded.
    ///
    /// # Errors
    /// Fails if the object store does not match the state, or on a database error.
    pub async fn check_objects(&self) -> Result<Option<String>, StoreError> {
        let recorded = self.binding().await?.map(|(_, location)| location);
        let Some(objects) = &self.objects else {
            let location = match recorded {
                Some(location) => location,
                None if self.intact_objects().await?.is_empty() => return Ok(None),
                None => "an object store".to_owned(),
            };
            return Err(self.unsuitable(format!(
                "the database's models and sums are kept in {location}, but `objects` is not set. {REMEDY}"
            )));
        };
        let status = match recorded {
            Some(location) if location != objects.location() => {
                self.binding_status(objects).await?
            }
            _ => match tokio::time::timeout(START_TIMEOUT, self.binding_status(objects)).await {
                Ok(Err(error @ StoreError::Objects { .. })) => return Ok(Some(error.to_string())),
                Err(_) => {
                    return Ok(Some(format!("{} does not answer", objects.display_location())));
                }
                Ok(status) => status?,
            },
        };
        match status {
            BindingStatus::Foreign(reason) => Err(foreign_store_error(objects, &reason)),
            BindingStatus::Bound(_) | BindingStatus::Adoptable => Ok(None),
        }
    }

    /// Verifies the object store and binds it to the state, unless this `Store` has already done so. Every write of a
    /// model or sum to the object store calls this first.
    ///
    /// # Errors
    /// Fails if the object store does not belong to the state or is unreachable, or on a database error.
    pub async fn bind_objects(&self) -> Result<(), StoreError> {
        let Some(objects) = self.objects.as_ref().filter(|objects| objects.marker().is_none())
        else {
            return Ok(());
        };
        loop {
            let (marker, statement) = match self.binding_status(objects).await? {
                BindingStatus::Foreign(reason) => {
                    return Err(foreign_store_error(objects, &reason));
                }
                BindingStatus::Bound(marker) => {
                    let location = objects.location();
                    if self.binding().await?.is_some_and(|(_, known)| known != location) {
                        let update = query("UPDATE object_store SET location = $1").bind(location);
                        update.execute(&self.pool).await?;
                    }
                    objects.set_marker(marker);
                    return Ok(());
                }
                BindingStatus::Adoptable => new_binding(objects).await?,
            };
            // If no row was inserted, another process bound an object store first. The next iteration checks the marker
            // that the other process recorded.
            if statement.execute(&self.pool).await?.rows_affected() > 0 {
                objects.set_marker(marker);
                return Ok(());
            }
        }
    }

    /// Binds the configured object store to the state regardless of its contents, and records the objects that it lacks
    /// as lost. The previous location is refused from then on. If no object store is configured, the state stops
    /// requiring one.
    ///
    /// # Errors
    /// Fails if another process uses the state, if objects are referenced but no object store is configured, or if the
    /// object store is unreachable.
    pub async fn adopt_objects(&self) -> Result<(), StoreError> {
        self.ensure_exclusive().await?;
        let unbind = query("DELETE FROM object_store");
        let Some(objects) = &self.objects else {
            if !self.intact_objects().await?.is_empty() {
                let problem = "the database references models and sums in an object store: set `objects` under \
                    [store] to the new location, which may be empty. Nothing was changed";
                return Err(self.unsuitable(problem.to_owned()));
            }
            return unbind.execute(&self.pool).await.map(drop);
        };
        let (marker, bind) = new_binding(objects).await?;
        objects.set_marker(marker);
        self.record_missing(objects).await?;
        let mut tx = self.pool.begin().await?;
        unbind.execute(&mut tx).await?;
        bind.execute(&mut tx).await?;
        tx.commit().await
    }

    /// Fails unless the object store belongs to the state. An object is recorded as lost only after this check, because
    /// an unmounted folder lacks every object.
    pub(crate) async fn confirm_objects(&self, objects: &Objects) -> Result<(), StoreError> {
        if objects.marker().is_some() {
            return objects.require_marker().await;
        }
        match self.binding_status(objects).await? {
            BindingStatus::Foreign(reason) => Err(foreign_store_error(objects, &reason)),
            BindingStatus::Bound(_) | BindingStatus::Adoptable => Ok(()),
        }
    }

    /// As [`Store::check_objects`] for a database that was not migrated, and so may lack tables.
    pub(crate) async fn inspect_objects(
        self,
        objects: Option<Objects>,
    ) -> Result<Option<String>, StoreError> {
        let mut folder = None;
        if self.has_table("object_folder").await? {
            let select = query_scalar::<String>("SELECT name FROM object_folder");
            folder = select.fetch_optional(&self.pool).await?;
        }
        let objects = objects.map(|objects| objects.with_prefix(folder.unwrap_or_default()));
        Self { objects, ..self }.check_objects().await
    }

    async fn binding_status(&self, objects: &Objects) -> Result<BindingStatus, StoreError> {
        let Some((marker, location)) = self.binding().await? else {
            let (referenced, missing) = self.count_missing(objects).await?;
            return Ok(if referenced > 0 && missing == referenced {
                BindingStatus::Foreign(format!("it holds none of the state's {referenced} objects"))
            } else {
                BindingStatus::Adoptable
            });
        };
        if !objects.has_marker(&marker).await? {
            let reason = format!(
                "its marker file is missing; the state's objects were last kept in {location}"
            );
            return Ok(BindingStatus::Foreign(reason));
        }
        if location != objects.location()
            && let (referenced, missing @ 1..) = self.count_missing(objects).await?
        {
            return Ok(BindingStatus::Foreign(format!(
                "it is an incomplete copy of {location}, without {missing} of {referenced} objects"
            )));
        }
        Ok(BindingStatus::Bound(marker))
    }

    /// Returns the recorded marker and last location, if the state has an object store.
    async fn binding(&self) -> Result<Option<(String, String)>, StoreError> {
        if !self.has_table("object_store").await? {
            return Ok(None);
        }
        query_as("SELECT marker, location FROM object_store").fetch_optional(&self.pool).await
    }

    /// The names (SHA-256 hashes) of the objects that the database references in an object store and that are not
    /// known to be lost.
    async fn intact_objects(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        if !self.has_table("object").await? {
            return Ok(Vec::new());
        }
        let filter = if self.has_table("lost_object").await? { NOT_LOST } else { "1 = 1" };
        let select = format!("SELECT DISTINCT sha256 FROM object WHERE {filter}");
        let mut names: Vec<Vec<u8>> = query_scalar(select).fetch_all(&self.pool).await?;
        names.retain(|name| !name.as_slice().try_into().is_ok_and(local::is_local));
        Ok(names)
    }

    /// Returns the number of referenced objects not known to be lost, and how many of them the object store lacks.
    async fn count_missing(&self, objects: &Objects) -> Result<(usize, usize), StoreError> {
        let referenced = self.intact_objects().await?;
        if referenced.is_empty() {
            return Ok((0, 0));
        }
        let listed = objects.list().await?;
        let is_missing = |name: &&Vec<u8>| {
            listed.binary_search_by(|listed_name| listed_name[..].cmp(name)).is_err()
        };
        Ok((referenced.len(), referenced.iter().filter(is_missing).count()))
    }

    /// Checks the object store of the state in an SQLite file, without migrating or changing the file.
    ///
    /// # Errors
    /// If the file cannot be opened, and as [`Store::check_objects`].
    pub async fn check_file_objects(
        path: &Path,
        objects: Option<Objects>,
    ) -> Result<Option<String>, StoreError> {
        let store = Self::open_unchecked(path).await?;
        let checked = store.clone().inspect_objects(objects).await;
        store.close().await;
        checked
    }
}

/// Writes a new marker file. Returns the marker and an SQL statement that records it. The statement does nothing if the
/// state already has a marker.
pub(crate) async fn new_binding(objects: &Objects) -> Result<(String, Query), StoreError> {
    let marker = random_name()?;
    objects.put_marker(&marker).await?;
    let insert = query(
        "INSERT INTO object_store (one, marker, location) VALUES (1, $1, $2) ON CONFLICT DO NOTHING",
    );
    let insert = insert.bind(&marker).bind(objects.location());
    Ok((marker, insert))
}

fn foreign_store_error(objects: &Objects, reason: &str) -> StoreError {
    let problem = format!("the store does not belong to this state database: {reason}. {REMEDY}");
    StoreError::Objects { place: objects.display_location(), cause: FailureCause::Refused, problem }
}
