//! Checks that the pages in `docs/reference/settings` match the programs' output.
//! `TRIBUTARY_UPDATE_DOCS=1 cargo test -p tributary-tests --test all configuration` regenerates them.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call;

use super::documents::assert_page_is_current;

const FOLDER: &str = "docs/reference/settings";

const HEAD: &str = "\
# Settings

Every file with settings has a page with all of them, their defaults and what they mean. The pages are made from the types
that the programs parse the files into, by `tributary node reference FILE` and `tributary aggregator reference FILE`, which print the same text.
Unknown settings are refused everywhere. A dash means that a setting has no default value, or that its description explains
what happens without it. Samples with comments are in [deploy/config](../../../deploy/config/).
[Upgrading](../upgrading.md#releases) lists the manifest version that each release supports.

| page | |
|---|---|
";

/// For each settings file: the daemon that documents it, its name (as `reference` argument and page name), its title
/// and its description.
const FILES: [(&str, &str, &str, &str); 7] = [
    ("node", "node", "node.toml", "In the node's data directory; `tributary node enrol` makes it."),
    (
        "node",
        "policy",
        "policy.toml",
        "What may run at the agency; `tributary node policy example` prints one to start from. Where there \
         is none, nothing runs. Required settings must be stated explicitly: there is no \
         default for what an agency allows.",
    ),
    (
        "node",
        "mapping",
        "A mapping",
        "`tributary node dataset add --mapping FILE`: how a file's columns become those of a job.",
    ),
    (
        "node",
        "postgres",
        "A PostgreSQL query",
        "`tributary node dataset add --path FILE --format postgres`: a query as a dataset.",
    ),
    (
        "node",
        "card",
        "A card",
        "`tributary node dataset card --set FILE`: what others are told about a dataset.",
    ),
    (
        "aggregator",
        "aggregator",
        "aggregator.toml",
        "In the aggregator's data directory; `tributary aggregator init` makes it.",
    ),
    (
        "aggregator",
        "job",
        "A job",
        "The file that a researcher simulates and submits, and that agencies approve.",
    ),
];

#[test]
fn settings_pages_match_the_generated_reference() {
    let mut list = HEAD.to_owned();
    for (daemon, file, title, what) in FILES {
        let mut tributary = Command::new(binaries::path(Program::Tributary));
        let reference = call(tributary.args([daemon, "reference", file])).ok();
        let reference = reference.trim().replace("\n### ", "\n## ");
        assert_page_is_current(
            &format!("{FOLDER}/{file}.md"),
            &format!("# {title}\n\n{what}\n\n{reference}\n"),
            "configuration",
        );
        list += &format!("| [{title}]({file}.md) | {what} |\n");
    }
    assert_page_is_current(&format!("{FOLDER}/README.md"), &list, "configuration");
}

#[test]
fn command_reference_lists_nested_commands_with_their_options() {
    let page = call(Command::new(binaries::path(Program::Tributary)).arg("command-reference")).ok();
    let row = page.lines().find(|line| line.starts_with("| `node dataset add"));
    assert!(row.is_some_and(|row| row.contains("`--mapping`")), "{page}");
}
