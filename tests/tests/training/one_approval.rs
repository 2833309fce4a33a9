//! One approval for each dataset takes real daemons through two stages and an evaluation, with a base that they fetch
//! from a hub on a loopback port.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::{Value, json};
use tributary_federation::trainers::trainer_is_built;
use tributary_tests::binaries::{Program, path};
use tributary_tests::call::{call, call_within};
use tributary_tests::{Federation, Node, Outcome, SHORT_TIMEOUT, eventually};

use super::same_draft::{ABOUT, write_base_model};
use crate::identity::helpers::person;

const BASE: &str = "made-up/tiny";

/// A hub that serves one folder under every name.
struct Hub {
    endpoint: String,
    /// The paths that were requested.
    requests: Arc<Mutex<Vec<String>>>,
}

impl Hub {
    fn serve(folder: PathBuf) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let endpoint = format!("http://{}", listener.local_addr().unwrap());
        let requests = Arc::new(Mutex::new(Vec::new()));
        let seen = requests.clone();
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                let Some(path) = head.first().and_then(|line| line.split(' ').nth(1)) else {
                    continue;
                };
                seen.lock().unwrap().push(path.to_owned());
                let commit = "a".repeat(40);
                let body = match path.split_once(&format!("/resolve/{commit}/")) {
                    Some((_, file)) => fs::read(folder.join(file)).ok(),
                    None => Some(json!({ "sha": commit }).to_string().into_bytes()),
                };
                let status = if body.is_some() { "200 OK" } else { "404 Not Found" };
                let body = body.unwrap_or_default();
                let head = format!(
                    "HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
                    body.len()
                );
                let _ = stream.write_all(&[head.as_bytes(), &body].concat());
            }
        });
        Self { endpoint, requests }
    }

    /// Returns the environment of a program that uses this hub, with its caches below `home`.
    fn variables<'a>(&'a self, home: &'a Path) -> [(&'a str, &'a str); 5] {
        let home = home.to_str().unwrap();
        [
            ("HF_ENDPOINT", &self.endpoint),
            ("HF_HUB_OFFLINE", ""),
            ("HF_HOME", home),
            ("XDG_CACHE_HOME", home),
            ("NO_PROXY", "127.0.0.1"),
        ]
    }
}

fn add_dataset(node: &Node, name: &str, header: &str, row: impl Fn(usize) -> String) {
    node.add_dataset(name, &format!("{header}\n{}", (0..100).map(row).collect::<String>()), &[]);
    let columns = header.split(',').map(|column| format!("{column}.about = 'A text.'\n"));
    let card = node.dir().with_extension("card.toml");
    fs::write(&card, format!("{ABOUT}[columns]\n{}", columns.collect::<String>())).unwrap();
    node.call(&["dataset", "card", "--name", name, "--set", card.to_str().unwrap()]).ok();
}

fn installed_files(node: &Node) -> usize {
    let files = fs::read_dir(node.dir().join("assets")).into_iter().flatten().flatten();
    files.filter(|entry| entry.path().is_file()).count()
}

#[test]
#[ignore = "slow: `cargo xtask test --all` runs it"]
fn one_approval_per_dataset_covers_two_stages_and_their_evaluation() {
    if !trainer_is_built() {
        return;
    }
    let mut federation = Federation::enrolled(&["north", "east", "south"]);
    let root = federation.root().to_owned();
    write_base_model(&root.join("published"));
    let (hub, cache) = (Hub::serve(root.join("published")), root.join("cache"));
    let mut keys = Vec::new();
    for node in &federation.nodes {
        let place = node.agency();
        add_dataset(node, "reports", "text", |row| format!("Gull {row} flew {place}.\n"));
        add_dataset(node, "chats", "question,answer", |row| format!("Where is {row}?,{place}\n"));
        node.write_policy(&["reports", "chats"], 3);
        node.edit("policy.toml", |text| text.replace("\"trees\"]", "\"trees\", \"pretrained\"]"));
        keys.push(node.require_approval());
    }

    // Each agency gets the base in another way: by its policy, by name, and across an air gap.
    let [by_policy, by_name, offline] = &federation.nodes[..] else { panic!("three nodes") };
    by_policy.edit("policy.toml", |text| format!("fetch_bases = true\n{text}"));
    call(by_name.command(&["model", "fetch", BASE]).envs(hub.variables(&cache))).ok();
    let tributary = |line: &str| -> Outcome {
        let mut command = Command::new(path(Program::Simulate));
        command.arg("tributary").args(line.split(' ')).current_dir(&root);
        command.env("TRIBUTARY_IDENTITY", root.join("researcher-ada")).envs(hub.variables(&cache));
        call_within(&mut command, Duration::from_secs(300))
    };
    tributary(&format!("node model download {BASE} --out carried")).ok();
    offline.call(&["model", "fetch", "--from", root.join("carried").to_str().unwrap()]).ok();
    assert!(installed_files(by_name) > 2 && installed_files(offline) == installed_files(by_name));
    for node in &mut federation.nodes {
        node.serve_with(&hub.variables(&root.join("empty")));
        node.wait_for_session();
    }
    person(&federation.aggregator, &root, "researcher", "ada");
    for dataset in ["reports", "chats"] {
        eventually("the cards", SHORT_TIMEOUT, || {
            let drafted = tributary(&format!("job new {dataset} --base {BASE}"));
            if drafted.code == Some(0) { Ok(()) } else { Err(drafted.stderr) }
        });
    }

    let request = "study request --dataset reports --dataset chats --epsilon 4 --purpose Assistant";
    assert_eq!(tributary(&format!("{request} --base {BASE}")).ok().lines().count(), 2);
    for (node, key) in federation.nodes.iter().zip(&keys) {
        for dataset in ["reports", "chats"] {
            let key = key.to_str().unwrap();
            let approve = ["study", "approve", "--dataset", dataset, "--key", key, "--wait"];
            node.call(&approve).refused(&["nothing is approved"]);
            let page = node.call(&[&approve[..], &["--yes"]].concat()).ok();
            assert!(page.contains(BASE), "{page}");
        }
    }
    assert_eq!(installed_files(&federation.nodes[0]), 0, "no job has asked for the base yet");

    let options = "--context 32 --epsilon 1 --set training.rounds=2 --submit --wait";
    let first = tributary(&format!("job new reports --base {BASE} {options}")).last_line();
    hub.requests.lock().unwrap().clear();
    let second = tributary(&format!("job new chats --base {first} {options}")).last_line();
    assert_eq!(federation.aggregator.status(&second)["from_job"], json!(first));
    let compare = format!(
        "evaluate chats --model {BASE} --model {second} --context 32 --holdout 1 --epsilon 1 --json"
    );
    let compared: Value = serde_json::from_str(&tributary(&compare).ok()).unwrap();
    assert_eq!(compared["models"].as_array().unwrap().len(), 2, "{compared}");
    let requests = hub.requests.lock().unwrap().clone();
    assert!(!requests.iter().any(|path| path.ends_with(".safetensors")), "{requests:?}");

    // The same files under another name are another base, which the steward has not seen.
    let other = tributary("job new chats --base made-up/other --context 32 --epsilon 1 --submit");
    assert!(other.stderr.contains("does not name"), "{}", other.stderr);
    federation.nodes[0].wait_for_request();
}
