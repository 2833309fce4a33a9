//! The aggregator's control plane: the user operations on jobs, studies, projects, the catalogue, models and members.
//!
//! All operations work on the store and the data directory. The crate is independent of node sessions and running
//! rounds, which are in `tributary-server`, and of the portal and the command line.

#[warn(clippy::indexing_slicing)]
pub mod api;
pub mod audit;
pub mod catalogue;
pub mod config;
pub mod data_dir;
pub mod error;
#[cfg(test)]
mod fixtures;
pub mod identity;
pub mod jobs;
pub mod membership;
pub mod models;
pub mod notices;
pub mod notifications;
pub mod planning;
pub mod project_file;
pub mod projects;
pub mod query;
pub mod studies;
pub mod submission;
pub mod text;
pub mod view;

// Other crates include the test fixtures too, so the fixtures refer to this crate by its external name.
#[cfg(test)]
extern crate self as tributary_control_plane;

/// The current time in Unix seconds.
pub fn unix_now() -> i64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    i64::try_from(now.unwrap_or_default().as_secs()).unwrap_or(i64::MAX)
}
