//! Finds the records that a folder holds more than once, if no key says so: rows that the parts of a table share, and one
//! text or picture in several files.
//!
//! Copies are never dropped, because one added record could then displace another. The results depend on records, so they
//! go only to the folder's owner. Only hashes of the records are kept in memory.

mod files;
mod rows;
mod sharing;
mod words;

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

pub use self::files::find_copied_files;
pub use self::rows::find_shared_rows;
pub use self::rows::list_columns;
use crate::error::DataError;
use crate::{Row, Table};

/// Two files that hold the same record, or some of the same rows, by their paths within the folder.
pub type CopiedPair = [String; 2];

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::default().hash_one(value)
}

/// Hashes the elements of an array.
fn hash_elements(elements: &[f32]) -> u64 {
    hash(Vec::from_iter(elements.iter().map(|element| element.to_bits())))
}

/// Reads the next row that has no defect.
fn next_usable(table: &mut dyn Table, row: &mut Row) -> Result<bool, DataError> {
    while table.next(row)? {
        if row.defect().is_none() {
            return Ok(true);
        }
    }
    Ok(false)
}
