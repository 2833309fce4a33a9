//! Tests of the Cox trainer against worked examples and the partial likelihood estimator.

use rand_chacha::ChaCha20Rng;
use rand_core::{RngCore, SeedableRng};
use tributary_job::Normalisation;
use tributary_job::family::Family as _;

use super::*;
use crate::evaluate;
use crate::local::{LocalTraining, Optimiser, Source, train};
use tributary_data::Dataset;
use tributary_job::spec::{DataSpec, FeatureSpec, LabelSpec, Scaling, Transform};

fn model(intervals: &[f64]) -> Cox {
    Cox { intervals: intervals.to_vec() }
}

#[test]
fn gradient_and_loss_match_a_worked_example() {
    // The coefficient is ln 2, the feature is 1, and the two intervals have the log baseline hazards 0 and ln 3. The
    // record has its event halfway through interval 2. The expected events per interval are 2 and 0.5 * 6 = 3, so the
    // residual (expected minus observed events) is 5 - 1 = 4.
    let mut trainer = CoxTrainer::new(&model(&[1.0, 3.0]), 1).unwrap();
    let parameters = [2f32.ln(), 0.0, 3f32.ln()];
    let batch = Batch::new(Rows::new(&[1.0], 1).unwrap(), &[2.0]).unwrap();
    let gradient = trainer.gradient_sum(&parameters, &batch).unwrap();
    for (found, wanted) in gradient.iter().zip([4.0, 2.0, 2.0]) {
        assert!((found - wanted).abs() < 1e-6, "{gradient:?}");
    }
    let losses = trainer.event_losses(&parameters, &batch).unwrap();
    assert!((losses.nats - (5.0 - 6f64.ln())).abs() < 1e-6);
    assert_eq!((losses.known_outcomes, losses.correct), (1, 1));
    // The cumulative hazard over both intervals is 2 + 6.
    let p = trainer.predict(&parameters, batch.rows()).unwrap();
    assert!((f64::from(p[0]) - (1.0 - (-8f64).exp())).abs() < 1e-6);
    let clipped = trainer.clipped_gradient_sum(&parameters, &batch, 0.5).unwrap();
    let norm = clipped.sum.iter().map(|v| v * v).sum::<f64>().sqrt();
    assert!(norm <= 0.5 && norm > 0.499 && clipped.unclipped == 0);
}

#[test]
fn non_increasing_interval_ends_are_rejected() {
    for wrong in [model(&[]), model(&[2.0, 1.0]), model(&[0.0])] {
        assert!(CoxTrainer::new(&wrong, 2).is_err());
    }
}

/// Log hazard ratios of the synthetic records.
const TRUE_COEFFICIENTS: [f64; 3] = [0.7, -0.5, 0.3];

/// A generator of uniform random numbers between 0 and 1.
struct UniformRng(ChaCha20Rng);

impl UniformRng {
    fn sample(&mut self) -> f64 {
        (f64::from(self.0.next_u32()) + 0.5) / 4_294_967_296.0
    }
}

/// A record's features (between -1 and 1), follow-up time and event indicator.
type SurvivalRecord = ([f64; 3], f64, bool);

/// Generates records with a Weibull baseline, whose hazard rises within every interval, and independent censoring.
fn survival_records(count: usize) -> Vec<SurvivalRecord> {
    let mut rng = UniformRng(ChaCha20Rng::seed_from_u64(8));
    (0..count)
        .map(|_| {
            let x = [0; 3].map(|_| rng.sample() * 2.0 - 1.0);
            let score: f64 = x.iter().zip(TRUE_COEFFICIENTS).map(|(x, b)| x * b).sum();
            let time = (-rng.sample().ln() / (0.05 * score.exp())).powf(1.0 / 1.5);
            let censoring_time = rng.sample() * 16.0;
            (x, time.min(censoring_time), time <= censoring_time)
        })
        .collect()
}

/// Maximises Cox's partial likelihood by Newton's method, with Breslow's sums over the risk set.
#[allow(clippy::needless_range_loop, reason = "matrices are read by index")]
fn fit_partial_likelihood(records: &[SurvivalRecord]) -> [f64; 3] {
    let mut order: Vec<&SurvivalRecord> = records.iter().collect();
    order.sort_by(|a, b| b.1.total_cmp(&a.1));
    let mut beta = [0.0; 3];
    for _ in 0..25 {
        let (mut gradient, mut hessian) = ([0.0; 3], [[0.0; 3]; 3]);
        // The sums of `risk`, `risk * x` and `risk * x x^T` over the risk set.
        let (mut s0, mut s1, mut s2) = (0.0, [0.0; 3], [[0.0; 3]; 3]);
        for (x, _, event) in &order {
            let risk = x.iter().zip(beta).map(|(x, b)| x * b).sum::<f64>().exp();
            s0 += risk;
            for i in 0..3 {
                s1[i] += risk * x[i];
                (0..3).for_each(|j| s2[i][j] += risk * x[i] * x[j]);
            }
            if *event {
                for i in 0..3 {
                    gradient[i] += x[i] - s1[i] / s0;
                    (0..3).for_each(|j| hessian[i][j] += s2[i][j] / s0 - s1[i] * s1[j] / s0 / s0);
                }
            }
        }
        let step = solve(hessian, gradient);
        (0..3).for_each(|i| beta[i] += step[i]);
        if step.iter().all(|s| s.abs() < 1e-12) {
            break;
        }
    }
    beta
}

