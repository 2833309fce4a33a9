//! Reads `tests/suites.toml`, which assigns every test to one part of one suite.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use tributary_installer::files;

use super::compile::Packages;
use super::programs::Test;
use super::steps::Check;
use super::tools::Tool;

const FILE: &str = "tests/suites.toml";

/// The suites. Each contains the smaller ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Suite {
    Core,
    Ci,
    All,
}

impl Suite {
    /// The command that runs this suite.
    pub(super) fn command(self) -> &'static str {
        match self {
            Self::Core => "cargo xtask test",
            Self::Ci => ".ci/run",
            Self::All => "cargo xtask test --all",
        }
    }
}

/// All parts, in the order in which they run.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Suites {
    #[serde(rename = "part")]
    pub parts: Vec<Part>,
    /// Benchmarks and helpers that the test harness lists, each with a description.
    not_tests: BTreeMap<Pattern, String>,
}

/// Tests and checks that run and are recorded together.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Part {
    pub name: String,
    /// The smallest suite that contains this part.
    pub suite: Suite,
    pub about: String,
    #[serde(default)]
    pub tools: Vec<Tool>,
    #[serde(default)]
    pub checks: Vec<Check>,
    /// The folders in `target` that this part fills and leaves for later runs, with their sizes in gigabytes.
    #[serde(default)]
    pub keeps: BTreeMap<String, u32>,
    /// The further disk space that this part needs only while it runs.
    #[serde(default)]
    pub gigabytes: u32,
    #[serde(default)]
    tests: Vec<Pattern>,
    /// Tests of smaller suites that run again here, because they try more cases if `TRIBUTARY_ALL` is set.
    #[serde(default)]
    repeats: Vec<Pattern>,
}

/// `*`, a package, or a package and the start of a test's name.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(transparent)]
struct Pattern(String);

impl Suites {
    pub(super) fn load(root: &Path) -> Result<Self> {
        toml::from_str(&files::read_text(&root.join(FILE))?).context(FILE)
    }

    pub(super) fn find(&self, name: &str) -> Result<&Part> {
        self.parts.iter().find(|part| part.name == name).with_context(|| {
            let names: Vec<&str> = self.parts.iter().map(|part| part.name.as_str()).collect();
            format!("there is no part `{name}`; the parts are {}", names.join(", "))
        })
    }

    /// Whether `part` runs a test.
    pub(super) fn runs(&self, part: &Part, test: &Test<'_>) -> bool {
        self.owner(test).is_some_and(|owner| owner.name == part.name)
            || part.repeats.iter().any(|pattern| pattern.matches(test))
    }

    /// Checks the patterns against the tests of some whole packages, so that a renamed test cannot leave its part
    /// unnoticed.
    pub(super) fn check_patterns(&self, tests: &[Test<'_>]) -> Result<()> {
        for pattern in self.parts.iter().flat_map(Part::patterns).chain(self.not_tests.keys()) {
            let is_built = tests.iter().any(|test| test.program.package == pattern.split().0);
            ensure!(
                !is_built || tests.iter().any(|test| pattern.matches(test)),
                "`{}` in {FILE} matches no test: correct or remove it",
                pattern.0
            );
        }
        Ok(())
    }

    fn owner(&self, test: &Test<'_>) -> Option<&Part> {
        if test.is_ignored && self.not_tests.keys().any(|pattern| pattern.matches(test)) {
            return None;
        }
        let mut parts =
            self.parts.iter().filter(|part| (part.suite == Suite::All) == test.is_ignored);
        parts.find(|part| part.tests.iter().any(|pattern| pattern.matches(test)))
    }
}

impl Part {
    /// The packages that have this part's tests, or `None` if it has only checks.
    pub(super) fn packages(&self) -> Option<Packages> {
        let names: Vec<String> = self.patterns().map(|pattern| pattern.split().0.into()).collect();
        if names.iter().any(|name| name == "*") {
            return Some(Packages::Workspace);
        }
        (!names.is_empty()).then(|| Packages::Named(names.into_iter().collect()))
    }

    fn patterns(&self) -> impl Iterator<Item = &Pattern> {
        self.tests.iter().chain(&self.repeats)
    }
}

impl Pattern {
    fn split(&self) -> (&str, &str) {
        self.0.split_once(' ').unwrap_or((&self.0, ""))
    }

    fn matches(&self, test: &Test<'_>) -> bool {
        let (package, start) = self.split();
        (package == "*" || package == test.program.package) && test.name.starts_with(start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::programs::Program;

    fn root() -> &'static Path {
        Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
    }

    fn program(package: &str) -> Program {
        Program { package: package.into(), path: "p".into(), folder: "f".into() }
    }

    fn parts_that_run(package: &str, name: &str, is_ignored: bool) -> Vec<String> {
        let suites = Suites::load(root()).unwrap();
        let test = Test { program: &program(package), name: name.into(), is_ignored };
        let parts = suites.parts.iter().filter(|part| suites.runs(part, &test));
        parts.map(|part| part.name.clone()).collect()
    }

    #[test]
    fn every_new_test_belongs_to_exactly_one_part() {
        assert_eq!(parts_that_run("new-crate", "new", false), ["regular"]);
        assert_eq!(parts_that_run("new-crate", "new", true), ["training"]);
        assert_eq!(parts_that_run("tributary-dp", "new", false), ["core"]);
        assert_eq!(parts_that_run("tributary-dp", "new", true), ["training"]);
        assert_eq!(parts_that_run("tributary-tests", "web::new", false), ["regular"]);
        assert_eq!(parts_that_run("tributary-tests", "web::new", true), ["web"]);
    }

    #[test]
    fn only_listed_tests_run_twice_or_never() {
        assert_eq!(parts_that_run("tributary-conformance", "new", false), ["regular", "training"]);
        assert!(
            parts_that_run("tributary-node-daemon", "state::storage::tests::kill::child", true)
                .is_empty()
        );
        assert_eq!(
            parts_that_run("tributary-tests", "training::latency::new", true),
            ["benchmarks"]
        );
        assert_eq!(parts_that_run("tributary-tests", "training::latency::new", false), ["regular"]);
    }

    #[test]
    fn a_pattern_that_matches_no_test_of_its_package_is_refused() {
        let suites = Suites::load(root()).unwrap();
        let check = |package| {
            let test =
                Test { program: &program(package), name: "renamed".into(), is_ignored: false };
            suites.check_patterns(&[test])
        };
        assert!(check("tributary-dp").is_ok());
        assert!(check("tributary-tests").unwrap_err().to_string().contains("architecture::"));
    }

    #[test]
    fn the_core_suite_installs_no_tool_and_ci_and_the_workflow_name_all_their_parts() {
        let read = |file| files::read_text(&root().join(file)).unwrap();
        for Part { name, suite, tools, .. } in Suites::load(root()).unwrap().parts {
            assert!(suite != Suite::Core || tools.is_empty(), "{name}");
            assert_eq!(
                read(".ci/run").contains(&format!("--part {name}")),
                suite == Suite::Ci,
                "{name}"
            );
            let is_weekly = read(".github/workflows/weekly.yml").contains(&format!("- {name}\n"));
            assert_eq!(is_weekly, suite == Suite::All, "{name}");
        }
    }
}
