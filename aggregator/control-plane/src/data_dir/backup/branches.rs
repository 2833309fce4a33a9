//! Copies of the audit log that span a restore.
//!
//! A restored aggregator continues its audit log from the last entry in the backup. A log collector that received later
//! entries before the restore therefore holds two branches, and the abandoned one lists the events that are missing
//! from the restored database.

use std::collections::{HashMap, HashSet};

use tributary_ledger::{Entry, Head, verify_lines_after};
use tributary_secagg::VerifyingKey;

/// The audit event kinds that mark a rollback of the aggregator's state to an earlier point.
const ROLLBACK_KINDS: [&str; 2] = ["backup-restored", "state-reopened"];

/// A copy of the audit log, split at its restores.
#[derive(Debug)]
pub struct Branches {
    /// The lines of the branch that leads to the copy's last entry.
    pub current: Vec<String>,
    /// The entries that restores have dropped, in the order of the copy.
    pub lost: Vec<Entry>,
}

impl Branches {
    /// Splits a copy of the audit log into its current branch and its lost entries. Returns `None` if it contains no
    /// restore, if a line's signature is invalid, if a line's predecessor in the hash chain is missing, or if a branch
    /// begins with anything but a restore. Lines may be repeated, because the aggregator resends some entries after a
    /// restore.
    pub fn split(lines: &[String], key: &VerifyingKey) -> Option<Self> {
        let mut entries: Vec<(Entry, &String)> = Vec::new();
        let mut by_hash = HashMap::new();
        for line in lines {
            let entry: Entry = serde_json::from_str(line).ok()?;
            let parent = by_hash.get(&entry.previous).and_then(|&index: &usize| entries.get(index));
            let head = parent.map_or_else(Head::default, |(parent, _)| Head {
                length: parent.sequence + 1,
                hash: parent.hash.clone(),
            });
            verify_lines_after(head, line.as_bytes(), &key.0, |_| {}).ok()?;
            if by_hash.contains_key(&entry.hash) {
                continue;
            }
            let extends_last_entry =
                entries.last().is_none_or(|(last, _)| last.hash == entry.previous);
            if !extends_last_entry && !ROLLBACK_KINDS.contains(&entry.kind.as_str()) {
                return None;
            }
            by_hash.insert(entry.hash.clone(), entries.len());
            entries.push((entry, line));
        }
        entries.iter().find(|(entry, _)| ROLLBACK_KINDS.contains(&entry.kind.as_str()))?;
        let parent = |&index: &usize| by_hash.get(&entries.get(index)?.0.previous).copied();
        let current_branch: HashSet<_> =
            std::iter::successors(entries.len().checked_sub(1), parent).collect();
        let mut branches = Self { current: Vec::new(), lost: Vec::new() };
        for (index, (entry, line)) in entries.into_iter().enumerate() {
            if current_branch.contains(&index) {
                branches.current.push(line.clone());
            } else {
                branches.lost.push(entry);
            }
        }
        Some(branches)
    }

    /// Formats the lost entries, one per line.
    pub fn describe_lost(&self) -> String {
        let line = |Entry { sequence, at, kind, body, .. }: &Entry| {
            format!("  entry {}  {at}  {kind}  {body}\n", sequence + 1)
        };
        self.lost.iter().map(line).collect()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use tributary_ledger::Chain;
    use tributary_secagg::Identity;

    use super::*;

    #[test]
    fn only_a_signed_restore_may_begin_a_branch() {
        let identity = Identity::generate().unwrap();
        let append = |chain: &mut Chain, kind: &str| {
            let entry = chain.append("2026-01-01T00:00:00Z", kind, json!({}), |b| identity.sign(b));
            entry.unwrap().to_line().unwrap()
        };
        let mut chain = Chain::new();
        let [first, second] = ["service-started", "enrolled"].map(|kind| append(&mut chain, kind));
        let (mut restored, mut forged) = (chain.clone(), chain.clone());
        let revoked = append(&mut chain, "revoked");
        let [restore, next] = ["backup-restored", "enrolled"].map(|k| append(&mut restored, k));
        let split = |lines: &[&String]| {
            let lines: Vec<String> = lines.iter().copied().cloned().collect();
            Branches::split(&lines, &identity.verifying_key())
        };

        let branches = split(&[&first, &second, &revoked, &second, &restore, &next]).unwrap();
        assert_eq!(branches.current, [&first, &second, &restore, &next].map(String::clone));
        assert_eq!(branches.describe_lost(), "  entry 3  2026-01-01T00:00:00Z  revoked  {}\n");

        // A newer backup is then restored, which abandons the first restore's branch.
        let second_restore = append(&mut chain, "backup-restored");
        let branches =
            split(&[&first, &second, &revoked, &restore, &next, &second_restore]).unwrap();
        assert_eq!((branches.current.len(), branches.lost.len()), (4, 2));

        let forged_entry = append(&mut forged, "admitted");
        let tampered_entry = revoked.replace("revoked", "renewed");
        assert!(split(&[&first, &second, &revoked, &forged_entry, &restore]).is_none());
        assert!(split(&[&first, &second, &tampered_entry, &restore]).is_none());
        assert!(split(&[&first, &revoked, &restore]).is_none(), "a line is missing");
        assert!(split(&[&first, &second, &second]).is_none(), "nothing was restored");
    }
}
