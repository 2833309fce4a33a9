//! Tests of models that the fairness gate blocks: their export, waivers by an operator, and repair jobs that rebalance
//! the training records. The pair of numbers passed to `add_finished_job` is the true positive rate of women and of
//! men, which the gate allows to differ by at most 0.1.

use maud::Render as _;
use tributary_job::JobSpec;
use tributary_job::ModelState;
use tributary_job::evaluation::Interval;
use tributary_job::fairness::{
    GateLine, GateResult, GateSpec, GroupFigure, GroupFigures, Metric, OTHER, Verdict,
};
use tributary_store::Store;

use super::gate::waive;
use super::repair::write_repair_job;
use super::*;
use crate::audit::AuditEvent;
use crate::fixtures::fairness::*;
use crate::jobs::queue;
use crate::jobs::status::JobStatus;
use crate::models::export;
use crate::models::job_status;
use crate::view::LOCAL;
use crate::view::View;

async fn store() -> (tempfile::TempDir, Store) {
    let dir = tempfile::tempdir().unwrap();
    let store = Store::open(&dir.path().join("a.db")).await.unwrap();
    (dir, store)
}

/// Requests a waiver as the user `who`.
async fn waive_as(store: &Store, id: &str, who: &str) -> Result<(), String> {
    let member: Member = who.parse().unwrap();
    let result = waive(store, id, "A pilot", Some(&member), &actor(who)).await;
    result.map_err(|error| error.to_string())
}

#[tokio::test]
async fn failed_model_is_blocked_until_another_operator_waives_the_gate() {
    let (_dir, store) = store().await;
    let job = add_finished_job(&store, "unfair", "researcher/ada", Some([0.5, 0.8])).await;
    for error in [
        export::trained_model(&store, &job).await.err().unwrap().to_string(),
        export::card(&store, &job).await.unwrap_err().to_string(),
    ] {
        for part in [
            "job unfair did not pass its fairness gate",
            "`tributary model fairness show`",
            "`tributary model waive`",
            "true positive rate by sex: male 0.800, female 0.500; difference 0.3",
            "at most 0.1: fail",
        ] {
            assert!(error.contains(part), "{part}: {error}");
        }
    }
    export::evidence(&store, &job).await.unwrap();

    for submitter_identity in ["operator/ada", "researcher/ada"] {
        let error = waive_as(&store, "unfair", submitter_identity).await.unwrap_err();
        assert!(error.contains("submitted by researcher/ada"), "{error}");
    }
    for text in ["", " \t ", "two\nlines", "a\u{202e}b", &"x".repeat(257)] {
        let error = waive(&store, "unfair", text, None, &actor("local/x")).await.unwrap_err();
        assert!(error.to_string().contains("on one line"), "{error}");
    }
    waive_as(&store, "unfair", "operator/bob").await.unwrap();
    let second_waiver_error = waive_as(&store, "unfair", "operator/joe").await.unwrap_err();
    assert!(
        second_waiver_error.contains("already waived by operator/bob"),
        "{second_waiver_error}"
    );
    let audit_log = store.audit_log().await.unwrap().join("\n");
    assert!(audit_log.contains("model-waived") && audit_log.contains("A pilot"), "{audit_log}");

    let card = export::trained_model(&store, &job).await.unwrap().card;
    let waiver = card.fairness.as_ref().unwrap().waiver.as_ref().unwrap();
    assert_eq!((waiver.by.as_str(), waiver.reason.as_str()), ("operator/bob", "A pilot"));
    assert_eq!(export::card(&store, &job).await.unwrap(), card);
}

