//! Resolves the name of a pretrained model to its files and hashes, architecture, tokenizer and prompt format.
//!
//! A researcher gives only the model's Hugging Face name or local folder. That name is resolved once, on this machine,
//! into the values that every party verifies, so no hash or size is typed by hand. A job that records these values is
//! *pinned*. This crate reads only model files and the job file.

mod adapters;
mod chat;
mod embedding;
mod encoder;
mod end_token;
mod length;
mod network;
mod release;
mod template;
mod template_tags;
#[cfg(test)]
mod tests;
mod tokenization;
mod transformers;

use std::path::{Path, PathBuf};

use serde_json::Value as Json;
use toml::{Table, Value};
use tributary_data::Vocabulary;
use tributary_data::assets::file_sha256;
use tributary_hub_client::{
    CONFIG, HubError, Model, TOKENIZER, download_folder, list_companions, list_weight_files,
    read_json,
};
use tributary_job::family::pretrained::{BaseFiles, DecoderNetwork, PublicFile, Resolved};
use tributary_job::family::transformers::Task;
use tributary_job::spec::ImageShape;
use tributary_job::spec::recipe::BaseSize;
use tributary_messages::note;

use self::adapters::AdapterDefaults;
use self::embedding::Embedding;
use self::end_token::StopTokens;
pub use self::network::resolve_tensors;
pub use self::release::{check_inputs, list_stages_of_assets};
use self::tokenization::Reader;
use tributary_federation::conditions::base_release::BaseRelease;
use tributary_federation::error::{SimulationError, read_text};

/// A job whose base model has been resolved.
#[derive(Debug)]
pub struct ResolvedJob {
    /// The whole job, in TOML.
    pub text: String,
    /// The folder with the base's files.
    pub folder: PathBuf,
    /// A description of the base model.
    pub description: String,
    /// The release that `model.base` named, if it named one. The job's text names that release's own base instead.
    pub release: Option<BaseRelease>,
}

/// Resolves a job's base model, downloading it if necessary, and returns the job's TOML with the settings that follow
/// from that model. Returns `None` if the job has no base or names it only by hash.
///
/// # Errors
/// If the model is unavailable or unsupported. The message gives the remedy.
pub fn find(
    job: &Path,
    on_note: &mut dyn FnMut(&str),
) -> Result<Option<ResolvedJob>, SimulationError> {
    let text = read_text(job)?;
    let refuse = |problem: String| SimulationError::Job { path: job.to_owned(), problem };
    // The job parser reports syntax errors later.
    let Ok(mut table) = toml::from_str::<Table>(&text) else { return Ok(None) };
    let job_folder = job.parent().unwrap_or(Path::new("."));
    if let Some(base) = network::base(&table) {
        if let Some(folder) = network::carried_folder(&table, &base, job_folder) {
            let description = format!("{}: the network's own tensors", base.file.name);
            return Ok(Some(ResolvedJob { text, folder, description, release: None }));
        }
        let folder = network::folder(&base, job_folder, on_note).map_err(refuse)?;
        release::list_base_stages(&mut table, &folder.join(&base.file.name))
            .map_err(|problem| refuse(format!("model.base: {problem}")))?;
        // An unchanged text keeps its line numbers for later messages.
        let text = if table.contains_key("base_stages") { table.to_string() } else { text };
        let description = format!("{}: the network's initial weights", base.name);
        return Ok(Some(ResolvedJob { text, folder, description, release: None }));
    }
    let Some(named) = name_of_base(&table).map(str::to_owned) else { return Ok(None) };
    let release = release::resolve(&mut table, &job_folder.join(&named))
        .map_err(|problem| refuse(format!("model.base: {problem}")))?;
    if let Some(earlier) = release.as_ref().filter(|_| name_of_base(&table).is_none()) {
        let folder = release::assets(&table, earlier, on_note).map_err(refuse)?;
        let text = toml::to_string(&table).map_err(|error| refuse(error.to_string()))?;
        let description = format!("{named}: the model of an earlier job");
        return Ok(Some(ResolvedJob { text, folder, description, release }));
    }
    let name = name_of_base(&table).unwrap_or(&named).to_owned();
    let folder = job_folder.join(&name);
    let name_or_path =
        if folder.is_dir() { folder.to_string_lossy().into_owned() } else { name.clone() };
    let pinned = table.get("model").and_then(|model| model.get("resolved"));
    let revision = pinned.and_then(|pinned| pinned.get("revision")?.as_str());
    let inspector = transformers::Inspector::new(&table);
    // The inspector is needed for a model that runs in the transformers trainer instead of a built-in one. Check that
    // this trainer supports the model before downloading any weights. A pinned job has already been checked.
    let check_supported = |config: &Json| {
        tributary_hub_client::refuse_unsupported(&name, config)
            .map_err(|error| error.to_string())?;
        if pinned.is_none() && inspector.is_needed(config) {
            inspector.describe(config)?;
        }
        Ok(())
    };
    let found = tributary_hub_client::find(
        (&name_or_path, revision),
        &download_folder(),
        &check_supported,
        on_note,
    );
    let subject =
        release.as_ref().map(|_| format!("{named} needs the model that it was tuned from: "));
    let subject = subject.unwrap_or_default();
    let model = found.map_err(|error| refuse(format!("model.base: {subject}{error}")))?;
    release::list_base_stages(&mut table, &model.folder.join("model.safetensors"))
        .map_err(|problem| refuse(format!("model.base: {problem}")))?;
    let description = complete(&mut table, &model, &name_or_path, &inspector, on_note)
        .map_err(|problem| refuse(format!("model.base: {problem}")))?;
    let text = toml::to_string(&table).map_err(|error| refuse(error.to_string()))?;
    Ok(Some(ResolvedJob {
        text,
        folder: model.folder,
        description: format!("{name}: {description}"),
        release,
    }))
}

