//! The aggregator's own record: who let whom in or out, submitted, ended or took what, and when.
//! Hash-chained and signed with the key that agencies pin. What rounds did is in each job's record.
//!
//! An entry is written once the act is done, so a crash between the two leaves an act without an entry:
//! what it did is still in the database. What nobody waits for, such as a job's end, is found there and
//! gets its entry later ([`crate::notices`]). Nothing that a stranger can cause without a valid token is
//! written, and nothing that is secret.

use std::sync::Arc;

use anyhow::{Context, ensure};
use serde::Serialize;
use tributary_ledger::{Chain, Entry, Head, verify_lines};
use tributary_secagg::{Identity, VerifyingKey};
use tributary_store::{Occasion, Store, StoreError, UnnotedAnswer};
use tributary_value::calendar::utc;

use crate::data_dir::DataDir;
use crate::unix_now;

/// Who acts where nobody asked for it.
pub const SERVICE: &str = "service";

/// Begins the name of the condition that an agency is away.
/// It is stored and read back: never reword it.
pub(crate) const AWAY: &str = "away ";

/// What was done.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub enum Act {
    /// The service began.
    ServiceStarted {
        /// Its version.
        version: &'static str,
    },
    /// The service came to its end in order.
    ServiceStopped,
    /// A one-time token was made.
    TokenIssued {
        /// For whom.
        member: String,
        /// How long it may be used, hours.
        valid_hours: u32,
    },
    /// A link was made that signs a person in at the portal.
    LinkIssued {
        /// For whom.
        member: String,
        /// How long it may be used.
        valid_seconds: u64,
    },
    /// Such a link was used up.
    SignedIn {
        /// Who is in now.
        member: String,
    },
    /// The organisation's provider has vouched for somebody.
    SignedInByProvider {
        /// Who is in now.
        member: String,
        /// The provider.
        issuer: String,
        /// Who it is there.
        subject: String,
        /// Those of their groups that give a role.
        groups: Vec<String>,
    },
    /// Somebody who has signed in before was not let in. Once a day for each reason.
    SignInRefused {
        /// The provider.
        issuer: String,
        /// Who it is there.
        subject: String,
        /// What they were told.
        reason: String,
    },
    /// The provider gives somebody a role no more: their certificates and sessions in it have ended.
    RoleEnded {
        /// Role and name.
        member: String,
    },
    /// Somebody has typed a command's code, and lets it have a certificate in their name.
    CommandAllowed {
        /// Where it says that it runs.
        machine: String,
        /// When the certificate ends.
        until: String,
    },
    /// Somebody has typed a command's code, and turned it away.
    CommandDenied {
        /// Where it says that it runs.
        machine: String,
    },
    /// Somebody who was revoked may sign in by the provider again.
    Admitted {
        /// Role and name.
        member: String,
    },
    /// An operator has entered what data stewards are told about a person.
    PersonDescribed {
        /// Role and name, or `local`.
        member: String,
        /// The full name.
        full_name: String,
        /// The organisation.
        organisation: String,
        /// The email address.
        email: String,
    },
    /// A token was used up.
    Enrolled {
        /// Who is in now.
        member: String,
        /// The certificate's serial number.
        serial: String,
    },
    /// A certificate was renewed.
    Renewed {
        /// Whose.
        member: String,
        /// Serial number of the old one.
        from: String,
        /// Of the new one.
        serial: String,
    },
    /// A member, or one certificate, is refused from now on.
    Revoked {
        /// The member, or the certificate's serial number.
        target: String,
        /// Certificates that are refused by it.
        certificates: u64,
    },
    /// A job was queued.
    JobSubmitted {
        /// Its identifier.
        job: String,
        /// Epsilon that it plans for; none in mode `none`.
        epsilon: Option<f64>,
        /// The job from whose model it goes on.
        #[serde(skip_serializing_if = "Option::is_none")]
        from_job: Option<String>,
    },
    /// A job was cancelled.
    JobCancelled {
        /// Its identifier.
        job: String,
    },
    /// A job was held back, resumed, put first or put away.
    JobArranged {
        /// Its identifier.
        job: String,
        /// Which of these.
        how: &'static str,
    },
    /// Agencies were asked for access to a dataset.
    AccessRequested {
        /// The study's hash.
        study: String,
        /// The dataset.
        dataset: String,
    },
    /// A study was closed before its last day.
    AccessClosed {
        /// Its hash.
        study: String,
    },
    /// Somebody at an agency has decided about a study.
    AccessDecided {
        /// The study's hash.
        study: String,
        /// The agency.
        agency: String,
        /// What it says.
        answer: &'static str,
    },
    /// A study has ended before its last day, with the access of whoever asked for it.
    AccessEnded {
        /// The study's hash.
        study: String,
    },
    /// A project was made.
    ProjectCreated {
        /// Its name.
        project: String,
        /// Its first members.
        members: Vec<String>,
    },
    /// A project has other members.
    ProjectChanged {
        /// Its name.
        project: String,
        /// Who has come.
        added: Vec<String>,
        /// Who has gone.
        removed: Vec<String>,
    },
    /// A project was closed.
    ProjectClosed {
        /// Its name.
        project: String,
    },
    /// Every agency has accepted a job: it has its hash now.
    JobStarted {
        /// Its identifier.
        job: String,
        /// The hash of its manifest.
        hash: String,
    },
    /// A job is over.
    JobEnded {
        /// Its identifier.
        job: String,
        /// Whether all rounds are certified.
        complete: bool,
        /// Why not, or what came of it.
        reason: String,
    },
    /// A job has got no further for a while.
    JobWaits {
        /// Its identifier.
        job: String,
        /// Where: `queue`, `offer` or `rounds`.
        stage: &'static str,
        /// For what.
        reason: String,
    },
    /// An agency has withdrawn a dataset.
    DatasetWithdrawn {
        /// The agency.
        agency: String,
        /// The dataset.
        dataset: String,
    },
    /// An agency has had no session for a while.
    AgencyAway {
        /// The agency.
        agency: String,
        /// When that was first seen, RFC 3339.
        since: String,
    },
    /// Such an agency has a session again.
    AgencyBack {
        /// The agency.
        agency: String,
    },
    /// A certificate is about to end, and has not been renewed.
    CertificateEnds {
        /// A member, the authority or the web pages.
        whose: String,
        /// When, RFC 3339.
        ends: String,
    },
    /// A model was given out.
    #[serde(rename = "model-released")]
    ModelExported {
        /// Of which job.
        job: String,
    },
    /// A model may leave though it did not pass its job's gate.
    ModelWaived {
        /// Of which job.
        job: String,
        /// Why.
        reason: String,
    },
    /// A job's evidence was given out.
    EvidenceGiven {
        /// Of which job.
        job: String,
    },
    /// A new certificate authority issues.
    AuthorityRotated {
        /// Its fingerprint.
        authority: String,
    },
    /// The old certificate authority is trusted no more.
    AuthorityRetired {
        /// Fingerprint of the one that is left.
        authority: String,
    },
    /// The secret keys were exported for further processes.
    KeysExported,
    /// A copy of the state was made.
    BackupMade {
        /// Whether the keys are in it.
        keys: bool,
        /// The file of its base, if it is incremental.
        #[serde(skip_serializing_if = "Option::is_none")]
        base: Option<String>,
        /// Jobs of which it lacks objects.
        #[serde(skip_serializing_if = "Vec::is_empty")]
        incomplete: Vec<String>,
    },
    /// A move of the state began. The entry is in both the source and the copy.
    StateCopyStarted {
        /// The database that is to get it.
        to: String,
        /// The object store that is to get its models and sums.
        objects: Option<String>,
    },
    /// The state was moved here.
    StateCopied {
        /// The database that had it.
        from: String,
        /// The database that has it now.
        to: String,
        /// The folder of its objects.
        objects: Option<String>,
    },
    /// An operator has accepted another object store, or none, as the state's.
    ObjectStoreAdopted {
        /// The folder of its objects.
        objects: Option<String>,
        /// How many objects it lacks.
        lost: usize,
    },
    /// A job's record, sums and model were moved out of the state.
    JobArchived {
        /// Its identifier.
        job: String,
        /// The folder of its evidence.
        folder: String,
        /// The end of its record as `LENGTH:HASH`, if its evidence verified.
        head: Option<String>,
    },
    /// An archived job was brought back.
    JobUnarchived {
        /// Its identifier.
        job: String,
    },
    /// The state was restored from a copy.
    BackupRestored {
        /// When the copy was made, Unix seconds.
        made_at: i64,
    },
    /// A state that had moved is in use again, without what was done at the new place.
    StateReopened {
        /// Where it had moved to.
        copy: String,
    },
}

