//! Tests that the report has every section, shows the summary's numbers, and escapes its inputs.

use std::collections::BTreeMap;

use tributary_training::scoring::gain::Gain;

use tributary_coordinator::record::AbortEntry;
use tributary_dp::Adversary;
use tributary_job::evaluation::{Calibration, Comparison, LossComparison, Mean, PredictionKind};
use tributary_ledger::Head;
use tributary_model_files::card::Fairness;

use super::*;
use crate::summary::{
    AgainstAdversary, CurvePoint, MetricByModel, Models, RecordHead, RoundMillis,
};

/// Returns the summary of six rounds with three agencies. `b` drops out in round 2 and rejoins in round 4.
pub fn example() -> Summary {
    let names = |list: &[&str]| list.iter().map(|n| (*n).to_owned()).collect::<Vec<_>>();
    let (all, without_b) = (names(&["a", "b", "c"]), names(&["a", "c"]));
    Summary {
        strategy: None,
        module_in_python: None,
        needs_python: false,
        agency_scores: Default::default(),
        stopped_by_callback: false,
        remarks: Vec::new(),
        warnings: Vec::new(),
        table_warnings: Vec::new(),
        row_account: None,
        sites: None,
        start: None,
        gains: to_gains([0.03, 0.29, 0.14]),
        classification: None,
        job: "toy".into(),
        description: "Tell <good> from \"bad\".".into(),
        job_hash: "ab".repeat(32),
        agencies: all.clone(),
        declared_records: BTreeMap::from([("a".into(), 12_345), ("b".into(), 9), ("c".into(), 7)]),
        rounds: 6,
        training_rounds: 5,
        default_training: false,
        attempts: 7,
        survivors: vec![all.clone(), all.clone(), without_b.clone(), without_b, all.clone(), all],
        dropped: BTreeMap::from([(2, names(&["b"]))]),
        min_survivors: 2,
        colluders: 1,
        times_to_event: false,
        test_auc: Some(0.74),
        test_accuracy: Some(0.7),
        test_log_loss: 0.5,
        calibration: None,
        test_records: 1000,
        held_out: None,
        evaluations: Vec::new(),
        released: None,
        fairness: None,
        effects: None,
        learning_curve: [(1, 0.5), (2, 0.73), (3, 0.74), (4, 0.73), (5, 0.74), (6, 0.74)]
            .map(|(round, auc)| point(round, Some((auc, auc - 0.04)), 1.24 - auc))
            .to_vec(),
        pooled_test_auc: Some(0.75),
        silo_test_auc: BTreeMap::from([("a".into(), 0.71), ("b".into(), 0.45), ("c".into(), 0.6)]),
        pooled_test_accuracy: Some(0.71),
        silo_test_accuracy: BTreeMap::from([("a".into(), 0.69), ("b".into(), 0.5)]),
        pooled_test_log_loss: None,
        silo_test_log_loss: BTreeMap::new(),
        trees: Some(0.745),
        pooled_models: Some(models("boosted trees", 0.75, 0.73)),
        silo_models: BTreeMap::from([("a".into(), models("logistic regression", 0.7, 0.71))]),
        backdoor_success: None,
        canaries: Vec::new(),
        bits_per_token: None,
        amounts: None,
        squared_error: None,
        own_loss: None,
        metrics: Default::default(),
        targets: Vec::new(),
        mode: "record".into(),
        protects_persons: false,
        epsilon: Some(1.5),
        delta: 1e-6,
        model_privacy: None,
        planned_epsilon: Some(1.9),
        epsilon_against: Adversary::ALL
            .into_iter()
            .map(|adversary| AgainstAdversary { adversary, honest_shares: 2, epsilon: Some(1.5) })
            .collect(),
        epsilon_by_round: vec![0.5, 0.8, 1.0, 1.2, 1.4, 1.5],
        noise_multiplier: Some(1.2),
        sampling_rate: 0.1,
        clip_norm: 1.0,
        parameters: 65,
        personal: Vec::new(),
        tables: None,
        scenario: Vec::new(),
        bytes_up_per_parameter: 4.2,
        round_millis: RoundMillis { median: 10.0, p95: 20.0 },
        trainer: "reference".into(),
        seconds: BTreeMap::from([("train".into(), 90.0), ("total".into(), 90.0)]),
        record_head: RecordHead { length: 9, hash: "cd".repeat(32) },
        simulated: false,
        not_covered: None,
        software_version: "0.1.0".into(),
    }
}

