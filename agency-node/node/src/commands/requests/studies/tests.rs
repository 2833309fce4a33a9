//! Tests, with real files, of showing, listing, approving and revoking studies.

use time::Duration;

use super::*;
use crate::commands::requests::decide::record_refusal;
use crate::commands::requests::request_status;
use crate::commands::requests::tests::{context, days, render as render_job};
use crate::consent::Decision;
use crate::data_dir::DataDir;
use crate::engine::StateChange;
use crate::fixtures::JOB;
use crate::fixtures::queries::card;
use crate::fixtures::register;
use crate::fixtures::steward::{
    node_with_pending_job, node_with_pending_job_from, node_with_text_study, offer,
};
use crate::fixtures::studies::{canonical, study};
use crate::state::storage::DurableStore as _;

fn render(brief: &StudyBrief) -> String {
    briefs::study_sections(brief).iter().map(ToString::to_string).collect()
}

async fn find_study(context: &CommandContext, hash: &str) -> OfferedStudy {
    find(context, &hash[..8]).await.unwrap().unwrap()
}

/// Returns the terms of a 30-day approval.
fn thirty_days() -> ApprovalTerms<'static> {
    ApprovalTerms {
        expires: days(30),
        standing_set: false,
        own_networks: false,
        expected_version: None,
    }
}

#[tokio::test]
async fn study_approval_expires_with_the_study_and_can_be_revoked() {
    let (_root, dir, _) = node_with_pending_job().await;
    let before = context(&dir).await;
    let jane = register(&before, "jane").await;
    let soon = before.now.time().unwrap() + Duration::days(2);
    let hash = offer(&dir, |study| study.until = soon.date().to_string()).await;
    let before = context(&dir).await;
    let study = find_study(&before, &hash).await;
    assert_eq!(study.state(&before).state, "waits");
    approve(&before, &study, &jane, thirty_days()).await.unwrap();
    let after = context(&dir).await;
    match study.status(&after, &after.consent) {
        StudyStatus::Approved { until, .. } => assert_eq!(Some(until), study_end(&study.study)),
        other => panic!("{other:?}"),
    }
    assert!(
        record_refusal(&after, &hash, "no", false).await.is_err(),
        "an approved study can be revoked but not denied"
    );
    record_refusal(&after, &hash, "another purpose", true).await.unwrap();
    let after = context(&dir).await;
    assert_eq!(study.state(&after).state, "denied");
    // The revoked study appears only when all studies are listed.
    assert!(list(&after, false).await.unwrap().is_empty());
    assert_eq!(list(&after, true).await.unwrap().len(), 1);
    let lines = after.storage.audit_lines().await.unwrap().concat();
    for kind in ["study-approved", "study-revoked"] {
        assert!(lines.contains(kind), "{kind}");
    }
}

#[tokio::test]
async fn approval_covers_custom_networks_only_if_the_steward_includes_them() {
    let (_root, dir, _) = node_with_pending_job().await;
    let jane = register(&context(&dir).await, "jane").await;
    let hash = offer(&dir, |_| {}).await;
    for own_networks in [false, true] {
        let before = context(&dir).await;
        let study = find_study(&before, &hash).await;
        let terms = ApprovalTerms { own_networks, ..thirty_days() };
        let summary = approve(&before, &study, &jane, terms).await.unwrap().summary;
        assert_eq!(summary.contains("use custom neural networks"), own_networks, "{summary}");
        let after = context(&dir).await;
        let why = study.state(&after).why;
        assert_eq!(why.contains("including its jobs' custom networks"), own_networks, "{why}");
        let last = after.storage.audit_tail(1).await.unwrap().concat();
        assert_eq!(last.contains("\"own_networks\":true"), own_networks, "{last}");
    }
}

#[tokio::test]
async fn approval_of_the_whole_study_outlasts_refreshed_data_and_respects_the_policy() {
    let (root, dir, job) = node_with_pending_job().await;
    let before = context(&dir).await;
    let jane = register(&before, "jane").await;
    let last_day = before.now.time().unwrap() + Duration::days(180);
    let hash = offer(&dir, |study| study.until = last_day.date().to_string()).await;
    let refresh =
        |rows: &str| std::fs::write(root.path().join("t.csv"), format!("x,y\n{rows}")).unwrap();
    let approve_as = async |is_whole: bool| {
        let (context, terms) = (context(&dir).await, thirty_days());
        let terms =
            if is_whole { for_whole_study(&context, &hash, terms).await.unwrap() } else { terms };
        approve(&context, &find_study(&context, &hash).await, &jane, terms).await.unwrap().note
    };
    let approved_until = async || {
        let context = context(&dir).await;
        match find_study(&context, &hash).await.status(&context, &context.consent) {
            StudyStatus::Approved { until, .. } => Some(until),
            _ => None,
        }
    };
    assert!(approve_as(false).await.unwrap().contains("--whole-study"));
    let until = approved_until().await;
    refresh("1,0\n");
    assert!(until.is_some() && approved_until().await == until, "a refresh must not show");

    // A policy without `max_study_days` keeps its limit of 40 days, and the note names the setting.
    assert!(approve_as(true).await.unwrap().contains("40 days (approval.max_study_days)"));
    let policy = dir.path().join("policy.toml");
    std::fs::write(&policy, std::fs::read_to_string(&policy).unwrap() + "max_study_days = 366\n")
        .unwrap();
    assert_eq!(approve_as(true).await, None);
    refresh("2,1\n3,0\n");
    assert_eq!(approved_until().await, study_end(&find_study(&before, &hash).await.study));
    assert!(for_whole_study(&before, &job, thirty_days()).await.is_err());
}

