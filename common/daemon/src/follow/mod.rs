//! Follows a daemon's signed record, and tells files, syslog, web hooks, collectors, mail and programs of its entries: in order, and
//! at least once, except for what a target refuses permanently.
//!
//! Each target has a task of its own and a durable place in the record, which moves when the target has taken what lies
//! before it. It must not know what an entry means, nor where record and places are kept: a [`Source`] does.

mod chat;
mod commands;
mod config;
mod delivery;
mod file;
mod follower;
mod mail;
mod mailer;
mod metrics;
mod network;
mod notice;
mod otlp;
mod smtp;
mod syslog;
mod target;
mod web_hook;

pub use commands::{Command, check};
pub use config::FollowConfig;
pub use follower::{Follower, Source};
pub use mailer::{MailError, Mailer, MailerConfig, Paragraph, is_mail_address};
pub use metrics::FollowMetrics;
pub use notice::{Meaning, Sender, ends_soon};
pub use target::Target;

#[cfg(test)]
mod tests;
