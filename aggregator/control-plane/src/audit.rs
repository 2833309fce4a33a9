//! The aggregator's audit log of enrolments, revocations, submissions, exports and other actions. It is hash-chained
//! and signed with the key that agencies pin. Rounds are recorded in each job's log instead.
//!
//! An event is appended after its action, so a crash between the two leaves an action without an event, although the
//! action's effect is in the database. Asynchronous events, such as the end of a job, are detected in the database and
//! appended later ([`crate::notices`]). The log contains no secrets, and a caller without a valid token or other
//! credential cannot add events to it.

use std::sync::Arc;

use anyhow::{Context, ensure};
use serde::Serialize;
use tributary_ledger::{Chain, Entry, Head, verify_lines};
use tributary_secagg::{Identity, VerifyingKey};
use tributary_store::{PendingEvent, Store, StoreError, UnloggedAnswer};
use tributary_value::calendar::format_utc;

use crate::data_dir::DataDir;
use crate::unix_now;

/// The actor name for actions that the service takes by itself.
pub const SERVICE: &str = "service";

/// Prefix of the deduplication key for an agency's disconnection. It is stored and read back: never reword it.
pub(crate) const AWAY_PREFIX: &str = "away ";

/// An event in the audit log.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(tag = "what", rename_all = "kebab-case")]
pub enum AuditEvent {
    /// The service started.
    ServiceStarted {
        /// The software version.
        version: &'static str,
    },
    /// The service shut down cleanly.
    ServiceStopped,
    /// A one-time token was made.
    TokenIssued {
        /// The member that the token enrols.
        member: String,
        /// The token's validity in hours.
        valid_hours: u32,
    },
    /// A portal sign-in link was issued.
    LinkIssued {
        /// The user that the link signs in.
        member: String,
        /// The link's validity in seconds.
        valid_seconds: u64,
    },
    /// A user signed in with a link.
    SignedIn {
        /// The user's role and name.
        member: String,
    },
    /// A user signed in through the identity provider.
    SignedInByProvider {
        /// The user's role and name.
        member: String,
        /// The provider.
        issuer: String,
        /// The user's subject identifier at the provider.
        subject: String,
        /// The user's groups that grant a role.
        groups: Vec<String>,
    },
    /// A known user's sign-in was refused. Logged at most once a day for each user and reason.
    SignInRefused {
        /// The provider.
        issuer: String,
        /// The user's subject identifier at the provider.
        subject: String,
        /// The reason shown to the user.
        reason: String,
    },
    /// A user has lost a role, through a change at the identity provider or in the `[sign_in]` settings, so that user's
    /// certificates and sessions for the role have ended.
    RoleEnded {
        /// Role and name.
        member: String,
    },
    /// A user approved the one-time code of a command-line sign-in, so the command may obtain a certificate in the
    /// user's name.
    CommandAllowed {
        /// The machine that the command claims to run on.
        machine: String,
        /// The certificate's expiry.
        until: String,
    },
    /// A user denied the one-time code of a command-line sign-in.
    CommandDenied {
        /// The machine that the command claims to run on.
        machine: String,
    },
    /// A revoked user was readmitted, and may sign in through the OpenID Connect provider again.
    Admitted {
        /// Role and name.
        member: String,
    },
    /// An operator entered the contact details that data stewards see for a user.
    PersonDescribed {
        /// The user's role and name, or `local`, the user name for requests made on the aggregator's own machine.
        member: String,
        /// The full name.
        full_name: String,
        /// The organisation.
        organisation: String,
        /// The email address.
        email: String,
    },
    /// A member enrolled with a token.
    Enrolled {
        /// The new member.
        member: String,
        /// The certificate's serial number.
        serial: String,
    },
    /// A certificate was renewed.
    Renewed {
        /// The certificate's holder.
        member: String,
        /// The old certificate's serial number.
        from: String,
        /// The new certificate's serial number.
        serial: String,
    },
    /// A member (an enrolled agency or user) or a single certificate was revoked.
    Revoked {
        /// The member, or the certificate's serial number.
        target: String,
        /// The number of certificates revoked.
        certificates: u64,
    },
    /// A job was queued.
    JobSubmitted {
        /// The job's identifier.
        job: String,
        /// The planned epsilon, or `None` in privacy mode `none`.
        epsilon: Option<f64>,
        /// The job whose model this job continues.
        #[serde(skip_serializing_if = "Option::is_none")]
        from_job: Option<String>,
    },
    /// A job was cancelled.
    JobCancelled {
        /// The job's identifier.
        job: String,
    },
    /// A job was held, resumed, moved to the front of the queue or retired (hidden from listings).
    JobArranged {
        /// The job's identifier.
        job: String,
        /// The action taken. `released` means resumed after a hold.
        how: &'static str,
    },
    /// A job was told to go on without agencies whose weight it lacked.
    AgenciesExcused {
        /// The job's identifier.
        job: String,
        /// The agencies' names.
        agencies: Vec<String>,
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
        /// The study's hash.
        study: String,
    },
    /// An agency decided on a study.
    AccessDecided {
        /// The study's hash.
        study: String,
        /// The agency.
        agency: String,
        /// The decision.
        answer: &'static str,
    },
    /// A study ended early because its requester lost their role or their membership of the study's project.
    AccessEnded {
        /// The study's hash.
        study: String,
    },
    /// A project was made.
    ProjectCreated {
        /// The project's name.
        project: String,
        /// The project's initial members.
        members: Vec<String>,
    },
    /// A project's membership changed.
    ProjectChanged {
        /// The project's name.
        project: String,
        /// The members added.
        added: Vec<String>,
        /// The members removed.
        removed: Vec<String>,
    },
    /// A project was closed.
    ProjectClosed {
        /// The project's name.
        project: String,
    },
    /// Every agency accepted a job, which is now identified by its manifest hash.
    JobStarted {
        /// The job's identifier.
        job: String,
        /// The hash of its manifest.
        hash: String,
    },
    /// A job ended.
    JobEnded {
        /// The job's identifier.
        job: String,
        /// Whether all rounds are certified.
        complete: bool,
        /// The cause of the failure, or the outcome.
        reason: String,
    },
    /// A job has made no progress for the configured time.
    JobWaits {
        /// The job's identifier.
        job: String,
        /// The stage at which the job waits: `queue`, `offer` or `rounds`.
        stage: &'static str,
        /// The reason for the wait.
        reason: String,
    },
    /// An agency has withdrawn a dataset.
    DatasetWithdrawn {
        /// The agency.
        agency: String,
        /// The dataset.
        dataset: String,
    },
    /// An agency has been disconnected for the configured time.
    AgencyAway {
        /// The agency.
        agency: String,
        /// The time at which the disconnection was first detected, in RFC 3339 format.
        since: String,
    },
    /// An agency that was logged as disconnected has reconnected.
    AgencyBack {
        /// The agency.
        agency: String,
    },
    /// A certificate is about to expire, and has not been renewed.
    CertificateEnds {
        /// The holder: a member, the certificate authority or the portal.
        whose: String,
        /// The expiry, in RFC 3339 format.
        ends: String,
    },
    /// A model was exported.
    #[serde(rename = "model-released")]
    ModelExported {
        /// The job's identifier.
        job: String,
    },
    /// An operator made a model the current version of its name.
    ModelPromoted {
        /// The job's identifier.
        job: String,
        /// The model's `NAME@VERSION`.
        model: String,
    },
    /// An operator recalled a model.
    ModelRecalled {
        /// The job's identifier.
        job: String,
        /// The operator's reason.
        reason: String,
    },
    /// An operator waived a model's fairness gate.
    ModelWaived {
        /// The job's identifier.
        job: String,
        /// The operator's justification.
        reason: String,
    },
    /// A job's evidence was exported.
    EvidenceGiven {
        /// The job's identifier.
        job: String,
    },
    /// A new certificate authority began to issue certificates.
    AuthorityRotated {
        /// The new authority's fingerprint.
        authority: String,
    },
    /// The old certificate authority is no longer trusted.
    AuthorityRetired {
        /// The remaining authority's fingerprint.
        authority: String,
    },
    /// The secret keys were exported for other processes of a cluster.
    KeysExported,
    /// A backup was created.
    BackupMade {
        /// Whether the backup contains the secret keys.
        keys: bool,
        /// For an incremental backup, the backup file that it builds on.
        #[serde(skip_serializing_if = "Option::is_none")]
        base: Option<String>,
        /// The jobs for which the backup lacks some objects (models or sums).
        #[serde(skip_serializing_if = "Vec::is_empty")]
        incomplete: Vec<String>,
    },
    /// `store copy` began to move the aggregator's state. The event is logged in both the source and the destination.
    StateCopyStarted {
        /// The destination database.
        to: String,
        /// The destination object store.
        objects: Option<String>,
    },
    /// `store copy` finished moving the aggregator's state to this database.
    StateCopied {
        /// The source database.
        from: String,
        /// The destination database.
        to: String,
        /// The location of the destination object store.
        objects: Option<String>,
    },
    /// An operator switched to another object store, or to none, with `store adopt`.
    ObjectStoreAdopted {
        /// The location of the new object store.
        objects: Option<String>,
        /// The number of objects missing from that store.
        lost: usize,
    },
    /// A job's log, sums and model were moved to an archive folder.
    JobArchived {
        /// The job's identifier.
        job: String,
        /// The folder of its evidence.
        folder: String,
        /// The head of the job log as `LENGTH:HASH`, if its evidence verified.
        head: Option<String>,
    },
    /// The sums of a job's training rounds were removed.
    JobPruned {
        /// The job's identifier.
        job: String,
        /// The folder of its evidence; `None` if the sums were discarded.
        folder: Option<String>,
    },
    /// An archived job was brought back.
    JobUnarchived {
        /// The job's identifier.
        job: String,
    },
    /// The aggregator's state was restored from a backup.
    BackupRestored {
        /// The backup's creation time in Unix seconds.
        made_at: i64,
    },
    /// A database that `store copy` had marked as moved was put back into use, without the changes made at the copy's
    /// destination.
    StateReopened {
        /// The destination of the abandoned move.
        copy: String,
    },
}

