//! Tests with real files that valid approvals are stored and invalid ones are not, and tests the briefs that stewards
//! review. The last argument of `record_refusal` is true to revoke an approval and false to deny a request.

use tributary_secagg::Identity;

use super::decide::approve;
use super::decide::record_refusal;
use super::*;
use crate::consent::brief::JobBrief;
use crate::data_dir::DataDir;
use crate::engine::StateChange;
use crate::fixtures::register;
use crate::fixtures::steward::{POLICY, node_with_pending_job, node_with_pending_job_from, offer};
use crate::fixtures::{groups, queries, withdrawn};
use crate::state::audit::Event;
use crate::state::storage::{Change, DurableStore as _};

pub(super) async fn context(dir: &DataDir) -> CommandContext {
    CommandContext::from_dir(dir.clone()).await.unwrap()
}

/// Renders a job's brief, the summary that a steward reviews, as terminal text.
pub(super) fn render(brief: &JobBrief) -> String {
    let sections: String =
        briefs::job_sections(brief, false).iter().map(ToString::to_string).collect();
    format!("{}\n{sections}", brief.purpose)
}

pub(super) fn days(n: i64) -> Duration {
    Duration::days(n)
}

#[tokio::test]
async fn approval_is_stored_audited_and_revocable() {
    let (_root, dir, job) = node_with_pending_job().await;
    let jane = register(&context(&dir).await, "jane").await;
    show(&context(&dir).await, &job[..8], false, texts::Options::default()).await.unwrap();
    approve(&context(&dir).await, &job[..8], &jane, days(30), None).await.unwrap();
    let after = context(&dir).await;
    let request = after.request(&job).await.unwrap();
    let RequestStatus { state, why, .. } = request_status(&after, &request);
    assert_eq!(state, "approved", "{why}");
    assert!(
        record_refusal(&after, &job, "no", false).await.is_err(),
        "an approved job can be revoked but not denied"
    );
    record_refusal(&after, &job, "a person withdrew", true).await.unwrap();
    let after = context(&dir).await;
    assert_eq!(request_status(&after, &request).state, "denied");
    assert!(
        record_refusal(&after, &job, "again", true).await.is_err(),
        "no approval is left to revoke"
    );
    // A revoked job cannot be approved again: it has ended or, if the daemon is stopped, will end when the daemon
    // restarts.
    let error = approve(&after, &job, &jane, days(30), None).await.unwrap_err().to_string();
    assert!(error.contains("a person withdrew") && error.contains("a new job"), "{error}");
    let lines = after.storage.audit_lines().await.unwrap();
    let kinds: Vec<_> =
        lines.iter().map(|l| serde_json::from_str::<tributary_ledger::Entry>(l)).collect();
    let kinds: Vec<_> = kinds.into_iter().map(|e| e.unwrap().kind).collect();
    assert_eq!(kinds, ["steward", "approved", "revoked"]);
}

#[tokio::test]
async fn job_authorised_by_policy_can_be_revoked() {
    let (_root, dir, job) = node_with_pending_job().await;
    let mut context = context(&dir).await;
    let error = record_refusal(&context, &job, "stop", true).await.unwrap_err().to_string();
    assert!(error.contains("not approved"), "{error}");
    context.policy.approval.required = false;
    record_refusal(&context, &job, "stop", true).await.unwrap();
    assert!(self::context(&dir).await.consent.refusal(&job).is_some());
}

#[tokio::test]
async fn approval_does_not_override_a_concurrent_denial() {
    let (_root, dir, job) = node_with_pending_job().await;
    let jane = register(&context(&dir).await, "jane").await;
    let stale_context = context(&dir).await;
    record_refusal(&context(&dir).await, &job, "another purpose", false).await.unwrap();
    let error = approve(&stale_context, &job, &jane, days(30), None).await.unwrap_err().to_string();
    assert!(error.contains("review the request again"), "{error}");
    let after = context(&dir).await;
    let request = after.request(&job).await.unwrap();
    assert_eq!(request_status(&after, &request).state, "denied");
}