/// Only the stored model state holds the clip norm that adaptive clipping has reached.
#[tokio::test]
async fn attribution_uses_the_adaptive_clip_norm_of_the_state() {
    let (_dir, store) = store().await;
    let adaptive = "clip_norm = 1.0\nadaptive_clip = { quantile = 0.3, learning_rate = 1.0 }";
    let file = job_file_with_gate()
        .replace("clip_norm = 1.0", adaptive)
        .replace("hidden = [8]", "hidden = []")
        .replace("[[fairness.gate]]", "[fairness]\nattribution = true\n\n[[fairness.gate]]");
    let job = add_finished_job_from(&store, "adaptive", "local", &file, Some([0.5, 0.8])).await;
    let planned_job = lineage::planned_job(&job).unwrap();
    let stored = store.state("adaptive").await.unwrap().unwrap();
    let state = planned_job.plan().read_state(&stored.bytes).unwrap();
    let attribution = planned_job.attribution(&state).unwrap();
    let results = load_results(&store, "adaptive", &planned_job).await.unwrap().unwrap();
    assert_eq!(results.attribution.as_ref(), Some(&attribution));
    let with_fixed_clip_norm = planned_job.attribution(&ModelState { clip_factor: None, ..state });
    assert_ne!(
        with_fixed_clip_norm,
        Some(attribution),
        "the test case must be sensitive to the clip norm"
    );
}

/// All local users submit as `local`, so the check must find the submitter's system user in the audit log.
#[tokio::test]
async fn submitter_cannot_waive_through_another_role_or_locally() {
    let (_dir, store) = store().await;
    add_finished_job(&store, "here", LOCAL, Some([0.5, 0.8])).await;
    add_finished_job(&store, "there", "researcher/ada", Some([0.5, 0.8])).await;
    let submitted = AuditEvent::JobSubmitted { job: "here".into(), epsilon: None, from_job: None };
    actor("local/ada (uid 1000)").log_event(&store, submitted).await.unwrap();
    let error = waive_as(&store, "here", "operator/ada").await.unwrap_err();
    assert!(error.contains("submitted by local/ada (uid 1000)"), "{error}");
    for job in ["here", "there"] {
        let self_waiver = waive(&store, job, "A pilot", None, &actor("local/ada (uid 1000)")).await;
        assert!(
            self_waiver.unwrap_err().to_string().contains("another operator must decide"),
            "{job}"
        );
        waive(&store, job, "A pilot", None, &actor("local/bob (uid 1001)")).await.unwrap();
    }
}

#[tokio::test]
async fn only_a_blocked_model_can_be_waived() {
    let (_dir, store) = store().await;
    let passing_job = add_finished_job(&store, "fair", "local", Some([0.7, 0.71])).await;
    let card = export::trained_model(&store, &passing_job).await.unwrap().card;
    assert!(card.fairness.unwrap().passes());
    let error = waive_as(&store, "fair", "operator/bob").await.unwrap_err();
    assert!(error.contains("has passed its fairness gate"), "{error}");
    let error = waive_as(&store, "fair", "operator/local").await.unwrap_err();
    assert!(error.contains("submitted by local"), "{error}");
    lineage::tests::add_job_with_rounds(&store, "plain", None, &[&["north", "east"]]).await;
    let error = waive_as(&store, "plain", "operator/bob").await.unwrap_err();
    assert!(error.contains("has no fairness evaluation"), "{error}");

    // No fairness round has run, so the verdict is unknown.
    let unevaluated_job = add_finished_job(&store, "short", "local", None).await;
    let error = export::trained_model(&store, &unevaluated_job).await.err().unwrap().to_string();
    assert!(error.contains("ended before its fairness evaluation"), "{error}");
    waive(&store, "short", "A pilot", None, &actor("local/root (uid 0)")).await.unwrap();
    let card = export::trained_model(&store, &unevaluated_job).await.unwrap().card;
    assert!(card.to_string().contains("local/root (uid 0) granted a waiver on"), "{card}");
}

/// If many models are trained, one may pass the gate by chance, so the model card counts the earlier jobs.
#[tokio::test]
async fn card_counts_earlier_jobs_on_the_same_target() {
    let (_dir, store) = store().await;
    for id in ["first", "second"] {
        add_finished_job(&store, id, "researcher/ada", Some([0.5, 0.8])).await;
    }
    lineage::tests::add_job_with_rounds(&store, "plain", None, &[&["north", "east"]]).await;
    let passing_job = add_finished_job(&store, "third", "researcher/ada", Some([0.7, 0.71])).await;
    let card = export::trained_model(&store, &passing_job).await.unwrap().card;
    assert_eq!(card.fairness.as_ref().unwrap().earlier, 2);
    assert!(card.to_string().contains("2 jobs before this one"), "{card}");
    assert_eq!(export::card(&store, &passing_job).await.unwrap(), card);
}