impl Act {
    /// What it is about, where that gets one entry however many find it.
    pub(crate) fn occasion(&self) -> Option<Occasion> {
        Some(match self {
            Self::JobEnded { job, .. } => Occasion::JobEnd(job.clone()),
            Self::AccessDecided { study, agency, answer } => {
                let study = hex::decode(study).ok()?.try_into().ok()?;
                let (agency, answer) = (agency.clone(), (*answer).to_owned());
                Occasion::Answer(UnnotedAnswer { study, agency, answer })
            }
            Self::DatasetWithdrawn { agency, dataset } => {
                Occasion::Withdrawal(agency.clone(), dataset.clone())
            }
            Self::JobWaits { job, stage, .. } => Occasion::Begins(format!("waits {stage} {job}")),
            Self::AgencyAway { agency, .. } => Occasion::Begins(format!("{AWAY}{agency}")),
            Self::AgencyBack { agency } => Occasion::Ends(format!("{AWAY}{agency}")),
            Self::CertificateEnds { whose, ends } => {
                Occasion::Begins(format!("ends {ends} {whose}"))
            }
            _ => return None,
        })
    }
}

/// Whoever acts, with the key that signs the record.
#[derive(Clone)]
pub struct Actor {
    identity: Arc<Identity>,
    by: String,
}

impl Actor {
    /// A member, by its certificate, or the service itself.
    pub fn new(identity: Arc<Identity>, by: impl Into<String>) -> Self {
        Self { identity, by: by.into() }
    }

