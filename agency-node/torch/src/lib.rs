//! Trainers that use libtorch, and clip per-record gradients without materialising them.
//!
//! This is the only crate that links libtorch. It implements the interface that `tributary-training` defines and passes
//! the conformance suite. It must not depend on noise, privacy budgets, files or peers, and it draws no random
//! numbers.

mod calling_thread;
mod compute;
mod frozen_cache;
mod graph;
pub mod images;
mod inputs;
pub mod language;
pub mod private;
pub mod sandbox;
mod shared_base;
mod subnormals;
mod tensors;
mod unit_sums;
mod unit_trainer;
pub mod version;
mod workers;

pub use compute::{configure, runtime, with_threads};
pub use frozen_cache::FrozenCache;
pub use graph::GraphTrainer;
pub use images::ImageTrainer;
pub use inputs::Inputs;
pub use language::{ClassifierTrainer, LanguageTrainer, MaskedTrainer, PretrainedTrainer};

use tributary_data::Assets;
use tributary_job::family::{Cnn, ImageShape, ModelSpec};
use tributary_training::{Batch, BuiltInTrainer, CoxTrainer, Rows, Trainer, TrainerError};

const NAME: &str = "torch";

/// Builds the trainer for a model with `inputs` features and `outputs` logits. Base models are loaded from `assets`.
///
/// # Errors
/// A model that does not fit the data or the job's parameter layout, a base model that is missing or has a different
/// shape, or a failure of libtorch.
pub fn trainer(
    model: &ModelSpec,
    inputs: usize,
    outputs: usize,
    assets: &Assets,
) -> Result<Box<dyn Trainer>, TrainerError> {
    Ok(match model {
        ModelSpec::Decoder(model) => Box::new(LanguageTrainer::new(model, inputs, outputs)?),
        ModelSpec::Encoder(model) if model.masking.is_some() => {
            Box::new(MaskedTrainer::new(model, inputs)?)
        }
        ModelSpec::Encoder(model) => {
            Box::new(ClassifierTrainer::new(model, inputs, outputs, assets)?)
        }
        ModelSpec::Cnn(model) => Box::new(ImageTrainer::new(model, inputs, outputs)?),
        ModelSpec::Graph(model) => Box::new(GraphTrainer::new(model, inputs, outputs, assets)?),
        ModelSpec::Pretrained(model) => {
            Box::new(PretrainedTrainer::from_pretrained(model, inputs, outputs, assets)?)
        }
        // These families do not need libtorch.
        ModelSpec::Mlp(_) => Box::new(BuiltInTrainer::new(model, inputs, outputs)),
        ModelSpec::Cox(model) => Box::new(CoxTrainer::new(model, inputs)?),
        ModelSpec::Trees(_) | ModelSpec::Transformers(_) | ModelSpec::None => {
            return Err(TrainerError::Unsupported { trainer: NAME, what: "compute gradients" });
        }
    })
}

/// Runs a small training step, so that libtorch reads its system information before the sandbox blocks file access.
///
/// # Errors
/// A failure of libtorch.
pub fn warm_up() -> Result<(), TrainerError> {
    // If `ATEN_CPU_CAPABILITY` is set, the step below does not make libtorch identify the processor.
    tch::Tensor::f_internal_nnpack_available().map_err(backend_error)?;
    let image = ImageShape { height: 6, width: 6, channels: 1 };
    let model = Cnn { image, channels: vec![2], kernel: 3, pool: 2, microbatch: 2 };
    let (values, labels) = ([0.5; 2 * 36], [0.0, 1.0]);
    let batch = Batch::new(Rows::new(&values, 36)?, &labels)?;
    let mut trainer = ImageTrainer::new(&model, 36, 1)?;
    let parameters = vec![0.1; trainer.dimension()];
    trainer.clipped_gradient_sum(&parameters, &batch, 1.0).map(drop)
}

/// Limits libtorch to one intra-op thread for the whole process, when the first trainer is built. OpenMP workers
/// busy-wait when threads outnumber cores, so parallelism is managed outside libtorch.
fn use_single_thread() {
    static ONE_THREAD: std::sync::Once = std::sync::Once::new();
    ONE_THREAD.call_once(|| tch::set_num_threads(1));
}

/// Wraps a libtorch or input error as a trainer error.
fn backend_error(error: impl ToString) -> TrainerError {
    TrainerError::Backend { trainer: NAME, message: error.to_string() }
}
