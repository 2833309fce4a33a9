//! Tests of the combined verdict, the suggested remedies and interval coverage.

use super::*;
use crate::fairness::Metric;
use crate::fairness::cells::Counts;

fn criterion(metric: Metric, difference: Option<f64>, ratio: Option<f64>) -> GateSpec {
    GateSpec { metric, by: "sex".into(), difference, ratio }
}

/// Returns a gate over the groups `female`, `male` and `x`. `sigma` is the noise's standard deviation in records.
fn gate(criteria: Vec<GateSpec>, sigma: f64) -> Gate {
    let values = ["female", "male", "x"].map(str::to_owned).to_vec();
    let groups = GroupSpec { column: "sex".into(), values, edges: Vec::new() };
    let spec =
        FairnessSpec { noise_multiplier: 10.0, threshold: 0.5, attribution: true, gate: criteria };
    Gate { spec, groups: vec![groups], scale: 100.0, sigma, weight: 1.0 }
}

/// Builds the aggregated vector: the counts of one group after another, multiplied by the fixed-point scale.
fn sum(gate: &Gate, groups: &[Counts]) -> Vec<i64> {
    let mut sum = vec![0; gate.cells().coordinates()];
    let values = groups.iter().flat_map(|group| {
        group.records.iter().flatten().copied().chain([group.predicted]).collect::<Vec<_>>()
    });
    sum.iter_mut().zip(values).for_each(|(to, value)| *to = (value * gate.scale).round() as i64);
    sum
}

/// `records[label][predicted class]` is a number of records; `predicted` is the sum of the predicted probabilities.
fn counts(records: [[f64; 2]; 2], predicted: f64) -> Counts {
    Counts { records, predicted }
}

#[test]
fn worst_criterion_sets_the_verdict_and_each_is_explained() {
    let criteria = vec![
        criterion(Metric::SelectionRate, Some(0.1), None),
        criterion(Metric::TruePositiveRate, None, Some(0.8)),
    ];
    let gate = gate(criteria, 10.0);
    let women = counts([[3500.0, 1500.0], [1500.0, 1500.0]], 3000.0);
    let men = counts([[4100.0, 900.0], [900.0, 2100.0]], 3000.0);
    let result = gate.evaluate(&sum(&gate, &[women, men, men]), Wording::Standard);
    let verdicts: Vec<Verdict> = result.lines.iter().map(|line| line.verdict).collect();
    assert_eq!(
        (result.verdict, &verdicts[..]),
        (Verdict::Fail, &[Verdict::Pass, Verdict::Fail][..])
    );
    let failed = &result.lines[1];
    assert_eq!(failed.groups.as_ref().map(|(low, _)| low.as_str()), Some("female"));
    // The true positive rate is 0.5 for women and 0.7 for men.
    assert!((failed.value.unwrap().value - 5.0 / 7.0).abs() < 0.01);
    assert!(failed.why.contains("exceeds the limit"), "{}", failed.why);
    let legacy = gate.evaluate(&sum(&gate, &[women, men, men]), Wording::Legacy);
    let ending = " are too far apart, whatever noise and the choice of records have done";
    assert!(legacy.lines[1].why.ends_with(ending), "{legacy:?}");
    let groups = &result.figures[0].groups;
    let names: Vec<&str> = groups.iter().map(|group| group.name.as_str()).collect();
    assert_eq!(names, ["female", "male", "x", crate::fairness::OTHER]);
    assert!((groups[0].figures[&Metric::Accuracy].value - 5.0 / 8.0).abs() < 1e-9);
    assert!(groups[3].figures.is_empty());
    let json = serde_json::to_string(&result).unwrap();
    assert_eq!(serde_json::from_str::<GateResult>(&json).unwrap(), result);
    // With a group that has too few records, a failing verdict stays a failure, and a pass becomes inconclusive.
    let small_group = counts([[20.0, 5.0], [5.0, 10.0]], 15.0);
    assert_eq!(
        gate.evaluate(&sum(&gate, &[women, men, small_group]), Wording::Standard).verdict,
        Verdict::Fail
    );
    let result = gate.evaluate(&sum(&gate, &[men, men, small_group]), Wording::Standard);
    assert_eq!(result.verdict, Verdict::Inconclusive);
    assert!(result.lines[0].why.contains("too few records of x (about 40, 100 are needed)"));
    let positive = "too few positive records of x (about 15, 71 are needed)";
    assert!(result.lines[1].why.contains(positive), "{}", result.lines[1].why);
    assert!(gate.gap(&sum(&gate, &[men, men, small_group])).is_none());
    // The required group sizes can be computed in advance.
    let needed: Vec<f64> = gate.min_records().map(|(_, records)| records.ceil()).collect();
    assert_eq!(needed, [100.0, 71.0]);
    // The ratio of this group's true positive rate to the men's, 0.83, is close to the bound of 0.8.
    let borderline = counts([[4100.0, 900.0], [1250.0, 1750.0]], 3000.0);
    let result = gate.evaluate(&sum(&gate, &[borderline, men, men]), Wording::Standard);
    assert_eq!(result.lines[1].verdict, Verdict::Inconclusive);
    assert!(result.lines[1].why.contains("times as many held-out records"), "{result:?}");
}

