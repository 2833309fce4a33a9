//! Ties an object store to its state, so that a wrong `objects` setting cannot split the state.
//!
//! The state's folder holds a marker file with a random name, which the database records together with the location. A
//! location without the marker is refused. A new location with the marker may be an outdated copy, so it must also hold
//! every object that the state names. A state from before markers adopts the first location that holds one of its objects.

use std::path::Path;
use std::time::Duration;

use super::lost::NOT_LOST;
use crate::Store;
use crate::failure_cause::FailureCause;
use crate::model::StoreError;
use crate::sql::{Query, query, query_as, query_scalar};
use crate::values::objects::{Objects, new_folder_name};

/// How long a start waits for an object store that does not answer, if the state has used that location before.
const START_TIMEOUT: Duration = Duration::from_secs(5);

/// The remedy appended to every refusal.
const REMEDY: &str = "Correct `objects` under [store], or mount its folder. `aggregator store copy` moves a state to other settings. If \
 the objects are permanently lost, `aggregator store adopt` continues without them";

/// How the configured object store relates to the state.
enum BindingStatus {
    /// It holds this marker and is the state's.
    Own(String),
    /// The state has no marker yet, and may adopt it.
    Adoptable,
    /// It is not the state's, for this reason.
    Foreign(String),
}

impl Store {
    /// Checks that the configured object store, or the lack of one, fits the state. Changes nothing.
    ///
    /// A store that cannot be reached passes unless its location is new, and the reason is returned as a warning. Nothing
    /// is written to it before the check has succeeded.
    ///
    /// # Errors
    /// If it does not fit, or from the database.
    pub async fn check_objects(&self) -> Result<Option<String>, StoreError> {
        let recorded = self.binding().await?.map(|(_, location)| location);
        let Some(objects) = &self.objects else {
            let location = match recorded {
                Some(location) => location,
                None if self.intact_objects().await?.is_empty() => return Ok(None),
                None => "an object store".to_owned(),
            };
            return Err(self.unsuitable(format!(
                "its models and sums are kept in {location}, but `objects` is not set. {REMEDY}"
            )));
        };
        let finding = match recorded {
            Some(location) if location != objects.location() => self.examine(objects).await?,
            _ => match tokio::time::timeout(START_TIMEOUT, self.examine(objects)).await {
                Ok(Err(error @ StoreError::Objects { .. })) => return Ok(Some(error.to_string())),
                Err(_) => {
                    return Ok(Some(format!("{} does not answer", objects.display_location())));
                }
                Ok(finding) => finding?,
            },
        };
        match finding {
            BindingStatus::Foreign(reason) => Err(foreign(objects, &reason)),
            BindingStatus::Own(_) | BindingStatus::Adoptable => Ok(None),
        }
    }

