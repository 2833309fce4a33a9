//! Finds the cells of a worksheet that are merged with those below them, as pandas writes a table with several index
//! columns. Only the first row of such a range has the value. The others stay empty, because each row is read on its own.

use std::io::Read as _;
use std::ops::RangeInclusive;
use std::path::Path;

use memchr::{memchr, memmem};

use super::declarations::parse_range;
use crate::reader::format::container::archive;

/// The number of bytes of a sheet's XML that are searched at once.
const CHUNK_BYTES: u64 = 1 << 18;

/// Maximum length of an element that declares a merged range.
const MAX_ELEMENT_BYTES: usize = 256;

/// Calls `visit` with the zero-based column and rows of each merged range that is one column wide and several rows high.
/// `sheet` is the worksheet's path in the archive. A workbook that cannot be read has no such range.
pub(super) fn visit_tall_ranges(
    path: &Path,
    sheet: &str,
    visit: &mut dyn FnMut(u32, RangeInclusive<u32>),
) -> Option<()> {
    let mut archive = archive::open(path, "workbook").ok()?;
    let mut member = archive.by_name(sheet).ok()?;
    // The ranges follow all cells, so a search is much faster than an XML parser.
    let (finder, mut buffer) = (memmem::Finder::new("mergeCell "), Vec::new());
    while (&mut member).take(CHUNK_BYTES).read_to_end(&mut buffer).ok()? > 0 {
        let ranges = finder.find_iter(&buffer).filter_map(|at| reference(buffer.get(at..)?));
        for (rows, columns) in ranges.filter_map(parse_range) {
            if columns.start() == columns.end() && rows.start() < rows.end() {
                visit(*columns.start(), rows);
            }
        }
        buffer.drain(..buffer.len().saturating_sub(MAX_ELEMENT_BYTES));
    }
    Some(())
}

/// Returns the attribute `ref` of the element at the start of `xml`.
fn reference(xml: &[u8]) -> Option<&str> {
    let element = xml.get(..memchr(b'>', xml.get(..MAX_ELEMENT_BYTES).unwrap_or(xml))?)?;
    let (_, value) = std::str::from_utf8(element).ok()?.split_once("ref=")?;
    value.split(['"', '\'']).nth(1)
}