#[tokio::test]
async fn study_whose_approval_has_ended_can_be_denied() {
    let (root, dir, _) = node_with_pending_job().await;
    let jane = register(&context(&dir).await, "jane").await;
    let hash = offer(&dir, |_| {}).await;
    let before = context(&dir).await;
    let version = before.version("d").unwrap();
    let terms = ApprovalTerms { expected_version: Some(&version), ..thirty_days() };
    approve(&before, &find_study(&before, &hash).await, &jane, terms).await.unwrap();
    std::fs::write(root.path().join("t.csv"), "x,y\n1,0\n").unwrap();
    record_refusal(&context(&dir).await, &hash, "no", false).await.unwrap();
}

#[tokio::test]
async fn invalid_study_approval_is_not_stored() {
    let (root, dir, _) = node_with_pending_job().await;
    let jane = register(&context(&dir).await, "jane").await;
    let joe = register(&context(&dir).await, "joe").await;
    let hash = offer(&dir, |study| study.commercial = true).await;
    let assert_refused = async |key: &StewardKey, terms: ApprovalTerms<'_>, expected_text: &str| {
        let before = context(&dir).await;
        let study = find_study(&before, &hash).await;
        let error = approve(&before, &study, key, terms).await.unwrap_err().to_string();
        assert!(error.contains(expected_text), "{error}");
        assert!(context(&dir).await.consent.decisions.is_empty(), "{expected_text}");
    };
    // The fixture's policy lets only Jane approve, for at most 40 days.
    assert_refused(&joe, thirty_days(), "may not approve").await;
    assert_refused(&jane, ApprovalTerms { expires: days(41), ..thirty_days() }, "40 days").await;
    assert_refused(
        &jane,
        ApprovalTerms { expected_version: Some("v0"), ..thirty_days() },
        "review the request again",
    )
    .await;
    let published = card("x = { about = \"a number\" }").remove("d").unwrap();
    let (general_use, non_commercial_use) =
        ("\"permission\":\"GRU\"", "\"modifiers\":[\"NCU\"],\"permission\":\"GRU\"");
    let restricted = published.replace(general_use, non_commercial_use);
    let storage = dir.storage().await.unwrap();
    storage.publish_card("d", 1, &restricted).await.unwrap();
    assert_refused(&jane, thirty_days(), "NCU: no commercial use").await;
    storage.withdraw_card("d").await.unwrap();
    // An approval for all versions of the dataset succeeds even if the dataset's file is missing.
    std::fs::remove_file(root.path().join("t.csv")).unwrap();
    assert_refused(&jane, ApprovalTerms { expected_version: Some("v0"), ..thirty_days() }, "t.csv")
        .await;
    let before = context(&dir).await;
    approve(&before, &find_study(&before, &hash).await, &jane, thirty_days()).await.unwrap();
}

#[tokio::test]
async fn study_brief_is_complete_and_job_brief_names_the_study() {
    let (hash, _) = canonical(&study("Delays by hour of day"));
    let (_root, dir, job) = node_with_pending_job_from(&format!("study = \"{hash}\"\n{JOB}")).await;
    let brief_and_status = async |dir: &DataDir| {
        let context = context(dir).await;
        let request = context.request(&job).await.unwrap();
        let brief = render_job(&context.brief(&context.parse_job(&request).unwrap()));
        (brief, request_status(&context, &request))
    };
    let (brief, state) = brief_and_status(&dir).await;
    assert!(brief.contains("The job names a study that is not known here"), "{brief}");
    assert_eq!(state.state, "refused", "{}", state.why);
    assert_eq!(offer(&dir, |_| {}).await, hash);
    let (brief, state) = brief_and_status(&dir).await;
    assert!(brief.contains("Delays by hour of day"), "{brief}");
    assert_eq!(state.state, "waits", "{}", state.why);

    dir.storage().await.unwrap().publish_card("d", 1, &card("")["d"]).await.unwrap();
    let context = context(&dir).await;
    let study = find_study(&context, &hash).await;
    let text = render(&study.brief(&context));
    for expected_text in [
        "person                 researcher/ada",
        "research of any kind",
        "commercial  no",
        "no ethics committee approval is cited",
        "answers to queries",
        "may use up to 100 % of the budget (epsilon 20 in total); 100 % is left",
        "until the end of 2099-12-31",
        "general research use  fits",
        "none: neither the study nor a card of the dataset names any",
    ] {
        assert!(text.contains(expected_text), "{expected_text:?} is not in\n{text}");
    }
    let json = serde_json::to_value(study.brief(&context)).unwrap();
    assert_eq!((&json["kind"], &json["title"]), (&"study".into(), &"Delays by hour of day".into()));
    assert_eq!(json["terms"][0]["fit"], "fits");
    show(&context, &study, false, Default::default()).await.unwrap();

    let hash = offer(&dir, |study| study.columns = vec!["x".into(), "Y".into()]).await;
    let columns = "x = { about = \"a number\" }, y = { hidden = true }";
    dir.storage().await.unwrap().publish_card("d", 2, &card(columns)["d"]).await.unwrap();
    let after = self::context(&dir).await;
    let text = render(&find_study(&after, &hash).await.brief(&after));
    let expected = "  x, Y\n  ATTENTION: your dataset card hides Y; approving the study does not change that\n";
    assert!(text.contains(expected), "{text}");
    // An unknown hash is not an error, because it may belong to a job.
    assert!(find(&context, "00000000").await.unwrap().is_none());
}

