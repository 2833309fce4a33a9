//! Stores the budget ledger's head (its length and last hash) in a separate file, to detect a rolled-back database.
//!
//! A hash chain reveals modified, missing and reordered entries, but a truncated chain is still consistent. The head is
//! therefore also written to `book.head`, after every entry and before any message that depends on that entry is sent.
//! The stored head only moves forward. Neither the hash chain nor this file reveals that the whole data directory was
//! restored from a backup. For that case the aggregator reports the last head that it saw
//! ([`halt`](crate::state::halt)), and the operator stores heads off the machine (`tributary node budget show`).
//!
//! This module is independent of the database and of budget accounting.

use std::path::{Path, PathBuf};

use tributary_files::Flush;
use tributary_ledger::{Entry, Head};

/// The file's name in a node's data directory.
pub const FILE: &str = "book.head";

/// First line of the file. It is stored and read back: never reword it.
const TITLE: &str = "tributary budget book head, version 1";

/// The file that holds the budget ledger's head.
#[derive(Debug, Clone)]
pub struct LedgerHeadFile {
    path: PathBuf,
}

/// A mismatch between the head file and the database.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LedgerHeadError {
    /// Entries are missing at the end.
    #[error(
        "the budget ledger has {found} entries, but {path} says that it had {}: newer charges are missing (an older \
         database was restored, or it was truncated), so the node contributes to no job. Restore the newest {database}, \
         or recover the ledger from its copy (`tributary node budget recover --ledger-copy`) or from its newest export \
         (`tributary node budget recover --export FILE`); only if those \
         entries are permanently lost, write off the budgets with `tributary node budget recover --write-off`",
        head.length,
        path = path.display(),
        database = crate::state::schema::FILE
    )]
    Behind {
        /// The file.
        path: PathBuf,
        /// The head in the file.
        head: Head,
        /// The number of ledger entries in the database.
        found: u64,
    },
    /// The ledger's entry at the position of the stored head has another hash than the head file states.
    #[error(
        "entry {} of the budget ledger is not the one that {path} names ({}): this is another ledger, or it was \
         rewritten. The node contributes to no job until the right {database} and {path} are restored together. If the \
         right head file is lost and the ledger is known to be the newest, move the existing head file away and \
         accept the ledger with `tributary node budget recover --accept-head LENGTH:HASH`",
        head.length.saturating_sub(1),
        head.hash,
        path = path.display(),
        database = crate::state::schema::FILE
    )]
    Forked {
        /// The file.
        path: PathBuf,
        /// The head in the file.
        head: Head,
    },
    /// The file is gone.
    #[error(
        "{path} is missing, and without it the node cannot tell whether the budget ledger is the newest: restore the \
         file. If it is lost, compare `tributary node budget show` with a head or an export that was kept off this \
         machine, and if the ledger is the newest, accept it with `tributary node budget recover --accept-head \
         LENGTH:HASH`",
        path = path.display()
    )]
    Missing {
        /// The file.
        path: PathBuf,
    },
    /// The file's content cannot be parsed as a head.
    #[error(
        "{path} is not readable as the head of a budget ledger; treat it as lost: move it away and rerun the command",
        path = path.display()
    )]
    Malformed {
        /// The file.
        path: PathBuf,
    },
    /// A file system error.
    #[error(
        "cannot access the head file of the budget ledger: {0}; the node has sent nothing that it did not store \
         first. Free disk space or fix the permissions: a running node then resumes automatically"
    )]
    File(#[from] tributary_files::FileError),
}

impl LedgerHeadFile {
    /// The file in a data directory.
    pub fn in_dir(dir: &Path) -> Self {
        Self { path: dir.join(FILE) }
    }

    /// Returns the file's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Reads the head. Returns `None` if the file does not exist.
    ///
    /// # Errors
    /// Fails if the file cannot be read or parsed.
    pub fn read(&self) -> Result<Option<Head>, LedgerHeadError> {
        if !self.path.exists() {
            return Ok(None);
        }
        let text = tributary_files::read_marker(&self.path)?;
        let malformed = || LedgerHeadError::Malformed { path: self.path.clone() };
        parse(&text).map(Some).ok_or_else(malformed)
    }

    /// Advances the stored head.
    ///
    /// # Errors
    /// [`LedgerHeadError::Behind`] if the head in the file has more entries than `head`, or a file system error.
    pub fn advance(&self, head: &Head, flush: Flush) -> Result<(), LedgerHeadError> {
        if let Some(newest) = self.read()?.filter(|newest| newest.length > head.length) {
            let path = self.path.clone();
            return Err(LedgerHeadError::Behind { path, head: newest, found: head.length });
        }
        self.write(head, flush)
    }

    /// Sets the head unconditionally, on an operator's decision.
    ///
    /// # Errors
    /// Fails if the file cannot be written.
    pub fn set(&self, head: &Head) -> Result<(), LedgerHeadError> {
        self.write(head, Flush::Now)
    }

    fn write(&self, head: &Head, flush: Flush) -> Result<(), LedgerHeadError> {
        let text = format!("{TITLE}\n{}:{}\n", head.length, head.hash);
        Ok(tributary_files::write_marker(&self.path, text.as_bytes(), flush)?)
    }

