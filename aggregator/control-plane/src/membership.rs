//! Withdraws access when a user's membership ends. Losing a role invalidates the user's certificates and sessions for
//! that role, and losing a role or leaving a project stops the user's open work (unfinished jobs and studies).
//!
//! The checks compare the stored state with the `[sign_in]` settings and are not triggered by events. They therefore
//! also repair inconsistencies left by a crash, a concurrent submission or an earlier software version.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::task::JoinHandle;
use tributary_catalogue::Study;
use tributary_store::access::accounts::Account;
use tributary_store::{PendingEvent, Store, StoreError};
use tributary_transport::{Member, Role};

use crate::audit::{Actor, AuditEvent};
use crate::config::SignInConfig;
use crate::error::OperationError;
use crate::jobs::{cancellation, departure};
use crate::view::View;
use crate::{studies, unix_now};

/// Time between two checks of all open work. A sign-in causes a check at once.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// A job or study that has not ended.
struct OpenWork {
    id: WorkId,
    project: Option<String>,
}

enum WorkId {
    Job(String),
    Study([u8; 32]),
}

/// Applies the `[sign_in]` settings to the stored user accounts when the service starts, and returns the task that
/// keeps checking open work.
///
/// # Errors
/// If the certificates and sessions of a role that the settings no longer grant cannot be invalidated.
pub async fn start(
    store: Store,
    settings: Option<SignInConfig>,
    service: Actor,
) -> Result<JoinHandle<()>, StoreError> {
    end_lost_credentials(&store, settings.as_ref(), &service).await?;
    end_lost_work(&store, settings.as_ref(), &service).await;
    Ok(tokio::spawn(async move {
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            end_lost_work(&store, settings.as_ref(), &service).await;
        }
    }))
}

/// Returns the roles that the settings grant an account, based on the identity provider's claims at its last sign-in.
///
/// # Errors
/// If the database query fails.
pub async fn current_roles(
    store: &Store,
    settings: Option<&SignInConfig>,
    account: &Account,
) -> Result<Vec<Role>, StoreError> {
    let Some(settings) = settings.filter(|settings| settings.provider.issuer == account.issuer)
    else {
        return Ok(Vec::new());
    };
    let groups = groups_of(store, account).await?;
    Ok(settings.roles_of_person(&account.subject, &account.email, &groups))
}

/// Holds or cancels the jobs and closes the studies of people who have lost their role or their project membership. A failure is
/// logged, and the next check tries again.
pub async fn end_lost_work(store: &Store, settings: Option<&SignInConfig>, service: &Actor) {
    // The work is read before the membership, so that a new member's work is never checked against a member list from
    // before they joined.
    let work_by_member = match open_work(store).await {
        Ok(work_by_member) => work_by_member,
        Err(error) => return tracing::warn!("membership will be checked again later: {error}"),
    };
    for (member, work) in work_by_member {
        if let Err(error) = end_work_of(store, settings, &member, work, service).await {
            tracing::warn!(%member, "membership will be checked again later: {error}");
        }
    }
}

async fn groups_of(store: &Store, account: &Account) -> Result<Vec<String>, StoreError> {
    // Groups are stored per account, so any role works as the prefix of the member name.
    store.groups_of(&format!("{}/{}", Role::Researcher, account.name)).await
}

/// Invalidates the certificates and sessions of roles that the settings no longer grant.
async fn end_lost_credentials(
    store: &Store,
    settings: Option<&SignInConfig>,
    service: &Actor,
) -> Result<(), StoreError> {
    for account in store.accounts().await? {
        if let Some(settings) = settings.filter(|_| account.group_roles.is_empty()) {
            // An account that last signed in under an earlier software version has no record of the roles that its
            // groups granted. Store those roles now; otherwise renaming a group would later look like a lost role and
            // end that person's jobs and studies.
            let roles = settings.roles_of_groups(&groups_of(store, &account).await?);
            let roles: Vec<&str> = roles.iter().map(|role| role.as_str()).collect();
            store.fill_group_roles(&account.name, &roles).await?;
        }
        let roles = current_roles(store, settings, &account).await?;
        for lost_role in Role::ALL.into_iter().filter(|role| !roles.contains(role)) {
            let member = format!("{lost_role}/{}", account.name);
            // The store invalidates this user's certificates and sessions for the role in the transaction that logs an
            // event with this key.
            let dedup_key = PendingEvent::RoleEnd(member.clone(), unix_now());
            if service
                .log_event_once(
                    store,
                    AuditEvent::RoleEnded { member: member.clone() },
                    Some(dedup_key),
                )
                .await?
            {
                tracing::warn!(%member, "[sign_in] no longer grants this role: its sessions and certificates end");
            }
        }
    }
    Ok(())
}

