//! Whether a data steward's approval holds in every point; one that does not counts as none.
//!
//! Knows jobs and studies by their hashes alone.

use time::{Duration, OffsetDateTime};

use super::Consent;
use super::statement::{Approval, SignedApproval, parse_time};
use crate::policy;

/// The word for the dataset's version in an approval that holds for every version. No job can have one.
pub const ANY_VERSION: &str = "any";

/// How far an approval may lie in the future: clocks of two machines differ.
const SKEW: Duration = Duration::minutes(10);

/// Why an approval lets nothing run now. Words for the operator.
#[derive(Debug)]
pub(super) enum Lapse {
    /// It does not hold: a data steward has to decide.
    Void(String),
    /// Its dataset cannot be read, so that nobody can tell which version is there. It holds in all other points.
    Unreadable {
        /// What is wrong, and what to do.
        why: String,
        /// When the approval ends, RFC 3339.
        expires: String,
    },
}

impl From<String> for Lapse {
    fn from(why: String) -> Self {
        Self::Void(why)
    }
}

/// What an approval has to be for.
pub(super) struct Subject<'a> {
    /// This agency.
    pub(super) agency: &'a str,
    /// What it is.
    pub(super) kind: Kind,
    /// Its hash, hex.
    pub(super) hash: &'a str,
    /// The dataset that it is about.
    pub(super) dataset: &'a str,
    /// As [`Case::now`](super::Case::now).
    pub(super) now: Option<OffsetDateTime>,
    /// Columns that it reads and that the dataset's card hides; none of a study, which covers no such column.
    pub(super) hidden: Vec<String>,
    /// As [`Case::dataset_version`](super::Case::dataset_version).
    pub(super) dataset_version: &'a dyn Fn() -> Result<String, String>,
}

/// What can be approved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Job,
    /// Also for every version of its dataset.
    Study,
    /// As a study.
    Project,
}

impl Kind {
    fn word(self) -> &'static str {
        match self {
            Self::Job => "job",
            Self::Study => "study",
            Self::Project => "project",
        }
    }
}

impl Subject<'_> {
    /// Whether somebody is registered who may decide about it.
    pub(super) fn has_stewards(&self, policy: &policy::Approval, consent: &Consent) -> bool {
        policy.stewards_of(self.dataset).any(|name| consent.stewards.contains_key(name))
    }

    /// For whom it waits that nobody has approved, and what they can do.
    pub(super) fn nobody_yet(&self, policy: &policy::Approval, consent: &Consent) -> String {
        let may: Vec<_> = policy.stewards_of(self.dataset).collect();
        let registered = self.has_stewards(policy, consent);
        let short = self.hash.get(..12).unwrap_or(self.hash);
        match (may.is_empty(), registered) {
            (true, _) => format!(
                "no data steward may approve jobs on {}: name one in the policy under approval.stewards",
                self.dataset
            ),
            (_, false) => {
                format!("none of {} is registered here: `agency-node steward add`", may.join(", "))
            }
            (_, true) => {
                let who = match policy.people {
                    1 => may.join(" or "),
                    people => format!("{people} of {}", may.join(", ")),
                };
                format!("waits for {who}: `agency-node requests show {short}`")
            }
        }
    }

    /// Whether an approval holds.
    ///
    /// # Errors
    /// The first point in which it does not.
    pub(super) fn check(
        &self,
        policy: &policy::Approval,
        consent: &Consent,
        signed: &SignedApproval,
    ) -> Result<(), String> {
        match self.approved(policy, consent, signed) {
            Ok(_) => Ok(()),
            Err(Lapse::Void(why) | Lapse::Unreadable { why, .. }) => Err(why),
        }
    }

    /// The approval, if it holds.
    ///
    /// # Errors
    /// The first point in which it does not.
    pub(super) fn approved(
        &self,
        policy: &policy::Approval,
        consent: &Consent,
        signed: &SignedApproval,
    ) -> Result<Approval, Lapse> {
        let named = signed.read().map_err(|e| e.to_string())?;
        let steward = &named.steward;
        let key = consent.stewards.get(steward).ok_or_else(|| {
            format!("the approval is by {steward}, who is not registered here as a data steward")
        })?;
        let approval = signed.verify(key).map_err(|e| e.to_string())?;
        if !policy.may_approve(steward, self.dataset) {
            let why = format!(
                "{steward} may not approve jobs on {} by this agency's policy",
                self.dataset
            );
            return Err(why.into());
        }
        self.is_about(&approval)?;
        self.is_in_time(policy, &approval)?;
        self.has_seen_all(&approval)?;
        if self.kind != Kind::Job && approval.dataset_version == ANY_VERSION {
            return Ok(approval);
        }
        let version = (self.dataset_version)().map_err(|problem| Lapse::Unreadable {
            why: format!(
                "the dataset {} cannot be read now: {problem}. Bring it back: what was approved then goes on by itself, \
                 after a restart if the node was started meanwhile",
                self.dataset
            ),
            expires: approval.expires.clone(),
        })?;
        if version != approval.dataset_version {
            let what = self.kind.word();
            let why = format!(
                "the dataset {} has changed since {steward} approved the {what}: it was version {}, it is \
                 version {version}; the approval is void: approve the {what} again",
                self.dataset, approval.dataset_version
            );
            return Err(why.into());
        }
        Ok(approval)
    }

    fn is_about(&self, approval: &Approval) -> Result<(), String> {
        let points = [
            (self.kind.word(), approval.job.as_str(), self.hash),
            ("agency", approval.agency.as_str(), self.agency),
            ("dataset", approval.dataset.as_str(), self.dataset),
        ];
        match points.into_iter().find(|(_, approved, here)| approved != here) {
            Some((what, approved, here)) => {
                Err(format!("the approval is for {what} {approved}, not for {here}"))
            }
            None => Ok(()),
        }
    }

    fn has_seen_all(&self, approval: &Approval) -> Result<(), String> {
        let Some(seen) = &approval.hidden else { return Ok(()) };
        let new: Vec<&str> =
            self.hidden.iter().filter(|name| !seen.contains(name)).map(String::as_str).collect();
        match new.is_empty() {
            true => Ok(()),
            false => Err(format!(
                "the card of {} hides {} since {} approved the {}, which reads it: approve it again, or show the column",
                self.dataset,
                new.join(", "),
                approval.steward,
                self.kind.word()
            )),
        }
    }

    fn is_in_time(&self, policy: &policy::Approval, approval: &Approval) -> Result<(), String> {
        let now =
            self.now.ok_or("this node does not know the time; an approval that ends needs one")?;
        let times = (parse_time(&approval.issued), parse_time(&approval.expires));
        let (Some(issued), Some(expires)) = times else {
            return Err("the approval has no valid expiry time".into());
        };
        let steward = &approval.steward;
        if now >= expires {
            return Err(format!("the approval by {steward} expired at {}", approval.expires));
        }
        if issued > now + SKEW {
            return Err(format!(
                "the approval by {steward} is from the future ({}); check the clocks",
                approval.issued
            ));
        }
        if expires - issued > Duration::days(i64::from(policy.max_days)) {
            return Err(format!(
                "the approval by {steward} is valid for longer than the {} days that the policy allows",
                policy.max_days
            ));
        }
        Ok(())
    }
}
