//! Recognises file formats by their first bytes, so that a refusal can name the format and the remedy.

use std::path::Path;

use tributary_value::terminal::shell_word;

use crate::error::{Conversion, DataError};

/// Number of bytes at the start of a file that are enough to recognise its format.
pub const SIGNATURE_BYTES: usize = 512;

/// The start of a gzip file (RFC 1952).
pub(crate) const GZIP: &[u8] = b"\x1f\x8b";

/// The start of an OLE compound file: an `.xls` workbook, or an `.xlsx` workbook with a password.
pub(crate) const COMPOUND_FILE: &[u8] = b"\xd0\xcf\x11\xe0";

/// The start of SAS data sets and catalogs. The next byte tells them apart.
const SAS: &[u8] = b"\0\0\0\0\0\0\0\0\0\0\0\0\xc2\xea\x81";

/// The message for a Parquet file that is read as text.
const PARQUET: &str =
    "a Parquet file: its name should end in .parquet, or at a node, use --format parquet";

/// Formats that cannot be read as delimited text, as (first bytes, message with the format's name and the remedy).
const UNSUPPORTED: [(&[u8], &str); 20] = [
    (b"PK\x03\x04", "a zip archive or an Excel workbook inside another archive: unpack it"),
    (GZIP, "a gzip file inside another archive: unpack it"),
    (
        COMPOUND_FILE,
        "an Excel 97-2003 workbook (.xls), or one with a password: save it as .xlsx without a password, or as CSV",
    ),
    (b"PAR1", PARQUET),
    (crate::reader::format::numpy::MAGIC, "a NumPy array: its name should end in .npy"),
    (b"ARROW1", "a Feather file: write the table as Parquet or CSV"),
    (b"\x80\x04\x95", "a Python pickle: write the table as Parquet or CSV"),
    (b"\x80\x05\x95", "a Python pickle: write the table as Parquet or CSV"),
    (b"X\n\0\0\0", R_DATA),
    (b"RDX2\n", R_DATA),
    (b"RDX3\n", R_DATA),
    (
        b"**COMPRESSED** **COMPRESSED**",
        "a SAS CPORT file, which only SAS reads: restore the data set with PROC CIMPORT",
    ),
    (
        b"\0\0\0\0\0\0\0\0\0\0\0\0\xc2\xea\x81\x63",
        "a SAS format catalog (.sas7bcat), which holds value labels and no table: use the .sas7bdat file instead",
    ),
    (b"\xfd7zXZ\0", "compressed with xz, or an R file: unpack it, or write the table as CSV"),
    (b"\x28\xb5\x2f\xfd", "compressed with Zstandard: unpack it"),
    (b"\x04\x22\x4d\x18", "compressed with LZ4: unpack it"),
    (b"7z\xbc\xaf\x27\x1c", "a 7-Zip archive: unpack it"),
    (b"SQLite format 3", "an SQLite database: write the table as Parquet or CSV"),
    (b"{\"", JSON),
    (b"[{", JSON),
];

const R_DATA: &str = "an R data file: write the table as Parquet or CSV";

/// The message for JSON that is read as text.
const JSON: &str = "JSON: its name should end in .jsonl, or at a node, use --format jsonl";

/// A file format of a statistics package. Such files are not read directly and must first be converted to Parquet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StatisticalFormat {
    /// A SAS data set, `.sas7bdat`.
    SasDataSet,
    /// A SAS transport file of version 5 or 8, `.xpt`.
    SasTransport,
    /// A Stata data set, `.dta`.
    Stata,
    /// An SPSS system file, `.sav`.
    Spss,
    /// An SPSS system file with zlib compression, `.zsav`.
    SpssCompressed,
    /// An SPSS portable file, `.por`.
    SpssPortable,
}

impl StatisticalFormat {
    /// The usual file name extensions of all these formats.
    pub const EXTENSIONS: [&str; 6] = ["sas7bdat", "xpt", "dta", "sav", "zsav", "por"];

