//! Tests that a job which names a base model is completed with the base model's file hashes and network dimensions,
//! which every party verifies.

use tributary_data::language::byte_pairs::train_tokenizer;
use tributary_job::family::{EncoderKind, ModelSpec};
use tributary_job::spec::OptimiserKind;
use tributary_job::{JobSpec, WrittenJob};

use super::*;

const JOB: &str = r#"
name = "notes"
description = "d"
agencies = ["a", "b", "c"]
dataset = "notes"
[data.text]
prompt = "{kind}:"
answer = "note"
[model]
base = "base"
[privacy]
mode = "none"
"#;

/// Resolves `job` against a local base model whose `config.json` is `config`.
fn resolve_job(config: &Json, job: &str) -> Result<WrittenJob, String> {
    let text = pin(folder_with_base_model(config).path(), job)?;
    WrittenJob::from_toml(&text).map_err(|error| error.to_string())
}

fn folder_with_base_model(config: &Json) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let base = folder.path().join("base");
    std::fs::create_dir(&base).unwrap();
    std::fs::write(base.join(CONFIG), config.to_string()).unwrap();
    std::fs::write(base.join("model.safetensors"), "weights").unwrap();
    std::fs::write(
        base.join(TOKENIZER),
        train_tokenizer(&["a text".to_owned()], 257).unwrap().json,
    )
    .unwrap();
    folder
}

/// Returns the text of `job`, completed with the file hashes and network dimensions of the base model in `folder`.
fn pin(folder: &Path, job: &str) -> Result<String, String> {
    let path = folder.join("job.toml");
    std::fs::write(&path, job).unwrap();
    Ok(find(&path, &mut |_| ()).map_err(|error| error.to_string())?.unwrap().text)
}

fn gpt2() -> Json {
    serde_json::json!({ "model_type": "gpt2", "n_embd": 16, "n_head": 2, "n_layer": 2, "n_positions": 64, "vocab_size": 300 })
}

#[test]
fn a_merged_model_may_be_evaluated_but_not_tuned() {
    let folder = folder_with_base_model(&gpt2());
    let header = r#"{"__metadata__":{"format":"pt","tributary.job_hash":"0123456789abcdef"}}"#;
    let weights = [&(header.len() as u64).to_le_bytes()[..], header.as_bytes()].concat();
    std::fs::write(folder.path().join("base/model.safetensors"), weights).unwrap();
    let error = pin(folder.path(), JOB).unwrap_err();
    assert!(error.contains("merged model of job 0123456789ab, so"), "{error}");
    pin(folder.path(), &format!("{JOB}[training]\nrounds = 0\n")).unwrap();
}

#[test]
fn the_recipe_derives_alpha_from_the_matrices_in_the_blocks() {
    let folder = folder_with_base_model(&gpt2());
    let (mut header, mut values) = (serde_json::Map::new(), Vec::new());
    for (name, shape, size) in [
        ("wte.weight", vec![2, 2], 9.0f32),
        ("h.0.ln_1.weight", vec![4], 9.0),
        ("h.0.attn.c_attn.weight", vec![2, 2], 0.001),
        ("h.0.mlp.c_fc.weight", vec![2, 2], 0.052),
        ("h.1.mlp.c_fc.weight", vec![2, 2], 3.0),
    ] {
        let offsets = [values.len(), values.len() + 16];
        let tensor = serde_json::json!({ "dtype": "F32", "shape": shape, "data_offsets": offsets });
        header.insert(name.to_owned(), tensor);
        values.extend([size, -size, size, -size].iter().flat_map(|value| value.to_le_bytes()));
    }
    let header = Json::from(header).to_string();
    let weights = [&(header.len() as u64).to_le_bytes()[..], header.as_bytes(), &values].concat();
    std::fs::write(folder.path().join("base/model.safetensors"), weights).unwrap();
    // The median is twice the size of the reference base's weights.
    for (lora, expected, notes) in
        [("", (32, 32.0), 0), ("rank = 2", (2, 8.0), 0), ("alpha = 2", (32, 2.0), 1)]
    {
        let path = folder.path().join("job.toml");
        std::fs::write(&path, format!("passes = 'auto'\n{JOB}[model.lora]\n{lora}")).unwrap();
        let mut said = Vec::new();
        let text = find(&path, &mut |note| said.push(note.to_owned())).unwrap().unwrap().text;
        let ModelSpec::Pretrained(model) = JobSpec::from_toml(&text).unwrap().model else {
            panic!("{text}")
        };
        assert_eq!((model.lora.rank, model.lora.alpha), expected);
        assert_eq!(said.iter().filter(|note| note.contains("4.00 times")).count(), notes);
    }
}

