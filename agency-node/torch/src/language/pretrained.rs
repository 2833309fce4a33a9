//! Adapters on a pretrained decoder, whose base model is read from the files that the job names.
//!
//! A record that is alone in its microbatch is computed at its own length, not the context length, and logits are
//! computed only at target positions. That length and those positions depend on that record alone, so no other record
//! affects its gradient.

use std::path::PathBuf;

use tch::{Device, Tensor, no_grad};
use tributary_data::Assets;
use tributary_job::family::pretrained::{DecoderKind, DecoderNetwork, Resolved};
use tributary_job::family::{Family as _, Pretrained};
use tributary_training::checkpoint::Checkpoint;
use tributary_training::trainers::transformers::check_decoder_config;
use tributary_training::{TokenLosses, TrainerError};

use super::decoder::{CausalNetwork, Decoders, LengthNormalised};
use crate::frozen_cache::FrozenCache;
use crate::private::pretrained::PretrainedDecoder;
use crate::private::{ParameterId, Parameters, PerSampleError, Tape};
use crate::unit_sums::TrainerCore;
use crate::unit_trainer::UnitTrainer;
use crate::{backend_error, compute, shared_base};

/// Texts are padded to a multiple of this length, which speeds up matrix products.
const LENGTH_MULTIPLE: i64 = 16;

/// Trains adapters on pretrained decoders.
pub type PretrainedTrainer = UnitTrainer<Decoders<PretrainedDecoder>>;

impl PretrainedTrainer {
    /// Creates a trainer for windows of `inputs` tokens, whose last token is predicted but is not an input to the
    /// model. `outputs` is the vocabulary size.
    ///
    /// # Errors
    /// Fails if the base model is missing from `assets` or does not match the job, or if libtorch fails.
    pub fn from_pretrained(
        model: &Pretrained,
        inputs: usize,
        outputs: usize,
        assets: &Assets,
    ) -> Result<Self, TrainerError> {
        let Resolved { network, .. } = &model.resolved;
        check_config(&model.resolved, assets).map_err(backend_error)?;
        let find = |file: &_| find_weights_file(file, assets);
        let paths = model.resolved.weights().map(find).collect::<Result<Vec<_>, _>>();
        let paths = paths.map_err(backend_error)?;
        let mut parameters = compute::empty_parameters();
        let mut decoder =
            PretrainedDecoder::new(&mut parameters, network).map_err(backend_error)?;
        let hashes: Vec<_> = model.resolved.weights().map(|file| file.sha256.as_str()).collect();
        let linear_weights = decoder.linear_weights();
        let read =
            |parameters: &mut Parameters| read_base(&paths, parameters, network, &linear_weights);
        shared_base::load(&hashes.concat(), &mut parameters, read).map_err(backend_error)?;
        parameters.freeze_all();
        decoder.adapt(&mut parameters, &model.lora).map_err(backend_error)?;
        let cache_name = format!(
            "{} {network:?} {:?}",
            hashes.concat(),
            (parameters.device(), parameters.matmul_kind())
        );
        decoder.enable_cache(&model.lora, &cache_name);
        let context = inputs.saturating_sub(1).max(1);
        let on_cpu = parameters.device() == Device::Cpu;
        let microbatch = if on_cpu { 1 } else { model.microbatch_size() };
        let layout = model.layout(inputs, outputs);
        let network = LengthNormalised { network: decoder, context: context as f64 };
        let core = TrainerCore::new(network, parameters, microbatch, &layout)?;
        Ok(Self { core, family: Decoders::new(context, outputs) })
    }
}

fn find_weights_file(
    file: &tributary_job::family::pretrained::PublicFile,
    assets: &Assets,
) -> Result<PathBuf, String> {
    assets.find("base model", &file.sha256).map_err(|error| error.to_string())
}

/// Checks that the base model's `config.json` matches the job, because tensor shapes do not reveal the number of
/// attention heads.
fn check_config(resolved: &Resolved, assets: &Assets) -> Result<(), String> {
    let Some(config) = resolved.config() else {
        return Err("the job does not specify a config.json".into());
    };
    let path =
        assets.find("base model's config.json", &config.sha256).map_err(|e| e.to_string())?;
    check_decoder_config(&path, &resolved.network)
}

