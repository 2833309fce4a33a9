//! Checks that the code which runs a job has one behaviour. It gets a `RunnableJob`, whose manifest version is always the
//! newest, so a branch on the version would be dead code that no test of a real job reaches.

use super::cycles::production_code;
use super::files;

/// The crates that run a job's rounds.
const RUNNERS: [&str; 3] =
    ["agency-node/data/src", "agency-node/engine/src", "aggregator/coordinator/src"];

/// Path fragments of the files that may look at a version, with the reason.
const EXEMPT: [(&str, &str); 3] = [
    ("tests", "tests make jobs of older versions, which must be refused"),
    ("fixtures", "tests make jobs of older versions, which must be refused"),
    ("budget_ledger/unit.rs", "the budget ledger reads the manifests of its old charges"),
];

/// The ways to get at a job's version.
const ACCESSES: [&str; 4] = [".version()", "manifest().version", "manifest.version", "Version::"];

#[test]
fn code_that_runs_a_job_never_looks_at_its_manifest_version() {
    let root = tributary_tests::root();
    let mut found = Vec::new();
    for path in RUNNERS.iter().flat_map(|folder| files(&root.join(folder), "rs")) {
        let name = path.strip_prefix(&root).unwrap().display().to_string();
        if EXEMPT.iter().all(|(part, _)| !name.contains(part)) {
            let source = std::fs::read_to_string(&path).unwrap();
            found.extend(version_accesses(&source).iter().map(|line| format!("{name}: {line}")));
        }
    }
    assert!(
        found.is_empty(),
        "only jobs of the newest version run, so keep just that behaviour:\n{}",
        found.join("\n")
    );
}

#[test]
fn branches_on_the_version_are_found_and_other_versions_are_not() {
    let source = "if job.version().draws_rows() {}\nlet old = manifest.version < 14;\nVersion::new(3);\n\
        // job.version()\nDatasetVersion::new(bytes);\n";
    let expected = [
        "if job.version().draws_rows() {}",
        "let old = manifest.version < 14;",
        "Version::new(3);",
    ];
    assert_eq!(version_accesses(source), expected);
}

/// Returns the lines of a source file that get at a manifest version, outside its comments and tests.
fn version_accesses(source: &str) -> Vec<String> {
    let has_access = |line: &&str| {
        let mut matches = ACCESSES.iter().flat_map(|access| line.match_indices(access));
        matches.any(|(start, access)| {
            access.starts_with('.') || !line[..start].ends_with(char::is_alphanumeric)
        })
    };
    production_code(source).lines().filter(has_access).map(|line| line.trim().to_owned()).collect()
}
