//! Checks that the usual cargo commands enable the same features in dependencies, so that they share one build.

use std::collections::BTreeSet;
use std::process::Command;

use tributary_tests::call::call;

use super::graph::{PLATFORM, declared, metadata};

/// Returns each package that a build compiles, followed by its features.
fn compiled_packages(selection: &[&str]) -> BTreeSet<String> {
    let mut tree = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    tree.args(["tree", "--locked", "--color=never", "--prefix=none", "--format={p} {f}"]);
    // Without a target, the tree merges a build script's copy of a package with the program's copy.
    tree.args(["--target", PLATFORM]);
    let listing = call(tree.args(selection).current_dir(tributary_tests::root())).ok();
    listing.lines().map(|line| line.trim_end_matches(" (*)").to_owned()).collect()
}

#[test]
fn tests_of_one_crate_and_the_programs_reuse_the_workspace_build() {
    let workspace = compiled_packages(&["--workspace"]);
    let check = |selection: &[&str], manifest: &str| {
        let compiled = compiled_packages(selection);
        let wanted = compiled.difference(&workspace).flat_map(|line| {
            let package = line.rsplit_once(' ').unwrap().0;
            workspace.iter().filter(move |other| other.starts_with(package))
        });
        assert!(
            compiled.is_subset(&workspace),
            "{selection:?} compiles dependencies again; it must depend on {manifest}, which must enable {:#?}",
            wanted.collect::<Vec<_>>()
        );
    };
    for name in declared(&metadata()).keys() {
        check(&["-p", name], "tests/features");
    }
    // Programs are built without dev-dependencies.
    check(&["-p", "xtask", "--edges=no-dev"], "simulations/flights");
    let demo =
        ["-p", "tributary-server", "-p", "tributary-node", "-p", "tributary", "--edges=no-dev"];
    check(&demo, "simulations/simulator");
    check(&["-p", "tributary", "--edges=no-dev"], "simulations/simulator");
}
