//! Writes predictions as CSV or as a NumPy array, to a file or to standard output.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;

use tributary_value::spreadsheet::{escape_formula, is_formula};

/// The file name that stands for standard output.
pub const STANDARD_OUTPUT: &str = "-";

/// The columns that precede the predictions in CSV.
#[derive(Clone, Copy)]
pub(super) struct Identifiers<'a> {
    pub(super) names: &'a [String],
    /// One cell for each name, row by row.
    pub(super) cells: &'a [Vec<u8>],
}

impl Identifiers<'_> {
    /// Returns a warning if the output at `path` has cells that differ from the table's.
    pub(super) fn escape_warning(self, path: &Path) -> Option<String> {
        let count = self.cells.iter().filter(|cell| escape_cell(cell).is_some()).count();
        (count > 0 && !is_npy_path(path)).then(|| {
            format!(
                "an apostrophe was put before {count} of the copied cells, which a spreadsheet would run as formulas: \
                 remove it before you join tables on them"
            )
        })
    }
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

/// Writes rows of `names.len()` values as NumPy, where each has `shape`, or as CSV. In CSV, each row starts with its identifiers,
/// and a column that `is_empty` has empty cells.
pub(super) fn write(
    (path, is_private): (&Path, bool),
    ids: Identifiers<'_>,
    (names, is_empty, shape): (&[String], &[bool], &[usize]),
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
    write_csv(file, ids, (names, is_empty), values)
}

fn write_csv(
    file: impl Write,
    ids: Identifiers<'_>,
    (names, is_empty): (&[String], &[bool]),
    values: &[f32],
) -> io::Result<()> {
    let mut csv = csv::Writer::from_writer(file);
    // The names come from the job, which another party may have written.
    csv.write_record(ids.names.iter().chain(names).map(|name| escape_formula(name)))?;
    let mut id_rows = ids.cells.chunks(ids.names.len().max(1));
    for row in values.chunks(names.len().max(1)) {
        let ids = id_rows.next().unwrap_or_default().iter();
        let ids = ids.map(|cell| escape_cell(cell).unwrap_or_else(|| cell.clone()));
        let to_cell = |(value, is_empty): (&f32, &bool)| {
            if *is_empty { Vec::new() } else { value.to_string().into_bytes() }
        };
        csv.write_record(ids.chain(row.iter().zip(is_empty).map(to_cell)))?;
    }
    csv.flush()
}

/// Returns a cell with a leading apostrophe if it is a formula. The cell need not be UTF-8.
fn escape_cell(cell: &[u8]) -> Option<Vec<u8>> {
    is_formula(&String::from_utf8_lossy(cell)).then(|| [b"'".as_slice(), cell].concat())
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copied_cells_are_never_formulas() {
        let cells = [b"=1+1.png".to_vec(), b"@\xe9".to_vec(), b"a=b".to_vec(), b"-5".to_vec()];
        let ids = Identifiers { names: &["file".to_owned(), "label".to_owned()], cells: &cells };
        let mut csv = Vec::new();
        write_csv(&mut csv, ids, (&["+p".to_owned()], &[false]), &[0.5, -1.0]).unwrap();
        assert_eq!(csv, b"file,label,'+p\n'=1+1.png,'@\xe9,0.5\na=b,-5,-1\n");
        assert!(ids.escape_warning(Path::new("out.csv")).unwrap().contains("before 2 of"));
        assert_eq!(ids.escape_warning(Path::new("out.npy")), None);
    }
}
