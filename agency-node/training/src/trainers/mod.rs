//! Selects and builds the trainer for a model family, for both nodes and simulations.

mod encoder;
mod machine;
pub mod text_head;
pub mod transformers;

use std::str::FromStr;
use std::sync::Arc;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_job::family::{CUDA_FAMILIES, LIBTORCH_FAMILIES, ModelSpec, TrainedBy};
use tributary_job::spec::DataSpec;

pub use machine::{Machine, Runtimes};

use crate::built_in::{BuiltInTrainer, image_trainer, text_trainer};
use crate::compute::{Compute, Device};
use crate::remote::{PROGRAM, ProcessPool, RemoteTrainer, TRANSFORMERS_PROGRAM};
use crate::survival::cox::CoxTrainer;
use crate::trainer::Trainer;
use crate::trees::TreesTrainer;
use tributary_data::assets::Assets;

/// Which trainers may be used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum TrainerKind {
    /// Select the trainer for each model automatically: a built-in trainer, the libtorch trainer or the transformers
    /// trainer.
    #[default]
    #[serde(alias = "torch")]
    Auto,
    /// Use only the built-in trainers. Models that need libtorch are refused.
    Reference,
    /// As `auto`, but the transformers trainer fine-tunes every pretrained language model whose model type the policy
    /// allows for that trainer.
    Transformers,
}

impl TrainerKind {
    /// The values accepted in settings and options; `torch` means `auto`.
    pub const NAMES: [&str; 4] = ["auto", "reference", "torch", "transformers"];

    /// Returns the name used in settings.
    pub fn name(self) -> &'static str {
        match self {
            Self::Auto => "auto",
            Self::Reference => "reference",
            Self::Transformers => "transformers",
        }
    }
}

impl FromStr for TrainerKind {
    type Err = String;

    fn from_str(name: &str) -> Result<Self, String> {
        match name {
            "auto" | "torch" => Ok(Self::Auto),
            "reference" => Ok(Self::Reference),
            "transformers" => Ok(Self::Transformers),
            _ => Err(format!("{name:?} is not a trainer: use auto, reference or transformers")),
        }
    }
}

/// Returns whether a model needs the separate libtorch trainer, [`PROGRAM`], instead of a built-in trainer.
pub fn needs_libtorch_trainer(model: &ModelSpec) -> bool {
    model.family().trained_by() == TrainedBy::Libtorch
}

/// Returns the model families that the libtorch trainer, [`PROGRAM`], trains on this machine, by the names used in
/// policies.
pub fn libtorch_families(kind: TrainerKind, device: Device) -> Vec<&'static str> {
    match kind {
        TrainerKind::Reference => Vec::new(),
        _ if device == Device::Cuda => [&LIBTORCH_FAMILIES[..], &CUDA_FAMILIES[..]].concat(),
        _ => LIBTORCH_FAMILIES.to_vec(),
    }
}

/// Returns whether [`make_trainer`] is slow for a model, because it loads a base model or starts [`PROGRAM`].
pub fn is_slow_to_open(model: &ModelSpec, device: Device) -> bool {
    match model.family().trained_by() {
        TrainedBy::Texts(_) | TrainedBy::Libtorch | TrainedBy::Transformers => true,
        TrainedBy::Images(_) => device != Device::Cpu,
        TrainedBy::Reference | TrainedBy::Cox(_) | TrainedBy::Trees(_) | TrainedBy::NoTrainer => {
            false
        }
    }
}

/// [`Trainer::name`] of the trainer for a model.
pub fn trainer_name(model: &ModelSpec) -> &'static str {
    match model.family().trained_by() {
        TrainedBy::Reference => "reference",
        TrainedBy::Cox(_) => "cox",
        TrainedBy::Trees(_) => "trees",
        TrainedBy::Images(_) => "images",
        TrainedBy::Texts(_) => "texts",
        TrainedBy::Libtorch => "torch",
        TrainedBy::Transformers => "transformers",
        TrainedBy::NoTrainer => "none",
    }
}

