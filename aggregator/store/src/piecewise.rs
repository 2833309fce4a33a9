//! Writing a large value that is not in memory as a whole.

use std::io;

use sqlx::sqlite::SqliteConnection;
use tributary_daemon::database::pieces;

/// Longest piece, bytes. On its way into the file it is in memory three times.
pub(crate) const PIECE: usize = 512 << 10;

/// Bytes that can be read piece by piece, and again.
pub trait PiecewiseValue: Sync {
    /// How many there are.
    fn size(&self) -> usize;

    /// Fills `into` with those from `first` on.
    ///
    /// # Errors
    /// If they cannot be read.
    fn read(&self, first: usize, into: &mut [u8]) -> io::Result<()>;
}

impl PiecewiseValue for Vec<u8> {
    fn size(&self) -> usize {
        self.len()
    }

    fn read(&self, first: usize, into: &mut [u8]) -> io::Result<()> {
        io::Read::read_exact(&mut self.get(first..).unwrap_or_default(), into)
    }
}

/// As [`pieces::write`].
pub(crate) async fn write(
    to: &mut SqliteConnection,
    name: (&str, &str),
    value: &impl PiecewiseValue,
    piece: usize,
) -> Result<Vec<u8>, sqlx::Error> {
    let size = value.size();
    let read = |first: usize| {
        let mut bytes = vec![0; piece.min(size - first)];
        value.read(first, &mut bytes).map(|()| bytes)
    };
    pieces::forget(to, name).await?;
    for (number, first) in (1_i64..).zip((piece..size).step_by(piece)) {
        pieces::insert(to, name, number, read(first)?).await?;
    }
    Ok(read(0)?)
}
