//! Every entitled agency receives a job's signed release and follows its state, and nobody else does.

#![allow(clippy::unwrap_used)]

mod adaptation;
mod commands;
mod deletion;
mod recall;

use std::fs;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};

use serde_json::Value;
use tonic::Code;
use tributary_launcher::Person;
use tributary_model_files::export::read_with_metadata;
use tributary_model_files::provenance::sha256;
use tributary_node_daemon::state::releases::{read_files, verify};
use tributary_secagg::Identity;
use tributary_store::{Commit, Store};
use tributary_tests::{Federation, Node, SHORT_TIMEOUT, eventually, table};
use tributary_transport::{ClientOptions, NodeCredentials, connect, membership_client};
use tributary_wire::v1::CollectReleaseRequest;

const MODEL: &str = "model.safetensors";

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

/// Exports a job's signed release at a node, once it has arrived, and returns its folder.
fn export_release(node: &Node, job: &str) -> PathBuf {
    let out = node.dir().with_file_name(format!("{}-{job}/", node.agency()));
    node.call(&["model", "export", job, "--out", text(&out), "--timeout", "30s"]).ok();
    out
}

/// Returns the model file that the aggregator exports.
fn central_model(federation: &Federation, job: &str) -> Vec<u8> {
    let out = federation.root().join(format!("central-{job}"));
    federation.aggregator.call(&["model", "release", job, "--out", text(&out)]).ok();
    fs::read(out.join(MODEL)).unwrap()
}

/// Waits until the delivery of a node's only model has this state, and returns the entry of `model list`.
fn await_delivery(node: &Node, state: &str) -> Value {
    eventually(&format!("the delivery is {state}"), SHORT_TIMEOUT, || {
        let list: Value =
            serde_json::from_str(&node.call(&["model", "list", "--json"]).ok()).unwrap();
        if list[0]["delivery"]["state"] == state { Ok(list[0].clone()) } else { Err(list) }
    })
}

fn count_events(node: &Node, kind: &str) -> usize {
    node.audit().iter().filter(|entry| entry.kind == kind).count()
}

#[test]
fn agencies_that_were_away_or_restored_receive_the_final_release() {
    let mut federation = Federation::enrolled(&["a", "b", "c", "d", "e"]);
    let (copy, backup) = (federation.root().join("copy"), federation.root().join("backup.tar"));
    federation.nodes[0].call(&["budget", "copy", text(&copy)]).ok();
    federation.nodes[0].call(&["backup", "create", "--with-keys", "--out", text(&backup)]).ok();
    federation.serve_nodes();
    let job = federation.aggregator.submit(&federation.job(40));
    federation.aggregator.wait_for_round(&job, 3);
    federation.node("e").terminate();
    federation.aggregator.wait_until_done(&job);
    let model = central_model(&federation, &job);

    // While it is away, the agency has only a working state, and is told so.
    let own = federation.root().join("own.safetensors");
    let said = federation.node("e").call(&["model", "export", &job, "--out", text(&own)]).ok();
    assert!(said.contains("of 41, not the final model"), "{said}");
    assert!(read_with_metadata(&own).unwrap().1.metadata.contains_key("tributary.working_state"));

    // This agency loses its disk, and its backup is older than the job.
    let restored = federation.node("a");
    restored.terminate();
    fs::remove_dir_all(restored.dir()).unwrap();
    restored.call(&["backup", "restore", text(&backup)]).ok();
    restored.serve();
    federation.node("e").serve();
    for node in &federation.nodes {
        assert!(fs::read(export_release(node, &job).join(MODEL)).unwrap() == model);
        assert_eq!(count_events(node, "model-received"), 1, "{}", node.agency());
    }
    let returned = &federation.nodes[4];
    returned.call(&["model", "export", &job, "--out", text(&own)]).ok();
    assert!(fs::read(&own).unwrap() == model);
    for name in ["model-card.md", "privacy-statement.json"] {
        assert!(own.with_file_name(name).is_file(), "{name}");
    }
    let list = returned.call(&["model", "list"]).ok();
    assert!(list.contains(&job) && list.contains("epsilon"), "{list}");
    let lineage = federation.aggregator.call(&["lineage", &job, "--json"]).ok();
    let lineage: Value = serde_json::from_str(&lineage).unwrap();
    assert!(lineage["given"].as_array().unwrap().iter().any(|export| export["to"] == "e"));

    returned.call(&["model", "forget", &job, "--release"]).ok();
    returned.call(&["model", "export", &job, "--out", text(&own)]).refused(&[
        "was deleted",
        "not the final model",
        "--working-state",
    ]);
}