#[test]
fn base_name_resolves_to_sizes_hashes_tokenizer_and_adapters() {
    let job = resolve_job(&gpt2(), JOB).unwrap();
    let ModelSpec::Pretrained(model) = &job.model else { panic!("{:?}", job.model) };
    assert_eq!((model.lora.rank, model.lora.alpha, model.lora.targets.len()), (8, 16.0, 6));
    assert_eq!((model.resolved.network.heads, model.resolved.files.len()), (2, 2));
    let text = job.data.text.as_ref().unwrap();
    assert_eq!(
        (text.context, text.tokenizer.vocabulary()),
        (64, 257),
        "the context is capped at the base model's context length"
    );
    let smaller =
        JOB.replace("base = \"base\"", "base = \"base\"\nlora = { rank = 2, targets = [\"up\"] }");
    let ModelSpec::Pretrained(model) = resolve_job(&gpt2(), &smaller).unwrap().model else {
        panic!()
    };
    assert_eq!((model.lora.rank, model.lora.alpha, model.lora.targets.len()), (2, 4.0, 1));
}

#[test]
fn bert_base_resolves_to_the_encoder_family() {
    let bert = serde_json::json!({ "model_type": "bert", "hidden_size": 16, "num_attention_heads": 2, "num_hidden_layers": 2,
        "intermediate_size": 32, "vocab_size": 300, "max_position_embeddings": 64, "layer_norm_eps": 1e-12 });
    let labelled = JOB.replace("prompt = \"{kind}:\"\nanswer", "column")
        + "[data.label]\ncolumn = \"kind\"\npositive = \"a\"\n";
    let job = resolve_job(&bert, &labelled).unwrap();
    let ModelSpec::Encoder(model) = &job.model else { panic!("{:?}", job.model) };
    // `base` is now the SHA-256 of the weights, in 64 hex digits.
    assert_eq!((model.heads, model.base.as_ref().map(String::len)), (2, Some(64)));
    let wrong = labelled.replace("base = \"base\"", "base = \"base\"\nheads = 4");
    let refused = resolve_job(&bert, &wrong).unwrap_err();
    assert!(refused.contains("model.heads is 4, but the base model has 2"), "{refused}");
}

#[test]
fn distilbert_and_roberta_are_recognised() {
    let labelled = JOB.replace("prompt = \"{kind}:\"\nanswer", "column")
        + "[data.label]\ncolumn = \"kind\"\npositive = \"a\"\n";
    let distilbert = serde_json::json!({ "model_type": "distilbert", "dim": 16, "n_heads": 2, "n_layers": 2,
        "hidden_dim": 32, "vocab_size": 300, "max_position_embeddings": 64, "activation": "gelu" });
    let mut roberta = serde_json::json!({ "model_type": "roberta", "hidden_size": 16, "num_attention_heads": 2,
        "num_hidden_layers": 2, "intermediate_size": 32, "vocab_size": 300, "max_position_embeddings": 66,
        "layer_norm_eps": 1e-5, "pad_token_id": 1, "type_vocab_size": 1 });
    for (config, kind) in [(&distilbert, EncoderKind::Distilbert), (&roberta, EncoderKind::Roberta)]
    {
        let ModelSpec::Encoder(model) = resolve_job(config, &labelled).unwrap().model else {
            panic!()
        };
        // RoBERTa reserves the first two of its 66 position embeddings, which leaves 64.
        assert_eq!((model.kind, model.positions, model.hidden), (kind, 64, 32));
    }
    roberta["layer_norm_eps"] = 1e-12.into();
    let refused = resolve_job(&roberta, &labelled).unwrap_err();
    assert!(refused.contains("layer_norm_eps"), "{refused}");
}