impl AuditEvent {
    /// Returns the deduplication key of an event that must be logged only once, however many processes detect it.
    pub(crate) fn dedup_key(&self) -> Option<PendingEvent> {
        Some(match self {
            Self::JobEnded { job, .. } => PendingEvent::JobEnd(job.clone()),
            Self::AccessDecided { study, agency, answer } => {
                let study = hex::decode(study).ok()?.try_into().ok()?;
                let (agency, answer) = (agency.clone(), (*answer).to_owned());
                PendingEvent::Answer(UnloggedAnswer { study, agency, answer })
            }
            Self::DatasetWithdrawn { agency, dataset } => {
                PendingEvent::Withdrawal(agency.clone(), dataset.clone())
            }
            Self::JobWaits { job, stage, .. } => {
                PendingEvent::ConditionStart(format!("waits {stage} {job}"))
            }
            Self::AgencyAway { agency, .. } => {
                PendingEvent::ConditionStart(format!("{AWAY_PREFIX}{agency}"))
            }
            Self::AgencyBack { agency } => {
                PendingEvent::ConditionEnd(format!("{AWAY_PREFIX}{agency}"))
            }
            Self::CertificateEnds { whose, ends } => {
                PendingEvent::ConditionStart(format!("ends {ends} {whose}"))
            }
            _ => return None,
        })
    }
}

