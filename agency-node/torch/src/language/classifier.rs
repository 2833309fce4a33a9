//! [`Trainer`] for text classification: an encoder with a classification head, or adapters and a head on a frozen base
//! model.
//!
//! A base model is a file that the job names by its hash; it is read once, checked, and shared by all trainers of the
//! process. The job's layout lists the parameters that are trained and aggregated: without a base model, all
//! parameters; with one, only the adapters (Hu et al. 2022, "LoRA") and the head.

use std::path::Path;

use tch::Tensor;
use tributary_data::Assets;
use tributary_job::family::{self, Family as _, LoraSpec, LoraTarget};
use tributary_training::numerics::softmax;
use tributary_training::{Batch, Rows, TrainerError};

use super::frozen_blocks::EncoderClassifier;
use super::{checkpoint, texts};
use crate::compute::{self, ComputeSettings};
use crate::inputs::Inputs;
use crate::private::encoder::{Encoder, EncoderBlock, EncoderOptions};
use crate::private::nn::Linear;
use crate::private::{Parameters, PerSampleError, Tape};
use crate::unit_sums::TrainerCore;
use crate::unit_trainer::{Family, UnitTrainer};
use crate::{NAME, backend_error, shared_base};

/// PEFT's prefix for the base model's tensor names.
const PREFIX: &str = "base_model.model";

/// Trains a classification head together with an encoder or its adapters.
pub type ClassifierTrainer = UnitTrainer<ClassifierFamily>;

/// The model family of encoders with a classification head, for texts of `context` tokens.
#[derive(Debug)]
pub struct ClassifierFamily {
    context: usize,
    vocabulary_size: usize,
    outputs: usize,
    /// Whether each row holds a pair of texts. A pair is classified by the cosine similarity of the two texts'
    /// embeddings.
    pairs: bool,
}

impl ClassifierTrainer {
    /// Creates a trainer for an encoder that maps texts of `inputs` tokens to `outputs` logits.
    ///
    /// # Errors
    /// Fails if `model` is a masked language model, if the base model is missing from `assets` or has different shapes,
    /// or if libtorch fails.
    pub fn new(
        model: &family::Encoder,
        inputs: usize,
        outputs: usize,
        assets: &Assets,
    ) -> Result<Self, TrainerError> {
        if model.masking.is_some() {
            let what = "train a text classifier";
            return Err(TrainerError::Unsupported { trainer: NAME, what });
        }
        let mut parameters = compute::empty_parameters();
        let (options, base) = (options(model), &model.base);
        let (encoder, head_name, frozen_blocks) = match (base, &model.lora) {
            (Some(base), Some(lora)) => {
                let path = assets.find("base model", base).map_err(backend_error)?;
                let encoder = load_adapted_encoder((base, &path), lora, &mut parameters, options);
                let frozen_blocks = lora.blocks(options.layers as u32).start as usize;
                (encoder, format!("{PREFIX}.classifier"), frozen_blocks)
            }
            _ => (
                Encoder::with_prefix(&mut parameters, "bert.", options),
                "classifier".to_owned(),
                0,
            ),
        };
        let encoder = encoder.map_err(backend_error)?;
        // For a pair of texts, the head's only input is their cosine similarity.
        let head_inputs = if model.pairs { 1 } else { options.width };
        let head = Linear::new(&mut parameters, &head_name, head_inputs, outputs as i64, true);
        let head = head.map_err(backend_error)?;
        let ComputeSettings { device, matmul_kind, .. } = compute::settings();
        let cache_name = format!("{base:?} {options:?} {device:?} {matmul_kind:?}");
        let network = EncoderClassifier::new(encoder, head, &cache_name, frozen_blocks)
            .with_embedding(model.pooling, model.head_input_norm());
        let layout = model.layout(inputs, outputs);
        let core = TrainerCore::new(network, parameters, model.microbatch, &layout)?;
        let vocabulary_size = options.tokens as usize;
        Ok(Self {
            core,
            family: ClassifierFamily {
                context: inputs,
                vocabulary_size,
                outputs,
                pairs: model.pairs,
            },
        })
    }

    /// The mean of the encoder's outputs over each text's tokens, `[rows, width]`.
    ///
    /// # Errors
    /// As [`predict`](tributary_training::Trainer::predict).
    pub fn mean_embeddings(
        &mut self,
        parameters: &[f32],
        rows: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        self.prepare_call(parameters, rows)?;
        self.family.infer_texts(&self.core, rows, |network, tape, texts| {
            network.embedding(tape, &texts[0])
        })
    }

    /// Returns the head's logits, `[rows, outputs]`.
    ///
    /// # Errors
    /// As [`predict`](tributary_training::Trainer::predict).
    pub fn logits(&mut self, parameters: &[f32], rows: Rows<'_>) -> Result<Vec<f32>, TrainerError> {
        self.prepare_call(parameters, rows)?;
        self.family.infer_texts(&self.core, rows, EncoderClassifier::logits)
    }
}

