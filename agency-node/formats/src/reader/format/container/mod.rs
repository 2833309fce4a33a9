//! Opens a file as a stream of bytes, unpacking gzip and zip on the way. Nothing is written to disk.
//!
//! The container is recognised by its first bytes and not by the file's name. Checksums are verified, so a damaged file ends
//! in an error and never in a shorter table.

pub(crate) mod archive;
pub(crate) mod limits;

use std::fs::File;
use std::io::{self, BufRead as _, BufReader, Cursor, Read};
use std::path::Path;

use flate2::bufread::GzDecoder;

use crate::Part;
use crate::error::DataError;
use crate::reader::signature::{GZIP, SIGNATURE_BYTES, is_zip};

/// The compression or archive format around a file's content.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Container {
    /// An uncompressed file.
    Plain,
    /// gzip, with one or more members that are read as one stream.
    Gzip,
    /// A zip archive of files.
    Zip,
    /// An Excel workbook, which is itself a zip archive.
    Workbook,
}

impl Container {
    /// The container of a file. Pipes are assumed to be uncompressed, because inspecting them would consume their first
    /// bytes.
    ///
    /// # Errors
    /// If the file cannot be read, or is a zip archive whose central directory cannot be read.
    pub fn detect(path: &Path) -> Result<Self, DataError> {
        if !path.is_file() {
            return Ok(Self::Plain);
        }
        let start = File::open(path).and_then(|mut file| first_bytes(&mut file));
        let start = start.map_err(io_error(path))?;
        if is_zip(&start) {
            return archive::kind(path);
        }
        Ok(if start.starts_with(GZIP) { Self::Gzip } else { Self::Plain })
    }
}

/// The unpacked content of a file.
pub struct Unpacked {
    /// The first bytes of the content, for recognising the format.
    pub start: Vec<u8>,
    /// A reader of the whole content, including `start`.
    pub bytes: Box<dyn Read>,
    /// The member that is read, if the file is a zip archive.
    pub member: Option<String>,
}

/// Opens a plain file, a gzip file, or a member of a zip archive. The member is the one that `part` names or, by
/// default, the archive's only table.
///
/// # Errors
/// If the file cannot be read, is damaged, or is an archive in which no single member can be chosen.
pub fn open_unpacked(path: &Path, part: &Part) -> Result<Unpacked, DataError> {
    let file = || File::open(path).map_err(io_error(path));
    let (mut bytes, member): (Box<dyn Read>, _) = match Container::detect(path)? {
        Container::Plain | Container::Workbook => (Box::new(file()?), None),
        Container::Gzip => (Box::new(Gunzip::new(file()?)), None),
        Container::Zip => {
            let (reader, name) = archive::open_member(path, part.member.as_deref())?;
            (Box::new(reader), Some(name))
        }
    };
    let start = first_bytes(&mut bytes).map_err(io_error(path))?;
    Ok(Unpacked { bytes: Box::new(Cursor::new(start.clone()).chain(bytes)), start, member })
}

/// Attaches a path to an error of the system or of a decompressor.
pub(crate) fn io_error(path: &Path) -> impl Fn(io::Error) -> DataError {
    move |source| DataError::Io { path: path.to_owned(), source }
}

fn first_bytes(source: &mut dyn Read) -> io::Result<Vec<u8>> {
    let mut start = Vec::with_capacity(SIGNATURE_BYTES);
    source.take(SIGNATURE_BYTES as u64).read_to_end(&mut start)?;
    Ok(start)
}

/// Rewrites a decompressor's error to state its cause and remedy. Operating system errors are returned unchanged.
fn decompression_error(file_kind: &str, error: io::Error) -> io::Error {
    if error.raw_os_error().is_some() {
        return error;
    }
    let cause = match error.kind() {
        io::ErrorKind::UnexpectedEof => "truncated".to_owned(),
        _ => format!("corrupt ({error})"),
    };
    io::Error::other(format!("the {file_kind} is {cause}: copy or export it again"))
}

/// The content of a gzip file. gzip declares no reliable size, so the limits against decompression bombs are checked
/// while the file is read.
struct Gunzip {
    /// The decoder of the current member, or `None` after the last. `Take` counts the compressed bytes down from
    /// `u64::MAX`.
    decoder: Option<GzDecoder<BufReader<io::Take<File>>>>,
    unpacked_bytes: u64,
}

impl Gunzip {
    fn new(file: File) -> Self {
        let compressed = BufReader::with_capacity(1 << 15, file.take(u64::MAX));
        Self { decoder: Some(GzDecoder::new(compressed)), unpacked_bytes: 0 }
    }
}

impl Read for Gunzip {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while let Some(decoder) = self.decoder.as_mut().filter(|_| !out.is_empty()) {
            let count =
                decoder.read(out).map_err(|error| decompression_error("gzip file", error))?;
            if count > 0 {
                self.unpacked_bytes += count as u64;
                let packed = u64::MAX - decoder.get_ref().get_ref().limit();
                limits::check_archive(packed, self.unpacked_bytes).map_err(io::Error::other)?;
                return Ok(count);
            }
            let has_next_member = skip_zeros(decoder.get_mut())?;
            let ended = self.decoder.take().filter(|_| has_next_member);
            self.decoder = ended.map(|decoder| GzDecoder::new(decoder.into_inner()));
        }
        Ok(0)
    }
}

/// Skips the zeros with which tapes and some transfers fill a file's last block. Returns whether other bytes follow.
fn skip_zeros(source: &mut BufReader<io::Take<File>>) -> io::Result<bool> {
    loop {
        let bytes = source.fill_buf()?;
        let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
        if zeros == 0 {
            return Ok(!bytes.is_empty());
        }
        source.consume(zeros);
    }
}
