//! Personalised tensors, which stay at the agencies (`training.personal`): the last layer (FedPer, Arivazhagan et al.
//! 2019, "Federated learning with personalization layers"), the normalisation layers (FedBN, Li et al. 2021, "FedBN:
//! Federated learning on non-IID features via local batch normalization"), or any other tensors.
//!
//! Such a model has two layouts. The job's plan, the model state, the masked vectors and their sums use the layout of
//! the shared tensors; each agency keeps its own values in the layout of the personalised tensors. Training and
//! prediction join the two. The node, not this module, stores and updates the personalised values.

use serde::{Serialize, Serializer};

use super::ParameterLayout;

/// A model of which some tensors stay at the agencies.
#[derive(Debug, Clone, PartialEq)]
pub struct Personal {
    full: ParameterLayout,
    shared: ParameterLayout,
    personalised: ParameterLayout,
    /// Each tensor's length, in order, and whether it is personalised.
    pieces: Vec<(usize, bool)>,
}

impl Personal {
    /// Splits a layout, personalising the tensors that match `entries`; `None` without entries.
    pub fn new(full: &ParameterLayout, entries: &[String]) -> Option<Self> {
        if entries.is_empty() {
            return None;
        }
        let is_personal = |name: &str| entries.iter().any(|entry| matches_entry(entry, name));
        let pieces = full.tensors().iter().map(|t| (t.len(), is_personal(&t.name)));
        Some(Self {
            pieces: pieces.collect(),
            shared: full.filtered(|tensor| !is_personal(&tensor.name)),
            personalised: full.filtered(|tensor| is_personal(&tensor.name)),
            full: full.clone(),
        })
    }

    /// Returns the complete layout, which trainers use.
    pub fn full(&self) -> &ParameterLayout {
        &self.full
    }

    /// Returns the layout of the shared tensors.
    pub fn shared(&self) -> &ParameterLayout {
        &self.shared
    }

    /// Returns the layout of the personalised tensors.
    pub fn personalised(&self) -> &ParameterLayout {
        &self.personalised
    }

    /// Returns the names of the personalised tensors.
    pub fn names(&self) -> Vec<String> {
        self.personalised.tensors().iter().map(|tensor| tensor.name.clone()).collect()
    }

    /// Joins shared and personalised parameters into an agency's complete model; `None` if either has the wrong length.
    #[must_use]
    pub fn join(&self, shared: &[f32], personalised: &[f32]) -> Option<Vec<f32>> {
        if shared.len() != self.shared.total() || personalised.len() != self.personalised.total() {
            return None;
        }
        let (mut shared, mut personalised) = (shared, personalised);
        let mut full = Vec::with_capacity(self.full.total());
        for (length, is_personal) in &self.pieces {
            let from = if *is_personal { &mut personalised } else { &mut shared };
            let (piece, rest) = from.split_at_checked(*length)?;
            full.extend_from_slice(piece);
            *from = rest;
        }
        Some(full)
    }

    /// Splits complete parameters into shared and personalised ones; `None` if the length is wrong.
    #[must_use]
    pub fn split(&self, mut full: &[f32]) -> Option<(Vec<f32>, Vec<f32>)> {
        if full.len() != self.full.total() {
            return None;
        }
        let mut shared = Vec::with_capacity(self.shared.total());
        let mut personalised = Vec::with_capacity(self.personalised.total());
        for (length, is_personal) in &self.pieces {
            let (piece, rest) = full.split_at_checked(*length)?;
            let to = if *is_personal { &mut personalised } else { &mut shared };
            to.extend_from_slice(piece);
            full = rest;
        }
        Some((shared, personalised))
    }
}

/// Serialises the personalised tensors' names, so that `params_hash`, the hash of a round's settings, covers them.
impl Serialize for Personal {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.personalised.tensors().iter().map(|tensor| &tensor.name))
    }
}

/// Whether an entry of `training.personal` selects the tensor `name`: the entry is that name, the name of a layer that
/// contains the tensor, or a `*` pattern that matches the tensor's whole name.
pub(crate) fn matches_entry(entry: &str, name: &str) -> bool {
    let Some((first, others)) = entry.split_once('*') else {
        let rest = name.strip_prefix(entry);
        return rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('.'));
    };
    let Some(mut rest) = name.strip_prefix(first) else { return false };
    let (middle, last) = others.rsplit_once('*').unwrap_or(("", others));
    for part in middle.split('*') {
        // The earliest match leaves the most room for the remaining parts.
        match rest.split_once(part) {
            Some((_, after)) => rest = after,
            None => return false,
        }
    }
    rest.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;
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
    fn an_entry_is_a_tensor_a_layer_or_a_pattern() {
        let name = "model.layers.12.input_layernorm.weight";
        for entry in [
            name,
            "model.layers.12",
            "model",
            "*norm*",
            "*layernorm.weight",
            "model.*.12.*weight",
            "*",
            "**",
        ] {
            assert!(matches_entry(entry, name), "{entry}");
        }
        for entry in
            ["", "model.layers.1", "layers.12", "*.bias", "norm*", "model.*.13.*", "*weight*weight"]
        {
            assert!(!matches_entry(entry, name), "{entry}");
        }
    }

    #[test]
    fn personal_tensors_are_excluded_from_vector_state_and_plan() {
        let [shared_job, personalised_job] =
            ["[]", "[\"layers.1\"]"].map(|personal| tests::job(&job(personal)));
        let (full, plan) = (shared_job.plan(), personalised_job.plan());
        let personal = plan.personal.as_ref().unwrap();
        assert_eq!(personal.names(), ["layers.1.weight", "layers.1.bias"]);
        let (parameter_count, personalised) =
            (full.layout.total(), personal.personalised().total());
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
}
