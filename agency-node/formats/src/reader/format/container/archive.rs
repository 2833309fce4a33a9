//! Zip archives: selects the member that holds the table, and streams its bytes.

use std::fs::File;
use std::io::{self, BufReader, Cursor, Read};
use std::path::Path;

use deflate64::Deflate64Decoder;
use zip::result::ZipError;
use zip::{CompressionMethod, ZipArchive};

use super::{Container, decompression_error, io_error, limits};
use crate::background::Background;
use crate::error::DataError;
use crate::reader::format::conventions::only_table;
use crate::reader::part::choice_needed;

/// Size in bytes of each chunk that the unpacking thread sends to the reader.
const CHUNK_BYTES: u64 = 1 << 18;

/// Extensions of companion files, which are never selected automatically as the table: documentation, import scripts
/// and SAS format catalogs.
const COMPANIONS: [&str; 16] = [
    "pdf", "doc", "docx", "rtf", "md", "htm", "html", "xml", "sas", "sas7bcat", "do", "dct", "sps",
    "r", "db", "ini",
];

/// An open archive.
pub(crate) type Archive = ZipArchive<BufReader<File>>;

/// Reads the central directory (the list of members) of a zip file. `file_kind`, such as "workbook" or "zip archive",
/// describes the file in error messages.
pub(crate) fn open(path: &Path, file_kind: &str) -> Result<Archive, DataError> {
    let file = File::open(path).map_err(io_error(path))?;
    ZipArchive::new(BufReader::new(file)).map_err(|error| match error {
        ZipError::Io(error) if error.raw_os_error().is_some() => io_error(path)(error),
        // The directory is at the end of the file, so it is the first thing that a truncated file lacks.
        error => DataError::Unsupported(format!(
            "the {file_kind} is truncated or corrupt ({error}): copy or export it again"
        )),
    })
}

/// The name and the declared unpacked size of each member, by index.
pub(crate) fn members(archive: &Archive) -> Vec<(String, u64)> {
    let member = |index| {
        let entry = archive.by_index_data(index).ok()?;
        let name = entry.name().unwrap_or_else(|_| String::from_utf8_lossy(entry.name_raw()));
        Some((name.replace('\\', "/"), entry.size()))
    };
    (0..archive.len()).map(|index| member(index).unwrap_or_default()).collect()
}

/// Determines whether a zip file is an Excel workbook or an ordinary archive.
pub(super) fn kind(path: &Path) -> Result<Container, DataError> {
    let is_workbook = crate::Format::from_path(path) == crate::Format::Xlsx;
    let members = members(&open(path, if is_workbook { "workbook" } else { "zip archive" })?);
    let has = |wanted: &str| members.iter().any(|(name, _)| name.eq_ignore_ascii_case(wanted));
    let unsupported_format = match () {
        () if has("xl/workbook.bin") => "a binary Excel workbook (.xlsb)",
        () if has("mimetype") && has("content.xml") => "an OpenDocument file (.ods)",
        () if has("word/document.xml") => "a Word document",
        () if has("[Content_Types].xml") || has("xl/workbook.xml") => {
            return Ok(Container::Workbook);
        }
        () => return Ok(Container::Zip),
    };
    Err(DataError::Unsupported(format!(
        "it is {unsupported_format}: save the table as .xlsx or CSV"
    )))
}

/// Unpacks a member and passes each chunk to `consume`, which returns whether to continue. The member's checksum and
/// declared size are verified.
pub(crate) fn unpack(
    archive: &mut Archive,
    index: usize,
    file_kind: &str,
    mut consume: impl FnMut(Vec<u8>) -> bool,
) -> io::Result<()> {
    if archive.by_index_data(index).is_ok_and(|entry| entry.encrypted()) {
        let remedy = "unpack it with its password, and use the unpacked file";
        return Err(io::Error::other(format!("the {file_kind} is encrypted: {remedy}")));
    }
    let corrupt = |error: ZipError| decompression_error(file_kind, error.into());
    let entry = archive.by_index_data(index).map_err(corrupt)?;
    let (method, checksum, mut remaining) = (entry.compression(), entry.crc32(), entry.size());
    // The zip crate verifies the checksum of what it unpacks itself.
    let mut own_checksum = (method == CompressionMethod::DEFLATE64).then(flate2::Crc::new);
    let mut member: Box<dyn Read> = if own_checksum.is_some() {
        Box::new(Deflate64Decoder::new(archive.by_index_raw(index).map_err(corrupt)?))
    } else if [CompressionMethod::STORE, CompressionMethod::DEFLATE].contains(&method) {
        Box::new(archive.by_index(index).map_err(corrupt)?)
    } else {
        let problem = "uses a compression method other than Deflate and Deflate64: unpack it";
        return Err(io::Error::other(format!("the {file_kind} {problem}")));
    };
    let wrong_size = || {
        decompression_error(
            file_kind,
            io::Error::other("an archive member does not have its declared size"),
        )
    };
    loop {
        let mut chunk = Vec::with_capacity(remaining.min(CHUNK_BYTES) as usize);
        let read = (&mut member).take(CHUNK_BYTES).read_to_end(&mut chunk);
        let count = read.map_err(|error| decompression_error(file_kind, error))? as u64;
        // The size limits were checked only against the member's declared size, so the member must not unpack to more
        // than that.
        remaining = remaining.checked_sub(count).ok_or_else(wrong_size)?;
        own_checksum.iter_mut().for_each(|own| own.update(&chunk));
        if count == 0 {
            if own_checksum.is_some_and(|own| own.sum() != checksum) {
                return Err(decompression_error(file_kind, io::Error::other("invalid checksum")));
            }
            return if remaining == 0 { Ok(()) } else { Err(wrong_size()) };
        }
        if !consume(chunk) {
            return Ok(());
        }
    }
}

