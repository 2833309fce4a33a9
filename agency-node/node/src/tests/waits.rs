//! Tests that whatever a job waits for at this node appears in all views, and closes by itself.

use super::*;
use crate::state::daemon_status::Stoppage;

#[tokio::test(flavor = "multi_thread")]
async fn a_job_that_cannot_load_is_an_open_problem_although_the_table_is_sound() {
    let mut agency = Agency::new().await;
    let daemon = agency.dir.lock("serve").unwrap();
    let mut federation = Federation::new(JOB).accepted();
    let mut set_source = |agency: &Agency, version| {
        *federation.versions[0].lock().unwrap() = version;
        federation.reconsider(0);
        agency.metrics.observe_engine(&federation.engines[0]);
    };
    set_source(&agency, Err("the drive is not mounted".into()));
    agency.await_daemon("failed_load", true).await;
    let notice = "d has the open problem failed_load: see `tributary node status`";
    assert_eq!(agency.notifications().await, [notice]);
    for view in agency.views().await {
        assert!(view.contains("the drive is not mounted [failed_load]. Remedy: "), "{view}");
    }
    assert_eq!(agency.doctor().await, [vec!["failed_load"], vec![]]);

    // One cause is one problem.
    let elsewhere = agency.root.path().join("elsewhere");
    std::fs::rename(agency.table(), &elsewhere).unwrap();
    let problems = agency.problems().await;
    assert!(matches!(&problems[..], [one] if one.code == "unreadable_source"), "{problems:?}");
    std::fs::rename(elsewhere, agency.table()).unwrap();

    set_source(&agency, Ok("v1".into()));
    agency.expect_closed("failed_load").await;

    set_source(&agency, Err("the drive is not mounted".into()));
    drop(daemon);
    assert_eq!(agency.problems().await, [], "a stopped daemon has no waiting job");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stopped_node_has_an_open_problem_even_while_its_state_is_closed() {
    let mut agency = Agency::new().await;
    let _daemon = agency.dir.lock("serve").unwrap();
    agency.metrics.set_stopped(Stoppage::Disk, "there is no space left");
    let sample = r#"open_problem{code="unwritable_disk",dataset="",effect="waiting"} 1"#;
    assert!(agency.metrics.metrics().contains(sample));
    for view in &agency.views().await[..2] {
        assert!(view.contains("there is no space left [unwritable_disk]"), "{view}");
    }
    assert_eq!(agency.doctor().await, [vec!["unwritable_disk"], vec![]]);
    agency.metrics.end_stoppage();
    agency.expect_closed("unwritable_disk").await;
}
