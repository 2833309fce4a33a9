//! Gives a job the pooling, normalisation, text length and prompts that its encoder was published with.
//!
//! They are in the files of the sentence-transformers library. An encoder without those files keeps the job's defaults.

use std::path::Path;

use serde_json::Value as Json;
use toml::{Table, Value};
use tributary_hub_client::{
    CONFIG, MODULES, PROMPTS_CONFIG, SENTENCE_CONFIG, TOKENIZER, TOKENIZER_CONFIG, is_commit,
};
use tributary_job::family::Pooling;

use super::template::optional_json;

const REMEDY: &str = "Choose another encoder, or set model.pooling to \"mean\" or \"first\" to use this one's transformer \
                      without it";

/// The sentence with which the model cards of E5, and of encoders that were tuned from it, state its prompts.
const E5_INSTRUCTION: &str = r#"should start with "query: " or "passage: ""#;

/// The SHA-256 of the weights of e5-small-v2 and e5-base-v2, which identify a copy that has lost its name and its card.
const E5_WEIGHTS: [&str; 2] = [
    "45bfa60070649aae2244fbc9d508537779b93b6f353c17b0f95ceccb1c5116c1",
    "d0d559c47d5f71b1d280b13b62a2657f3e3bc70c0786f9ab91a36545e6a8f693",
];

/// How an encoder computes the embedding of a text.
#[derive(Debug, Default)]
pub(super) struct Embedding {
    pooling: Pooling,
    normalises: bool,
    /// Whether the tokens of a prompt are left out of the mean.
    excludes_prompt: bool,
    /// The most tokens that the encoder reads of a text.
    pub max_tokens: Option<i64>,
    /// The content of [`PROMPTS_CONFIG`].
    prompts: Json,
}

impl Embedding {
    /// Reads the files of the encoder `name` in `folder`. `model` is the job's section; if it sets `pooling`, the steps
    /// that a job cannot compute are left out instead of refused.
    pub fn read(folder: &Path, name: &str, model: &Table) -> Result<Self, String> {
        let refuse = |step: String| {
            let problem = format!(
                "the base model computes embeddings with {step}, which is not supported. {REMEDY}"
            );
            if model.contains_key("pooling") { Ok(()) } else { Err(problem) }
        };
        let settings = optional_json(&folder.join(SENTENCE_CONFIG))?;
        let mut embedding = Self {
            max_tokens: settings["max_seq_length"].as_i64().or(tokenizer_limit(folder)?),
            prompts: read_prompts(folder, name, model)?,
            ..Self::default()
        };
        for (kind, path) in list_modules(folder)? {
            match kind.as_str() {
                "Transformer" => {}
                "Normalize" => embedding.normalises = true,
                "Pooling" => {
                    let pooling = optional_json(&folder.join(&path).join(CONFIG))?;
                    embedding.excludes_prompt = pooling["include_prompt"] == false;
                    match list_pooling_modes(&pooling).join(" and ").as_str() {
                        "mean" | "mean_tokens" => {}
                        "cls" | "cls_token" => embedding.pooling = Pooling::First,
                        "" => refuse(format!("a pooling that {path}/{CONFIG} does not state"))?,
                        other => refuse(format!("the pooling mode {other} ({path}/{CONFIG})"))?,
                    }
                }
                other => refuse(format!("a {other} module ({MODULES})"))?,
            }
        }
        if settings["do_lower_case"] == true && !lowers_case(&folder.join(TOKENIZER))? {
            refuse(format!("do_lower_case ({SENTENCE_CONFIG})"))?;
        }
        Ok(embedding)
    }

    /// Fills in the settings that the job's `model` section omits.
    pub fn complete_model(&self, model: &mut Table) -> Result<(), String> {
        if !self.pooling.is_mean() {
            let pooling = Value::try_from(self.pooling).map_err(|error| error.to_string())?;
            model.entry("pooling").or_insert(pooling);
        }
        // The cosine similarity of a pair does not depend on the embeddings' lengths.
        if self.normalises && model.get("pairs") != Some(&Value::Boolean(true)) {
            model.entry("normalise").or_insert(true.into());
        }
        Ok(())
    }