#[tokio::test]
async fn invalid_approvals_are_not_stored() {
    let (root, dir, job) = node_with_pending_job().await;
    let jane = register(&context(&dir).await, "jane").await;
    let joe = register(&context(&dir).await, "joe").await;
    let assert_refused = async |key: &StewardKey,
                                span: Duration,
                                reviewed_version: Option<&str>,
                                expected_text: &str| {
        let before = context(&dir).await;
        let error =
            approve(&before, &job, key, span, reviewed_version).await.unwrap_err().to_string();
        assert!(error.contains(expected_text), "{error}");
        assert!(context(&dir).await.consent.decisions.is_empty(), "{expected_text}");
    };
    let unregistered_key =
        StewardKey { name: "jane".into(), identity: Identity::generate().unwrap() };
    assert_refused(&unregistered_key, days(30), None, "registered key of jane").await;
    // `POLICY` assigns no dataset to joe, and limits approvals to 40 days.
    assert_refused(&joe, days(30), None, "may not approve").await;
    assert_refused(&jane, days(41), None, "40 days").await;
    assert_refused(&jane, days(30), Some("another"), "review the request again").await;
    std::fs::write(
        dir.path().join("policy.toml"),
        POLICY.replace("max_rounds = 100", "max_rounds = 1"),
    )
    .unwrap();
    assert_refused(&jane, days(30), None, "the policy refuses").await;
    std::fs::write(dir.path().join("policy.toml"), POLICY).unwrap();
    std::fs::remove_file(root.path().join("t.csv")).unwrap();
    assert_refused(&jane, days(30), None, "t.csv").await;
}

#[tokio::test]
async fn nothing_is_approved_that_uses_a_withdrawn_dataset() {
    let (_root, dir, job) = node_with_pending_job().await;
    let jane = register(&context(&dir).await, "jane").await;
    let study = offer(&dir, |_| {}).await;
    let (row, dataset, by) = (withdrawn("d"), "d".to_owned(), "root".to_owned());
    let event = Event::DatasetWithdrawn { dataset, reason: row.reason.clone(), by };
    context(&dir).await.record(&event, Change::Withdraw(&row)).await.unwrap();
    let after = context(&dir).await;
    let study = studies::find(&after, &study).await.unwrap().unwrap();
    let terms = ApprovalTerms {
        expires: days(30),
        standing_set: false,
        own_networks: false,
        expected_version: None,
    };
    for approved in [
        approve(&after, &job, &jane, days(30), None).await,
        studies::approve(&after, &study, &jane, terms).await,
    ] {
        let refused = approved.unwrap_err().to_string();
        assert!(refused.contains("has been withdrawn since 2026-01-01"), "{refused}");
    }
    assert!(context(&dir).await.consent.decisions.is_empty());
}

#[tokio::test]
async fn dataset_change_after_approval_makes_the_job_pending() {
    let (root, dir, job) = node_with_pending_job().await;
    let jane = register(&context(&dir).await, "jane").await;
    approve(&context(&dir).await, &job, &jane, days(30), None).await.unwrap();
    std::fs::write(root.path().join("t.csv"), "x,y\n5,1\n").unwrap();
    let after = context(&dir).await;
    let RequestStatus { state, why, .. } =
        request_status(&after, &after.request(&job).await.unwrap());
    assert_eq!(state, "waits");
    assert!(why.contains("has changed since jane approved"), "{why}");
}

#[tokio::test]
async fn brief_shows_computation_data_cost_and_unpinned_keys() {
    let (_root, dir, job) = node_with_pending_job().await;
    let context = context(&dir).await;
    let job = context.parse_job(&context.request(&job).await.unwrap()).unwrap();
    let text = render(&context.brief(&job));
    for expected_text in [
        "A small job for tests.",
        "has sent no full name or email address: ask the central team",
        "one round of statistics, then 3 rounds of training",
        "x (a number, clamped to 0 to 10)",
        "y (the target)",
        "declared records (public)  10",
        "the aggregator and every other agency",
        "including any repeated attempts; 100 % is left",
        "ITS KEY IS NOT PINNED HERE",
        "this agency",
        "no decision has been made yet",
    ] {
        assert!(text.contains(expected_text), "{expected_text:?} is not in\n{text}");
    }
    let json = serde_json::to_value(context.brief(&job)).unwrap();
    // The brief states one epsilon for each of four adversaries.
    assert_eq!(json["privacy"]["epsilon"].as_array().unwrap().len(), 4);
    assert_eq!(json["roster"][1]["pin"], "unknown");
}

/// The job file decides whether the model card names the agencies, so the brief must show that setting to the approving
/// steward.
#[tokio::test]
async fn brief_shows_whether_the_model_card_names_the_agency() {
    for names_agencies in [false, true] {
        let text = format!("{}\n[card]\nname_agencies = {names_agencies}\n", crate::fixtures::JOB);
        let (_root, dir, job) = node_with_pending_job_from(&text).await;
        let context = context(&dir).await;
        let job = context.parse_job(&context.request(&job).await.unwrap()).unwrap();
        let text = render(&context.brief(&job));
        assert_eq!(
            text.contains("recipients of the model: this agency's name"),
            names_agencies,
            "{text}"
        );
    }
    let snippet = "\n[card]\nintended_use = \"Endorsed by all.\"\nlimits = \"None.\"\n";
    let (_root, dir, job) =
        node_with_pending_job_from(&(crate::fixtures::JOB.to_owned() + snippet)).await;
    let context = context(&dir).await;
    let text =
        render(&context.brief(&context.parse_job(&context.request(&job).await.unwrap()).unwrap()));
    assert!(text.contains("\"Endorsed by all.\"") && text.contains("\"None.\""), "{text}");
}