#[tokio::test]
async fn closed_study_cannot_be_approved() {
    let (_root, dir, _) = node_with_pending_job().await;
    let jane = register(&context(&dir).await, "jane").await;
    let hash = offer(&dir, |_| {}).await;
    let (by, reason) = ("the aggregator".to_owned(), "researcher/ada has closed it".to_owned());
    let decision =
        Decision::Denied { by, at: "2026-01-01T00:00:00Z".to_owned(), reason, message: None };
    let ended = StateChange::StudyEnded { study: hash.clone(), decision, forgotten: Vec::new() };
    context(&dir).await.storage.persist(&ended).await.unwrap();
    let after = context(&dir).await;
    let study = find_study(&after, &hash).await;
    let error = approve(&after, &study, &jane, thirty_days()).await.unwrap_err().to_string();
    assert!(error.contains("has closed it"), "{error}");
    assert_eq!(study.state(&after).state, "over");
}

/// The daemon may be stopped while one steward denies the study and another approves it again. The daemon then never
/// sees the denial, so the denying command itself must end the study's jobs.
#[tokio::test]
async fn denying_a_study_ends_its_jobs_permanently() {
    let (hash, _) = canonical(&study("Delays by hour of day"));
    let (_root, dir, job) = node_with_pending_job_from(&format!("study = \"{hash}\"\n{JOB}")).await;
    offer(&dir, |_| {}).await;
    let jane = register(&context(&dir).await, "jane").await;
    let before = context(&dir).await;
    let manifest = before.request(&job).await.unwrap().manifest;
    let accepted = StateChange::Accepted { entry: None, job: job.clone(), manifest };
    before.storage.persist(&accepted).await.unwrap();
    approve(&before, &find_study(&before, &hash).await, &jane, thirty_days()).await.unwrap();
    record_refusal(&context(&dir).await, &hash, "another purpose", true).await.unwrap();
    assert_eq!(context(&dir).await.consent.refusal(&job), None);
    record_refusal(&context(&dir).await, &hash, "for good", false).await.unwrap();
    let after = context(&dir).await;
    approve(&after, &find_study(&after, &hash).await, &jane, thirty_days()).await.unwrap();
    let after = context(&dir).await;
    let RequestStatus { state, why, .. } =
        request_status(&after, &after.request(&job).await.unwrap());
    assert!(state == "denied" && why.contains("its study"), "{state}: {why}");
}

#[tokio::test]
async fn a_study_shows_its_readable_texts_only_on_request() {
    let (_root, dir, hash) = node_with_text_study().await;
    let context = context(&dir).await;
    let mut study = find_study(&context, &hash).await;
    let read = |study: &OfferedStudy, shows_record: bool| {
        let columns = texts::TextColumns::new(&context, study).unwrap();
        let section = columns.read(&context.records("d").unwrap(), shows_record).unwrap();
        section.to_string().split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let (shown, withheld) = (read(&study, true), read(&study, false));
    for part in ["⟦A <b>gull</b> hit us⟧", "user: Who? assistant: owl assistant: ⟦hawk⟧"] {
        assert!(shown.contains(part), "{shown}");
    }
    assert!(withheld.contains("25.0 % of them") && !withheld.contains("gull"), "{withheld}");
    assert!(!serde_json::to_string(&study.brief(&context)).unwrap().contains("gull"));
    study.study.columns = vec!["chat".into(), "pilot".into()];
    let narrow = read(&study, true);
    assert!(
        narrow.contains("hawk") && !narrow.contains("gull") && !narrow.contains("Amelia"),
        "{narrow}"
    );
}