    /// Whoever runs a command on the aggregator's own machine.
    ///
    /// # Errors
    /// If the directory has no readable signing key.
    pub fn local(dir: &DataDir) -> anyhow::Result<Self> {
        let by = format!("local/{}", tributary_process::operator());
        Ok(Self::new(Arc::new(dir.identity()?), by))
    }

    /// Who acts, as the record names them.
    pub fn name(&self) -> &str {
        &self.by
    }

    /// Appends an entry, unless its occasion has one.
    ///
    /// # Errors
    /// If it cannot be made durable.
    pub async fn note(&self, store: &Store, event: Act) -> Result<(), StoreError> {
        let occasion = event.occasion();
        self.note_with(store, event, occasion).await.map(drop)
    }

    /// Marks an occasion and appends its entry in one transaction. Returns false if there was nothing to mark.
    pub(crate) async fn note_with(
        &self,
        store: &Store,
        event: Act,
        occasion: Option<Occasion>,
    ) -> Result<bool, StoreError> {
        const CORRUPT: StoreError = StoreError::Corrupt("the aggregator's own record");
        let mut is_appended = false;
        let mut body = serde_json::to_value(event).map_err(|_| CORRUPT)?;
        let fields = body.as_object_mut().ok_or(CORRUPT)?;
        let kind = fields.remove("what").ok_or(CORRUPT)?;
        fields.insert("by".into(), self.by.clone().into());
        let now = utc(unix_now());
        let make = |last: Option<&str>| {
            is_appended = true;
            let last = last.map(serde_json::from_str::<Entry>).transpose().map_err(|_| CORRUPT)?;
            let head = last.as_ref().map_or_else(Head::default, |last| Head {
                length: last.sequence + 1,
                hash: last.hash.clone(),
            });
            // A clock that was set back must not make the record look reordered.
            let at = last.map_or(now.clone(), |last| last.at.max(now.clone()));
            let mut chain = Chain::resume(head);
            let sign = |bytes: &[u8]| self.identity.sign(bytes);
            let entry = chain.append(&at, kind.as_str().unwrap_or_default(), body, sign);
            let entry = entry.map_err(|_| CORRUPT)?;
            Ok((entry.sequence, entry.to_line().map_err(|_| CORRUPT)?))
        };
        store.append_own(occasion.as_ref(), make).await?;
        Ok(is_appended)
    }
}

/// Checks a record: chain, signatures, and that it contains a head that was noted earlier.
///
/// # Errors
/// At the first line that does not hold.
pub fn check(lines: &[String], key: &VerifyingKey, kept: Option<&Head>) -> anyhow::Result<Head> {
    let text = lines.join("\n");
    let mut found = kept.is_none_or(|kept| kept.length == 0);
    let head = verify_lines(text.as_bytes(), &key.0, |entry| {
        found |= kept.is_some_and(|k| k.length == entry.sequence + 1 && k.hash == entry.hash);
    })
    .context("the aggregator's own record")?;
    ensure!(
        found,
        "the aggregator's own record does not contain the head that was noted: entries are missing, or \
         it was written again"
    );
    Ok(head)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_store::Store;

    fn event(n: u32) -> Act {
        Act::TokenIssued { member: "nih".into(), valid_hours: n }
    }

    #[tokio::test]
    async fn entries_follow_each_other_from_several_processes_and_a_change_is_noticed() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("aggregator.db");
        let identity = Arc::new(Identity::generate().unwrap());
        drop(Store::open(&file).await.unwrap());
        let write = |by: &'static str| {
            let (actor, file) = (Actor::new(identity.clone(), by), file.clone());
            async move {
                let store = Store::open(&file).await.unwrap();
                for n in 0..10 {
                    actor.note(&store, event(n)).await.unwrap();
                }
            }
        };
        tokio::join!(write("local/root (uid 0)"), write("operator/ada"), write("service"));
        let store = Store::open(&file).await.unwrap();
        let lines = store.own_record().await.unwrap();
        let key = identity.verifying_key();
        let head = check(&lines, &key, None).unwrap();
        assert_eq!(head.length, 30);
        let entry: Entry = serde_json::from_str(&lines[0]).unwrap();
        assert_eq!(entry.kind, "token-issued");
        assert_eq!(entry.body["member"], "nih");
        // An earlier head is in it; a cut-off record has it no more.
        let cut = check(&lines[..20], &key, None).unwrap();
        assert_eq!(check(&lines, &key, Some(&cut)).unwrap(), head);
        assert!(check(&lines[..19], &key, Some(&cut)).is_err());
        // Changed, missing, reordered, signed by another.
        let changed = |change: &dyn Fn(&mut Vec<String>)| {
            let mut lines = lines.clone();
            change(&mut lines);
            check(&lines, &key, None).unwrap_err();
        };
        changed(&|lines| lines[3] = lines[3].replace("nih", "nsa"));
        changed(&|lines| drop(lines.remove(3)));
        changed(&|lines| lines.swap(3, 4));
        let other = Identity::generate().unwrap().verifying_key();
        check(&lines, &other, None).unwrap_err();
    }
}
