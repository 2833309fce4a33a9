//! Tests that personal tensors stay out of the vector, the state and the plan.

use crate::plan::tests::{self, JOB, plan};
use crate::{JobSpec, ModelState, Operation};

const LOCAL: &str =
    "[training.local]\nepochs = 3\nbatch_size = 100\nlearning_rate = 0.25\n\n[privacy]";

/// Returns the standard test job (three inputs, four hidden units, one logit) with local training and the given
/// `personal` setting.
fn job(personal: &str) -> String {
    JOB.replace("mode = \"record\"\nepsilon = 2.0", "mode = \"none\"")
        .replace("sampling_rate = 0.1", "sampling_rate = 1.0")
        .replace("[privacy]", LOCAL)
        .replace("rounds = 10", &format!("rounds = 10\npersonal = {personal}"))
}

#[test]
fn personal_tensors_are_excluded_from_vector_state_and_plan() {
    let [shared_job, personalised_job] =
        ["[]", "[\"layers.1\"]"].map(|personal| tests::job(&job(personal)));
    let (full, plan) = (shared_job.plan(), personalised_job.plan());
    let personal = plan.personal.as_ref().unwrap();
    assert_eq!(personal.names(), ["layers.1.weight", "layers.1.bias"]);
    let (parameter_count, personalised) = (full.layout.total(), personal.personalised().total());
    assert_eq!((full.personal.as_ref(), personalised), (None, 5));
    assert_eq!(
        (plan.layout.total(), plan.full_layout()),
        (parameter_count - personalised, &full.layout)
    );
    // The exact encoding has two lanes for each value.
    assert_eq!(plan.main().vector_len as usize, 2 * (parameter_count - personalised));
    let state = personalised_job.initial_state();
    assert_eq!(
        (state.parameters.len(), state.momentum.len()),
        (parameter_count - personalised, parameter_count - personalised)
    );
    assert!(
        ModelState::decode(&state.encode(), parameter_count, plan.numeric_features, 0, &[])
            .is_err()
    );
    // The shared and the personalised tensors start with the same values as in a model that is not split.
    let seed = personalised_job.spec().training.seed;
    let joined =
        personal.join(&state.parameters, &personal.personalised().initial_parameters(seed));
    assert_eq!(joined.unwrap(), shared_job.initial_state().parameters);
}

/// Two equally sized choices of personalised tensors give vectors of the same length, but their secure aggregation
/// masks must still differ.
#[test]
fn params_hash_binds_the_choice_of_personal_tensors() {
    let length_and_hashes = |entry: &str| {
        let evaluated = job(entry).replace("[privacy]", "[evaluation]\n\n[privacy]");
        let plan = plan(&evaluated);
        let evaluation = plan.evaluation().unwrap();
        assert_eq!(evaluation.operation, Operation::Evaluation);
        (
            plan.main().vector_len,
            [plan.main(), evaluation].map(|operation| plan.params_hash(operation).unwrap()),
        )
    };
    // Four biases of the hidden layer, four weights of the last one.
    let (first, second) =
        (length_and_hashes("[\"layers.0.bias\"]"), length_and_hashes("[\"layers.1.weight\"]"));
    assert_eq!(first.0, second.0);
    assert!((0..2).all(|i| first.1[i] != second.1[i]));
    let plan = plan(&job("[]"));
    assert!(!serde_json::to_string(plan.main()).unwrap().contains("personal"));
}

#[test]
fn split_and_join_round_trip() {
    let plan = plan(&job("[\"layers.0.bias\", \"layers.1.weight\"]"));
    let personal = plan.personal.unwrap();
    let full: Vec<f32> = (0..personal.full().total()).map(|i| i as f32).collect();
    let (shared, personalised) = personal.split(&full).unwrap();
    // The tensors have, in order, 12 weights, 4 biases, 4 weights, 1 bias.
    assert_eq!(personalised, (12..20).map(|i| i as f32).collect::<Vec<_>>());
    assert_eq!(shared[11..], [11.0, 20.0]);
    assert_eq!(personal.join(&shared, &personalised).unwrap(), full);
    assert_eq!(personal.join(&shared[1..], &personalised), None);
    assert_eq!(personal.join(&shared, &full), None);
    assert_eq!(personal.split(&personalised), None);
}

#[test]
fn settings_incompatible_with_personal_tensors_are_rejected() {
    let entry = "[\"layers.1\"]";
    assert!(JobSpec::from_toml(&job(entry)).is_ok());
    let silo = job(entry).replace("mode = \"none\"", "mode = \"silo\"\nepsilon = 2.0");
    assert!(JobSpec::from_toml(&silo).is_ok());
    let record = JOB.replace("rounds = 10", "rounds = 10\npersonal = [\"layers.1\"]");
    let scaffold = job(entry).replace("epochs = 3", "epochs = 3\nscaffold = true");
    let best = "[evaluation]\nevery = 2\nkeep = \"best\"\n\n[privacy]";
    let many = format!("[{}]", "\"layers.1\",".repeat(65));
    for (text, field, expected) in [
        (job("[\"layers.2\"]"), "training.personal", "layers.0.weight, layers.0.bias"),
        (job("[\"layers.1\", \"\"]"), "training.personal", "\"\" is not a tensor"),
        (job("[\"*\"]"), "training.personal", "nothing would be shared"),
        (job("[\"layers\"]"), "training.personal", "nothing would be shared"),
        (job(&many), "training.personal", "at most 64"),
        (record, "training.personal", "[training.local]"),
        (scaffold, "training.local.scaffold", "mean over agencies"),
        (job(entry).replace("[privacy]", best), "evaluation.keep", "last state"),
    ] {
        let error = JobSpec::from_toml(&text).unwrap_err();
        assert_eq!(error.field, field, "{error}");
        assert!(error.problem.contains(expected), "{error}");
    }
}