/// Returns the open jobs and studies, grouped by submitter. Work is omitted if its submitter is the local operator, a
/// revoked user, or a project itself (`project/NAME`, which submits the study that agencies approve to join the
/// project).
async fn open_work(store: &Store) -> Result<BTreeMap<Member, Vec<OpenWork>>, StoreError> {
    let parse_user = |submitter: &str| {
        submitter.parse::<Member>().ok().filter(|member| member.agency().is_none())
    };
    let (mut work_by_member, now) = (BTreeMap::<Member, Vec<OpenWork>>::new(), unix_now());
    for job in store.queue().await? {
        if let Some(member) = parse_user(&job.submitter) {
            let project = store.project_of(&job.id).await?;
            work_by_member
                .entry(member)
                .or_default()
                .push(OpenWork { id: WorkId::Job(job.id), project });
        }
    }
    for stored in store.studies().await? {
        if let Some(member) = parse_user(&stored.submitter).filter(|_| stored.ended_at.is_none())
            && let Ok(study) = Study::from_canonical(&stored.text)
            && !studies::is_over(&study, now)
        {
            let work = OpenWork { id: WorkId::Study(stored.hash), project: study.project };
            work_by_member.entry(member).or_default().push(work);
        }
    }
    Ok(work_by_member)
}

/// Ends the part of a member's open work for which they have lost the role or the project membership.
async fn end_work_of(
    store: &Store,
    settings: Option<&SignInConfig>,
    member: &Member,
    work: Vec<OpenWork>,
    service: &Actor,
) -> Result<(), OperationError> {
    let has_lost_role = has_lost_role(store, settings, member).await?;
    let projects = View::for_member(store, Some(member)).projects().await?;
    for OpenWork { id, project } in work {
        let lost_project = project.filter(|name| {
            !projects.iter().any(|(visible_project, _)| visible_project.name == *name)
        });
        let cause = match lost_project {
            _ if has_lost_role => "the removal of its submitter's role".to_owned(),
            Some(project) => format!("the removal of its submitter from project {project}"),
            None => continue,
        };
        match id {
            WorkId::Job(job) => {
                if departure::hold_if_started(store, &job, service).await? {
                    continue;
                }
                match cancellation::cancel(store, &job, &cause, None, service).await {
                    // Cancellation is refused if the job has ended meanwhile, which is not a failure.
                    Ok(()) | Err(OperationError::Refused(_)) => {}
                    Err(error) => {
                        tracing::warn!(%job, "cancellation for {cause} will be retried: {error}")
                    }
                }
            }
            WorkId::Study(hash) => {
                // The store ends the study in the transaction that logs an event with this key.
                let (study, dedup_key) =
                    (hex::encode(hash), PendingEvent::StudyEnd(hash, unix_now()));
                if service
                    .log_event_once(
                        store,
                        AuditEvent::AccessEnded { study: study.clone() },
                        Some(dedup_key),
                    )
                    .await?
                {
                    tracing::info!(%study, %member, "a study is closed by {cause}");
                }
            }
        }
    }
    Ok(())
}

/// Returns true only if a user certainly holds neither the role in which they submitted work nor the operator role.
///
/// A change of the `issuer` or `roles` settings alone is inconclusive, because a group may have been renamed and the
/// stored groups may be stale. The check is also inconclusive for a user without a known email address, because an
/// address in the `people` setting may be that user's.
async fn has_lost_role(
    store: &Store,
    settings: Option<&SignInConfig>,
    member: &Member,
) -> Result<bool, StoreError> {
    let (Member::Person(role, _), Some(account)) =
        (member, store.account_of(&member.to_string()).await?)
    else {
        return Ok(false);
    };
    let Some(settings) = settings.filter(|settings| settings.provider.issuer == account.issuer)
    else {
        return Ok(false);
    };
    let granted_roles = current_roles(store, Some(settings), &account).await?;
    let may_hold = |role: Role| {
        granted_roles.contains(&role)
            || (account.email.is_empty() && settings.grants_by_email(role))
            || account.group_roles.iter().any(|granted| granted == role.as_str())
    };
    Ok(!may_hold(*role) && !may_hold(Role::Operator))
}
