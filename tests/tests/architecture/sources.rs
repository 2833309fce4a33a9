//! Checks that source files are small and start with a module comment, that all database migrations are listed in their
//! crate's schema module, and that only code in a few folders refers to the variants of `Operation` (the kinds of
//! differentially private release).

use std::path::{Path, PathBuf};

/// Maximum number of lines in a source file.
const MAX_LINES: usize = 800;

/// The folders whose code may refer to a variant of `Operation`: they define the variants with their privacy costs,
/// put them in order, and compute a node's contribution.
const RELEASE_KIND_FOLDERS: [&str; 3] = [
    "proto/job/src/round_kinds/",
    "proto/job-spec/src/spec/schedule/",
    "agency-node/engine/src/contribution/",
];

/// Folders without handwritten project sources.
const SKIPPED_FOLDERS: [&str; 4] = ["target", ".git", ".cache", "gen"];

#[test]
fn source_files_are_small_and_have_module_docs() {
    let root = tributary_tests::root();
    let files = files(&root, "rs");
    assert!(files.len() > 100, "only {} files below {}", files.len(), root.display());
    let found: Vec<_> = files
        .iter()
        .flat_map(|path| {
            let text = std::fs::read_to_string(path).unwrap();
            let name = path.strip_prefix(&root).unwrap().display().to_string();
            problems(&text).into_iter().map(move |problem| format!("{name}: {problem}"))
        })
        .collect();
    assert!(found.is_empty(), "\n{}\n", found.join("\n"));
}

/// `cargo xtask test` does not run doc tests, because that would parse every crate once more.
#[test]
fn comments_contain_no_doc_tests() {
    assert!(has_doc_test("/// ```\n/// assert!(true);\n/// ```\n"));
    assert!(!has_doc_test("//! ```text\n//! a\n//! ```\n"));
    let mut found = files(&tributary_tests::root(), "rs");
    found.retain(|path| has_doc_test(&std::fs::read_to_string(path).unwrap()));
    assert!(
        found.is_empty(),
        "mark these code blocks as `text`, or move them into tests: {found:?}"
    );
}

/// Whether a doc comment opens a code block that rustdoc would compile.
fn has_doc_test(text: &str) -> bool {
    let comments = text
        .lines()
        .map(str::trim_start)
        .filter_map(|line| line.strip_prefix("///").or_else(|| line.strip_prefix("//!")));
    let fences = comments.filter_map(|comment| comment.trim().strip_prefix("```"));
    fences.step_by(2).any(|language| !["text", "sh", "toml", "json", "sql"].contains(&language))
}

/// The suites consist of Rust tests, so a file of Python tests runs only if one of them names it.
#[test]
fn every_file_of_python_tests_is_run() {
    let root = tributary_tests::root();
    let callers = files(&root.join("tests/tests"), "rs");
    let code: String = callers.iter().map(|path| std::fs::read_to_string(path).unwrap()).collect();
    for path in ["python/tests", "tests/tests"].iter().flat_map(|dir| files(&root.join(dir), "py"))
    {
        let name = path.file_name().unwrap().to_str().unwrap();
        assert!(
            !name.starts_with("test_") || code.contains(&format!("{name}\"")),
            "no test runs {name}"
        );
    }
}

/// An unlisted migration would never be applied.
#[test]
fn every_database_migration_is_listed() {
    let crates = [
        ("agency-node/node-daemon", "src/state/schema.rs"),
        ("aggregator/store", "src/schema/mod.rs"),
    ];
    // rustfmt spreads a long entry over several lines and adds a trailing comma.
    let compact = |code: &str| code.split_whitespace().collect::<String>().replace(",)", ")");
    for (crate_dir, schema) in crates {
        let crate_dir = tributary_tests::root().join(crate_dir);
        let files = std::fs::read_dir(crate_dir.join("migrations")).unwrap();
        let mut files: Vec<_> =
            files.map(|file| file.unwrap().file_name().into_string().unwrap()).collect();
        files.sort();
        let to_crate_root = "../".repeat(schema.matches('/').count());
        let line = |file: &String| {
            let (number, name) = file.strip_suffix(".sql").unwrap().split_once('_').unwrap();
            let (number, name) = (number.parse::<i64>().unwrap(), name.replace('_', " "));
            compact(&format!(
                "({number}, \"{name}\", include_str!(\"{to_crate_root}migrations/{file}\")),"
            ))
        };
        let wanted: Vec<String> = files.iter().map(line).collect();
        let schema = std::fs::read_to_string(crate_dir.join(schema)).unwrap();
        assert!(compact(&schema).contains(&wanted.concat()), "expected in order: {wanted:#?}");
        assert_eq!(schema.matches("include_str!").count(), wanted.len());
    }
}

