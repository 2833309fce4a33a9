//! Pins a base model for the transformers trainer, by recording the model's file hashes and architecture in the job.
//! That trainer derives the architecture from `config.json`.

use std::cell::OnceCell;
use std::io::Write as _;
use std::path::Path;
use std::process::{Command, Stdio};

use serde_json::Value as Json;
use toml::{Table, Value};
use tributary_hub_client::{Model, PREPROCESSOR_CONFIG, VOCABULARY, input_file, read_json};
use tributary_job::family::pretrained::DecoderNetwork;
use tributary_job::family::transformers::{Alphabet, Architecture, NAME, PinnedBase, Pixels, Task};
use tributary_job::spec::recipe::BaseSize;
use tributary_training::remote::transformers_program;

use super::adapters::{AdapterDefaults, fill_classifier};
use super::{check_pinned, companion_files, encoder, pinned, public_files, summary};

/// Decides whether a job's base model needs the transformers trainer, and asks that trainer for the model's
/// architecture at most once.
pub(super) struct Inspector {
    /// Whether the job sets `family = "transformers"`.
    is_requested: bool,
    has_label: bool,
    described: OnceCell<Result<Architecture, String>>,
}

impl Inspector {
    pub(super) fn new(job: &Table) -> Self {
        let family = job.get("model").and_then(|model| model.get("family")?.as_str());
        let has_label = job.get("data").is_some_and(|data| data.get("label").is_some());
        Self { is_requested: family == Some(NAME), has_label, described: OnceCell::new() }
    }

    pub(super) fn is_needed(&self, config: &Json) -> bool {
        self.is_requested || why_built_in_trainers_cannot_run(config).is_some()
    }

    /// Returns the base model's architecture, as the transformers trainer reports it.
    pub(super) fn describe(&self, config: &Json) -> Result<Architecture, String> {
        let query_trainer = || {
            let program =
                transformers_program(None).map_err(
                    |missing| match why_built_in_trainers_cannot_run(config) {
                        Some(objection) => format!("{objection}. So {missing}"),
                        None => missing,
                    },
                )?;
            run_describe(&program, config, self.has_label)
        };
        self.described.get_or_init(query_trainer).clone()
    }

    /// Completes a job's `model` section. Returns the pinned base model and a one-line summary of it for the user.
    pub(super) fn complete(
        &self,
        section: &mut Table,
        model: &Model,
        (config, name): (&Json, &str),
        defaults: AdapterDefaults,
        on_note: &mut dyn FnMut(&str),
    ) -> Result<(PinnedBase, String), String> {
        let files = public_files(model)?;
        let base = match pinned::<PinnedBase>(section)? {
            Some(base) => check_pinned(&base.files, &files, &model.folder).map(|()| base)?,
            None => {
                let architecture = self.describe(config)?;
                let reads_images = architecture.task == Task::ImageClassification;
                let is_protein_model = input_file(config) == VOCABULARY;
                PinnedBase {
                    revision: model.revision.clone(),
                    licence: model.licence.clone(),
                    files,
                    companions: companion_files(model)?,
                    architecture,
                    alphabet: is_protein_model
                        .then(|| alphabet(&model.folder))
                        .transpose()?
                        .map(|found| found.1),
                    pixels: reads_images.then(|| pixels(&model.folder, config)).transpose()?,
                }
            }
        };
        let Architecture {
            model_type,
            task,
            parameters,
            maps: adaptable_layers,
            width,
            layers,
            ..
        } = &base.architecture;
        if task.has_head() {
            // By default, only the head is trained if the job uses differential privacy or no layer can have an
            // adapter.
            encoder::set_default_adapters(
                section,
                defaults.is_private || adaptable_layers.is_empty(),
            );
            fill_classifier(section)?;
        } else {
            let size = BaseSize { width: *width, layers: *layers };
            defaults.fill_language_model(section, (model, size), on_note)?;
        }
        section.insert("family".into(), NAME.into());
        section.insert("base".into(), name.into());
        section.insert("resolved".into(), Value::try_from(&base).map_err(|e| e.to_string())?);
        let description = format!(
            "{model_type} for the transformers trainer, {}",
            summary(model, *parameters, &base.files)
        );
        Ok((base, description))
    }
}

/// Returns why the built-in Rust trainers cannot run a base model, or `None` if one of them can.
fn why_built_in_trainers_cannot_run(config: &Json) -> Option<String> {
    match encoder::kind(config) {
        Some(kind) => encoder::check(kind, config).err(),
        None => DecoderNetwork::from_config(config).err(),
    }
}

fn run_describe(program: &Path, config: &Json, has_label: bool) -> Result<Architecture, String> {
    let failed = |error: std::io::Error| format!("cannot run {}: {error}", program.display());
    let mut command = Command::new(program);
    command.arg("describe").args(has_label.then_some("--labels"));
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().map_err(failed)?;
    // If the program exits without reading, its error is reported below.
    let _ = child.stdin.take().map(|mut input| input.write_all(config.to_string().as_bytes()));
    let output = child.wait_with_output().map_err(failed)?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        let last = stderr.lines().rfind(|line| !line.trim().is_empty());
        return Err(
            last.map_or_else(|| format!("{}: {}", program.display(), output.status), str::to_owned)
        );
    }
    serde_json::from_slice(&output.stdout).map_err(|error| {
        format!("{} has a different version from this program: {error}", program.display())
    })
}

/// Returns the maximum context length of a base model. A protein model needs two positions for its start and end
/// tokens.
pub(super) fn max_context(base: &PinnedBase) -> i64 {
    i64::from(base.architecture.positions) - if base.alphabet.is_some() { 2 } else { 0 }
}

