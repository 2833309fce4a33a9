//! A daemon's data directory: its lock, file permissions, free space and backups.

pub mod archive;
pub mod disk;
pub mod file_modes;
pub mod heartbeat;
pub mod lock;
pub mod restore_marker;
