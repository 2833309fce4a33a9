//! Issues enrolment tokens, revokes members, and ends a revoked user's jobs and studies. Local and remote calls share
//! this code, and are authorised before they reach it.
//!
//! A name identifies one user from enrolment until revocation. Renewed certificates and further tokens for that name
//! belong to the same user. After a revocation another user may take the name, but does not inherit the earlier jobs
//! and studies.

use std::time::{Duration, SystemTime};

use tributary_daemon::process::ErrorCode;
use tributary_store::{JobState, OrphanedWork, Person, Store};
use tributary_transport::{EnrolmentToken, Fingerprint, Member};
use tributary_value::calendar::format_utc_date;
use tributary_wire::Text;
use tributary_wire::control::{RevocationReply, Revoke};
use tributary_wire::reasons::EndReason;

use crate::audit::{Actor, AuditEvent};
use crate::error::{OperationError, invalid};
use crate::identity::sign_in::people;
use crate::jobs::{departure, reasons};
use crate::text::join_truncated;
use crate::unix_now;

/// Maximum number of jobs or studies that are named in one note of the reply to a revocation. The job list, the study
/// list and the audit log show all affected ones.
const MAX_NAMES_PER_NOTE: usize = 4;

/// The number of hex digits in a study's short hash.
const SHORT_HASH_DIGITS: usize = 12;

/// Rejects a token validity of zero hours.
///
/// # Errors
/// [`OperationError::Invalid`] if `valid_hours` is zero.
pub fn check_token_validity(valid_hours: u32) -> Result<(), OperationError> {
    if valid_hours == 0 {
        let problem =
            "a token that is valid for 0 hours cannot be used: give --valid-hours 1 or more";
        return Err(OperationError::Invalid(problem.to_owned()));
    }
    Ok(())
}

/// Generates a one-time token and stores its hash. `authority` is the fingerprint of the aggregator's certificate
/// authority.
///
/// # Errors
/// [`OperationError::Invalid`] if the validity is zero or the random generator fails.
pub async fn issue_token(
    store: &Store,
    authority: Fingerprint,
    member: &Member,
    valid_hours: u32,
    actor: &Actor,
) -> Result<EnrolmentToken, OperationError> {
    check_token_validity(valid_hours)?;
    people::check_not_provider_account(store, member).await?;
    let seconds = u64::from(valid_hours) * 3600;
    let expires = SystemTime::now() + Duration::from_secs(seconds);
    let token = EnrolmentToken::new(member.clone(), authority, expires).map_err(invalid)?;
    let until = unix_now().saturating_add(i64::from(valid_hours) * 3600);
    store.put_token(&token.secret_hash(), &member.to_string(), until).await?;
    tracing::info!(%member, valid_hours, "token issued");
    actor
        .log_event(store, AuditEvent::TokenIssued { member: member.to_string(), valid_hours })
        .await?;
    Ok(token)
}

/// Returns warnings for the operator who issues a token, if the member's name is in use or was used before.
///
/// # Errors
/// If the store cannot be read.
pub async fn name_reuse_warnings(
    store: &Store,
    member: &Member,
) -> Result<Vec<Text>, OperationError> {
    let name = member.to_string();
    let notes = match member {
        Member::Agency(_) => {
            let agencies = store.agencies().await?;
            if !agencies.iter().any(|agency| agency.name == name && agency.revoked_at.is_none()) {
                return Ok(Vec::new());
            }
            vec![
                format!(
                    "{name} is enrolled. The node that uses this token replaces the old node, has a new key, and \
                     starts with an empty budget ledger unless the old ledger is restored or imported (`tributary node budget absorb`)"
                ),
                "renewing certificates in the old node's data directory keeps the ledger"
                    .to_owned(),
            ]
        }
        Member::Person(..) => {
            let existing_user =
                store.persons().await?.into_iter().find(|person| person.member == name);
            match existing_user {
                None => Vec::new(),
                Some(Person { revoked_at: Some(at), .. }) => vec![format!(
                    "another user had the name {name} until {}. This token creates a new user, who does not own the \
                     earlier studies and jobs",
                    format_utc_date(at)
                )],
                Some(Person { enrolled_at, .. }) => vec![
                    format!(
                        "{name} has been enrolled since {}. This token's holder takes over that identity, with all \
                         its studies and jobs",
                        format_utc_date(enrolled_at)
                    ),
                    format!(
                        "for a different person, choose another name, or run `tributary aggregator role revoke {name}` and \
                         then issue a new token"
                    ),
                ],
            }
        }
    };
    Ok(notes.iter().map(Text::clipped).collect())
}