/// The bytes of one member.
pub(super) struct MemberReader {
    chunks: Background<Vec<u8>>,
    chunk: Cursor<Vec<u8>>,
}

impl Read for MemberReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.chunk.position() >= self.chunk.get_ref().len() as u64 {
            self.chunk = Cursor::new(self.chunks.next()?.unwrap_or_default());
        }
        self.chunk.read(out)
    }
}

/// Opens the member `wanted` or, if `wanted` is `None`, the only table of the archive, and returns it with its name.
pub(super) fn open_member(
    path: &Path,
    wanted: Option<&str>,
) -> Result<(MemberReader, String), DataError> {
    let mut archive = open(path, "zip archive")?;
    if archive.has_duplicate_names() {
        let problem = "the zip archive has two members of the same name: recreate the archive";
        return Err(DataError::Unsupported(problem.into()));
    }
    let names: Vec<String> = members(&archive).into_iter().map(|(name, _)| name).collect();
    let (index, name) = choose(&names, wanted)?;
    if let Ok(entry) = archive.by_index_data(index) {
        let file_size = path.metadata().map_err(io_error(path))?.len();
        limits::check_archive(entry.compressed_size().min(file_size), entry.size())
            .map_err(DataError::Unsupported)?;
    }
    let chunks = Background::spawn(move |queue| {
        unpack(&mut archive, index, "zip archive", |chunk| queue.send(chunk).is_ok())
    });
    let reader = MemberReader { chunks: chunks.map_err(io_error(path))?, chunk: Cursor::default() };
    Ok((reader, name.clone()))
}

/// The index and name of the member to read. `wanted` may leave out the member's folders.
fn choose<'a>(names: &'a [String], wanted: Option<&str>) -> Result<(usize, &'a String), DataError> {
    let matching = |keep: &dyn Fn(&str) -> bool| -> Vec<(usize, &String)> {
        names.iter().enumerate().filter(|(_, name)| is_file(name) && keep(name)).collect()
    };
    let tables = matching(&|name| !is_companion(name));
    let candidates = match wanted {
        None => {
            let only = only_table(&tables, |(_, name)| stem(base_name(name)));
            only.map_or_else(|| tables.clone(), |only| vec![*only])
        }
        Some(wanted) => match matching(&|name| name == wanted) {
            exact if exact.is_empty() => matching(&|name| base_name(name) == wanted),
            exact => exact,
        },
    };
    let problem = match (candidates.as_slice(), wanted) {
        ([only], _) => return Ok(*only),
        _ if tables.is_empty() => {
            return Err(DataError::Unsupported("the zip archive holds no table".into()));
        }
        ([], Some(wanted)) => format!("the zip archive has no member {wanted:?}"),
        _ => "the zip archive has several files".to_owned(),
    };
    let tables: Vec<String> = tables.into_iter().map(|(_, name)| name.clone()).collect();
    Err(choice_needed(&problem, "member", &tables))
}

fn base_name(name: &str) -> &str {
    name.rsplit('/').next().unwrap_or(name)
}

fn stem(name: &str) -> &str {
    name.rsplit_once('.').map_or(name, |(stem, _)| stem)
}

/// Returns whether a member is a regular file: not a folder, a hidden file or a macOS resource fork.
fn is_file(name: &str) -> bool {
    let base = base_name(name);
    !base.is_empty() && !base.starts_with('.') && !name.split('/').any(|part| part == "__MACOSX")
}

fn is_companion(name: &str) -> bool {
    let base = base_name(name).to_lowercase();
    let (stem, extension) = base.rsplit_once('.').unwrap_or((&base, ""));
    COMPANIONS.contains(&extension) || ["readme", "license", "licence"].contains(&stem)
}
