//! Frozen tensors of a base model: read once, and shared by all trainers of the process. They are never written to.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use tch::Tensor;

use crate::private::{Parameters, PerSampleError};

/// Returns the tensors cached under `name`. `read` is called only if they are not cached yet.
///
/// # Errors
/// Fails if `read` fails.
pub(crate) fn tensors(
    name: String,
    read: impl FnOnce() -> Result<Vec<Tensor>, PerSampleError>,
) -> Result<Vec<Tensor>, PerSampleError> {
    static LOADED: Mutex<BTreeMap<String, Vec<Tensor>>> = Mutex::new(BTreeMap::new());
    let mut loaded = LOADED.lock().unwrap_or_else(PoisonError::into_inner);
    let copy = |tensors: &[Tensor]| tensors.iter().map(Tensor::shallow_clone).collect();
    if let Some(tensors) = loaded.get(&name) {
        return Ok(copy(tensors));
    }
    let tensors = read()?;
    loaded.insert(name, copy(&tensors));
    Ok(tensors)
}

/// Sets every tensor in `parameters` to its value in the base model with this hash. The closure `load` is called only
/// if the model's tensors are not cached yet.
///
/// # Errors
/// Fails if `load` fails, or if a cached tensor cannot be assigned to its parameter.
pub(crate) fn load(
    hash: &str,
    parameters: &mut Parameters,
    load: impl FnOnce(&mut Parameters) -> Result<(), PerSampleError>,
) -> Result<(), PerSampleError> {
    let names_and_shapes: Vec<_> =
        parameters.all().map(|(_, name, value)| (name, value.size())).collect();
    let device_and_precision = (parameters.device(), parameters.matmul_kind());
    let name = format!("{hash} {names_and_shapes:?} {device_and_precision:?}");
    let tensors = tensors(name, || {
        load(parameters)?;
        Ok(parameters.all().map(|(_, _, value)| value.shallow_clone()).collect())
    })?;
    let ids: Vec<_> = parameters.all().map(|(id, ..)| id).collect();
    ids.into_iter().zip(&tensors).try_for_each(|(id, tensor)| parameters.share(id, tensor))
}
