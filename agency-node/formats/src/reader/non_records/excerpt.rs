//! A bounded look at a large table, which decides whether all its rows need to be examined.
//!
//! Labels stand at the top of a table, notes at the bottom, and totals at one of the two ends, where they exceed the
//! rows around them. A table whose first and last rows show none of these is not parsed further, unless its text
//! contains the header or the caption of a total in between.

use std::fs::File;
use std::io::{self, Cursor, Read, Seek as _, SeekFrom};
use std::path::Path;

use memchr::{memchr, memmem, memrchr};

use super::scan::{Rows, scan};
use super::skipping::AllColumns;
use crate::error::DataError;
use crate::reader::format::container::io_error;
use crate::reader::text_file;
use crate::{
    Container, Format, ParquetTable, ReadOptions, Row, Table, Unpacked, open_unpacked,
    parquet_parts,
};

/// The size of a text or of Parquet files up to which every row is examined.
const SMALL_BYTES: u64 = 1 << 18;

/// The number of bytes that are examined at each end of a text.
const END_BYTES: usize = 1 << 16;

/// The number of bytes of an uncompressed file that are searched for a repeated header.
const MAX_SEARCHED_BYTES: u64 = 256 << 20;

/// Parts of the usual captions of aggregate rows, which sorting puts anywhere in a table.
const CAPTION_PARTS: [&str; 3] = ["otal", "OTAL", "United States"];

/// The numbers of rows at each end of a Parquet file, and of columns at each side, that are examined.
const END_ROWS: usize = 500;
const SIDE_COLUMNS: usize = 4;

/// Returns whether the table is large and nothing at its ends is suspicious.
pub(super) fn is_clear(path: &Path, options: &ReadOptions) -> Result<bool, DataError> {
    if path.is_dir() && options.part.pattern.is_some() {
        return Ok(false);
    }
    if options.format != Format::Parquet {
        return text_ends(path, options)?.map_or(Ok(false), has_only_records);
    }
    let mut files = if path.is_dir() { parquet_parts(path) } else { vec![path.to_owned()] };
    let bytes = files.iter().filter_map(|file| file.metadata().ok()).map(|file| file.len());
    if bytes.sum::<u64>() <= SMALL_BYTES {
        return Ok(false);
    }
    if files.len() > 2 {
        files.drain(1..files.len() - 1);
    }
    for file in &files {
        if !has_only_records(parquet_ends(file)?)? {
            return Ok(false);
        }
    }
    Ok(true)
}

fn has_only_records(table: Box<dyn Table>) -> Result<bool, DataError> {
    let scan = scan(&mut Rows::new(table)?)?;
    Ok(scan.suspects.is_empty() && scan.aggregates.is_empty() && !scan.has_outsized_rows)
}

