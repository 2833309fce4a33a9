//! Checks the `tributary` of an agency's installation, which is the executable `agency-node` under that name.

#![allow(clippy::unwrap_used)]

use std::process::Command;

use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call;

#[test]
fn the_node_executable_called_tributary_has_only_the_node_subtree() {
    let folder = tempfile::tempdir().unwrap();
    let link = folder.path().join("tributary");
    std::os::unix::fs::symlink(binaries::path(Program::AgencyNode), &link).unwrap();
    let run = |line: &str| call(Command::new(&link).args(line.split(' ')));

    for line in [
        "--version",
        "get-libtorch --help",
        "node --help",
        "node dataset add --help",
        "node policy example",
    ] {
        let full = call(Command::new(binaries::path(Program::Tributary)).args(line.split(' ')));
        assert_eq!(run(line).ok(), full.ok(), "{line}");
    }
    assert!(run("completions fish").ok().contains("complete -c tributary "));
    for line in ["aggregator serve", "query q"] {
        let refused = run(line);
        assert_eq!(refused.code, Some(2), "{line}");
        assert!(refused.stderr.contains("only the node's commands"), "{}", refused.stderr);
    }
}
