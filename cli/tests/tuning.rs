//! Five agencies fine-tune a small pretrained language model from a local folder, with and without record-level
//! privacy. The tests check that the model has learned.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fmt::Write as _;
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use safetensors::Dtype;
use safetensors::tensor::TensorView;
use serde_json::{Value, json};
use tributary_data::language::byte_pairs::train_tokenizer;
use tributary_federation::trainers::trainer_is_built;

/// The embedding dimension of the base model.
const WIDTH: usize = 24;

/// Writes a tiny base model with the GPT-2 architecture.
pub(crate) fn write_base_model(folder: &Path) {
    fs::create_dir(folder).unwrap();
    let words = "kind one two three note is always the same text";
    let tokenizer = train_tokenizer(&[words.repeat(3)], 280).unwrap();
    let tokens = tokenizer.vocabulary as usize;
    let config = json!({ "model_type": "gpt2", "n_embd": WIDTH, "n_head": 2, "n_layer": 2, "n_positions": 32,
                         "vocab_size": tokens });
    fs::write(folder.join("config.json"), config.to_string()).unwrap();
    fs::write(folder.join("tokenizer.json"), tokenizer.json).unwrap();
    // Each tensor's name, its shape, and whether it is a layer-norm scale.
    let mut tensors: Vec<(String, Vec<usize>, bool)> = vec![
        ("wte.weight".into(), vec![tokens, WIDTH], false),
        ("wpe.weight".into(), vec![32, WIDTH], false),
        ("ln_f.weight".into(), vec![WIDTH], true),
        ("ln_f.bias".into(), vec![WIDTH], false),
    ];
    for block in 0..2 {
        for (name, inputs, outputs) in [
            ("attn.c_attn", WIDTH, 3 * WIDTH),
            ("attn.c_proj", WIDTH, WIDTH),
            ("mlp.c_fc", WIDTH, 4 * WIDTH),
            ("mlp.c_proj", 4 * WIDTH, WIDTH),
        ] {
            tensors.push((format!("h.{block}.{name}.weight"), vec![inputs, outputs], false));
            tensors.push((format!("h.{block}.{name}.bias"), vec![outputs], false));
        }
        for name in ["ln_1", "ln_2"] {
            tensors.push((format!("h.{block}.{name}.weight"), vec![WIDTH], true));
            tensors.push((format!("h.{block}.{name}.bias"), vec![WIDTH], false));
        }
    }
    // Deterministic pseudo-random weights: around 1 for layer-norm scales, and around 0 otherwise.
    let mut number = 0.0f32;
    let mut bytes = |count: usize, is_scale: bool| -> Vec<u8> {
        let value = |_| {
            number += 1.0;
            let deviation = 0.3 * (number * number * 0.37).sin();
            if is_scale { 1.0 + deviation } else { deviation }
        };
        (0..count).map(value).flat_map(f32::to_le_bytes).collect()
    };
    let values: Vec<Vec<u8>> =
        tensors.iter().map(|(_, shape, scale)| bytes(shape.iter().product(), *scale)).collect();
    let views = tensors.iter().zip(&values).map(|((name, shape, _), values)| {
        (name, TensorView::new(Dtype::F32, shape.clone(), values).unwrap())
    });
    let file = safetensors::serialize(views, None).unwrap();
    fs::write(folder.join("model.safetensors"), file).unwrap();
}

fn simulate(folder: &Path, arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_simulate"))
        .args(arguments)
        .current_dir(folder)
        .output()
        .unwrap()
}

fn output_text(output: &Output) -> String {
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    String::from_utf8(output.stdout.clone()).unwrap()
}

