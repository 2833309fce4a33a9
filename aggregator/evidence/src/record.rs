//! Reads a job log, verifies every line against the hash chain and the aggregator's key, and groups the entries by
//! kind.
//!
//! [`crate::replay`] checks that the entries agree with the sums and states.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use tributary_coordinator::record::{
    AbortEntry, AgencyEntry, KIND_ABORT, KIND_AGENCY, KIND_END, KIND_EPOCH, KIND_MANIFEST,
    KIND_RECOVERY, KIND_ROUND, KIND_UNMASKED, RecoveryEntry, RoundEntry,
};
use tributary_job::{AttemptKind, Plan};
use tributary_ledger::{Entry, Head, canonical_json, verify_lines_after};
use tributary_secagg::VerifyingKey;

use crate::error::EvidenceError;

/// The job log entry for a completed key agreement (key epoch).
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EpochEntry {
    /// The key epoch's number.
    pub epoch: u32,
    /// The hash of the key agreement's transcript, in hex.
    pub transcript: String,
    /// The jointly generated random value that selects the sparse masking graph, in hex; zero for the complete graph.
    pub coin: String,
}

impl EpochEntry {
    /// Returns the placeholder for a simulation without a key agreement.
    fn none() -> Self {
        Self { epoch: 0, transcript: String::new(), coin: String::new() }
    }
}

/// An accusation, with proof, that an agency violated the protocol.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Accusation {
    /// The agency.
    pub agency: String,
    /// The signed messages that prove the violation, in hex.
    pub evidence: String,
}

/// The job log entry that records the end of the job.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EndEntry {
    /// Whether the job ended successfully, with no round left to run.
    pub complete: bool,
    /// Why the job ended.
    pub reason: String,
    /// The number of certified rounds.
    pub rounds: u32,
    /// The number of attempts, over all rounds, that count towards the plan's limit on attempts.
    pub attempts: u32,
}

/// A certified round and the key epoch whose keys it used.
#[derive(Debug, Clone, PartialEq)]
pub struct CertifiedRound {
    /// The entry.
    pub entry: RoundEntry,
    /// The transcript hash of the key epoch, in hex.
    pub transcript: String,
}

/// A job log whose hash chain and signatures have been verified.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct JobLog {
    /// Whether the log states that vectors were added unmasked, so that no round has a certificate.
    pub unmasked: bool,
    /// Certified rounds in order, without the lost ones.
    pub rounds: Vec<CertifiedRound>,
    /// The certified rounds that restores of the aggregator have lost, in order.
    pub recoveries: Vec<RecoveryEntry>,
    /// Aborted attempts.
    pub aborts: Vec<AbortEntry>,
    /// Problems that agencies reported, and their departures and protocol faults.
    pub incidents: Vec<AgencyEntry>,
    /// Accusations that come with evidence.
    pub accusations: Vec<Accusation>,
    /// The last entry, if the job is over.
    pub end: Option<EndEntry>,
    /// The RFC 3339 timestamp of the last entry, by the aggregator's clock.
    pub last_entry_at: String,
    /// The head of the log.
    pub head: Head,
}

impl JobLog {
    /// Returns the number of certified rounds, including the lost ones.
    #[must_use]
    pub fn certified_rounds(&self) -> usize {
        self.rounds.len() + self.recoveries.iter().map(|lost| lost.rounds().len()).sum::<usize>()
    }

    /// Returns, for each agency, the number of certified rounds whose sums include it. A lost round counts for all that it
    /// may include.
    #[must_use]
    pub fn rounds_by_agency(&self) -> BTreeMap<&str, usize> {
        let logged = self.rounds.iter().map(|round| (&round.entry.survivors, 1));
        let lost = self.recoveries.iter().map(|lost| (&lost.agencies, lost.rounds().len()));
        let mut counts = BTreeMap::new();
        for (agencies, rounds) in logged.chain(lost) {
            for agency in agencies {
                *counts.entry(agency.as_str()).or_default() += rounds;
            }
        }
        counts
    }