/// Returns the test metrics of two baselines that were trained on the same records. `best` names the selected one.
fn models(best: &str, trees: f64, logistic: f64) -> Models {
    let tried = [("boosted trees".into(), trees), ("logistic regression".into(), logistic)];
    Models { best: best.into(), tried: tried.into() }
}

/// Returns a point of a learning curve, with an optional AUC and accuracy.
fn point(round: u32, auc_and_accuracy: Option<(f64, f64)>, test_log_loss: f64) -> CurvePoint {
    let (test_auc, test_accuracy) = auc_and_accuracy.unzip();
    CurvePoint { round, test_auc, test_accuracy, test_explained: None, test_log_loss }
}

/// Returns a gain with a margin of 0.015.
pub(crate) fn gain(value: f64) -> Gain {
    Gain::new(value, Some([value - 0.015, value + 0.015]))
}

/// Returns such gains for the example's three agencies.
pub(crate) fn to_gains(values: [f64; 3]) -> BTreeMap<String, Gain> {
    ["a", "b", "c"].map(str::to_owned).into_iter().zip(values.map(gain)).collect()
}

/// Returns the example summary for a network that predicts numbers.
pub(crate) fn regression_example() -> Summary {
    let silos = BTreeMap::from([("a".into(), 0.7), ("b".into(), 3.0), ("c".into(), 0.9)]);
    Summary {
        test_auc: None,
        test_accuracy: None,
        learning_curve: vec![point(1, None, 9.0), point(3, None, 0.9), point(6, None, 0.5)],
        pooled_test_auc: None,
        pooled_test_accuracy: None,
        silo_test_auc: BTreeMap::new(),
        silo_test_accuracy: BTreeMap::new(),
        pooled_models: None,
        silo_models: BTreeMap::new(),
        squared_error: Some(MetricByModel { federated: 0.5, pooled: Some(0.4), silos }),
        ..example()
    }
}

fn example_job_log() -> JobLog {
    let (late, reason) = (vec!["b".to_owned(), "c".to_owned()], "too few & late".to_owned());
    JobLog {
        recoveries: Vec::new(),
        unmasked: false,
        rounds: Vec::new(),
        aborts: vec![AbortEntry {
            unpaid: false,
            gone: vec![],
            round: 3,
            attempt: 0,
            cohort: vec![],
            late,
            reason,
        }],
        incidents: Vec::new(),
        accusations: Vec::new(),
        end: None,
        last_entry_at: String::new(),
        head: Head::default(),
    }
}

#[test]
fn report_has_every_section_and_lists_incidents() {
    let page = page(&example(), &example_job_log());
    for id in [
        "learning-curve",
        "comparison",
        "who",
        "privacy-spent",
        "privacy-statement",
        "agencies",
        "time",
        "verify",
    ] {
        assert_eq!(page.matches(&format!("id=\"{id}\"")).count(), 1, "{id}");
    }
    for text in [
        "b dropped out during round 2; the round was finished without it. It took part again from round 4 on.",
        "Attempt 0 of round 3 was aborted: too few &amp; late (b, c missed a deadline).",
        "12,345",
        "4 of 6",
        "tributary model verify",
        "1 min 30 s",
        "What is not covered",
        "Best model on pooled data: boosted trees (0.750; logistic regression 0.730).",
        ">logistic regression</td>",
        "train together, with the same privacy, reach 0.745, and this model 0.740.",
        "federated trees: 0.745",
    ] {
        assert!(page.contains(text), "{text}");
    }
}

#[test]
fn privacy_sections_name_the_unit_of_the_mode() {
    for (mode, protects_persons, unit) in [
        ("record", false, "record"),
        ("person", false, "person"),
        ("record-local", true, "person"),
        ("silo", false, "agency"),
    ] {
        let html =
            page(&Summary { mode: mode.into(), protects_persons, ..example() }, &example_job_log());
        for phrase in ["guarantee for every", "epsilon per", "spent per", "guarantee is about one"]
        {
            assert!(html.contains(&format!("{phrase} {unit}")), "{mode}: {phrase}");
        }
        assert_eq!(html.contains("each record is protected separately"), mode == "record");
        assert_eq!(html.contains("counts as two units"), mode == "silo");
    }
}

