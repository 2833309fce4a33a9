//! Takes the fingerprint of a job's model from the store's copy, when it is first needed.
//!
//! It reads recalled and hidden models too, so callers must not pass on what they learn without checking the viewer.

use std::collections::BTreeMap;

use tributary_job::Job;
use tributary_job::family::graph::{Graph, GraphTensor};
use tributary_job::family::trees::Forest;
use tributary_model_files::tensor_file;
use tributary_store::{Store, StoreError};

use super::fingerprint::{Fingerprint, TrainedTensor};
use crate::error::{OperationError, invalid};
use crate::jobs::StoredJob;
use crate::models::lineage;

/// A job with the parameters of its model.
struct Model {
    job: Job,
    parameters: Vec<f32>,
}

/// Returns the fingerprint of an ended job's model, and stores it. One that earlier software has stored is completed.
/// Nothing is added if the store has no readable model.
pub(in crate::models) async fn load_fingerprint(
    store: &Store,
    job: &StoredJob,
) -> Result<Fingerprint, OperationError> {
    let bytes = store.fingerprint(&job.id).await?.unwrap_or_default();
    let stored = Fingerprint::from_bytes(&bytes);
    if Fingerprint::is_complete(&bytes) {
        return Ok(stored);
    }
    let Some(model) = Model::load(store, job).await? else { return Ok(stored) };
    let base = match lineage::find_base_job(store, &model.job).await? {
        Some(base) if network_tensors(&model.job).iter().any(|tensor| tensor.base.is_some()) => {
            Model::load(store, &base).await?
        }
        _ => None,
    };
    let take = move || model.take_fingerprint(base.as_ref()).join(stored);
    let fingerprint = tokio::task::spawn_blocking(take).await.map_err(invalid)?;
    store.put_fingerprint(&job.id, &fingerprint.to_bytes()).await?;
    Ok(fingerprint)
}

impl Model {
    /// Returns `None` for a job without trained tensors. A damaged job counts as one, so that it does not block all uploads.
    async fn load(store: &Store, stored: &StoredJob) -> Result<Option<Self>, StoreError> {
        let has_tensors = |job: &Job| !job.spec().is_query() && !job.spec().only_evaluates();
        let Some(job) = lineage::planned_job(stored).ok().filter(has_tensors) else {
            return Ok(None);
        };
        let read = async {
            Ok::<_, StoreError>((store.state(&stored.id).await?, store.tensors(&stored.id).await?))
        };
        let (state, tensors) = match read.await {
            Err(error @ (StoreError::BadObject { .. } | StoreError::Corrupt(_))) => {
                tracing::warn!(job = %stored.id, "uploads are not compared with a damaged model: {error}");
                return Ok(None);
            }
            other => other?,
        };
        let state = state.and_then(|state| job.plan().read_state(&state.bytes).ok());
        let parameters = state.map(|state| state.released_parameters().to_vec());
        let job = tensor_file::attach(job, tensors.as_deref()).ok();
        Ok(job.zip(parameters).map(|(job, parameters)| Self { job, parameters }))
    }

    /// A tensor that was tuned from the model `base` is stored as a difference, whereas a checkpoint holds the sum.
    fn take_fingerprint(&self, base: Option<&Self>) -> Fingerprint {
        let (spec, layout) = (self.job.spec(), &self.job.plan().layout);
        let is_continued = self.job.manifest().start.is_some();
        if let Some(trees) = spec.model.family().forest() {
            let forest = Forest::new(trees, spec.data.output_width(), &self.parameters);
            return forest.map(|forest| take_leaves(&forest, is_continued)).unwrap_or_default();
        }
        let initial = layout.initial_parameters(spec.training.seed);
        let network = spec.model.family().custom_network();
        let pretrained = network.map(Graph::pretrained_tensors).unwrap_or_default();
        let in_base: BTreeMap<&str, &[f32]> = network_tensors(&self.job)
            .iter()
            .filter_map(|tensor| Some((&*tensor.name, base?.tensor(tensor.base.as_ref()?)?)))
            .collect();
        let mut fingerprint = Fingerprint::default();
        for tensor in layout.tensors() {
            let range = tensor.offset..tensor.offset + tensor.len();
            let Some((values, start)) = self.parameters.get(range.clone()).zip(initial.get(range))
            else {
                continue;
            };
            let is_fine_tuned = is_continued || pretrained.contains(tensor.name.as_str());
            let shape = &tensor.shape;
            fingerprint.add(&TrainedTensor { shape, values, start, is_fine_tuned });
            if let Some(&start) = in_base.get(tensor.name.as_str()) {
                let values: Vec<f32> = values.iter().zip(start).map(|(a, b)| a + b).collect();
                let values = &values;
                fingerprint.add(&TrainedTensor { shape, values, start, is_fine_tuned: true });
            }
        }
        fingerprint
    }