#[tokio::test]
async fn brief_warns_that_attribution_publishes_per_agency_numbers() {
    for attribution in [false, true] {
        let text = groups::job(&format!("attribution = {attribution}\n"));
        let (_root, dir, job) = node_with_pending_job_from(&text).await;
        let context = context(&dir).await;
        let job = context.parse_job(&context.request(&job).await.unwrap()).unwrap();
        let text = render(&context.brief(&job));
        assert!(text.contains("counts of held-out records by group"), "{text}");
        let warns_of_agency_numbers = text.contains("NUMBERS ABOUT THIS AGENCY ALONE");
        assert!(
            warns_of_agency_numbers == attribution
                && warns_of_agency_numbers
                    == text.contains("limits what they reveal about a single record")
        );
        assert_eq!(
            warns_of_agency_numbers,
            text.contains("except the declared one and the noisy counts by group above")
        );
        assert!(
            text.contains("selection rate by sex, a difference between groups of at most 0.5"),
            "{text}"
        );
    }
}

#[tokio::test]
async fn query_brief_shows_the_query_and_its_budget_share() {
    let (_root, dir, hash) = node_with_pending_job_from(queries::QUERY_JOB).await;
    let context = context(&dir).await;
    let job = context.parse_job(&context.request(&hash).await.unwrap()).unwrap();
    let text = render(&context.brief(&job));
    for expected_text in [
        "REQUESTED QUERY\n  For all rows, grouped by y (0, 1): the number of rows; the sum of x",
        "The node sends one masked vector of 20 sums.",
        "no row count except the declared one and the noisy counts above",
        "x (a number)",
        "y (one of 2 listed values)",
        "Epsilon per record",
        "This job costs up to ",
        "(up to 3 attempts)",
        "THE POLICY REFUSES THE JOB: policy-operation: operation query",
    ] {
        assert!(text.contains(expected_text), "{expected_text:?} is not in\n{text}");
    }
    // JSON output keeps the wording of earlier software versions.
    let json = serde_json::to_value(context.brief(&job)).unwrap();
    assert!(json["question"][0].as_str().unwrap().starts_with("Of all rows, for each y"), "{json}");
    let sentence = |index: usize| json["question"][index].as_str().unwrap();
    assert_eq!(json["purpose"], format!("{} {}", sentence(0), sentence(1)));
    assert!(json.get("query_description").is_none(), "{json}");
    // The brief omits the author's own description ("small question"), which is untrusted.
    assert!(!text.contains("rounds of training") && !text.contains("small question"), "{text}");
    show(&context, &hash, false, texts::Options::default()).await.unwrap();
}

/// The values in a query are untrusted text from the researcher.
#[tokio::test]
async fn listed_query_summary_has_no_control_characters() {
    let (_root, dir, _) =
        node_with_pending_job_from(&queries::QUERY_JOB.replace("\"1\"", "\"a\\u009b2Jb\"")).await;
    let rows = list_requests(&context(&dir).await, true).await.unwrap();
    let query_summary = rows[0].asks.as_ref().unwrap();
    assert!(
        query_summary.starts_with("Of all rows, for each y (0, ")
            && query_summary.contains("number of rows")
    );
    assert!(!query_summary.contains(char::is_control), "{query_summary:?}");
    let (_root, dir, _) = node_with_pending_job().await;
    assert_eq!(list_requests(&context(&dir).await, true).await.unwrap()[0].asks, None);
}

#[tokio::test]
async fn steward_is_warned_of_columns_that_a_query_cannot_parse() {
    let (root, dir, hash) = node_with_pending_job_from(queries::QUERY_JOB).await;
    let context = context(&dir).await;
    let job = context.parse_job(&context.request(&hash).await.unwrap()).unwrap();
    let write = |text: String| std::fs::write(root.path().join("t.csv"), text).unwrap();
    write("x,y\n".to_owned() + &"1.5,0\n2.5,1\n".repeat(3));
    assert!(inspect_table(&context, &job).warnings.is_empty());
    write("x;y\n".to_owned() + &"1,5;0\n2,5;1\n".repeat(3));
    let warnings = inspect_table(&context, &job).warnings;
    assert_eq!(warnings, ["x: 100 % not numbers"]);
    let list = OpenProblems::load(&context.storage).await.unwrap();
    let remedy = describe_problems(&list, "d").concat();
    assert!(
        remedy.contains("x: the cells now imply the setting decimal")
            && remedy.contains("--redetect"),
        "{remedy}"
    );
}

