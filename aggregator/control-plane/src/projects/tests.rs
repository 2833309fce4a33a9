//! Tests of creating, changing, closing and using projects, on a store in which the agency `nih` provides the dataset
//! `flights`.

use tributary_job::JobSpec;
use tributary_secagg::Identity;
use tributary_store::access::accounts::ProviderClaims;
use tributary_store::{JobState, Offer, Store};
use tributary_wire::Text;
use tributary_wire::control::{CatalogueSearch, ProjectChange};

use super::*;
use crate::fixtures::catalogue::store_with_agency;
use crate::fixtures::projects::*;
use crate::jobs::job_names;
use crate::submission;

const JOB: &str = include_str!("../../../../simulations/scenarios/toy-job.toml");
pub(super) async fn change_members(
    store: &Store,
    add: &[&str],
    remove: &[&str],
) -> Result<Vec<String>, String> {
    let [add, remove] = [add, remove].map(|all| all.iter().map(Text::clipped).collect());
    apply_change(store, ProjectChange::Members { project: Text::clipped("cardio"), add, remove })
        .await
}

pub(super) async fn store_with_flights() -> (tempfile::TempDir, Store) {
    let (dir, store) = store_with_agency(&Identity::generate().unwrap()).await;
    let offer = Offer { dataset: "flights".into(), records: 300, card: None };
    store.put_offers("nih", &[offer]).await.unwrap();
    (dir, store)
}

pub(super) async fn submit(store: &Store, spec: &JobSpec, who: &str) -> Result<String, String> {
    let done = submission::submit(store, &spec.clone().into(), None, who, &actor()).await;
    done.map(|done| done.id).map_err(|error| error.to_string())
}

async fn visible_project_names(store: &Store, who: &str) -> Vec<String> {
    let all = all(&View::for_submitter(store, who)).await.unwrap();
    all.into_iter().map(|status| status.project.name).collect()
}

pub(super) fn job(project: &str) -> JobSpec {
    JobSpec::from_toml(JOB).unwrap().in_project(project).unwrap()
}

#[tokio::test]
async fn project_creation_is_idempotent_and_reports_invalid_fields() {
    let (_dir, store) = store_with_flights().await;
    let notes = create(&store, "cardio", "").await.unwrap().join("\n");
    assert!(
        notes.contains("not users yet: researcher/ada") && notes.contains("offers toy yet"),
        "{notes}"
    );
    assert!(create(&store, "cardio", "").await.unwrap()[0].contains("already exists"));
    assert_eq!(store.studies().await.unwrap().len(), 2, "a charter for each dataset");
    assert!(
        studies::all(&View::unrestricted(&store)).await.unwrap().is_empty(),
        "charters are not listed as studies"
    );
    for (from, to, expected) in [
        ("epsilon = 9", "epsilon = 8", "project is already named cardio"),
        ("epsilon = 9", "epsilon = nan", "epsilon: must be above 0"),
        ("epsilon", "epsilom", "epsilon"),
        ("2999", "2001", "until: is in the past"),
        ("\"cardio\"", "\"Cardio\"", "name: \"Cardio\" must be"),
        ("\"cardio\"", "\"none\"", "means no project"),
        (ADA, "ada", "neither a role and a name"),
        ("\"flights\", \"toy\"", "", "datasets: 1 to"),
    ] {
        let text = project_toml("cardio", "").replace(from, to);
        let error = apply_change(&store, ProjectChange::Create(text)).await.unwrap_err();
        assert!(error.contains(expected), "{to}: {error}");
    }
    join(&store, "cardio", &["nih"]).await;
    let status = status(&View::unrestricted(&store), "cardio").await.unwrap();
    assert_eq!(status.exclusion_reason("nih", "flights"), None);
    let refusal = |dataset, offering: &[&str]| {
        status.check_covers(dataset, offering.iter().copied()).err().map(|error| error.text)
    };
    assert_eq!(refusal("flights", &[]), None);
    assert!(
        refusal("other", &[]).unwrap().contains(", and not other; `tributary project show cardio`")
    );
    assert_eq!(status.exclusion_reason("va", "flights").unwrap(), "it is not in project cardio");
    assert!(status.summary().starts_with("flights joined by 1 of 1"), "{status:?}");
    assert_eq!(
        ProjectStatus::from_remote_json(&serde_json::to_string(&status).unwrap()).unwrap(),
        status
    );
}

