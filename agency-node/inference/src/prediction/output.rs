//! Writes predictions as CSV or as a NumPy array, to a file or to standard output.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;

use tributary_value::spreadsheet::escape_formula;

/// The file name that stands for standard output.
pub const STANDARD_OUTPUT: &str = "-";

/// The columns that precede the predictions in CSV.
#[derive(Clone, Copy)]
pub(super) struct Identifiers<'a> {
    pub(super) names: &'a [String],
    /// One cell for each name, row by row.
    pub(super) cells: &'a [Vec<u8>],
}

/// Whether the path names a NumPy `.npy` file.
pub(super) fn is_npy_path(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "npy")
}

/// Creates or empties the output. Only the owner can read a new file that `is_private`.
pub(super) fn create(path: &Path, is_private: bool) -> io::Result<Box<dyn Write>> {
    if path == Path::new(STANDARD_OUTPUT) {
        return Ok(Box::new(io::stdout().lock()));
    }
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, if is_private { 0o600 } else { 0o666 });
    Ok(Box::new(options.write(true).create(true).truncate(true).open(path)?))
}

/// Writes rows of `names.len()` values as NumPy, where each has `shape`, or as CSV. In CSV, each row starts with its identifiers.
pub(super) fn write(
    (path, is_private): (&Path, bool),
    ids: Identifiers<'_>,
    (names, shape): (&[String], &[usize]),
    values: &[f32],
) -> io::Result<()> {
    let mut file = BufWriter::new(create(path, is_private)?);
    let width = names.len().max(1);
    if is_npy_path(path) {
        file.write_all(&numpy_header(values.len() / width, shape))?;
        for value in values {
            file.write_all(&value.to_le_bytes())?;
        }
        return file.flush();
    }
    let mut csv = csv::Writer::from_writer(file);
    // The names come from the job, which another party may have written.
    csv.write_record(ids.names.iter().chain(names).map(|name| escape_formula(name)))?;
    let mut id_rows = ids.cells.chunks(ids.names.len().max(1));
    for row in values.chunks(width) {
        let ids = id_rows.next().unwrap_or_default().iter().cloned();
        csv.write_record(ids.chain(row.iter().map(|value| value.to_string().into_bytes())))?;
    }
    csv.flush()
}

/// The header of a NumPy file, format 1.0, with an array of 32-bit floats.
fn numpy_header(rows: usize, shape: &[usize]) -> Vec<u8> {
    let shape = shape.iter().map(usize::to_string).collect::<Vec<_>>().join(", ");
    const MAGIC: &[u8] = b"\x93NUMPY\x01\x00";
    let mut header_dict =
        format!("{{'descr': '<f4', 'fortran_order': False, 'shape': ({rows}, {shape}), }}");
    // Pad the header so that the array data begins at a multiple of 64 bytes. The count includes the header's two-byte
    // length field and its final line feed.
    while !(MAGIC.len() + 2 + header_dict.len() + 1).is_multiple_of(64) {
        header_dict.push(' ');
    }
    header_dict.push('\n');
    [MAGIC, &(header_dict.len() as u16).to_le_bytes(), header_dict.as_bytes()].concat()
}