#[tokio::test]
async fn continuing_a_blocked_model_requires_the_same_gate() {
    let (_dir, store) = store().await;
    add_finished_job(&store, "unfair", "researcher/ada", Some([0.5, 0.8])).await;
    let same_gate = JobSpec::from_toml(&job_file_with_gate()).unwrap();
    let check = async |spec: &JobSpec| {
        let result = crate::models::predecessor::check_can_continue(&store, "unfair", spec).await;
        result.map_err(|error| error.to_string())
    };
    check(&same_gate).await.unwrap();
    let mut laxer_gate = same_gate.clone();
    laxer_gate.fairness.as_mut().unwrap().gate[0].difference = Some(0.5);
    // Jobs with fewer agencies or another dataset evaluate a different population.
    let mut fewer_agencies = same_gate.clone();
    fewer_agencies.agencies.pop();
    let other_dataset = JobSpec { dataset: "other".into(), ..same_gate.clone() };
    let without_gate = JobSpec { fairness: None, ..same_gate };
    for spec in [&laxer_gate, &fewer_agencies, &other_dataset, &without_gate] {
        let refused = check(spec).await.unwrap_err();
        assert!(refused.contains("needs the same [fairness]"), "{refused}");
    }
    waive_as(&store, "unfair", "operator/bob").await.unwrap();
    check(&without_gate).await.unwrap();
}

#[tokio::test]
async fn status_of_a_finished_job_includes_fairness_results() {
    let (_dir, store) = store().await;
    add_finished_job(&store, "unfair", "researcher/ada", Some([0.5, 0.8])).await;
    let [ada, eve]: [Member; 2] =
        ["researcher/ada", "researcher/eve"].map(|name| name.parse().unwrap());
    let foreign = job_status::status(&store, "unfair", Some(&eve)).await.unwrap();
    assert!(!foreign.section().to_string().contains("fairness"));
    let status = job_status::status(&store, "unfair", Some(&ada)).await.unwrap();
    assert!(
        status
            .section()
            .to_string()
            .contains("fairness      fail (`tributary model fairness show unfair`)")
    );
    let json = serde_json::to_string(&status).unwrap();
    let remote = JobStatus::from_remote_json(&json).unwrap();
    let results: Fairness = serde_json::from_value(remote.fairness.unwrap()).unwrap();
    assert_eq!(results.verdict(), Some(Verdict::Fail));
    assert_eq!(remote.specification.as_deref(), Some(job_file_with_gate().as_str()));
    waive_as(&store, "unfair", "operator/bob").await.unwrap();
    let text = job_status::status(&store, "unfair", None).await.unwrap().section().to_string();
    assert!(text.contains("fairness      fail, waived by operator/bob (`"), "{text}");
    let listed = queue::statuses(&View::unrestricted(&store)).await.unwrap();
    assert!(listed.iter().all(|status| status.fairness.is_none()));
}

/// Returns the results of a failed gate, given the total and positive record counts of women and men.
fn failed_gate(women: [f64; 2], men: [f64; 2]) -> Fairness {
    let line = GateSpec {
        metric: Metric::SelectionRate,
        by: "sex".into(),
        difference: Some(0.1),
        ratio: None,
    };
    let line = GateLine {
        line,
        verdict: Verdict::Fail,
        value: None,
        groups: None,
        why: "they are too far apart".into(),
    };
    let figure = Interval { value: 0.5, low: 0.4, high: 0.6 };
    let group = |name: &str, [records, positives]: [f64; 2]| {
        let rates = [
            (Metric::TruePositiveRate, positives),
            (Metric::FalsePositiveRate, records - positives),
        ];
        // This fixture omits a rate with a denominator of at most 100 records, as if noise had made it unusable.
        let estimable_rates = rates.into_iter().filter(|(_, records)| *records > 100.0);
        let figures = estimable_rates.map(|(metric, _)| (metric, figure)).collect();
        GroupFigure { name: name.into(), records, positives, figures }
    };
    let groups = vec![group("female", women), group("male", men), group(OTHER, [0.0, 0.0])];
    let figures = vec![GroupFigures { column: "sex".into(), groups }];
    let checked = GateResult { verdict: Verdict::Fail, lines: vec![line], figures };
    Fairness { checked: Some(checked), ..Fairness::default() }
}