    /// Fills in the prefixes that the job's `data.text` section omits, and removes empty ones.
    pub fn complete_text(
        &self,
        text: &mut Table,
        on_note: &mut dyn FnMut(&str),
    ) -> Result<(), String> {
        let prompt =
            |name: &str| self.prompts["prompts"][name].as_str().filter(|text| !text.is_empty());
        let default = self.prompts["default_prompt_name"].as_str().and_then(prompt);
        let document = ["document", "passage", "corpus"].into_iter().find_map(prompt);
        let prefixes = if text.contains_key("pair") {
            vec![("prefix", prompt("query").or(default)), ("pair_prefix", document.or(default))]
        } else {
            let for_classes = ["classification", "Classification"].into_iter().find_map(prompt);
            // An encoder that has prompts for both queries and documents has never read a text without one.
            vec![("prefix", default.or(for_classes).or(document.and(prompt("query"))))]
        };
        if prefixes.iter().all(|(key, prefix)| prefix.is_none() && !text.contains_key(*key))
            && let Some(query) = prompt("query")
        {
            on_note(&format!(
                "the encoder's prompt {query:?} is meant for search, and is not used: data.text.prefix sets one"
            ));
        }
        for (key, prefix) in prefixes {
            if let Some(prefix) = prefix.filter(|_| !text.contains_key(key)) {
                on_note(&format!(
                    "the encoder reads {prefix:?} before each text (data.text.{key})"
                ));
                text.insert(key.into(), prefix.into());
            }
            if text.get(key).and_then(Value::as_str) == Some("") {
                text.remove(key);
            }
            if self.excludes_prompt && self.pooling.is_mean() && text.contains_key(key) {
                return Err(format!(
                    "the base model leaves its prompt out of the pooling (include_prompt), which is not supported. \
                     Choose another encoder, or set data.text.{key} = \"\" to use it without a prompt"
                ));
            }
        }
        Ok(())
    }
}

/// Returns the kind and the subfolder of each step of the encoder.
fn list_modules(folder: &Path) -> Result<Vec<(String, String)>, String> {
    let modules = optional_json(&folder.join(MODULES))?;
    let Some(modules) = modules.as_array() else {
        let has_pooling = folder.join("1_Pooling").join(CONFIG).is_file();
        return Ok(Vec::from_iter(
            has_pooling.then(|| ("Pooling".to_owned(), "1_Pooling".to_owned())),
        ));
    };
    let describe = |module: &Json| {
        let class = module["type"].as_str().unwrap_or_default();
        // A class from outside the library is the model's own code, and keeps its whole name.
        let kind = class.rsplit('.').next().filter(|_| class.starts_with("sentence_transformers."));
        (kind.unwrap_or(class).to_owned(), module["path"].as_str().unwrap_or_default().to_owned())
    };
    Ok(modules.iter().map(describe).collect())
}

/// Returns the modes that a pooling module's settings select: by name, or with one flag for each.
fn list_pooling_modes(settings: &Json) -> Vec<&str> {
    match &settings["pooling_mode"] {
        Json::String(mode) => vec![mode.as_str()],
        Json::Array(modes) => modes.iter().filter_map(Json::as_str).collect(),
        _ => {
            let flags =
                settings.as_object().into_iter().flatten().filter(|(_, is_set)| **is_set == true);
            flags.filter_map(|(key, _)| key.strip_prefix("pooling_mode_")).collect()
        }
    }
}

/// Returns the tokenizer's limit, in which newer releases of sentence-transformers save the length, unless it only repeats
/// the architecture's. RoBERTa has two positions that no token uses.
fn tokenizer_limit(folder: &Path) -> Result<Option<i64>, String> {
    let limit = optional_json(&folder.join(TOKENIZER_CONFIG))?["model_max_length"].as_i64();
    let positions = optional_json(&folder.join(CONFIG))?["max_position_embeddings"].as_i64();
    let usable = positions.unwrap_or(i64::MAX).saturating_sub(2);
    Ok(limit.filter(|limit| (1..usable).contains(limit)))
}

