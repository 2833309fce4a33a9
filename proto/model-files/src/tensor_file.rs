//! Reads and checks the file with a custom network's own tensors. Every party checks it here against the job.
//!
//! This module transfers nothing.

use std::collections::{BTreeMap, HashSet};
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use safetensors::SafeTensors;
use safetensors::tensor::{Dtype, TensorView};
use tributary_job::family::graph::TensorFile;
use tributary_job::spec::ModelSpec;
use tributary_job::vectors::{are_finite, read_floats};
use tributary_job::{Job, ParameterLayout};

use crate::export::metadata;
use crate::hash::sha256;

/// The file's name in a job's evidence, and beside a model that needs its frozen tensors.
pub const FILE: &str = "tensors.safetensors";

/// A job's tensor file is missing, damaged or not what the job states.
#[derive(Debug, thiserror::Error)]
#[error("the job's tensor file {0}")]
pub struct TensorFileError(String);

/// Returns the folder with the tensor file of a job file in `job_folder`: that folder itself, or the one that the job names.
#[must_use]
pub fn find_folder(carried: &TensorFile, job_folder: &Path) -> PathBuf {
    let is_beside = job_folder.join(&carried.file.name).is_file();
    let folder = job_folder.join(carried.folder.as_deref().filter(|_| !is_beside).unwrap_or("."));
    std::path::absolute(&folder).unwrap_or(folder)
}

/// Records in `model` where the tensor file of the job file `job` is.
pub fn locate(model: &mut ModelSpec, job: &Path) {
    let folder = model.tensor_file().map(|file| find_folder(file, job.parent().unwrap_or(job)));
    model.set_tensor_folder(folder.map(|folder| folder.to_string_lossy().into_owned()));
}

/// Reads the model's tensor file from its folder, and checks it. Returns `None` if the model has none.
///
/// # Errors
/// If the file cannot be read, and as [`check`].
pub fn read(model: &ModelSpec) -> Result<Option<Vec<u8>>, TensorFileError> {
    let Some(TensorFile { file, folder, .. }) = model.tensor_file() else { return Ok(None) };
    let path = Path::new(folder.as_deref().unwrap_or(".")).join(&file.name);
    let (mut bytes, limit) = (Vec::new(), file.bytes.saturating_add(1));
    let read = std::fs::File::open(&path).and_then(|file| file.take(limit).read_to_end(&mut bytes));
    read.map_err(|error| {
        TensorFileError(format!(
            "{} cannot be read ({error}): put it beside the job file",
            path.display()
        ))
    })?;
    check(model, &bytes)?;
    Ok(Some(bytes))
}

/// Checks that `bytes` are the model's tensor file, and hold the tensors that the network lists and nothing else.
///
/// # Errors
/// With the first defect.
pub fn check<'a>(model: &ModelSpec, bytes: &'a [u8]) -> Result<SafeTensors<'a>, TensorFileError> {
    let (Some(network), Some(carried)) = (model.family().custom_network(), model.tensor_file())
    else {
        return Err(TensorFileError("is not named in the job".to_owned()));
    };
    if bytes.len() as u64 != carried.file.bytes || sha256(bytes) != carried.file.sha256 {
        return Err(damaged("its size or SHA-256 is not the one in the job"));
    }
    let (file, expected) =
        (SafeTensors::deserialize(bytes).map_err(damaged)?, network.carried_tensors());
    if file.len() != expected.len() || !metadata(bytes).map_err(damaged)?.is_empty() {
        return Err(damaged("it must hold the tensors that the job lists, and nothing else"));
    }
    for (name, shape) in expected {
        let tensor = file.tensor(name).map_err(damaged)?;
        let has_shape = shape.iter().map(|size| *size as usize).eq(tensor.shape().iter().copied());
        if tensor.dtype() != Dtype::F32 || !has_shape {
            return Err(damaged(format!("{name:?} is not F32 of the shape {shape:?}")));
        }
        // A frozen attention mask may hold infinities.
        let is_trained = carried.trained.iter().any(|trained| trained == name);
        let values = read_floats(tensor.data());
        if !are_finite(&values) && (is_trained || values.iter().any(|value| value.is_nan())) {
            return Err(damaged(format!("{name:?} has values that are not finite")));
        }
    }
    Ok(file)
}

/// Makes a job start from its tensor file. A job without one is returned unchanged.
///
/// # Errors
/// If the job has a tensor file and `bytes` is `None`, and as [`check`].
pub fn attach(job: Job, bytes: Option<&[u8]>) -> Result<Job, TensorFileError> {
    let Some(carried) = job.spec().model.tensor_file().cloned() else { return Ok(job) };
    let bytes = bytes.ok_or_else(|| TensorFileError("is missing".to_owned()))?;
    let file = check(&job.spec().model, bytes)?;
    let mut values = BTreeMap::<&str, Arc<[f32]>>::new();
    for name in &carried.trained {
        values.insert(name, read_floats(file.tensor(name).map_err(damaged)?.data()).into());
    }
    Ok(job.with_initial_values(&values))
}

/// Replaces the values in `parameters` by the starting values that `bytes`, the model's tensor file, has for them.
///
/// # Errors
/// As [`check`].
pub fn write_starting_values(
    (model, layout): (&ModelSpec, &ParameterLayout),
    bytes: &[u8],
    parameters: &mut [f32],
) -> Result<(), TensorFileError> {
    let file = check(model, bytes)?;
    for tensor in layout.tensors() {
        if let Ok(carried) = file.tensor(&tensor.name) {
            let own = parameters.iter_mut().skip(tensor.offset);
            own.zip(read_floats(carried.data())).for_each(|(own, value)| *own = value);
        }
    }
    Ok(())
}

