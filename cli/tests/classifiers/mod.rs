//! Classifiers from `new` to `predict`: on a frozen encoder, on a column of vectors and on a folder of pictures.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

mod base_rates;
mod columns;
mod targets;

use std::fs;
use std::path::Path;
use std::process::Command;

use safetensors::Dtype;
use safetensors::tensor::TensorView;
use serde_json::{Value, json};

/// A black and a white PNG of 2 by 2 pixels.
const PICTURES: [(&str, &[u8]); 2] = [("dark", b"\x89\x50\x4e\x47\x0d\x0a\x1a\x0a\x00\x00\x00\x0d\x49\x48\x44\x52\x00\x00\x00\x02\x00\x00\x00\x02\
    \x08\x00\x00\x00\x00\x57\xdd\x52\xf8\x00\x00\x00\x0b\x49\x44\x41\x54\x78\x9c\x63\x60\x00\x01\x00\
    \x00\x06\x00\x01\xfe\x8c\x67\xc8\x00\x00\x00\x00\x49\x45\x4e\x44\xae\x42\x60\x82"), ("light", b"\x89\x50\x4e\x47\x0d\x0a\x1a\x0a\x00\x00\x00\x0d\x49\x48\x44\x52\x00\x00\x00\x02\x00\x00\x00\x02\
    \x08\x00\x00\x00\x00\x57\xdd\x52\xf8\x00\x00\x00\x0e\x49\x44\x41\x54\x78\x9c\x63\xf8\xff\x9f\xe1\
    \xff\x7f\x00\x0b\xfa\x03\xfd\xe0\x25\x8a\x10\x00\x00\x00\x00\x49\x45\x4e\x44\xae\x42\x60\x82")];

/// Runs a command whose arguments are separated by blanks, and returns what it printed.
fn call(folder: &Path, arguments: &str) -> Result<String, String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_simulate"));
    let output = command.args(arguments.split(' ')).current_dir(folder).output().unwrap();
    let printed = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    if output.status.success() { Ok(printed) } else { Err(printed) }
}

/// Drafts and runs a job, and returns what the commands printed and the accuracy.
fn train(folder: &Path, arguments: &str) -> (String, f64) {
    let drafted =
        call(folder, &format!("new {arguments} --epsilon 8 --out job --replace")).unwrap();
    let run = call(folder, "run job/scenario.toml --out out --no-comparisons --rounds 20").unwrap();
    let summary: Value =
        serde_json::from_slice(&fs::read(folder.join("out/summary.json")).unwrap()).unwrap();
    (drafted + &run, summary["test_accuracy"].as_f64().unwrap())
}

/// Returns the probability of the positive class for each row.
fn predict(folder: &Path, table: &str) -> Vec<f64> {
    call(folder, &format!("predict {table} --model out --out predicted.csv")).unwrap();
    let text = fs::read_to_string(folder.join("predicted.csv")).unwrap();
    text.lines().skip(1).map(|line| line.parse().unwrap()).collect()
}

fn write_lines(path: &Path, rows: impl Iterator<Item = Value>) {
    fs::write(path, rows.map(|row| format!("{row}\n")).collect::<String>()).unwrap();
}

/// Writes a tiny BERT whose outputs are proportional to `scale`.
fn write_encoder(folder: &Path, scale: f32) {
    const WIDTH: usize = 8;
    fs::create_dir(folder).unwrap();
    let config = json!({ "model_type": "bert", "hidden_size": WIDTH, "intermediate_size": WIDTH, "num_hidden_layers": 1,
                         "num_attention_heads": 2, "vocab_size": 4, "max_position_embeddings": 8 });
    fs::write(folder.join("config.json"), config.to_string()).unwrap();
    let vocabulary = json!({ "[UNK]": 0, "note": 1, "fire": 2, "calm": 3 });
    let model = json!({ "type": "WordPiece", "unk_token": "[UNK]", "continuing_subword_prefix": "##",
                        "max_input_chars_per_word": 100, "vocab": vocabulary });
    let tokenizer = json!({ "version": "1.0", "pre_tokenizer": { "type": "BertPreTokenizer" }, "model": model });
    fs::write(folder.join("tokenizer.json"), tokenizer.to_string()).unwrap();

    let mut tensors: Vec<(String, Vec<usize>, Vec<u8>)> = Vec::new();
    let mut add = |name: String, shape: Vec<usize>, constant: Option<f32>| {
        let offset = 64 * tensors.len();
        let value = |at: usize| constant.unwrap_or(0.1 * (((offset + at).pow(2)) as f32).sin());
        let bytes = (0..shape.iter().product()).flat_map(|at| value(at).to_le_bytes()).collect();
        tensors.push((name, shape, bytes));
    };
    for (name, rows) in [("word", 4), ("position", 8), ("token_type", 2)] {
        add(format!("embeddings.{name}_embeddings.weight"), vec![rows, WIDTH], None);
    }
    let norms = [
        ("embeddings", 1.0),
        ("encoder.layer.0.attention.output", 1.0),
        ("encoder.layer.0.output", scale),
    ];
    for (name, weight) in norms {
        add(format!("{name}.LayerNorm.weight"), vec![WIDTH], Some(weight));
        add(format!("{name}.LayerNorm.bias"), vec![WIDTH], Some(0.0));
    }
    let attention = ["self.query", "self.key", "self.value", "output.dense"]
        .map(|name| format!("attention.{name}"));
    for name in attention.iter().map(String::as_str).chain(["intermediate.dense", "output.dense"]) {
        add(format!("encoder.layer.0.{name}.weight"), vec![WIDTH, WIDTH], None);
        add(format!("encoder.layer.0.{name}.bias"), vec![WIDTH], Some(0.0));
    }
    let views = tensors.iter().map(|(name, shape, bytes)| {
        (name, TensorView::new(Dtype::F32, shape.clone(), bytes).unwrap())
    });
    fs::write(folder.join("model.safetensors"), safetensors::serialize(views, None).unwrap())
        .unwrap();
}