/// Returns a table of the first and last lines of a large text. Returns `None` if the whole file must be examined.
fn text_ends(path: &Path, options: &ReadOptions) -> Result<Option<Box<dyn Table>>, DataError> {
    let container = Container::detect(path)?;
    if container == Container::Workbook {
        return Ok(None);
    }
    let Unpacked { start, mut bytes, member } = open_unpacked(path, &options.part)?;
    let mut text = Vec::new();
    (&mut bytes).take(SMALL_BYTES).read_to_end(&mut text).map_err(io_error(path))?;
    let head = text.get(..END_BYTES).and_then(|head| head.get(..=memrchr(b'\n', head)?));
    // UTF-16, which has zero bytes, cannot be cut at the byte of a line feed.
    let is_large = text.len() as u64 == SMALL_BYTES && !start.contains(&0);
    let Some(head) = head.filter(|_| is_large).map(<[u8]>::to_vec) else { return Ok(None) };
    let open = |text: Vec<u8>| {
        let (start, bytes) = (start.clone(), Box::new(Cursor::new(text)));
        text_file::open_text(
            path,
            container,
            Unpacked { start, bytes, member: member.clone() },
            options,
        )
    };
    let lines_above = open(head.clone())?.notes().dialect.and_then(|dialect| dialect.lines_above);
    let header = lines_above.and_then(|above| {
        head.split(|byte| *byte == b'\n')
            .skip(above)
            .map(<[u8]>::trim_ascii)
            .find(|line| !line.is_empty())
    });
    let header = header.map(|line| line.strip_prefix("\u{feff}".as_bytes()).unwrap_or(line));
    // A caption that the first rows have too is judged there.
    let captions = CAPTION_PARTS.iter().map(memmem::Finder::new);
    let captions: Vec<_> = captions.filter(|caption| caption.find(&head).is_none()).collect();
    text.drain(..head.len());
    let limit = if container == Container::Plain { MAX_SEARCHED_BYTES } else { u64::MAX };
    let tail =
        read_to_tail(text, &mut bytes.take(limit), header, &captions).map_err(io_error(path))?;
    let Some(mut tail) = tail else { return Ok(None) };
    if container == Container::Plain {
        tail = last_bytes(path).map_err(io_error(path))?;
    }
    let Some(tail) = memchr(b'\n', &tail).and_then(|end| tail.get(end + 1..)) else {
        return Ok(None);
    };
    open([&head, tail].concat()).map(Some)
}

/// Reads on after `buffer`, and returns the last bytes. Returns `None` if a line ends with `header`, or contains one of
/// the `captions`.
fn read_to_tail(
    mut buffer: Vec<u8>,
    rest: &mut dyn Read,
    header: Option<&[u8]>,
    captions: &[memmem::Finder<'_>],
) -> io::Result<Option<Vec<u8>>> {
    let finder = header.map(memmem::Finder::new);
    let mut searched = 0;
    loop {
        let new = buffer.get(searched..).unwrap_or_default();
        if captions.iter().any(|caption| caption.find(new).is_some()) {
            return Ok(None);
        }
        if let Some(finder) = &finder {
            let length = finder.needle().len();
            if finder.find_iter(new).any(|at| matches!(new.get(at + length), Some(b'\n' | b'\r'))) {
                return Ok(None);
            }
        }
        buffer.drain(..buffer.len().saturating_sub(END_BYTES));
        let longest = captions.iter().chain(&finder).map(|each| each.needle().len()).max();
        searched = buffer.len().saturating_sub(longest.unwrap_or(0));
        if rest.take(SMALL_BYTES).read_to_end(&mut buffer)? == 0 {
            return Ok(Some(buffer));
        }
    }
}

fn last_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let (mut file, mut bytes) = (File::open(path)?, Vec::new());
    file.seek(SeekFrom::End(-(END_BYTES as i64)))?;
    file.take(END_BYTES as u64).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn parquet_ends(path: &Path) -> Result<Box<dyn Table>, DataError> {
    let table = ParquetTable::new(File::open(path).map_err(io_error(path))?)?;
    let mut names = table.names().unwrap_or_default();
    if names.len() > 2 * SIDE_COLUMNS {
        names.drain(SIDE_COLUMNS..names.len() - SIDE_COLUMNS);
    }
    Ok(Box::new(AllColumns::new(Box::new(ParquetEnds { table, rows: 0 }), names)))
}

/// The first and last rows of a Parquet file.
struct ParquetEnds {
    table: ParquetTable,
    rows: usize,
}

impl Table for ParquetEnds {
    fn wrapped(&self) -> Option<&dyn Table> {
        Some(&self.table)
    }

    fn select(&mut self, columns: &[String]) -> Result<(), DataError> {
        self.table.select(columns)
    }

    fn next(&mut self, row: &mut Row) -> Result<bool, DataError> {
        if self.rows == END_ROWS {
            self.table.skip_to_last(END_ROWS)?;
        }
        self.rows += 1;
        self.table.next(row)
    }
}
