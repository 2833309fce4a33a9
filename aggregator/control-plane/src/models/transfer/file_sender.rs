//! Streams files to a user in chunks. Large values are read from the store at the connection's pace, so a sum or state
//! of any size needs only a few megabytes of memory.
//!
//! This module is independent of the network and the file system.

use std::collections::VecDeque;

use anyhow::ensure;
use bytes::Bytes;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tributary_store::{LargeValue, Store, StoreError};
use tributary_wire::control::FileChunk;
use tributary_wire::limits::MAX_FILE_CHUNK_BYTES;

/// The number of chunks that are read ahead.
const READ_AHEAD_CHUNKS: usize = 4;

/// A queue of files to send.
pub struct FileSender {
    store: Store,
    files: VecDeque<File>,
}

struct File {
    path: String,
    /// Number of bytes not sent yet.
    remaining: u64,
    /// The unsent bytes that are in memory.
    buffered: Bytes,
    /// The location of the remaining bytes in the store.
    stored: Option<StoreCursor>,
}

/// A read position in a model state or sum that the store keeps in parts. `next` is the index of the next part.
struct StoreCursor {
    job: String,
    value: LargeValue,
    next: u32,
}

impl FileSender {
    /// Creates an empty sender.
    pub fn new(store: Store) -> Self {
        Self { store, files: VecDeque::new() }
    }

    /// Adds a file that is in memory.
    pub fn add(&mut self, path: impl Into<String>, content: impl Into<Bytes>) {
        let buffered = content.into();
        let remaining = buffered.len() as u64;
        self.files.push_back(File { path: path.into(), remaining, buffered, stored: None });
    }

    /// Adds a job's stored model state or sum as a file. Does nothing if the value does not exist.
    ///
    /// # Errors
    /// If the store cannot be read.
    pub async fn add_stored(
        &mut self,
        path: String,
        job: &str,
        value: LargeValue,
    ) -> Result<(), StoreError> {
        if let Some(remaining) = self.store.size(job, value).await? {
            let stored = Some(StoreCursor { job: job.to_owned(), value, next: 0 });
            self.files.push_back(File { path, remaining, buffered: Bytes::new(), stored });
        }
        Ok(())
    }

    /// Adds the files of another sender.
    pub fn append(&mut self, mut other: Self) {
        self.files.append(&mut other.files);
    }

    /// Removes all files from the queue except the one with this path.
    pub fn retain_only(&mut self, path: &str) {
        self.files.retain(|file| file.path == path);
    }

    /// Removes the file with this path from the queue.
    pub fn remove(&mut self, path: &str) {
        self.files.retain(|file| file.path != path);
    }

    /// Returns the path and size of each file, in sending order.
    pub fn files(&self) -> impl Iterator<Item = (&str, u64)> {
        self.files.iter().map(|file| (file.path.as_str(), file.remaining))
    }

    /// Streams the chunks from a task that ends when the receiver is dropped, or after the first error.
    pub fn stream(mut self) -> ReceiverStream<anyhow::Result<FileChunk>> {
        let (sender, chunks) = mpsc::channel(READ_AHEAD_CHUNKS);
        let mut total_bytes = Some(self.files.iter().map(|file| file.remaining).sum());
        tokio::spawn(async move {
            while let Some(next) = self.next().await.transpose() {
                let total_bytes = total_bytes.take();
                let next = next.map(|(path, data)| FileChunk { path, data, total_bytes });
                let failed = next.is_err();
                if sender.send(next).await.is_err() || failed {
                    return;
                }
            }
        });
        ReceiverStream::new(chunks)
    }

