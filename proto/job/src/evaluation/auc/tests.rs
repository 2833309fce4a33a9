//! The width and coverage of the AUC's interval in a job with default settings, over simulated held-out records and noise.

use crate::plan::tests::{JOB, manifest};
use crate::{AttemptKind, Job, Manifest, Version, WrittenJob};

/// A population: its intercept, the standard deviation of its log-odds, and the factor by which the model misjudges them.
struct Population {
    name: &'static str,
    intercept: f64,
    spread: f64,
    confidence: f64,
    is_skewed: bool,
}

const USUAL: Population = Population {
    name: "20 % positive",
    intercept: -1.5,
    spread: 0.8,
    confidence: 1.0,
    is_skewed: false,
};

const POPULATIONS: [Population; 9] = [
    USUAL,
    Population { name: "50 % positive", intercept: 0.0, ..USUAL },
    Population { name: "10 % positive", intercept: -2.4, ..USUAL },
    Population { name: "5 % positive", intercept: -3.2, ..USUAL },
    Population { name: "strong model", spread: 3.0, ..USUAL },
    Population { name: "weak model", spread: 0.25, ..USUAL },
    Population { name: "underconfident", spread: 1.2, confidence: 0.15, ..USUAL },
    Population { name: "overconfident", confidence: 2.5, ..USUAL },
    Population { name: "skewed scores", intercept: -3.0, spread: 1.0, is_skewed: true, ..USUAL },
];

/// Advances a linear congruential generator, and returns a value in `(0, 1)`.
fn uniform(rng: &mut u64) -> f64 {
    *rng = rng.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
    ((*rng >> 32) as f64 + 0.5) / 4_294_967_296.0
}

fn normal(rng: &mut u64) -> f64 {
    (-2.0 * uniform(rng).ln()).sqrt() * (std::f64::consts::TAU * uniform(rng)).cos()
}

/// A job at epsilon 2 with one final evaluation, among agencies that have 25,000 records with a key.
fn job(holdout: f64, agencies: usize) -> Job {
    let names: Vec<String> = (0..agencies).map(|agency| format!("a{agency}")).collect();
    let line = JOB.lines().find(|line| line.trim().starts_with("agencies")).unwrap();
    let text = JOB.replace(line, &format!("agencies = {names:?}"));
    let (text, _) = text.split_once("[secure_aggregation]").unwrap();
    let text = format!("{text}[evaluation]\nholdout = {holdout}\n");
    let declared = vec![25_000 / agencies as u64; agencies];
    let mut spec = WrittenJob::from_toml(&text).unwrap();
    spec.data.key_column = Some("id".into());
    let spec = spec.resolve(&declared);
    let mut manifest = Manifest { spec, version: Version::NEWEST.number(), ..manifest(&text) };
    manifest.roster.iter_mut().for_each(|entry| entry.declared_records = declared[0]);
    Job::new(manifest).unwrap()
}

/// Returns the population's AUC, and its share in each count of the evaluation sum.
fn truth(population: &Population, bins: usize) -> (f64, Vec<f64>) {
    let (mut shares, mut concordant, mut negatives) = (vec![0.0; 2 * bins], 0.0, 0.0);
    for step in -500..=500 {
        let z = f64::from(step) / 100.0;
        let weight = (-z * z / 2.0).exp() / (100.0 * std::f64::consts::TAU.sqrt());
        let score =
            population.spread * if population.is_skewed { (0.8 * z).exp() - 1.0 } else { z };
        let positive = weight / (1.0 + (-population.intercept - score).exp());
        let predicted = 1.0 / (1.0 + (-population.intercept - population.confidence * score).exp());
        let bin = super::super::Bins::LogOdds.bin(predicted, bins);
        shares[bin] += weight - positive;
        shares[bins + bin] += positive;
        concordant += positive * (negatives + (weight - positive) / 2.0);
        negatives += weight - positive;
    }
    (concordant / (negatives * (1.0 - negatives)), shares)
}

#[test]
fn auc_of_25000_records_at_epsilon_2_is_precise_and_covered() {
    // Drafts hold out 30 % of so many records, and an empty `[evaluation]` section holds out 20 %.
    let wide = ["5 % positive", "underconfident"];
    for agencies in [3, 5, 10] {
        check_intervals(0.3, agencies, &wide);
    }
    check_intervals(0.2, 5, &[&wide[..], &["10 % positive", "skewed scores"]].concat());
}

/// Checks the coverage in every population, and the width in those that are not named.
fn check_intervals(holdout: f64, agencies: usize, wide: &[&str]) {
    let (job, mut rng, trials) = (job(holdout, agencies), 7, 2000);
    let operation = job.plan().evaluation().unwrap();
    let noise = operation.for_attempt(AttemptKind::WholeCohort, agencies).noise_in_units(agencies);
    println!("holdout {holdout}, {agencies} agencies, noise {noise:.2}");
    for population in &POPULATIONS {
        let (auc, shares) = truth(population, operation.vector_len as usize / 2);
        let (mut covered, mut width) = (0, 0.0);
        for _ in 0..trials {
            // Each count is nearly normal, and Poisson if it is small.
            let mut count = |mean: f64| {
                let sampled = if mean > 30.0 {
                    mean + mean.sqrt() * normal(&mut rng)
                } else {
                    let waits = std::iter::repeat_with(|| -uniform(&mut rng).ln());
                    let times = waits
                        .scan(0.0, |time, wait| Some(std::mem::replace(time, *time + wait) + wait));
                    times.take_while(|time| *time < mean).count() as f64
                };
                ((sampled + noise * normal(&mut rng)) * operation.scale()) as i64
            };
            let sum: Vec<i64> = shares
                .iter()
                .chain(&[0.06])
                .map(|share| count(25_000.0 * holdout * share))
                .collect();
            let packed = operation.pack(&operation.to_lanes(&sum));
            let [low, high] = job.quality(&packed, agencies).unwrap().auc_between.unwrap();
            covered += u32::from((low..=high).contains(&auc));
            width += (high - low) / 2.0 / f64::from(trials);
        }
        let (name, coverage) = (population.name, f64::from(covered) / f64::from(trials));
        println!("  {name}: AUC {auc:.3}, interval ±{width:.3}, coverage {coverage:.3}");
        assert!(coverage >= 0.93, "{name}: {coverage}");
        assert!(width <= 0.03 || wide.contains(&name), "{name}: {width}");
    }
}

#[test]
fn a_lost_evaluation_is_charged_once_and_gives_no_metrics() {
    let job = job(0.2, 5);
    let (plan, operation) = (job.plan(), job.plan().evaluation().unwrap());
    assert!(operation.attempts == 1 && plan.pays_once(operation));
    let zeros = operation.pack(&operation.zero_lanes());
    assert_eq!(job.quality(&zeros, 5), None);
    assert_eq!(job.evaluation_points([(plan.rounds - 1, &zeros[..])])[0].measured, None);
    // Periodic evaluations keep the spare attempts.
    let spec = WrittenJob::from_toml(&format!("{JOB}[evaluation]\nevery = 2\n")).unwrap();
    assert_eq!(spec.resolve(&[5000; 5]).evaluation.unwrap().single_attempt, None);
}