/// Reads the values that an earlier `tributary model pin` wrote to the job's `model` section.
fn pinned<T: serde::de::DeserializeOwned>(section: &Table) -> Result<Option<T>, String> {
    let read = section.get("resolved").map(|resolved| resolved.clone().try_into());
    read.transpose().map_err(|e| format!("model.resolved: {e}"))
}

/// Refuses a base whose files are not the pinned ones.
fn check_pinned(pinned: &[PublicFile], found: &[PublicFile], folder: &Path) -> Result<(), String> {
    let only_pinned = pinned.iter().find(|file| !found.contains(file));
    let Some(file) = only_pinned.or_else(|| found.iter().find(|file| !pinned.contains(file)))
    else {
        return Ok(());
    };
    Err(format!(
        "{} is not the file that the job has pinned. Restore the pinned files, or pin the unpinned job file again \
         with `tributary model pin`",
        folder.join(&file.name).display()
    ))
}

/// Returns the folder with the files of a fine-tuned model's base, at the base's commit that was used for fine-tuning.
///
/// # Errors
/// If the base is unavailable.
pub fn base_folder(base: BaseFiles<'_>) -> Result<PathBuf, String> {
    let base = (base.name.as_str(), base.revision.as_deref());
    let found = tributary_hub_client::find(base, &download_folder(), &|_| Ok(()), &mut |text| {
        note!("base_model", "{text}").emit()
    });
    found.map(|model| model.folder).map_err(|error| error.to_string())
}

/// Returns the size of the pictures for which an encoder was published. It is `None` for a model that is unavailable or
/// states no size, which resolving its job reports.
pub fn published_picture_size(name: &str) -> Option<ImageShape> {
    let mut on_note = |text: &str| note!("base_model", "{text}").emit();
    let model =
        tributary_hub_client::find((name, None), &download_folder(), &|_| Ok(()), &mut on_note)
            .ok()?;
    let pixels =
        transformers::pixels(&model.folder, &read_json(&model.folder.join(CONFIG)).ok()?).ok()?;
    Some(ImageShape {
        height: pixels.height,
        width: pixels.width,
        channels: pixels.mean.len() as u32,
    })
}

/// Returns the job's `model.base`, or `None` if that setting is absent or is a hash.
fn name_of_base(job: &Table) -> Option<&str> {
    let base = job.get("model")?.as_table()?.get("base")?.as_str()?;
    let is_hash = base.len() == 64 && base.bytes().all(|byte| byte.is_ascii_hexdigit());
    (!is_hash).then_some(base)
}

