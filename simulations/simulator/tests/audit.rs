//! Tests that the privacy audit passes the real pipeline and catches every *mutant* (a deliberately broken pipeline).
//! The *planted* checks add a known row or person to a table and measure its effect on the released sums. The check
//! `sensitivity.alone` adds a record to an empty table, and `sensitivity.against` adds it to records whose gradients
//! oppose its own. `black-box.all-records.at-0.01` measures a lower bound on one release's epsilon at delta 0.01,
//! without subsampling.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::sync::LazyLock;

use tributary_audit::{
    AUDIT_DELTA, DEFAULT_COMPACT_RESOLUTION, Effort, FilePipeline, MAX_CHECKS, Mutant,
    MutantPipeline, NodePipeline, Report, Subject, Verdict, add_calibration, add_compact,
    add_own_rounds, add_planted, add_planted_analyses, annotate_statement, built_in_job, run,
    run_releases,
};
use tributary_federation::trainers::TrainerKind;
use tributary_job::WrittenJob;

fn subject() -> Subject {
    let (job, declared) = built_in_job().unwrap();
    Subject::new(&job, &declared, TrainerKind::Reference).unwrap()
}

pub(crate) const SMALL_EFFORT: Effort = Effort {
    samples: 100_000,
    repetitions: 1500,
    sensitivity: 20,
    rounding: 200,
    sampling: 500,
    canaries: 300,
};

/// Audits a mutant, and asserts that at least the checks in `expected_failures` fail.
fn assert_caught(mutant: Mutant, expected_failures: &[&str]) {
    assert_caught_with(SMALL_EFFORT, mutant, expected_failures);
}

fn assert_caught_with(effort: Effort, mutant: Mutant, expected_failures: &[&str]) {
    let report = run_releases(&subject(), &mut MutantPipeline::new(mutant), effort, 1).unwrap();
    assert!(!report.passed, "{mutant:?} is not caught:\n{report}");
    let failed = report.failed();
    for check in expected_failures {
        assert!(failed.contains(check), "{mutant:?}: {check} is not among {failed:?}");
    }
}

/// Enough repetitions for the black-box test alone to detect halved noise.
const BLACK_BOX_EFFORT: Effort = Effort { repetitions: 5000, ..SMALL_EFFORT };

#[test]
fn a_missing_noise_share_is_caught() {
    assert_caught(Mutant::ShareMissing, &["noise.deviation"]);
}

#[test]
fn noise_shares_too_small_by_sqrt_of_honest_node_count_are_caught() {
    assert_caught_with(
        BLACK_BOX_EFFORT,
        Mutant::SharesTooSmall,
        &["noise.deviation", "black-box.all-records.at-0.01"],
    );
}

#[test]
fn half_the_noise_is_caught() {
    assert_caught_with(
        BLACK_BOX_EFFORT,
        Mutant::HalfSigma,
        &["noise.deviation", "black-box.all-records.at-0.01"],
    );
}

#[test]
fn gradients_that_are_not_clipped_are_caught() {
    assert_caught(Mutant::NoClip, &["sensitivity.alone", "black-box.all-records.at-0.01"]);
}

#[test]
fn a_mean_in_place_of_a_sum_is_caught() {
    assert_caught(Mutant::MeanForSum, &["sensitivity.against"]);
}

#[test]
fn noise_used_twice_is_caught() {
    assert_caught(Mutant::NoiseReused, &["noise.rounds"]);
    assert_caught(Mutant::NoiseFrozen, &["noise.deviation", "black-box.all-records.at-0.01"]);
}

#[test]
fn noise_that_nodes_have_in_common_is_caught() {
    assert_caught(Mutant::NoiseShared, &["noise.deviation"]);
}

#[test]
fn noise_that_coordinates_have_in_common_is_caught() {
    assert_caught(Mutant::NoiseRepeated, &["noise.coordinates"]);
}

#[test]
fn batches_of_fixed_size_are_caught() {
    assert_caught(Mutant::FixedSize, &["sampling.sizes", "sampling.records"]);
}

#[test]
fn omitted_sampling_is_detected() {
    assert_caught(Mutant::AlwaysIn, &["sampling.sizes", "sampling.inclusion"]);
}

