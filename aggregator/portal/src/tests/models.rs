//! Tests of the page of models, and of promoting and recalling there. The test site's job `over` is `toy@1`.

use tributary_control_plane::models::releases;
use tributary_control_plane::view::View;

use super::*;
use crate::fixtures::fairness::{JOB, add_finished_job_from};

/// Starts a site on which the job `next`, which has an evaluation, is version 2.
async fn site_with_two_versions() -> Site {
    let site = Site::start("").await;
    assert_eq!(states(&site).await, ["current"]);
    let job =
        JOB.replace("rounds = 40", "rounds = 2").replace("epsilon = 2.0", "noise_multiplier = 1.0");
    add_finished_job_from(
        &site.store,
        "next",
        "researcher/ada",
        &format!("{job}\n[evaluation]\n"),
        None,
    )
    .await;
    assert_eq!(states(&site).await, ["current", "candidate"]);
    releases::promote(&View::unrestricted(&site.store), "toy@2", &site.actor).await.unwrap();
    site
}

async fn states(site: &Site) -> Vec<&'static str> {
    let all = releases::list(&View::unrestricted(&site.store), None, "").await.unwrap();
    all.iter().map(|release| release.state()).collect()
}

async fn is_audited(site: &Site, kind: &str) -> bool {
    let log = site.store.audit_log().await.unwrap();
    log.iter().any(|line| line.contains(kind) && line.contains("operator/joe"))
}

#[tokio::test]
async fn only_an_operator_with_the_sessions_token_decides() {
    let site = site_with_two_versions().await;
    let joe = site.sign_in("operator/joe").await;
    for path in ["/models/over/promote", "/models/next/recall"] {
        for member in ["researcher/ada", "auditor/eve"] {
            let cookie = site.sign_in(member).await;
            let list = site.get("/models", &cookie).await;
            assert!(list.contains("toy@2") && !list.contains(path), "{list}");
            assert_eq!(status(&site.post(path, &cookie, "reason=bad").await), 403, "{member}");
        }
        assert!(site.get("/models", &joe).await.contains(path));
        assert_eq!(status(&site.get(path, &joe).await), 200);
        assert_eq!(status(&site.send("POST", path, &joe, "reason=bad").await), 403);
    }
    assert_eq!(states(&site).await, ["superseded", "current"]);

    assert_eq!(header(&site.post("/models/over/promote", &joe, "").await, "location"), "/models");
    assert_eq!(states(&site).await, ["current", "superseded"]);
    assert!(is_audited(&site, "model-promoted").await);
    assert_eq!(status(&site.get("/models/runs/promote", &joe).await), 404);
}

#[tokio::test]
async fn the_promotion_page_names_the_columns_that_a_candidate_lacks() {
    let site = Site::start("").await;
    assert_eq!(states(&site).await, ["current"]);
    let job = JOB.replace("rounds = 40", "rounds = 2");
    let job =
        job.replace("positive = \"1\"", "classes = [\"0\", \"1\"]").replace("negative = \"0\"", "");
    add_finished_job_from(&site.store, "next", "researcher/ada", &job, None).await;
    assert_eq!(states(&site).await, ["current", "candidate"]);
    let page = site.get("/models/next/promote", &site.sign_in("operator/joe").await).await;
    assert!(page.contains("toy@1, these output columns disappear: probability."), "{page}");
    assert!(!page.contains("change their meaning"), "{page}");
}

#[tokio::test]
async fn a_recall_is_previewed_and_shows_on_every_page() {
    let site = site_with_two_versions().await;
    let joe = site.sign_in("operator/joe").await;
    let list = site.get("/models", &joe).await;
    assert!(list.contains("held-out records of 5 agencies"), "{list}");
    let path = "/models/next/recall";
    assert!(site.get(path, &joe).await.contains("return to version 1"));
    let again = site.post(path, &joe, "reason=+").await;
    assert!(status(&again) == 400 && again.contains("name=\"reason\""), "{again}");
    assert!(!is_audited(&site, "model-recalled").await);

    assert_eq!(status(&site.post(path, &joe, "reason=%3Cb%3Elabels").await), 303);
    assert_eq!(states(&site).await, ["current", "recalled"]);
    assert!(is_audited(&site, "model-recalled").await);
    for (path, green) in
        [("/", 1), ("/jobs", 1), ("/models", 1), ("/jobs/next", 0), ("/models/next", 0)]
    {
        let page = site.get(path, &joe).await;
        assert!(page.contains("badge bad\">recalled") && !page.contains("<b>labels"), "{page}");
        assert_eq!(page.matches("badge good\">current").count(), green, "{page}");
    }
    assert_eq!(status(&site.post("/models/next/promote", &joe, "").await), 409);
    assert!(site.get("/models/over/recall", &joe).await.contains("fail until another version"));
}