/// Fills in the job settings that follow from its base model, and returns a description of the base.
fn complete(
    job: &mut Table,
    model: &Model,
    name: &str,
    inspector: &transformers::Inspector,
    on_note: &mut dyn FnMut(&str),
) -> Result<String, String> {
    let to_message = |error: HubError| error.to_string();
    let config = read_json(&model.folder.join(CONFIG)).map_err(to_message)?;
    tributary_hub_client::refuse_unsupported(name, &config).map_err(to_message)?;
    let defaults = AdapterDefaults::new(job);
    let text = job.get("data").and_then(|data| data.get("text"));
    let has_text_pairs = text.is_some_and(|text| text.get("pair").is_some());
    let section =
        job.get_mut("model").and_then(Value::as_table_mut).ok_or("must be in a [model] section")?;
    let is_pinned = section.contains_key("resolved");
    let mut base = None;
    let description = match encoder::kind(&config) {
        _ if inspector.is_needed(&config) => {
            let (pinned, description) =
                inspector.complete(section, model, (&config, name), defaults, on_note)?;
            base = Some(pinned);
            description
        }
        Some(kind) => {
            if has_text_pairs {
                section.entry("pairs").or_insert(true.into());
            }
            encoder::set_default_adapters(section, defaults.is_private && !has_text_pairs);
            encoder::complete_encoder(section, model, (kind, &config), name)?
        }
        None => complete_decoder(section, model, (&config, name), defaults, on_note)?,
    };
    let task = base.as_ref().map(|base| base.architecture.task);
    if task == Some(Task::ImageClassification) {
        choose_optimiser(job);
        return Ok(description);
    }
    let is_decoder = task.map_or(encoder::kind(&config).is_none(), |task| !task.has_head());
    let embedding = if is_decoder || is_pinned {
        Embedding::default()
    } else {
        Embedding::read(&model.folder, name, section)?
    };
    embedding.complete_model(section)?;
    // An encoder may have fewer usable positions than its embedding table.
    let positions = base.as_ref().map(transformers::max_context);
    let positions =
        positions.or(section.get("positions").and_then(Value::as_integer)).or_else(|| {
            let fields = ["n_positions", "max_position_embeddings"];
            fields.iter().find_map(|field| config.get(*field)?.as_i64())
        });
    // The two texts of a pair share the context.
    let published =
        embedding.max_tokens.map(|tokens| tokens.saturating_mul(1 + i64::from(has_text_pairs)));
    let has_alphabet = base.as_ref().is_some_and(|base| base.alphabet.is_some());
    length::complete(job, length::BaseLimits { positions, published, has_alphabet }, on_note)?;
    let data = job.entry("data").or_insert_with(|| Table::new().into());
    let text =
        data.as_table_mut().and_then(|data| data.get_mut("text")).and_then(Value::as_table_mut);
    let text = text.ok_or("the base model needs text data: specify the column in data.text")?;
    embedding.complete_text(text, on_note)?;
    if task == Some(Task::Seq2seq) && text.get("chat").is_some_and(Value::is_str) {
        // In an encoder-decoder model the prompt goes to the encoder and the answer to the decoder, so no chat
        // template has to separate them.
        text.remove("chat");
    }
    let sets_end = text.contains_key("end");
    let is_chat = chat::apply(text, &model.folder)?;
    // A base model has an alphabet if its tokens are single characters, such as amino acids.
    if has_alphabet {
        text.entry("tokenizer").or_insert(transformers::alphabet(&model.folder)?.0.into());
        choose_optimiser(job);
        return Ok(description);
    }
    let path = model.folder.join(TOKENIZER);
    let has_tokenizer = text.contains_key("tokenizer") || text.contains_key("tokeniser");
    if !has_tokenizer || is_pinned {
        let vocabulary = Vocabulary::from_file(&path).map_err(|error| error.to_string())?;
        let stop_tokens = StopTokens::read(&model.folder, &config, &vocabulary)?;
        let marker = text.get("end").and_then(Value::as_str).filter(|_| is_chat && !sets_end);
        if let Some((marker, end)) =
            marker.zip(marker.and_then(|text| stop_tokens.replacement_for(text)))
        {
            on_note(&format!(
                "the base model does not stop at its chat template's {marker:?}, so answers end with {end} \
                 (data.text.end)"
            ));
            text.insert("end".into(), end.into());
        }
        match stop_tokens.non_default_end().filter(|_| is_decoder && !text.contains_key("end")) {
            // Do not add the end token to a pinned job, but warn instead, because the job must be simulated exactly as
            // it would be submitted.
            Some(end) if has_tokenizer => on_note(&format!(
                "the base model ends texts with {end}, but this job trains it to end with another token: add end = \
                 {end:?} to [data.text]"
            )),
            Some(end) => _ = text.insert("end".into(), end.into()),
            None => {}
        }
        let reader = match task {
            _ if !is_decoder => Reader::Encoder,
            Some(Task::Seq2seq) => Reader::EncoderDecoder,
            _ if is_chat => Reader::ChatDecoder,
            _ => Reader::Decoder,
        };
        if !has_tokenizer {
            let embeddings = base.as_ref().map(|base| base.architecture.vocabulary);
            let embeddings =
                embeddings.or_else(|| u32::try_from(config.get("vocab_size")?.as_u64()?).ok());
            tokenization::complete(text, reader, &path, &vocabulary, embeddings)?;
        } else if let Some(warning) = tokenization::warning(text, reader, &vocabulary) {
            on_note(warning);
        }
    }
    choose_optimiser(job);
    Ok(description)
}