/// Builds the trainer for a model and its data, within the limits of `compute`. Base models are loaded from `assets`.
/// The device is the one that [`Machine::compute_for`] has chosen.
/// `process` is called only if the libtorch trainer is needed. If [`Machine::uses_transformers`] is true, call
/// [`transformers::open`] instead. Either result must then go through [`text_head::attach`].
///
/// # Errors
/// The model is incompatible with the data specification, or cannot be trained with this machine's trainers. The
/// message gives the remedy.
pub fn make_trainer(
    kind: TrainerKind,
    (model, data): (&ModelSpec, &DataSpec),
    compute: &Compute,
    assets: &Assets,
    process: impl FnOnce() -> Arc<ProcessPool>,
) -> Result<Box<dyn Trainer>, String> {
    let encoder_spec = text_head::encoder_spec(model, data);
    let (model, data) = encoder_spec.as_ref().map_or((model, data), |(model, data)| (model, data));
    let (inputs, outputs) = (data.input_width(), data.output_width());
    match model.family().trained_by() {
        TrainedBy::Reference => {
            let trainer = BuiltInTrainer::from_spec(model, data);
            let threads = compute.threads_within_memory(trainer.bytes_per_thread());
            Ok(Box::new(trainer.with_threads(threads)))
        }
        TrainedBy::Cox(_) => make_self_contained(model, data),
        TrainedBy::Trees(trees) => {
            let trainer = TreesTrainer::new(trees, data);
            Ok(Box::new(trainer.with_threads(compute.threads_within_memory(0))))
        }
        TrainedBy::Images(images)
            if kind == TrainerKind::Reference || compute.device != Device::Cuda =>
        {
            let threads = compute.threads_within_memory(bytes_per_thread(model, inputs, outputs));
            image_trainer(images, inputs, outputs, threads).map_err(|e| e.to_string())
        }
        TrainedBy::Texts(texts)
            if kind == TrainerKind::Reference || compute.device != Device::Cuda =>
        {
            let threads = compute.threads_within_memory(bytes_per_thread(model, inputs, outputs));
            text_trainer(texts, inputs, outputs, assets, threads).map_err(|e| e.to_string())
        }
        TrainedBy::Libtorch if kind == TrainerKind::Reference => {
            let family = model.family().name();
            Err(format!(
                "the built-in trainer does not support the model family {family:?}, which needs {PROGRAM}: set \
                 `trainer = \"auto\"` or use `--trainer auto`"
            ))
        }
        TrainedBy::Images(_) | TrainedBy::Texts(_) | TrainedBy::Libtorch => {
            let trainer = RemoteTrainer::open(process(), model, inputs, outputs);
            Ok(Box::new(trainer.map_err(|e| e.to_string())?))
        }
        TrainedBy::Transformers => Err(format!(
            "this model needs {TRANSFORMERS_PROGRAM}: set `trainer = \"auto\"` or use `--trainer auto`"
        )),
        TrainedBy::NoTrainer => Err("there is no model to train".to_owned()),
    }
}

/// Builds the trainer of a model that [needs no other program or file](ModelSpec::is_self_contained), with one thread.
///
/// # Errors
/// The model is of another kind, or incompatible with the data specification.
pub fn make_self_contained(model: &ModelSpec, data: &DataSpec) -> Result<Box<dyn Trainer>, String> {
    match model.family().trained_by() {
        TrainedBy::Reference => Ok(Box::new(BuiltInTrainer::from_spec(model, data))),
        TrainedBy::Cox(model) => {
            Ok(Box::new(CoxTrainer::new(model, data.input_width()).map_err(|e| e.to_string())?))
        }
        TrainedBy::Trees(trees) => Ok(Box::new(TreesTrainer::new(trees, data))),
        _ => Err(format!("the model family {:?} needs its own job", model.family().name())),
    }
}