/// Revokes a member or a certificate. A revoked user's studies end, and their jobs are held or end unless `keep_jobs`
/// is set. A single sign-on user is revoked in all roles.
///
/// # Errors
/// [`OperationError::Unknown`] if there is no such member or certificate.
pub async fn revoke(
    store: &Store,
    revocation: &Revoke,
    actor: &Actor,
) -> Result<RevocationReply, OperationError> {
    let mut revoked = revoke_one(store, revocation, actor).await?;
    let Revoke::Member { member, keep_jobs } = revocation else { return Ok(revoked) };
    for other_role in store.roles_in_use(&member.to_string()).await? {
        let Ok(member) = other_role.parse() else { continue };
        let other_revocation =
            revoke_one(store, &Revoke::Member { member, keep_jobs: *keep_jobs }, actor).await?;
        revoked.certificates = revoked.certificates.saturating_add(other_revocation.certificates);
        revoked
            .notes
            .push(Text::clipped(format!("{other_role} is the same person, and is also revoked")));
        revoked.notes.extend(other_revocation.notes);
    }
    Ok(revoked)
}

async fn revoke_one(
    store: &Store,
    revocation: &Revoke,
    actor: &Actor,
) -> Result<RevocationReply, OperationError> {
    let now = unix_now();
    let (target, certificates, notes) = match revocation {
        Revoke::Member { member, keep_jobs } => {
            let name = member.to_string();
            let why = format!("{name}, who submitted the job, no longer has access");
            let code = reasons::encode(&EndReason::Other).unwrap_or_default();
            let end_jobs = (!keep_jobs).then_some((why.as_str(), code.as_str()));
            let mut held = Vec::new();
            for job in store.queue().await? {
                if !keep_jobs
                    && job.submitter == name
                    && departure::hold_if_started(store, &job.id, actor).await?
                {
                    held.push(job.id);
                }
            }
            let Some(affected) = store.revoke(&name, end_jobs, now).await? else {
                let (kind, list_command) = match member {
                    Member::Agency(_) => ("agency", "node list"),
                    Member::Person(..) => ("person", "role list"),
                };
                let problem =
                    format!("no {kind} {name}; see `tributary aggregator {list_command}`");
                return Err(OperationError::Unknown(ErrorCode::NotFound, problem));
            };
            tracing::info!(%member, "revoked");
            let all_certificates = store.certificates().await?;
            let member_certificates =
                all_certificates.iter().filter(|c| c.certificate.member == name);
            let count = member_certificates.filter(|c| c.certificate.ends_at > now).count() as u64;
            log_ended_work(store, &affected, *keep_jobs, actor).await?;
            let mut notes = describe_affected_work(&affected, *keep_jobs);
            let held = join_truncated(held, MAX_NAMES_PER_NOTE);
            notes.extend(
                held.map(|jobs| Text::clipped(format!("{}: {jobs}", departure::HELD_JOBS))),
            );
            (name, count, notes)
        }
        Revoke::Certificate(serial) => {
            let count = store.revoke_certificate(serial.as_str(), now).await?;
            if count == 0 {
                return Err(OperationError::Unknown(
                    ErrorCode::NotFound,
                    format!("no certificate {serial}; see `tributary aggregator certificate list`"),
                ));
            }
            tracing::info!(%serial, count, "certificates revoked");
            (serial.to_string(), count, Vec::new())
        }
    };
    actor.log_event(store, AuditEvent::Revoked { target, certificates }).await?;
    let certificates = u32::try_from(certificates).unwrap_or(u32::MAX);
    Ok(RevocationReply { certificates, notes })
}

async fn log_ended_work(
    store: &Store,
    affected: &OrphanedWork,
    keep_jobs: bool,
    actor: &Actor,
) -> Result<(), OperationError> {
    for (job, _) in affected.jobs.iter().filter(|_| !keep_jobs) {
        tracing::info!(%job, "job cancelled");
        actor.log_event(store, AuditEvent::JobCancelled { job: job.clone() }).await?;
    }
    for study in &affected.studies {
        actor.log_event(store, AuditEvent::AccessEnded { study: hex::encode(study) }).await?;
    }
    Ok(())
}

