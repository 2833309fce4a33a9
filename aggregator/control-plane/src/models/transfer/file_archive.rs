//! Streams files as one tar archive, which every system can unpack, without holding them in memory.
//!
//! This module is independent of the network and the file system.

use std::collections::VecDeque;

use anyhow::{Context, ensure};
use bytes::Bytes;
use tar::{EntryType, Header};
use tokio_stream::{Stream, StreamExt as _};
use tributary_wire::control::FileChunk;

use crate::models::transfer::file_sender::FileSender;

/// The tar block size in bytes. A header is one block, and file contents are padded to whole blocks.
const BLOCK_BYTES: u64 = 512;

/// Two blocks of zeros, which end a tar.
static END: [u8; 2 * BLOCK_BYTES as usize] = [0; 2 * BLOCK_BYTES as usize];

/// Packs `files`. In the archive, each file is in the directory `folder` and has the modification time `modified_at`,
/// in Unix seconds. Returns the archive's size in bytes and its chunks.
pub fn tar(
    files: FileSender,
    folder: String,
    modified_at: u64,
) -> (u64, impl Stream<Item = anyhow::Result<Bytes>> + Send + 'static) {
    let file_sizes: VecDeque<(String, u64)> =
        files.files().map(|(path, bytes)| (path.to_owned(), bytes)).collect();
    let bytes = file_sizes
        .iter()
        .map(|(_, bytes)| BLOCK_BYTES + bytes.next_multiple_of(BLOCK_BYTES))
        .sum::<u64>();
    let mut packer = Packer { folder, modified_at, files: file_sizes, bytes: 0, remaining: 0 };
    let chunks = files.stream().map(move |chunk| packer.pack(chunk?));
    let end = tokio_stream::once(Ok(Bytes::from_static(&END)));
    (bytes + 2 * BLOCK_BYTES, chunks.chain(end))
}

/// The state of an archive that is being written.
struct Packer {
    folder: String,
    modified_at: u64,
    /// The path and size of each file whose header has not been written yet.
    files: VecDeque<(String, u64)>,
    /// The current file's size and its remaining bytes.
    bytes: u64,
    remaining: u64,
}

impl Packer {
    /// Returns a chunk's data, preceded by the tar header if it is a file's first chunk, and followed by padding if it
    /// is the last.
    fn pack(&mut self, chunk: FileChunk) -> anyhow::Result<Bytes> {
        let mut out = Vec::with_capacity(chunk.data.len() + 2 * BLOCK_BYTES as usize);
        if self.remaining == 0 {
            let next = self.files.pop_front().filter(|(path, _)| *path == chunk.path);
            let (path, bytes) = next.with_context(|| format!("{} was not expected", chunk.path))?;
            out.extend_from_slice(self.header(&path, bytes)?.as_bytes());
            (self.bytes, self.remaining) = (bytes, bytes);
        }
        let chunk_bytes = chunk.data.len() as u64;
        ensure!(chunk_bytes <= self.remaining, "{} is longer than expected", chunk.path);
        out.extend_from_slice(&chunk.data);
        self.remaining -= chunk_bytes;
        if self.remaining == 0 {
            let padding = self.bytes.next_multiple_of(BLOCK_BYTES) - self.bytes;
            out.resize(out.len() + padding as usize, 0);
        }
        Ok(out.into())
    }

    fn header(&self, path: &str, bytes: u64) -> anyhow::Result<Header> {
        // Ustar allows the longest names among the formats without extension headers.
        let mut header = Header::new_ustar();
        header.set_path(format!("{}/{path}", self.folder))?;
        header.set_entry_type(EntryType::Regular);
        header.set_size(bytes);
        header.set_mode(0o644);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(self.modified_at);
        header.set_cksum();
        Ok(header)
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;

    use super::*;
    use tributary_store::Store;

    /// Unpacks an archive with the `tar` crate, and returns each file's path and contents.
    fn unpacked(archive: &[u8]) -> Vec<(String, Vec<u8>)> {
        let mut found = Vec::new();
        for entry in tar::Archive::new(archive).entries().unwrap() {
            let mut entry = entry.unwrap();
            let path = entry.path().unwrap().to_str().unwrap().to_owned();
            let mut content = Vec::new();
            entry.read_to_end(&mut content).unwrap();
            found.push((path, content));
        }
        found
    }

    #[tokio::test]
    async fn tar_round_trips_files_of_any_size() {
        let dir = tempfile::tempdir().unwrap();
        let store = Store::open(&dir.path().join("a.db")).await.unwrap();
        let mut files = FileSender::new(store);
        let long_name = "a".repeat(63);
        let sizes = [
            ("none", 0),
            ("one", 1),
            ("block", 512),
            (long_name.as_str(), 513),
            ("large", 2_500_000),
        ];
        let content = |size: usize| (0..size).map(|i| (i % 251) as u8).collect::<Vec<u8>>();
        for (path, size) in sizes {
            files.add(path, content(size));
        }
        let folder = "b".repeat(120);
        let (bytes, chunks) = tar(files, folder.clone(), 86_400);
        let chunks: Vec<_> = chunks.collect().await;
        let archive: Vec<u8> = chunks.into_iter().flat_map(Result::unwrap).collect();
        assert_eq!(archive.len() as u64, bytes);
        let expected = sizes.map(|(path, size)| (format!("{folder}/{path}"), content(size)));
        assert!(unpacked(&archive) == expected, "the unpacked files differ from the originals");
    }
}
