//! Stores large values in pieces, because SQLite limits values and rows to 1 GB.
//!
//! The first piece is stored in the value's own column. The overflow pieces are in the table `piece`, keyed by job,
//! value name and piece number. A small value, or one written whole by an earlier version of Tributary, has no
//! overflow. Callers must access the column and the overflow in one transaction.

use sqlx::Row;
use sqlx::sqlite::SqliteConnection;

/// Maximum size of a piece, in bytes.
pub const MAX_PIECE_BYTES: usize = 4 << 20;

/// Replaces the overflow pieces of a value, and returns the first piece for the caller to store in the column.
///
/// # Errors
/// From the database.
pub async fn write<'v>(
    to: &mut SqliteConnection,
    (job, name): (&str, &str),
    value: &'v [u8],
    piece_bytes: usize,
) -> Result<&'v [u8], sqlx::Error> {
    let piece_bytes = piece_bytes.max(1);
    let (first, rest) = value.split_at(piece_bytes.min(value.len()));
    let mut last = 0_i64;
    for (number, bytes) in (1_i64..).zip(rest.chunks(piece_bytes)) {
        // SQLite overwrites a value of unchanged length in place, which takes less work than freeing its pages and
        // allocating them again.
        let update = "UPDATE piece SET bytes = ? WHERE job = ? AND what = ? AND number = ?";
        let update = sqlx::query(update).bind(bytes).bind(job).bind(name).bind(number);
        if update.execute(&mut *to).await?.rows_affected() == 0 {
            insert(to, (job, name), number, bytes.to_vec()).await?;
        }
        last = number;
    }
    let surplus = sqlx::query("DELETE FROM piece WHERE job = ? AND what = ? AND number > ?");
    surplus.bind(job).bind(name).bind(last).execute(to).await?;
    Ok(first)
}

/// Inserts one overflow piece. Overflow pieces are numbered from 1.
///
/// # Errors
/// From the database.
pub async fn insert(
    to: &mut SqliteConnection,
    (job, name): (&str, &str),
    number: i64,
    bytes: Vec<u8>,
) -> Result<(), sqlx::Error> {
    let insert = sqlx::query("INSERT INTO piece (job, what, number, bytes) VALUES (?, ?, ?, ?)");
    insert.bind(job).bind(name).bind(number).bind(bytes).execute(to).await?;
    Ok(())
}

/// Deletes the overflow pieces of a value.
///
/// # Errors
/// From the database.
pub async fn delete(
    from: &mut SqliteConnection,
    (job, name): (&str, &str),
) -> Result<(), sqlx::Error> {
    let delete = sqlx::query("DELETE FROM piece WHERE job = ? AND what = ?");
    delete.bind(job).bind(name).execute(from).await?;
    Ok(())
}

/// Reassembles a value from its first piece and its overflow, loading one piece at a time.
///
/// # Errors
/// From the database.
pub async fn read(
    from: &mut SqliteConnection,
    (job, name): (&str, &str),
    first: Vec<u8>,
) -> Result<Vec<u8>, sqlx::Error> {
    let rest = overflow_bytes(from, (job, name)).await?;
    let mut value = first;
    value.reserve_exact(usize::try_from(rest).unwrap_or_default());
    for number in 1_i64.. {
        let row = sqlx::query("SELECT bytes FROM piece WHERE job = ? AND what = ? AND number = ?")
            .bind(job)
            .bind(name)
            .bind(number)
            .fetch_optional(&mut *from)
            .await?;
        let Some(row) = row else { break };
        let bytes: &[u8] = row.try_get(0)?;
        value.extend_from_slice(bytes);
    }
    Ok(value)
}

/// Returns the total size of a value's overflow pieces, in bytes.
///
/// # Errors
/// From the database.
pub async fn overflow_bytes(
    from: &mut SqliteConnection,
    (job, name): (&str, &str),
) -> Result<i64, sqlx::Error> {
    let rest = "SELECT coalesce(sum(length(bytes)), 0) FROM piece WHERE job = ? AND what = ?";
    sqlx::query(rest).bind(job).bind(name).fetch_one(from).await?.try_get(0)
}
