//! Generates `README.md` from the other files in this folder: each guarantee, its mechanism and its tests.
//! Generation fails if a cited test has been renamed or removed.
//! `TRIBUTARY_UPDATE_DOCS=1 cargo test -p tributary-tests --test all evidence` regenerates the page.

#![allow(clippy::unwrap_used, clippy::panic)]

mod controls;

use std::collections::BTreeMap;
use std::fs;

use serde::Deserialize;

use super::architecture::files;
use crate::docs::documents::assert_page_is_current;

const HEAD: &str = "\
# Evidence

This page lists each [guarantee](../../../docs/trust/promises.md) or attack, the safeguard for it, and the tests of that safeguard. It is generated
from the other files in `tests/tests/evidence` by a test, which fails if a listed test no longer exists.
Each name links to the test's crate; `cargo test NAME -- --include-ignored` in that folder runs it.
";

const PARTS: [&str; 10] = [
    include_str!("outsiders.toml"),
    include_str!("aggregator.toml"),
    include_str!("records.toml"),
    include_str!("questions.toml"),
    include_str!("consent.toml"),
    include_str!("projects.toml"),
    include_str!("history.toml"),
    include_str!("models.toml"),
    include_str!("web.toml"),
    include_str!("libtorch.toml"),
];

/// A section of the page, about one protected party or one adversary.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Part {
    title: String,
    #[serde(default)]
    about: String,
    claim: Vec<Claim>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Claim {
    /// The guarantee or attack.
    what: String,
    /// The mechanism that enforces the guarantee or stops the attack.
    by: String,
    /// Names of tests. Empty if software cannot enforce the claim.
    tests: Vec<String>,
}

#[test]
fn every_promise_has_tests_that_exist() {
    let tests = tests();
    let mut page = HEAD.to_owned();
    let mut missing = Vec::new();
    for part in PARTS {
        let part: Part = toml::from_str(part).unwrap();
        page += &format!("\n## {}\n", part.title);
        if !part.about.is_empty() {
            page += &format!("\n{}\n", part.about);
        }
        page += "\n| guarantee or attack | safeguard | tests |\n|---|---|---|\n";
        for Claim { what, by, tests: test_names } in part.claim {
            let link = |name: &String| match tests.get(name) {
                Some(folder) => format!("[`{name}`](../../../{folder}/)"),
                None => {
                    missing.push(name.clone());
                    String::new()
                }
            };
            let links: Vec<_> = test_names.iter().map(link).collect();
            page += &format!("| {what} | {by} | {} |\n", links.join(", "));
        }
    }
    assert!(missing.is_empty(), "tests cited for a guarantee do not exist: {missing:?}");
    assert_page_is_current("tests/tests/evidence/README.md", &page, "evidence");
}

/// Returns every test of the project with its crate's folder. For duplicate names, the first is kept.
fn tests() -> BTreeMap<String, String> {
    let root = tributary_tests::root();
    let mut tests = BTreeMap::new();
    let mut files = files(&root, "rs");
    files.sort();
    for path in files {
        let file = path.strip_prefix(&root).unwrap().display().to_string();
        let folder =
            file.split_once("/src/").or_else(|| file.split_once("/tests/")).map(|(f, _)| f);
        for name in tests_in(&fs::read_to_string(&path).unwrap()) {
            tests.entry(name.to_owned()).or_insert_with(|| folder.unwrap_or_default().to_owned());
        }
    }
    tests
}

/// Returns the names of the functions marked `#[test]` or `#[tokio::test]`.
fn tests_in(code: &str) -> Vec<&str> {
    let (mut found, mut is_test) = (Vec::new(), false);
    for line in code.lines().map(str::trim) {
        if line.starts_with("#[test]") || line.starts_with("#[tokio::test") {
            is_test = true;
        } else if let Some((_, rest)) = line.split_once("fn ").filter(|_| is_test) {
            found.extend(rest.split(['(', '<']).next());
            is_test = false;
        }
    }
    found
}

#[test]
fn only_tests_count_as_evidence() {
    let code = "fn helper() {}\n#[test]\n#[should_panic]\nfn a_test() {}\n#[tokio::test]\nasync fn another() {}\nfn b() {}";
    assert_eq!(tests_in(code), ["a_test", "another"]);
}