/// Checks that each tensor in `bytes` equals, under any name, one of a job's `model` file or of its `frozen` tensor file.
/// A table may have one row cleared, as `tributary.load` clears the noise in an embedding's padding row.
///
/// # Errors
/// Names a tensor that is not the job's.
pub fn check_origin(
    bytes: &[u8],
    model: &[u8],
    frozen: Option<&[u8]>,
) -> Result<(), TensorFileError> {
    let file = SafeTensors::deserialize(bytes).map_err(damaged)?;
    let model = SafeTensors::deserialize(model).map_err(damaged)?;
    let released = model.tensors();
    let mut known: HashSet<_> = released.iter().map(|(_, tensor)| sha256(tensor.data())).collect();
    if let Some(frozen) = frozen {
        // That file also has the starting values of the tensors that the job has trained since.
        let carried = SafeTensors::deserialize(frozen).map_err(damaged)?;
        let untrained =
            carried.tensors().into_iter().filter(|(name, _)| model.tensor(name).is_err());
        known.extend(untrained.map(|(_, tensor)| sha256(tensor.data())));
    }
    let others = file.tensors().into_iter().filter(|(_, tensor)| {
        !known.contains(&sha256(tensor.data()))
            && !released.iter().any(|(_, table)| has_one_row_cleared(tensor, table))
    });
    let Some(name) = others.map(|(name, _)| name).min() else { return Ok(()) };
    Err(TensorFileError(format!(
        "holds {name:?}, which is not a tensor of the job that is its stated origin: load that job's model into the \
         module, and export it with `origin=` that model"
    )))
}

/// Whether `tensor` is `table`, a matrix of several rows, with one row replaced by zeros.
fn has_one_row_cleared(tensor: &TensorView<'_>, table: &TensorView<'_>) -> bool {
    let &[rows, width] = table.shape() else { return false };
    if rows < 2 || width == 0 || tensor.shape() != table.shape() {
        return false;
    }
    let pairs = tensor.data().chunks(4 * width).zip(table.data().chunks(4 * width));
    let mut changed = pairs.filter(|(new, old)| new != old);
    changed.next().is_some_and(|(row, _)| row.iter().all(|byte| *byte == 0))
        && changed.next().is_none()
}

fn damaged(problem: impl std::fmt::Display) -> TensorFileError {
    TensorFileError(format!("is damaged ({problem}): restore it, or export the module again"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn file(name: &str, shape: [u32; 2], value: f32) -> Vec<u8> {
        let header =
            json!({ name: { "dtype": "F32", "shape": shape, "data_offsets": [0, 8] } }).to_string();
        [
            &(header.len() as u64).to_le_bytes()[..],
            header.as_bytes(),
            &value.to_le_bytes().repeat(2),
        ]
        .concat()
    }

    fn model_of(bytes: &[u8]) -> ModelSpec {
        let file = json!({ "name": FILE, "bytes": bytes.len(), "sha256": sha256(bytes) });
        let network = json!({
            "inputs": [{ "shape": [1, 2] }],
            "steps": [{ "op": "linear", "x": 0, "weight": "w" }],
            "tensors": [{ "name": "w", "shape": [1, 2], "initial": { "fill": 0.0 } }],
            "tensor_file": { "file": file, "trained": ["w"] },
        });
        ModelSpec::Graph(serde_json::from_value(network).unwrap())
    }

    #[test]
    fn a_damaged_file_is_refused_even_with_its_own_hash() {
        let good = file("w", [1, 2], 0.5);
        assert!(check(&model_of(&good), &good).is_ok());
        assert!(check(&model_of(&good), &file("w", [1, 2], 0.25)).is_err());
        let mut damaged = vec![
            file("v", [1, 2], 0.5),
            file("w", [2, 1], 0.5),
            file("w", [1, 2], f32::NAN),
            file("w", [1, 2], f32::INFINITY),
            [&good[..], &[0]].concat(),
            vec![255; 16],
        ];
        damaged.extend((0..good.len()).map(|length| good[..length].to_vec()));
        for bytes in damaged {
            assert!(check(&model_of(&bytes), &bytes).is_err(), "{bytes:?}");
        }
    }

    #[test]
    fn starting_values_replace_those_of_the_rule() {
        let bytes = file("w", [1, 2], 0.5);
        let (model, mut parameters) = (model_of(&bytes), [0.0; 2]);
        let layout = ParameterLayout::from_model(&model, 2, 1);
        write_starting_values((&model, &layout), &bytes, &mut parameters).unwrap();
        assert_eq!(parameters, [0.5; 2]);
    }

    #[test]
    fn one_row_of_a_table_may_be_cleared() {
        let model = file("w", [2, 1], 0.5);
        let with_last_row =
            |value: f32| [&model[..model.len() - 4], &value.to_le_bytes()[..]].concat();
        check_origin(&with_last_row(0.0), &model, None).unwrap();
        check_origin(&with_last_row(0.25), &model, None).unwrap_err();
        check_origin(&file("w", [2, 1], 0.0), &model, None).unwrap_err();
    }

    #[test]
    fn tensors_of_a_job_may_be_renamed_but_not_changed() {
        let (model, changed) = (file("w", [1, 2], 0.5), file("w", [1, 2], 0.500_001));
        check_origin(&file("body.w", [1, 2], 0.5), &model, None).unwrap();
        check_origin(&changed, &model, None).unwrap_err();
        check_origin(&changed, &model, Some(&file("frozen", [1, 2], 0.500_001))).unwrap();
        // The job's file holds the starting values of `w`, which are not its result.
        check_origin(&changed, &model, Some(&changed)).unwrap_err();
    }
}
