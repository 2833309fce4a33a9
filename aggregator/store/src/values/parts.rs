//! Reads large values (round sums and model states), whole or in parts for streaming. Each part is either a piece
//! (bytes in the database) or an object in the object store.

use crate::Store;
use crate::model::{CertifiedState, StoreError};
use crate::sql::{FromValue, Query, Transaction, query_as, query_scalar};
use crate::values::object_rows::Object;

/// A value that is as large as a job's model, or larger.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LargeValue {
    /// The published sum of a round.
    Sum(u32),
    /// The latest model state that a quorum of agencies has signed.
    State,
    /// The tensor file of a custom network, whose pieces are in a table of their own.
    Tensors,
}

impl LargeValue {
    /// Returns the value's key in the `piece` and `object` tables.
    pub(crate) fn name(self) -> String {
        match self {
            Self::Sum(round) => format!("sum {round}"),
            Self::State => "state".to_owned(),
            Self::Tensors => "tensors".to_owned(),
        }
    }

    /// Builds the query for the first piece, or for an SQL `function` of it, such as `length`. An empty `function`
    /// selects the piece itself.
    fn first_piece<T: FromValue>(self, job: &str, function: &'static str) -> Query<T> {
        match self {
            Self::Sum(round) => {
                let from = "FROM published_sum WHERE job = $1 AND round = $2";
                query_scalar(format!("SELECT {function}(lanes) {from}")).bind(job).bind(round)
            }
            Self::Tensors => {
                let from = "FROM tensor_piece WHERE job = $1 AND number = 0";
                query_scalar(format!("SELECT {function}(bytes) {from}")).bind(job)
            }
            Self::State => {
                query_scalar(format!("SELECT {function}(bytes) FROM state WHERE job = $1"))
                    .bind(job)
            }
        }
    }

    /// Builds the query for the 0-based piece `number`.
    pub(crate) fn piece(self, job: &str, number: u32) -> Query<Vec<u8>> {
        if number == 0 {
            return self.first_piece(job, "");
        }
        if self == Self::Tensors {
            let select = "SELECT bytes FROM tensor_piece WHERE job = $1 AND number = $2";
            return query_scalar(select).bind(job).bind(number);
        }
        let select = "SELECT bytes FROM piece WHERE job = $1 AND what = $2 AND number = $3";
        query_scalar(select).bind(job).bind(self.name()).bind(number)
    }
}

impl Store {
    /// Returns a value's size in bytes, or `None` if it does not exist.
    pub async fn size(&self, job: &str, value: LargeValue) -> Result<Option<u64>, StoreError> {
        size(&mut self.pool.begin_reading().await?, job, value).await
    }

    /// Returns the 0-based part `number` of a value, or `None` after the last. A part has at most a few megabytes, or
    /// up to 1 GB if an early version of the aggregator stored the whole value as a single piece.
    pub async fn part(
        &self,
        job: &str,
        value: LargeValue,
        number: u32,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        let _pin = self.pin_local_objects()?;
        let mut tx = self.pool.begin_reading().await?;
        let Some(object) = Object::find(&mut tx, (job, &value.name()), number).await? else {
            return value.piece(job, number).fetch_optional(&mut tx).await;
        };
        drop(tx);
        self.read_object(&object).await.map(Some)
    }

    /// The certificate of a job's newest certified state, without the state.
    pub async fn state_certificate(&self, job: &str) -> Result<Option<Vec<u8>>, StoreError> {
        let select = "SELECT certificate FROM state WHERE job = $1";
        query_scalar(select).bind(job).fetch_optional(&self.pool).await
    }

    /// The rounds that have a published sum, in order.
    pub async fn summed_rounds(&self, job: &str) -> Result<Vec<u32>, StoreError> {
        let select = "SELECT round FROM published_sum WHERE job = $1 ORDER BY round";
        query_scalar(select).bind(job).fetch_all(&self.pool).await
    }

    /// The published sum of a round; `None` if there is none.
    pub async fn sum(&self, job: &str, round: u32) -> Result<Option<Vec<u8>>, StoreError> {
        let _pin = self.pin_local_objects()?;
        self.read_whole(self.pool.begin_reading().await?, job, LargeValue::Sum(round)).await
    }