#[test]
fn a_classifier_of_texts_does_not_depend_on_the_scale_of_its_encoder() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let (words, labels) = (["fire", "calm"], ["yes", "no"]);
    let row = |at: usize| json!({ "text": format!("{}{}", words[at % 2], " note".repeat(at % 3)), "label": labels[at % 2] });
    write_lines(&folder.join("t.jsonl"), (0..600).map(row));
    let [small, large] = [("small", 0.1), ("large", 30.0)].map(|(name, scale)| {
        write_encoder(&folder.join(name), scale);
        let (printed, accuracy) = train(folder, &format!("t.jsonl --base {name}"));
        assert!(accuracy > 0.95 && printed.contains("frozen encoder"), "{accuracy}: {printed}");
        predict(folder, "t.jsonl")
    });
    assert!(small[0] > 0.5 && small[1] < 0.5, "{:?}", &small[..2]);
    assert!(
        small.iter().zip(&large).all(|(a, b)| (a - b).abs() < 0.01),
        "{:?}",
        [&small[..6], &large[..6]]
    );
}

#[test]
fn rows_without_a_usable_vector_are_counted_and_get_no_prediction() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let row = |at: usize| {
        let vector = match at % 50 {
            2 => Value::Null,
            3 | 4 => json!([1, 2]),
            _ => json!([500.0, (at % 7) as f64, if at.is_multiple_of(2) { 400 } else { -400 }, 0]),
        };
        json!({ "v": vector, "label": at.is_multiple_of(2) })
    };
    write_lines(&folder.join("t.jsonl"), (0..600).map(row));
    let (printed, accuracy) = train(folder, "t.jsonl --target label");
    assert!(
        accuracy > 0.95 && printed.contains("the vector is missing in"),
        "{accuracy}: {printed}"
    );
    let summary: Value =
        serde_json::from_slice(&fs::read(folder.join("out/summary.json")).unwrap()).unwrap();
    let left_out = summary["row_account"]["left_out"].as_array().unwrap();
    let mut rows: Vec<u64> =
        left_out.iter().map(|entry| entry["count"].as_f64().unwrap() as u64).collect();
    rows.sort_unstable();
    assert_eq!(rows, [12, 24], "{left_out:?}");
    let predicted = predict(folder, "t.jsonl");
    assert!(predicted.len() == 600 && predicted[0] > 0.5 && predicted[5] < 0.5);
    assert!(predicted[2..5].iter().all(|value| value.is_nan()));
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn vectors_predict_numbers_and_times_to_an_event() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let risk = |at: usize| (at as f64).sin();
    let row = |at: usize| {
        // Exponential times, which are censored at 200 days.
        let uniform = ((at * 37 % 101) as f64 + 0.5) / 101.0;
        let days = (-400.0 * uniform.ln() / risk(at).exp()).ceil();
        let vector = [risk(at), (at as f64).cos(), 0.5];
        json!({ "v": vector, "cost": 50.0 + 20.0 * risk(at), "days": days.min(200.0), "died": u8::from(days < 200.0) })
    };
    write_lines(&folder.join("t.jsonl"), (0..2000).map(row));
    let fit = |options: &str| {
        call(folder, &format!("new t.jsonl {options} --epsilon 8 --out job --replace")).unwrap();
        call(folder, "run job/scenario.toml --out out --no-comparisons").unwrap();
        predict(folder, "t.jsonl")
    };
    let costs = fit("--target cost --ignore days --ignore died");
    let errors = costs.iter().enumerate().map(|(at, cost)| (cost - 50.0 - 20.0 * risk(at)).abs());
    // Predicting the mean would be wrong by 12.7 on average.
    let error = errors.sum::<f64>() / 2000.0;
    assert!(error < 3.0, "{error}");
    let deaths = fit("--target died --duration days --ignore cost");
    let pairs = deaths.chunks(2).enumerate();
    let is_ordered =
        |(at, pair): &(usize, &[f64])| (pair[0] > pair[1]) == (risk(2 * at) > risk(2 * at + 1));
    let ordered = pairs.filter(is_ordered).count();
    assert!(ordered > 850, "{ordered} of 1000 pairs");
}