#[test]
fn a_sample_used_twice_is_caught() {
    assert_caught(Mutant::SampleReused, &["sampling.rounds"]);
}

#[test]
fn rounding_that_is_biased_is_caught() {
    assert_caught(Mutant::RoundingDown, &["rounding.unbiased"]);
    assert_caught(Mutant::RoundingToNearest, &["rounding.unbiased"]);
}

/// Enough repetitions for faults that are detected without the black-box test.
const MINIMAL_EFFORT: Effort = Effort {
    samples: 0,
    repetitions: 300,
    sensitivity: 20,
    rounding: 200,
    sampling: 300,
    canaries: 50,
};

/// Like `assert_caught`, for a fault that only compact encoding can have.
fn assert_caught_in_compact(mutant: Mutant, expected_failure: &str) {
    assert!(mutant.needs_compact());
    let subject = subject().compact(DEFAULT_COMPACT_RESOLUTION).unwrap();
    let report =
        run_releases(&subject, &mut MutantPipeline::new(mutant), MINIMAL_EFFORT, 1).unwrap();
    assert!(
        report.failed().contains(&expected_failure),
        "{mutant:?}: {expected_failure} does not fail:\n{report}"
    );
}

#[test]
fn faults_of_the_compact_encoding_are_caught() {
    assert_caught_in_compact(Mutant::RotationOwn, "rounding.largest");
    assert_caught_in_compact(Mutant::RotationStretched, "sensitivity.alone");
    assert_caught_in_compact(Mutant::RoundingFirst, "rounding.after-noise");
}

#[test]
fn encoding_independent_faults_are_also_caught_with_compact_encoding() {
    let subject = subject().compact(DEFAULT_COMPACT_RESOLUTION).unwrap();
    for (mutant, expected_failure) in [
        (Mutant::MeanForSum, "sensitivity.against"),
        (Mutant::FixedSize, "sampling.sizes"),
        (Mutant::NoiseReused, "noise.rounds"),
    ] {
        let report =
            run_releases(&subject, &mut MutantPipeline::new(mutant), MINIMAL_EFFORT, 1).unwrap();
        assert!(
            report.failed().contains(&expected_failure),
            "{mutant:?}: {expected_failure} does not fail:\n{report}"
        );
    }
}

/// Returns a report without checks, to which the caller adds the planted-row checks.
fn empty_report() -> Report {
    static BASE: LazyLock<Report> =
        LazyLock::new(|| run_releases(&subject(), &mut NodePipeline, MINIMAL_EFFORT, 1).unwrap());
    Report { checks: Vec::new(), passed: true, ..BASE.clone() }
}

/// Returns a report with only the planted-row checks of queries and evaluations.
fn planted(pipeline: &mut dyn FilePipeline) -> Report {
    let mut report = empty_report();
    add_planted(&mut report, pipeline, MINIMAL_EFFORT, &mut |_, _, _| {}).unwrap();
    report
}

#[test]
fn planted_rows_stay_within_the_sensitivity_of_every_analysis() {
    let mut report = empty_report();
    add_planted_analyses(&mut report, &mut |_, _, _| {}).unwrap();
    let planted = report.checks.iter().filter(|check| check.name.starts_with("planted.analysis."));
    assert_eq!(planted.count(), 58);
    for name in ["planted.analysis.outgrown", "planted.analysis.account"] {
        let is_moved = report.checks.iter().any(|check| check.name == name && check.measured > 0.1);
        assert!(is_moved, "no unit moved {name}:\n{report}");
    }
    assert!(report.passed, "{report}");
}

#[test]
fn planted_row_or_person_passes_the_audit_of_every_release() {
    let report = planted(&mut NodePipeline);
    assert!(report.passed, "{report}");
    for kind in ["count", "mean", "median", "persons", "person-mean"] {
        assert!(report.checks.iter().any(|c| c.name == format!("planted.{kind}")), "{kind}");
    }
    for kind in ["evaluation", "fairness", "direction", "attribution"] {
        for unit in ["", "person-"] {
            let name = format!("planted.{unit}{kind}");
            assert!(report.checks.iter().any(|c| c.name == name), "{name}");
        }
    }
}