    /// The format of a file that starts with these bytes.
    pub fn from_signature(start: &[u8]) -> Option<Self> {
        const PORTABLE: &[u8] = b"ASCII SPSS PORT FILE";
        // The title of a portable file is repeated in five character sets: EBCDIC first, then ASCII.
        let is_portable = start.starts_with(b"\xc1\xe2\xc3\xc9\xc9\x40\xe2\xd7\xe2\xe2")
            || start.starts_with(PORTABLE)
            || has_at(start, 40, PORTABLE);
        // Before Stata 13 a file starts with its format version, its byte order and the file type 1.
        let is_old_stata = matches!(start, [104..=115, 1 | 2, 1, ..]);
        match start {
            _ if start.starts_with(SAS) && has_at(start, SAS.len(), b"\x60") => {
                Some(Self::SasDataSet)
            }
            _ if start.starts_with(b"HEADER RECORD*******LIB") => Some(Self::SasTransport),
            _ if start.starts_with(b"<stata_dta>") || is_old_stata => Some(Self::Stata),
            _ if start.starts_with(b"$FL2@(#)") => Some(Self::Spss),
            _ if start.starts_with(b"$FL3@(#)") => Some(Self::SpssCompressed),
            _ => is_portable.then_some(Self::SpssPortable),
        }
    }

    /// Returns the format's name for messages.
    pub fn description(self) -> &'static str {
        match self {
            Self::SasDataSet => "a SAS data set (.sas7bdat)",
            Self::SasTransport => "a SAS transport file (.xpt)",
            Self::Stata => "a Stata data set (.dta)",
            Self::Spss => "an SPSS data file (.sav)",
            Self::SpssCompressed => "a compressed SPSS data file (.zsav)",
            Self::SpssPortable => "an SPSS portable file (.por)",
        }
    }

    /// Returns the error for such a file, with the command that converts it.
    pub(crate) fn refusal(self, path: &Path, member: Option<&str>) -> DataError {
        let out = path.with_file_name(format!("{}.parquet", crate::table_name(path)));
        let [path, out] = [path, &out].map(|path| shell_word(&path.to_string_lossy()));
        let member = member.map(|name| format!(" --member {}", shell_word(name)));
        let arguments = format!("{path}{} --out {out}", member.unwrap_or_default());
        DataError::Unconverted(Conversion { format: self.description(), arguments })
    }
}

/// Returns a description and remedy if these first bytes belong to a known format other than delimited text.
pub fn foreign_format(start: &[u8]) -> Option<&'static str> {
    // "BZh" alone could begin a CSV header. In a bzip2 file, the block size and the magic number of the first block
    // follow it.
    if matches!(start, [b'B', b'Z', b'h', b'1'..=b'9', rest @ ..] if rest.starts_with(b"1AY&SY")) {
        return Some("compressed with bzip2: unpack it");
    }
    if has_at(start, 257, b"ustar\0") || has_at(start, 257, b"ustar  \0") {
        return Some("a tar archive: unpack it");
    }
    if has_at(start, 8, b"ENCRYPTEDSAV") {
        return Some("an encrypted SPSS file: save it without a password");
    }
    let unsupported = UNSUPPORTED.iter().find(|(first, _)| start.starts_with(first));
    let statistical = StatisticalFormat::from_signature(start).map(StatisticalFormat::description);
    unsupported.map(|(_, remedy)| *remedy).or(statistical)
}

/// The bytes before the first line break.
pub(crate) fn first_line(start: &[u8]) -> &[u8] {
    start.split(|byte| matches!(byte, b'\n' | b'\r')).next().unwrap_or_default()
}

/// Whether a file starts as a zip archive does, with or without members.
pub(crate) fn is_zip(start: &[u8]) -> bool {
    start.starts_with(b"PK\x03\x04") || start.starts_with(b"PK\x05\x06")
}

fn has_at(bytes: &[u8], offset: usize, expected: &[u8]) -> bool {
    bytes.get(offset..).is_some_and(|rest| rest.starts_with(expected))
}