/// Selects Adam for adapters if a job outside the tuning recipe sets a learning rate but no optimiser.
fn choose_optimiser(job: &mut Table) {
    let layers = job.get("model").and_then(|model| model.get("lora")?.get("layers")?.as_integer());
    // A classifier's number of passes decides only its schedule.
    let has_label = job.get("data").is_some_and(|data| data.get("label").is_some());
    let has_recipe = job.get("passes").is_some_and(|passes| passes.is_str() || !has_label);
    // With `lora.layers = 0` there are no adapters, and only the classification head is trained.
    if layers == Some(0) || has_recipe {
        return;
    }
    let Some(training) = job.get_mut("training").and_then(Value::as_table_mut) else { return };
    let has_any = |names: &[&str]| names.iter().any(|name| training.contains_key(*name));
    let optimiser_keys = ["optimiser", "optimizer", "momentum", "server", "local"];
    if has_any(&["learning_rate", "final_learning_rate"]) && !has_any(&optimiser_keys) {
        training.insert("optimiser".into(), "adam".into());
        training.insert("momentum".into(), 0.9.into());
    }
}

/// A base's `config.json` and weights, with their hashes.
fn public_files(model: &Model) -> Result<Vec<PublicFile>, String> {
    let names = list_weight_files(&model.folder).map_err(|error| error.to_string())?;
    [CONFIG.to_owned()].into_iter().chain(names).map(|name| public_file(model, name)).collect()
}

/// A base's companion files, with their hashes.
fn companion_files(model: &Model) -> Result<Vec<PublicFile>, String> {
    let names = list_companions(&model.folder)
        .map_err(|error| format!("{}: {error}", model.folder.display()))?;
    names.into_iter().map(|name| public_file(model, name)).collect()
}

fn public_file(model: &Model, name: String) -> Result<PublicFile, String> {
    let path = model.folder.join(&name);
    let bytes = path.metadata().map_err(|error| format!("{}: {error}", path.display()))?.len();
    let sha256 = file_sha256(&path).map_err(|error| error.to_string())?;
    Ok(PublicFile { name, bytes, sha256 })
}

/// Describes a base model's size, licence and commit.
fn summary(model: &Model, parameters: u64, files: &[PublicFile]) -> String {
    format!(
        "{} million parameters, {} MB{}{}",
        parameters / 1_000_000,
        files.iter().map(|file| file.bytes).sum::<u64>() / 1_000_000,
        model.licence.as_ref().map_or(String::new(), |licence| format!(", licence {licence}")),
        model.revision.as_ref().map_or(String::new(), |commit| format!(
            ", commit {}",
            &commit[..12.min(commit.len())]
        )),
    )
}

/// Completes a job's `model` section for a decoder, and returns a description of the base.
fn complete_decoder(
    section: &mut Table,
    model: &Model,
    (config, name): (&Json, &str),
    defaults: AdapterDefaults,
    on_note: &mut dyn FnMut(&str),
) -> Result<String, String> {
    let network = DecoderNetwork::from_config(config)
        .map_err(|problem| format!("its {CONFIG}: {problem}"))?;
    let (files, pinned) = (public_files(model)?, pinned::<Resolved>(section)?);
    let description = summary(model, network.parameter_count(), &files);
    pinned.iter().try_for_each(|pinned| check_pinned(&pinned.files, &files, &model.folder))?;
    let size = BaseSize { width: network.width, layers: network.layers };
    let (revision, licence) = (model.revision.clone(), model.licence.clone());
    let companions = companion_files(model)?;
    let resolved = pinned.unwrap_or(Resolved { revision, licence, network, files, companions });
    let resolved = Value::try_from(resolved).map_err(|error| error.to_string())?;
    defaults.fill_language_model(section, (model, size), on_note)?;
    section.insert("family".into(), "pretrained".into());
    section.insert("base".into(), name.into());
    section.insert("resolved".into(), resolved);
    Ok(description)
}