#[test]
fn stewards_name_a_job_by_its_identifier_and_download_its_release_at_the_desk() {
    let mut federation = Federation::enrolled(&["a", "b", "c"]);
    let (key, notices) =
        (federation.nodes[0].require_approval(), federation.root().join("notices"));
    let follow =
        format!("\n[[follow]]\nto = \"file:{}\"\nonly = [\"waits\", \"model\"]\n", text(&notices));
    federation.nodes[0].edit("node.toml", |settings| format!("{settings}{follow}"));
    federation.serve_nodes();
    let (job, node) = (federation.aggregator.submit(&federation.job(2)), &federation.nodes[0]);
    assert!(node.call(&["study", "show", &job, "--timeout", "30s"]).ok().starts_with(&job));
    for command in [&["study", "list"][..], &["status"]] {
        let said = node.call(command).ok();
        assert!(said.contains(&job), "{said}");
    }
    node.call(&["study", "approve", "toy-00000000", "--key", text(&key)]).refused(&["no job"]);
    node.call(&["study", "approve", &job, "--key", text(&key)]).ok();
    await_delivery(node, "received");
    assert!(node.call(&["lineage", &job]).ok().contains(&job));
    eventually("both notifications name the job", SHORT_TIMEOUT, || {
        let sent = fs::read_to_string(&notices).unwrap_or_default();
        let has_both = sent.contains(&format!("job {job} ("))
            && sent.contains(&format!("job {job} was received"));
        if has_both { Ok(()) } else { Err(sent) }
    });

    let (_desk, link) = node.launched().open_desk().unwrap();
    let (host, secret) = link.trim_start_matches("http://").split_once('/').unwrap();
    let send = |method: &str, path: &str, cookie: &str| {
        let mut stream = TcpStream::connect(host).unwrap();
        let head =
            format!("host: {host}\r\ncookie: {cookie}\r\ncontent-length: 0\r\nconnection: close");
        write!(stream, "{method} {path} HTTP/1.1\r\n{head}\r\n\r\n").unwrap();
        let mut response = Vec::new();
        stream.read_to_end(&mut response).unwrap();
        String::from_utf8_lossy(&response).into_owned()
    };
    let download = format!("/models/{job}/release");
    assert!(send("GET", &download, "").starts_with("HTTP/1.1 401"));
    let entered = send("POST", &format!("/{secret}"), "");
    let cookie = entered.split("set-cookie: ").nth(1).unwrap().split(';').next().unwrap();
    let list = send("GET", "/models", cookie);
    assert!(list.contains(&job) && list.contains("epsilon"), "{list}");
    assert!(send("GET", &format!("/models/{job}"), cookie).contains("Download the signed release"));
    assert!(send("GET", &download, cookie).contains(&format!("{job}/model.sig")));
    assert!(node.audit().iter().any(|entry| entry.body["command"] == "model download"));
}

#[test]
fn failed_gate_holds_until_it_is_waived() {
    let mut federation = Federation::enrolled(&["a", "b", "c"]);
    for node in &federation.nodes {
        node.edit("policy.toml", |t| t.replace("\"evaluation\"]", "\"evaluation\", \"fairness\"]"));
    }
    federation.serve_nodes();
    let groups =
        "[data]\ngroups = [{ column = \"kind\", values = [\"red\", \"green\"] }]\n\n[data.label]";
    let gate = "\n[evaluation]\nholdout = 0.5\nbins = 4\n\n[fairness]\n\
                gate = [{ metric = \"selection_rate\", by = \"kind\", difference = 0.001 }]\n";
    let spec = federation.job(3).to_toml().replace("[data.label]", groups) + gate;
    let job = federation.aggregator.try_submit(&spec).last_line();
    federation.aggregator.wait_until_done(&job);
    let node = &federation.nodes[0];
    let listed = await_delivery(node, "delayed");
    assert_eq!(listed["folder"], Value::Null);
    let (folder, file) =
        (federation.root().join("early/"), federation.root().join("early.safetensors"));
    for out in [&folder, &file] {
        node.call(&["model", "export", &job, "--out", text(out)]).refused(&["fairness gate"]);
        assert!(!out.exists());
    }
    let operator =
        Person::join(federation.aggregator.launched(), "operator", "olga", federation.root());
    operator.unwrap().call(&["model", "waive", &job, "--reason", "a pilot"]).unwrap();
    let card = fs::read_to_string(export_release(node, &job).join("model-card.md")).unwrap();
    assert!(card.contains("a pilot"), "{card}");
}