#[test]
fn adam_is_the_default_without_an_optimiser_or_local_training() {
    // Returns `((optimiser, learning rate), sampling rate)` after the defaults are resolved.
    let resolved_settings = |training: &str, privacy: &str| {
        let job =
            JOB.replace("[privacy]\nmode = \"none\"", &format!("{training}\n[privacy]\n{privacy}"));
        let job = resolve_job(&gpt2(), &job).unwrap();
        let job = job.resolve(&[5000, 5000, 5000]);
        let step = (job.training.optimiser, job.training.learning_rate);
        (step, job.privacy.sampling_rate)
    };
    let no_privacy = "mode = \"none\"";
    assert_eq!(resolved_settings("", no_privacy).0, (OptimiserKind::Adam, 3e-3));
    assert_eq!(
        resolved_settings("[training]\nlearning_rate = 0.01", no_privacy).0,
        (OptimiserKind::Adam, 0.01)
    );
    assert_eq!(
        resolved_settings("[training]\noptimiser = \"sgd\"", no_privacy).0,
        (OptimiserKind::Sgd, 0.5)
    );
    // With local training, the server averages the agencies' models, which is SGD with a learning rate of 1.
    let local = "[training.local]\nepochs = 1\nbatch_size = 8\nlearning_rate = 0.1";
    assert_eq!(resolved_settings(local, no_privacy).0, (OptimiserKind::Sgd, 1.0));
    let silo = resolved_settings(local, "mode = \"silo\"\nepsilon = 8.0\ndelta = 1e-6");
    assert_eq!(silo, ((OptimiserKind::Sgd, 1.0), 1.0));
}

#[test]
fn errors_name_the_unsupported_base_or_setting() {
    let mut other = gpt2();
    other["model_type"] = "mamba".into();
    for (config, job, expected) in [
        (&other, JOB.to_owned(), "mamba"),
        (&gpt2(), JOB.replace("[data.text]", "[data.x]"), "data.text"),
        (
            &gpt2(),
            JOB.replace("answer = \"note\"", "answer = \"note\"\ncontext = 65"),
            "reads 64 tokens",
        ),
        (&gpt2(), JOB.replace("{kind}", "{note}"), "must not contain the answer column"),
        (
            &gpt2(),
            JOB.replace("base = \"base\"", "base = \"base\"\nlora = { targets = [\"key\"] }"),
            "one fused layer in this base model",
        ),
    ] {
        let refused = resolve_job(config, &job).unwrap_err();
        assert!(refused.contains(expected), "{refused}");
    }
}

#[test]
fn a_pinned_job_stays_as_it_is_and_refuses_other_weights() {
    let folder = folder_with_base_model(&gpt2());
    let pinned = pin(folder.path(), JOB).unwrap();
    assert_eq!(pin(folder.path(), &pinned).unwrap(), pinned);
    std::fs::write(folder.path().join("base/model.safetensors"), "others!").unwrap();
    let refused = pin(folder.path(), &pinned).unwrap_err();
    assert!(
        refused.contains("model.safetensors is not the file that the job has pinned"),
        "{refused}"
    );
}

