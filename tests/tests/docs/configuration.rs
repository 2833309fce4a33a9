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

Each of these pages lists the settings of one file, with their defaults and meanings. `tributary node reference FILE` and
`tributary aggregator reference FILE` print the same text, and also [the sections of a job that programs write](job.md#sections-that-programs-write).
Unknown settings are refused everywhere. A dash means that a setting has no default value, or that its description explains
what happens without it. Samples with comments are in [deploy/config](../../../deploy/config/).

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

/// The sections of a job, with their subsections, that only programs write. Its page leaves them to the command.
const MACHINE_WRITTEN: [&str; 8] = [
    "model.base",
    "model.inputs",
    "model.loss",
    "model.origin.companions",
    "model.resolved",
    "model.steps",
    "model.tensor_file",
    "model.tensors",
];

#[test]
fn settings_pages_match_the_generated_reference() {
    let mut list = HEAD.to_owned();
    for (daemon, file, title, what) in FILES {
        let mut tributary = Command::new(binaries::path(Program::Tributary));
        let reference = call(tributary.args([daemon, "reference", file])).ok();
        let mut reference = reference.trim().replace("\n### ", "\n## ");
        if file == "job" {
            reference = omit_machine_written_sections(&reference);
        }
        assert_page_is_current(
            &format!("{FOLDER}/{file}.md"),
            &format!("# {title}\n\n{what}\n\n{reference}\n"),
            "configuration",
        );
        list += &format!("| [{title}]({file}.md) | {what} |\n");
    }
    assert_page_is_current(&format!("{FOLDER}/README.md"), &list, "configuration");
}

/// Replaces the [`MACHINE_WRITTEN`] sections of a job's reference by a last section that names them.
fn omit_machine_written_sections(reference: &str) -> String {
    let mut sections: Vec<&str> = reference.split("\n## ").map(str::trim_end).collect();
    for name in MACHINE_WRITTEN {
        let count = sections.len();
        sections.retain(|section| {
            let rest = section.trim_start_matches(['`', '[']).strip_prefix(name);
            !rest.is_some_and(|rest| rest.starts_with([']', '.']))
        });
        assert!(sections.len() < count, "the job's reference has no section {name}");
    }
    format!(
        "{}\n\n## Sections that programs write\n\n\
         `tributary model pin` and the export of a PyTorch module write the following sections, which you need not edit.\n\
         `tributary aggregator reference job` describes them too.\n\n- `{}`",
        sections.join("\n\n## "),
        MACHINE_WRITTEN.join("`\n- `")
    )
}

#[test]
fn command_reference_lists_nested_commands_with_their_options() {
    let page = call(Command::new(binaries::path(Program::Tributary)).arg("command-reference")).ok();
    let row = page.lines().find(|line| line.starts_with("| `node dataset add"));
    assert!(row.is_some_and(|row| row.contains("`--mapping`")), "{page}");
}
