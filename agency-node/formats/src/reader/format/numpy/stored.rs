//! Locates the arrays in a `.npy` or `.npz` file, and streams their bytes. Checksums are verified, so a damaged archive
//! ends in an error.

use std::fs::File;
use std::io::{self, BufReader, Read, Seek as _, SeekFrom};
use std::path::{Path, PathBuf};

use flate2::CrcReader;
use flate2::bufread::DeflateDecoder;
use zip::CompressionMethod;

use super::header::MAGIC;
use crate::error::DataError;
use crate::reader::format::container::{archive, io_error};
use crate::reader::signature::is_zip;

/// The name of the only column of a `.npy` file. It does not depend on the file's name, which differs between agencies.
const ONLY_COLUMN: &str = "x";

/// The largest ratio of unpacked to packed size that the deflate algorithm can reach.
const MAX_DEFLATE_RATIO: u64 = 1032;

/// The place of one array in a file.
#[derive(Debug, Clone)]
pub(super) struct StoredArray {
    pub name: String,
    /// The unpacked length, with the header.
    pub bytes: u64,
    pub path: PathBuf,
    start: u64,
    is_deflated: bool,
    checksum: Option<u32>,
}

/// The unpacked bytes of an array.
pub(super) type Stream = CrcReader<Box<dyn Read>>;

impl StoredArray {
    /// Lists the arrays of a file.
    pub(super) fn list(path: &Path) -> Result<Vec<Self>, DataError> {
        let (file, mut start) = (File::open(path).map_err(io_error(path))?, Vec::new());
        (&file).take(8).read_to_end(&mut start).map_err(io_error(path))?;
        let bytes = file.metadata().map_err(io_error(path))?.len();
        let (name, path) = (ONLY_COLUMN.to_owned(), path.to_owned());
        let whole = Self { name, bytes, path, start: 0, is_deflated: false, checksum: None };
        if start.starts_with(MAGIC) {
            return Ok(vec![whole]);
        }
        if !is_zip(&start) {
            let problem = "the file is not in NumPy's format, and pickles are never loaded: write it with numpy.save \
                or numpy.savez, and do not compress it again";
            return Err(DataError::Unsupported(problem.to_owned()));
        }
        let mut archive = archive::open(&whole.path, "NumPy archive")?;
        let members = archive::members(&archive).into_iter().enumerate();
        let locate = |(index, (name, bytes)): (usize, (String, u64))| {
            let entry = archive.by_index_raw(index).ok().filter(|entry| !entry.encrypted());
            let stored = entry.and_then(|entry| {
                let is_deflated = entry.compression() == CompressionMethod::Deflated;
                let ratio = if is_deflated { MAX_DEFLATE_RATIO } else { 1 };
                let is_readable = (is_deflated || entry.compression() == CompressionMethod::Stored)
                    && bytes <= entry.compressed_size().min(whole.bytes).saturating_mul(ratio);
                let (name, checksum) = (name.strip_suffix(".npy")?.to_owned(), Some(entry.crc32()));
                let (start, path) = (entry.data_start()?, whole.path.clone());
                is_readable.then_some(Self { name, bytes, path, start, is_deflated, checksum })
            });
            stored.ok_or_else(|| {
                DataError::Unsupported(format!(
                    "the member {name:?} is not a readable NumPy array: write the file with numpy.savez"
                ))
            })
        };
        members.map(locate).collect()
    }

    /// Opens the array at the start of its header.
    pub(super) fn open(&self) -> io::Result<Stream> {
        let mut file = File::open(&self.path)?;
        file.seek(SeekFrom::Start(self.start))?;
        let file = BufReader::with_capacity(1 << 16, file);
        let bytes: Box<dyn Read> = if self.is_deflated {
            Box::new(BufReader::new(DeflateDecoder::new(file)))
        } else {
            Box::new(file)
        };
        Ok(CrcReader::new(bytes))
    }

    /// Checks a stream from which all bytes have been read.
    pub(super) fn verify(&self, stream: &Stream) -> io::Result<()> {
        if self.checksum.is_none_or(|checksum| checksum == stream.crc().sum()) {
            return Ok(());
        }
        Err(io::Error::other("the checksum is wrong"))
    }
}