impl ClassifierFamily {
    fn texts(&self, rows: Rows<'_>, labels: Option<&[f32]>) -> Inputs {
        if self.pairs {
            texts::make_pair_inputs(rows, labels, self.vocabulary_size)
        } else {
            texts::make_inputs(rows, labels, self.vocabulary_size, self.outputs)
        }
    }

    /// Applies `pass` to each text and concatenates the results.
    fn infer_texts(
        &self,
        core: &TrainerCore<EncoderClassifier>,
        rows: Rows<'_>,
        pass: impl Fn(&EncoderClassifier, &mut Tape<'_>, &[Tensor]) -> Result<Tensor, PerSampleError>
        + Sync,
    ) -> Result<Vec<f32>, TrainerError> {
        let texts = self.texts(rows, None);
        let values = core.infer_rows(&texts, |network, tape, inputs| {
            Ok(crate::tensors::to_f32(&pass(network, tape, inputs)?)?)
        })?;
        Ok(values.concat())
    }
}

impl Family for ClassifierFamily {
    type Network = EncoderClassifier;

    fn width(&self) -> usize {
        self.context
    }

    fn outputs(&self) -> usize {
        self.outputs
    }

    fn inputs(&self, batch: &Batch<'_>, _: &[f32]) -> Inputs {
        self.texts(batch.rows(), Some(batch.labels())).with_units_of(batch)
    }

    fn token_states(
        &self,
        core: &TrainerCore<EncoderClassifier>,
        rows: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        let mut states = Vec::new();
        for row in rows.values().chunks_exact(rows.width()) {
            tributary_training::remote::report_progress();
            let tokens: Vec<i64> =
                row.iter().take_while(|token| **token >= 0.0).map(|token| *token as i64).collect();
            states.extend(
                core.network.token_states(&core.parameters, &tokens).map_err(backend_error)?,
            );
        }
        Ok(states)
    }

    fn set_centre(network: &mut EncoderClassifier, centre: Option<&tributary_job::Centre>) {
        network.centre = centre.cloned();
    }

    fn predict(
        &self,
        core: &TrainerCore<EncoderClassifier>,
        rows: Rows<'_>,
    ) -> Result<Vec<f32>, TrainerError> {
        let mut logits = self.infer_texts(core, rows, EncoderClassifier::logits)?;
        match self.outputs {
            1 => logits.iter_mut().for_each(|v| *v = 1.0 / (1.0 + (-*v).exp())),
            outputs => logits.chunks_exact_mut(outputs).for_each(softmax::softmax),
        }
        Ok(logits)
    }
}

/// Loads the base encoder with hash `base` from `path`, freezes it and adds LoRA adapters.
fn load_adapted_encoder(
    (base, path): (&str, &Path),
    lora: &LoraSpec,
    parameters: &mut Parameters,
    options: EncoderOptions,
) -> Result<Encoder, PerSampleError> {
    let (mut encoder, kind) = (Encoder::new(parameters, options)?, options.kind);
    shared_base::load(base, parameters, |parameters| checkpoint::load(path, kind, parameters))?;
    parameters.freeze_all();
    let frozen_blocks = lora.blocks(options.layers as u32).start as usize;
    for (i, block) in encoder.blocks.iter_mut().enumerate().skip(frozen_blocks) {
        for target in &lora.targets {
            // Only the layer's name is needed, so the sizes passed here do not matter.
            let (layer_name, ..) = target.linear_layer(0, 0);
            let name =
                format!("{PREFIX}.{}", kind.name(&format!("encoder.layer.{i}.{layer_name}")));
            let rank = i64::from(lora.rank);
            target_layer(block, *target).adapt(parameters, &name, rank, lora.alpha)?;
        }
    }
    Ok(encoder)
}

/// Converts a job's encoder specification to the network's options.
pub(super) fn options(model: &family::Encoder) -> EncoderOptions {
    EncoderOptions {
        kind: model.kind,
        tokens: i64::from(model.vocabulary),
        positions: i64::from(model.positions),
        layers: model.layers as usize,
        width: i64::from(model.width),
        heads: i64::from(model.heads),
        hidden: i64::from(model.hidden),
    }
}

fn target_layer(block: &mut EncoderBlock, target: LoraTarget) -> &mut Linear {
    match target {
        LoraTarget::Query => &mut block.attention.query,
        LoraTarget::Key => &mut block.attention.key,
        LoraTarget::Value => &mut block.attention.value,
        LoraTarget::Output => &mut block.attention.output,
        LoraTarget::Up => &mut block.up,
        LoraTarget::Down => &mut block.down,
    }
}