    /// Returns all of a job's published sums with their round numbers, loading them into memory. For large models, read
    /// one [`Store::sum`] or [`Store::part`] at a time instead.
    pub async fn sums(&self, job: &str) -> Result<Vec<(u32, Vec<u8>)>, StoreError> {
        let mut sums = Vec::new();
        for round in self.summed_rounds(job).await? {
            sums.extend(self.sum(job, round).await?.map(|sum| (round, sum)));
        }
        Ok(sums)
    }

    /// A job's tensor file; `None` if it has none.
    pub async fn tensors(&self, job: &str) -> Result<Option<Vec<u8>>, StoreError> {
        self.read_whole(self.pool.begin_reading().await?, job, LargeValue::Tensors).await
    }

    /// The newest certified state.
    pub async fn state(&self, job: &str) -> Result<Option<CertifiedState>, StoreError> {
        let _pin = self.pin_local_objects()?;
        // Read from one snapshot, because a concurrent `Store::commit` may replace the `state` row and the state's
        // remaining pieces.
        let mut tx = self.pool.begin_reading().await?;
        let select =
            query_as::<(u32, Vec<u8>)>("SELECT round, certificate FROM state WHERE job = $1");
        let Some((round, certificate)) = select.bind(job).fetch_optional(&mut tx).await? else {
            return Ok(None);
        };
        let bytes = self.read_whole(tx, job, LargeValue::State).await?;
        Ok(bytes.map(|bytes| CertifiedState { round, bytes, certificate }))
    }

    /// Reads a whole value, holding at most one part in memory besides the result.
    async fn read_whole(
        &self,
        mut tx: Transaction,
        job: &str,
        value: LargeValue,
    ) -> Result<Option<Vec<u8>>, StoreError> {
        let Some(size) = size(&mut tx, job, value).await? else { return Ok(None) };
        let size = usize::try_from(size).unwrap_or_default();
        let mut objects = Object::all(&mut tx, (job, &value.name())).await?.into_iter().peekable();
        // Pieces and objects can be mixed: restoring or copying a value turns its objects into pieces, but an object
        // that is recorded as lost (missing or corrupt) keeps its row in the `object` table.
        let (mut bytes, mut object_ranges) = (Vec::new(), Vec::new());
        for number in 0.. {
            if let Some(object) = objects.next_if(|object| object.number == number) {
                let start = bytes.len();
                bytes.reserve_exact(size.saturating_sub(start));
                bytes.resize(start + usize::try_from(object.size).unwrap_or_default(), 0);
                object_ranges.push((start..bytes.len(), object));
                continue;
            }
            let Some(piece) = value.piece(job, number).fetch_optional(&mut tx).await? else {
                break;
            };
            if number == 0 {
                bytes = piece;
                bytes.reserve_exact(size.saturating_sub(bytes.len()));
            } else {
                bytes.extend(piece);
            }
        }
        // The transaction can end before the objects are read, because a replaced object is kept for a day, or is
        // pinned by the caller.
        drop(tx);
        for (range, object) in object_ranges {
            let object_bytes = self.read_object(&object).await?;
            let destination =
                bytes.get_mut(range).filter(|destination| destination.len() == object_bytes.len());
            destination.ok_or(StoreError::Corrupt("object.size"))?.copy_from_slice(&object_bytes);
        }
        Ok(Some(bytes))
    }
}

async fn size(
    tx: &mut Transaction,
    job: &str,
    value: LargeValue,
) -> Result<Option<u64>, StoreError> {
    let Some(first) = value.first_piece::<u64>(job, "length").fetch_optional(&mut *tx).await?
    else {
        return Ok(None);
    };
    if value == LargeValue::Tensors {
        let select = "SELECT sum(length(bytes)) FROM tensor_piece WHERE job = $1";
        return query_scalar::<u64>(select).bind(job).fetch_one(tx).await.map(Some);
    }
    let rest = "SELECT (SELECT coalesce(sum(length(bytes)), 0) FROM piece WHERE job = $1 AND what = $2)
         + (SELECT CAST(coalesce(sum(size), 0) AS BIGINT) FROM object WHERE job = $1 AND what = $2)";
    let rest: u64 = query_scalar(rest).bind(job).bind(value.name()).fetch_one(tx).await?;
    Ok(Some(first.saturating_add(rest)))
}
