//! Writes rows to many files without keeping any open.
//!
//! Rows are buffered in memory, and appended to their files when the buffer is full.

use std::fs::OpenOptions;
use std::io::Write;
use std::path::{Path, PathBuf};

use tributary_data::source::Row;

use super::UsedColumns;
use crate::error::{SimulationError, make_folder, write_file};
use crate::tables::text_table::{DroppedRows, TextTable, add_line, cell};
use crate::tables::user_tables::LocalRecords;

/// All tables are flushed when their buffers together hold this many bytes.
const MAX_BUFFERED_BYTES: usize = 64 << 20;

/// Tables with the same columns.
pub(super) struct TableWriter {
    paths: Vec<PathBuf>,
    /// The buffered rows of each table.
    rows: Vec<Vec<u8>>,
    buffered_bytes: usize,
}

impl TableWriter {
    /// Writes the header to each file, replacing any earlier contents.
    pub(super) fn new(paths: Vec<PathBuf>, names: &[String]) -> Result<Self, SimulationError> {
        let mut header = Vec::new();
        add_line(names, &mut header);
        for path in &paths {
            make_folder(path.parent().unwrap_or(Path::new(".")))?;
            write_file(path, &header)?;
        }
        let rows = vec![Vec::new(); paths.len()];
        Ok(Self { paths, rows, buffered_bytes: 0 })
    }

    /// Adds a row to a table.
    pub(super) fn add(&mut self, table: usize, row: &Row) -> Result<(), SimulationError> {
        let Some(rows) = self.rows.get_mut(table) else { return Ok(()) };
        let before = rows.len();
        add_line(
            (0..row.len()).map(|at| row.packed_text(at).unwrap_or_else(|| cell(row, at))),
            rows,
        );
        self.buffered_bytes += rows.len() - before;
        if self.buffered_bytes < MAX_BUFFERED_BYTES { Ok(()) } else { self.flush() }
    }

    /// Appends the buffered rows to their files.
    pub(super) fn flush(&mut self) -> Result<(), SimulationError> {
        self.buffered_bytes = 0;
        let waiting = self.paths.iter().zip(&mut self.rows).filter(|(_, rows)| !rows.is_empty());
        for (path, rows) in waiting {
            let file = OpenOptions::new().append(true).open(path);
            let written = file.and_then(|mut file| file.write_all(&std::mem::take(rows)));
            written.map_err(SimulationError::io(path))?;
        }
        Ok(())
    }
}

/// Writes the `used` columns of a table as comma-separated CSV with one header row. Returns the numbers of rows that it drops.
pub(crate) fn write_plain(
    from: &LocalRecords,
    used: &UsedColumns,
    to: &Path,
) -> Result<DroppedRows, SimulationError> {
    let mut reader = TextTable::open_for_copy(from, used)?;
    let mut writer = TableWriter::new(vec![to.to_owned()], reader.names())?;
    while let Some(row) = reader.next()? {
        writer.add(0, row)?;
    }
    writer.flush()?;
    Ok(reader.dropped_rows())
}
