//! Runs a streaming reader on its own thread and passes its output through a bounded queue.
//!
//! The readers of `zip` and `calamine` borrow the archive that they read, so one struct cannot own both the archive and
//! its reader. A thread can hold both on its stack. The thread also turns a panic inside these libraries into an error.

use std::io;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::{self, JoinHandle};

/// Maximum number of items in the queue. This bounds the memory of a reader that is ahead of its consumer.
const QUEUE_LENGTH: usize = 2;

/// The output of a reader thread. Dropping it stops the thread at its next item.
pub(super) struct Background<T> {
    queue: Receiver<T>,
    thread: Option<JoinHandle<io::Result<()>>>,
    /// The reader's error, repeated on later calls so that a failure never looks like the end of the file.
    failure: Option<String>,
}

impl<T: Send + 'static> Background<T> {
    /// Starts `read` on a new thread. `read` must return once sending to the queue fails, which means that this value
    /// was dropped.
    pub(super) fn spawn(
        read: impl FnOnce(&SyncSender<T>) -> io::Result<()> + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, queue) = sync_channel(QUEUE_LENGTH);
        let thread = thread::Builder::new().name("unpack".into()).spawn(move || read(&sender))?;
        Ok(Self { queue, thread: Some(thread), failure: None })
    }

    /// The next item, or `None` after the reader has finished without an error.
    pub(super) fn next(&mut self) -> io::Result<Option<T>> {
        if let Ok(item) = self.queue.recv() {
            return Ok(Some(item));
        }
        match self.thread.take().map(JoinHandle::join) {
            None | Some(Ok(Ok(()))) => {}
            Some(Ok(Err(error))) => self.failure = Some(error.to_string()),
            Some(Err(_)) => self.failure = Some("the file is corrupt: export it again".into()),
        }
        self.failure.clone().map_or(Ok(None), |failure| Err(io::Error::other(failure)))
    }
}
