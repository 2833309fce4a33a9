//! Commands that operators run on the aggregator's data directory.

pub(crate) mod archive;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod certificate;
pub(crate) mod check;
pub(crate) mod doctor;
pub(crate) mod follow;
pub(crate) mod init;
pub(crate) mod keys;
pub(crate) mod status;
pub(crate) mod store;

/// Formats a count with its noun, whose plural ends in "s": `1 job`, `2 jobs`.
fn format_count(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}
