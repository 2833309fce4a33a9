//! Tests of model downloads and job cancellation in the portal. The test site has a finished job `over`, a running job
//! `runs` and a queued job `waits`.

use std::io::Read as _;

use tributary_control_plane::models::transfer::file_receiver::MODEL;
use tributary_model_files::provenance::{FILES, sha256};

use super::*;

/// Splits a response into its head (status line and headers) and its body, and checks that `Content-Length` matches the
/// body.
fn parts(response: &[u8]) -> (String, &[u8]) {
    let end = response.windows(4).position(|four| four == b"\r\n\r\n").unwrap();
    let (head, body) = (String::from_utf8(response[..end].to_vec()).unwrap(), &response[end + 4..]);
    assert_eq!(header(&head, "content-length"), body.len().to_string(), "{head}");
    (head, body)
}

#[tokio::test]
async fn signed_release_downloads_as_one_tar_and_records_the_recipient() {
    let site = Site::start("").await;
    let ada = site.sign_in("researcher/ada").await;
    let page = site.get("/models/over", &ada).await;
    assert!(page.contains("/models/over/release.tar") && page.contains("Data lineage"));
    assert!(page.contains("north/toy"), "{page}");
    for file in ["release.tar", "model.safetensors"] {
        let head = site.send("HEAD", &format!("/models/over/{file}"), &ada, "").await;
        assert_eq!((status(&head), header(&head, "allow")), (405, "GET"), "{head}");
    }
    assert!(
        site.store.exports(None).await.unwrap().is_empty(),
        "a HEAD request must not be recorded as an export"
    );

    let all_permits =
        site.releases.clone().try_acquire_many_owned(MAX_RELEASE_DOWNLOADS as u32).unwrap();
    let rejected = site.get("/models/over/release.tar", &ada).await;
    assert!(status(&rejected) == 503 && rejected.contains("try again in a minute"), "{rejected}");
    drop(all_permits);
    let response = site.exchange("GET", "/models/over/release.tar", &ada, "").await;
    let (head, body) = parts(&response);
    assert!(header(&head, "content-disposition").contains("over.tar"), "{head}");
    let (mut names, mut model) = (Vec::new(), Vec::new());
    for entry in tar::Archive::new(body).entries().unwrap() {
        let mut entry = entry.unwrap();
        let path = entry.path().unwrap().to_str().unwrap().to_owned();
        let name = path.strip_prefix("over/").unwrap().to_owned();
        if name == MODEL {
            entry.read_to_end(&mut model).unwrap();
        }
        names.push(name);
    }
    for name in FILES.into_iter().chain([MODEL]) {
        assert!(names.iter().any(|known| known == name), "{name}: {names:?}");
    }

    let response = site.exchange("GET", "/models/over/model.safetensors", &ada, "").await;
    assert!(parts(&response).1 == model, "the signed release must contain the exported model");
    let exports = site.store.exports(Some("over")).await.unwrap().into_iter();
    let exports: Vec<_> = exports.map(|one| (one.member, hex::encode(one.sha256))).collect();
    let expected = ("researcher/ada".to_owned(), sha256(&model));
    // The tar archive and the model file were each recorded as one export.
    assert_eq!(exports, [expected.clone(), expected]);
    assert_eq!(status(&site.get("/models/runs/release.tar", &ada).await), 409);
}

