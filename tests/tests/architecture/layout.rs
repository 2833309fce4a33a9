//! Checks the repository's layout: the root contains only what ARCHITECTURE.md describes, and no folder has more than
//! `MAX_ENTRIES` entries.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Command;

use tributary_tests::call::call;

/// Maximum number of entries in a folder.
const MAX_ENTRIES: usize = 22;

/// The folders of the root, apart from hidden ones.
const ROOT_FOLDERS: &str = "agency-node aggregator benchmarks cli common deploy docs dp examples proto python \
                            simulations tests xtask";

/// The files of the root, apart from hidden ones.
const ROOT_FILES: &str = "ARCHITECTURE.md CHANGELOG.md CONTRIBUTING.md Cargo.lock Cargo.toml LICENSE README.md \
                          SECURITY.md clippy.toml deny.toml pyproject.toml rustfmt.toml";

/// Folders that may exceed `MAX_ENTRIES`, with the reason.
const LONG_FOLDERS: [(&str, &str); 6] = [
    ("", "its entries are listed above"),
    ("agency-node/node-daemon/migrations", "a numbered sequence"),
    ("aggregator/store/migrations", "a numbered sequence"),
    ("proto/secagg/src", "the protocol stays in the form in which it was reviewed"),
    ("proto/secagg/tests", "the protocol stays in the form in which it was reviewed"),
    (
        "python/src/tributary",
        "module paths are part of the package's interface and of pickled models",
    ),
];

/// The entries of every folder by its path from the root; `None` outside a git checkout.
fn tracked_folders() -> Option<BTreeMap<String, BTreeSet<String>>> {
    let root = tributary_tests::root();
    if !root.join(".git").exists() {
        println!("skipped: not a git checkout");
        return None;
    }
    let listing = call(Command::new("git").args(["ls-files", "-z"]).current_dir(root));
    assert_eq!(listing.code, Some(0), "{}", listing.stderr);
    let mut folders = BTreeMap::<String, BTreeSet<String>>::new();
    for path in listing.stdout.split_terminator('\0') {
        let parts: Vec<&str> = path.split('/').collect();
        for (depth, entry) in parts.iter().enumerate() {
            folders.entry(parts[..depth].join("/")).or_default().insert((*entry).to_owned());
        }
    }
    Some(folders)
}

#[test]
fn the_root_holds_only_known_entries() {
    let Some(folders) = tracked_folders() else { return };
    let visible = folders[""].iter().map(String::as_str).filter(|name| !name.starts_with('.'));
    let expected = ROOT_FOLDERS.split_whitespace().chain(ROOT_FILES.split_whitespace());
    assert_eq!(visible.collect::<BTreeSet<_>>(), expected.collect());
}

#[test]
fn the_architecture_page_describes_every_folder_of_the_root() {
    let page = std::fs::read_to_string(tributary_tests::root().join("ARCHITECTURE.md")).unwrap();
    for folder in ROOT_FOLDERS.split_whitespace() {
        assert!(
            page.contains(&format!("| `{folder}/` |")),
            "ARCHITECTURE.md has no row for {folder}/"
        );
    }
}

#[test]
fn no_folder_has_too_many_entries() {
    let Some(mut folders) = tracked_folders() else { return };
    folders.retain(|path, entries| {
        entries.len() > MAX_ENTRIES && !LONG_FOLDERS.iter().any(|(long, _)| long == path)
    });
    let long: Vec<_> = folders.iter().map(|(path, entries)| (path, entries.len())).collect();
    assert!(long.is_empty(), "group the entries into folders by subject: {long:?}");
}