    /// Verifies the object store and, if the state has none yet, makes it the state's. Every write does this first.
    ///
    /// # Errors
    /// If it is not the state's or cannot be reached, or from the database.
    pub async fn bind_objects(&self) -> Result<(), StoreError> {
        let Some(objects) = self.objects.as_ref().filter(|objects| objects.marker().is_none())
        else {
            return Ok(());
        };
        loop {
            let (marker, statement) = match self.examine(objects).await? {
                BindingStatus::Foreign(reason) => return Err(foreign(objects, &reason)),
                BindingStatus::Own(marker) => {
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
            // If no row was inserted, another process bound the store first. The next iteration checks its marker.
            if statement.execute(&self.pool).await?.rows_affected() > 0 {
                objects.set_marker(marker);
                return Ok(());
            }
        }
    }

    /// Makes the configured object store the state's whatever it holds, and records the objects that it lacks as lost.
    /// The earlier location is refused from then on. Without a configured store, the state stops requiring one.
    ///
    /// # Errors
    /// If another process uses the state, no store is configured although objects are named, or the store cannot be
    /// reached.
    pub async fn adopt_objects(&self) -> Result<(), StoreError> {
        self.ensure_exclusive().await?;
        let unbind = query("DELETE FROM object_store");
        let Some(objects) = &self.objects else {
            if !self.intact_objects().await?.is_empty() {
                let problem = "it has models and sums in an object store: set `objects` under [store] to the place that \
                     is to hold them, even an empty one. Nothing was changed";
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

    /// Fails unless the object store is the state's. An object is only called lost after this check, because a folder that
    /// is not mounted lacks every object.
    pub(crate) async fn confirm_objects(&self, objects: &Objects) -> Result<(), StoreError> {
        if objects.marker().is_some() {
            return objects.require_marker().await;
        }
        match self.examine(objects).await? {
            BindingStatus::Foreign(reason) => Err(foreign(objects, &reason)),
            BindingStatus::Own(_) | BindingStatus::Adoptable => Ok(()),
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

    async fn examine(&self, objects: &Objects) -> Result<BindingStatus, StoreError> {
        let Some((marker, location)) = self.binding().await? else {
            let (referenced, missing) = self.count_missing(objects).await?;
            return Ok(if referenced > 0 && missing == referenced {
                BindingStatus::Foreign(format!("it holds none of the state's {referenced} objects"))
            } else {
                BindingStatus::Adoptable
            });
        };
        if !objects.has_marker(&marker).await? {
            let reason = format!("its marker file is missing; it was last seen in {location}");
            return Ok(BindingStatus::Foreign(reason));
        }
        if location != objects.location()
            && let (referenced, missing @ 1..) = self.count_missing(objects).await?
        {
            return Ok(BindingStatus::Foreign(format!(
                "it is an incomplete copy of {location}, without {missing} of {referenced} objects"
            )));
        }
        Ok(BindingStatus::Own(marker))
    }

    /// The marker and the last location, if the state has an object store.
    async fn binding(&self) -> Result<Option<(String, String)>, StoreError> {
        if !self.has_table("object_store").await? {
            return Ok(None);
        }
        query_as("SELECT marker, location FROM object_store").fetch_optional(&self.pool).await
    }

    /// The names of the objects that the state needs and that are not known to be lost.
    async fn intact_objects(&self) -> Result<Vec<Vec<u8>>, StoreError> {
        if !self.has_table("object").await? {
            return Ok(Vec::new());
        }
        let filter = if self.has_table("lost_object").await? { NOT_LOST } else { "1 = 1" };
        let select = format!("SELECT DISTINCT sha256 FROM object WHERE {filter}");
        query_scalar(select).fetch_all(&self.pool).await
    }

    /// How many intact objects the state names, and how many of those the store lacks.
    async fn count_missing(&self, objects: &Objects) -> Result<(usize, usize), StoreError> {
        let referenced = self.intact_objects().await?;
        if referenced.is_empty() {
            return Ok((0, 0));
        }
        let listed = objects.list().await?;
        let is_missing =
            |name: &&Vec<u8>| listed.binary_search_by(|one| one[..].cmp(name)).is_err();
        Ok((referenced.len(), referenced.iter().filter(is_missing).count()))
    }

    /// Checks the object store of the state in a file without migrating or changing it.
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

/// Writes a new marker. Returns it with the statement that records it unless the state has one.
pub(crate) async fn new_binding(objects: &Objects) -> Result<(String, Query), StoreError> {
    let marker = new_folder_name()?;
    objects.put_marker(&marker).await?;
    let insert = query(
        "INSERT INTO object_store (one, marker, location) VALUES (1, $1, $2) ON CONFLICT DO NOTHING",
    );
    let insert = insert.bind(&marker).bind(objects.location());
    Ok((marker, insert))
}

fn foreign(objects: &Objects, reason: &str) -> StoreError {
    let problem = format!("it does not belong to this state: {reason}. {REMEDY}");
    StoreError::Objects { place: objects.display_location(), cause: FailureCause::Refused, problem }
}
