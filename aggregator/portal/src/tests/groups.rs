//! Tests of the job and model pages of a model that fails its fairness gate.

use tributary_control_plane::models::fairness::gate::waive;

use super::*;
use crate::fixtures::fairness::{actor, add_finished_job};

#[tokio::test]
async fn pages_show_a_failed_fairness_gate_and_its_waiver() {
    let site = Site::start("").await;
    // The fairness metric is 0.5 for women and 0.8 for men.
    add_finished_job(&site.store, "unfair", "researcher/ada", Some([0.5, 0.8])).await;
    let ada = site.sign_in("researcher/ada").await;
    let files = ["/models/unfair/model.safetensors", "/models/unfair/release.tar"];
    for path in files {
        let refused = site.get(path, &ada).await;
        assert!(
            status(&refused) == 409 && refused.contains("did not pass its fairness gate"),
            "{refused}"
        );
    }
    for path in ["/models/unfair", "/jobs/unfair"] {
        let page = site.get(path, &ada).await;
        for part in [
            "The model failed the fairness gate.",
            "male 0.800, female 0.500; difference 0.3",
            "<svg",
            "Metrics by sex",
        ] {
            assert!(page.contains(part), "{path}, {part}: {page}");
        }
        assert_eq!(page.contains("model cannot be exported"), path == "/models/unfair");
    }
    let bob = actor("operator/bob");
    waive(&site.store, "unfair", &format!("A pilot {SCRIPT}"), None, &bob).await.unwrap();
    let page = site.get("/models/unfair", &ada).await;
    for part in ["operator/bob granted a waiver on", "A pilot &lt;script&gt;", files[0]] {
        assert!(page.contains(part), "{part}: {page}");
    }
    assert!(!page.contains("<script") && !page.contains("model cannot be exported"));
    assert_eq!(status(&site.get(files[0], &ada).await), 200);
}