#[test]
fn files_that_are_read_or_counted_wrongly_are_caught() {
    for (mutant, expected_failures) in [
        (Mutant::RowsSwallowed, &["planted.count", "planted.mean", "planted.evaluation"][..]),
        (Mutant::MissingFilled, &["planted.mean"]),
        (Mutant::PersonsUnbounded, &["planted.person-count", "planted.person-mean"]),
        (Mutant::PartsMixed, &["planted.parts"]),
        (Mutant::HalfSigma, &["planted.noise"]),
    ] {
        let report = planted(&mut MutantPipeline::new(mutant));
        let failed = report.failed();
        for check in expected_failures {
            assert!(failed.contains(check), "{mutant:?}: {check} does not fail:\n{report}");
        }
    }
}

#[test]
fn the_compact_encoding_passes_at_every_resolution() {
    for (seed, resolution) in [(1, DEFAULT_COMPACT_RESOLUTION), (2, 0.25), (3, 100.0)] {
        let subject = subject().compact(resolution).unwrap();
        let report = run_releases(&subject, &mut NodePipeline, MINIMAL_EFFORT, seed).unwrap();
        assert!(report.passed, "resolution {resolution}, seed {seed}:\n{report}");
    }
}

#[test]
fn the_real_pipeline_passes_whatever_the_seed() {
    let seeds = if crate::is_full_test_run() { 6 } else { 2 };
    for seed in 1..=seeds {
        let report = run_releases(&subject(), &mut NodePipeline, SMALL_EFFORT, seed).unwrap();
        assert!(report.passed, "seed {seed}:\n{report}");
    }
}

/// Measures the false alarm rate on a correct pipeline: 300 audits, about two minutes in the release profile.
///
/// `cargo test --release -p tributary-simulator --test all audit -- --ignored --nocapture`
#[test]
#[ignore = "slow: 300 audits"]
fn false_alarm_rate_on_a_correct_pipeline_is_low() {
    let mut false_alarms = Vec::new();
    for seed in 100..400 {
        let report = run_releases(&subject(), &mut NodePipeline, SMALL_EFFORT, seed).unwrap();
        false_alarms.extend(report.failed().into_iter().map(|f| format!("{seed} {f}")));
    }
    println!("{} of 300 audits fail: {false_alarms:?}", false_alarms.len());
    assert!(false_alarms.len() <= 1, "{false_alarms:?}");
}

#[test]
fn whole_audit_prints_a_pass_and_is_repeatable() {
    let audit = || {
        let (subject, quiet) = (subject(), &mut |_: &str, _, _| {});
        let mut report = run(&subject, &mut NodePipeline, SMALL_EFFORT, 3, quiet).unwrap();
        add_compact(
            &mut report,
            &subject,
            &mut NodePipeline,
            SMALL_EFFORT,
            DEFAULT_COMPACT_RESOLUTION,
            quiet,
        )
        .unwrap();
        add_planted(&mut report, &mut NodePipeline, SMALL_EFFORT, quiet).unwrap();
        report
    };
    let report = audit();
    assert!(report.passed && report.failed().is_empty(), "{report}");
    assert!(report.checks.len() <= MAX_CHECKS);
    assert_eq!(report, audit());
    let text = report.to_string();
    assert!(text.contains("sampler.sigma-100000.chi-square") && text.contains("\nPASS: "));
    assert!(text.contains("compact.sensitivity.rounded"));
    let claimed = report.claim.epsilon_one_release;
    assert!((0.0..=claimed).contains(&report.audit_lower_bound));
}

/// Returns the measured values of a report's checks of rounds, by the kind of round.
fn round_shifts(report: &Report) -> Vec<(&str, f64)> {
    let checks = report.checks.iter();
    checks.filter_map(|check| Some((check.name.strip_prefix("rounds.")?, check.measured))).collect()
}