    fn tensor(&self, name: &str) -> Option<&[f32]> {
        let tensor = self.job.plan().layout.tensors().iter().find(|tensor| tensor.name == name)?;
        self.parameters.get(tensor.offset..tensor.offset + tensor.len())
    }
}

/// Only the leaves identify a forest, because its splits come from public grids. The trees are chosen by their numbers, so a
/// forest that continues another has the same runs in the trees that they share, and its own in the last one.
fn take_leaves(forest: &Forest<'_>, is_fine_tuned: bool) -> Fingerprint {
    let (count, mut fingerprint) = (forest.tree_count(), Fingerprint::default());
    for number in (0..count).filter(|number| (number + 1).is_power_of_two() || number + 1 == count)
    {
        let (_, values) = forest.tree(number);
        let (shape, start) = (&[values.len()], &vec![0.0; values.len()]);
        fingerprint.add(&TrainedTensor { shape, values, start, is_fine_tuned });
    }
    fingerprint
}

fn network_tensors(job: &Job) -> &[GraphTensor] {
    job.spec().model.family().custom_network().map_or(&[], |network| &network.tensors)
}

#[cfg(test)]
mod tests {
    use tributary_job::JobSpec;

    use super::super::fingerprint::search;
    use super::super::fingerprint::tests::{file_of, weights};
    use super::*;
    use crate::fixtures::jobs::manifest;

    macro_rules! scenario {
        ($name:literal) => {
            include_str!(concat!("../../../../../simulations/scenarios/", $name, ".toml"))
        };
    }

    /// Runs a job's first rounds on sums that are only noise.
    fn train(text: &str, seed: u32) -> Model {
        let text = manifest(JobSpec::from_toml(text).unwrap());
        let text = text.replace("\"declared_records\":100,", "\"declared_records\":10000,");
        let job = Job::from_canonical(&text).unwrap();
        let (mut state, agencies) = (job.initial_state(), job.spec().agencies.len());
        while let Some(round) = job.plan().next(&state).filter(|_| state.completed < 12) {
            let noise = weights(seed + state.completed, round.value_count() as u32).into_iter();
            let sum = noise.map(|value| (f64::from(value) * 50.0 * round.scale()) as i64);
            state = job.apply(&state, &Vec::from_iter(sum), agencies).unwrap();
        }
        Model { parameters: state.released_parameters().to_vec(), job }
    }

    fn is_found(model: &Model, values: &[f32]) -> bool {
        !search(&file_of(values), &[model.take_fingerprint(None)]).is_empty()
    }

    #[test]
    fn a_model_of_each_family_is_found_and_another_run_of_its_job_is_not() {
        let linear = scenario!("toy-job").replace("hidden = [8]", "hidden = []");
        let network =
            include_str!("../../../../../proto/job-spec/src/family/graph/samples/digits-cnn.toml");
        let large =
            include_str!("../../../../../proto/job-spec/src/family/transformers/llama-8b.toml");
        let adapters = large.replace("rank = 8,", "rank = 1, layers = 1,");
        let (head, _) = large.split_once("[model.resolved.architecture]").unwrap();
        let pretrained = head.replace("family = \"transformers\"", "family = \"pretrained\"")
            + "[model.resolved.network]\nkind = 'llama'\nlayers = 1\nwidth = 64\nheads = 2\nkey_value_heads = 2\nhead_width = 32\n\
               hidden = 64\nvocabulary = 128256\npositions = 2048\nepsilon = 1e-5\ntied = true\nrotary_base = 1e4";
        for text in [
            adapters.as_str(),
            &pretrained,
            scenario!("toy-job"),
            &linear,
            scenario!("demo/survival"),
            scenario!("demo/flights-trees"),
            scenario!("demo/digits-cnn"),
            scenario!("babble-job"),
            scenario!("gaps-job"),
            network,
        ] {
            let (model, other) = (train(text, 100), train(text, 200));
            let family = model.job.spec().model.family().name();
            assert!(is_found(&model, &model.parameters), "{family}");
            assert!(!is_found(&model, &other.parameters), "{family}");
            assert!(!is_found(&model, &model.job.initial_state().parameters), "{family}");
        }
    }

    #[test]
    fn a_model_on_words_is_found_although_shrinkage_leaves_most_weights_at_their_start() {
        let words = "[[data.features]]\nkind = 'words'\ncolumn = 'note'\nbuckets = 1024\n[model]";
        let text =
            scenario!("toy-job").replace("[model]", words).replace("hidden = [8]", "hidden = []");
        let mut model = train(&text, 100);
        let start = model.job.initial_state().parameters;
        for (at, (value, start)) in model.parameters.iter_mut().zip(&start).enumerate() {
            *value = if at % 5 == 0 { *value } else { *start };
        }
        assert!(is_found(&model, &model.parameters) && !is_found(&model, &start));
    }
}
