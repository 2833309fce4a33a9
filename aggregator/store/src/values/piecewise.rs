//! Writes a large value (a round sum or model state) piece by piece, without holding all of it in memory.
//!
//! Neither SQLite nor PostgreSQL accepts a value above 1 GB. The first piece is stored in `published_sum.lanes` or
//! `state.bytes`, and the remaining pieces in the `piece` table. A small value, or one that an early version of
//! Tributary wrote whole, has no rows in that table.

use std::io;

use crate::model::StoreError;
use crate::objects::ObjectHash;
use crate::sql::{Query, Transaction, array, query, query_scalar};
use crate::values::object_rows::Object;

/// Bytes that can be read repeatedly, piece by piece.
pub trait PiecewiseValue: Sync {
    /// Returns the size in bytes.
    fn size(&self) -> usize;

    /// Fills `buffer` with the bytes starting at `offset`.
    ///
    /// # Errors
    /// Fails if the bytes cannot be read.
    fn read(&self, offset: usize, buffer: &mut [u8]) -> io::Result<()>;
}

impl PiecewiseValue for Vec<u8> {
    fn size(&self) -> usize {
        self.len()
    }

    fn read(&self, offset: usize, buffer: &mut [u8]) -> io::Result<()> {
        io::Read::read_exact(&mut self.get(offset..).unwrap_or_default(), buffer)
    }
}

/// Replaces the value stored under `value_key`. If the value was uploaded to the object store, records the `objects`
/// that hold it. Otherwise splits the value into pieces of `piece_size` bytes and stores all but the first. Returns the
/// first piece (empty for an uploaded value), which the caller stores. The names of the old value's objects are added to
/// `superseded`.
pub(crate) async fn write(
    tx: &mut Transaction,
    (job, value_key): (&str, &str),
    (value, objects): (&impl PiecewiseValue, Option<Vec<Object>>),
    piece_size: usize,
    superseded: &mut Vec<ObjectHash>,
) -> Result<Vec<u8>, StoreError> {
    let delete = query("DELETE FROM piece WHERE job = $1 AND what = $2");
    delete.bind(job).bind(value_key).execute(&mut *tx).await?;
    let delete = query_scalar("DELETE FROM object WHERE job = $1 AND what = $2 RETURNING sha256");
    for name in delete.bind(job).bind(value_key).fetch_all(&mut *tx).await? {
        superseded.push(array(name, "object.sha256")?);
    }
    if let Some(objects) = objects {
        for (number, object) in (0_i64..).zip(objects) {
            object.insert((job, value_key), number).execute(&mut *tx).await?;
        }
        return Ok(Vec::new());
    }
    for (number, offset) in (1_i64..).zip((piece_size..value.size()).step_by(piece_size)) {
        insert((job, value_key), number, read(value, offset, piece_size)?)
            .execute(&mut *tx)
            .await?;
    }
    read(value, 0, piece_size)
}

/// Builds the statement that stores the 0-based piece `number` of a value whose row in `state` or `published_sum`
/// already exists.
pub(crate) fn put((job, value_key): (&str, &str), number: i64, bytes: Vec<u8>) -> Query {
    match (number, value_key) {
        (0, "state") => query("UPDATE state SET bytes = $1 WHERE job = $2").bind(bytes).bind(job),
        (0, _) => {
            // The key of a sum is `sum ROUND`, so the round number starts at its fifth character.
            let update = "UPDATE published_sum SET lanes = $1 WHERE job = $2 AND round = CAST(substr($3, 5) AS BIGINT)";
            query(update).bind(bytes).bind(job).bind(value_key)
        }
        _ => insert((job, value_key), number, bytes),
    }
}

/// Builds the statement that inserts a row into the `piece` table, where pieces are numbered from 1.
fn insert((job, value_key): (&str, &str), number: i64, bytes: Vec<u8>) -> Query {
    let insert = query("INSERT INTO piece (job, what, number, bytes) VALUES ($1, $2, $3, $4)");
    insert.bind(job).bind(value_key).bind(number).bind(bytes)
}

/// Reads up to `max_bytes` bytes starting at `offset`.
pub(crate) fn read(
    value: &impl PiecewiseValue,
    offset: usize,
    max_bytes: usize,
) -> Result<Vec<u8>, StoreError> {
    let mut bytes = vec![0; max_bytes.min(value.size() - offset)];
    value.read(offset, &mut bytes).map(|()| bytes).map_err(StoreError::Unreadable)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::MAX_PIECE_BYTES;
    use crate::{CertifiedState, Commit, FailureCause};

    /// A value whose third piece cannot be read.
    struct Damaged;

    impl PiecewiseValue for Damaged {
        fn size(&self) -> usize {
            3 * MAX_PIECE_BYTES
        }

        fn read(&self, offset: usize, buffer: &mut [u8]) -> io::Result<()> {
            if offset + buffer.len() <= 2 * MAX_PIECE_BYTES {
                Ok(())
            } else {
                Err(io::Error::other("a bad sector"))
            }
        }
    }

    #[tokio::test]
    async fn unreadable_value_fails_permanently_and_keeps_the_old_state() {
        crate::testing::on_sqlite_and_postgres(async |store| {
            store.submit("j", "n", "spec", "local", 5, None).await.unwrap();
            let old_state = CertifiedState {
                round: 0,
                bytes: vec![7; MAX_PIECE_BYTES + 1],
                certificate: vec![1],
            };
            let certified = Some(old_state.clone());
            store.commit("j", &Commit { certified, ..Commit::default() }).await.unwrap();
            let certified = Some(CertifiedState { round: 1, bytes: Damaged, certificate: vec![2] });
            let step = Commit { certified, ..Commit::default() };
            let error = store.commit_piecewise("j", &step).await.unwrap_err();
            assert_eq!(error.failure_cause(), FailureCause::Damaged);
            assert!(error.to_string().contains("a bad sector"), "{error}");
            assert!(store.state("j").await.unwrap() == Some(old_state));
        })
        .await;
    }
}
