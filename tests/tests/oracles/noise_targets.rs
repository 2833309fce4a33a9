//! Measures the noise saved by charging for dropouts and retries only when they occur. Every epsilon is recomputed with
//! the Python package dp-accounting, if that package is available.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use tributary_dp::account::AccountTerms;
use tributary_dp::{Identification, JobPrivacy, PrivacyStatement, Release, Unit};
use tributary_job::{AttemptKind, Plan, WrittenJob};

use crate::oracles::recompute_statement::recompute;

const COUNT_QUERY: &str = r#"
[privacy]
mode = "record"
delta = 1e-6
[query]
columns = {}
tables = [{ rows = true }]
noise_multiplier = 20.0
answer = { columns = [{ name = "n", formula = { rows = { table = 0 } } }] }
"#;

const TRAINING: &str = r#"
[data]
label = { column = "y", positive = "1", negative = "0" }
features = [{ kind = "numeric", column = "x", min = 0.0, max = 10.0 }]
[privacy]
mode = "record"
epsilon = 1.0
delta = 1e-6
[model]
"#;

/// Returns two plans of a job for agencies of 10,000 records each: the default, and one that budgets for dropouts and
/// retries in advance, as manifest version 12 did.
fn plans(sections: &str, agencies: usize) -> [Plan; 2] {
    let names: Vec<String> = (0..agencies).map(|i| format!("a{i}")).collect();
    let head = format!("name = 'j'\ndescription = 'A job.'\ndataset = 'd'\nagencies = {names:?}");
    let declared = vec![10_000; agencies];
    let spec = WrittenJob::from_toml(&format!("{head}\n{sections}")).unwrap().resolve(&declared);
    let mut in_advance = spec.clone();
    in_advance.secure_aggregation.reserve_spare_attempts = true;
    in_advance.secure_aggregation.always_allow_dropouts = true;
    [spec, in_advance].map(|spec| Plan::expected(&spec, &declared, false).unwrap())
}

/// Checks the plan's epsilons with dp-accounting. Also checks that they still hold if every attempt's noise is
/// calibrated for the minimum number of survivors (`u_min`).
fn check_with_another_accountant(plan: &Plan) {
    let Some(python) = tributary_tests::python::interpreter() else { return };
    let recomputed = |privacy: &JobPrivacy| {
        let identification = Identification {
            unit: Unit::Record,
            job_hash: None,
            book_hash: None,
            audit_lower_bound: None,
        };
        let statement = PrivacyStatement::for_job(privacy, identification).unwrap();
        let output = recompute(&python, &serde_json::to_string(&statement).unwrap());
        let stdout = String::from_utf8(output.stdout).unwrap();
        assert!(output.status.success(), "{stdout}");
        let parse_epsilon =
            |line: &str| line.split("recomputed ").nth(1)?.split(',').next()?.parse().ok();
        stdout.lines().map(|line| parse_epsilon(line).unwrap()).collect::<Vec<f64>>()
    };
    let planned = plan.privacy.clone().unwrap();
    let mut tolerant = planned.clone();
    for series in tolerant.others.iter_mut().chain([&mut tolerant.main]) {
        series.release = series.release.for_survivors(plan.thresholds.u_min);
    }
    let (planned, tolerant) = (recomputed(&planned), recomputed(&tolerant));
    // A privacy statement has one epsilon for each of four adversaries.
    assert_eq!((planned.len(), tolerant.len()), (4, 4));
    let is_within = planned.iter().zip(&tolerant).all(|(p, t)| *t <= p * (1.0 + 1e-6));
    assert!(is_within, "{planned:?} {tolerant:?}");
}

#[test]
fn whole_cohort_attempt_narrows_a_count_interval_at_equal_cost() {
    let [adaptive, in_advance] = plans(COUNT_QUERY, 10);
    // The half-width of the count's 95 % interval when all ten agencies survive.
    let half_width = |plan: &Plan, kind| {
        (1.96 * plan.main().for_attempt(kind, 10).noise_in_units(10)).round() as u32
    };
    assert_eq!(half_width(&in_advance, AttemptKind::Tolerant), 51);
    assert_eq!(half_width(&adaptive, AttemptKind::WholeCohort), 44);
    assert_eq!(half_width(&adaptive, AttemptKind::Tolerant), 51);
    let terms = AccountTerms::new(4.0, 1e-6).unwrap();
    let budget_share = |release: Option<&Release>| terms.share_of(release.unwrap()).unwrap();
    let ratio = budget_share(adaptive.main().release()) / budget_share(in_advance.main().release());
    assert!((ratio - 1.0).abs() < 1e-6, "{ratio}");
    check_with_another_accountant(&adaptive);
}

#[test]
#[ignore = "slow: calibrates many plans and recomputes them in Python"]
fn a_default_job_has_at_least_15_percent_less_noise_at_the_same_epsilon() {
    // Trees are the default. The noise reduction is smaller for the neural network, because ten spare attempts are a
    // smaller share of its 350 rounds.
    let (trees, network) = ("family = 'trees'", "family = 'mlp'\nhidden = [16]");
    for (model, agencies, min_saving) in [(trees, 5, 0.17), (trees, 10, 0.15), (network, 5, 0.14)] {
        let [adaptive, in_advance] = plans(&format!("{TRAINING}{model}"), agencies);
        assert_eq!(adaptive.rounds, in_advance.rounds);
        for plan in [&adaptive, &in_advance] {
            let epsilon = plan.epsilon().unwrap().unwrap().epsilon;
            assert!((0.97..=1.0).contains(&epsilon), "{model}: {epsilon}");
        }
        let noise = |plan: &Plan| plan.main().noise_in_units(agencies);
        let noise_reduction = 1.0 - noise(&adaptive) / noise(&in_advance);
        assert!(noise_reduction >= min_saving, "{model}: {noise_reduction}");
        check_with_another_accountant(&adaptive);
    }
}