#[test]
fn cancelled_job_is_delivered_as_unfinished_and_only_to_its_agencies() {
    let mut federation = Federation::enrolled(&["a", "b", "c", "outsider"]);
    federation.nodes.iter().for_each(|node| node.write_policy(&["toy"], 3));
    federation.serve_nodes();
    let job = federation.aggregator.submit(&tributary_tests::Job::new(["a", "b", "c"], 400));
    federation.aggregator.wait_for_round(&job, 2);
    federation.aggregator.call(&["job", "cancel", &job]).ok();
    let listed = await_delivery(&federation.nodes[0], "received");
    assert_eq!(listed["identifier"], job.as_str());
    let out = federation.root().join("stopped/");
    let said = federation.nodes[0].call(&["model", "export", &job, "--out", text(&out)]).ok();
    assert!(said.contains("unfinished job") && said.contains("of 401"), "{said}");
    for model in [job.as_str(), text(&out)] {
        let predict = ["model", "predict", model, "--dataset", "toy", "--out", "-"];
        let outcome = federation.nodes[0].call(&predict);
        assert!(outcome.stderr.contains("from an unfinished job"), "{}", outcome.stderr);
    }

    tributary_transport::install_provider();
    let request = |node: &Node, hash: &str| {
        let request =
            CollectReleaseRequest { job: hex::decode(hash).unwrap(), ..Default::default() };
        tokio::runtime::Runtime::new().unwrap().block_on(async {
            let (url, credentials) =
                (federation.aggregator.url(), NodeCredentials::load(node.dir()).unwrap());
            let channel = connect(&url, &credentials, &ClientOptions::default()).await.unwrap();
            let reply = membership_client(channel).collect_release(request).await;
            reply.map(drop).map_err(|status| (status.code(), status.message().to_owned()))
        })
    };
    let (hash, outsider) = (listed["hash"].as_str().unwrap(), &federation.nodes[3]);
    request(&federation.nodes[1], hash).unwrap();
    let refusal = request(outsider, hash).unwrap_err();
    assert_eq!(refusal.0, Code::NotFound);
    assert_eq!(request(outsider, &"00".repeat(32)).unwrap_err(), refusal);
}

#[test]
fn tampered_release_is_rejected() {
    let mut federation = Federation::start(&["a", "b", "c"]);
    let job = federation.aggregator.submit(&federation.job(2));
    federation.aggregator.wait_until_done(&job);
    let listed = await_delivery(&federation.nodes[0], "received");
    let stored = PathBuf::from(listed["folder"].as_str().unwrap());
    let manifest = fs::read_to_string(stored.with_file_name("manifest.json")).unwrap();
    let planned = tributary_job::Job::from_canonical(&manifest).unwrap();

    // Another aggregator's signature does not count, and a stored release is checked again before it is exported.
    let other_key = Identity::generate().unwrap().verifying_key();
    let error =
        verify::check_signed(&read_files(&stored).unwrap(), &planned, other_key).unwrap_err();
    assert!(error.to_string().contains("not signed by the aggregator"), "{error}");
    fs::write(stored.join("model-card.md"), "# A perfect model").unwrap();
    let out = federation.root().join("out/");
    federation.nodes[0]
        .call(&["model", "export", &job, "--out", text(&out)])
        .refused(&["model-card.md: changed since it was signed", "collects it again"]);

    // The aggregator correctly signs a model that the agencies did not certify.
    federation.aggregator.terminate();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let store = Store::open(&federation.aggregator.dir().join("aggregator.db")).await.unwrap();
        let mut certified = store.state(&job).await.unwrap().unwrap();
        let mut state = planned.plan().read_state(&certified.bytes).unwrap();
        state.parameters[0] += 1.0;
        certified.bytes = state.encode();
        store
            .commit(&job, &Commit { certified: Some(certified), ..Commit::default() })
            .await
            .unwrap();
    });
    fs::remove_dir_all(stored.parent().unwrap()).unwrap();
    federation.aggregator.serve();
    let node = &federation.nodes[0];
    let listed = await_delivery(node, "unavailable");
    assert!(listed.to_string().contains("not those that the agencies certified"), "{listed}");
    assert!(!stored.exists());
    assert_eq!(count_events(node, "model-rejected"), 1);
    // The node took part in the last round, so it still has the true model, without a card.
    let own = federation.root().join("own.safetensors");
    let said = node.call(&["model", "export", &job, "--out", text(&own)]).ok();
    assert!(said.contains("no card") && said.contains("rejected"), "{said}");
}

