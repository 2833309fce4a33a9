//! Loads a custom network's pretrained weights from the file whose hash the job specifies.

use tch::Tensor;
use tributary_data::Assets;
use tributary_job::family::graph::{Graph, GraphTensor};
use tributary_training::checkpoint::Checkpoint;

use super::network::Interpreter;
use crate::private::{Parameters, PerSampleError};
use crate::shared_base;

/// Loads the frozen tensors and the initial values of trainable ones. The file is read once for all trainers of the
/// process.
///
/// # Errors
/// A file that is not among the assets, or lacks a tensor.
pub(super) fn load(
    graph: &Graph,
    network: &Interpreter,
    parameters: &mut Parameters,
    assets: &Assets,
) -> Result<(), PerSampleError> {
    let Some(base) = &graph.base else { return Ok(()) };
    let frozen = base.frozen.iter().map(|spec| (&spec.name, spec.source(), &spec.shape));
    let is_pretrained = |spec: &GraphTensor| spec.base.is_some();
    let trainable = graph.tensors.iter().filter(|spec| is_pretrained(spec));
    let trainable =
        trainable.map(|spec| (&spec.name, spec.base.as_deref().unwrap_or_default(), &spec.shape));
    // Each item is a tensor's name in the network, its name in the file, and its shape.
    let required_tensors: Vec<_> = frozen.chain(trainable).collect();
    let sha256 = &base.file.sha256;
    let read = || -> Result<Vec<Tensor>, PerSampleError> {
        let path = assets.find("base model", sha256);
        let path = path.map_err(|error| PerSampleError::Network(error.to_string()))?;
        let file = Checkpoint::open(&[path]).map_err(PerSampleError::Network)?;
        let tensor = |(_, name, shape): &(&String, &str, &Vec<u32>)| {
            let sizes: Vec<usize> = shape.iter().map(|size| *size as usize).collect();
            let values =
                file.tensor(&[(*name).to_owned()], &sizes).map_err(PerSampleError::Network)?;
            let sizes: Vec<i64> = shape.iter().map(|size| i64::from(*size)).collect();
            Ok(Tensor::f_from_slice(&values)?.f_view(&sizes[..])?.f_to(parameters.device())?)
        };
        required_tensors.iter().map(tensor).collect()
    };
    let names: Vec<_> = required_tensors.iter().map(|(_, name, shape)| (name, shape)).collect();
    let tensors =
        shared_base::tensors(format!("{sha256} {names:?} {:?}", parameters.device()), read)?;
    for ((name, ..), tensor) in required_tensors.iter().zip(&tensors) {
        let id = network.tensor(name)?;
        if parameters.is_trainable(id) {
            parameters.set_origin(id, tensor)?
        } else {
            parameters.share(id, tensor)?
        }
    }
    Ok(())
}
