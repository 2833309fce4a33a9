//! Tests that jobs, studies and sessions end when their user loses the group, role or configuration entry that they
//! depend on.

use serde_json::json;
use tributary_control_plane::config::SignInConfig;
use tributary_control_plane::membership;
use tributary_control_plane::submission;
use tributary_job::JobSpec;
use tributary_store::access::accounts::ProviderClaims;
use tributary_store::{JobState, Offer};
use tributary_wire::Text;
use tributary_wire::control::ProjectChange;

use super::fixture::{SignInFixture, WITH_SECRET};
use crate::fixtures::projects::{ADA, apply_change, project_toml};

const JOB: &str = include_str!("../../../../../simulations/scenarios/toy-job.toml");

/// A job and a study of one person.
struct Work {
    job: String,
    study: [u8; 32],
}

/// Starts a test setup with the project `cardio`, whose member is the group `hearts`.
async fn start(settings: &str) -> SignInFixture {
    let fixture = SignInFixture::start(&format!("{WITH_SECRET}\n{settings}")).await;
    let offer = Offer { dataset: "toy".to_owned(), records: 300, card: None };
    fixture.store.put_offers("nih", &[offer]).await.unwrap();
    let project = project_toml("cardio", "").replace(ADA, "group:hearts");
    apply_change(&fixture.store, ProjectChange::Create(project)).await.unwrap();
    fixture
}

async fn submit(fixture: &SignInFixture, member: &str, project: Option<&str>) -> Work {
    let (mut spec, mut study) = (
        JobSpec::from_toml(JOB).unwrap(),
        "title = \"T\"\npurpose = \"P\"\ndataset = \"toy\"\nepsilon = 9\nuntil = \"2999-01-01\"\n"
            .to_owned(),
    );
    if let Some(project) = project {
        spec = spec.in_project(project).unwrap();
        study += &format!("project = \"{project}\"");
    }
    let job =
        submission::submit(&fixture.store, &spec.clone().into(), None, member, &fixture.actor)
            .await
            .unwrap()
            .id;
    let study = submission::request_study(&fixture.store, &study, member, &fixture.actor)
        .await
        .unwrap()
        .hash
        .0;
    Work { job, study }
}

/// Returns whether the job is still waiting, and asserts that the study has ended if and only if the job no longer
/// waits.
async fn is_open(fixture: &SignInFixture, work: &Work) -> bool {
    let is_open = fixture.store.job(&work.job).await.unwrap().unwrap().state == JobState::Waiting;
    let studies = fixture.store.studies().await.unwrap();
    let study = studies.iter().find(|study| study.hash == work.study).unwrap();
    assert_eq!(study.ended_at.is_none(), is_open);
    is_open
}

/// Simulates a restart of the service with changed settings.
async fn restart(fixture: &SignInFixture, change: impl FnOnce(&mut SignInConfig)) {
    let mut settings = fixture.config.sign_in.clone().unwrap();
    change(&mut settings);
    membership::start(fixture.store.clone(), Some(settings), fixture.actor.clone())
        .await
        .unwrap()
        .abort();
}

#[tokio::test]
async fn losing_a_group_ends_project_work_and_losing_the_role_ends_all_work() {
    let fixture = start("").await;
    let ada = fixture.sign_in("", json!({"groups": ["research", "hearts"]})).await;
    let bob = fixture.sign_in("", json!({"sub": "2", "groups": ["research", "hearts"]})).await;
    let project_work = submit(&fixture, ada.member(), Some("cardio")).await;
    let work_without_project = submit(&fixture, ada.member(), None).await;
    let bobs_work = submit(&fixture, bob.member(), Some("cardio")).await;
    let (project, remove) = (Text::clipped("cardio"), vec![Text::clipped(ada.member())]);
    let removal_by_name =
        apply_change(&fixture.store, ProjectChange::Members { project, add: Vec::new(), remove })
            .await;
    assert!(removal_by_name.unwrap_err().contains("through group:hearts"));

    // An identity provider sends `_claim_names` in place of `groups` if the user has too many groups for a token.
    let overage = json!({"groups": null, "_claim_names": {"groups": "a"}});
    fixture.sign_in("", overage).await.assert_refused("more groups than");
    assert_eq!(fixture.get("/jobs", &ada.session()).await.status(), 401);
    assert!(
        is_open(&fixture, &project_work).await,
        "a token that omits groups because there are too many must not end her work"
    );

    fixture.sign_in("", json!({"groups": ["research"]})).await.session();
    assert!(
        !is_open(&fixture, &project_work).await && is_open(&fixture, &work_without_project).await
    );
    let reason = fixture.store.job(&project_work.job).await.unwrap().unwrap().reason;
    assert_eq!(reason, "cancelled by the removal of its submitter from project cardio");
    fixture.sign_in("", json!({"groups": ["ops"], "amr": ["mfa"]})).await.session();
    assert!(
        is_open(&fixture, &work_without_project).await,
        "as an operator she keeps access to her job"
    );
    fixture.sign_in("", json!({"groups": null})).await.assert_refused("lists no groups");
    assert!(!is_open(&fixture, &work_without_project).await && is_open(&fixture, &bobs_work).await);
    let audit_log = fixture.audit_log().await;
    assert_eq!(
        [audit_log.matches("job-cancelled").count(), audit_log.matches("access-ended").count()],
        [2, 2]
    );
}

