//! SCAFFOLD (Karimireddy et al. 2020, "SCAFFOLD: Stochastic controlled averaging for federated
//! learning", Algorithm 1, option II): the server's update.
//!
//! Each agency keeps a control variate c_i, an estimate of its own mean gradient, and the state holds c, the mean of
//! all c_i. Local steps are corrected by c - c_i, so that agencies whose records differ do not drift apart between two
//! rounds. Only `+ - * /` are used, in a fixed order, so all parties compute identical results. The node manages its
//! own c_i.
//!
//! **Only the model update is transmitted.** As in the paper every agency takes the same number K of local steps, so
//! c_i changes by `update_i / (K eta) - c`, where `update_i` is the agency's model update and eta is the public local
//! learning rate. Every party can therefore compute c from the sum of the model updates. If each agency's step count
//! K_i depended on the size of its table, the changes of c_i would be weighted by 1/K_i and would need a second sum.
//! Two differently weighted sums can reveal a single agency's vector: with K of (10, 10, 1),
//! `10 * second sum - first sum` is nine times the third agency's vector.

/// Updates the server's control variate c after a round.
///
/// An agency's c_i changes by `(x - y_i) / (K eta) - c` (Algorithm 1, line 12, option II), where x is the shared model
/// and y_i the agency's locally trained model. Hence `c += sum / divisor - share * c`. `sums` holds the fixed-point
/// sums of x - y_i, `divisor` is the fixed-point scale times `K eta` times the number N of all agencies, and `share` is
/// the fraction of those N agencies whose updates are in the sum. As in line 17, c thus remains the mean of all c_i,
/// whichever agencies drop out.
pub(crate) fn update_control(
    control: &mut [f32],
    sums: impl Iterator<Item = f64>,
    divisor: f64,
    share: f64,
) {
    for (c, sum) in control.iter_mut().zip(sums) {
        let before = f64::from(*c);
        *c = (before - share * before + sum / divisor) as f32;
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use crate::plan::tests::{self, JOB, plan};
    use crate::{JobHash, JobSpec, ModelState, Operation, Plan};

    const LOCAL: &str = "[training.local]\nepochs = 3\nbatch_size = 100\nlearning_rate = 0.25\n\
                         scaffold = true\n\n[privacy]";

    /// Returns the standard test job (five agencies of 1,000 records each) with SCAFFOLD enabled.
    pub(crate) fn job() -> String {
        JOB.replace("mode = \"record\"\nepsilon = 2.0", "mode = \"none\"")
            .replace("[privacy]", LOCAL)
            .replace("sampling_rate = 0.1", "sampling_rate = 1.0")
    }

    #[test]
    fn scaffold_keeps_the_vector_length_and_adds_the_step_count_to_the_hash() {
        let with_scaffold = plan(&job());
        let without_scaffold = job().replace("scaffold = true\n", "");
        let without_scaffold = plan(&without_scaffold);
        assert_eq!(without_scaffold.main().vector_len, with_scaffold.main().vector_len);
        assert_eq!(without_scaffold.main().total_local_step_size(0), None);
        // Three epochs over 1,000 records in batches of 100, at a learning rate of 0.25.
        assert_eq!(with_scaffold.main().local_steps, Some(30));
        assert_eq!(with_scaffold.main().total_local_step_size(4), Some(7.5));
        let hash = |plan: &Plan| plan.params_hash(plan.main()).unwrap();
        assert_ne!(hash(&with_scaffold), hash(&without_scaffold));
        assert_eq!(with_scaffold.operation(0).unwrap().local_steps, None);
        let text = serde_json::to_string(without_scaffold.main()).unwrap();
        assert!(!text.contains("local_steps") && !text.contains("scaffold"), "{text}");
    }

    #[test]
    fn local_step_count_uses_the_mean_table_size_and_the_learning_rate_decays() {
        let job = job().replace("epochs = 3", "epochs = 3\ndecay = 0.5");
        let job = job.replace("sampling_rate = 1.0", "sampling_rate = 0.5");
        let spec = JobSpec::from_toml(&job).unwrap();
        // The mean record count is 502. Sampling half of them gives 3 batches of 100.
        let plan = Plan::expected(&spec, &[10, 20, 30, 40, 2410], false).unwrap();
        assert_eq!(plan.main().local_steps, Some(9));
        assert_eq!(plan.main().total_local_step_size(0), Some(9.0 * 0.25));
        assert_eq!(plan.main().total_local_step_size(3), Some(9.0 * 0.25 / 8.0));
    }

    /// A worked example with five agencies, two of which drop out.
    #[test]
    fn model_and_control_updates_average_over_all_agencies_including_dropouts() {
        let job = tests::job(&job());
        let plan = job.plan();
        let d = plan.layout.total();
        let mut state = job.initial_state();
        assert_eq!(state.control.as_ref().unwrap(), &vec![0.0; d]);
        state.completed = 1;
        state.control.as_mut().unwrap()[..2].fill(0.5);
        assert_eq!(plan.operation(1).unwrap().operation, Operation::Training);
        // This fixed-point sum gives a mean update of `K eta = 30 * 0.25 = 7.5` over five agencies, and thus a mean
        // gradient of 1.
        let fixed_point_sum = (plan.main().scale() * 5.0 * 7.5) as i64;
        let mut sum = vec![0; d];
        sum[0] = fixed_point_sum;
        let next = job.apply(&state, &sum, 3).unwrap();
        // Truncation to integers causes an error of at most `1 / (5 * scale)`.
        let close = |a: f32, b: f32| (a - b).abs() < 2e-3;
        // The mean update over all five agencies is 7.5, and the server's learning rate is 0.5.
        assert!(close(next.parameters[0], state.parameters[0] - 3.75), "{:?}", next.parameters);
        assert_eq!(next.parameters[1..], state.parameters[1..]);
        // Three fifths of c are removed, and a mean gradient of 1 is added.
        let control = next.control.as_ref().unwrap();
        assert!(close(control[0], 0.5 - 0.3 + 1.0) && close(control[1], 0.2), "{control:?}");
        assert_eq!(control[2..], vec![0.0; d - 2]);
        let without_dropouts = job.apply(&state, &sum, 5).unwrap().control.unwrap();
        assert!(
            close(without_dropouts[0], 1.0) && without_dropouts[1] == 0.0,
            "{without_dropouts:?}"
        );
    }

    /// Shows why all agencies must use the same K. Suppose that all but two agencies collude. One sum hides the two
    /// honest vectors, but a second sum that is weighted by different step counts reveals both.
    #[test]
    fn second_sum_with_other_weights_would_reveal_vectors() {
        let (v, steps) = ([3.0, -8.0], [20.0, 5.0]);
        let first: f64 = v.iter().sum();
        let second: f64 = v.iter().zip(steps).map(|(v, k)| v / k).sum();
        let recovered = (first - steps[1] * second) / (1.0 - steps[1] / steps[0]);
        assert!((recovered - v[0]).abs() < 1e-12, "{recovered}");
        // With equal step counts, the second sum reveals nothing beyond the first.
        let equally_weighted: f64 = v.iter().map(|v| v / 20.0).sum();
        assert!((equally_weighted * 20.0 - first).abs() < 1e-12);
    }

    #[test]
    fn control_variate_is_encoded_and_hashed_with_the_state() {
        let job = tests::job(&job());
        let (d, features) = (job.plan().layout.total(), job.plan().numeric_features);
        let mut state = job.initial_state();
        state.control.as_mut().unwrap()[1] = 2.5;
        let bytes = state.encode();
        assert_eq!(bytes.len(), crate::model::state::fixed_len(d, true, features));
        // The encoding has a 20-byte header, three model-sized `f32` vectors, and two `f32` values per feature for the
        // normalisation.
        assert_eq!(bytes.len(), 20 + (3 * d + 2 * features) * 4);
        assert_eq!(ModelState::decode(&bytes, d, features, 0, &[]).unwrap(), state);
        let other = ModelState { control: Some(vec![0.0; d]), ..state.clone() };
        assert_ne!(other.hash(&JobHash([1; 32])), state.hash(&JobHash([1; 32])));
        // The encoding has the length of a state with Adam's second moment, but is never decoded as one.
        let adam = ModelState { second_moment: state.control.clone(), control: None, ..state };
        assert_eq!(adam.encode().len(), bytes.len());
        assert_ne!(adam.encode(), bytes);
        assert_eq!(ModelState::decode(&adam.encode(), d, features, 0, &[]).unwrap(), adam);
    }

    #[test]
    fn settings_incompatible_with_scaffold_are_rejected() {
        assert!(JobSpec::from_toml(&job()).is_ok());
        for (from, to, field, expected) in [
            (
                "epochs = 3",
                "epochs = 3\nmomentum = 0.5",
                "training.local.momentum",
                "plain SGD steps",
            ),
            (
                "epochs = 3",
                "epochs = 3\noptimiser = \"adam\"",
                "training.local.optimiser",
                "plain SGD steps",
            ),
            (
                "epochs = 3",
                "epochs = 3\nproximal = 0.1",
                "training.local.proximal",
                "plain SGD steps",
            ),
            ("epochs = 3", "epochs = 3\ndecay = 0.1", "training.local.decay", "last round"),
            ("rounds = 10", "rounds = 10\nmomentum = 0.5", "training.momentum", "plain mean"),
            (
                "rounds = 10",
                "rounds = 10\noptimiser = \"adam\"",
                "training.optimiser",
                "plain mean",
            ),
            (
                "rounds = 10",
                "rounds = 10\nserver = { rule = \"yogi\" }",
                "training.server",
                "plain mean",
            ),
            (
                "mode = \"none\"",
                "mode = \"silo\"\nepsilon = 2.0",
                "training.local.scaffold",
                "noise of every round",
            ),
            (
                "mode = \"none\"",
                "mode = \"record\"\nepsilon = 2.0",
                "training.local.scaffold",
                "mode \"record\"",
            ),
        ] {
            let text = job().replacen(from, to, 1);
            assert_ne!(text, job(), "{from}");
            let error = JobSpec::from_toml(&text).unwrap_err();
            assert_eq!(error.field, field, "{to}: {error}");
            assert!(error.problem.contains(expected), "{to}: {error}");
            // The same settings are valid without SCAFFOLD.
            let without_scaffold = text.replace("scaffold = true\n", "");
            if !field.ends_with("scaffold") {
                assert!(JobSpec::from_toml(&without_scaffold).is_ok(), "{to}");
            }
        }
    }
}
