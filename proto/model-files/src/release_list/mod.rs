//! The signed list of releases, which gives each model of a federation its name, version and state.
//!
//! A list only grows: no release leaves it, no recall or withdrawal is undone, and a promotion is only overruled by a later
//! one. A stale list is therefore recognised by its content. Readers ignore fields that they do not know. This module does not
//! decide who may receive a model.

mod current;
mod outputs;
pub mod page;

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize};
use tributary_job::spec::is_printable;
use tributary_secagg::{Digest, Identity, VerifyingKey};

pub use self::current::{find_current, is_first_version, mark_superseded};
pub use self::outputs::{Change, Column, Outputs};

/// The file beside an exported model that has its entry, if the model was not current at the time of the export.
pub const STATE_FILE: &str = "release-state.json";

/// The end of an address that names a model's current version.
pub const CURRENT: &str = "@current";

/// Minimum length of a hash prefix that names a release.
const MIN_HASH_DIGITS: usize = 8;

/// One version of a model.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// The job's name, preceded by `PROJECT/` if the job belongs to a project.
    pub name: String,
    /// The version, counted from 1 for each name.
    pub version: u32,
    /// The job's identifier.
    pub job: String,
    /// The job's hash, hex.
    pub hash: String,
    /// The job's dataset.
    pub dataset: String,
    /// The day on which the job ended, `YYYY-MM-DD`.
    pub date: String,
    /// When the version was assigned, in Unix seconds.
    pub listed_at: i64,
    /// The main metric with its interval, for display.
    pub quality: String,
    /// The records on which the quality was measured, for display. Empty if that is unknown.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub measured_on: String,
    /// Whether the job reached its planned end.
    pub finished: bool,
    /// The hashes of the jobs that the model's weights come from.
    pub builds_on: BTreeSet<String>,
    /// The version that takes precedence, as [`mark_superseded`] derives it. A candidate has one too.
    pub superseded_by: Option<u32>,
    /// A digest of what the model predicts, unless that is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub target: Option<String>,
    /// The columns of the model's predictions, unless they are unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outputs: Option<Outputs>,
    /// Whether the model has never been current, and becomes so only by a promotion.
    #[serde(default)]
    pub candidate: bool,
    /// The latest promotion of this version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promotion: Option<Promotion>,
    /// For an agency's current version: the federation's current version, if the agency does not receive that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub withheld: Option<u32>,
    /// The days on which datasets in the model were withdrawn.
    pub withdrawn: BTreeSet<String>,
    /// The recall of this model, or of one that it builds on.
    pub recall: Option<Recall>,
}

/// The central team's decision that a model must no longer be used.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recall {
    /// The identifier of the job whose model the central team named.
    pub job: String,
    /// The day of the recall, `YYYY-MM-DD`.
    pub date: String,
    /// The central team's reason.
    pub reason: String,
}

/// The central team's decision that a version is current.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promotion {
    /// Greater than that of every earlier promotion. It follows the clock, so that a restored aggregator's next decision also
    /// outranks those that it has lost.
    pub order: u64,
    /// The day of the promotion, `YYYY-MM-DD`.
    pub date: String,
}

/// The releases to which one agency is entitled.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReleaseList {
    /// The agency.
    pub agency: String,
    /// The releases, oldest first.
    pub releases: Vec<Release>,
}

/// Why a signed list cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ListError {
    /// It is not the JSON of a list.
    #[error("the list of releases is malformed")]
    Json(#[from] serde_json::Error),
    /// Its signature or its addressee is wrong.
    #[error("the aggregator has not signed this list of releases for this agency")]
    Signature,
    /// An entry is unsafe to print or to use as a folder's name.
    #[error("the list of releases has an invalid hash or an unprintable text")]
    Entry,
}

/// A list's JSON with the aggregator's signature, hex.
#[derive(Serialize, Deserialize)]
struct Envelope {
    list: String,
    signature: String,
}

impl Release {
    /// Returns `NAME@VERSION`.
    #[must_use]
    pub fn address(&self) -> String {
        format!("{}@{}", self.name, self.version)
    }

    /// Whether `argument` is this release's address, its job's identifier or a prefix of its hash.
    #[must_use]
    pub fn is_named(&self, argument: &str) -> bool {
        argument == self.address()
            || argument == self.job
            || (self.is_current() && argument.strip_suffix(CURRENT) == Some(self.name.as_str()))
            || (argument.len() >= MIN_HASH_DIGITS && self.hash.starts_with(argument))
    }

    /// Whether this release is `NAME@current`.
    #[must_use]
    pub fn is_current(&self) -> bool {
        self.can_be_current() && self.superseded_by.is_none()
    }

    /// Whether this release may be promoted.
    #[must_use]
    pub fn can_be_current(&self) -> bool {
        self.finished && self.recall.is_none()
    }