/// Describes the jobs and studies that a revocation ended or kept.
fn describe_affected_work(affected: &OrphanedWork, keep_jobs: bool) -> Vec<Text> {
    let job = |(id, state): &(String, JobState)| match state {
        JobState::Training => format!("{id} (was running)"),
        _ => id.clone(),
    };
    let study = |hash: &[u8; 32]| format!("{:.SHORT_HASH_DIGITS$}", hex::encode(hash));
    let (outcome, hint) = if keep_jobs {
        ("keep running", "`tributary job cancel` ends a job")
    } else {
        ("have ended", "another user can submit them again")
    };
    let jobs = join_truncated(affected.jobs.iter().map(job), MAX_NAMES_PER_NOTE);
    let jobs = jobs.map(|jobs| format!("jobs that {outcome}: {jobs}; {hint}"));
    let studies = join_truncated(affected.studies.iter().map(study), MAX_NAMES_PER_NOTE);
    let studies = studies.map(|studies| format!("studies that have ended: {studies}"));
    jobs.iter().chain(&studies).map(Text::clipped).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use tributary_job::{JobSpec, Operation};
    use tributary_secagg::Identity;
    use tributary_store::Store;
    use tributary_transport::PersonName;

    use super::*;
    use crate::jobs::cancellation::cancel;
    use crate::jobs::queue;
    use crate::studies;
    use crate::submission::{self, submit};

    const STUDY: &str =
        "title = \"T\"\npurpose = \"P\"\ndataset = \"toy\"\nepsilon = 9\nuntil = \"2999-01-01\"";

    fn person(name: &str) -> Member {
        Member::Person(tributary_transport::Role::Researcher, PersonName::new(name).unwrap())
    }

    fn join_notes(notes: &[Text]) -> String {
        notes.iter().map(|note| format!("{note}\n")).collect()
    }

    async fn offer_toys(store: &Store) {
        let offer = tributary_store::Offer { dataset: "toy".to_owned(), records: 300, card: None };
        store.put_offers("nih", &[offer]).await.unwrap();
    }

    #[tokio::test]
    async fn reused_name_does_not_inherit_a_revoked_users_work() {
        let key = Identity::generate().unwrap();
        let (_dir, store) = crate::fixtures::catalogue::store_with_agency(&key).await;
        offer_toys(&store).await;
        let actor = Actor::new(Arc::new(key), "test");
        let (ada, name) = (person("ada"), "researcher/ada");
        assert!(name_reuse_warnings(&store, &ada).await.unwrap().is_empty());
        store.admit_person(name, unix_now()).await.unwrap();
        let notes = join_notes(&name_reuse_warnings(&store, &ada).await.unwrap());
        assert!(
            notes.contains("takes over that identity") && notes.contains("role revoke"),
            "{notes}"
        );

        let study =
            submission::request_study(&store, STUDY, name, &actor).await.unwrap().hash.to_string();
        let toy = include_str!("../../../../simulations/scenarios/toy-job.toml");
        let spec_without_study = JobSpec::from_toml(toy).unwrap();
        let job_id = submit(&store, &spec_without_study.clone().into(), None, name, &actor)
            .await
            .unwrap()
            .id;
        let revocation = Revoke::Member { member: ada.clone(), keep_jobs: false };
        let notes = join_notes(&revoke(&store, &revocation, &actor).await.unwrap().notes);
        assert!(notes.contains(&job_id) && notes.contains(&study[..SHORT_HASH_DIGITS]), "{notes}");
        let status =
            queue::status(&crate::view::View::unrestricted(&store), &job_id).await.unwrap();
        assert!(status.reason.contains("researcher/ada, who submitted the job"), "{status:?}");
        let audit_log = store.audit_log().await.unwrap().join("\n");
        assert!(
            audit_log.contains("job-cancelled") && audit_log.contains("access-ended"),
            "{audit_log}"
        );

        let notes = join_notes(&name_reuse_warnings(&store, &ada).await.unwrap());
        assert!(notes.contains("creates a new user"), "{notes}");
        store.admit_person(name, unix_now()).await.unwrap();
        let study_status =
            studies::status(&crate::view::View::unrestricted(&store), &study).await.unwrap();
        assert!(
            study_status.is_over
                && study_status.summary().contains("when its requester lost access")
        );
        let to_message = |problem: OperationError| problem.to_string();
        let mut spec_with_study = spec_without_study.clone();
        spec_with_study.study = Some(study.clone());
        let kinds = [Operation::Training];
        let refused =
            studies::check_job(&store, &spec_with_study, &kinds, name).await.map_err(to_message);
        assert!(refused.unwrap_err().contains("no study "));
        let refused = cancel(&store, &job_id, name, Some(&ada), &actor).await.map_err(to_message);
        assert!(refused.unwrap_err().contains("was submitted by researcher/ada (revoked "));
        // A study with the same text, submitted on the same day, has the hash of the ended study, so the request is
        // refused.
        let refused =
            submission::request_study(&store, STUDY, name, &actor).await.map_err(to_message);
        assert!(refused.unwrap_err().contains("change the title"));

        // An operator can keep the revoked member's jobs running.
        let next = submit(&store, &spec_without_study.clone().into(), None, name, &actor)
            .await
            .unwrap()
            .id;
        let revocation = Revoke::Member { member: ada, keep_jobs: true };
        let notes = join_notes(&revoke(&store, &revocation, &actor).await.unwrap().notes);
        assert!(notes.contains("jobs that keep running") && notes.contains(&next), "{notes}");
        assert_eq!(store.job_state(&next).await.unwrap().unwrap().0, JobState::Waiting);
    }
}
