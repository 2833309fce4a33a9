//! Which tests `cargo xtask test --quick` runs: those of the crates that a change touches, and of their dependants.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use serde::Deserialize;

use super::runner::END_TO_END_PACKAGE;

/// Files that can change how every crate is built.
const BUILD_FILES: [&str; 4] = ["Cargo.toml", "Cargo.lock", ".cargo", "rust-toolchain.toml"];

/// Modules of the end-to-end crate that only read the repository's files and `--help`. Any change can break them.
const STATIC_CHECKS: [&str; 4] =
    ["architecture", "docs::configuration", "docs::documents", "docs::readme"];

/// The package of the executables. It depends on nearly every crate, and its tests run whole commands, so only a change
/// to its own files selects it.
const EXECUTABLES_PACKAGE: &str = "tributary";

/// The folder of the end-to-end crate's test modules.
const END_TO_END_FOLDER: &str = "tests/tests";

/// The crates of the workspace, as `cargo metadata --no-deps` describes them.
#[derive(Debug, Deserialize)]
pub(super) struct Workspace {
    workspace_root: PathBuf,
    packages: Vec<Package>,
}

#[derive(Debug, Deserialize)]
struct Package {
    name: String,
    manifest_path: PathBuf,
    dependencies: Vec<Dependency>,
}

#[derive(Debug, Deserialize)]
struct Dependency {
    name: String,
    /// The kind of dependency: `dev`, `build`, or `None` for an ordinary one.
    kind: Option<String>,
}

/// The tests to run.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Selection {
    /// Crates whose tests all run. The end-to-end crate is never among them: it depends on nearly every crate, and its
    /// tests, which start whole federations, take longer than all other tests together.
    pub(super) crates: BTreeSet<String>,
    /// Modules of the end-to-end crate whose tests are selected.
    pub(super) end_to_end: BTreeSet<String>,
}

impl Selection {
    /// Returns whether this test of `package` is selected.
    pub(super) fn includes(&self, package: &str, test: &str) -> bool {
        let is_in_module =
            |module: &String| test.strip_prefix(module).is_some_and(|rest| rest.starts_with("::"));
        self.crates.contains(package)
            || (package == END_TO_END_PACKAGE && self.end_to_end.iter().any(is_in_module))
    }
}

impl Workspace {
    /// Parses cargo's output.
    pub(super) fn from_metadata(json: &str) -> Result<Self> {
        serde_json::from_str(json).context("reading the output of `cargo metadata`")
    }

    /// Selects the tests affected by the `changed` files. `readers` are Rust files that read a changed data file; their
    /// crates' tests are selected too. Paths are relative to the workspace's root.
    pub(super) fn select(&self, changed: &[PathBuf], readers: &[PathBuf]) -> Selection {
        let readers = readers.iter().filter_map(|file| self.owner(file));
        let mut touched: BTreeSet<&str> = readers.map(|(name, _)| name).collect();
        let mut rebuilt = BTreeSet::new();
        for file in changed {
            if BUILD_FILES.iter().any(|name| file.starts_with(name)) {
                touched.extend(self.packages.iter().map(|package| package.name.as_str()));
            } else if let Some((name, relative_path)) = self.owner(file) {
                touched.insert(name);
                // Dependants do not compile a crate's integration tests, benchmarks and examples.
                if !["tests", "benches", "examples"]
                    .iter()
                    .any(|folder| relative_path.starts_with(folder))
                {
                    rebuilt.insert(name);
                }
            }
        }
        while let Some(next) = self.packages.iter().find(|package| {
            !rebuilt.contains(package.name.as_str()) && package.uses(&rebuilt, false)
        }) {
            rebuilt.insert(&next.name);
        }
        // A dev-dependency affects a crate's own tests, but not the crate's dependants.
        let affected = self.packages.iter().filter(|package| package.uses(&rebuilt, true));
        let affected = affected.map(|package| package.name.as_str());
        touched.extend(affected.filter(|name| *name != EXECUTABLES_PACKAGE));
        touched.remove(END_TO_END_PACKAGE);
        let modules = changed.iter().filter_map(|file| end_to_end_module(file));
        Selection {
            crates: touched.into_iter().map(str::to_owned).collect(),
            end_to_end: STATIC_CHECKS.into_iter().map(str::to_owned).chain(modules).collect(),
        }
    }

    /// The innermost crate whose folder holds a file, and the file's path within that folder.
    fn owner<'a>(&self, file: &'a Path) -> Option<(&str, &'a Path)> {
        let owners = self.packages.iter().filter_map(|package| {
            let folder = package.manifest_path.parent()?.strip_prefix(&self.workspace_root).ok()?;
            Some((package.name.as_str(), file.strip_prefix(folder).ok()?))
        });
        owners.min_by_key(|(_, relative_path)| relative_path.components().count())
    }
}

