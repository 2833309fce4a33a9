//! Tests that `tributary new`, with a card beside the table, and `tributary job new` at real daemons draft the same job.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::{Map, Value, json};
use tributary_tests::binaries::{Program, path};
use tributary_tests::call::call;
use tributary_tests::{Federation, SHORT_TIMEOUT, eventually};

use crate::identity::helpers::{call_with_identity, person};

/// The names that a simulation gives to the agencies of a table with four rows.
const AGENCIES: [&str; 3] = ["a001", "a002", "a003"];

pub(super) const ABOUT: &str = "title = 'Made-up records'\ndescription = 'For a test.'\nterms = { permission = 'GRU' }\n\
                     contact = { name = 'Data office', email = 'data@north.example' }\n";

const VISITS: &str = "patient,Ward,age,seen,days,cost,falls,status\np1,icu,90+,2021-03-04,30,10.5,0,1\n\
                      p1,surgery,41,2021-07-09,2,99.5,2,0\np2,icu,67,2021-11-30,11,70,1,0\np3,medicine,25,2021-01-02,7,3,0,1\n";

const VISIT_COLUMNS: &str = "[columns]\n\
    ward.category = { values = ['surgery', 'medicine', 'icu', 'rehabilitation'] }\n\
    age.number = { min = 0, max = 110, whole = true, coded = { '90+' = 90 } }\n\
    seen.date = { min = '2020-01-01', max = '2022-12-31' }\n\
    days.number = { min = 0, max = 365 }\n\
    cost.number = { min = 0, max = 500 }\n\
    falls.number = { min = 0, max = 20, whole = true }\n\
    status.category = { values = ['Died', 'Survived'], codes = ['1', '0'] }\n";

/// A dataset, the options of a draft, and a line that its job must contain.
const DRAFTS: [(&str, &str, &str); 20] = [
    ("visits", "--target status", "positive = \"Died\""),
    (
        "visits",
        "--target Ward --epsilon none",
        "classes = [\"surgery\", \"medicine\", \"icu\", \"rehab",
    ),
    ("visits", "--target ward --positive icu --category falls", "positive = \"icu\" }"),
    ("visits", "--target cost --keep seen --ignore days --family mlp", "dates = [\"seen\"]"),
    ("visits", "--target falls --exposure days", "counts = true, max = 20.0, exposure = \"days\""),
    (
        "visits",
        "--target status --duration days",
        "positive = \"Died\", negative = \"Survived\", duration",
    ),
    ("visits", "--target status --person patient", "mode = \"person\""),
    ("stays", "--target status", "person_column = \"patient\""),
    ("labelled", "--base", "column = \"text\""),
    ("labelled", "--target label --base", "prompt = \"{text}\""),
    ("topics", "--base encoder", "layers = 0"),
    ("reports", "--base", "characters = 9000"),
    ("reports", "--base encoder", "characters = 9000"),
    ("vectors", "--target label", "kind = \"vector\", column = \"v\", length = 3"),
    ("questions", "--target answer --base", "prompt = \"{question}\""),
    ("completions", "--base", "answer = \"completion\""),
    ("trl", "--base", "prompt = \"{prompt}\"\nmessages = \"completion\""),
    ("chats", "--base", "messages = \"messages\""),
    ("alpaca", "--base", "{instruction}\n\n{input}"),
    ("dolly", "--base", "{instruction}\n\n{context}"),
];

/// A table, and the part of its card that describes the columns.
struct Dataset {
    name: &'static str,
    table: String,
    columns: String,
}

