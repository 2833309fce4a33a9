//! Tests that SCAFFOLD corrects client drift and keeps the control variates consistent. Five agencies run rounds with
//! the production code for contributions and for the model update, without keys or masks.

use tributary_data::Dataset;
use tributary_dp::SecretRng;
use tributary_job::{Job, ModelState};
use tributary_training::{BuiltInTrainer, Trainer};

use super::super::{ContributionError, compute_lanes};
use crate::fixtures::{Federation, job_without_noise};

/// Records as pairs of feature x and label y. The probability that y is 1 rises with x at every agency, but around
/// different values of x.
const LOW_X_RECORDS: [(u8, u8); 8] =
    [(1, 0), (2, 0), (3, 1), (4, 0), (5, 1), (6, 1), (2, 1), (5, 0)];
const HIGH_X_RECORDS: [(u8, u8); 8] =
    [(4, 0), (5, 0), (6, 0), (7, 0), (8, 1), (9, 1), (6, 1), (9, 0)];

fn tables() -> [Vec<(u8, u8)>; 5] {
    let mixed = [&LOW_X_RECORDS[..4], &HIGH_X_RECORDS[4..]].concat();
    [
        LOW_X_RECORDS.to_vec(),
        LOW_X_RECORDS.to_vec(),
        HIGH_X_RECORDS.to_vec(),
        HIGH_X_RECORDS.to_vec(),
        mixed,
    ]
}

/// Returns a job of sixty rounds, each with twenty full-batch local steps.
fn job(scaffold: bool) -> String {
    let local = format!(
        "[training.local]\nepochs = 20\nbatch_size = 10\nlearning_rate = 0.5\nscaffold = \
         {scaffold}\n\n[privacy]"
    );
    let job = job_without_noise()
        .replace("max = 10.0 }", "max = 10.0, scaling = \"unit\" }")
        .replace(
            "rounds = 3\nlearning_rate = 0.5",
            "rounds = 60\nlearning_rate = 1.0\nfinal_learning_rate = 1.0\nmomentum = 0.0",
        )
        .replace("clip_norm = 1.0\nsampling_rate = 0.5", "clip_norm = 4.0\nsampling_rate = 1.0");
    job.replace("[privacy]", &local)
}

/// The agencies of a simulated federation, with their shared model state.
struct Silos {
    job: Job,
    data: Vec<Dataset>,
    trainer: Box<dyn Trainer>,
    state: ModelState,
    client_variates: Vec<Option<Vec<f32>>>,
    rng: SecretRng,
}

impl Silos {
    fn new(scaffold: bool, tables: &[Vec<(u8, u8)>]) -> Self {
        let job = Federation::new(&job(scaffold)).job;
        let spec = job.spec();
        let read = |rows: &Vec<(u8, u8)>| {
            let rows: String = rows.iter().map(|(x, y)| format!("{x},{y}\n")).collect();
            Dataset::read_tolerant(format!("x,y\n{rows}").as_bytes(), &spec.data).unwrap().0
        };
        let state = job.initial_state();
        Self {
            data: tables.iter().map(read).collect(),
            trainer: Box::new(BuiltInTrainer::new(&spec.model, 1, 1)),
            client_variates: vec![state.control.clone(); tables.len()],
            rng: SecretRng::danger_deterministic([5; 32]),
            state,
            job,
        }
    }

    /// Runs a round whose sum contains the vectors of `survivors`.
    fn run_round(&mut self, survivors: &[usize]) {
        let plan = self.job.plan();
        let operation = plan.operation(self.state.completed).unwrap();
        let round = plan.schedule.training_rounds_in(self.state.completed);
        let mut sum = vec![0; operation.value_count()];
        for i in survivors {
            let (data, client_variate) = (&self.data[*i], self.client_variates[*i].as_deref());
            let trainer = self.trainer.as_mut();
            let contribution = compute_lanes(
                (operation, round),
                data,
                trainer,
                &self.state,
                client_variate,
                None,
                &mut self.rng,
            );
            let contribution = contribution.unwrap();
            let values = operation.from_lanes(&contribution.lanes);
            sum.iter_mut().zip(values).for_each(|(sum, value)| *sum += value);
            self.client_variates[*i] = contribution.client_state;
        }
        let next = self.job.apply(&self.state, &sum, survivors.len());
        self.state = next.unwrap();
    }

    /// Returns the largest difference between the shared control variate c and the mean of the agencies' c_i.
    fn variate_gap(&self) -> f32 {
        let shared = self.state.control.as_ref().unwrap();
        let mean = |j: usize| {
            let all = self
                .client_variates
                .iter()
                .map(|client_variate| client_variate.as_ref().unwrap()[j]);
            all.sum::<f32>() / self.client_variates.len() as f32
        };
        (0..shared.len()).map(|j| (shared[j] - mean(j)).abs()).fold(0.0, f32::max)
    }

    fn distance(&self, optimum: [f64; 2]) -> f64 {
        let pairs = self.state.parameters.iter().zip(optimum);
        pairs.map(|(p, o)| (f64::from(*p) - o).powi(2)).sum::<f64>().sqrt()
    }
}

