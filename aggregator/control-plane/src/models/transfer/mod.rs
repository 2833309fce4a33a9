//! Streams large files from the store to a user, in chunks.

pub mod file_archive;
pub mod file_receiver;
pub mod file_sender;
pub(crate) mod replies;