#[tokio::test]
async fn steward_is_warned_if_row_count_does_not_fit_the_declared_records() {
    for job in [queries::QUERY_JOB, crate::fixtures::JOB] {
        let (root, dir, hash) = node_with_pending_job_from(job).await;
        let context = context(&dir).await;
        let job = context.parse_job(&context.request(&hash).await.unwrap()).unwrap();
        // The dataset declares 10 records. Each case has the number of pairs of rows, and a part of the expected
        // warning.
        for (pairs, snippet) in [(2, "copied completely?"), (6, "12 rows, and 10 are declared")] {
            let table = "x,y\n".to_owned() + &"1,0\n2,1\n".repeat(pairs);
            std::fs::write(root.path().join("t.csv"), table).unwrap();
            let mut warnings = inspect_table(&context, &job).warnings;
            let list = OpenProblems::load(&context.storage).await.unwrap();
            warnings.extend(describe_problems(&list, "d"));
            assert!(warnings.len() == 1 && warnings[0].contains(snippet), "{warnings:?}");
        }
    }
}

#[tokio::test]
async fn requests_are_bounded_and_those_with_a_decision_stay() {
    let (_root, dir, job) = node_with_pending_job().await;
    let (before, storage) = (context(&dir).await, dir.storage().await.unwrap());
    record_refusal(&before, &job, "no", false).await.unwrap();
    for i in 0..crate::consent::MAX_WAITING + 20 {
        let (job, at) =
            (format!("{i:064x}"), format!("2026-02-01T00:{:02}:{:02}Z", i / 60, i % 60));
        let requested = StateChange::Requested { job, manifest: "{}".into(), at };
        storage.persist(&requested).await.unwrap();
    }
    let remaining = storage.requests().await.unwrap();
    assert_eq!(remaining.len(), crate::consent::MAX_WAITING + 1);
    assert_eq!(remaining[0].job, job, "a request with a decision was evicted");
    assert_eq!(remaining.last().unwrap().job, format!("{:064x}", crate::consent::MAX_WAITING + 19));
}

#[tokio::test]
async fn finished_requests_do_not_evict_a_pending_job() {
    let (_root, dir, pending_job) = node_with_pending_job().await;
    let storage = dir.storage().await.unwrap();
    for i in 0..crate::consent::MAX_WAITING + 20 {
        let (job, at) = (format!("{i:064x}"), "2026-02-01T00:00:00Z".to_owned());
        let requested = StateChange::Requested { job: job.clone(), manifest: "{}".into(), at };
        storage.persist(&requested).await.unwrap();
        let closed = StateChange::RequestClosed { job, outcome: "completed".into() };
        storage.persist(&closed).await.unwrap();
    }
    let remaining = storage.requests().await.unwrap();
    assert_eq!((remaining.len(), &remaining[0].job), (crate::consent::MAX_WAITING, &pending_job));
}

#[tokio::test]
async fn accepted_query_stays_viewable_after_its_request_is_evicted() {
    let (_root, dir, hash) = node_with_pending_job_from(queries::QUERY_JOB).await;
    let storage = dir.storage().await.unwrap();
    let manifest = storage.requests().await.unwrap().remove(0).manifest;
    let accepted = StateChange::Accepted { entry: None, job: hash.clone(), manifest };
    storage.persist(&accepted).await.unwrap();
    let (job, outcome) = (hash.clone(), "completed".to_owned());
    let ended = StateChange::Ended { entry: None, job, outcome, keeps_tensors: false };
    storage.persist(&ended).await.unwrap();
    for i in 0..crate::consent::MAX_WAITING {
        let (job, at) = (format!("{i:064x}"), "2026-02-01T00:00:00Z".to_owned());
        let requested = StateChange::Requested { job, manifest: "{}".into(), at };
        storage.persist(&requested).await.unwrap();
    }
    assert!(storage.requests().await.unwrap().iter().all(|request| request.job != hash));
    let context = context(&dir).await;
    let request = context.request(&hash[..12]).await.unwrap();
    assert_eq!(request_status(&context, &request).state, "over");
    assert!(
        render(&context.brief(&context.parse_job(&request).unwrap())).contains("REQUESTED QUERY")
    );
}

#[test]
fn durations_parse_as_hours_or_days() {
    assert_eq!(parse_duration("12h"), Ok(Duration::hours(12)));
    assert_eq!(parse_duration("30d"), Ok(days(30)));
    for wrong in ["", "d", "30", "0d", "-1d", "1.5d", "30w", "99999999999d", "30é"] {
        assert!(parse_duration(wrong).is_err(), "{wrong:?}");
    }
}