/// Waits until a node lists these states for the versions from 1 on.
fn await_states(node: &Node, expected: &[&str]) {
    eventually(&format!("the states are {expected:?}"), SHORT_TIMEOUT, || {
        let list = node.call(&["model", "list", "--json"]).ok();
        let mut models: Vec<Value> = serde_json::from_str(&list).unwrap();
        models.sort_by_key(|model| model["release"]["version"].as_u64());
        let states: Vec<_> =
            models.iter().filter_map(|model| model["release"]["state"].as_str()).collect();
        if states == expected { Ok(()) } else { Err(list) }
    });
}

fn train(federation: &Federation) -> String {
    let job = federation.aggregator.submit(&federation.job(2));
    federation.aggregator.wait_until_done(&job);
    federation.wait_for_delivery(&job);
    job
}

#[test]
fn a_version_that_moves_a_column_waits_for_a_promotion_which_names_the_column() {
    const MOVED: &str = "these output columns move: 0, 1";
    let federation = Federation::start(&["a", "b", "c"]);
    let train_classes = |classes: &str| {
        let binary = "positive = \"1\"\nnegative = \"0\"";
        let file = federation.job(2).to_toml().replace(binary, &format!("classes = {classes}"));
        let submitted = federation.aggregator.try_submit(&file);
        let (said, job) = (submitted.stderr.clone(), submitted.last_line());
        federation.aggregator.wait_until_done(&job);
        federation.wait_for_delivery(&job);
        said
    };
    let node = &federation.nodes[0];
    let assert_columns = |columns: &str| {
        let out =
            node.call(&["model", "predict", "toy@current", "--dataset", "toy", "--out", "-"]).ok();
        assert!(out.lines().next().unwrap().ends_with(columns), "{out}");
    };
    train_classes("['0', '1']");
    let said = train_classes("['1', '0']");
    assert!(said.contains("will be a candidate") && said.contains(MOVED), "{said}");
    await_states(node, &["current", "candidate"]);
    assert_columns("0,1");

    let promoted = federation.aggregator.call(&["model", "promote", "toy@2"]);
    let said = promoted.stderr.clone();
    promoted.ok();
    assert!(said.contains(MOVED) && !said.contains("meaning"), "{said}");
    await_states(node, &["superseded", "current"]);
    assert_columns("1,0");

    // Version 1 has other columns in the same positions, so only an operator may return to it.
    let said = federation.aggregator.call(&["model", "recall", "toy@2", "--reason", "bad"]).ok();
    assert!(said.contains("no version of toy is current"), "{said}");
}

#[test]
fn a_recall_and_its_version_survive_an_absence_and_a_restore_of_the_aggregator() {
    let mut federation = Federation::start(&["a", "b", "c"]);
    let (backup, out) =
        (federation.root().join("backup.tar"), federation.root().join("m.safetensors"));
    train(&federation);
    federation.aggregator.call(&["backup", "create", "--with-keys", "--out", text(&backup)]).ok();
    train(&federation);
    federation.aggregator.call(&["model", "promote", "toy@2"]).ok();
    await_states(&federation.nodes[0], &["superseded", "current"]);
    let copy = export_release(&federation.nodes[0], "toy@2");
    federation.node("c").terminate();
    let said =
        federation.aggregator.call(&["model", "recall", "toy@2", "--reason", "wrong labels"]).ok();
    assert!(said.contains("cannot be taken back"), "{said}");
    let export = ["model", "export", "toy@2", "--out", text(&out)];
    federation.aggregator.call(&export).refused(&["wrong labels"]);
    eventually("the author is notified", SHORT_TIMEOUT, || {
        let inbox = federation.aggregator.call(&["notifications", "list"]).ok();
        if inbox.contains("wrong labels") { Ok(()) } else { Err(inbox) }
    });
    let node = &federation.nodes[0];
    for holder in &federation.nodes[..2] {
        await_states(holder, &["current", "recalled"]);
    }
    for model in ["toy@2", text(&copy)] {
        node.call(&["model", "predict", model, "--dataset", "toy", "--out", "-"])
            .refused(&["wrong labels"]);
    }
    node.call(&export).refused(&["wrong labels", "--allow-recalled"]);
    node.call(&[&export[..], &["--allow-recalled"]].concat()).ok();
    assert!(
        fs::read_to_string(out.with_file_name("release-state.json"))
            .unwrap()
            .contains("wrong labels")
    );

    // The backup knows neither version 2 nor its recall, of which the absent node has not heard.
    federation.aggregator.terminate();
    fs::remove_dir_all(federation.aggregator.dir()).unwrap();
    federation.aggregator.call(&["backup", "restore", text(&backup)]).ok();
    federation.aggregator.serve();
    federation.node("c").serve();
    await_states(&federation.nodes[2], &["current", "recalled"]);
    let third = train(&federation);
    federation.aggregator.call(&["model", "promote", "toy@3"]).ok();
    for node in &federation.nodes {
        await_states(node, &["superseded", "recalled", "current"]);
        assert_eq!(count_events(node, "model-changed"), 1);
    }
    assert!(central_model(&federation, "toy@3") == central_model(&federation, &third));

    // A node that lacks the version to which the federation rolls back keeps the one in use, and says so.
    let node = &federation.nodes[0];
    node.call(&["model", "forget", "toy@1", "--release"]).ok();
    federation.aggregator.call(&["model", "promote", "toy@2"]).refused(&["wrong labels"]);
    federation.aggregator.call(&["model", "promote", "toy@1"]).ok();
    await_states(node, &["current", "recalled", "superseded"]);
    let kept = node.call(&["model", "export", "toy@current", "--out", text(&out)]);
    assert!(kept.stderr.contains("toy@3 stays in use"), "{}", kept.stderr);
    assert!(kept.ok().contains(&third));
}