    /// Whether the two models are known to differ in a target or its positive class.
    #[must_use]
    pub fn has_other_target(&self, other: &Self) -> bool {
        self.target.as_ref().zip(other.target.as_ref()).is_some_and(|(own, other)| own != other)
    }

    /// Returns what a reader of the predictions of `earlier` loses if this version replaces it. Where either has no known
    /// columns, only the targets are compared.
    #[must_use]
    pub fn find_changes(&self, earlier: &Self) -> Vec<Change> {
        match (&self.outputs, &earlier.outputs) {
            (Some(own), Some(other)) if !own.is_empty() && !other.is_empty() => {
                let changes = own.find_changes(other);
                let has_added_target = changes.is_empty() && self.has_other_target(earlier);
                if has_added_target { vec![Change::AddedTarget] } else { changes }
            }
            _ => Vec::from_iter(self.has_other_target(earlier).then_some(Change::Meaning)),
        }
    }

    /// Returns the release without the names of its columns, which may be thousands.
    #[must_use]
    pub fn without_column_names(mut self) -> Self {
        self.outputs.iter_mut().for_each(Outputs::omit_names);
        self
    }

    /// Returns the order of the latest promotion, which ranks above `None`.
    #[must_use]
    pub fn promotion_order(&self) -> Option<u64> {
        self.promotion.as_ref().map(|promotion| promotion.order)
    }

    /// Records a promotion, unless a later one is known.
    pub fn promote(&mut self, promotion: Promotion) {
        if self.promotion_order() < Some(promotion.order) {
            (self.candidate, self.promotion) = (false, Some(promotion));
        }
    }

    /// Whether the model is recalled or affected by a withdrawal.
    #[must_use]
    pub fn needs_attention(&self) -> bool {
        self.recall.is_some() || !self.withdrawn.is_empty()
    }

    /// Returns the most serious state that applies, as one word for scripts.
    #[must_use]
    pub fn state(&self) -> &'static str {
        let states = [
            (self.recall.is_some(), "recalled"),
            (!self.withdrawn.is_empty(), "affected-by-withdrawal"),
            (self.candidate, "candidate"),
            (!self.finished, "unfinished"),
            (self.superseded_by.is_some(), "superseded"),
        ];
        states.into_iter().find(|(applies, _)| *applies).map_or("current", |(_, state)| state)
    }

    /// Describes the state with its cause.
    #[must_use]
    pub fn describe_state(&self) -> String {
        if let Some(Recall { job, date, reason }) = &self.recall {
            let source = if *job == self.job {
                String::new()
            } else {
                format!(", because it builds on job {job}")
            };
            return format!("recalled since {date}{source} ({reason})");
        }
        let standing = match (self.superseded_by, self.withheld, &self.promotion) {
            _ if self.candidate => "a candidate".to_owned(),
            _ if !self.finished => "unfinished".to_owned(),
            (Some(version), ..) => format!("superseded by version {version}"),
            (_, Some(version), _) => {
                format!("current at this agency, which does not receive version {version}")
            }
            (.., Some(Promotion { date, .. })) => format!("current, promoted on {date}"),
            _ => "current".to_owned(),
        };
        match self.withdrawn.last() {
            Some(date) => format!("{standing}, and affected by a withdrawal of data on {date}"),
            None => standing,
        }
    }

    /// Returns the entry as the commands print it, with its address and state.
    #[must_use]
    pub fn to_report(&self) -> serde_json::Value {
        let mut report = serde_json::json!(Self { outputs: None, ..self.clone() });
        report["model"] = self.address().into();
        report["state"] = self.state().into();
        report
    }

    /// Writes [`STATE_FILE`] beside the exported file `model`, or removes it if there is nothing to warn of.
    ///
    /// # Errors
    /// From the file system.
    pub fn save_beside(&self, model: &Path) -> std::io::Result<()> {
        let path = model.with_file_name(STATE_FILE);
        if self.needs_attention() || self.superseded_by.is_some() {
            return std::fs::write(path, self.to_report().to_string());
        }
        if Self::read_beside(model, &self.hash).is_some() {
            std::fs::remove_file(path)?;
        }
        Ok(())
    }

    /// Reads the [`STATE_FILE`] beside `model`, if it is about the job with this hash.
    #[must_use]
    pub fn read_beside(model: &Path, hash: &str) -> Option<Self> {
        let text = std::fs::read(model.with_file_name(STATE_FILE)).ok()?;
        let release: Self = serde_json::from_slice(&text).ok()?;
        (release.hash == hash && release.is_valid()).then_some(release)
    }

    /// Whether the hash is well formed, and all that is displayed is printable.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let texts = [
            &self.to_string(),
            &self.job,
            &self.dataset,
            &self.date,
            &self.quality,
            &self.measured_on,
        ];
        hex::decode(&self.hash).is_ok_and(|hash| hash.len() == 32 && hex::encode(hash) == self.hash)
            && texts.iter().all(|text| text.chars().all(is_printable))
    }
}