/// Reads an encoder's prompts. E5 states them only in the text of its model card.
fn read_prompts(folder: &Path, name: &str, model: &Table) -> Result<Json, String> {
    let settings = optional_json(&folder.join(PROMPTS_CONFIG))?;
    let mut prompts = settings["prompts"].as_object().into_iter().flatten();
    if prompts.all(|(_, prompt)| prompt == "") && is_e5(folder, name, model)? {
        return Ok(
            serde_json::json!({ "prompts": { "query": "query: ", "passage": "passage: " } }),
        );
    }
    Ok(settings)
}

/// Recognises E5 by its name, the names of its folder and of its origin, its model card or its weights.
fn is_e5(folder: &Path, name: &str, model: &Table) -> Result<bool, String> {
    let config = optional_json(&folder.join(CONFIG))?;
    let real_folder = folder.canonicalize().unwrap_or_default();
    let origin = config["_name_or_path"].as_str().unwrap_or_default();
    let has_name = |path: &str| {
        // Caches keep a model in OWNER--NAME/COMMIT or in models--OWNER--NAME/snapshots/COMMIT.
        let is_name = |part: &&str| !["", "snapshots"].contains(part) && !is_commit(part);
        let name = path.rsplit('/').find(is_name).and_then(|part| part.rsplit("--").next());
        let name = name.unwrap_or_default().to_lowercase();
        name.trim_start_matches("multilingual-").starts_with("e5-") && !name.contains("instruct")
    };
    let card = std::fs::read_to_string(folder.join("README.md")).unwrap_or_default();
    let weights = model.get("base").and_then(Value::as_str).unwrap_or_default();
    Ok([name, origin, &*real_folder.to_string_lossy()].into_iter().any(has_name)
        || card.contains(E5_INSTRUCTION)
        || E5_WEIGHTS.contains(&weights))
}