#[test]
fn local_base_model_is_fine_tuned_and_generates_text() {
    if !trainer_is_built() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_base_model(&folder.join("small"));
    let mut table = "kind,note\n".to_owned();
    for row in 0..240 {
        let kind = ["one", "two", "three"][row % 3];
        writeln!(table, "{kind},note is always {kind}").unwrap();
    }
    fs::write(folder.join("notes.csv"), table).unwrap();
    let scenario =
        "job = \"job.toml\"\nseed = 1\n[partition]\ntable = \"notes.csv\"\ntest_share = 0.1\n";
    fs::write(folder.join("scenario.toml"), scenario).unwrap();
    let train_and_read_losses = |privacy: &str, out: &str| {
        let job = format!(
            "name = \"notes\"\ndescription = \"d\"\nagencies = [\"a\", \"b\", \"c\", \"d\", \"e\"]\ndataset = \"notes\"\n\
             [data.text]\nprompt = \"kind {{kind}} note\"\nanswer = \"note\"\ncontext = 24\n[model]\nbase = \"small\"\n\
             [training]\nrounds = 20\nlearning_rate = 0.02\noptimiser = \"adam\"\nmomentum = 0.9\n[privacy]\n{privacy}\n"
        );
        fs::write(folder.join("job.toml"), job).unwrap();
        let run = ["run", "scenario.toml", "--out", out, "--no-comparisons", "--progress", "json"];
        let run = simulate(folder, &run);
        output_text(&run);
        // Progress is reported for the final evaluation, and replaying the run's evidence does not repeat that
        // evaluation.
        let stderr = String::from_utf8_lossy(&run.stderr);
        // The first round counts rows.
        assert!(stderr.contains("the model after round 21: 24 of 24 test records"), "{stderr}");
        assert!(
            !stderr.contains(", evaluated on") && !stderr.contains("the released model"),
            "{stderr}"
        );
        let summary: Value =
            serde_json::from_slice(&fs::read(folder.join(out).join("summary.json")).unwrap())
                .unwrap();
        let curve = summary["learning_curve"].as_array().unwrap();
        let loss = |point: &Value| point["test_log_loss"].as_f64().unwrap();
        assert_eq!(curve[0]["round"], 1, "the base model is evaluated before training");
        (loss(&curve[0]), loss(curve.last().unwrap()), summary["epsilon"].as_f64())
    };
    let (before, after, epsilon) =
        train_and_read_losses("mode = \"none\"\nsampling_rate = 0.2", "plain");
    assert!(after < 0.5 * before && epsilon.is_none(), "{before} {after}");
    let private =
        "mode = \"record\"\nepsilon = 8.0\ndelta = 1e-5\nclip_norm = 1.0\nsampling_rate = 0.5";
    let (private_before, private_after, epsilon) = train_and_read_losses(private, "private");
    assert_eq!(private_before, before);
    assert!(
        private_after < 0.9 * before && private_after > after,
        "{before} {private_after} {after}"
    );
    assert!(epsilon.unwrap() <= 8.0);

    // PEFT locates the base model only through `base_model_name_or_path`.
    let config = fs::read(folder.join("plain/adapter_config.json")).unwrap();
    let config: Value = serde_json::from_slice(&config).unwrap();
    assert!(Path::new(config["base_model_name_or_path"].as_str().unwrap()).ends_with("small"));
    let answer = output_text(&simulate(
        folder,
        &["generate", "plain", "--ask", "kind=two", "--tokens", "12"],
    ));
    let (tuned, base) = answer.split_once("the base model without fine-tuning:").unwrap();
    assert!(tuned.contains("note is always") && !base.contains("always"), "{answer}");
    let refused = simulate(folder, &["generate", "plain"]);
    let stderr = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(!refused.status.success() && stderr.contains("--ask \"kind=...\""), "{stderr}");
}

/// Runs a command that must succeed, and returns its standard output followed by its standard error.
fn run_and_capture(folder: &Path, arguments: &[&str]) -> String {
    let output = simulate(folder, arguments);
    output_text(&output) + &String::from_utf8_lossy(&output.stderr)
}

#[test]
fn long_documents_are_learned_from_one_window_per_round() {
    if !trainer_is_built() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_base_model(&folder.join("small"));
    let document = |number: usize| {
        format!(
            "{number:03}{}{}\n",
            " one two".repeat(4),
            " note is always the same text".repeat(12)
        )
    };
    let table: String = (0..240).map(document).collect();
    fs::write(folder.join("notes.csv"), format!("note\n{table}")).unwrap();
    let scenario =
        "job = \"job.toml\"\nseed = 1\n[partition]\ntable = \"notes.csv\"\ntest_share = 0.1\n";
    fs::write(folder.join("scenario.toml"), scenario).unwrap();
    let job = "name = \"notes\"\ndescription = \"d\"\nagencies = [\"a\", \"b\", \"c\"]\ndataset = \"notes\"\n\
        data = { max_windows_per_text = 1, text = { column = \"note\", context = 8 } }\nmodel.base = \"small\"\n\
        training = { rounds = 20, learning_rate = 0.02, optimiser = \"adam\", momentum = 0.9 }\n\
        privacy = { mode = \"record\", epsilon = 8.0, delta = 1e-5, clip_norm = 1.0, sampling_rate = 0.5 }\n";
    fs::write(folder.join("job.toml"), job).unwrap();
    let plan = run_and_capture(folder, &["check-config", "scenario.toml"]);
    assert!(plan.contains("time on one processor core"), "{plan}");
    let run =
        run_and_capture(folder, &["run", "scenario.toml", "--out", "out", "--no-comparisons"]);
    let warning = "216 rows (90 %) were changed, because note has more windows than data.max_windows_per_text = 1";
    assert!(
        run.contains(warning) && run.contains("note: training is expected to take about"),
        "{run}"
    );
    let summary: Value =
        serde_json::from_slice(&fs::read(folder.join("out/summary.json")).unwrap()).unwrap();
    let curve = summary["learning_curve"].as_array().unwrap();
    let [before, after] =
        [&curve[0], curve.last().unwrap()].map(|point| point["test_log_loss"].as_f64().unwrap());
    assert!(after < 0.9 * before, "{before} {after}");
}

