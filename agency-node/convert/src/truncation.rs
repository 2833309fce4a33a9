//! Detects the truncations that pyreadstat does not report.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

/// The fixed record length of a SAS transport file.
const RECORD_BYTES: usize = 80;

/// Checks that a file of Stata 13 or later has its closing tag. Value labels come last, so a truncated file would
/// otherwise lose them silently.
pub(crate) fn check_stata(path: &Path) -> Result<(), String> {
    const END: &[u8] = b"</stata_dta>";
    let is_complete = || -> io::Result<bool> {
        let (file, mut first, mut last) = (File::open(path)?, [0], [0; END.len()]);
        file.read_exact_at(&mut first, 0)?;
        file.read_exact_at(&mut last, file.metadata()?.len().saturating_sub(END.len() as u64))?;
        // Files of older Stata versions have no tags, and do not start with `<`.
        Ok(first != *b"<" || last == END)
    };
    if is_complete().map_err(|error| error.to_string())? {
        Ok(())
    } else {
        Err("the file is truncated: copy it again".into())
    }
}

/// Checks that only blank padding follows the `rows` rows of `row_bytes` bytes that were read from a SAS transport
/// file.
///
/// The format declares no row count, so pyreadstat reads a truncated file as a shorter table, and a second data set as
/// rows of the first. The file is a sequence of 80-byte records, from which both cases can be detected.
pub(crate) fn check_transport(path: &Path, rows: u64, row_bytes: u64) -> Result<(), String> {
    const TRUNCATED: &str = "the transport file is truncated: copy it again, in binary mode";
    let file = File::open(path).map_err(|error| error.to_string())?;
    let size = file.metadata().map_err(|error| error.to_string())?.len();
    let (mut source, mut record) = (BufReader::with_capacity(1 << 16, file), [0; RECORD_BYTES]);
    // `rows_end` is the byte offset just past the rows that pyreadstat read. It is set at the `OBS` header record,
    // which precedes the rows.
    let (mut rows_end, mut has_trailing_data) = (None, false);
    for offset in (0..size).step_by(RECORD_BYTES) {
        source.read_exact(&mut record).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => TRUNCATED.to_owned(),
            _ => error.to_string(),
        })?;
        match rows_end {
            None if record.starts_with(b"HEADER RECORD*******OBS") => {
                rows_end = Some(
                    rows.saturating_mul(row_bytes).saturating_add(offset + RECORD_BYTES as u64),
                );
            }
            None => {}
            Some(_) if record.starts_with(b"HEADER RECORD*******MEMB") => {
                return Err(
                    "the transport file holds several data sets: export each to a file of its own"
                        .into(),
                );
            }
            Some(end) => {
                let in_rows = usize::try_from(end.saturating_sub(offset)).unwrap_or(usize::MAX);
                has_trailing_data |=
                    record.iter().skip(in_rows).any(|byte| !matches!(byte, b' ' | 0));
            }
        }
    }
    if has_trailing_data || rows_end.is_none() { Err(TRUNCATED.to_owned()) } else { Ok(()) }
}
