//! The script of the guide to custom networks runs at three real daemons.

#![allow(clippy::unwrap_used)]

use std::fs;
use std::process::Command;
use std::time::Duration;

use tributary_federation::trainers::trainer_is_built;
use tributary_tests::binaries::{Program, path};
use tributary_tests::call::call_within;
use tributary_tests::{Federation, SHORT_TIMEOUT, eventually, root};

use crate::identity::helpers::person;

const AIRPORTS: [&str; 3] = ["ewr", "jfk", "lga"];

/// What an agency adds to the card of the weather data.
const TERMS: &str = "description = 'Public measurements.'\nterms = { permission = 'GRU' }\n\
    contact = { name = 'Data office', email = 'data@airport.example' }\n";

const TIMEOUT: Duration = Duration::from_secs(600);

/// Returns the guide's script, which pre-trains an encoder and then a head.
pub(crate) fn guide_script() -> String {
    let guide = fs::read_to_string(root().join("docs/train/network.md")).unwrap();
    let mut blocks = guide.split("```python\n").filter_map(|block| block.split("```").next());
    blocks.find(|block| block.contains("def masked_error")).unwrap().to_owned()
}

#[test]
#[ignore = "slow: `cargo xtask check-hf` runs it"]
fn the_guide_trains_a_head_on_an_encoder_that_nodes_take_from_its_release() {
    let Some(python) = std::env::var_os("TRIBUTARY_HF_PYTHON").filter(|_| trainer_is_built())
    else {
        println!("skipped: `cargo xtask check-hf` runs this");
        return;
    };
    let mut federation = Federation::enrolled(&AIRPORTS);
    let (folder, identity) =
        (federation.root().to_owned(), federation.root().join("researcher-ada"));
    let tributary = |line: &str| {
        let mut command = Command::new(path(Program::Simulate));
        command.arg("tributary").args(line.split(' ')).current_dir(&folder);
        call_within(command.env("TRIBUTARY_IDENTITY", &identity), TIMEOUT)
    };
    tributary("demo weather").ok();
    let card = folder.join("card.toml");
    let columns = fs::read_to_string(folder.join("weather/test.card.toml")).unwrap();
    fs::write(&card, format!("{TERMS}{columns}")).unwrap();
    for node in &federation.nodes {
        let table = folder.join("weather").join(node.agency()).join("periods.npz");
        node.launched()
            .add_dataset("periods", &table, &["--declared-records", "1175", "--new-records"])
            .unwrap();
        node.call(&["dataset", "card", "--name", "periods", "--set", card.to_str().unwrap()]).ok();
        node.write_policy(&["periods"], AIRPORTS.len());
        node.call(&["policy", "allow", "--own-networks"]).ok();
    }
    federation.serve_nodes();
    assert_eq!(person(&federation.aggregator, &folder, "researcher", "ada"), identity);
    for airport in AIRPORTS {
        eventually("the dataset's card", SHORT_TIMEOUT, || {
            let shown = tributary(&format!("catalogue show {airport}/periods"));
            if shown.code == Some(0) { Ok(()) } else { Err(shown.stderr) }
        });
    }

    let script = guide_script().replace("tributary.local(\"weather\")", "tributary.connect()");
    let script = script.replace("epsilon=2", "epsilon=2, rounds=8")
        + "print(model.save('head'), pretrained.job, model.job, model.model.description['model']['base']['name'])";
    let mut command = Command::new(python);
    command.args(["-c", &script]).current_dir(&folder).env("PYTHONPATH", root().join("python/src"));
    command.env("TRIBUTARY_SIMULATE", path(Program::Simulate)).env("TRIBUTARY_IDENTITY", &identity);
    let last_line = call_within(&mut command, TIMEOUT).last_line();
    let [_, first, second, base] = last_line.split(' ').collect::<Vec<_>>()[..] else {
        unreachable!("{last_line}")
    };

    let card = fs::read(folder.join("head/model-card.json")).unwrap();
    let card: serde_json::Value = serde_json::from_slice(&card).unwrap();
    let stages = card["stages"]["jobs"].as_array().unwrap();
    let total: f64 = stages.iter().map(|one| one["guarantee"]["epsilon"].as_f64().unwrap()).sum();
    assert!(stages.len() == 2 && (3.5..=4.01).contains(&total), "{stages:?}");
    let hash = federation.aggregator.status(first)["hash"].as_str().unwrap().to_owned();
    assert_eq!(stages[0]["job_hash"], hash);
    let lineage = tributary(&format!("model lineage {second} --json")).ok();
    let lineage: serde_json::Value = serde_json::from_str(&lineage).unwrap();
    assert_eq!(lineage["lineage"]["from"]["job_hash"], hash);
    assert_eq!(base, format!("model-of-job-{hash:.12}"));
    let compared = tributary(&format!("evaluate periods --model {first} --epsilon 2")).ok();
    assert!(compared.contains("LOSS OF A CONSTANT"), "{compared}");
}