/// The author of audit events, with the key that signs the log.
#[derive(Clone)]
pub struct Actor {
    identity: Arc<Identity>,
    name: String,
}

impl Actor {
    /// Creates an actor for an authenticated member or for the service itself.
    pub fn new(identity: Arc<Identity>, actor_name: impl Into<String>) -> Self {
        Self { identity, name: actor_name.into() }
    }

    /// Creates the actor for the user who runs a command on the aggregator's own machine.
    ///
    /// # Errors
    /// If the directory has no readable signing key.
    pub fn local(dir: &DataDir) -> anyhow::Result<Self> {
        let actor_name = format!("local/{}", tributary_process::describe_account());
        Ok(Self::new(Arc::new(dir.identity()?), actor_name))
    }

    /// Returns the actor's name in the audit log.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Appends an event to the audit log, unless its deduplication key shows that it is logged already.
    ///
    /// # Errors
    /// If the event cannot be written to the database.
    pub async fn log_event(&self, store: &Store, event: AuditEvent) -> Result<(), StoreError> {
        let dedup_key = event.dedup_key();
        self.log_event_once(store, event, dedup_key).await.map(drop)
    }

    /// Marks `dedup_key` as logged and appends the event in one transaction. Returns false, and appends nothing, if no
    /// event for that key is waiting to be logged, for example because another process has logged it.
    pub(crate) async fn log_event_once(
        &self,
        store: &Store,
        event: AuditEvent,
        dedup_key: Option<PendingEvent>,
    ) -> Result<bool, StoreError> {
        const CORRUPT: StoreError = StoreError::Corrupt("the aggregator's audit log");
        let mut is_appended = false;
        let mut body = serde_json::to_value(event).map_err(|_| CORRUPT)?;
        let fields = body.as_object_mut().ok_or(CORRUPT)?;
        let kind = fields.remove("what").ok_or(CORRUPT)?;
        fields.insert("by".into(), self.name.clone().into());
        let now = format_utc(unix_now());
        let build_entry = |last: Option<&str>| {
            is_appended = true;
            let last = last.map(serde_json::from_str::<Entry>).transpose().map_err(|_| CORRUPT)?;
            let head = last.as_ref().map_or_else(Head::default, |last| Head {
                length: last.sequence + 1,
                hash: last.hash.clone(),
            });
            // A clock that was set back must not make the log look reordered.
            let timestamp = last.map_or(now.clone(), |last| last.at.max(now.clone()));
            let mut chain = Chain::resume(head);
            let sign = |bytes: &[u8]| self.identity.sign(bytes);
            let entry = chain.append(&timestamp, kind.as_str().unwrap_or_default(), body, sign);
            let entry = entry.map_err(|_| CORRUPT)?;
            Ok((entry.sequence, entry.to_line().map_err(|_| CORRUPT)?))
        };
        store.append_audit_entry(dedup_key.as_ref(), build_entry).await?;
        Ok(is_appended)
    }
}

