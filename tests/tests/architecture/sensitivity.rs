//! Keeps the reviewer's page on sensitivity true: its files stay short, and no other file takes a bound on trust.

#![allow(clippy::unwrap_used)]

use std::path::Path;

use tributary_tests::root;

use super::sources::files;

/// Returns a file's lines without tests, comments and blank lines.
fn code(file: &Path) -> Vec<String> {
    if file.iter().rev().take(2).any(|name| ["tests", "tests.rs"].iter().any(|test| name == *test))
    {
        return Vec::new();
    }
    let text = std::fs::read_to_string(file).unwrap();
    let lines = text.split("#[cfg(test)]\nmod tests {").next().unwrap().lines().map(str::trim);
    lines.filter(|line| !line.is_empty() && !line.starts_with("//")).map(str::to_owned).collect()
}

/// Counts the lines of the files that a section of the page links to.
fn count_lines(heading: &str) -> usize {
    let page = std::fs::read_to_string(root().join("docs/trust/sensitivity.md")).unwrap();
    let section = page.split("\n## ").find(|section| section.starts_with(heading)).unwrap();
    let paths =
        section.split("](../../").skip(1).map(|link| root().join(link.split(')').next().unwrap()));
    let listed = paths.flat_map(|path| if path.is_dir() { files(&path, "rs") } else { vec![path] });
    listed.map(|file| code(&file).len()).sum()
}

#[test]
fn the_files_to_review_have_at_most_3000_lines() {
    let lines = count_lines("Files to read");
    println!("{lines} lines");
    assert!((1000..=3000).contains(&lines), "{lines}");
}

#[test]
fn the_further_files_to_review_have_at_most_1500_lines() {
    let lines = count_lines("Further files to read");
    println!("{lines} lines");
    assert!((500..=1500).contains(&lines), "{lines}");
}

#[test]
fn only_the_named_fast_paths_bypass_the_accumulator() {
    let sources = ["agency-node", "proto", "simulations/federation"]
        .map(|folder| files(&root().join(folder), "rs"))
        .concat();
    let sources: Vec<_> = sources.iter().map(|file| (file, code(file).concat())).collect();
    for (call, expected) in [
        ("::trust_gradients", Some("contribution/gradients.rs")),
        ("::trust_tree_counts", Some("contribution/statistics.rs")),
        ("::trust_sql", Some("contribution/query.rs")),
        ("::trust_query_account", Some("query/analysis_table.rs")),
        (".noisy_sums(", Some("federation/src/query/mod.rs")),
        (".add_noise(", None),
    ] {
        let callers: Vec<_> =
            sources.iter().filter(|(_, code)| code.contains(call)).map(|(file, _)| file).collect();
        assert_eq!(callers.len(), usize::from(expected.is_some()), "{call}: {callers:?}");
        assert!(
            callers.iter().zip(expected).all(|(file, name)| file.ends_with(name)),
            "{call}: {callers:?}"
        );
    }
}