#[tokio::test]
async fn submitter_or_operator_can_cancel_a_job_after_confirmation() {
    let site = Site::start("").await;
    let (ada, bob) = (site.sign_in("researcher/ada").await, site.sign_in("researcher/bob").await);
    let cancel = "/jobs/runs/cancel";
    assert!(site.get("/jobs/runs", &ada).await.contains("Cancel this job"));
    assert!(!site.get("/jobs/runs", &bob).await.contains("Cancel this job"));
    let state = async |id: &str| site.store.job(id).await.unwrap().unwrap().state;
    for response in [site.get(cancel, &bob).await, site.post(cancel, &bob, "").await] {
        assert!(status(&response) == 409 && response.contains("researcher/ada"), "{response}");
    }
    assert!(site.get(cancel, &ada).await.contains("Cancel the job</button>"));
    assert_eq!(
        state("runs").await,
        JobState::Training,
        "the confirmation page must not cancel the job"
    );
    assert_eq!(header(&site.post(cancel, &ada, "").await, "location"), "/jobs/runs");
    assert_eq!(state("runs").await, JobState::Failed);
    let joe = site.sign_in("operator/joe").await;
    assert_eq!(status(&site.post("/jobs/waits/cancel", &joe, "").await), 303);
    assert_eq!(state("waits").await, JobState::Failed);
    assert_eq!(status(&site.get(cancel, &joe).await), 409, "an ended job cannot be cancelled");
}

#[tokio::test]
async fn submitter_can_hold_and_resume_a_running_job() {
    let site = Site::start("").await;
    let (ada, bob) = (site.sign_in("researcher/ada").await, site.sign_in("researcher/bob").await);
    let is_held = async || site.store.queue().await.unwrap().iter().any(|job| job.held);
    assert!(!site.get("/jobs/runs", &bob).await.contains("Hold this job"));
    assert_ne!(status(&site.post("/jobs/runs/hold", &bob, "").await), 303);
    assert!(!is_held().await);
    assert!(site.get("/jobs/runs", &ada).await.contains("Hold this job</button>"));
    assert_eq!(header(&site.post("/jobs/runs/hold", &ada, "").await, "location"), "/jobs/runs");
    assert!(
        is_held().await && site.get("/jobs/runs", &ada).await.contains("Resume this job</button>")
    );
    let has_badge = async || site.get("/", &ada).await.contains(">on hold<");
    assert!(has_badge().await);
    assert_eq!(status(&site.post("/jobs/runs/resume", &ada, "").await), 303);
    assert!(!is_held().await && !has_badge().await);
}

#[tokio::test]
async fn only_the_submitter_can_go_on_without_a_missing_agency() {
    let site = Site::start("").await;
    let (ada, bob) = (site.sign_in("researcher/ada").await, site.sign_in("researcher/bob").await);
    let path = "/jobs/runs/accept-fewer-records";
    assert_eq!(status(&site.post(path, &ada, "").await), 409, "no agency is missing yet");
    let progress = serde_json::json!({"phase": "waiting", "step": "", "round": 1, "rounds": 9, "attempt": 0,
        "waiting_for": ["va"], "missing": ["va"], "survivors_last": [],
        "pause": {"code": "too-few-agencies", "agencies": ["va"]},
        "missing_weight": {"agencies": ["va"], "available_share": 0.25, "required_share": 0.5}});
    let commit =
        tributary_store::Commit { progress: Some(progress.to_string()), ..Default::default() };
    site.store.commit("runs", &commit).await.unwrap();
    let page = site.get("/jobs/runs", &ada).await;
    for part in ["the records of va", "have 25.0 %", "Go on without va</button>"] {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert_ne!(status(&site.post(path, &bob, "").await), 303);
    assert!(site.store.excused_agencies("runs").await.unwrap().is_empty());
    assert_eq!(status(&site.post(path, &ada, "").await), 303);
    assert_eq!(site.store.excused_agencies("runs").await.unwrap(), ["va"]);
}

#[tokio::test]
async fn a_recalled_model_shows_its_reason_and_has_no_download() {
    let site = Site::start("").await;
    let ada = site.sign_in("researcher/ada").await;
    assert!(site.get("/models/over", &ada).await.contains("@1 is current"));
    let view = tributary_control_plane::view::View::unrestricted(&site.store);
    tributary_control_plane::models::releases::recall(&view, "over", "wrong labels", &site.actor)
        .await
        .unwrap();
    for path in ["/models", "/models/over"] {
        let page = site.get(path, &ada).await;
        assert!(
            page.contains("wrong labels") && !page.contains("over/model.safetensors"),
            "{page}"
        );
    }
    assert_eq!(status(&site.get("/models/over/model.safetensors", &ada).await), 409);
}