/// Returns the memory per thread, in bytes, for a model that is computed record by record: one record's activations,
/// plus 12 bytes per parameter for a privacy unit's gradient in f32 and the sum in f64.
fn bytes_per_thread(model: &ModelSpec, inputs: usize, outputs: usize) -> u64 {
    let activation_bytes = match model.family().trained_by() {
        TrainedBy::Images(images) => {
            images.shape().map_or(0, |shape| shape.bytes_per_image(images.kernel))
        }
        TrainedBy::Texts(texts) => texts.bytes_per_text(u32::try_from(inputs).unwrap_or(u32::MAX)),
        _ => 0,
    };
    let parameters = model.parameters(inputs, outputs).unwrap_or(u64::MAX);
    parameters.saturating_mul(12).saturating_add(activation_bytes)
}

#[cfg(test)]
mod tests {
    use std::num::NonZeroUsize;

    use super::*;
    use tributary_job::family::{Cnn, Cox, ImageShape, Mlp};
    use tributary_job::spec::LabelSpec;

    #[test]
    fn trainer_kind_names_round_trip_and_torch_means_auto() {
        for name in TrainerKind::NAMES {
            let kind: TrainerKind = name.parse().unwrap();
            assert_eq!(serde_json::from_value::<TrainerKind>(name.into()).unwrap(), kind);
            assert_eq!(serde_json::to_value(kind).unwrap(), kind.name());
        }
        assert_eq!("torch".parse(), Ok(TrainerKind::Auto));
        assert!("tch".parse::<TrainerKind>().is_err());
    }

    #[test]
    fn thread_count_is_limited_by_memory() {
        let image = ImageShape { height: 6, width: 6, channels: 1 };
        let model = Cnn { image, channels: vec![4], kernel: 3, pool: 2, microbatch: 8 };
        // The model has 57 parameters, 16 convolution positions with 9 inputs and 4 outputs each, and 4 pixels after
        // pooling. The 9 inputs and the 4 outputs are each padded to 16 values, and the trainer stores six values per
        // pooled output.
        let bytes = bytes_per_thread(&ModelSpec::Cnn(model), 36, 1);
        assert_eq!(bytes, (4 * 10 + 17) * 12 + 4 * (16 * (16 + 16) + 6 * 4 * 16));
        let eight = NonZeroUsize::new(8).unwrap();
        // `sums` is the memory limit, in bytes, that all threads except the first share.
        let threads = |sums| {
            let compute = Compute { threads: eight, sums, ..Compute::default() };
            compute.threads_within_memory(bytes).get()
        };
        let found = [0, bytes - 1, bytes, 3 * bytes, 100 * bytes, u64::MAX].map(threads);
        assert_eq!(found, [1, 1, 2, 4, 8, 8]);
        assert_eq!(Compute::default().threads_within_memory(0).get(), 1);
    }

    #[test]
    fn built_in_families_do_not_start_the_libtorch_trainer() {
        let text = r#"{"family": "graph", "inputs": [], "steps": [], "tensors": []}"#;
        let graph_model: ModelSpec = serde_json::from_str(text).unwrap();
        let no_process = || -> Arc<ProcessPool> { panic!("no trainer process should be started") };
        let data = DataSpec::new(LabelSpec::binary("y", "1", "0"), Vec::new());
        let error = make_trainer(
            TrainerKind::Reference,
            (&graph_model, &data),
            &Compute::default(),
            &Assets::none(),
            no_process,
        )
        .map(|_| ())
        .unwrap_err();
        assert!(error.contains("\"graph\"") && error.contains(PROGRAM), "{error}");
        for model in
            [ModelSpec::Mlp(Mlp { hidden: vec![3] }), ModelSpec::Cox(Cox { intervals: vec![1.0] })]
        {
            for kind in [TrainerKind::Auto, TrainerKind::Reference] {
                assert!(
                    !needs_libtorch_trainer(&model)
                        && !is_slow_to_open(&model, Device::Cuda)
                        && make_trainer(
                            kind,
                            (&model, &data),
                            &Compute::default(),
                            &Assets::none(),
                            no_process
                        )
                        .is_ok()
                );
            }
        }
        assert!(needs_libtorch_trainer(&graph_model) && is_slow_to_open(&graph_model, Device::Cpu));
    }
}