    /// Returns the number of certified rounds whose sums include one of these agencies, counted as in [`Self::rounds_by_agency`].
    #[must_use]
    pub fn rounds_with_any(&self, agencies: &[&str]) -> usize {
        let logged = self.rounds.iter().map(|round| (&round.entry.survivors, 1));
        let lost = self.recoveries.iter().map(|lost| (&lost.agencies, lost.rounds().len()));
        let including = logged
            .chain(lost)
            .filter(|(included, _)| included.iter().any(|name| agencies.contains(&name.as_str())));
        including.map(|(_, rounds)| rounds).sum()
    }

    /// Returns the certificate of the last certified round, in hex.
    #[must_use]
    pub fn last_certificate(&self) -> Option<&str> {
        let logged = self.rounds.last().map(|last| (last.entry.round, &last.entry.certificate));
        let lost = self.recoveries.last().map(|lost| (lost.first_round, &lost.certificate));
        logged.max(lost).map(|(_, certificate)| certificate.as_str())
    }

    /// A sentence on the lost rounds for readers of the job's results; `None` if there are none.
    #[must_use]
    pub fn remark_on_lost_rounds(&self) -> Option<String> {
        let range = |lost: &RecoveryEntry| match lost.completed.saturating_sub(1) {
            last if last == lost.first_round => format!("round {last}"),
            last => format!("rounds {} to {last}", lost.first_round),
        };
        let ranges: Vec<String> = self.recoveries.iter().map(range).collect();
        (!ranges.is_empty()).then(|| {
            format!(
                "{} cannot be recomputed, because a restore of the aggregator lost the sums and log entries; \
                 a quorum of agencies has certified the resulting state",
                ranges.join(" and ")
            )
        })
    }

    /// Returns the number of training rounds that left the model unchanged because their only charged attempt failed.
    #[must_use]
    pub fn empty_rounds(&self) -> u32 {
        let empty = self.rounds.iter().filter(|r| r.entry.attempt_kind == AttemptKind::Empty);
        let empty = empty.filter(|r| !r.entry.is_lost_evaluation());
        u32::try_from(empty.count()).unwrap_or(u32::MAX)
    }

    /// Returns, for each certified round with dropouts, the agencies that were invited to one of its attempts but are
    /// not in its sum.
    #[must_use]
    pub fn dropouts(&self) -> BTreeMap<u32, Vec<String>> {
        let mut dropouts: BTreeMap<u32, Vec<String>> = BTreeMap::new();
        for CertifiedRound { entry, .. } in &self.rounds {
            let mut names = entry.dropped.clone();
            let aborted_attempts = self.aborts.iter().filter(|abort| abort.round == entry.round);
            for name in aborted_attempts.flat_map(|abort| &abort.cohort) {
                if !entry.survivors.contains(name) && !names.contains(name) {
                    names.push(name.clone());
                }
            }
            if !names.is_empty() {
                dropouts.insert(entry.round, names);
            }
        }
        dropouts
    }

    /// A sentence on the empty rounds for readers of the job's results; `None` if there are none.
    #[must_use]
    pub fn remark_on_empty_rounds(&self, plan: &Plan) -> Option<String> {
        let (empty, rounds) = (self.empty_rounds(), plan.schedule.training);
        let training = (empty > 0).then(|| {
            format!(
                "{empty} of {rounds} training rounds left the model unchanged, because an attempt failed after \
                 agencies may have charged privacy budget for it"
            )
        });
        let evaluation = self.rounds.iter().any(|r| r.entry.is_lost_evaluation()).then(|| {
            "the model is complete but has no metrics, because the evaluation failed after agencies may have charged \
             privacy budget for its only attempt"
                .to_owned()
        });
        training.into_iter().chain(evaluation).reduce(|first, second| format!("{first}; {second}"))
    }
}

/// An incremental reader of a growing job log, which verifies each line once.
#[derive(Debug, Default)]
pub struct JobLogReader {
    log: JobLog,
    /// The most recently read key epoch, which applies to the rounds that follow.
    epoch: Option<EpochEntry>,
}

