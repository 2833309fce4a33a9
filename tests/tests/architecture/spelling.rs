//! Checks that source files name commands as `tributary ...`, and not by the aliases `simulate`, `aggregator` and
//! `agency-node`, so that a message is correct on every installation without being rewritten.

use super::sources::files;

/// The commands of `simulate`.
const SIMULATE: &str = "audit check-config convert demo experiment finish generate inventory language new pin predict \
    privacy query regress report resolve run secagg survival sweep synthesize table1 tables tokenizer trainer utility \
    verify";

/// The commands of the two daemons.
const DAEMONS: &str = "access agency audit backup budget ca catalogue certificate check-config clock codebook connect \
    dataset desk doctor enrol fairness fingerprint follow health init invite job keys lineage model node notifications \
    peers policy portal project query reference regress renew requests role roster serve setup status steward store \
    study survival synthesize table1";

/// Path fragments of the files that may use an alias, with the reason.
const EXEMPT: [(&str, &str); 4] = [
    ("tests/", "tests run the aliases, and hold the output of released versions"),
    ("tests.rs", "tests hold the output of released versions"),
    ("/stored", "verification compares this text word for word"),
    ("node-daemon/src/state/lock.rs", "released versions read the lock file"),
];

#[test]
fn commands_are_spelled_with_tributary() {
    let root = tributary_tests::root();
    let folders = ["python/src", "benchmarks", "simulations", "deploy/config"];
    let others = folders
        .iter()
        .flat_map(|folder| ["py", "toml"].map(|kind| files(&root.join(folder), kind)));
    let mut found = Vec::new();
    for path in files(&root, "rs").into_iter().chain(others.flatten()) {
        let name = path.strip_prefix(&root).unwrap().display().to_string();
        if EXEMPT.iter().all(|(part, _)| !name.contains(part)) {
            let text = std::fs::read_to_string(&path).unwrap();
            found.extend(
                old_spellings(&text).into_iter().map(|command| format!("{name}: {command}")),
            );
        }
    }
    assert!(
        found.is_empty(),
        "write these as `tributary ...` (docs/reference/commands.md):\n{}",
        found.join("\n")
    );
}

#[test]
fn old_spellings_are_found_and_prose_is_not() {
    let source = r#"/// See `simulate verify`, or `tributary aggregator serve`. The aggregator requests a card.
println!("next: aggregator serve");
format!("agency-node {command}");
bail!("run `agency-node \
       dataset add`");
// Ask `aggregator
// job list`, since we simulate agencies.
const RELEASED_MARKER: &str = "Made by `simulate demo`.";
#[cfg(test)]
mod tests {
    const OLD: &str = "simulate run";
}"#;
    assert_eq!(
        old_spellings(source),
        [
            "simulate verify",
            "aggregator serve",
            "agency-node {",
            "agency-node dataset",
            "aggregator job"
        ]
    );
}

/// Returns the commands of an alias that a source file names before its test module. Constants whose names begin with
/// `RELEASED_` hold text that released versions stored, and are exempt.
fn old_spellings(source: &str) -> Vec<String> {
    let lines =
        source.lines().take_while(|line| !(line.contains("mod ") && line.ends_with("tests {")));
    let words: Vec<&str> = lines
        .filter(|line| !line.contains("const RELEASED_"))
        .flat_map(str::split_whitespace)
        .filter(|word| !["\\", "//", "///", "//!", "#"].contains(word))
        .collect();
    let mut found = Vec::new();
    for window in words.windows(3) {
        let [before, word, after] = window else { continue };
        let program = word.rsplit(['`', '"', '\'', '(']).next().unwrap();
        // "aggregator" is also a noun, so it counts only where a quotation or a suggested command begins.
        let begins_command = word.ends_with("`aggregator")
            || word.ends_with("\"aggregator")
            || before.ends_with(':');
        let commands = match program {
            "simulate" => SIMULATE,
            "agency-node" => DAEMONS,
            "aggregator" if begins_command => DAEMONS,
            _ => continue,
        };
        let command = after
            .split(|letter: char| !letter.is_ascii_alphanumeric() && letter != '-')
            .next()
            .unwrap();
        if after.starts_with('{') {
            found.push(format!("{program} {{"));
        } else if commands.split_whitespace().any(|known| known == command) {
            found.push(format!("{program} {command}"));
        }
    }
    found
}
