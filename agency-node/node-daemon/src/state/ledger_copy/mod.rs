//! A copy of the budget ledger in a second folder or a bucket, from which a node that lost its disk restores every
//! charge and every refusal.
//!
//! The file `newest.jsonl` has a signed [`Header`] and the last 1 to 64 entries. Earlier entries are in files of 64,
//! which never change and are written first, so one atomic write commits each update. This module is independent of the
//! database: the storage decides when the copy may be written.

mod decisions;
mod header;
mod place;
mod settings;

use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use tributary_ledger::{Entry, Head};
use tributary_secagg::Identity;

pub use self::decisions::{CopiedDecisions, DECISIONS, Decisions};
pub use self::header::Header;
use self::place::Place;
pub use self::settings::{LedgerCopyConfig, SECTION, SERVICE_FOLDER};
use crate::state::ledger_head::head_after;

/// The file with the header and the last entries.
const NEWEST: &str = "newest.jsonl";

/// Number of entries in each of the other files.
const SEGMENT_ENTRIES: u64 = 64;

/// A handle to the copy. Creating it accesses nothing.
#[derive(Debug)]
pub struct LedgerCopy {
    settings: LedgerCopyConfig,
    data_dir: PathBuf,
    place: OnceLock<Place>,
}

/// The header of a copy with some of its entries.
#[derive(Debug)]
pub struct CopiedLedger {
    /// The header.
    pub header: Header,
    /// The entries as JSON lines.
    pub lines: Vec<String>,
}

/// A copy that cannot be used.
#[derive(Debug, Clone, thiserror::Error)]
#[error("the copy of the budget ledger in {location} {problem}")]
pub struct CopyError {
    /// The folder or bucket.
    pub location: String,
    /// The problem.
    pub problem: CopyProblem,
}

/// Why a copy cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum CopyProblem {
    /// The folder or bucket cannot be read or written.
    #[error("cannot be reached: {0}")]
    Unreachable(String),
    /// The folder or bucket holds no copy.
    #[error("is not there: check the location, and that its disk or share is mounted")]
    Absent,
    /// A file is missing, truncated or altered.
    #[error("is damaged: {0}")]
    Damaged(String),
    /// The node has stopped writing to the copy.
    #[error("was turned off or moved by `tributary node budget copy`, so it lacks later charges")]
    Closed,
    /// Another signing key wrote the copy.
    #[error("belongs to another node, whose signing key is {0}")]
    Foreign(String),
    /// The copy has more entries than the node's ledger.
    #[error(
        "has {copied} entries, but this node's ledger has {own}: an older state was restored, or a copy of this node has \
         run elsewhere"
    )]
    Ahead {
        /// The number of entries in the copy.
        copied: u64,
        /// The number of entries in the node's ledger.
        own: u64,
    },
    /// The copy has entries that differ from those of the node's ledger.
    #[error("differs from this node's ledger, and may hold charges that are missing here")]
    Forked,
}

impl CopyError {
    /// Returns the `agency-node` commands, without options for the data directory, that let the node continue.
    pub fn remedy(&self) -> Vec<String> {
        match self.problem {
            CopyProblem::Unreachable(_) | CopyProblem::Absent | CopyProblem::Foreign(_) => {
                vec!["budget copy NEW-FOLDER".to_owned()]
            }
            CopyProblem::Damaged(_) | CopyProblem::Closed => vec!["budget copy".to_owned()],
            CopyProblem::Ahead { .. } => vec!["budget recover --ledger-copy".to_owned()],
            CopyProblem::Forked => [
                "budget export --ledger-copy --out other.jsonl",
                "budget absorb other.jsonl",
                "budget copy",
            ]
            .map(str::to_owned)
            .into(),
        }
    }

    /// Describes the problem, its consequence for the daemon, and the remedy.
    pub fn explain(&self) -> String {
        let commands =
            self.remedy().into_iter().map(|command| format!("`tributary node {command}`"));
        let lead = match self.problem {
            CopyProblem::Unreachable(_) | CopyProblem::Absent => {
                "It resumes automatically when the copy is back. If the copy is permanently lost, run"
            }
            _ => "Run",
        };
        let commands = commands.collect::<Vec<_>>().join(", then ");
        format!("{self}. The node answers nothing that it cannot copy. {lead} {commands}")
    }
}

impl LedgerCopy {
    /// Creates the handle.
    pub fn new(settings: LedgerCopyConfig, data_dir: &Path) -> Self {
        Self { settings, data_dir: data_dir.to_owned(), place: OnceLock::new() }
    }

    /// Returns the settings.
    pub fn settings(&self) -> &LedgerCopyConfig {
        &self.settings
    }

    /// Returns the error for a problem with this copy.
    pub fn error(&self, problem: CopyProblem) -> CopyError {
        CopyError { location: self.settings.location.clone(), problem }
    }