impl Package {
    /// Whether this package depends directly on one of `crates`.
    fn uses(&self, crates: &BTreeSet<&str>, with_dev: bool) -> bool {
        self.dependencies.iter().any(|dependency| {
            let is_relevant = with_dev || dependency.kind.as_deref() != Some("dev");
            is_relevant && crates.contains(dependency.name.as_str())
        })
    }
}

/// The module of end-to-end tests that a file belongs to, such as `training::queue`. A data file belongs to the module
/// of its folder.
fn end_to_end_module(file: &Path) -> Option<String> {
    let relative_path = file.strip_prefix(END_TO_END_FOLDER).ok()?.to_str()?;
    let module = match relative_path.strip_suffix(".rs") {
        Some(path) => path.strip_suffix("/mod").unwrap_or(path),
        None => relative_path.rsplit_once('/')?.0,
    };
    // `all.rs` is the root of the test program, not a module.
    (module != "all").then(|| module.replace('/', "::"))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Selects tests in a mock workspace. There, `program` uses `sim`, which uses `job`, which uses `dp`. `store` has
    /// `job` as a dev-dependency, and `server` uses `store`.
    fn select(changed: &[&str], readers: &[&str]) -> Selection {
        let package = |name: &str, folder: &str, dependency: &str, kind: Option<&str>| {
            let dependencies = [json!({ "name": dependency, "kind": kind })];
            let manifest = format!("/r/{folder}/Cargo.toml");
            json!({ "name": name, "manifest_path": manifest, "dependencies": dependencies })
        };
        let packages = [
            package("program", "sim/program", "sim", None),
            package("sim", "sim", "job", Some("build")),
            package("job", "proto/job", "dp", None),
            package("dp", "dp", "serde", None),
            package("store", "store", "job", Some("dev")),
            package("server", "server", "store", None),
            package(EXECUTABLES_PACKAGE, "cli", "sim", None),
            package(END_TO_END_PACKAGE, "tests", "sim", None),
        ];
        let metadata = json!({ "workspace_root": "/r", "packages": packages }).to_string();
        let paths = |files: &[&str]| files.iter().map(PathBuf::from).collect::<Vec<_>>();
        Workspace::from_metadata(&metadata).unwrap().select(&paths(changed), &paths(readers))
    }

    fn crates(changed: &[&str]) -> Vec<String> {
        select(changed, &[]).crates.into_iter().collect()
    }

    #[test]
    fn dependants_are_followed_but_not_beyond_a_dev_dependency() {
        assert_eq!(crates(&["dp/src/lib.rs"]), ["dp", "job", "program", "sim", "store"]);
        assert_eq!(crates(&["store/Cargo.toml"]), ["server", "store"]);
    }

    #[test]
    fn changed_file_selects_its_innermost_crate_and_changed_tests_select_no_dependants() {
        assert_eq!(crates(&["sim/program/src/main.rs"]), ["program"]);
        assert_eq!(crates(&["cli/tests/run.rs"]), [EXECUTABLES_PACKAGE]);
        assert_eq!(crates(&["dp/tests/oracle.rs"]), ["dp"]);
        assert!(crates(&["dp-notes.md", "simulations/a.rs", "README.md"]).is_empty());
    }

    #[test]
    fn a_changed_data_file_selects_the_crates_that_read_it() {
        let selection = select(&["samples/job.toml"], &["proto/job/src/plan/mod.rs"]);
        assert_eq!(selection.crates, BTreeSet::from(["job".to_owned()]));
    }

    #[test]
    fn a_changed_build_file_selects_every_crate() {
        for file in ["Cargo.lock", "Cargo.toml", ".cargo/config.toml"] {
            // All eight crates except the end-to-end crate are selected.
            assert_eq!(crates(&[file]).len(), 7, "{file}");
        }
    }

    #[test]
    fn end_to_end_modules_run_only_if_changed_or_static_checks() {
        let selection = select(
            &["dp/src/lib.rs", "tests/tests/training/queue.rs", "tests/tests/portal/mod.rs"],
            &[],
        );
        let runs = |test| selection.includes(END_TO_END_PACKAGE, test);
        assert!(
            runs("training::queue::waits")
                && runs("portal::a::page")
                && runs("architecture::rules::holds")
        );
        assert!(!runs("training::demo::runs") && !runs("training::queue_of_jobs::waits"));
        assert!(
            selection.includes("dp", "any")
                && !selection.includes("server", "training::queue::waits")
        );
    }
}
