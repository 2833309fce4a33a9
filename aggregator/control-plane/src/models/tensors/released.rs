//! Takes the fingerprint of a job's model from the store's copy, when it is first needed.
//!
//! It reads recalled and hidden models too, so callers must not pass on what they learn without checking the viewer.

use std::collections::BTreeMap;

use tributary_job::Job;
use tributary_job::family::graph::{Graph, GraphTensor};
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

/// Returns the fingerprint of an ended job's model, and stores it. It is empty if the store has no readable model.
pub(in crate::models) async fn load_fingerprint(
    store: &Store,
    job: &StoredJob,
) -> Result<Vec<u8>, OperationError> {
    if let Some(stored) = store.fingerprint(&job.id).await? {
        return Ok(stored);
    }
    let Some(model) = Model::load(store, job).await? else { return Ok(Vec::new()) };
    let base = match lineage::find_base_job(store, &model.job).await? {
        Some(base) if network_tensors(&model.job).iter().any(|tensor| tensor.base.is_some()) => {
            Model::load(store, &base).await?
        }
        _ => None,
    };
    let take = move || model.take_fingerprint(base.as_ref()).to_bytes();
    let fingerprint = tokio::task::spawn_blocking(take).await.map_err(invalid)?;
    store.put_fingerprint(&job.id, &fingerprint).await?;
    Ok(fingerprint)
}

impl Model {
    /// Returns `None` for a job without trained tensors. A damaged job counts as one, so that it does not block all uploads.
    async fn load(store: &Store, stored: &StoredJob) -> Result<Option<Self>, StoreError> {
        let has_tensors = |job: &Job| {
            let spec = job.spec();
            !spec.is_query() && !spec.only_evaluates() && spec.model.family().forest().is_none()
        };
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
        let initial = layout.initial_parameters(spec.training.seed);
        let is_continued = self.job.manifest().start.is_some();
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

fn network_tensors(job: &Job) -> &[GraphTensor] {
    job.spec().model.family().custom_network().map_or(&[], |network| &network.tensors)
}