#[test]
fn conversations_are_drafted_checked_and_tuned() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_base_model(&folder.join("small"));
    let template = "{% for m in messages %}{{ m.role[0] }}:{{ m.content }};{% endfor %}";
    fs::write(folder.join("small/chat_template.jinja"), template).unwrap();
    let line = |number: usize| {
        // Of every ten conversations, one has an unsupported role and one is longer than the model's context.
        let (role, answer) = match number % 10 {
            0 => ("tool", "x".to_owned()),
            1 => ("assistant", "zq".repeat(40)),
            _ => ("assistant", "the same text".to_owned()),
        };
        let messages =
            json!([{ "role": "user", "content": "kind" }, { "role": role, "content": answer }]);
        let agency = ["a", "b", "c"][number % 3];
        json!({ "agency": agency, "messages": messages }).to_string() + "\n"
    };
    fs::write(folder.join("chats.jsonl"), (0..100).map(line).collect::<String>()).unwrap();
    let new_arguments = [
        "new",
        "chats.jsonl",
        "--base",
        "small",
        "--site",
        "agency",
        "--replace",
        "--out",
        "job",
        "--epsilon",
    ];
    let drafted = run_and_capture(folder, &[&new_arguments[..], &["0.1"]].concat());
    assert!(drafted.contains("Each conversation is one record"), "{drafted}");
    let plan = run_and_capture(folder, &["check-config", "job/scenario.toml"]);
    for words in [
        "cut to fit 32 tokens",
        "a role other than",
        "passes over the data",
        "records are worth about",
    ] {
        assert!(plan.contains(words), "{words}: {plan}");
    }
    if !trainer_is_built() {
        return;
    }
    run_and_capture(folder, &[&new_arguments[..], &["none"]].concat());
    let job = fs::read_to_string(folder.join("job/job.toml")).unwrap();
    fs::write(folder.join("job/job.toml"), job + "[training]\nlearning_rate = 0.02\n").unwrap();
    run_and_capture(
        folder,
        &["run", "job/scenario.toml", "--out", "out", "--no-comparisons", "--show-withheld"],
    );
    let summary: Value =
        serde_json::from_slice(&fs::read(folder.join("out/summary.json")).unwrap()).unwrap();
    let curve = summary["learning_curve"].as_array().unwrap();
    let loss = |point: &Value| point["test_log_loss"].as_f64().unwrap();
    assert!(loss(curve.last().unwrap()) < 0.9 * loss(&curve[0]), "{curve:?}");
    let answers = output_text(&simulate(folder, &["generate", "out", "--question", "kind"]));
    let (tuned, base) = answers.split_once("the base model without fine-tuning:").unwrap();
    assert_ne!(tuned.trim(), base.trim());
    let card = fs::read_to_string(folder.join("out/model-card.md")).unwrap();
    assert!(card.contains("base model") && card.contains("licence of the base"), "{card}");
    run_and_capture(folder, &["verify", "--run", "out"]);
}

#[test]
fn folder_of_documents_is_read_as_a_text_dataset() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_base_model(&folder.join("small"));
    for number in 0..30 {
        let agency = folder.join("documents").join(["a", "b", "c"][number % 3]);
        fs::create_dir_all(&agency).unwrap();
        fs::write(agency.join(format!("{number}.txt")), "note is \"always\",\nthe same text")
            .unwrap();
    }
    run_and_capture(
        folder,
        &["new", "documents", "--base", "small", "--site", "label", "--out", "job"],
    );
    let plan = run_and_capture(folder, &["check-config", "job/scenario.toml"]);
    // The column `label` holds each document's subfolder name, so `--site label` gives three agencies. Of the 30
    // documents, 6 are held out for testing.
    assert!(plan.contains("3 agencies, 24 declared records"), "{plan}");
}

