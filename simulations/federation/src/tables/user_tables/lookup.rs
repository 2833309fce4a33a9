//! Finds the file of a table in a folder by the table's name, whatever its format.

use std::path::{Path, PathBuf};

use tributary_data::source::signature::StatisticalFormat;
use tributary_data::source::{
    Format, ReadOptions, parquet_parts, table_files, table_name, unpacked_name,
};

/// Extensions of the preferred table formats (*plain* in this module): delimited text, Parquet and JSON.
const PLAIN_EXTENSIONS: [&str; 8] =
    ["csv", "tsv", "txt", "parquet", "pq", "jsonl", "ndjson", "json"];

/// Extensions of workbooks, fixed-width text and NumPy arrays.
const OTHER_EXTENSIONS: [&str; 7] = ["xlsx", "xlsm", "dat", "asc", "fwf", "npy", "npz"];

/// Extensions of the files that make a folder a table in parts.
const PART_EXTENSIONS: [&str; 5] = ["csv", "tsv", "jsonl", "ndjson", "xlsx"];

fn has_parts(folder: &Path) -> bool {
    // Without a pattern, this format lists every file.
    let options = ReadOptions { format: Format::Texts, ..ReadOptions::from_path(folder) };
    table_files(folder, &options).iter().any(|file| {
        let extension = unpacked_name(file).extension().unwrap_or_default();
        PART_EXTENSIONS.iter().any(|known| extension.eq_ignore_ascii_case(known))
    })
}

/// Returns a path's priority as a table, or `None` if the path is not a table. It is 0 (best) for a plain table, 1 for
/// a compressed file, workbook or fixed-width text, and 2 for a SAS, Stata or SPSS file. A file that was unpacked,
/// exported or converted ranks before its original, so both can stay in one folder. A folder of Parquet files is
/// plain, and a folder of other parts ranks last.
fn rank(path: &Path) -> Option<u8> {
    if !path.is_file() {
        if !parquet_parts(path).is_empty() {
            return Some(0);
        }
        return (path.is_dir() && has_parts(path)).then_some(3);
    }
    let name = unpacked_name(path);
    let is_compressed = Some(name.as_os_str()) != path.file_name();
    let extension = name.extension().unwrap_or_default();
    let is_in = |list: &[&str]| list.iter().any(|known| extension.eq_ignore_ascii_case(known));
    if is_in(&StatisticalFormat::EXTENSIONS) {
        Some(2)
    } else if !is_compressed && is_in(&PLAIN_EXTENSIONS) {
        Some(0)
    } else {
        (is_in(&PLAIN_EXTENSIONS)
            || is_in(&OTHER_EXTENSIONS)
            || (is_compressed && extension.is_empty()))
        .then_some(1)
    }
}

/// Returns whether a path has a table's file extension or is a folder of table files.
pub(crate) fn has_table_name(path: &Path) -> bool {
    rank(path).is_some()
}

/// Selects the `paths` whose table name is `name`, ignoring case, and returns the best-ranked of those. More than one
/// result means that the name is ambiguous.
pub(crate) fn tables_named<'a>(paths: &'a [PathBuf], name: &str) -> Vec<&'a PathBuf> {
    let named = paths.iter().filter(|path| table_name(path).to_lowercase() == name.to_lowercase());
    let ranked: Vec<(u8, &PathBuf)> = named.filter_map(|path| Some((rank(path)?, path))).collect();
    let best = ranked.iter().map(|(rank, _)| *rank).min();
    ranked.into_iter().filter(|(rank, _)| Some(*rank) == best).map(|(_, path)| path).collect()
}