impl fmt::Display for Release {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the model {} is {}", self.address(), self.describe_state())?;
        if self.needs_attention() {
            f.write_str("; exported copies cannot be taken back, so tell everyone who has one")?;
        }
        Ok(())
    }
}

impl ReleaseList {
    /// Returns the signed form, which is sent and stored.
    ///
    /// # Errors
    /// If the list cannot be serialised.
    pub fn sign(&self, aggregator: &Identity) -> Result<Vec<u8>, ListError> {
        let list = serde_json::to_string(self)?;
        let signature = hex::encode(aggregator.sign(&hash_list(&list).0));
        Ok(serde_json::to_vec(&Envelope { list, signature })?)
    }

    /// Reads a list that `aggregator` has signed for `agency`.
    ///
    /// # Errors
    /// If it is any other text.
    pub fn from_signed(
        signed: &[u8],
        aggregator: VerifyingKey,
        agency: &str,
    ) -> Result<Self, ListError> {
        let Envelope { list, signature } = serde_json::from_slice(signed)?;
        let signature = hex::decode(signature).unwrap_or_default();
        aggregator.verify(&hash_list(&list).0, &signature).map_err(|_| ListError::Signature)?;
        let list: Self = serde_json::from_str(&list)?;
        if list.agency != agency {
            return Err(ListError::Signature);
        }
        if list.releases.iter().all(Release::is_valid) { Ok(list) } else { Err(ListError::Entry) }
    }

    /// Returns the release of the job with this hash.
    #[must_use]
    pub fn find(&self, hash: &str) -> Option<&Release> {
        self.releases.iter().find(|release| release.hash == hash)
    }

    /// Returns the current version of a name.
    #[must_use]
    pub fn current(&self, name: &str) -> Option<&Release> {
        self.releases.iter().find(|release| release.name == name && release.is_current())
    }

    /// Whether this list has every release, recall, withdrawal and promotion of `earlier`, lowers no version, and has a
    /// promotion for each former candidate.
    #[must_use]
    pub fn covers(&self, earlier: &Self) -> bool {
        earlier.releases.iter().all(|old| {
            self.find(&old.hash).is_some_and(|new| {
                new.name == old.name
                    && new.version >= old.version
                    && new.withdrawn.is_superset(&old.withdrawn)
                    && (new.recall.is_some() || old.recall.is_none())
                    && new.promotion_order() >= old.promotion_order()
                    && (new.candidate || new.promotion.is_some() || !old.candidate)
            })
        })
    }
}

fn hash_list(list: &str) -> Digest {
    tributary_secagg::hash("tributary/release-list/v1", &[list.as_bytes()])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(change: fn(&mut Release)) -> ReleaseList {
        let recall =
            Recall { job: "toy-1".into(), date: "2027-01-02".into(), reason: "bad".into() };
        let mut release = Release {
            name: "toy".into(),
            version: 2,
            hash: "ab".repeat(32),
            withdrawn: ["2027-01-01".to_owned()].into(),
            recall: Some(recall),
            promotion: Some(Promotion { order: 7, date: "2027-01-01".into() }),
            ..Release::default()
        };
        change(&mut release);
        ReleaseList { agency: "nih".into(), releases: vec![release] }
    }

    #[test]
    fn a_list_needs_the_right_signer_and_agency_and_valid_entries() {
        let [key, other] = [1, 2].map(|seed| Identity::from_seed(&[seed; 32]).unwrap());
        let read = |list: ReleaseList, signer: &Identity, agency: &str| {
            ReleaseList::from_signed(&list.sign(signer).unwrap(), key.verifying_key(), agency)
        };
        assert_eq!(read(list(|_| ()), &key, "nih").unwrap(), list(|_| ()));
        for (signer, agency) in [(&other, "nih"), (&key, "va")] {
            assert!(matches!(read(list(|_| ()), signer, agency), Err(ListError::Signature)));
        }
        for invalid in [list(|one| one.hash = "..".into()), list(|one| one.name.push('\n'))] {
            assert!(matches!(read(invalid, &key, "nih"), Err(ListError::Entry)));
        }
    }

    #[test]
    fn a_stale_list_does_not_cover_a_newer_one() {
        let newer = list(|_| ());
        for stale in [
            ReleaseList::default(),
            list(|one| one.recall = None),
            list(|one| one.withdrawn.clear()),
            list(|one| one.version = 1),
            list(|one| one.promotion = None),
            list(|one| one.promotion.iter_mut().for_each(|promotion| promotion.order = 6)),
            list(|one| (one.candidate, one.promotion) = (true, None)),
        ] {
            assert!(newer.covers(&stale) && !stale.covers(&newer), "{stale:?}");
        }
        let candidate = list(|one| (one.candidate, one.promotion) = (true, None));
        assert!(!list(|one| one.promotion = None).covers(&candidate));
    }
}