/// Reads all of the base model's parameters from its weight files (a checkpoint). Weights used only in matrix products
/// are kept in the data type in which those products are computed. Some checkpoints omit the common prefix of the
/// tensor names.
fn read_base(
    paths: &[PathBuf],
    parameters: &mut Parameters,
    network: &DecoderNetwork,
    linear_weights: &[ParameterId],
) -> Result<(), PerSampleError> {
    let file = Checkpoint::open(paths).map_err(PerSampleError::Network)?;
    let tensor_specs: Vec<_> =
        parameters.all().map(|(id, name, value)| (id, name.to_owned(), value.size())).collect();
    for (id, name, shape) in tensor_specs {
        let unprefixed_name = name.split_once('.').map(|(_, name)| name.to_owned());
        let names: Vec<String> = [name.clone()].into_iter().chain(unprefixed_name).collect();
        // GPT-2 stores the linear weights of its blocks, whose names contain `.h.`, transposed.
        let is_linear_weight = shape.len() == 2 && name.contains(".h.");
        let transposed = network.kind == DecoderKind::Gpt2 && is_linear_weight;
        let mut stored_shape: Vec<usize> = shape.iter().map(|size| *size as usize).collect();
        if transposed {
            stored_shape.reverse();
        }
        let values = file.tensor(&names, &stored_shape).map_err(PerSampleError::Network)?;
        let stored_shape: Vec<i64> = stored_shape.iter().map(|size| *size as i64).collect();
        let value = Tensor::f_from_slice(&values)?.f_view(&stored_shape[..])?;
        let value = if transposed { value.f_transpose(0, 1)? } else { value };
        no_grad(|| parameters.set(id, &value))?;
        if linear_weights.contains(&id) {
            parameters.cast_to_product_kind(id)?;
        }
    }
    Ok(())
}

impl CausalNetwork for PretrainedDecoder {
    fn cache(&self) -> Option<&FrozenCache> {
        self.frozen_cache.as_ref()
    }

    fn logits(&self, tape: &mut Tape<'_>, tokens: &Tensor) -> Result<Tensor, PerSampleError> {
        let value = self.hidden_states(tape, tokens)?;
        self.project_to_logits(tape, &value)
    }

    fn next(&self, tape: &mut Tape<'_>, tokens: &Tensor) -> Result<Tensor, PerSampleError> {
        let value = match tokens.size().first() {
            Some(1) => self.last_hidden_state(tape, tokens)?,
            _ => self.hidden_states(tape, tokens)?.f_select(1, -1)?,
        };
        self.project_to_logits(tape, &value)
    }

    fn batched_losses(
        &self,
        tape: &mut Tape<'_>,
        tokens: &Tensor,
        targets: &Tensor,
    ) -> Result<Vec<TokenLosses>, PerSampleError> {
        self.losses(tape, tokens, targets)
    }

    fn logits_with_targets(
        &self,
        tape: &mut Tape<'_>,
        tokens: &Tensor,
        targets: &Tensor,
    ) -> Result<(Tensor, Tensor), PerSampleError> {
        if tokens.size().first() != Some(&1) {
            return Ok((self.logits(tape, tokens)?, targets.shallow_clone()));
        }
        let target_positions = targets.f_select(0, 0)?.f_ge(0)?.f_nonzero()?.f_flatten(0, -1)?;
        // A text without targets has zero loss, but logits are still computed at one token position, so that the
        // tensors are not empty.
        let last_target = if target_positions.numel() == 0 {
            0
        } else {
            target_positions.f_select(0, -1)?.f_int64_value(&[])?
        };
        let target_positions = if target_positions.numel() == 0 {
            Tensor::f_zeros([1], (target_positions.kind(), target_positions.device()))?
        } else {
            target_positions
        };
        let length = (last_target / LENGTH_MULTIPLE + 1) * LENGTH_MULTIPLE;
        let length = length.min(tokens.size().last().copied().unwrap_or(1));
        let value = self.hidden_states(tape, &tokens.f_narrow(1, 0, length)?)?;
        let value = value.f_index_select(1, &target_positions)?;
        Ok((self.project_to_logits(tape, &value)?, targets.f_index_select(1, &target_positions)?))
    }
}
