//! Opens a job's model in the transformers trainer, which runs as a single process or as one process per GPU.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tributary_data::Assets;
use tributary_job::family::pretrained::DecoderNetwork;
use tributary_job::family::transformers::Task;
use tributary_job::plan::Footprint;
use tributary_job::spec::{DataSpec, ModelSpec};

use super::encoder;
use crate::cache::MAX_CACHE_BYTES;
use crate::compute::Compute;
use crate::remote::{
    AdapterRequest, BaseConfig, Library, Network, ProcessPool, Program, RemoteTrainer,
    SplitTrainer, TrainerStatus,
};

/// Returns the Hugging Face model types that match a job's base model and are listed in `allowed`. `None` allows all
/// types.
pub fn model_types(model: &ModelSpec, allowed: Option<&[String]>) -> Vec<String> {
    let matching_types = match model {
        ModelSpec::Pretrained(model) => model.resolved.network.model_types().to_vec(),
        ModelSpec::Transformers(model) => vec![model.resolved.architecture.model_type.as_str()],
        ModelSpec::Encoder(model) if model.base.is_some() && !model.pairs => {
            vec![encoder::model_type(model.kind)]
        }
        _ => Vec::new(),
    };
    let matching_types = matching_types.into_iter().map(str::to_owned);
    matching_types.filter(|name| allowed.is_none_or(|allowed| allowed.contains(name))).collect()
}

/// Builds the model description that is sent to the trainer. The base model's files are looked up in `assets` by their
/// hashes.
///
/// # Errors
/// A file is missing, or the transformers trainer does not support the model family.
pub fn network(
    (model, data): (&ModelSpec, &DataSpec),
    compute: &Compute,
    assets: &Assets,
    allowed: Option<&[String]>,
) -> Result<Network, String> {
    let encoder_spec = super::text_head::encoder_spec(model, data);
    let (model, data) = encoder_spec.as_ref().map_or((model, data), |(model, data)| (model, data));
    let unsupported = || {
        format!(
            "the transformers trainer does not support the model family {:?}",
            model.family().name()
        )
    };
    let (lora, task, adapted_layers, transformers_model) = match model {
        ModelSpec::Pretrained(decoder) => {
            let (network, lora) = (&decoder.resolved.network, &decoder.lora);
            let adapted_layers = lora
                .blocks(network.layers)
                .flat_map(|block| network.adapted_layers(block, &lora.targets));
            (lora, Task::Causal, adapted_layers.collect(), None)
        }
        ModelSpec::Transformers(transformers_model) => (
            &transformers_model.lora,
            transformers_model.task(),
            transformers_model.adapted_layers(),
            Some(transformers_model),
        ),
        ModelSpec::Encoder(model) if !model.pairs => {
            let lora = model.lora.as_ref().ok_or_else(unsupported)?;
            (lora, Task::TextClassification, encoder::adapted_layers(model, lora), None)
        }
        _ => return Err(unsupported()),
    };
    // An encoder has no estimate, so only the trainer's worst case shows whether it fits.
    let footprint = Footprint::new((model, data), compute.precision, compute.checkpointing);
    let (config, weights) = find_base(model, assets)?;
    let request = AdapterRequest {
        task,
        allowed_types: allowed.map(<[String]>::to_vec),
        config,
        weights,
        architecture: transformers_model
            .map(|transformers_model| transformers_model.resolved.architecture.clone()),
        maps: adapted_layers,
        rank: lora.rank,
        alpha: lora.alpha,
        alphabet: transformers_model
            .and_then(|transformers_model| transformers_model.resolved.alphabet.clone()),
        image: transformers_model.and_then(|transformers_model| transformers_model.image),
        pixels: transformers_model
            .and_then(|transformers_model| transformers_model.resolved.pixels.clone()),
        embedding_norm: model.head_input_norm(),
        pooling: model.pooling(),
        tokenization: data.text.as_ref().and_then(|text| text.tokenization),
        checkpointing: footprint
            .map_or(compute.checkpointing == Some(true), |own| own.checkpointing),
        may_batch: false,
        cache_bytes: MAX_CACHE_BYTES,
    };
    let (inputs, outputs) = (data.input_width(), data.output_width());
    Ok(Network { model: model.clone(), inputs, outputs, adapters: Some(Box::new(request)) })
}