#[tokio::test]
async fn access_follows_membership_and_a_reused_name_inherits_none() {
    let (_dir, store) = store_with_flights().await;
    create(&store, "cardio", "").await.unwrap();
    for (who, visible_count) in
        [(ADA, 1), ("operator/joe", 1), ("auditor/bob", 1), (EVE, 0), ("no name", 0)]
    {
        assert_eq!(visible_project_names(&store, who).await.len(), visible_count, "{who}");
    }
    let id = submit(&store, &job("cardio"), ADA).await.unwrap();
    assert!(
        change_members(&store, &[], &[EVE])
            .await
            .unwrap_err()
            .contains("not on the member list of cardio")
    );
    assert!(change_members(&store, &["nih"], &[]).await.unwrap_err().contains("neither"));
    change_members(&store, &[EVE], &[ADA]).await.unwrap();
    let sees_job =
        async |who| job_names::find_by_id(&View::for_submitter(&store, who), &id).await.is_ok();
    assert_eq!(
        (sees_job(ADA).await, sees_job(EVE).await),
        (false, true),
        "a removed member cannot see even her own job"
    );
    store.admit_person(EVE, 1).await.unwrap();
    store.revoke(EVE, None, 2).await.unwrap();
    store.admit_person(EVE, 3).await.unwrap();
    assert!(!sees_job(EVE).await, "a new user with a revoked user's name inherits no membership");
    let audit_log = store.audit_log().await.unwrap().join("\n");
    assert!(
        audit_log.contains("project-created") && audit_log.contains("project-changed"),
        "{audit_log}"
    );
}

#[tokio::test]
async fn group_membership_follows_the_last_sign_in() {
    let (_dir, store) = store_with_flights().await;
    create(&store, "cardio", "").await.unwrap();
    change_members(&store, &["group:hearts"], &[]).await.unwrap();
    // In the last case, the group has the same name as the member Ada, which must not grant access.
    for (group, visible_count) in [("hearts", 1), ("lungs", 0), (ADA, 0)] {
        let claims = ProviderClaims {
            issuer: "https://login.example.gov",
            subject: "1",
            display_name: "Eve",
            groups: &[group.to_owned()],
            email: "",
            group_roles: Some(&["researcher"]),
            roles: &["researcher"],
            sign_in_role: Some("researcher"),
            names: &["eve".to_owned()],
        };
        store.record_sign_in(&claims, 1).await.unwrap().unwrap();
        assert_eq!(visible_project_names(&store, EVE).await.len(), visible_count, "{group}");
    }
}

#[tokio::test]
async fn job_or_study_needs_an_open_project_that_includes_its_submitter_dataset_and_agencies() {
    let (_dir, store) = store_with_flights().await;
    let unknown_project_error = submit(&store, &job("cardio"), EVE).await.unwrap_err();
    create(&store, "cardio", "").await.unwrap();
    create(&store, "narrow", "agencies = [\"nih\", \"north\"]").await.unwrap();
    assert_eq!(submit(&store, &job("cardio"), EVE).await.unwrap_err(), unknown_project_error);
    let text = "project = \"narrow\"\ntitle = \"a\"\npurpose = \"b\"\ndataset = \"flights\"\nepsilon = 2\n\
                until = \"2999-01-01\"";
    let request = async |who| submission::request_study(&store, text, who, &actor()).await;
    assert!(request(EVE).await.unwrap_err().to_string().contains("no project narrow"));
    let study = request(ADA).await.unwrap().hash.to_string();
    let stored_study = studies::status(&View::unrestricted(&store), &study).await.unwrap();
    assert_eq!(
        stored_study.study.agencies,
        ["nih", "north"],
        "the study goes only to the project's agencies"
    );
    let study_job = JobSpec { study: Some(study), project: None, ..job("cardio") };
    for (spec, expected) in [
        (job("narrow"), "east is not in project narrow"),
        (JobSpec { dataset: "other".into(), ..job("cardio") }, "covers only flights, toy"),
        (study_job, "only for jobs of project narrow"),
    ] {
        let response = submit(&store, &spec, ADA).await.unwrap_err();
        assert!(response.contains(expected), "{response}");
    }

    let (id, other) = (submit(&store, &job("cardio"), ADA).await.unwrap(), "other");
    store.submit(other, "toy", JOB, ADA, 1, None).await.unwrap();
    for name in ["cardio", "narrow"] {
        apply_change(&store, ProjectChange::Close(Text::clipped(name))).await.unwrap();
    }
    let job_of_ada = job_names::find_by_id(&View::for_submitter(&store, ADA), &id).await.unwrap();
    assert_eq!(job_of_ada.reason, "cancelled by the end of project cardio");
    assert_eq!(store.job(other).await.unwrap().unwrap().state, JobState::Waiting);
    assert!(store.studies().await.unwrap().iter().all(|study| study.ended_at.is_some()));
    assert!(submit(&store, &job("cardio"), ADA).await.unwrap_err().contains("closed on"));
    assert!(create(&store, "cardio", "").await.unwrap_err().contains("project is already named"));
}