#[test]
fn remarks_are_shown_and_escaped() {
    let remarks = vec!["counts were <cut off>".to_owned()];
    let page = page(&Summary { remarks, ..example() }, &example_job_log());
    assert!(page.contains("Note: counts were &lt;cut off&gt;"));
}

#[test]
fn miscalibrated_model_is_reported_with_a_warning_and_a_calibration_curve() {
    let group =
        |predicted, observed| Comparison { records: 500.0, predicted, observed, margin: 0.03 };
    let found = Calibration::new(
        PredictionKind::Binary,
        LossComparison { model: 0.656, constant: 0.559, margin: 0.0 },
        vec![Mean::from_rate("late = <yes>".into(), group(0.12, 0.25), 1)],
        vec![group(0.04, 0.15), group(0.2, 0.35)],
    );
    let remarks = calibration::warnings(&found);
    let page =
        page(&Summary { calibration: Some(found), remarks, ..example() }, &example_job_log());
    for text in [
        "Warning: the model is worse than a constant prediction",
        "12.0 % predicted, 25.0 % observed (late = &lt;yes&gt;)",
        "log loss is 0.6560. A constant prediction has 0.5590",
        "perfect calibration",
    ] {
        assert!(page.contains(text), "{text}");
    }
    assert!(page.contains("It beats") && page.contains("It is worse than a constant"));
    assert!(!page.contains("<yes>"));
}

#[test]
fn the_page_names_what_was_simulated() {
    let scenario = vec!["partition: <t>.csv at random".to_owned(), "defence: median".to_owned()];
    let page = page(&Summary { scenario, ..example() }, &example_job_log());
    assert!(page.contains("The scenario: partition: &lt;t&gt;.csv at random; defence: median."));
}

#[test]
fn page_is_self_contained_escaped_and_well_formed() {
    let page = page(&example(), &example_job_log());
    assert!(page.contains("Tell &lt;good&gt; from &quot;bad&quot;"));
    for forbidden in ["<script", "http://", "https://", "url(", "<link", "@import", "NaN", "<good>"]
    {
        assert!(!page.contains(forbidden), "{forbidden}");
    }
    for tag in ["section", "svg", "table", "ul", "div", "header", "footer", "main", "details"] {
        let (open, close) = (format!("<{tag}"), format!("</{tag}>"));
        assert_eq!(page.matches(&open).count(), page.matches(&close).count(), "{tag}");
    }
    // Every chart has a text alternative for screen readers.
    let charts = page.matches("role=\"img\"").count();
    assert_eq!(
        (charts, page.matches("<desc").count()),
        (9, 9),
        "all charts but one are drawn twice, for wide and narrow screens"
    );
}

#[test]
fn learning_curve_title_reports_a_worsening_metric() {
    let mut summary = example();
    summary.learning_curve[0].test_auc = Some(1.0);
    assert!(page(&summary, &example_job_log()).contains("falls from 1.000"));
}

#[test]
fn regression_report_shows_squared_error_and_no_accuracy() {
    let page = page(&regression_example(), &example_job_log());
    for text in [
        "test mean squared error of the shared model",
        "falls from 9.000 to 0.500",
        "test mean squared error (0 is perfect)",
        "data-heading=\"gain from federation\">+0.200</td>",
    ] {
        assert!(page.contains(text), "{text}");
    }
    for forbidden in ["ccuracy", "AUC", "log-loss", "log loss", "nats", "NaN", "bits"] {
        assert!(!page.contains(forbidden), "{forbidden}");
    }
}

#[test]
fn fairness_section_appears_only_if_the_job_compares_groups() {
    assert!(!page(&example(), &example_job_log()).contains("<h2>Groups of people</h2>"));
    let with_fairness = Summary { fairness: Some(Fairness::default()), ..example() };
    let page = page(&with_fairness, &example_job_log());
    assert!(
        page.contains("<h2>Groups of people</h2>") && page.contains("were never compared"),
        "{page}"
    );
}

