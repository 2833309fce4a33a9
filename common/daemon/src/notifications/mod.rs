//! Delivers the events of a daemon's audit log to files, syslog, webhooks, OpenTelemetry collectors, mail and programs.
//! Delivery is in order and at least once, except for events that a target refuses permanently.
//!
//! Each target has its own task and a durable cursor in the log, which advances when the target has accepted the
//! preceding entries. A [`Source`] interprets the entries and stores the log and the cursors.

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
pub use notice::{EventSummary, Sender, expires_soon};
pub use target::Target;

#[cfg(test)]
mod tests;