/// Reads a job log that must begin with this manifest and be signed with this key.
///
/// # Errors
/// Fails at the first line that is changed, missing, out of order, forged or not understood.
pub fn read(path: &Path, manifest: &str, key: &[u8; 32]) -> Result<JobLog, EvidenceError> {
    let file = File::open(path).map_err(EvidenceError::io(path))?;
    parse(&path.display().to_string(), BufReader::new(file), manifest, key)
}

/// Parses and verifies a job log from a reader. `what` names the source in errors.
///
/// # Errors
/// As [`read`].
pub fn parse(
    what: &str,
    lines: impl BufRead,
    manifest: &str,
    key: &[u8; 32],
) -> Result<JobLog, EvidenceError> {
    Ok(JobLogReader::default().read_more(what, lines, manifest, key)?.log)
}

/// Reads a job log using the manifest and key in its own first entry. This shows internal consistency, but is only as
/// trustworthy as that manifest.
///
/// # Errors
/// As [`read`].
pub fn read_self_described(path: &Path) -> Result<JobLog, EvidenceError> {
    let text = std::fs::read_to_string(path).map_err(EvidenceError::io(path))?;
    let refuse = |problem: String| EvidenceError::refused(path.display().to_string(), problem);
    let first = text.lines().next().ok_or_else(|| refuse("is empty".into()))?;
    let entry: Entry = serde_json::from_str(first)
        .map_err(|e| refuse(format!("line 1: invalid log entry: {e}")))?;
    let manifest = canonical_json(&entry.body).map_err(|e| refuse(e.to_string()))?;
    let key = entry.body.get("aggregator_key").and_then(serde_json::Value::as_str);
    let key = key.and_then(|text| VerifyingKey::from_hex(text).ok());
    let key =
        key.ok_or_else(|| refuse("line 1: the aggregator key is missing or invalid".into()))?;
    read(path, &manifest, &key.0)
}

impl JobLogReader {
    /// Returns the log as read so far.
    #[must_use]
    pub fn log(&self) -> &JobLog {
        &self.log
    }

    /// Verifies and adds the next lines, as [`parse`] does.
    ///
    /// # Errors
    /// As [`read`].
    pub fn read_more(
        mut self,
        what: &str,
        lines: impl BufRead,
        manifest: &str,
        key: &[u8; 32],
    ) -> Result<Self, EvidenceError> {
        let refuse = |problem: String| EvidenceError::refused(what, problem);
        // A broken chain is reported in preference to an invalid entry.
        let mut added = Ok(());
        let head = verify_lines_after(self.log.head.clone(), lines, key, |entry| {
            if added.is_ok() {
                added = self.add_entry(entry, manifest);
            }
        });
        self.log.head = head.map_err(|e| refuse(e.to_string()))?;
        added.map_err(refuse)?;
        if self.log.head.length == 0 { Err(refuse("is empty".into())) } else { Ok(self) }
    }

    fn add_entry(&mut self, entry: &Entry, manifest: &str) -> Result<(), String> {
        let Self { log: job_log, epoch } = self;
        job_log.last_entry_at.clone_from(&entry.at);
        if entry.sequence == 0 {
            let recorded = canonical_json(&entry.body).map_err(|e| e.to_string())?;
            let mismatch_message =
                "does not begin with this run's manifest: it is the log of another job";
            let matches_manifest = entry.kind == KIND_MANIFEST && recorded == manifest;
            return if matches_manifest { Ok(()) } else { Err(mismatch_message.into()) };
        }
        if job_log.end.is_some() {
            return Err(format!(
                "line {}: unexpected entry after the end of the job",
                entry.sequence + 1
            ));
        }
        match entry.kind.as_str() {
            KIND_UNMASKED if entry.sequence == 1 => {
                job_log.unmasked = true;
                *epoch = Some(EpochEntry::none());
            }
            KIND_EPOCH => *epoch = Some(parse_body(entry)?),
            KIND_ROUND => {
                let transcript = epoch.as_ref().map(|epoch| epoch.transcript.clone());
                let transcript = transcript.ok_or_else(|| {
                    format!("line {}: a round precedes the first key epoch", entry.sequence + 1)
                })?;
                job_log.rounds.push(CertifiedRound { entry: parse_body(entry)?, transcript });
            }
            KIND_RECOVERY => job_log.recoveries.push(parse_body(entry)?),
            KIND_ABORT => job_log.aborts.push(parse_body(entry)?),
            KIND_AGENCY => {
                let incident: AgencyEntry = parse_body(entry)?;
                if let Some(evidence) = incident.evidence.clone() {
                    let agency = incident.agency.clone();
                    job_log.accusations.push(Accusation { agency, evidence });
                }
                job_log.incidents.push(incident);
            }
            KIND_END => job_log.end = Some(parse_body(entry)?),
            unknown_kind => {
                return Err(format!(
                    "line {}: unknown entry kind {unknown_kind:?}",
                    entry.sequence + 1
                ));
            }
        }
        Ok(())
    }
}