#[test]
fn simulated_run_is_labelled_as_a_simulation() {
    let simulation_warning = "its noise protects nobody";
    let real = page(&example(), &example_job_log());
    assert!(
        !real.contains(simulation_warning) && real.contains("tributary model verify --run RUN")
    );
    let simulated = page(&Summary { simulated: true, ..example() }, &example_job_log());
    assert!(
        simulated.contains(simulation_warning)
            && simulated.contains("<pre>tributary model verify .</pre>")
    );
    let claim = "with a privacy guarantee for every record";
    let opening = |simulated| {
        headline(&Summary {
            simulated,
            pooled_test_auc: None,
            pooled_test_accuracy: None,
            ..example()
        })
    };
    assert!(opening(false).contains(claim) && !opening(true).contains(claim), "{}", opening(true));
}

#[test]
fn the_first_section_is_the_learning_curve() {
    let page = page(&example(), &example_job_log());
    assert_eq!(page.find("<section"), page.find("<section id=\"learning-curve\""));
    assert!(page.find("<svg") < page.find("The job: "));
}

#[test]
fn partial_participation_is_described_without_false_claims() {
    let min_survivors_text = "unmasked only with at least 2 of 3";
    assert!(page(&example(), &example_job_log()).contains(min_survivors_text));
    let mut partial = Summary { epsilon: None, simulated: true, ..example() };
    // `b` is invited again in round 4, and drops out again.
    partial.survivors.iter_mut().skip(2).for_each(|round| round.retain(|name| name != "b"));
    partial.dropped.insert(4, vec!["b".to_owned()]);
    let unprotected = JobLog { unmasked: true, aborts: Vec::new(), ..example_job_log() };
    let page_with_dropouts = page(&partial, &unprotected);
    assert!(
        page_with_dropouts.contains(
            "round 2; the round was finished without it. It contributed to no later round."
        )
    );
    for forbidden in [min_survivors_text, "did not come back", "Secure aggregation hid"] {
        assert!(!page_with_dropouts.contains(forbidden), "{forbidden}");
    }
    partial.dropped.clear();
    assert!(page(&partial, &unprotected).contains("No incidents: every invited agency took part."));
}

#[test]
fn gain_column_is_omitted_without_baseline_models() {
    let gain_heading = "gain from federation";
    assert!(page(&example(), &example_job_log()).contains(gain_heading));
    let uncompared = Summary {
        pooled_test_auc: None,
        pooled_test_accuracy: None,
        silo_test_auc: BTreeMap::new(),
        gains: BTreeMap::new(),
        ..example()
    };
    assert!(!page(&uncompared, &example_job_log()).contains(gain_heading));
}

#[test]
fn report_without_noise_states_there_is_no_differential_privacy() {
    let mut unprotected = example();
    unprotected.epsilon = None;
    unprotected.planned_epsilon = None;
    unprotected.epsilon_by_round.clear();
    unprotected.epsilon_against.clear();
    let page = page(&unprotected, &example_job_log());
    assert!(page.contains("no differential privacy") && !page.contains("id=\"privacy-statement\""));
}

#[test]
fn a_classifier_leads_with_the_gain_and_names_the_agencies_that_lose() {
    use crate::summary::classification::Classification;
    use tributary_training::scoring::classes::{ClassScores, decide};

    let label = tributary_job::spec::LabelSpec::classes("y", ["<arm>", "leg"]);
    let decisions = decide(&[0.9, 0.1, 0.6, 0.4], 2, &[0.0, 5.0]);
    let shared = ClassScores::new(&label, &decisions).unwrap();
    let summary = Summary {
        test_auc: None,
        silo_test_accuracy: [("a".into(), 0.72), ("b".into(), 0.28), ("c".into(), 0.8)].into(),
        gains: to_gains([-0.02, 0.42, -0.1]),
        classification: Some(Classification {
            test: None,
            shared,
            alone: None,
            agencies: Vec::new(),
        }),
        ..example()
    };
    let page = page(&summary, &example_job_log());
    for text in [
        "<h1>On the common test table, the shared model's ",
        "significantly better than training alone at 1 of 3 agencies",
        "accuracy is 0.700, against 0.600 if each agency trains alone.</h1>",
        "significantly worse at c, a.",
        "+0.405 to +0.435",
        "1 of 2 test records have none",
        "&lt;arm&gt;",
    ] {
        assert!(page.contains(text), "{text}");
    }
}