#[test]
fn a_member_that_sat_out_receives_a_model_and_every_holder_hears_of_a_withdrawal() {
    let mut federation = Federation::enrolled(&["a", "b", "c"]);
    let (card, peers) = (federation.root().join("card.toml"), federation.root().join("peers"));
    fs::write(&card, super::first_job::CARD).unwrap();
    for node in &federation.nodes {
        node.call(&["dataset", "card", "toy", "--set", text(&card)]).ok();
    }
    federation.serve_nodes();
    let mut later = Node::new("later", federation.root());
    later.enrol(&federation.aggregator);
    // The setting gives the job the manifest version of a new draft.
    let file =
        federation.job(2).to_toml().replace("[training]", "[training]\nmin_weight_share = 0.5");
    let job = federation.aggregator.try_submit(&file).last_line();
    federation.aggregator.wait_until_done(&job);
    federation.wait_for_delivery(&job);
    later.write_policy(&["toy"], 3);
    later.edit("policy.toml", |policy| {
        policy.replace("roster = \"aggregator\"", "roster = \"pinned\"")
    });
    later.serve();
    assert!(await_delivery(&later, "unavailable").to_string().contains("no key is pinned"));
    assert!(later.call(&["status"]).stdout.contains("lacks the current model toy@1"));
    later.call(&["model", "trust", "toy@1", &sha256(b"another model")]).ok();
    await_delivery(&later, "unavailable");
    let keys: String =
        federation.nodes.iter().map(|node| node.call(&["peers", "fingerprint"]).ok()).collect();
    fs::write(&peers, keys).unwrap();
    later.call(&["peers", "import", text(&peers)]).ok();
    let received = await_delivery(&later, "received");

    // One pinned agency does not vouch for two that have left, but the model's confirmed hash does.
    let model = central_model(&federation, &job);
    for agency in ["a", "b"] {
        later.call(&["peers", "remove", agency]).ok();
    }
    later.terminate();
    fs::remove_dir_all(Path::new(received["folder"].as_str().unwrap()).parent().unwrap()).unwrap();
    later.serve();
    await_delivery(&later, "unavailable");
    later.call(&["model", "trust", "toy@1", &sha256(&model)]).ok();
    await_delivery(&later, "received");
    assert!(fs::read(export_release(&later, "toy@current").join(MODEL)).unwrap() == model);

    // The model has seen none of its records, so it sets some aside for "alone", and compares versions on all.
    later.add_dataset("toy", &table::table(9, 200), &[]);
    let compared = later.call(&["model", "compare", "toy@1"]).ok();
    assert!(compared.contains("records set aside here"), "{compared}");
    let compared = later.call(&["model", "compare", "toy@1", "toy@current"]).ok();
    assert!(compared.contains(" 200 records that no version's jobs have read"), "{compared}");

    federation.nodes[0]
        .call(&["dataset", "withdraw", "toy", "--reason", "consent ended", "--yes"])
        .ok();
    for node in federation.nodes.iter().chain([&later]) {
        await_states(node, &["affected-by-withdrawal"]);
        assert_eq!(count_events(node, "model-changed"), 1);
    }
    let listed = await_delivery(&federation.nodes[1], "received");
    eventually("the stored card mentions the withdrawal", SHORT_TIMEOUT, || {
        let path = Path::new(listed["folder"].as_str().unwrap()).join("model-card.md");
        let card = fs::read_to_string(path).unwrap_or_default();
        if card.to_lowercase().contains("withdr") { Ok(()) } else { Err(card) }
    });
}