/// Returns, for a protein model, the job's character tokenizer and the base model's token ID for each character. White
/// space maps to -1, which means that it is skipped.
pub(super) fn alphabet(folder: &Path) -> Result<(Table, Alphabet), String> {
    let path = folder.join(VOCABULARY);
    let text = std::fs::read_to_string(&path).map_err(|e| format!("{}: {e}", path.display()))?;
    let names: Vec<&str> = text.lines().map(str::trim).collect();
    let special = |name: &str| {
        let index = names.iter().position(|known| *known == name);
        index
            .map(|index| index as u32)
            .ok_or_else(|| format!("{} has no token {name}", path.display()))
    };
    let is_special = |name: &&str| name.starts_with('<') && name.ends_with('>');
    if let Some(name) = names.iter().find(|name| name.chars().count() > 1 && !is_special(name)) {
        return Err(format!(
            "{} has the token {name:?}; only single characters are supported",
            path.display()
        ));
    }
    let (mut characters, mut tokens) = (String::new(), Vec::new());
    for (token, name) in (0..).zip(&names).filter(|(_, name)| name.chars().count() == 1) {
        // Protein sequence files often mark regions by lower case. Both cases mean the same amino acid, so they get the
        // same token.
        let lower =
            Some(name.to_ascii_lowercase()).filter(|lower| !names.contains(&lower.as_str()));
        for spelling in [(*name).to_owned()].into_iter().chain(lower) {
            characters.push_str(&spelling);
            tokens.push(token);
        }
    }
    characters.push_str(" \t\r\n");
    // The four white space characters are skipped. The last entry is the token for all other characters.
    tokens.extend([-1, -1, -1, -1, special("<unk>")? as i32]);
    let tokenizer = Table::from_iter([
        ("kind".to_owned(), "characters".into()),
        ("characters".to_owned(), characters.into()),
    ]);
    Ok((tokenizer, Alphabet { tokens, first: special("<cls>")?, last: special("<eos>")? }))
}

/// The size and normalisation of the images that a base model expects.
pub(super) fn pixels(folder: &Path, config: &Json) -> Result<Pixels, String> {
    let settings = read_json(&folder.join(PREPROCESSOR_CONFIG)).map_err(|e| e.to_string())?;
    if let Some((key, value)) = unapplied_setting(&settings) {
        return Err(format!(
            "the base model prepares pictures with {key} = {value} ({PREPROCESSOR_CONFIG}), which is not supported: \
             choose another base model"
        ));
    }
    let side = |key: &str| {
        let sizes = ["crop_size", "size"].iter().filter_map(|name| settings.get(name));
        let mut sizes = sizes.chain(config.get("image_size"));
        let found = sizes
            .find_map(|size| size.get(key).or(size.get("shortest_edge")).unwrap_or(size).as_u64());
        found
            .and_then(|side| u32::try_from(side).ok())
            .ok_or(format!("the base model's {PREPROCESSOR_CONFIG} has no size"))
    };
    let channels = config.get("num_channels").and_then(Json::as_u64).unwrap_or(3).min(64) as usize;
    let normalises = settings.get("do_normalize").and_then(Json::as_bool).unwrap_or(true);
    let per_channel = |key: &str, neutral: f64| match settings.get(key) {
        _ if !normalises => Ok(vec![neutral; channels]),
        Some(Json::Array(values)) => Ok(values.iter().filter_map(Json::as_f64).collect()),
        Some(Json::Number(value)) => {
            Ok(value.as_f64().map(|value| vec![value; channels]).unwrap_or_default())
        }
        _ => Err(format!("the base model's {PREPROCESSOR_CONFIG} has no {key}")),
    };
    Ok(Pixels {
        height: side("height")?,
        width: side("width")?,
        mean: per_channel("image_mean", 0.0)?,
        std: per_channel("image_std", 1.0)?,
    })
}

/// Returns a setting that changes the values of pixels in another way than scaling them to `[0, 1]` and normalising them.
fn unapplied_setting(settings: &Json) -> Option<(&String, &Json)> {
    settings.as_object()?.iter().find(|(key, value)| match key.as_str() {
        "do_rescale" => **value == false,
        "rescale_factor" => {
            value.as_f64().is_some_and(|factor| (255.0 * factor - 1.0).abs() > 1e-4)
        }
        // A job resizes the whole picture, and has no segmentation maps.
        "do_normalize" | "do_resize" | "do_center_crop" | "do_convert_rgb" | "do_reduce_labels" => {
            false
        }
        // EfficientNet shifts the values, and divides them by their standard deviation twice.
        "rescale_offset" | "include_top" => **value == true,
        other => other.starts_with("do_") && **value == true,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn picture_settings_that_a_job_does_not_apply_are_refused_by_name() {
        let folder = tempfile::tempdir().unwrap();
        let read = |key: &str, value: &Json| {
            let mut settings = json!({ "size": 8, "image_mean": 0.5, "image_std": 0.5, "do_rescale": true,
                "rescale_factor": 1.0 / 255.0, "do_center_crop": true });
            settings[key] = value.clone();
            std::fs::write(folder.path().join(PREPROCESSOR_CONFIG), settings.to_string()).unwrap();
            pixels(folder.path(), &json!({}))
        };
        assert_eq!(read("do_flip_channel_order", &json!(false)).unwrap().height, 8);
        for (key, value) in [
            ("do_rescale", json!(false)),
            ("rescale_factor", json!(0.5)),
            ("do_flip_channel_order", json!(true)),
            ("rescale_offset", json!(true)),
        ] {
            let error = read(key, &value).unwrap_err();
            assert!(error.contains(&format!("{key} = {value}")), "{error}");
        }
    }
}
