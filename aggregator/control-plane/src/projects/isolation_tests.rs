//! Tests of project isolation: what happens to the jobs and studies of users who are removed from a project, and which
//! agencies receive a study.

use tributary_messages::to_lines;
use tributary_store::access::accounts::ProviderClaims;
use tributary_store::{JobState, NewCertificate, Offer, Store};
use tributary_wire::control::ProjectChange;

use super::tests::{change_members, job, store_with_flights, submit};
use crate::fixtures::projects::{ADA, EVE, actor, apply_change, create, join, project_toml};
use crate::studies::{self, ApprovalState, StudyStatus, SubmittedStudy};
use crate::submission;
use crate::view::View;

async fn request_study(
    store: &Store,
    extra_toml: &str,
    who: &str,
) -> Result<SubmittedStudy, String> {
    let text = format!(
        "title = \"a\"\npurpose = \"{who}\"\ndataset = \"flights\"\nepsilon = 2\nuntil = \"2999-01-01\"\n{extra_toml}"
    );
    submission::request_study(store, &text, who, &actor()).await.map_err(|error| error.to_string())
}

async fn study_status(store: &Store, study: &SubmittedStudy) -> StudyStatus {
    studies::status(&View::unrestricted(store), &study.hash.to_string()).await.unwrap()
}

#[tokio::test]
async fn removing_a_member_ends_their_open_jobs_and_studies() {
    let (_dir, store) = store_with_flights().await;
    create(&store, "cardio", "").await.unwrap();
    create(&store, "other", "").await.unwrap();
    for name in ["bob", "cy"] {
        let claims = ProviderClaims {
            issuer: "here",
            subject: name,
            display_name: name,
            groups: &["hearts".to_owned()],
            email: "",
            group_roles: Some(&["researcher"]),
            roles: &["researcher"],
            sign_in_role: Some("researcher"),
            names: &[name.to_owned()],
        };
        store.record_sign_in(&claims, 1).await.unwrap().unwrap();
    }
    change_members(&store, &["group:hearts", "researcher/cy", EVE], &[]).await.unwrap();
    // `ADA`, an initial member of both projects, and the group `hearts` are removed from `cardio` below. `bob` is a
    // member only through that group, whereas `cy` is also listed by name.
    let mut cases = Vec::new();
    for (who, project, should_end) in [
        (ADA, "cardio", true),
        ("researcher/bob", "cardio", true),
        ("researcher/cy", "cardio", false),
        (EVE, "cardio", false),
        (ADA, "other", false),
    ] {
        let study = request_study(&store, &format!("project = \"{project}\""), who).await.unwrap();
        cases.push((submit(&store, &job(project), who).await.unwrap(), study, should_end));
    }
    let notes = change_members(&store, &[], &[ADA, "group:hearts"]).await.unwrap().join("\n");
    for (id, study, should_end) in cases {
        let (job, study) =
            (store.job(&id).await.unwrap().unwrap(), study_status(&store, &study).await);
        let (is_failed, is_study_in_notes) =
            (job.state == JobState::Failed, notes.contains(study.short_hash()));
        assert_eq!(
            [is_failed, study.is_over, notes.contains(&id), is_study_in_notes],
            [should_end; 4],
            "{study:?}"
        );
    }
}

#[tokio::test]
async fn study_waits_until_the_agency_joins_its_project() {
    let (_dir, store) = store_with_flights().await;
    create(&store, "cardio", "").await.unwrap();
    let study = request_study(&store, "project = \"cardio\"", ADA).await.unwrap();
    assert_eq!(
        to_lines(&study.submission_notes),
        ["note: the request goes to these agencies when they join its project: nih"]
    );
    assert_eq!(study_status(&store, &study).await.agencies[0].standing, ApprovalState::NotJoined);
    join(&store, "cardio", &["nih"]).await;
    let study = request_study(&store, "project = \"cardio\"", ADA).await.unwrap();
    assert_eq!(
        to_lines(&study.submission_notes),
        ["note: the request goes to these agencies when they connect: nih"]
    );
    assert_eq!(study_status(&store, &study).await.agencies[0].standing, ApprovalState::Away);
}

#[tokio::test]
async fn non_members_study_does_not_reach_a_hidden_dataset() {
    let (_dir, store) = store_with_flights().await;
    store.put_token(&[2; 32], "va", 100).await.unwrap();
    let certificate = NewCertificate {
        member: "va".into(),
        serial: "02".into(),
        key: [2; 32],
        issuer: "ca".into(),
        renewed_from: None,
        ends_at: 1000,
    };
    store.enrol(&[2; 32], Some(&[2; 32]), &certificate, 1).await.unwrap().unwrap();
    let offer = Offer { dataset: "flights".into(), records: 300, card: None };
    store.put_offers("va", &[offer]).await.unwrap();
    create(&store, "cardio", "hide_datasets = true\nagencies = [\"nih\"]").await.unwrap();
    let study = request_study(&store, "", EVE).await.unwrap();
    assert_eq!(study_status(&store, &study).await.study.agencies, ["va"]);
    let error_for_agency = async |other: &str| {
        let response =
            request_study(&store, &format!("agencies = [\"va\", \"{other}\"]"), EVE).await;
        response.unwrap_err().replace(other, "OTHER")
    };
    // The error is the same for `nih`, whose dataset is hidden, as for `cdc`, which does not exist.
    assert_eq!(error_for_agency("nih").await, error_for_agency("cdc").await);
    let study = request_study(&store, "", ADA).await.unwrap();
    assert!(
        study_status(&store, &study).await.study.agencies.is_empty(),
        "a member's study goes to all agencies"
    );
}

#[tokio::test]
async fn a_study_ends_with_its_project_at_the_latest() {
    let (_dir, store) = store_with_flights().await;
    apply_change(&store, ProjectChange::Create(project_toml("cardio", "").replace("2999", "2998")))
        .await
        .unwrap();
    let study = request_study(&store, "project = \"cardio\"", ADA).await.unwrap();
    assert_eq!(study_status(&store, &study).await.study.until, "2998-01-01");
    assert!(
        to_lines(&study.submission_notes)
            .last()
            .unwrap()
            .contains("ends with its project on 2998-01-01")
    );
}

#[tokio::test]
async fn study_status_shows_no_agency_with_the_dataset_once_a_project_hides_it() {
    let (_dir, store) = store_with_flights().await;
    let study = request_study(&store, "", EVE).await.unwrap().hash.to_string();
    create(&store, "cardio", "hide_datasets = true").await.unwrap();
    let status = studies::status(&View::for_submitter(&store, EVE), &study).await.unwrap();
    assert_eq!(status.summary(), "no agency offers its dataset now; ends 2999-01-01");
}
