//! Tries the shared options on the tutorial's federation: the exit codes of `--wait`, `--plan`, and the JSON of every
//! listing. `guide.rs` runs the commands.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::path::Path;

use serde_json::Value;

use super::guide::chapter;

/// A chapter that follows the tutorial's set-up. `expect CODE COMMAND` fails unless the command has that exit code.
pub(super) const COMMANDS: &str = r#"
## Shared options
```sh
expect() { code=0; tributary "${@:2}" 2>&1 || code=$?; [ $code = $1 ] || { echo "exit code $code: $*"; false; }; }
listing() { tributary "${@:2}" --json > $1.json; tributary "${@:2}" --format json > $1.format.json; }
export TRIBUTARY_IDENTITY=ada
tributary job new visits --target returned --set name=waits --set training.rounds=2 > waits.toml
expect 1 job new visits --target returned --set training.round=2
expect 0 job submit waits.toml --plan
listing plan job submit waits.toml --dry-run
listing unsubmitted job list waits
expect 124 node study list --data-dir usda --timeout 0.1
job=$(tributary job submit waits.toml)
expect 124 job status "$job" --timeout 0.3
expect 0 job cancel "$job"
expect 1 job status "$job" --wait
expect 1 job status no-such-job --wait
expect 1 node study show --data-dir nih no-such-job --wait
cat > refused.toml <<STUDY
title = "Stays"
purpose = "Count the stays in each ward, to plan the number of beds."
dataset = "visits"
research = "health"
commercial = false
operations = ["query"]
epsilon = 1.0
until = "$(date -u -d '60 days' +%F)"
STUDY
study=$(tributary study request refused.toml)
approve "$study"
expect 124 study status "$study" --timeout 0.3
expect 0 node study show --data-dir usda "$study" --wait
expect 0 node study deny --data-dir usda "$study" --message "not this year"
expect 1 study status "$study" --wait
listing answer query --epsilon 0.1 --again --wait "SELECT COUNT(*) FROM visits"
listing forecast query --epsilon 0.1 --plan "SELECT COUNT(*) FROM visits"
listing local query --data tables --epsilon 0.1 --dry-run "SELECT COUNT(*) FROM visits"
expect 0 query --data tables --format markdown "SELECT COUNT(*) AS stays FROM visits"
expect 124 query --epsilon 0.9 --timeout 0.3 "SELECT COUNT(*) FROM visits"
expect 124 model lineage --identity joe --dataset nih/visits --timeout 0.1
expect 0 node health --data-dir nih --wait
expect 0 aggregator ca status --data-dir aggregator --wait
for command in "dataset list" "job show" "job checkpoints" "follow list" "clock show" fingerprint "peers fingerprint"; do
  listing "node-${command// /-}" node $command --data-dir nih
done
for command in "node list" "role list" "certificate list" "ca status" "follow list" roster codebook; do
  listing "aggregator-${command// /-}" aggregator $command --data-dir aggregator
done
```
"#;

/// Checks the output of [`COMMANDS`], and the files that they wrote into `dir`.
pub(super) fn check(stdout: &str, dir: &Path) {
    let stdout = chapter(stdout, "Shared options");
    for expected in [
        "plan: epsilon ",
        "no decision yet from",
        "who writes: \"not this year\"",
        "is not a hash",
        "the query continues",
        "| stays |",
    ] {
        assert!(stdout.contains(expected), "{expected}: {stdout}");
    }
    let read = |path: &Path| -> Value { serde_json::from_slice(&fs::read(path).unwrap()).unwrap() };
    let mut listings = 0;
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.to_str().unwrap().ends_with(".format.json") {
            assert!(read(&path).is_array() || read(&path).is_object(), "{}", path.display());
            listings += 1;
        }
    }
    assert!(listings >= 19, "{listings}");
    let json = |name: &str| read(&dir.join(format!("{name}.json")));
    assert_eq!(json("unsubmitted"), serde_json::json!([]), "--plan submits nothing");
    assert!(json("plan")["epsilon"].as_f64().unwrap() <= 2.0);
    assert_eq!(json("node-dataset-list")[0]["name"], "visits");
    let agencies = json("aggregator-node-list");
    let nih = agencies.as_array().unwrap().iter().find(|agency| agency["name"] == "nih").unwrap();
    assert_eq!(nih["fingerprint"], json("node-fingerprint")["fingerprint"]);
}