    /// Checks that a ledger is up to date. `head` is the head file's content. The caller must read it before reading
    /// the ledger, because a running daemon could otherwise advance the head beyond the entries that were read. `since`
    /// is the sequence number of the first entry whose head was written to the file, or `None` if there is none.
    ///
    /// The ledger may be longer than the file says, after a crash between writing an entry to the database and updating
    /// the head file. Nothing that depends on such an entry has been sent.
    ///
    /// # Errors
    /// Fails if the head file is missing, or the ledger has never had the head that the file stores.
    pub fn check(
        &self,
        head: Option<Head>,
        ledger: &[Entry],
        since: Option<u64>,
    ) -> Result<(), LedgerHeadError> {
        let (path, found) = (self.path.clone(), ledger.len() as u64);
        let Some(head) = head else {
            // The head file may also be missing after a crash between the commit of entry `since` and the file's first
            // write.
            let may_have_crashed = |since: u64| found <= since.saturating_add(1);
            return match since {
                Some(since) if !may_have_crashed(since) => Err(LedgerHeadError::Missing { path }),
                _ => Ok(()),
            };
        };
        if found < head.length {
            return Err(LedgerHeadError::Behind { path, head, found });
        }
        if contains(ledger, &head) { Ok(()) } else { Err(LedgerHeadError::Forked { path, head }) }
    }
}

/// The head after an entry.
pub fn head_after(entry: &Entry) -> Head {
    Head { length: entry.sequence + 1, hash: entry.hash.clone() }
}

/// Returns whether a ledger has ever had this head.
pub fn contains(ledger: &[Entry], head: &Head) -> bool {
    match usize::try_from(head.length).ok().and_then(|length| length.checked_sub(1)) {
        Some(at) => ledger.get(at).is_some_and(|entry| head_after(entry) == *head),
        None => *head == Head::default(),
    }
}

fn parse(text: &str) -> Option<Head> {
    let mut lines = text.lines();
    let title = lines.next()?;
    let head = Head::parse(lines.next()?)?;
    (title == TITLE && lines.next().is_none()).then_some(head)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_ledger::Chain;

    /// Returns a ledger of `n` entries. Ledgers with different values of `start` differ in every entry.
    fn sample_ledger(n: u64, start: &str) -> Vec<Entry> {
        let mut chain = Chain::new();
        let body = |i| serde_json::json!({ "i": i, "start": start });
        (0..n).map(|i| chain.append("t", "k", body(i), |_| [0; 64]).unwrap()).collect()
    }

    #[test]
    fn truncated_or_forked_ledger_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let head_file = LedgerHeadFile::in_dir(dir.path());
        let entries = sample_ledger(4, "a");
        head_file.advance(&head_after(&entries[2]), Flush::Now).unwrap();
        let check = |ledger: &[Entry]| head_file.check(head_file.read().unwrap(), ledger, Some(0));
        check(&entries).unwrap();
        check(&entries[..3]).unwrap();
        for shorter in 0..3 {
            let error = check(&entries[..shorter]).unwrap_err();
            assert!(matches!(error, LedgerHeadError::Behind { .. }), "{error}");
            let text = error.to_string();
            assert!(text.contains("says that it had 3"), "{text}");
            assert!(text.contains("budget recover --export"), "{text}");
        }
        let other = check(&sample_ledger(4, "b")).unwrap_err();
        assert!(matches!(other, LedgerHeadError::Forked { .. }), "{other}");
    }

    #[test]
    fn stored_head_only_moves_forward() {
        let dir = tempfile::tempdir().unwrap();
        let head_file = LedgerHeadFile::in_dir(dir.path());
        let entries = sample_ledger(3, "a");
        head_file.advance(&head_after(&entries[1]), Flush::Now).unwrap();
        head_file.advance(&head_after(&entries[1]), Flush::Now).unwrap();
        let error = head_file.advance(&head_after(&entries[0]), Flush::Now).unwrap_err();
        assert!(matches!(error, LedgerHeadError::Behind { found: 1, .. }), "{error}");
        assert_eq!(head_file.read().unwrap(), Some(head_after(&entries[1])));
    }

    #[test]
    fn missing_or_malformed_head_file_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        let head_file = LedgerHeadFile::in_dir(dir.path());
        let entries = sample_ledger(3, "a");
        // A missing file is accepted if it was never written, or if a crash preceded its first write.
        assert_eq!(head_file.read().unwrap(), None);
        head_file.check(None, &entries, None).unwrap();
        head_file.check(None, &entries, Some(2)).unwrap();
        let missing = head_file.check(None, &entries, Some(1)).unwrap_err().to_string();
        assert!(missing.contains("budget recover --accept-head"), "{missing}");
        for text in ["", "3:00\n", &format!("{TITLE}\n3:{}\nmore\n", "0".repeat(64))] {
            std::fs::write(head_file.path(), text).unwrap();
            let error = head_file.read().unwrap_err();
            assert!(matches!(error, LedgerHeadError::Malformed { .. }), "{error}");
        }
    }
}