#[test]
fn a_job_with_held_out_persons_passes_and_each_kind_of_its_rounds_is_examined() {
    let job = WrittenJob::from_toml(
        r#"
        name = "visits"
        description = "Predicts the number of visits."
        dataset = "visits"
        agencies = ["a", "b", "c", "d", "e"]
        model = { family = "mlp", hidden = [2] }
        training = { rounds = 14, calibration_rounds = 6 }
        privacy = { mode = "person", epsilon = 2.0, delta = 1e-6 }
        evaluation = { holdout = 0.3 }
        [data]
        person_column = "who"
        label = { column = "visits", counts = true, max = 20, exposure = "years" }
        features = [{ kind = "numeric", column = "age", min = 0, max = 110 }]
        "#,
    );
    let subject =
        Subject::new(&job.unwrap().resolve(&[1000; 5]), &[1000; 5], TrainerKind::Reference)
            .unwrap();
    let mut report = run_releases(&subject, &mut NodePipeline, SMALL_EFFORT, 1).unwrap();
    add_own_rounds(&mut report, &subject).unwrap();
    assert!(report.passed, "{report}");
    let shifts = round_shifts(&report);
    let calibration = ["calibration-totals", "calibration-residuals", "calibration-tails"];
    for kind in ["statistics", "training", "evaluation"].into_iter().chain(calibration) {
        assert!(
            shifts.iter().any(|(name, shift)| *name == kind && *shift > 0.1),
            "{kind}: {shifts:?}"
        );
    }
    // The built-in variants must come close to the sensitivity with each calibration statistic.
    report.checks.clear();
    add_calibration(&mut report, &self::subject()).unwrap();
    let shifts = round_shifts(&report);
    assert!(report.passed && shifts.len() >= 3, "{report}");
    for kind in ["rates.training", "rates.calibration-tails"] {
        assert!(shifts.iter().any(|(name, shift)| *name == kind && *shift > 0.1), "{report}");
    }
}

#[test]
#[ignore = "slow: five audits with 12,000 repetitions each"]
fn black_box_lower_bound_reaches_half_the_accounted_epsilon() {
    let effort = Effort { repetitions: 12_000, ..SMALL_EFFORT };
    let bound_ratio = |seed| {
        let report = run_releases(&subject(), &mut NodePipeline, effort, seed).unwrap();
        let check = |name: &str| report.checks.iter().find(|c| c.name == name).unwrap();
        let (lower_bound, fit) =
            (check("black-box.all-records.at-0.01"), check("black-box.all-records.fit"));
        assert!(fit.verdict == Verdict::Estimate && fit.measured > lower_bound.measured);
        lower_bound.measured / lower_bound.at_most.unwrap()
    };
    // Within one audit, half of the repetitions select the distinguishing event, and the other half estimate its
    // probability. The selection is sometimes poor, so check the median over five seeds.
    let mut ratios = [1, 2, 3, 4, 5].map(bound_ratio);
    ratios.sort_by(f64::total_cmp);
    assert!(
        ratios[2] >= 0.5 && ratios[4] <= 1.0,
        "ratios of the lower bound to the accounted epsilon at delta {AUDIT_DELTA}: {ratios:?}"
    );
}

#[test]
fn audit_bound_is_added_only_to_the_matching_statement() {
    use tributary_dp::{Identification, PrivacyStatement, Unit};
    let (job, declared) = built_in_job().unwrap();
    let subject = subject();
    let plan = tributary_job::Plan::expected(&job, &declared, false).unwrap();
    let privacy = plan.privacy.unwrap();
    let about = Identification {
        unit: Unit::Record,
        job_hash: None,
        book_hash: None,
        audit_lower_bound: None,
    };
    let statement = PrivacyStatement::for_job(&privacy, about).unwrap();
    let report = Report {
        audit_lower_bound: 0.25,
        ..run_releases(&subject, &mut NodePipeline, SMALL_EFFORT, 1).unwrap()
    };
    let annotated = annotate_statement(&statement, &subject, &report).unwrap();
    assert_eq!(annotated.about.audit_lower_bound, Some(0.25));
    // A measured lower bound above the statement's epsilon refutes the statement.
    let refuted = Report { audit_lower_bound: 1e3, ..report.clone() };
    assert!(
        annotate_statement(&statement, &subject, &refuted).unwrap_err().is_verification_failure()
    );
    let other = Subject::new(&job, &[5; 7], TrainerKind::Reference).unwrap();
    let error = annotate_statement(&statement, &other, &report).unwrap_err();
    assert!(error.to_string().contains("--declared"), "{error}");
}
