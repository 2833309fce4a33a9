//! Copies of the audit log that span a restore.
//!
//! A restored state continues its audit log from the end of the backup. A log collector that received later entries
//! before the restore therefore holds two branches, and the abandoned one lists the events that the state has lost.

use std::collections::{HashMap, HashSet};

use tributary_ledger::{Entry, Head, verify_lines_after};
use tributary_secagg::VerifyingKey;

/// The kinds of entries with which a state continues from an earlier point.
const ROLLBACKS: [&str; 2] = ["backup-restored", "state-reopened"];

/// A copy of the audit log, split at its restores.
#[derive(Debug)]
pub struct Branches {
    /// The lines of the audit log as it was at the copy's end.
    pub current: Vec<String>,
    /// The entries that restores have dropped, in the order of the copy.
    pub lost: Vec<Entry>,
}

impl Branches {
    /// Splits a copy. Returns `None` unless every line is signed and follows an earlier one, and every branch begins with a
    /// restore. Lines may be repeated, because a restored state sends some again.
    pub fn split(lines: &[String], key: &VerifyingKey) -> Option<Self> {
        let mut entries: Vec<(Entry, &String)> = Vec::new();
        let mut by_hash = HashMap::new();
        for line in lines {
            let entry: Entry = serde_json::from_str(line).ok()?;
            let parent = by_hash.get(&entry.previous).and_then(|&at: &usize| entries.get(at));
            let head = parent.map_or_else(Head::default, |(parent, _)| Head {
                length: parent.sequence + 1,
                hash: parent.hash.clone(),
            });
            verify_lines_after(head, line.as_bytes(), &key.0, |_| {}).ok()?;
            if by_hash.contains_key(&entry.hash) {
                continue;
            }
            let continues = entries.last().is_none_or(|(last, _)| last.hash == entry.previous);
            if !continues && !ROLLBACKS.contains(&entry.kind.as_str()) {
                return None;
            }
            by_hash.insert(entry.hash.clone(), entries.len());
            entries.push((entry, line));
        }
        entries.iter().find(|(entry, _)| ROLLBACKS.contains(&entry.kind.as_str()))?;
        let parent = |&at: &usize| by_hash.get(&entries.get(at)?.0.previous).copied();
        let current_branch: HashSet<_> =
            std::iter::successors(entries.len().checked_sub(1), parent).collect();
        let mut branches = Self { current: Vec::new(), lost: Vec::new() };
        for (at, (entry, line)) in entries.into_iter().enumerate() {
            if current_branch.contains(&at) {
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

        let found = split(&[&first, &second, &revoked, &second, &restore, &next]).unwrap();
        assert_eq!(found.current, [&first, &second, &restore, &next].map(String::clone));
        assert_eq!(found.describe_lost(), "  entry 3  2026-01-01T00:00:00Z  revoked  {}\n");

        // A newer backup turns up and is restored, which abandons the first restore's branch.
        let again = append(&mut chain, "backup-restored");
        let found = split(&[&first, &second, &revoked, &restore, &next, &again]).unwrap();
        assert_eq!((found.current.len(), found.lost.len()), (4, 2));

        let other = append(&mut forged, "admitted");
        let changed = revoked.replace("revoked", "renewed");
        assert!(split(&[&first, &second, &revoked, &other, &restore]).is_none());
        assert!(split(&[&first, &second, &changed, &restore]).is_none());
        assert!(split(&[&first, &revoked, &restore]).is_none(), "a line is missing");
        assert!(split(&[&first, &second, &second]).is_none(), "nothing was restored");
    }
}
