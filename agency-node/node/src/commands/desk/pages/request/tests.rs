//! Tests what a request's page says before its folded details: the summary, the risk, the checks and what is unusual.

use tributary_job::Operation;

use crate::commands::desk::tests::{DeskClient, check_accessibility};
use crate::data_dir::DataDir;
use crate::fixtures::steward::{POLICY, node_with_pending_job, node_with_pending_job_from, offer};
use crate::fixtures::{JOB, job_without_noise, queries};

/// Checks that the part of a request's page before the details has each of `expected`, and returns that part.
async fn first_screen(dir: &DataDir, hash: &str, expected: &[&str]) -> String {
    let page = DeskClient::enter(dir, None).await.get(&format!("/requests/{hash}")).await;
    let screen = page.split_once("<h2>Details</h2>").unwrap().0;
    for part in expected {
        assert!(screen.contains(part), "{part}: {screen}");
    }
    assert_eq!(screen.contains("No record leaves this node"), !screen.contains("adds no noise"));
    assert!(!screen.contains(&format!(">{hash}<")), "{screen}");
    screen.to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_query_states_the_risk_of_its_own_noise_and_unit() {
    // A query may take three attempts, so with noise multiplier z a guess is right with probability
    // Phi(sqrt(3) / (2 z)): 0.5857 and 0.8068.
    let (_root, dir, job) = node_with_pending_job_from(queries::QUERY_JOB).await;
    let expected = ["<h1>Query on d", "If a record is", "at most 59 times", "<dd>x, y</dd>"];
    assert!(!first_screen(&dir, &job, &expected).await.contains("protects little"));
    let of_persons = queries::QUERY_JOB.replace("\"record\"", "\"person\"").replace(
        "noise_multiplier = 4.0",
        "noise_multiplier = 1.0\nperson = { column = \"id\", records = 1 }",
    );
    let (_root, dir, job) = node_with_pending_job_from(&of_persons).await;
    first_screen(&dir, &job, &["If a person is", "at most 81 times", "protects little"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_job_without_noise_gets_no_figure() {
    let (_root, dir, job) = node_with_pending_job_from(&job_without_noise()).await;
    let expected = [
        "adds no noise, so nothing limits",
        "There is no differential privacy",
        "can show single records",
    ];
    assert!(!first_screen(&dir, &job, &expected).await.contains("times in 100"));
}

#[tokio::test(flavor = "multi_thread")]
async fn every_failed_check_is_shown_with_its_reason() {
    let (_root, dir, job) = node_with_pending_job().await;
    let passed = ["A small job for tests.", "Size of the job<span class=\"unseen\">: passed"];
    first_screen(&dir, &job, &passed).await;
    let policy = POLICY.replace("max_rounds = 100", "max_rounds = 2").replace("mlp", "trees");
    std::fs::write(dir.path().join("policy.toml"), policy).unwrap();
    let failed = [
        "Size of the job<span class=\"\">: failed",
        "the policy allows at most 2",
        "The policy refuses the job (kind of computation)",
        "keys that your agency has not confirmed",
        "refused even if you approve it",
    ];
    let screen = first_screen(&dir, &job, &failed).await;
    assert!(screen.contains("model_families"), "{screen}");
    check_accessibility(&screen, "a refused job");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_requester_cannot_fold_a_warning_away() {
    let job = JOB.replace("column = \"x\"", "column = \"x --all\"");
    let (_root, dir, job) = node_with_pending_job_from(&job).await;
    let card = queries::card("y = { about = \"a label\" }").remove("d").unwrap();
    dir.storage().await.unwrap().publish_card("d", 1, &card).await.unwrap();
    first_screen(&dir, &job, &["<li>Your dataset card does not list x --all.</li>"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_study_states_the_risk_of_its_whole_epsilon() {
    let (_root, dir, _) = node_with_pending_job().await;
    let usual = offer(&dir, |study| {
        (study.epsilon, study.operations) = (1.0, vec![Operation::Training]);
    });
    let expected = ["Find out when delays begin.", "at most about 55 times", "5 of 5 checks"];
    assert!(!first_screen(&dir, &usual.await, &expected).await.contains("Needs your attention"));
    // The dataset's budget is epsilon 20.
    let unusual = offer(&dir, |study| {
        (study.epsilon, study.commercial, study.columns) = (50.0, true, vec!["ssn".to_owned()]);
    });
    let expected = [
        "Epsilon 20 (",
        "may use up the budget",
        "protects little",
        "used commercially",
        "does not list ssn",
        "with its name",
        "refuses these jobs even if you approve",
    ];
    first_screen(&dir, &unusual.await, &expected).await;
}