fn parse_body<T: DeserializeOwned>(entry: &Entry) -> Result<T, String> {
    serde_json::from_value(entry.body.clone())
        .map_err(|e| format!("line {}: {}: {e}", entry.sequence + 1, entry.kind))
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::{Value, json};
    use tributary_ledger::Chain;
    use tributary_secagg::Identity;

    /// Writes a job log of these entries and reads it back.
    fn reread(entries: &[(&str, Value)], manifest: &str) -> Result<JobLog, EvidenceError> {
        let identity = Identity::from_seed(&[7; 32]).unwrap();
        let mut chain = Chain::new();
        let lines: Vec<String> = entries
            .iter()
            .map(|(kind, body)| {
                let sign = |bytes: &[u8]| identity.sign(bytes);
                let entry = chain.append("2026-01-01T00:00:00Z", kind, body.clone(), sign);
                entry.unwrap().to_line().unwrap()
            })
            .collect();
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("rounds.jsonl");
        std::fs::write(&path, lines.join("\n")).unwrap();
        read(&path, manifest, &identity.verifying_key().0)
    }

    fn end() -> (&'static str, Value) {
        (KIND_END, json!({"complete": false, "reason": "x", "rounds": 0, "attempts": 2}))
    }

    #[test]
    fn entries_are_grouped_by_kind() {
        let manifest = (KIND_MANIFEST, json!({"a": 1}));
        let abort =
            json!({"round": 0, "attempt": 0, "cohort": ["a"], "late": [], "reason": "lost"});
        let epoch = json!({"epoch": 1, "transcript": "00", "coin": "00"});
        let log =
            reread(&[manifest, (KIND_EPOCH, epoch), (KIND_ABORT, abort), end()], r#"{"a":1}"#);
        let log = log.unwrap();
        assert_eq!((log.aborts.len(), log.head.length), (1, 4));
        assert_eq!(
            (log.end.unwrap().attempts, log.last_entry_at.get(..10)),
            (2, Some("2026-01-01"))
        );
    }

    #[test]
    fn inconsistent_job_logs_are_refused() {
        let manifest = || (KIND_MANIFEST, json!({"a": 1}));
        let error = |entries: &[(&str, Value)]| {
            let error = reread(entries, r#"{"a":1}"#).unwrap_err();
            assert!(matches!(error, EvidenceError::Refused { .. }), "{error}");
            error.to_string()
        };
        assert!(error(&[]).contains("empty"));
        assert!(error(&[(KIND_MANIFEST, json!({"a": 2}))]).contains("another job"));
        assert!(error(&[end()]).contains("another job"));
        assert!(error(&[manifest(), ("party", json!({}))]).contains("line 2: unknown entry kind"));
        assert!(
            error(&[manifest(), end(), end()])
                .contains("line 3: unexpected entry after the end of the job")
        );
        let (kind, mut body) = end();
        body["extra"] = json!(1);
        assert!(error(&[manifest(), (kind, body)]).contains("extra"));
        let round = json!({"round": 0, "attempt": 0, "operation": "training", "cohort": [],
            "survivors": [], "dropped": [], "ctx": "", "sum_root": "", "state_hash": "",
            "certificate": "", "bytes_up": 0, "millis": 0});
        assert!(error(&[manifest(), (KIND_ROUND, round)]).contains("precedes the first key epoch"));
    }
}
