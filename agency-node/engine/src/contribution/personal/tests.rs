//! Tests that the vector which a node contributes contains the update of the shared tensors and nothing about the
//! personalised ones.

use rand_core::RngCore as _;
use tributary_data::Dataset;
use tributary_dp::SecretRng;
use tributary_job::spec::LocalSpec;
use tributary_job::{Job, Operation, OperationPlan};
use tributary_training::BuiltInTrainer;
use tributary_training::local::{LocalTraining, Optimiser, Source, train};

use super::super::compute_lanes;
use crate::fixtures::{Federation, job_without_noise};

/// A job with a shared hidden layer of width 3, a personalised last layer, two local training epochs and a batch size
/// of two.
fn job() -> String {
    let local = "[training.local]\nepochs = 2\nbatch_size = 2\nlearning_rate = 0.5\n\n[evaluation]\n\
                 holdout = 0.5\nbins = 4\n\n[privacy]";
    job_without_noise()
        .replace("hidden = []", "hidden = [3]")
        .replace("max = 10.0 }", "max = 10.0, scaling = \"unit\" }")
        .replace("rounds = 3", "rounds = 3\npersonal = [\"layers.1\"]")
        .replace("sampling_rate = 0.5", "sampling_rate = 1.0")
        .replace("[privacy]", local)
}

/// One agency's job, data and trainer.
struct Silo {
    job: Job,
    data: Dataset,
    trainer: BuiltInTrainer,
}

fn silo() -> Silo {
    let job = Federation::new(&job()).job;
    let rows: String = (0..40).map(|i| format!("{},{}\n", i % 10, u8::from(i % 10 > 4))).collect();
    let data = Dataset::read_tolerant(format!("x,y\n{rows}").as_bytes(), &job.spec().data);
    let trainer = BuiltInTrainer::new(&job.spec().model, 1, 1);
    Silo { data: data.unwrap().0, job, trainer }
}

#[test]
fn vector_contains_only_the_update_of_shared_tensors() {
    let Silo { job, data, mut trainer } = silo();
    let (plan, state) = (job.plan(), job.initial_state());
    let personal = plan.personal.as_ref().unwrap();
    let operation = OperationPlan { holdout: 0.0, max_records: 40, ..plan.main().clone() };
    // The shared layer has 3 weights and 3 biases, and the personalised layer has 3 weights and 1 bias.
    assert_eq!((operation.value_count(), personal.personalised().total()), (6, 4));
    let mut sizes = Vec::new();
    for personal_parameters in
        [personal.personalised().initial_parameters(0), vec![0.0; 4], vec![-3.0, 5.0, 0.5, 2.0]]
    {
        let seeded = || SecretRng::danger_deterministic([3; 32]);
        let contribution = compute_lanes(
            (&operation, 0),
            &data,
            &mut trainer,
            &state,
            Some(&personal_parameters),
            None,
            &mut seeded(),
        )
        .unwrap();
        // Recompute the vector step by step: the personalised tensors affect the vector only through the update of the
        // shared ones.
        let mut rng = seeded();
        let rows = tributary_dp::poisson_sample(data.len(), 1.0, &mut rng).unwrap();
        let settings = LocalTraining {
            epochs: 2,
            steps: None,
            batch_size: 2,
            optimiser: Optimiser::Sgd { learning_rate: 0.5, momentum: 0.0 },
            seed: rng.next_u64(),
            proximal: 0.0,
        };
        let source = [Source { dataset: &data, rows: &rows }];
        let before = personal.join(&state.parameters, &personal_parameters).unwrap();
        let after = train(&mut trainer, &source, &state.normalisation, before, &settings).unwrap();
        let (shared, trained_personal) = personal.split(&after).unwrap();
        let change = state.parameters.iter().zip(&shared);
        let change: Vec<f64> = change.map(|(a, b)| f64::from(*a) - f64::from(*b)).collect();
        let mut clipped = change;
        tributary_dp::clip_in_place(&mut clipped, operation.clip_norm());
        let expected =
            tributary_dp::quantise(&clipped, operation.scale(), operation.clamp(), &mut rng);
        assert_eq!(operation.from_lanes(&contribution.lanes), expected);
        assert_ne!(personal_parameters, trained_personal);
        assert_eq!(contribution.client_state, Some(trained_personal));
        sizes.push(operation.pack(&contribution.lanes).len());
    }
    // Without noise, each value takes two lanes.
    assert_eq!(sizes, [(2 * 6 * usize::from(operation.lane_bits())).div_ceil(8); 3]);
}

/// The personalised last layer has zero weights, so its bias alone determines the histogram bin of every record.
#[test]
fn evaluation_uses_the_personalised_model() {
    let Silo { job, data, mut trainer } = silo();
    let (operation, state) =
        (job.plan().for_operation(Operation::Evaluation).unwrap(), job.initial_state());
    let mut bins = |bias: f32| {
        let mut rng = SecretRng::danger_deterministic([4; 32]);
        let personal_parameters = [0.0, 0.0, 0.0, bias];
        let contribution = compute_lanes(
            (operation, 0),
            &data,
            &mut trainer,
            &state,
            Some(&personal_parameters),
            None,
            &mut rng,
        )
        .unwrap();
        assert_eq!(contribution.client_state, None, "evaluation must not change the client state");
        let sum = operation.from_lanes(&contribution.lanes);
        // The last element is the loss, which is not a count.
        let counts = &sum[..sum.len() - 1];
        (0..counts.len()).filter(|i| counts[*i] != 0).collect::<Vec<_>>()
    };
    let (positive_bins, negative_bins) = (bins(30.0), bins(-30.0));
    assert_eq!(
        (positive_bins.len(), negative_bins.len()),
        (2, 2),
        "each label's histogram must have exactly one non-empty bin"
    );
    assert!(
        positive_bins.iter().all(|bin| !negative_bins.contains(bin)),
        "{positive_bins:?} {negative_bins:?}"
    );
}

#[test]
fn divergence_leaves_personalised_tensors_unchanged() {
    let Silo { job, data, mut trainer } = silo();
    let (plan, state) = (job.plan(), job.initial_state());
    let personal = plan.personal.as_ref().unwrap();
    let personal_parameters = personal.personalised().initial_parameters(0);
    let mut rng = SecretRng::danger_deterministic([5; 32]);
    let local = plan.main().local.unwrap();
    let local = LocalSpec { learning_rate: f32::MAX, momentum: 0.9, ..local };
    let diverging = OperationPlan { local: Some(local), ..plan.main().clone() };
    let contribution = compute_lanes(
        (&diverging, 0),
        &data,
        &mut trainer,
        &state,
        Some(&personal_parameters),
        None,
        &mut rng,
    )
    .unwrap();
    assert_eq!((contribution.client_state, contribution.non_finite), (None, 1));
    assert_eq!(diverging.from_lanes(&contribution.lanes), vec![0; 6]);
    // Training is impossible without the complete personalised tensors.
    for missing in [None, Some(&personal_parameters[1..])] {
        let contribution =
            compute_lanes((plan.main(), 0), &data, &mut trainer, &state, missing, None, &mut rng);
        assert!(matches!(contribution, Err(crate::ContributionError::MissingPersonalTensors)));
    }
}