#[test]
fn end_token_of_texts_defaults_to_the_base_models_eos_token() {
    // Returns the job's `data.text.end` for a base model whose `eos_token_id` is `stops`.
    let end = |stops: Json, job: &str| {
        let folder = folder_with_base_model(&gpt2());
        let vocabulary =
            serde_json::json!({ "?": 0, "</s>": 1, "<|endoftext|>": 2, "<|im_end|>": 3 });
        let model =
            serde_json::json!({ "type": "WordLevel", "unk_token": "?", "vocab": vocabulary });
        for (file, content) in [
            (
                TOKENIZER,
                serde_json::json!({ "version": "1.0", "added_tokens": [], "model": model }),
            ),
            ("generation_config.json", serde_json::json!({ "eos_token_id": stops })),
            ("tokenizer_config.json", serde_json::json!({ "eos_token": "<|im_end|>" })),
        ] {
            std::fs::write(folder.path().join("base").join(file), content.to_string()).unwrap();
        }
        JobSpec::from_toml(&pin(folder.path(), job).unwrap()).unwrap().data.text.unwrap().end
    };
    assert_eq!(end(2.into(), JOB).as_deref(), Some("<|endoftext|>"));
    // Among several stop tokens, the `eos_token` of `tokenizer_config.json` is preferred.
    assert_eq!(end(serde_json::json!([2, 3]), JOB).as_deref(), Some("<|im_end|>"));
    assert_eq!(end(1.into(), JOB), None, "`data.text.end` stays unset for the default, `</s>`");
    let whole_texts = JOB.replace("prompt = \"{kind}:\"\nanswer", "column");
    assert_eq!(end(2.into(), &whole_texts).as_deref(), Some("<|endoftext|>"));
    assert_eq!(
        end(2.into(), &JOB.replace("[model]", "end = \".\"\n[model]")).as_deref(),
        Some(".")
    );
}

#[test]
fn answers_end_with_the_templates_marker_only_if_the_base_stops_there() {
    let folder = folder_with_base_model(&gpt2());
    let base = folder.path().join("base");
    let vocabulary = Vocabulary::from_file(&base.join(TOKENIZER)).unwrap();
    let template = "{% for m in messages %}{{ m.role }}:{{ m.content }}#{% endfor %}";
    std::fs::write(base.join("chat_template.jinja"), template).unwrap();
    let end = |stops: &[&str], setting: &str| {
        let ids: Vec<_> = stops.iter().map(|name| vocabulary.id(name).unwrap()).collect();
        let generation = serde_json::json!({ "eos_token_id": ids }).to_string();
        std::fs::write(base.join("generation_config.json"), generation).unwrap();
        let job = JOB.replace("[model]", &format!("chat = true\n{setting}\n[model]"));
        let job = JobSpec::from_toml(&pin(folder.path(), &job).unwrap()).unwrap();
        assert_eq!(job.model.companions().len(), 2);
        job.data.text.unwrap().end.unwrap()
    };
    assert_eq!([end(&["$", "#"], ""), end(&["$"], ""), end(&["$"], "end = '#'")], ["#", "$", "#"]);
}