#[test]
fn gap_comes_from_the_first_criterion_that_does_not_pass() {
    let criteria = vec![
        criterion(Metric::FalsePositiveRate, Some(0.3), None),
        criterion(Metric::Accuracy, Some(0.05), None),
        criterion(Metric::TruePositiveRate, Some(0.05), None),
    ];
    let gate = gate(criteria, 1.0);
    let women = counts([[4000.0, 1000.0], [600.0, 2400.0]], 3500.0);
    let men = counts([[3000.0, 2000.0], [1200.0, 1800.0]], 4000.0);
    let gap = gate.gap(&sum(&gate, &[women, men, women])).unwrap();
    // Accuracy is higher for women, but the mean predicted probability is higher for men.
    assert_eq!((gap.groups, gap.label, gap.records), ([1, 0], None, [8000.0, 8000.0]));
    // `side` is 0 for the group with the higher mean probability (men), 1 for the one with the lower (women), and
    // `None` for all other records.
    let sides = [&[0_u8][..], &[1], &[2], &[3], &[]].map(|groups| gap.side(groups));
    assert_eq!(sides, [Some(1), Some(0), None, None, None]);
}

#[test]
fn portable_exp_gives_the_same_z_scores() {
    for x in [0.0, -0.1, -3.0, -50.0, -700.0_f64] {
        assert!((exp(x) / x.exp() - 1.0).abs() < 1e-11, "{x}");
    }
    for interval_count in [1, 2, 10, 1920] {
        let (portable, standard) = (z_score_with(interval_count, exp), z_score(interval_count));
        assert!(
            (portable / standard - 1.0).abs() < 1e-9,
            "{interval_count}: {portable} {standard}"
        );
    }
}

/// Over repeated draws of records and noise, the simultaneous intervals reach their nominal coverage.
#[test]
fn intervals_reach_their_nominal_coverage() {
    // A linear congruential generator of uniform values in (0, 1).
    let mut state = 7_u64;
    let mut uniform = move || {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        ((state >> 11) as f64 + 0.5) / 9_007_199_254_740_992.0
    };
    // Per group: the share of records with a positive label, the false positive rate and the true positive rate.
    let groups = [(0.4, [0.2, 0.6]), (0.5, [0.2, 0.8])];
    // The true difference or ratio for each of the criteria below.
    let truth = [0.2, 0.0, 0.08, 0.03, 0.72];
    let criteria = vec![
        criterion(Metric::TruePositiveRate, Some(0.1), None),
        criterion(Metric::FalsePositiveRate, Some(0.1), None),
        criterion(Metric::Accuracy, Some(0.1), None),
        criterion(Metric::Calibration, Some(0.1), None),
        criterion(Metric::SelectionRate, None, Some(0.8)),
    ];
    let mut gate = gate(criteria, 6.0);
    gate.groups[0].values.pop();
    let (trials, mut missed) = (1000, 0);
    for _ in 0..trials {
        let sampled_counts = groups.map(|(positive, positive_rates)| {
            let mut group = Counts::default();
            for _ in 0..1000 {
                let label = usize::from(uniform() < positive);
                let is_predicted_positive = uniform() < positive_rates[label];
                group.records[label][usize::from(is_predicted_positive)] += 1.0;
                group.predicted += if is_predicted_positive { 0.8 } else { 0.3 };
            }
            group
        });
        let mut noisy = sum(&gate, &sampled_counts);
        for value in &mut noisy {
            let normal = (-2.0 * uniform().ln()).sqrt() * (std::f64::consts::TAU * uniform()).cos();
            *value += (gate.sigma * gate.scale * normal).round() as i64;
        }
        let result = gate.evaluate(&noisy, Wording::Standard);
        let covers_truth = |(line, truth): (&GateLine, f64)| {
            let Interval { low, high, .. } = line.value.unwrap();
            low <= truth && truth <= high
        };
        missed += i32::from(!result.lines.iter().zip(truth).all(covers_truth));
    }
    // The upper limit is the nominal number of misses (5 % of 1000 trials) plus three binomial standard deviations.
    assert!((5..=71).contains(&missed), "{missed} of {trials}");
}
