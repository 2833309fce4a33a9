//! Ends access when membership ends: the credentials of a lost role, and the open jobs and studies of a lost role or project.
//!
//! The checks compare the stored state with the settings and do not depend on an event. They therefore also repair what a
//! crash, a concurrent submission or an earlier release has left behind.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::task::JoinHandle;
use tributary_job::catalogue::Study;
use tributary_store::access::accounts::Account;
use tributary_store::{PendingEvent, Store, StoreError};
use tributary_transport::{Member, Role};

use crate::audit::{Actor, AuditEvent};
use crate::config::SignInConfig;
use crate::error::OperationError;
use crate::jobs::cancellation;
use crate::view::View;
use crate::{studies, unix_now};

/// Time between two checks of all open work. A sign-in causes a check at once.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);

/// A job or a study that is not over.
struct OpenWork {
    id: WorkId,
    project: Option<String>,
}

enum WorkId {
    Job(String),
    Study([u8; 32]),
}

/// Applies the settings to the stored accounts when the service starts, and returns the task that keeps checking open work.
///
/// # Errors
/// If credentials that the settings no longer justify cannot be ended.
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

/// The roles that the settings give an account, by what the provider said at its last sign-in.
///
/// # Errors
/// From the store.
pub async fn current_roles(
    store: &Store,
    settings: Option<&SignInConfig>,
    account: &Account,
) -> Result<Vec<Role>, StoreError> {
    let Some(settings) = settings.filter(|settings| settings.issuer == account.issuer) else {
        return Ok(Vec::new());
    };
    let groups = groups_of(store, account).await?;
    Ok(settings.roles_of_person(&account.subject, &account.email, &groups))
}

/// Cancels the jobs and closes the studies of people who have lost their role or their place in the project. A failure is
/// logged, and the next check tries again.
pub async fn end_lost_work(store: &Store, settings: Option<&SignInConfig>, service: &Actor) {
    // The work is read before the membership, so that the work of a new member is never judged by an older member list.
    let all = match open_work(store).await {
        Ok(all) => all,
        Err(error) => return tracing::warn!("membership will be checked again later: {error}"),
    };
    for (member, work) in all {
        if let Err(error) = end_work_of(store, settings, &member, work, service).await {
            tracing::warn!(%member, "membership will be checked again later: {error}");
        }
    }
}

async fn groups_of(store: &Store, account: &Account) -> Result<Vec<String>, StoreError> {
    // Groups belong to the account, whichever role names it.
    store.groups_of(&format!("{}/{}", Role::Researcher, account.name)).await
}

/// Ends certificates and sessions in roles that the settings no longer give.
async fn end_lost_credentials(
    store: &Store,
    settings: Option<&SignInConfig>,
    service: &Actor,
) -> Result<(), StoreError> {
    for account in store.accounts().await? {
        if let Some(settings) = settings.filter(|_| account.group_roles.is_empty()) {
            // Without the stored roles, renaming a group would later end the work of a person who last signed in
            // before an upgrade.
            let roles = settings.roles_of(&groups_of(store, &account).await?);
            let roles: Vec<&str> = roles.iter().map(|role| role.as_str()).collect();
            store.fill_group_roles(&account.name, &roles).await?;
        }
        let roles = current_roles(store, settings, &account).await?;
        for lost in Role::ALL.into_iter().filter(|role| !roles.contains(role)) {
            let member = format!("{lost}/{}", account.name);
            let end = PendingEvent::RoleEnd(member.clone(), unix_now());
            if service
                .log_event_once(store, AuditEvent::RoleEnded { member: member.clone() }, Some(end))
                .await?
            {
                tracing::warn!(%member, "[sign_in] no longer grants this role: its sessions and certificates end");
            }
        }
    }
    Ok(())
}

/// Open work by the person who submitted it. Work of the local operator, of projects and of revoked people has no such person.
async fn open_work(store: &Store) -> Result<BTreeMap<Member, Vec<OpenWork>>, StoreError> {
    let person = |submitter: &str| {
        submitter.parse::<Member>().ok().filter(|member| member.agency().is_none())
    };
    let (mut all, now) = (BTreeMap::<Member, Vec<OpenWork>>::new(), unix_now());
    for job in store.queue().await? {
        if let Some(member) = person(&job.submitter) {
            let project = store.project_of(&job.id).await?;
            all.entry(member).or_default().push(OpenWork { id: WorkId::Job(job.id), project });
        }
    }
    for stored in store.studies().await? {
        if let Some(member) = person(&stored.submitter).filter(|_| stored.ended_at.is_none())
            && let Ok(study) = Study::from_canonical(&stored.text)
            && !studies::is_over(&study, now)
        {
            let work = OpenWork { id: WorkId::Study(stored.hash), project: study.project };
            all.entry(member).or_default().push(work);
        }
    }
    Ok(all)
}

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
        let lost_project =
            project.filter(|name| !projects.iter().any(|(seen, _)| seen.name == *name));
        let cause = match lost_project {
            _ if has_lost_role => "the end of its submitter's role".to_owned(),
            Some(project) => format!("its submitter's leaving project {project}"),
            None => continue,
        };
        match id {
            WorkId::Job(job) => {
                match cancellation::cancel(store, &job, &cause, None, service).await {
                    // Cancellation is refused if the job has ended meanwhile, which is not a failure.
                    Ok(()) | Err(OperationError::Refused(_)) => {}
                    Err(error) => {
                        tracing::warn!(%job, "cancellation for {cause} will be retried: {error}")
                    }
                }
            }
            WorkId::Study(hash) => {
                let (study, end) = (hex::encode(hash), PendingEvent::StudyEnd(hash, unix_now()));
                if service
                    .log_event_once(
                        store,
                        AuditEvent::AccessEnded { study: study.clone() },
                        Some(end),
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

/// Whether it is certain that a person holds neither the role in which they submitted work nor that of an operator.
///
/// A change of `issuer` or `roles` alone makes nothing certain: a group may have been renamed, and stored groups are old.
/// Nor is anything certain about a person without a known address, whom an address in `people` may mean.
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
    let Some(settings) = settings.filter(|settings| settings.issuer == account.issuer) else {
        return Ok(false);
    };
    let current = current_roles(store, Some(settings), &account).await?;
    let may_hold = |role: Role| {
        current.contains(&role)
            || (account.email.is_empty() && settings.grants_by_email(role))
            || account.group_roles.iter().any(|given| given == role.as_str())
    };
    Ok(!may_hold(*role) && !may_hold(Role::Operator))
}
