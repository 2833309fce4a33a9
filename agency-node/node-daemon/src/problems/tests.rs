//! Tests that the list is documented, and confined to the agency. The commands' crate tests what its views show.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use super::stored;

/// Returns the product's Rust files below a folder of this crate, without their tests.
fn product_code(folder: &Path) -> Vec<(PathBuf, String)> {
    let mut files = Vec::new();
    for entry in Path::new(env!("CARGO_MANIFEST_DIR")).join(folder).read_dir().unwrap() {
        let path = entry.unwrap().path();
        if path.file_stem().is_some_and(|name| name == "tests") {
            continue;
        } else if path.is_dir() {
            files.extend(product_code(&path));
        } else {
            let text = std::fs::read_to_string(&path).unwrap();
            files.push((path, text.split("\nmod tests {").next().unwrap().to_owned()));
        }
    }
    files
}

#[test]
fn the_reference_lists_exactly_the_codes_of_the_source() {
    let is_code = |text: &&str| {
        text.contains('_') && text.chars().all(|c| c.is_ascii_lowercase() || c == '_')
    };
    let code = product_code(Path::new("src/problems"));
    let literals = code.iter().flat_map(|(_, text)| text.split('"')).filter(is_code);
    let others = ["snake_case", "false_epsilon", "lost_rows", "date_order"];
    let in_source: BTreeSet<&str> = literals.filter(|text| !others.contains(text)).collect();
    let page = include_str!("../../../../docs/reference/node/problems.md");
    let table = page.split("\n## Codes").nth(1).unwrap().split("\n## ").next().unwrap();
    let first_cells = table.lines().filter_map(|line| line.strip_prefix("| `")?.split('|').next());
    assert_eq!(
        BTreeSet::from_iter(first_cells.flat_map(|cell| cell.split('`')).filter(is_code)),
        in_source
    );
}

#[test]
fn nothing_that_answers_the_aggregator_can_read_the_list() {
    for folder in ["../engine/src", "src/session", "src/datasets", "src/prepared", "src/state"] {
        for (path, text) in product_code(Path::new(folder)) {
            assert!(!text.contains("problems::") && !text.contains(stored::FILE), "{path:?}");
        }
    }
}