/// Returns whether a tokenizer itself converts texts to lower case.
fn lowers_case(tokenizer: &Path) -> Result<bool, String> {
    let tokenizer = optional_json(tokenizer)?;
    let normalizer = &tokenizer["normalizer"];
    let mut steps = normalizer["normalizers"].as_array().into_iter().flatten().chain([normalizer]);
    Ok(steps.any(|step| step["type"] == "Lowercase" || step["lowercase"] == true))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Completes the sections `model` and `data.text` for an encoder with these modules and files.
    fn complete(
        (name, modules): (&str, &[&str]),
        files: &[(&str, Json)],
        [model, text]: [&str; 2],
    ) -> Result<String, String> {
        let folder = tempfile::tempdir().unwrap();
        std::fs::create_dir(folder.path().join("1_Pooling")).unwrap();
        let module = |kind| json!({ "type": format!("sentence_transformers.models.{kind}"), "path": format!("1_{kind}") });
        let modules = (MODULES, modules.iter().map(module).collect());
        for (file, content) in files.iter().chain([&modules]) {
            std::fs::write(folder.path().join(file), content.to_string()).unwrap();
        }
        let [mut model, mut text]: [Table; 2] = [model, text].map(|table| table.parse().unwrap());
        let embedding = Embedding::read(folder.path(), name, &model)?;
        embedding.complete_model(&mut model)?;
        embedding.complete_text(&mut text, &mut |_| ())?;
        let mut lines: Vec<_> =
            model.iter().chain(&text).map(|(key, value)| format!("{key}={value}")).collect();
        lines.sort();
        Ok(lines.join(" "))
    }

    fn pooling(settings: Json) -> [(&'static str, Json); 1] {
        [("1_Pooling/config.json", settings)]
    }

    #[test]
    fn pooling_and_normalisation_follow_the_files_unless_the_job_sets_them() {
        let encoder = ("bge", &["Transformer", "Pooling", "Normalize"][..]);
        let flags = json!({ "pooling_mode_cls_token": true, "pooling_mode_mean_tokens": false });
        for files in [flags, json!({ "pooling_mode": "cls" })].map(pooling) {
            assert_eq!(
                complete(encoder, &files, ["", ""]).unwrap(),
                "normalise=true pooling=\"first\""
            );
            let own = complete(encoder, &files, ["pooling = 'mean'\nnormalise = false", ""]);
            assert_eq!(own.unwrap(), "normalise=false pooling=\"mean\"");
        }
    }

    #[test]
    fn prompts_become_prefixes() {
        let with = |name, prompts: Json, text| {
            complete((name, &[]), &[(PROMPTS_CONFIG, prompts)], ["", text]).unwrap()
        };
        assert_eq!(with("intfloat/e5-small-v2", json!({}), ""), "prefix=\"query: \"");
        assert_eq!(with("intfloat/e5-small-v2", json!({}), "prefix = ''"), "");
        assert_eq!(
            with("/models/multilingual-e5-base/", json!({}), "pair = 'b'"),
            "pair=\"b\" pair_prefix=\"passage: \" prefix=\"query: \""
        );
        let mut prompts = json!({ "prompts": { "query": "Search: ", "own": "Own: " } });
        assert_eq!(with("other", prompts.clone(), ""), "");
        prompts["default_prompt_name"] = "own".into();
        assert_eq!(with("other", prompts, ""), "prefix=\"Own: \"");
    }

    #[test]
    fn e5_keeps_its_prompt_in_any_folder() {
        let has_prompt = |name: &str, (file, text): (&str, &str), base: &str| {
            let folder = tempfile::tempdir().unwrap();
            std::fs::write(folder.path().join(file), text).unwrap();
            let model = Table::from_iter([("base".to_owned(), Value::from(base))]);
            Embedding::read(folder.path(), name, &model).unwrap().prompts["prompts"]["query"]
                == "query: "
        };
        let (plain, commit) = ((CONFIG, "{}"), "0f".repeat(20));
        let cached = |name| format!("/hub/models--intfloat--{name}/snapshots/{commit}");
        assert!(has_prompt(&cached("multilingual-e5-large"), plain, ""));
        assert!(!has_prompt(&cached("multilingual-e5-large-instruct"), plain, ""));
        assert!(has_prompt("own", (CONFIG, r#"{"_name_or_path": "intfloat/e5-large"}"#), ""));
        let card = r#"# Each input text should start with "query: " or "passage: "."#;
        assert!(has_prompt("own", ("README.md", card), ""));
        assert!(has_prompt("own", plain, E5_WEIGHTS[0]));
        assert!(!has_prompt("/e5-study/minilm", plain, ""));
    }

    #[test]
    fn the_length_is_the_librarys_or_else_the_tokenizers() {
        let folder = tempfile::tempdir().unwrap();
        let length_with = |file: &str, text: &str| {
            std::fs::write(folder.path().join(file), text).unwrap();
            Embedding::read(folder.path(), "own", &Table::new()).unwrap().max_tokens
        };
        assert_eq!(length_with(CONFIG, r#"{"max_position_embeddings": 514}"#), None);
        assert_eq!(length_with(TOKENIZER_CONFIG, r#"{"model_max_length": 512}"#), None);
        let unlimited = r#"{"model_max_length": 1000000000000000019884624838656}"#;
        assert_eq!(length_with(TOKENIZER_CONFIG, unlimited), None);
        assert_eq!(length_with(TOKENIZER_CONFIG, r#"{"model_max_length": 64}"#), Some(64));
        assert_eq!(length_with(SENTENCE_CONFIG, r#"{"max_seq_length": 128}"#), Some(128));
    }

    #[test]
    fn steps_that_a_job_cannot_compute_are_refused_by_name() {
        let two_modes =
            json!({ "pooling_mode_mean_tokens": true, "pooling_mode_max_tokens": true });
        for (modules, files, expected) in [
            (["Dense"], pooling(json!({})), "a Dense module"),
            (["Pooling"], pooling(two_modes), "max_tokens"),
            (["Pooling"], pooling(json!({ "pooling_mode": "lasttoken" })), "lasttoken"),
            (
                ["Transformer"],
                [(SENTENCE_CONFIG, json!({ "do_lower_case": true }))],
                "do_lower_case",
            ),
        ] {
            let error = complete(("other", &modules), &files, ["", ""]).unwrap_err();
            assert!(error.contains(expected), "{error}");
            complete(("other", &modules), &files, ["pooling = 'mean'", ""]).unwrap();
        }
        let files = pooling(json!({ "pooling_mode": "mean", "include_prompt": false }));
        let error = complete(("e5-own", &["Pooling"]), &files, ["", ""]).unwrap_err();
        assert!(error.contains("include_prompt"), "{error}");
    }
}
