//! The model that a job trains: its shared state, and the server's update rules.

pub mod centring;
pub(crate) mod clip_search;
pub mod history;
pub mod label_scale;
pub(crate) mod label_watch;
pub mod person_sizes;
pub mod recounts;
pub(crate) mod scaffold;
pub mod state;
pub mod word_weights;

pub use crate::family::layout;
pub use crate::spec::training::server_rule;