#[test]
fn an_encoder_is_pinned_with_its_pooling_unless_its_model_had_none() {
    let bert = serde_json::json!({ "model_type": "bert", "hidden_size": 16, "num_attention_heads": 2, "num_hidden_layers": 2,
        "intermediate_size": 32, "vocab_size": 300, "max_position_embeddings": 64 });
    let folder = folder_with_base_model(&bert);
    let base = folder.path().join("base");
    std::fs::create_dir(base.join("1_Pooling")).unwrap();
    std::fs::write(base.join("1_Pooling/config.json"), r#"{"pooling_mode": "cls"}"#).unwrap();
    std::fs::write(base.join("sentence_bert_config.json"), r#"{"max_seq_length": 24}"#).unwrap();
    let labelled = JOB.replace("prompt = \"{kind}:\"\nanswer", "prefix = 'a: '\ncolumn")
        + "[data.label]\ncolumn = \"kind\"\npositive = \"a\"\n";
    let mut job = WrittenJob::from_toml(&pin(folder.path(), &labelled).unwrap()).unwrap();
    assert!(!job.model.pooling().is_mean() && job.data.text.as_ref().unwrap().context == 24);
    assert!(job.unpin_base_details() && job.model.pooling().is_mean());
}

#[test]
fn defaults_train_for_at_most_one_epoch_on_a_large_corpus() {
    let private = JOB.replace("mode = \"none\"", "mode = \"record\"\nepsilon = 8.0\ndelta = 1e-7");
    // A private job on a million records has enough of them with less than one pass.
    for (job, records, expected) in
        [(JOB, 40_000, 1.0), (JOB, 400_000, 1.0), (&private, 1_000_000, 0.72)]
    {
        let job =
            resolve_job(&gpt2(), job).unwrap().resolve(&[records / 2, records / 4, records / 4]);
        let passes = f64::from(job.training.rounds) * job.privacy.sampling_rate;
        assert!((0.95..=1.05).contains(&(passes / expected)), "{records}: {passes}");
    }
}

/// Pins a job on a base model with five embeddings, whose tokenizer has these further tokens and may put `<s>` before
/// a text. `text` replaces the lines of the prompt and the answer. Returns the folder and the pinned job.
fn pin_with_tokenizer(has_start: bool, added: &[&str], text: &str) -> (tempfile::TempDir, String) {
    let mut config = gpt2();
    config["vocab_size"] = 5.into();
    let folder = folder_with_base_model(&config);
    let special = |(id, name): (usize, &&str)| {
        serde_json::json!({ "id": id, "content": name, "special": true, "single_word": false, "lstrip": false,
            "rstrip": false, "normalized": false })
    };
    let added: Vec<_> =
        ["<s>", "</s>", "<u>"].iter().chain(added).enumerate().map(special).collect();
    let single = serde_json::json!([{ "SpecialToken": { "id": "<s>", "type_id": 0 } }, { "Sequence": { "id": "A", "type_id": 0 } }]);
    let start = serde_json::json!({ "type": "TemplateProcessing", "single": single, "pair": single,
        "special_tokens": { "<s>": { "id": "<s>", "ids": [0], "tokens": ["<s>"] } } });
    let vocab = serde_json::json!({ "<s>": 0, "</s>": 1, "<u>": 2, "?": 3, "a": 4 });
    let tokenizer = serde_json::json!({ "added_tokens": added, "post_processor": has_start.then_some(start),
        "model": { "type": "WordLevel", "unk_token": "?", "vocab": vocab } });
    std::fs::write(folder.path().join("base").join(TOKENIZER), tokenizer.to_string()).unwrap();
    let template = "{% for m in messages %}[{{ m.role }}]{{ m.content }}</s>{% endfor %}";
    std::fs::write(folder.path().join("base/chat_template.jinja"), template).unwrap();
    let job = pin(folder.path(), &JOB.replace("prompt = \"{kind}:\"\nanswer", text)).unwrap();
    (folder, job)
}

#[test]
fn tokenization_is_written_only_where_it_changes_the_tokens() {
    use tributary_job::spec::Tokenization::{Chat, Text};
    for (has_start, added, text, expected) in [
        (true, &[][..], "column", Some(Text)),
        (false, &[], "column", None),
        (false, &["<image>"], "column", Some(Text)),
        (false, &["<image>"], "messages", Some(Chat)),
        (true, &[], "messages", None),
        (true, &[], "prompt = '{kind}'\nanswer", None),
        (true, &[], "prompt = '<s>{kind}'\nanswer", None),
        (true, &[], "prompt = '<u>{kind}'\nanswer", Some(Text)),
        (true, &[], "chat = true\nprompt = '{kind}'\nanswer", Some(Chat)),
    ] {
        let job = JobSpec::from_toml(&pin_with_tokenizer(has_start, added, text).1).unwrap();
        let found = job.data.text.unwrap();
        assert_eq!(
            found.omit_first_separator,
            !has_start && text == "column",
            "{has_start} {text}"
        );
        assert_eq!((found.tokenization, found.vocabulary()), (expected, 5), "{has_start} {text}");
    }
}

#[test]
fn plain_texts_keep_their_first_separator_if_the_earlier_model_had_it() {
    let current = WrittenJob::from_toml(&pin_with_tokenizer(false, &[], "column").1).unwrap();
    let mut older = current.clone();
    older.unpin_base_details();
    assert!(older.data.keeps_first_separator());
    for earlier in [&current, &older] {
        let mut later = current.data.clone();
        later.inherit_first_separator(&earlier.data);
        assert_eq!(later, earlier.data);
    }
}

#[test]
fn pinned_job_gets_a_note_only_if_it_does_not_say_how_texts_begin() {
    let (folder, current) = pin_with_tokenizer(false, &[], "column");
    for setting in ["omit_first_separator = true\n", "omit_first_separator = false\n", ""] {
        let job = current.replace("omit_first_separator = true\n", setting);
        let (path, mut notes) = (folder.path().join("pinned.toml"), String::new());
        std::fs::write(&path, &job).unwrap();
        assert_eq!(find(&path, &mut |note| notes += note).unwrap().unwrap().text, job);
        assert_eq!(notes.contains("add omit_first_separator"), setting.is_empty(), "{notes}");
    }
}

#[test]
fn first_separator_cannot_be_omitted_before_a_prompt() {
    let job = pin_with_tokenizer(false, &[], "prompt = '{kind}'\nanswer").1;
    let job = job.replace("[data.text]\n", "[data.text]\nomit_first_separator = true\n");
    let error = JobSpec::from_toml(&job).unwrap_err().to_string();
    assert!(error.contains("applies only to a decoder's plain texts"), "{error}");
}

#[test]
fn job_that_was_pinned_without_the_start_token_stays_unchanged_with_a_note() {
    let (folder, current) = pin_with_tokenizer(true, &[], "column");
    let earlier = current.replace("tokenization = \"text\"\n", "");
    assert_ne!(earlier, current);
    for (job, has_note) in [(current, false), (earlier, true)] {
        let (path, mut notes) = (folder.path().join("pinned.toml"), String::new());
        std::fs::write(&path, &job).unwrap();
        assert_eq!(find(&path, &mut |note| notes += note).unwrap().unwrap().text, job);
        assert_eq!(notes.contains("pin the unpinned job file again"), has_note, "{notes}");
    }
}

#[test]
fn context_and_windows_follow_from_the_length_and_the_base() {
    let mut config = gpt2();
    config["n_positions"] = 2048.into();
    let private = JOB.replace("\"none\"", "\"record\"\nepsilon = 8.0\ndelta = 1e-6");
    let documents = private.replace("prompt = \"{kind}:\"\nanswer", "column");
    let persons = documents
        .replace("\"record\"", "\"person\"")
        .replace("[data.text]", "[data]\nperson_column = 'id'\n[data.text]");
    let bounded = documents.replace("[data.text]", "[data]\nmax_windows_per_text = 2\n[data.text]");
    let resolve = |job: &str, lines: &str| {
        resolve_job(&config, &job.replace("[model]", &format!("{lines}\n[model]")))
    };
    for (job, lines, context, windows) in [
        (&private, "", 256, None),
        (&private, "characters = 100", 256, None),
        (&private, "characters = 4000", 1280, None),
        (&private, "characters = 4294967295", 2048, None),
        (&documents, "", 256, None),
        (&documents, "characters = 100", 256, Some(1)),
        (&documents, "characters = 15000", 512, Some(8)),
        (&documents, "characters = 15000\ncontext = 1024", 1024, Some(4)),
        (&documents, "characters = 4294967295", 512, Some(256)),
        (&persons, "characters = 15000", 512, Some(32)),
        (&bounded, "characters = 15000", 512, Some(2)),
    ] {
        let data = resolve(job, lines).unwrap().data;
        assert_eq!(
            (data.text.unwrap().context, data.max_windows_per_text),
            (context, windows),
            "{lines}{job}"
        );
    }
}

#[test]
fn text_marks_are_honoured_unless_they_are_turned_off() {
    let honours = |text_marks| {
        let mut job = resolve_job(&gpt2(), JOB).unwrap();
        job.data.text_marks = text_marks;
        job.resolve(&[1000; 3]).data.honours_text_marks()
    };
    assert_eq!([None, Some(false)].map(honours), [true, false]);
}