    /// Returns the next chunk with its file's path. An empty file yields one empty chunk.
    async fn next(&mut self) -> anyhow::Result<Option<(String, Vec<u8>)>> {
        let Some(mut file) = self.files.pop_front() else { return Ok(None) };
        if let Some(stored) = file.stored.as_mut().filter(|_| file.buffered.is_empty()) {
            let part = self.store.part(&stored.job, stored.value, stored.next).await?;
            stored.next += 1;
            file.buffered = part.unwrap_or_default().into();
            let part_bytes = file.buffered.len() as u64;
            let has_expected_size =
                part_bytes <= file.remaining && (part_bytes > 0 || file.remaining == 0);
            ensure!(has_expected_size, "{} changed while it was being read", file.path);
        }
        let chunk = file.buffered.split_to(file.buffered.len().min(MAX_FILE_CHUNK_BYTES)).to_vec();
        file.remaining = file.remaining.saturating_sub(chunk.len() as u64);
        let path = file.path.clone();
        if file.remaining > 0 {
            self.files.push_front(file);
        }
        Ok(Some((path, chunk)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio_stream::StreamExt as _;
    use tributary_store::{CertifiedState, Commit, Store};

    /// A store with a job whose state and one sum have these sizes.
    async fn store(folder: &std::path::Path, state: usize, sum: usize) -> Store {
        let store = Store::open(&folder.join("a.db")).await.unwrap();
        store.submit("j", "n", "spec", "local", 5, None).await.unwrap();
        // The period 251 is prime, so that misordered chunks break the pattern.
        let bytes = |length: usize| (0..length).map(|i| (i % 251) as u8).collect::<Vec<u8>>();
        let certified =
            Some(CertifiedState { round: 0, bytes: bytes(state), certificate: vec![1] });
        let commit = Commit { certified, sum: Some((0, bytes(sum))), ..Commit::default() };
        store.commit("j", &commit).await.unwrap();
        store
    }

    #[tokio::test]
    async fn files_stream_in_bounded_chunks_with_the_total_size_first() {
        let dir = tempfile::tempdir().unwrap();
        let (state, sum) = (9 << 20, (4 << 20) + 5);
        let mut sender = FileSender::new(store(dir.path(), state, sum).await);
        sender.add("first", "text".to_owned());
        sender.add("empty", Vec::<u8>::new());
        sender.add_stored("state".into(), "j", LargeValue::State).await.unwrap();
        sender.add_stored("none".into(), "j", LargeValue::Sum(7)).await.unwrap();
        sender.add_stored("sum".into(), "j", LargeValue::Sum(0)).await.unwrap();
        let chunks: Vec<_> = sender.stream().collect().await;
        let chunks: Vec<FileChunk> = chunks.into_iter().map(Result::unwrap).collect();
        assert!(chunks.iter().all(|chunk| chunk.data.len() <= MAX_FILE_CHUNK_BYTES));
        assert_eq!(chunks[0].total_bytes, Some((4 + state + sum) as u64));
        assert!(chunks[1..].iter().all(|chunk| chunk.total_bytes.is_none()));
        let mut files: Vec<(&str, Vec<u8>)> = Vec::new();
        for chunk in &chunks {
            match files.last_mut().filter(|(path, _)| *path == chunk.path) {
                Some((_, file)) => file.extend(&chunk.data),
                None => files.push((chunk.path.as_str(), chunk.data.clone())),
            }
        }
        let sizes: Vec<_> = files.iter().map(|(path, file)| (*path, file.len())).collect();
        assert_eq!(sizes, [("first", 4), ("empty", 0), ("state", state), ("sum", sum)]);
        let in_order =
            |file: &[u8]| file.iter().enumerate().all(|(i, byte)| i % 251 == *byte as usize);
        assert!(files[2..].iter().all(|(_, file)| in_order(file)));
    }

    #[tokio::test]
    async fn value_replaced_during_streaming_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let store = store(dir.path(), 9 << 20, 1).await;
        let mut sender = FileSender::new(store.clone());
        sender.add_stored("state".into(), "j", LargeValue::State).await.unwrap();
        let certified = Some(CertifiedState { round: 1, bytes: vec![7; 9], certificate: vec![1] });
        store.commit("j", &Commit { certified, ..Commit::default() }).await.unwrap();
        let chunks: Vec<_> = sender.stream().collect().await;
        let last = chunks.last().unwrap().as_ref().unwrap_err().to_string();
        assert!(last.contains("changed while"), "{last}");
    }
}
