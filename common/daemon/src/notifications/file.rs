//! The notification target that appends events to a file. The file is reopened for each append, so it may be rotated or
//! truncated at any time.

use std::fs::{File, OpenOptions};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::path::Path;

/// Durably appends newline-terminated lines. Any part that an interrupted call already wrote is not repeated.
pub(super) fn append(path: &Path, lines: &str) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.create(true).read(true).append(true);
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o640);
    let mut file = options.open(path)?;
    let metadata = file.metadata()?;
    if !metadata.is_file() {
        return Err(io::Error::other("not a regular file"));
    }
    // Check whether the file already ends with a prefix of `lines` that begins at the start of a line. One extra byte
    // is read to find the preceding newline, and a newline is assumed before the start of the file.
    let tail_offset = metadata.len().saturating_sub(lines.len() as u64 + 1);
    let mut tail = if tail_offset == 0 { vec![b'\n'] } else { Vec::new() };
    file.seek(SeekFrom::Start(tail_offset))?;
    (&file).take(metadata.len() - tail_offset).read_to_end(&mut tail)?;
    let newlines = tail.iter().enumerate().filter(|(_, byte)| **byte == b'\n');
    let mut unwritten_suffixes =
        newlines.filter_map(|(at, _)| lines.as_bytes().strip_prefix(tail.get(at + 1..)?));
    match unwritten_suffixes.next() {
        Some(rest) => file.write_all(rest)?,
        // Another writer left an incomplete line.
        None => file.write_all(format!("\n{lines}").as_bytes())?,
    }
    file.sync_data()?;
    // Sync the directory so that a new file survives a power failure. Not every system can open directories.
    if let (0, Some(Ok(folder))) = (metadata.len(), path.parent().map(File::open)) {
        folder.sync_all()?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupted_write_is_completed_and_not_repeated() {
        let dir = tempfile::tempdir().unwrap();
        let (path, lines) = (dir.path().join("audit.jsonl"), "{\"n\":1}\n{\"n\":2}\n");
        for before in ["", "{\"n\":0}\n", "a long line, longer than all that follows\n"] {
            for cut in 0..=lines.len() {
                std::fs::write(&path, format!("{before}{}", &lines[..cut])).unwrap();
                append(&path, lines).unwrap();
                assert_eq!(std::fs::read_to_string(&path).unwrap(), format!("{before}{lines}"));
            }
        }
        std::fs::write(&path, "half a line").unwrap();
        append(&path, lines).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), format!("half a line\n{lines}"));
        assert!(append(dir.path(), lines).is_err());
    }
}