#[test]
fn a_folder_of_pictures_is_simulated_without_its_other_files() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    for (label, bytes) in PICTURES {
        fs::create_dir_all(folder.join("scans").join(label)).unwrap();
        (0..200).for_each(|at| {
            fs::write(folder.join(format!("scans/{label}/{at}.png")), bytes).unwrap()
        });
    }
    fs::write(folder.join("scans/README.md"), "A note.").unwrap();
    fs::write(folder.join("scans/dark/0.json"), "{}").unwrap();
    std::os::unix::fs::symlink("0.png", folder.join("scans/light/link.png")).unwrap();
    let (printed, accuracy) = train(folder, "scans --target label --positive light --picture 3x3");
    assert!(accuracy > 0.95 && printed.contains("3 by 3 pixels"), "{accuracy}: {printed}");
    let predicted = predict(folder, "scans");
    assert!(predicted[0] < 0.5 && predicted[399] > 0.5 && predicted[400].is_nan());

    fs::write(
        folder.join("job/bare.toml"),
        "job = \"job.toml\"\nseed = 1\n[partition]\ntable = \"../scans\"\n",
    )
    .unwrap();
    call(folder, "check-config job/bare.toml").unwrap();

    // A job of release 0.6.0 has one column for each pixel, and takes the size from its scenario.
    let job = fs::read_to_string(folder.join("job/job.toml")).unwrap();
    let array = r#"kind = "array", column = "picture", shape = [1, 3, 3]"#;
    assert!(job.contains(array), "{job}");
    let released = job
        .replace(array, r#"kind = "block", prefix = "p", count = 9"#)
        .replace("arrays_as_pixels = true", "");
    fs::write(folder.join("job/job.toml"), released).unwrap();
    call(folder, "run job/scenario.toml --rounds 2 --no-comparisons --out released").unwrap();
    let error = call(folder, "check-config job/bare.toml").unwrap_err();
    assert!(error.contains("read as 2x2x1") && error.contains("picture = "), "{error}");
}

#[test]
fn files_that_are_not_text_are_named() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    write_encoder(&folder.join("base"), 1.0);
    for label in ["fire", "calm"] {
        fs::create_dir_all(folder.join("notes").join(label)).unwrap();
        (0..40).for_each(|at| {
            fs::write(folder.join(format!("notes/{label}/{at}.txt")), label).unwrap()
        });
    }
    let strays =
        [("a.pdf", &b"%PDF-1.4\n"[..]), ("b.docx", b"PK\x03\x04\0\xff"), ("c.txt", b"gr\xfc\xdfe")];
    strays
        .iter()
        .for_each(|(name, bytes)| fs::write(folder.join("notes/fire").join(name), bytes).unwrap());
    let printed = call(folder, "new notes --base base").unwrap();
    assert!(strays.iter().all(|(name, _)| printed.contains(name)), "{printed}");
}

#[test]
fn classes_are_taken_from_below_a_split_and_none_is_a_class() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    for at in 0..180 {
        let class = folder
            .join("scans")
            .join(["train", "test"][at % 2])
            .join(["None", "mild", "severe"][at % 3]);
        fs::create_dir_all(&class).unwrap();
        fs::write(class.join(format!("{at}.png")), PICTURES[0].1).unwrap();
    }
    call(folder, "new scans --target label --epsilon none --out job").unwrap();
    let [job, scenario] = ["job", "scenario"]
        .map(|name| fs::read_to_string(folder.join(format!("job/{name}.toml"))).unwrap());
    assert!(job.contains("\"None\"") && job.contains("\"mild\""), "{job}");
    assert!(scenario.contains("*/{label}/") && !scenario.contains("rows ="), "{scenario}");
}

#[test]
fn a_few_texts_suffice_to_train_a_head_alone() {
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    let row = |at: usize| {
        let word = ["fire", "calm", "note", "note", "note"][at % 5];
        json!({ "text": format!("{word}{}", " note".repeat(at % 3)), "label": word })
    };
    write_lines(&folder.join("t.jsonl"), (0..300).map(row));
    write_encoder(&folder.join("base"), 1.0);
    train(folder, "t.jsonl --base base");
    let unlabelled = json!({ "text": "calm", "label": "" });
    // The job does not list these two labels, and the agency has only the first.
    let [own, unknown] = [("calm calm fire", "alarm"), ("fire", "smoke")]
        .map(|(text, label)| json!({ "text": text, "label": label }));
    let own_rows = (0..45).map(row).chain([unlabelled]).chain(vec![own.clone(); 5]);
    write_lines(&folder.join("own.jsonl"), own_rows);
    write_lines(&folder.join("test.jsonl"), (0..18).map(row).chain([own, unknown]));
    let mut command = Command::new(env!("CARGO_BIN_EXE_tributary"));
    command.args("model compare out own.jsonl --test test.jsonl".split(' ')).current_dir(folder);
    let output = command.output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    for words in ["0.950 alone", "logistic regression, trained on 50 records", "count as errors"] {
        assert!(printed.contains(words), "{words}: {output:?}");
    }
}