/// Computes the optimal weight and bias of the logistic regression by gradient descent on all records in f64,
/// independently of the code under test.
fn pooled_optimum() -> [f64; 2] {
    let rows: Vec<(u8, u8)> = tables().concat();
    let mut w = [0.0; 2];
    for _ in 0..10_000 {
        let mut gradient = [0.0; 2];
        for (x, y) in &rows {
            // Scale x from its bounds, 0 to 10, to the range -1 to 1.
            let u = f64::from(*x) / 5.0 - 1.0;
            let residual = 1.0 / (1.0 + (-w[0] * u - w[1]).exp()) - f64::from(*y);
            gradient = [gradient[0] + residual * u, gradient[1] + residual];
        }
        w = [0, 1].map(|j| w[j] - gradient[j] / rows.len() as f64);
    }
    w
}

/// Each agency has a different optimum. FedAvg settles where the agencies' drifts cancel, SCAFFOLD where
/// their gradients do.
#[test]
fn fedavg_settles_off_the_pooled_optimum_and_scaffold_on_it() {
    let optimum = pooled_optimum();
    let final_distance = |scaffold, survivors: &dyn Fn(usize) -> Vec<usize>| {
        let mut silos = Silos::new(scaffold, &tables());
        (0..60).for_each(|round| silos.run_round(&survivors(round)));
        silos.distance(optimum)
    };
    let no_dropouts = |_: usize| vec![0, 1, 2, 3, 4];
    let fedavg = final_distance(false, &no_dropouts);
    assert!(fedavg > 0.4, "{fedavg} from {optimum:?}");
    let scaffold = final_distance(true, &no_dropouts);
    assert!(scaffold < 0.03, "{scaffold} from {optimum:?}");
    // SCAFFOLD also reaches the pooled optimum if an agency drops out of every second round.
    let with_dropouts = |round: usize| -> Vec<usize> {
        (0..5).filter(|i| round.is_multiple_of(2) || *i != round / 2 % 5).collect()
    };
    let scaffold = final_distance(true, &with_dropouts);
    assert!(scaffold < 0.05, "{scaffold} from {optimum:?}");
}

/// Covers arbitrary dropouts and an agency without records.
#[test]
fn the_shared_control_variate_is_the_mean_of_the_agencies() {
    let mut tables = tables();
    tables[4].clear();
    let mut silos = Silos::new(true, &tables);
    let mut max_variate = 0.0f32;
    for round in 0..40usize {
        let dropouts = [round % 7, round % 3 + 2];
        let survivors: Vec<usize> = (0..5).filter(|i| !dropouts.contains(i)).collect();
        silos.run_round(&survivors);
        assert!(silos.variate_gap() < 1e-5, "round {round}: {}", silos.variate_gap());
        max_variate = max_variate.max(silos.state.control.as_ref().unwrap()[0].abs());
    }
    assert!(max_variate > 0.01, "the shared control variate stayed at zero");
    // An agency without records has a zero gradient, and therefore a zero control variate.
    silos.run_round(&[0, 1, 2, 3, 4]);
    let empty_agency_variate = silos.client_variates[4].as_ref().unwrap();
    assert!(empty_agency_variate.iter().all(|v| v.abs() < 0.01), "{empty_agency_variate:?}");
}

#[test]
fn first_round_sets_the_control_variate_to_the_mean_gradient() {
    let mut silos = Silos::new(true, &tables());
    let before = silos.state.clone();
    silos.run_round(&[0, 1, 2, 3, 4]);
    // Computes (x - y) / (K eta) for the parameters x before and y after K local steps with learning rate eta. Local
    // training needs no SCAFFOLD correction here, because c and c_i are zero in the first round.
    let settings = tributary_training::local::LocalTraining {
        epochs: 20,
        steps: None,
        batch_size: 10,
        optimiser: tributary_training::local::Optimiser::Sgd { learning_rate: 0.5, momentum: 0.0 },
        seed: 1,
        proximal: 0.0,
    };
    let rows: Vec<u32> = (0..8).collect();
    for (client_variate, dataset) in silos.client_variates.iter().zip(&silos.data) {
        let source = [tributary_training::local::Source { dataset, rows: &rows }];
        let start = before.parameters.clone();
        let trainer = silos.trainer.as_mut();
        let normalisation = &before.normalisation;
        let after =
            tributary_training::local::train(trainer, &source, normalisation, start, &settings)
                .unwrap();
        let mean_gradients = before.parameters.iter().zip(&after).map(|(x, y)| (x - y) / 10.0);
        // The tolerance covers one quantisation step of the uploaded contribution (1/35) divided by `K eta`, which
        // is 10.
        for (client_variate, mean) in client_variate.as_ref().unwrap().iter().zip(mean_gradients) {
            assert!((client_variate - mean).abs() < 0.004, "{client_variate} {mean}");
        }
    }
}

#[test]
fn a_round_without_control_variates_is_an_error() {
    let mut silos = Silos::new(true, &tables());
    let operation = silos.job.plan().main().clone();
    let (data, trainer, state) = (&silos.data[0], silos.trainer.as_mut(), &silos.state);
    let without_variate =
        compute_lanes((&operation, 0), data, trainer, state, None, None, &mut silos.rng);
    assert!(matches!(without_variate, Err(ContributionError::MissingControlVariates)));
    let with_short_variate =
        compute_lanes((&operation, 0), data, trainer, state, Some(&[0.0]), None, &mut silos.rng);
    assert!(matches!(with_short_variate, Err(ContributionError::MissingControlVariates)));
}