/// Returns a dataset of texts. A column whose name ends in `*` holds conversations.
fn texts(name: &'static str, columns: &[&str]) -> Dataset {
    let messages =
        json!([{ "role": "user", "content": "Why?" }, { "role": "assistant", "content": "So." }]);
    let messages = format!("\"{}\"", messages.to_string().replace('"', "\"\""));
    let cells =
        columns.iter().map(|column| if column.ends_with('*') { &messages } else { "Some words" });
    let row = cells.collect::<Vec<&str>>().join(",") + "\n";
    let line = |column: &&str| match column.strip_suffix('*') {
        Some(column) => format!("columns.{column}.messages = true\n"),
        None => format!("columns.{column}.about = 'A text.'\n"),
    };
    let table = format!("{}\n{}", columns.join(",").replace('*', ""), row.repeat(4));
    Dataset { name, table, columns: columns.iter().map(line).collect() }
}

/// Returns a dataset with two classes, and one other column that always holds `cell`.
fn labelled(name: &'static str, column: &str, cell: &str, description: &str) -> Dataset {
    let table = format!("label,{column}\n{}", format!("no,{cell}\nyes,{cell}\n").repeat(2));
    let label = "columns.label.category = { values = ['no', 'yes'] }";
    Dataset { name, table, columns: format!("{label}\ncolumns.{column}.{description}\n") }
}

/// Writes a Llama model with zero weights, a byte tokenizer and a chat template.
pub(crate) fn write_base_model(folder: &Path) {
    fs::create_dir(folder).unwrap();
    let write = |name: &str, value: Value| fs::write(folder.join(name), value.to_string()).unwrap();
    write(
        "config.json",
        json!({ "model_type": "llama", "hidden_size": 8, "intermediate_size": 8, "num_hidden_layers": 1,
                "num_attention_heads": 2, "vocab_size": 257, "max_position_embeddings": 512,
                "tie_word_embeddings": true, "hidden_act": "silu", "rms_norm_eps": 1e-5 }),
    );
    let letters =
        (33..127).chain(161..173).chain(174..324).map(|code| char::from_u32(code).unwrap());
    let vocabulary: Map<String, Value> =
        letters.zip(0..).map(|(c, id)| (c.to_string(), json!(id))).collect();
    let bytes = json!({ "type": "ByteLevel", "add_prefix_space": false, "trim_offsets": true, "use_regex": true });
    let end = json!({ "id": 256, "content": "<|endoftext|>", "single_word": false, "lstrip": false, "rstrip": false,
                      "normalized": false, "special": true });
    write(
        "tokenizer.json",
        json!({ "version": "1.0", "added_tokens": [end], "pre_tokenizer": bytes, "decoder": bytes,
                "model": { "type": "BPE", "vocab": vocabulary, "merges": [] } }),
    );
    let template =
        "{% for m in messages %}{{ '<' + m['role'] + '>' + m['content'] + eos_token }}{% endfor %}";
    write(
        "tokenizer_config.json",
        json!({ "chat_template": template, "eos_token": "<|endoftext|>" }),
    );
    let norms = ["norm", "layers.0.input_layernorm", "layers.0.post_attention_layernorm"];
    let linear = [
        "mlp.gate",
        "mlp.up",
        "mlp.down",
        "self_attn.q",
        "self_attn.k",
        "self_attn.v",
        "self_attn.o",
    ];
    let shapes = norms.map(|name| (name.to_owned(), vec![8])).into_iter();
    let shapes = shapes.chain(linear.map(|name| (format!("layers.0.{name}_proj"), vec![8, 8])));
    let (mut header, mut length) = (Map::new(), 0);
    for (name, shape) in shapes.chain([("embed_tokens".to_owned(), vec![257, 8])]) {
        let end = length + 4 * shape.iter().product::<usize>();
        let tensor = json!({ "dtype": "F32", "shape": shape, "data_offsets": [length, end] });
        header.insert(format!("model.{name}.weight"), tensor);
        length = end;
    }
    let header = Value::Object(header).to_string().into_bytes();
    let file = [(header.len() as u64).to_le_bytes().to_vec(), header, vec![0; length]].concat();
    fs::write(folder.join("model.safetensors"), file).unwrap();
}

