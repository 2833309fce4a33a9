//! An entry of the record as targets get it. Whatever others have written in it stays text on one line, and is no link.

use std::time::{Duration, SystemTime};

use serde_json::{Value, json};
use tributary_ledger::Entry;
use tributary_value::calendar::utc;
use tributary_value::terminal::printable;

/// Longest text, characters. Chat tools refuse long ones, and the entry has all of it.
const MAX_TEXT_CHARS: usize = 1000;

/// Who tells.
#[derive(Debug, Clone)]
pub struct Sender {
    /// The program, as syslog names it.
    pub program: &'static str,
    /// Which of them: an agency, or the aggregator's host.
    pub name: String,
}

/// What an entry means to people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Meaning {
    /// Its word in `only`; none if it is for the whole record alone.
    pub kind: Option<&'static str>,
    /// What has happened, in a sentence.
    pub text: String,
}

/// What is sent.
#[derive(Debug, Clone)]
pub(super) struct Notice {
    /// The same whenever it is sent again: the entry's hash.
    pub(super) id: String,
    /// When it happened, RFC 3339.
    pub(super) at: String,
    pub(super) kind: String,
    pub(super) text: String,
    /// The signed line; empty in a test.
    pub(super) line: String,
    /// The entry's number in the record; 0 in a test.
    pub(super) sequence: u64,
}

impl Notice {
    pub(super) fn of(entry: Entry, line: String, meaning: &Meaning) -> Self {
        let kind = meaning.kind.map_or(entry.kind, str::to_owned);
        let text = safe_text(&meaning.text);
        Self { id: entry.hash, at: entry.at, kind, text, line, sequence: entry.sequence }
    }

    /// One that stands in no record.
    pub(super) fn test() -> Self {
        let now = std::time::UNIX_EPOCH.elapsed().unwrap_or_default();
        let by = printable(&tributary_process::operator());
        Self {
            id: format!("test-{}", now.as_nanos()),
            at: utc(now.as_secs()),
            kind: "test".into(),
            text: format!("a test by {by}: notices arrive here"),
            line: String::new(),
            sequence: 0,
        }
    }

    /// For programs.
    pub(super) fn json(&self, sender: &Sender) -> Value {
        let Self { id, at, kind, text, line, .. } = self;
        let entry: Value = serde_json::from_str(line).unwrap_or_default();
        let (program, from) = (sender.program, &sender.name);
        json!({ "id": id, "at": at, "kind": kind, "text": text, "program": program, "from": from, "entry": entry })
    }
}

/// Names the entries of one call for the log, by their `sequence`.
pub(super) fn entry_range(notices: &[Notice]) -> String {
    match notices {
        [] => "no entry".to_owned(),
        [only] => format!("entry {}", only.sequence),
        [first, .., last] => format!("entries {} to {}", first.sequence, last.sequence),
    }
}

/// Whether people should hear that a certificate ends: in its last week, and in the last quarter of its life, since it is
/// renewed when a third is left.
pub fn ends_soon(begins: SystemTime, ends: SystemTime, now: SystemTime) -> bool {
    const WEEK: Duration = Duration::from_secs(7 * 24 * 3600);
    let life = ends.duration_since(begins).unwrap_or_default();
    ends.duration_since(now).is_ok_and(|left| left < WEEK.min(life / 4))
}

/// Untrusted text as one bounded line without links.
pub(super) fn safe_text(text: &str) -> String {
    clipped(&without_links(&printable(text)), MAX_TEXT_CHARS)
}

/// Breaks up addresses: a notice comes under its sender's name, and may have anybody's words in it. The dots too, or mail
/// programs would make a link of the host alone.
fn without_links(text: &str) -> String {
    let word = |word: &str| match word.contains("://") || word.to_ascii_lowercase().contains("www.")
    {
        true => word.replace("://", "[:]//").replace('.', "[.]"),
        false => word.to_owned(),
    };
    text.split_inclusive(' ').map(word).collect()
}

/// A text of so many characters at most.
pub(super) fn clipped(text: &str, most: usize) -> String {
    match text.chars().nth(most) {
        Some(_) => text.chars().take(most.saturating_sub(3)).chain("...".chars()).collect(),
        None => text.to_owned(),
    }
}