/// A right-to-left override (U+202E) in a group's name must not appear in the rendered chart, table or text.
#[test]
fn bidi_controls_are_removed_from_group_names() {
    let mut results = failed_gate([1000.0, 200.0], [1000.0, 400.0]);
    let checked = results.checked.as_mut().unwrap();
    checked.lines[0].line.metric = Metric::TruePositiveRate;
    checked.figures[0].groups[0].name = "fe\u{202e}male".into();
    let page =
        results.sections().iter().map(|part| part.render().into_string()).collect::<String>();
    assert!(page.contains("<svg") && page.contains("fe male"), "{page}");
    assert!(!page.contains('\u{202e}'), "{page}");
}

#[test]
fn repair_job_equalises_label_rates_between_groups() {
    let text = write_repair_job(
        "toy-1",
        &job_file_with_gate(),
        &failed_gate([1000.0, 200.0], [1000.0, 400.0]),
    )
    .unwrap();
    assert!(text.starts_with("# Repair of job toy-1.") && text.contains("about 67 %"), "{text}");
    let next = JobSpec::from_toml(&text).unwrap();
    let repair = next.repair.clone().unwrap();
    assert_eq!((next.name.as_str(), repair.by.as_str()), ("toy-repaired", "sex"));
    // Negative female records have the weight P(female) P(negative) / P(female, negative) = 0.5 * 0.7 / 0.4. Their
    // keep rate is that weight divided by the largest weight, 0.5 * 0.3 / 0.1.
    assert_eq!(repair.keep, [[0.5833, 1.0], [0.7778, 0.5]]);
    // `share` is the expected fraction of all records that the repair job keeps.
    assert_eq!(repair.share, 0.6667);
    let without_repair = JobSpec { name: "toy".into(), repair: None, ..next };
    assert_eq!(without_repair, JobSpec::from_toml(&job_file_with_gate()).unwrap());

    // A repair that groups by `sex` replaces an earlier repair that grouped by another column, with a warning.
    let repaired_file = job_file_with_gate()
        .replace("[evaluation]", "[[data.groups]]\ncolumn = \"x1\"\nedges = [0.0]\n\n[evaluation]");
    let repaired_file = format!(
        "{repaired_file}\n[repair]\nby = \"x1\"\nkeep = [[0.5, 1.0], [1.0, 0.5]]\nshare = 0.7\n"
    );
    let next =
        write_repair_job("toy-1", &repaired_file, &failed_gate([1000.0, 200.0], [1000.0, 400.0]))
            .unwrap();
    assert!(next.contains("\n# ATTENTION: job toy-1 left records out by x1, and"), "{next}");
    assert_eq!(JobSpec::from_toml(&next).unwrap().repair.unwrap().by, "sex");

    // With noise, a group's positive count can exceed its total count.
    let (original_file, excess_positives) =
        (job_file_with_gate(), failed_gate([1000.0, 1200.0], [1000.0, 400.0]));
    for (file, results, expected) in [
        (
            text.as_str(),
            failed_gate([1000.0, 200.0], [1000.0, 400.0]),
            "already left records out by sex",
        ),
        (original_file.as_str(), excess_positives, "too few negative records of female"),
        (
            original_file.as_str(),
            failed_gate([1000.0, 50.0], [1000.0, 400.0]),
            "too few positive records of female",
        ),
        (
            original_file.as_str(),
            failed_gate([1000.0, 300.0], [2000.0, 610.0]),
            "about equally frequent",
        ),
        (original_file.as_str(), Fairness::default(), "before its fairness evaluation"),
    ] {
        let error = format!("{:#}", write_repair_job("toy-1", file, &results).unwrap_err());
        assert!(error.contains(expected), "{expected}: {error}");
    }
}