#[tokio::test]
async fn the_one_project_that_fits_is_chosen() {
    let (_dir, store) = store_with_flights().await;
    create(&store, "narrow", "agencies = [\"nih\"]").await.unwrap();
    // Returns the chosen project's name, `-` if no project is chosen, or the error message.
    let chosen = async |who, wanted, dataset, agency: &str| {
        let all = all(&View::for_submitter(&store, who)).await.unwrap();
        match choose_project(&all, wanted, dataset, &[agency.to_owned()]) {
            Ok(project) => project.map_or("-", ProjectStatus::name).to_owned(),
            Err(error) => error.to_string(),
        }
    };
    assert!(chosen(ADA, None, "flights", "va").await.contains("va is not in your project narrow"));
    create(&store, "cardio", "").await.unwrap();
    assert_eq!(chosen(ADA, None, "flights", "va").await, "cardio");
    assert!(
        chosen(ADA, None, "flights", "nih")
            .await
            .contains("set the project to one of cardio, narrow")
    );
    assert_eq!(chosen(ADA, Some("narrow"), "flights", "nih").await, "narrow");
    assert_eq!(chosen(ADA, Some("none"), "flights", "va").await, "-");
    assert_eq!(chosen(ADA, None, "other", "va").await, "-");
    assert_eq!(chosen("operator/joe", None, "flights", "va").await, "-", "not a member");
    assert!(chosen(ADA, Some("cardi"), "flights", "va").await.contains("did you mean cardio?"));
    assert!(!chosen(EVE, Some("cardi"), "flights", "va").await.contains("cardio"));
}

#[tokio::test]
async fn hidden_dataset_is_indistinguishable_from_a_missing_one() {
    let (_dir, store) = store_with_flights().await;
    create(&store, "cardio", "hide_datasets = true").await.unwrap();
    // Returns the results of five requests that could reveal the dataset. For a non-member, all but the keyword search
    // fail.
    let response = async |who: &str| {
        let view = View::for_submitter(&store, who);
        let study = "title = \"a\"\npurpose = \"b\"\ndataset = \"flights\"\nepsilon = 2\nuntil = \"2999-01-01\"";
        let mut spec = JobSpec { dataset: "flights".into(), project: None, ..job("cardio") };
        spec.agencies[0] = "nih".to_owned();
        let (nih, flights) = ("nih".parse().unwrap(), "flights".parse().unwrap());
        let traced = tributary_wire::control::LineageSubject::Dataset(nih, flights);
        format!(
            "{:?}\n{:?}\n{:?}\n{:?}\n{:?}",
            crate::catalogue::find(&view, &CatalogueSearch::Words(Text::default())).await,
            crate::catalogue::find(&view, &CatalogueSearch::parse_dataset("nih/flights").unwrap())
                .await,
            crate::models::lineage::report(&view, &traced).await,
            submission::request_study(&store, study, who, &actor()).await,
            submit(&store, &spec, who).await,
        )
    };
    let (hidden, shown) = (response(EVE).await, response(ADA).await);
    assert!(!shown.contains("Err(") && hidden.matches("Err(").count() == 4, "{shown}\n{hidden}");
    store.put_offers("nih", &[]).await.unwrap();
    assert_eq!(response(EVE).await, hidden);
}