#[tokio::test]
async fn restart_ends_access_lost_through_settings_or_an_interrupted_change() {
    // `people` assigns roles by the token's subject (`sub`), which is 1 for Ada and 2 for Bob.
    let fixture = start("people = { 2 = \"researcher\" }").await;
    let ada = fixture.sign_in("", json!({"groups": ["research", "hearts"]})).await;
    let bob = fixture.sign_in("", json!({"sub": "2", "groups": null})).await;
    let project_work = submit(&fixture, ada.member(), Some("cardio")).await;
    let (adas_work, bobs_work) =
        (submit(&fixture, ada.member(), None).await, submit(&fixture, bob.member(), None).await);
    let sessions = async || {
        [
            fixture.get("/jobs", &ada.session()).await.status(),
            fixture.get("/jobs", &bob.session()).await.status(),
        ]
    };
    // Store Ada's account as an earlier software version did, without group roles.
    let (groups, roles) = (["research".to_owned(), "hearts".to_owned()], ["researcher"]);
    let claims = ProviderClaims {
        issuer: &fixture.provider.issuer,
        subject: "1",
        display_name: "ada",
        email: "",
        groups: &groups,
        group_roles: Some(&[]),
        roles: &roles,
        sign_in_role: None,
        names: &[],
    };
    fixture.store.record_sign_in(&claims, 1).await.unwrap().unwrap();
    restart(&fixture, |_| {}).await;
    assert_eq!(sessions().await, [200, 200]);
    assert!(is_open(&fixture, &project_work).await && is_open(&fixture, &bobs_work).await);

    // Remove the group directly in the store, as if the change had been interrupted before it ended Ada's project work.
    fixture.store.change_members("cardio", &[], &["group:hearts".to_owned()]).await.unwrap();
    restart(&fixture, |settings| settings.people.clear()).await;
    assert_eq!(sessions().await, [200, 401]);
    assert!(!is_open(&fixture, &project_work).await && !is_open(&fixture, &bobs_work).await);

    restart(&fixture, |settings| {
        settings.roles = [("renamed".to_owned(), "researcher".to_owned())].into()
    })
    .await;
    assert_eq!(sessions().await, [401, 401]);
    restart(&fixture, |settings| settings.provider.issuer.push('x')).await;
    assert!(
        is_open(&fixture, &adas_work).await,
        "a renamed group or a misspelt issuer must not end her job or study"
    );
}

#[tokio::test]
async fn unverified_email_ends_credentials_but_keeps_jobs_and_studies() {
    let fixture =
        start("people = { \"ada@example.gov\" = \"researcher\", 2 = \"researcher\" }").await;
    let with_email = async |email: &str, is_verified: bool| {
        fixture
            .sign_in("", json!({"groups": null, "email": email, "email_verified": is_verified}))
            .await
    };
    let ada = with_email("ada@example.gov", true).await;
    let bob = fixture.sign_in("", json!({"sub": "2", "groups": null})).await;
    let (adas_work, bobs_work) =
        (submit(&fixture, ada.member(), None).await, submit(&fixture, bob.member(), None).await);
    with_email("ada@example.gov", false).await.assert_refused("have no role");
    assert_eq!(fixture.get("/jobs", &ada.session()).await.status(), 401);
    assert!(is_open(&fixture, &adas_work).await);

    restart(&fixture, |settings| {
        let role = settings.people.remove("2").unwrap();
        settings.people.insert("bob@example.gov".to_owned(), role);
    })
    .await;
    assert!(is_open(&fixture, &bobs_work).await);
    with_email("other@example.gov", true).await.assert_refused("have no role");
    assert!(
        !is_open(&fixture, &adas_work).await,
        "a verified email address that the settings do not list must end her work"
    );
}

#[tokio::test]
async fn userinfo_failure_ends_unconfirmed_credentials_but_keeps_work() {
    let fixture = start("people = { \"bob@example.gov\" = \"auditor\" }").await;
    fixture.provider.responses().description["userinfo_endpoint"] =
        format!("{}/userinfo", fixture.provider.issuer).into();
    fixture.provider.responses().user_info.0 = axum::http::StatusCode::SERVICE_UNAVAILABLE;
    // The token lacks only the email address, on which Ada's role does not depend.
    let ada = fixture.sign_in("", json!({"groups": ["research", "hearts"]})).await;
    let work = submit(&fixture, ada.member(), Some("cardio")).await;
    fixture.sign_in("", json!({"groups": null})).await.assert_refused("cannot be reached");
    assert_eq!(fixture.get("/jobs", &ada.session()).await.status(), 401);
    assert!(is_open(&fixture, &work).await);
}

#[tokio::test]
async fn neither_a_role_nor_a_study_ends_without_its_audit_entry() {
    let fixture = start("people = { 1 = \"researcher\" }").await;
    let ada = fixture.sign_in("", json!({"groups": null})).await;
    submit(&fixture, ada.member(), None).await;
    // Damage the audit log, so that appending another entry fails.
    fixture.store.append_audit_entry(None, |_| Ok((1000, "damaged".to_owned()))).await.unwrap();
    let mut settings = fixture.config.sign_in.clone().unwrap();
    settings.people.clear();
    membership::end_lost_work(&fixture.store, Some(&settings), &fixture.actor).await;
    assert_eq!(fixture.store.studies().await.unwrap()[0].ended_at, None);
    membership::start(fixture.store.clone(), Some(settings), fixture.actor.clone())
        .await
        .unwrap_err();
    assert_eq!(fixture.get("/jobs", &ada.session()).await.status(), 200);
}