#[test]
fn operation_variants_are_named_only_in_designated_folders() {
    let root = tributary_tests::root();
    let mut found = Vec::new();
    for path in files(&root, "rs") {
        let name = path.strip_prefix(&root).unwrap().display().to_string();
        // Test code is exempt. `kill.rs` is a crash test.
        let tests = ["tests/", "tests.rs", "fixtures/", "kill.rs"];
        let tests = tests.iter().any(|part| name.contains(part));
        if !tests && !RELEASE_KIND_FOLDERS.iter().any(|folder| name.starts_with(folder)) {
            let text = std::fs::read_to_string(&path).unwrap();
            found.extend(lines_naming_an_operation(&text).map(|line| format!("{name}:{line}")));
        }
    }
    assert!(
        found.is_empty(),
        "Operation variants are named outside RELEASE_KIND_FOLDERS, where a new one could be missed:\n{}\n",
        found.join("\n")
    );
}

/// Returns the numbers of the lines that name a variant (`Operation::Training`, but not `Operation::ALL`), ignoring the
/// test module.
fn lines_naming_an_operation(text: &str) -> impl Iterator<Item = usize> {
    let code = text.split("mod tests {").next().unwrap_or_default();
    let names_variant = |line: &str| {
        line.match_indices("Operation::").any(|(at, found)| {
            let mut next = line[at + found.len()..].chars();
            next.next().is_some_and(char::is_uppercase)
                && next.next().is_some_and(char::is_lowercase)
        })
    };
    code.lines().enumerate().filter(move |(_, line)| names_variant(line)).map(|(i, _)| i + 1)
}

fn problems(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    let lines = text.lines().count();
    if lines > MAX_LINES {
        found.push(format!("{lines} lines exceed the limit of {MAX_LINES}; split the file"));
    }
    if !text.starts_with("//!") {
        found.push("does not begin with a module comment (`//!`) that describes it".into());
    }
    found
}

/// Returns the project's files with this extension, or all files if `extension` is empty.
pub fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir(folder).unwrap().flatten() {
        let (path, name) = (entry.path(), entry.file_name());
        // Follow symbolic links, but skip folders that hold no project sources.
        if path.is_dir() {
            if !SKIPPED_FOLDERS.iter().any(|n| name == *n) {
                found.extend(files(&path, extension));
            }
        } else if extension.is_empty() || path.extension().is_some_and(|e| e == extension) {
            found.push(path);
        }
    }
    found
}

#[test]
fn oversized_or_undocumented_file_is_detected() {
    assert!(problems("//! Words.\n").is_empty());
    assert_eq!(problems("fn main() {}\n").len(), 1);
    assert_eq!(problems(&format!("//! Words.\n{}", "\n".repeat(MAX_LINES))).len(), 1);
}

#[test]
fn operation_variant_is_detected_but_other_items_are_not() {
    assert_eq!(
        lines_naming_an_operation("//! x\nlet a = Operation::Training;\n").collect::<Vec<_>>(),
        [2]
    );
    assert_eq!(lines_naming_an_operation("Operation::ALL; Operation::named(x)").count(), 0);
}

/// A crate of this size has several subjects, and every change to it compiles all of them again.
#[test]
fn no_crate_has_more_than_24_000_lines_of_code() {
    let root = tributary_tests::root();
    let mut sizes = std::collections::BTreeMap::<String, usize>::new();
    for path in files(&root, "rs") {
        let name = path.strip_prefix(&root).unwrap().display().to_string();
        let Some((package, file)) = name.split_once("/src/") else { continue };
        if !file.contains("tests") {
            let code = super::cycles::production_code(&std::fs::read_to_string(&path).unwrap());
            *sizes.entry(package.to_owned()).or_default() +=
                code.lines().filter(|line| !line.trim().is_empty()).count();
        }
    }
    assert!(sizes["proto/job"] > 1000, "{sizes:?}");
    sizes.retain(|_, lines| *lines > 24_000);
    assert!(sizes.is_empty(), "split these crates by subject: {sizes:?}");
}