    /// Returns the verified header, and the unverified lines from [`first_rewritten`] on.
    ///
    /// # Errors
    /// Fails if the copy is unreachable or absent, or its header is damaged.
    pub async fn read_newest(&self) -> Result<CopiedLedger, CopyError> {
        let lines = self.read_file(NEWEST).await?.ok_or_else(|| self.error(CopyProblem::Absent))?;
        let mut lines = lines.into_iter();
        let header = lines.next().as_deref().and_then(Header::verify);
        let header =
            header.ok_or_else(|| self.damaged(format!("{NEWEST} has no valid first line")))?;
        Ok(CopiedLedger { header, lines: lines.collect() })
    }

    /// Returns the whole copy, after checking that its hash chain ends at the signed head.
    ///
    /// # Errors
    /// As [`LedgerCopy::read_newest`], or if an entry is missing or altered.
    pub async fn read_all(&self) -> Result<CopiedLedger, CopyError> {
        let CopiedLedger { header, lines: newest } = self.read_newest().await?;
        let mut lines = Vec::new();
        for segment in 0..first_rewritten(header.head.length) / SEGMENT_ENTRIES {
            let name = segment_name(segment * SEGMENT_ENTRIES);
            let found = self.read_file(&name).await?;
            lines.extend(found.ok_or_else(|| self.damaged(format!("{name} is missing")))?);
        }
        lines.extend(newest);
        let mut head = Head::default();
        let intact = lines.iter().map_while(|line| {
            let entry: Entry = serde_json::from_str(line).ok()?;
            let follows = entry.sequence == head.length && entry.previous == head.hash;
            let is_intact =
                entry.expected_hash().ok()? == entry.hash && entry.to_line().ok()? == *line;
            (follows && is_intact).then(|| head = head_after(&entry))
        });
        let intact = intact.count();
        if head != header.head || intact != lines.len() {
            let length = header.head.length;
            return Err(
                self.damaged(format!("only the first {intact} of its {length} entries are intact"))
            );
        }
        Ok(CopiedLedger { header, lines })
    }

    /// Returns whether one of the files of 64 entries shows, without the header, that the copy had more than `length`
    /// entries.
    ///
    /// # Errors
    /// Fails if the copy cannot be reached.
    pub async fn has_segment_beyond(&self, length: u64) -> Result<bool, CopyError> {
        Ok(self.read_file(&segment_name(first_rewritten(length))).await?.is_some())
    }

    /// Stores the end of a ledger. `lines` must begin at entry 0, or at [`first_rewritten`] of the copy's length.
    ///
    /// # Errors
    /// Fails if the copy cannot be written.
    pub async fn write(
        &self,
        lines: &[String],
        identity: &Identity,
        is_closed: bool,
    ) -> Result<(), CopyError> {
        let last = lines.last().map(|line| serde_json::from_str::<Entry>(line)).transpose();
        let last = last.map_err(|_| self.damaged("the last entry cannot be read".to_owned()))?;
        let head = last.as_ref().map(head_after).unwrap_or_default();
        let mut first = head.length.saturating_sub(lines.len() as u64);
        let mut segments = lines.chunks(SEGMENT_ENTRIES as usize);
        let newest = segments.next_back().unwrap_or_default();
        for segment in segments {
            self.write_file(&segment_name(first), segment).await?;
            first += SEGMENT_ENTRIES;
        }
        let header = Header::sign(identity, &head, is_closed);
        self.write_file(NEWEST, &[&[header], newest].concat()).await
    }

    fn place(&self) -> Result<&Place, String> {
        if let Some(place) = self.place.get() {
            return Ok(place);
        }
        let place = Place::open(&self.settings, &self.data_dir)?;
        Ok(self.place.get_or_init(|| place))
    }

    async fn read_file(&self, name: &str) -> Result<Option<Vec<String>>, CopyError> {
        let bytes = async { self.place()?.read(name).await }.await;
        let bytes = bytes.map_err(|why| self.error(CopyProblem::Unreachable(why)))?;
        Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).lines().map(str::to_owned).collect()))
    }

    async fn write_file(&self, name: &str, lines: &[String]) -> Result<(), CopyError> {
        let written = async { self.place()?.write(name, lines.join("\n") + "\n").await }.await;
        written.map_err(|why| self.error(CopyProblem::Unreachable(why)))
    }

    fn damaged(&self, why: String) -> CopyError {
        self.error(CopyProblem::Damaged(why))
    }
}

/// Returns the number of the first entry that an update of a copy with `length` entries writes.
pub fn first_rewritten(length: u64) -> u64 {
    length.saturating_sub(1) / SEGMENT_ENTRIES * SEGMENT_ENTRIES
}

fn segment_name(first_entry: u64) -> String {
    format!("entries-{first_entry:012}.jsonl")
}

#[cfg(test)]
mod tests;