/// Verifies an audit log's hash chain and signatures, and that it contains `known_head`.
///
/// # Errors
/// At the first invalid line, or if the log does not contain `known_head`.
pub fn verify_log(
    lines: &[String],
    key: &VerifyingKey,
    known_head: Option<&Head>,
) -> anyhow::Result<Head> {
    let text = lines.join("\n");
    let mut has_known_head = known_head.is_none_or(|known_head| known_head.length == 0);
    let head = verify_lines(text.as_bytes(), &key.0, |entry| {
        has_known_head |=
            known_head.is_some_and(|k| k.length == entry.sequence + 1 && k.hash == entry.hash);
    })
    .context("the aggregator's audit log")?;
    ensure!(
        has_known_head,
        "the aggregator's audit log does not contain the recorded head: entries are missing, or it was rewritten"
    );
    Ok(head)
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_store::Store;

    fn event(n: u32) -> AuditEvent {
        AuditEvent::TokenIssued { member: "nih".into(), valid_hours: n }
    }

    #[tokio::test]
    async fn concurrent_appends_form_one_chain_and_tampering_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("aggregator.db");
        let identity = Arc::new(Identity::generate().unwrap());
        drop(Store::open(&file).await.unwrap());
        let write = |actor_name: &'static str| {
            let (actor, file) = (Actor::new(identity.clone(), actor_name), file.clone());
            async move {
                let store = Store::open(&file).await.unwrap();
                for n in 0..10 {
                    actor.log_event(&store, event(n)).await.unwrap();
                }
            }
        };
        tokio::join!(write("local/root (uid 0)"), write("operator/ada"), write("service"));
        let store = Store::open(&file).await.unwrap();
        let lines = store.audit_log().await.unwrap();
        let key = identity.verifying_key();
        let head = verify_log(&lines, &key, None).unwrap();
        assert_eq!(head.length, 30);
        let entry: Entry = serde_json::from_str(&lines[0]).unwrap();
        assert_eq!(entry.kind, "token-issued");
        assert_eq!(entry.body["member"], "nih");
        // The full log contains the head of its first 20 entries, but a log truncated to 19 entries does not.
        let earlier_head = verify_log(&lines[..20], &key, None).unwrap();
        assert_eq!(verify_log(&lines, &key, Some(&earlier_head)).unwrap(), head);
        assert!(verify_log(&lines[..19], &key, Some(&earlier_head)).is_err());
        // Modified, missing and reordered entries, and a wrong signing key.
        let assert_rejected = |change: &dyn Fn(&mut Vec<String>)| {
            let mut lines = lines.clone();
            change(&mut lines);
            verify_log(&lines, &key, None).unwrap_err();
        };
        assert_rejected(&|lines| lines[3] = lines[3].replace("nih", "nsa"));
        assert_rejected(&|lines| drop(lines.remove(3)));
        assert_rejected(&|lines| lines.swap(3, 4));
        let other = Identity::generate().unwrap().verifying_key();
        verify_log(&lines, &other, None).unwrap_err();
    }
}
