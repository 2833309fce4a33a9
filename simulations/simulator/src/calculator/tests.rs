//! Tests of solving for each unknown, of the documented example, and of invalid inputs.

use super::*;

fn example_inputs() -> PrivacyInputs {
    PrivacyInputs {
        epsilon: None,
        noise_multiplier: Some(2.0),
        sampling_rate: Some(0.04),
        rounds: Some(300),
        delta: 1e-6,
        federation: None,
    }
}

fn federation() -> Option<Federation> {
    Some(Federation { nodes: 20, min_survivors: 17, colluders: 2, dimension: 10_000 })
}

#[test]
fn each_unknown_follows_from_the_other_three() {
    let epsilon = example_inputs().calculate().unwrap().epsilon_bound;
    assert!((epsilon - 1.88).abs() < 0.01, "{epsilon}");
    let given = PrivacyInputs { epsilon: Some(epsilon), ..example_inputs() };
    let noise = PrivacyInputs { noise_multiplier: None, ..given.clone() }.calculate().unwrap();
    assert!((noise.noise_multiplier - 2.0).abs() < 1e-5 && noise.calculated == "noise multiplier");
    let rounds = PrivacyInputs { rounds: None, ..given.clone() }.calculate().unwrap();
    assert_eq!((rounds.rounds, rounds.calculated), (300, "rounds"));
    let rate = PrivacyInputs { sampling_rate: None, ..given }.calculate().unwrap();
    assert!((rate.sampling_rate - 0.04).abs() < 1e-5, "{}", rate.sampling_rate);
    let text = noise.to_string();
    assert!(text.contains("<- calculated") && text.contains("epsilon, estimate"), "{text}");
}

#[test]
fn federation_adds_the_lane_width_and_an_epsilon_bound_for_each_adversary() {
    let solution =
        PrivacyInputs { federation: federation(), ..example_inputs() }.calculate().unwrap();
    let bounds: Vec<_> = solution.adversaries.iter().map(|a| a.epsilon_bound.unwrap()).collect();
    assert!(bounds.windows(2).all(|w| w[0] < w[1]), "{bounds:?}");
    // Index 2 is `Adversary::Colluders`, whose epsilon is charged to the budget.
    assert!((bounds[2] - 1.88).abs() < 0.01 && solution.epsilon_bound == bounds[2]);
    for a in &solution.adversaries {
        assert!(a.epsilon_estimate.unwrap() < a.epsilon_bound.unwrap());
    }
    let lanes = solution.lanes.as_ref().unwrap();
    assert_eq!(lanes.vector_bytes, (10_000 * u64::from(lanes.bits)).div_ceil(8));
    assert!(solution.to_string().contains("MB / round"));
    let target = PrivacyInputs { epsilon: Some(2.0), noise_multiplier: None, ..example_inputs() };
    let calibrated = PrivacyInputs { federation: federation(), ..target }.calculate().unwrap();
    // The noise is calibrated so that the job fits an unused budget of epsilon 2. A budget's accounting is slightly
    // conservative, so the job's own epsilon bound is a little below 2.
    assert!(
        calibrated.epsilon_bound <= 2.0 && calibrated.epsilon_bound > 1.9,
        "{}",
        calibrated.epsilon_bound
    );
}

#[test]
fn a_sweep_has_less_noise_for_more_epsilon() {
    let inputs = PrivacyInputs { noise_multiplier: None, rounds: None, ..example_inputs() };
    let sweep = Sweep::from_inputs(&inputs).unwrap();
    // The sweep combines five values of epsilon with three numbers of rounds.
    assert_eq!(sweep.rows.len(), 15);
    let at = |e: f64| sweep.rows.iter().find(|r| r.epsilon == e).unwrap();
    assert!(at(8.0).noise_multiplier.unwrap() < at(0.5).noise_multiplier.unwrap());
    for row in &sweep.rows {
        assert!(row.epsilon_bound.unwrap() <= row.epsilon);
        assert!(row.epsilon_estimate.unwrap() < row.epsilon);
    }
    assert!(sweep.to_string().contains("estimate"));
    assert!(
        Sweep::from_inputs(&example_inputs()).is_err(),
        "a sweep calculates the noise multiplier, so it must not be given"
    );
}

#[test]
fn invalid_inputs_are_rejected_with_a_remedy() {
    let refused = |q: PrivacyInputs| q.calculate().unwrap_err().to_string();
    let too_few_error = refused(PrivacyInputs { rounds: None, ..example_inputs() });
    assert!(too_few_error.contains("exactly three of --epsilon"), "{too_few_error}");
    let too_many_error = refused(PrivacyInputs { epsilon: Some(1.0), ..example_inputs() });
    assert!(too_many_error.contains("exactly three"), "{too_many_error}");
    let invalid_rate = refused(PrivacyInputs { sampling_rate: Some(2.0), ..example_inputs() });
    assert!(
        invalid_rate.contains("sampling_rate = 2") && invalid_rate.contains("in (0, 1]"),
        "{invalid_rate}"
    );
    let tiny_budget = PrivacyInputs { epsilon: Some(0.001), rounds: None, ..example_inputs() };
    let tiny_budget = refused(PrivacyInputs { noise_multiplier: Some(0.5), ..tiny_budget });
    assert!(tiny_budget.contains("not even one round"), "{tiny_budget}");
    let single_survivor = Federation { nodes: 3, min_survivors: 1, colluders: 1, dimension: 9 };
    let single_survivor =
        refused(PrivacyInputs { federation: Some(single_survivor), ..example_inputs() });
    assert!(single_survivor.contains("no honest noise"), "{single_survivor}");
}