#[test]
fn planned_time_grows_with_the_length_of_documents() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_base_model(&folder.join("base"));
    // The plan takes the model's size from its configuration alone.
    let config = fs::read_to_string(folder.join("base/config.json")).unwrap();
    let config = config.replace(":24", ":4096").replace("\"n_head\":2", "\"n_head\":32");
    fs::write(folder.join("base/config.json"), config).unwrap();
    let seconds = |plan: &str| -> f64 {
        let time = plan.split_once("time per round").unwrap().1;
        time.split_once("about ").unwrap().1.split_once(' ').unwrap().0.parse().unwrap()
    };
    let [short, long] = [1, 600].map(|words| {
        let rows = ["a", "b", "c"].map(|site| format!("{site},{}\n", "note ".repeat(words)));
        fs::write(folder.join("t.csv"), format!("site,text\n{}", rows.concat().repeat(10)))
            .unwrap();
        let out = format!("job{words}");
        run_and_capture(
            folder,
            &["new", "t.csv", "--base", "base", "--site", "site", "--out", &out],
        );
        seconds(&run_and_capture(folder, &["check-config", &format!("{out}/scenario.toml")]))
    });
    assert!(long > 15.0 * short, "{short} {long}");
    // Without the tables, the plan covers long and short texts.
    let plan =
        run_and_capture(folder, &["privacy", "--job", "job1/job.toml", "--declared", "8,8,8"]);
    assert!(seconds(&plan) > long && plan.contains("s with short ones"), "{plan}");
}

/// A custom network's first layer is frozen at the weights of a public file, so only the classification head is trained
/// and written to the model file.
#[test]
fn head_trains_on_frozen_pretrained_weights() {
    if !trainer_is_built() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let weights: Vec<u8> =
        (0..16 * 7).flat_map(|i: u8| (f32::from(i).powi(2) * 0.37).sin().to_le_bytes()).collect();
    let view = TensorView::new(Dtype::F32, vec![16, 7], &weights).unwrap();
    let file = safetensors::serialize([("layer.weight", view)], None).unwrap();
    fs::create_dir(folder.join("public")).unwrap();
    let path = folder.join("public/model.safetensors");
    fs::write(&path, &file).unwrap();
    let sha256 = tributary_data::assets::file_sha256(&path).unwrap();
    let toy = Path::new(env!("CARGO_MANIFEST_DIR")).join("../simulations/scenarios/toy-job.toml");
    let toy = fs::read_to_string(toy).unwrap();
    let model = format!(
        "family = \"graph\"\ninputs = [{{ shape = [1, 7] }}]\nsteps = [\n  {{ op = \"linear\", x = 0, weight = \"body\" }},\n  \
         {{ op = \"map\", x = 1, f = \"relu\" }},\n  {{ op = \"linear\", x = 2, weight = \"head\" }},\n]\n\
         tensors = [{{ name = \"head\", shape = [1, 16], initial = {{ fill = 0.0 }} }}]\n\
         base = {{ name = \"public\", file = {{ name = \"model.safetensors\", bytes = {}, sha256 = \"{sha256}\" }}, \
         frozen = [{{ name = \"body\", shape = [16, 7], from = \"layer.weight\" }}] }}\n",
        file.len()
    );
    let job = toy.replace("family = \"mlp\"\nhidden = [8]\n", &model);
    assert_ne!(job, toy);
    fs::write(folder.join("job.toml"), job).unwrap();
    let scenario = "job = \"job.toml\"\nseed = 1\n[synthetic]\nagencies = 5\nrecords = 400\nfeatures = 4\n\
                    test_records = 500\nspread = 1.0\nseed = 7\n";
    fs::write(folder.join("scenario.toml"), scenario).unwrap();
    let arguments = ["run", "scenario.toml", "--out", "out", "--no-comparisons"];
    output_text(&simulate(folder, &arguments));
    let summary: Value =
        serde_json::from_slice(&fs::read(folder.join("out/summary.json")).unwrap()).unwrap();
    let auc = summary["test_auc"].as_f64().unwrap();
    assert!(auc > 0.7, "{auc}");
    let released = fs::read(folder.join("out/model.safetensors")).unwrap();
    let released = safetensors::SafeTensors::deserialize(&released).unwrap();
    assert_eq!(released.names(), ["head"]);

    // A weights file that does not match the hash in the job is rejected.
    fs::write(&path, &file[..file.len() - 1]).unwrap();
    let refused = simulate(folder, &["run", "scenario.toml", "--out", "other"]);
    let stderr = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(!refused.status.success() && stderr.contains(&sha256[..12]), "{stderr}");
}