#[test]
fn local_and_real_commands_draft_the_same_job_from_the_same_cards() {
    let visits = |name, person: &str| Dataset {
        name,
        // A node refuses to register the same file twice.
        table: VISITS.replace("p3", name),
        columns: format!("{person}{VISIT_COLUMNS}"),
    };
    let datasets = [
        visits("visits", ""),
        visits("stays", "person = 'patient'\n"),
        texts("labelled", &["text", "label"]),
        labelled("topics", "text", "Some words", "about = 'A text.'"),
        labelled("reports", "text", "More words", "characters = 9000"),
        labelled("vectors", "v", "[1 2 3]", "vector = { length = 3 }"),
        texts("questions", &["question", "answer"]),
        texts("completions", &["prompt", "completion"]),
        texts("trl", &["prompt*", "completion*"]),
        texts("chats", &["messages*", "source"]),
        texts("alpaca", &["input", "instruction", "output"]),
        texts("dolly", &["instruction", "context", "response", "category"]),
    ];
    let mut federation = Federation::enrolled(&AGENCIES);
    let root = federation.root().canonicalize().unwrap();
    let names: Vec<&str> = datasets.iter().map(|dataset| dataset.name).collect();
    for Dataset { name, table, columns } in &datasets {
        let card = root.join(format!("{name}.card.toml"));
        fs::write(&card, format!("{ABOUT}{columns}")).unwrap();
        fs::write(root.join(format!("{name}.csv")), table).unwrap();
        for node in &federation.nodes {
            let shared = ["--no-person", "--shares-budget-with", names[0]];
            node.add_dataset(name, table, if *name == names[0] { &[] } else { &shared });
            node.call(&["dataset", "card", "--name", name, "--set", card.to_str().unwrap()]).ok();
        }
    }
    federation.nodes.iter().for_each(|node| node.write_policy(&names, 3));
    federation.serve_nodes();
    let (ada, base) =
        (person(&federation.aggregator, &root, "researcher", "ada"), root.join("base"));
    write_base_model(&base);
    // Drafting an encoder's job reads only its sizes and its tokenizer.
    let encoder = root.join("encoder");
    write_base_model(&encoder);
    let config = json!({ "model_type": "bert", "hidden_size": 8, "intermediate_size": 8, "num_hidden_layers": 1,
                         "num_attention_heads": 2, "vocab_size": 257, "max_position_embeddings": 512 });
    fs::write(encoder.join("config.json"), config.to_string()).unwrap();

    for (dataset, options, expected) in DRAFTS {
        let mut options: Vec<&str> = options.split(' ').collect();
        if options.ends_with(&["--base"]) {
            options.push(base.to_str().unwrap());
        }
        if options.ends_with(&["encoder"]) {
            options = vec!["--base", encoder.to_str().unwrap()];
        }
        let real = eventually("a job of all agencies", SHORT_TIMEOUT, || {
            let drafted =
                call_with_identity(&ada, &[&["job", "new", dataset], &options[..]].concat());
            if drafted.code == Some(0) { Ok(drafted) } else { Err(drafted.stderr) }
        });
        let mut new = Command::new(path(Program::Simulate));
        new.current_dir(&root).args([
            "new",
            &format!("{dataset}.csv"),
            "--out",
            "local",
            "--replace",
        ]);
        let printed = call(new.args(&options));
        let said = format!("{}{}", printed.stdout, printed.stderr);
        printed.ok();
        let local = fs::read_to_string(root.join("local/job.toml")).unwrap();
        let [local_job, real_job] =
            [&local, &real.stdout].map(|text| text.parse::<toml::Table>().unwrap());
        assert_eq!(local_job, real_job, "{dataset} {options:?}");
        assert!(local.contains(expected), "{expected}: {local}");
        for line in real.stderr.lines().filter(|line| line.contains("is left out")) {
            // Only a table can show that an unused text is too short to deserve a warning.
            assert!(said.contains(line.trim_start_matches("warning: ")), "{line}: {said}");
        }
    }
}