/// Gaussian elimination without pivoting: the matrix is positive definite.
#[allow(clippy::needless_range_loop, reason = "matrices are read by index")]
fn solve(mut a: [[f64; 3]; 3], mut b: [f64; 3]) -> [f64; 3] {
    for i in 0..3 {
        for k in i + 1..3 {
            let factor = a[k][i] / a[i][i];
            (i..3).for_each(|j| a[k][j] -= factor * a[i][j]);
            b[k] -= factor * b[i];
        }
    }
    for i in (0..3).rev() {
        (i + 1..3).for_each(|j| b[i] -= a[i][j] * b[j]);
        b[i] /= a[i][i];
    }
    b
}

fn table(records: &[SurvivalRecord]) -> Dataset {
    let feature = |column: &str| FeatureSpec::Numeric {
        column: column.into(),
        min: -1.0,
        max: 1.0,
        transform: Transform::Identity,
        scaling: Scaling::Unit,
    };
    let label = LabelSpec::time_to_event("event", "1", "0", "time");
    let spec = DataSpec::new(label, vec![feature("a"), feature("b"), feature("c")]);
    let mut text = String::from("a,b,c,time,event\n");
    for (x, time, event) in records {
        text += &format!("{},{},{},{time},{}\n", x[0], x[1], x[2], u8::from(*event));
    }
    Dataset::read_csv(text.as_bytes(), &spec).unwrap()
}

/// Each coefficient from local training with twelve intervals is within 0.02 of its partial likelihood estimate. Both
/// estimates are near the true coefficients (three standard errors are about 0.1).
#[test]
fn coefficients_are_those_of_the_partial_likelihood() {
    let records = survival_records(4000);
    let events = records.iter().filter(|record| record.2).count();
    assert!((1500..3500).contains(&events), "{events}");
    let cox = fit_partial_likelihood(&records);
    let data = table(&records);
    let ends: Vec<f64> = (1..=12).map(|i| f64::from(i) * 16.0 / 12.0).collect();
    let mut trainer = CoxTrainer::new(&model(&ends), 3).unwrap();
    let rows: Vec<u32> = (0..4000).collect();
    let normalisation = Normalisation::identity(0);
    let mut parameters = model(&ends).layout(3, 1).initial_parameters(1);
    let before = evaluate(&mut trainer, &parameters, &data, &rows, &normalisation).unwrap();
    for learning_rate in [0.05, 0.01, 0.002] {
        let optimiser = Optimiser::Adam { learning_rate };
        let settings = LocalTraining {
            epochs: 30,
            steps: None,
            batch_size: 1000,
            optimiser,
            seed: 1,
            proximal: 0.0,
        };
        let source = [Source { dataset: &data, rows: &rows }];
        parameters = train(&mut trainer, &source, &normalisation, parameters, &settings).unwrap();
    }
    for ((found, cox), truth) in parameters.iter().zip(cox).zip(TRUE_COEFFICIENTS) {
        let found = f64::from(*found);
        assert!(
            (found - cox).abs() < 0.02,
            "{parameters:?}, but the partial likelihood estimate is {cox}"
        );
        assert!((found - truth).abs() < 0.1, "{parameters:?}, but the true coefficient is {truth}");
    }
    // The fitted baseline hazard increases over time, like the true Weibull hazard. In `parameters`, the log baseline
    // hazards come after the three coefficients, so indices 3, 7 and 11 belong to intervals 1, 5 and 9.
    assert!(parameters[3] < parameters[7] && parameters[7] < parameters[11], "{parameters:?}");
    let after = evaluate(&mut trainer, &parameters, &data, &rows, &normalisation).unwrap();
    assert_eq!(before.auc, Some(0.5), "the initial model gives all records the same hazard");
    assert!(after.auc.unwrap() > 0.6 && after.auc.unwrap() < 0.75, "{after:?}");
    assert!(after.log_loss.unwrap() < before.log_loss.unwrap() - 0.03, "{after:?}");
    assert!(after.accuracy.unwrap() > 0.5);
}