#[test]
fn second_stage_starts_from_the_first_and_its_card_adds_up_epsilon() {
    if !trainer_is_built() {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_base_model(&folder.join("small"));
    let rows = (0..90).map(|row| {
        format!("kind {row},note is always {},site{}\n", ["one", "two"][row % 2], row % 3)
    });
    fs::write(
        folder.join("notes.csv"),
        format!("question,answer,place\n{}", rows.collect::<String>()),
    )
    .unwrap();
    let run = |line: &str| simulate(folder, &line.split(' ').collect::<Vec<_>>());
    let refusal = |line: &str| {
        let output = run(line);
        assert!(!output.status.success(), "{line}");
        String::from_utf8(output.stderr).unwrap()
    };
    let read = |file: &str| -> Value {
        serde_json::from_slice(&fs::read(folder.join(file)).unwrap()).unwrap()
    };
    let tune = |name: &str, options: &str| {
        output_text(&run(&format!(
            "new notes.csv --context 16 --target answer --out {name}-job {options}"
        )));
        output_text(&run(&format!(
            "run {name}-job/scenario.toml --out {name} --rounds 3 --no-comparisons"
        )));
        read(&format!("{name}/model-card.json"))
    };
    let first = tune("first", "--base small --prompt= --epsilon 2");
    assert!(first.get("stages").is_none());
    // The same rows are now divided among other agencies.
    let second = tune("second", "--base first --site place --epsilon 3");
    let epsilon = |card: &Value| card["privacy"]["epsilon"].as_f64().unwrap();
    let stages = &second["stages"];
    assert_eq!([0, 1].map(|at| &stages["jobs"][at]["content"]), ["documents", "answers"]);
    assert_eq!(stages["datasets"].as_array().unwrap().len(), 1, "{stages}");
    let total = stages["datasets"][0]["composed"]["guarantee"]["epsilon"].as_f64().unwrap();
    assert!((total - epsilon(&first) - epsilon(&second)).abs() < 1e-9, "{stages}");
    assert!(output_text(&run("verify --run second")).contains("stages: 1, 2): epsilon"));

    // With the same texts, a stage begins at the loss at which the one before it ended.
    let third = tune("third", "--base second --site place --epsilon none");
    let curve = |name: &str| {
        read(&format!("{name}/summary.json"))["learning_curve"].as_array().unwrap().clone()
    };
    let (before, after) = (curve("second"), curve("third"));
    assert_eq!(after[0]["test_log_loss"], before.last().unwrap()["test_log_loss"]);
    assert_ne!(after[0]["test_log_loss"], before[0]["test_log_loss"]);
    assert_eq!(third["stages"]["datasets"][0]["composed"], "unprotected");

    assert!(refusal("run second-job/scenario.toml --out first").contains("name another --out"));
    assert!(
        refusal("run second-job/scenario.toml --out full --protocol full").contains("use \"sums\"")
    );
    let start = folder.join("second/run/start/parameters.bin");
    fs::write(&start, vec![0; fs::read(&start).unwrap().len()]).unwrap();
    assert!(refusal("verify --run second").contains("not those of the manifest"));

    // A merged model would drop the first stage from the card.
    output_text(&run("tributary model export first --merged --out merged"));
    assert!(refusal("new notes.csv --base merged --out merged-job").contains("release or results"));

    // An adapter alone is refused, and the files that the message asks for suffice.
    fs::create_dir(folder.join("adapter")).unwrap();
    let copy = |names: [&str; 2]| {
        names.map(|name| {
            fs::copy(folder.join("first").join(name), folder.join("adapter").join(name)).unwrap()
        })
    };
    copy(["adapter_config.json", "adapter_model.safetensors"]);
    assert!(
        refusal("new notes.csv --base adapter --out copied-job")
            .contains("results, export or release")
    );
    copy(["model.safetensors", "model-card.json"]);
    assert_eq!(
        tune("copied", "--base adapter")["stages"]["jobs"][0]["job_hash"],
        first["job_hash"]
    );
}