/// Checks that a base model's `config.json` matches the architecture declared in the job, because tensor shapes alone
/// do not determine the architecture.
///
/// # Errors
/// If the file cannot be read, or describes another network.
pub fn check_decoder_config(
    config: &Path,
    declared_network: &DecoderNetwork,
) -> Result<(), String> {
    let error_with_path = |problem: String| format!("{}: {problem}", config.display());
    let text = std::fs::read(config).map_err(|e| error_with_path(e.to_string()))?;
    let settings = serde_json::from_slice(&text).map_err(|e| error_with_path(e.to_string()))?;
    if DecoderNetwork::from_config(&settings).map_err(error_with_path)? == *declared_network {
        return Ok(());
    }
    Err(error_with_path("the job's model.resolved.network does not match this file".into()))
}

/// Starts `processes` trainers, among which the configured threads are divided, and loads the model in each. Returns the
/// trainers with the first process's reported status.
///
/// # Errors
/// The program fails or refuses the model. The message gives the remedy.
pub fn open(
    program: &Program,
    processes: NonZeroUsize,
    network: &Network,
) -> Result<(SplitTrainer<RemoteTrainer>, TrainerStatus), String> {
    let count = processes.get();
    let threads =
        NonZeroUsize::new(program.compute.threads.get() / count).unwrap_or(NonZeroUsize::MIN);
    let start = |gpu| {
        let (library, compute) =
            (Library::Transformers { gpu }, Compute { threads, ..program.compute });
        Arc::new(ProcessPool::new(Program { library, compute, ..program.clone() }))
    };
    let load =
        |process| RemoteTrainer::open_network(process, network.clone()).map_err(|e| e.to_string());
    let first = start(0);
    let mut status = first.ensure_running()?;
    if status.gpus > 0 && count > status.gpus {
        return Err(format!(
            "trainer_processes is {count}, but only {} GPUs are visible",
            status.gpus
        ));
    }
    // Loading is slow, so all processes load the model concurrently.
    let (first, others) = std::thread::scope(|scope| {
        let threads: Vec<_> = (1..count).map(|gpu| scope.spawn(move || load(start(gpu)))).collect();
        let first = load(first);
        let others = threads.into_iter().map(|thread| {
            thread.join().unwrap_or_else(|_| Err("a model loading thread panicked".into()))
        });
        (first, others.collect::<Vec<_>>())
    });
    let (first, others) = (first?, others.into_iter().collect::<Result<_, _>>()?);
    if count > 1 {
        status.device = format!("{} (the first of {count} processes)", status.device);
    }
    Ok((SplitTrainer::new(first, others), status))
}

/// Returns a base model's configuration and the paths of its weights.
fn find_base(model: &ModelSpec, assets: &Assets) -> Result<(BaseConfig, Vec<PathBuf>), String> {
    let find = |sha256: &String| assets.find("base model", sha256).map_err(|e| e.to_string());
    if let ModelSpec::Encoder(model) = model {
        let weights = model.base.iter().map(find).collect::<Result<_, _>>()?;
        return Ok((BaseConfig::Settings(encoder::config(model)), weights));
    }
    let files = model.base_files().map(|base| base.files).unwrap_or_default();
    let config =
        files.iter().find(|file| file.is_config()).ok_or("the job names no config.json")?;
    let config = find(&config.sha256)?;
    if let ModelSpec::Pretrained(decoder) = model {
        check_decoder_config(&config, &decoder.resolved.network)?;
    }
    let weights = files.iter().filter(|file| file.is_weights()).map(|file| find(&file.sha256));
    Ok((BaseConfig::File(config), weights.collect::<Result<_, _>>()?))
}
