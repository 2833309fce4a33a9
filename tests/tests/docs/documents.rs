//! Helpers that list and regenerate documentation pages, and checks that all links, anchors and source paths resolve
//! and that every guide is reachable from the README.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Component, Path, PathBuf};

use crate::architecture::files;

/// The pages, or folders of pages, in which source paths are checked for existence. Those paths may omit `src/`.
const PAGES_WITH_SOURCE_PATHS: [&str; 3] =
    ["ARCHITECTURE.md", "CONTRIBUTING.md", "docs/developers/"];

/// Returns the text of every Markdown page, keyed by its path from the repository root.
pub fn pages() -> BTreeMap<String, String> {
    let root = tributary_tests::root();
    let pages = files(&root, "md").into_iter().map(|path| {
        let name = path.strip_prefix(&root).unwrap().display().to_string();
        (name, fs::read_to_string(&path).unwrap())
    });
    pages.collect()
}

/// Returns whether a page belongs to the manual for users or to that for developers.
pub fn is_in_manual(page: &str) -> bool {
    page.starts_with("docs/") && !page.starts_with("docs/changelogs/")
}

/// Asserts that a generated page equals `text`, after rewriting it if `TRIBUTARY_UPDATE_DOCS` is set. `test` names the
/// test that generates it.
pub fn assert_page_is_current(page: &str, text: &str, test: &str) {
    let path = tributary_tests::root().join(page);
    if std::env::var_os("TRIBUTARY_UPDATE_DOCS").is_some() {
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
    }
    assert!(
        fs::read_to_string(&path).unwrap_or_default() == text,
        "{page} is out of date: TRIBUTARY_UPDATE_DOCS=1 cargo test -p tributary-tests --test all {test}"
    );
}

#[test]
fn every_link_has_an_existing_target() {
    let pages = pages();
    let anchors: BTreeMap<&str, BTreeSet<String>> =
        pages.iter().map(|(page, text)| (page.as_str(), anchors(text))).collect();
    let mut broken_links = Vec::new();
    for (page, text) in &pages {
        for link in links(&without_code(text)) {
            let anchor = link.split_once('#').map_or("", |(_, anchor)| anchor);
            let target = target(page, link);
            let exists = match anchors.get(target.as_str()) {
                Some(anchors) => anchor.is_empty() || anchors.contains(anchor),
                None => tributary_tests::root().join(&target).exists(),
            };
            if !exists {
                broken_links.push(format!("{page}: {link}"));
            }
        }
    }
    assert!(broken_links.is_empty(), "broken links:\n{}\n", broken_links.join("\n"));
}

#[test]
fn every_guide_is_found_from_the_readme() {
    let pages = pages();
    let mut found = BTreeSet::from(["README.md".to_owned()]);
    let mut next: Vec<String> = found.iter().cloned().collect();
    while let Some(page) = next.pop() {
        let targets = links(&pages[&page]).map(|link| target(&page, link));
        for target in targets.filter(|target| pages.contains_key(target)) {
            if found.insert(target.clone()) {
                next.push(target);
            }
        }
    }
    let guides = pages.keys().filter(|page| page.starts_with("docs/"));
    let unreachable_pages: Vec<_> = guides.filter(|page| !found.contains(*page)).collect();
    assert!(
        unreachable_pages.is_empty(),
        "not reachable by links from README.md: {unreachable_pages:?}"
    );
}

#[test]
fn every_source_path_in_developer_docs_exists() {
    let root = tributary_tests::root();
    let mut known = BTreeSet::new();
    for path in files(&root, "") {
        let name = path.strip_prefix(&root).unwrap().display().to_string();
        for name in [name.replace("/src/", "/"), name] {
            // Accept any suffix of a path that starts at a component boundary, and its parent folders.
            let parts: Vec<&str> = name.split('/').collect();
            for from in 0..parts.len() {
                known.extend((from + 1..=parts.len()).map(|to| parts[from..to].join("/")));
            }
        }
    }
    let mut missing_paths = Vec::new();
    for (page, text) in
        pages().iter().filter(|(p, _)| PAGES_WITH_SOURCE_PATHS.iter().any(|w| p.starts_with(w)))
    {
        let text = without_code(text);
        let quoted = text.split('`').skip(1).step_by(2).filter(|word| is_path(word));
        for word in quoted.flat_map(expand_braces) {
            if !known.contains(word.trim_end_matches('/')) {
                missing_paths.push(format!("{page}: {word}"));
            }
        }
    }
    assert!(
        missing_paths.is_empty(),
        "source paths that do not exist:\n{}\n",
        missing_paths.join("\n")
    );
}

/// Returns whether a code span is a source path rather than a command, placeholder, pattern or generated file.
fn is_path(word: &str) -> bool {
    let is_plain =
        !word.contains([' ', '*', '<', '=', '~', ':', '(', '!']) && !word.contains("NAME");
    let is_generated =
        word.starts_with("target") || word.starts_with('.') || word.contains("/gen/");
    is_plain && !is_generated && (word.contains('/') || word.ends_with(".rs"))
}

/// Expands `a/{b,c}.rs` to `a/b.rs` and `a/c.rs`.
fn expand_braces(word: &str) -> Vec<String> {
    let inner = word.split_once('{').and_then(|(before, rest)| {
        let (inner, after) = rest.split_once('}')?;
        Some((before, inner, after))
    });
    match inner {
        None => vec![word.to_owned()],
        Some((before, inner, after)) => inner
            .split(',')
            .flat_map(|one| expand_braces(&format!("{before}{one}{after}")))
            .collect(),
    }
}

/// Resolves a link on `page` to a path relative to the repository root.
fn target(page: &str, link: &str) -> String {
    let path = link.split('#').next().unwrap();
    if path.is_empty() {
        return page.to_owned();
    }
    let mut parts = PathBuf::new();
    for part in Path::new(page).parent().unwrap().join(path).components() {
        match part {
            Component::ParentDir => assert!(parts.pop(), "{page}: {link} leads out of the project"),
            other => parts.push(other),
        }
    }
    parts.display().to_string()
}

/// Returns the link targets in `text` that point into this repository.
fn links(text: &str) -> impl Iterator<Item = &str> {
    let all = text.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    all.filter(|link| !link.contains("://") && !link.contains(' '))
}

/// Removes fenced code blocks, including their contents.
fn without_code(text: &str) -> String {
    let fences = text.split("\n```").flat_map(|part| part.split("\n   ```"));
    fences.step_by(2).collect::<Vec<_>>().join("\n")
}

/// Returns a page's anchors: heading slugs as GitHub and GitLab generate them, and `id` attributes.
fn anchors(text: &str) -> BTreeSet<String> {
    let text = without_code(text);
    let ids = text.split(" id=\"").skip(1).filter_map(|rest| rest.split('"').next());
    let mut anchors: BTreeSet<String> = ids.map(str::to_owned).collect();
    for heading in text.lines().filter(|line| line.starts_with('#')) {
        let words = heading.trim_start_matches('#').trim().to_lowercase();
        let slug_chars =
            words.chars().filter(|c| c.is_alphanumeric() || matches!(c, ' ' | '-' | '_'));
        let name: String = slug_chars.map(|c| if c == ' ' { '-' } else { c }).collect();
        // A repeated heading gets the anchor `name-1`, then `name-2`, and so on.
        let names = std::iter::once(name.clone()).chain((1..).map(|n| format!("{name}-{n}")));
        let unused_anchor = names.into_iter().find(|name| !anchors.contains(name));
        anchors.extend(unused_anchor);
    }
    anchors
}

#[test]
fn links_anchors_and_paths_are_parsed() {
    let text = "# A page\n## `[tls]`, and more\n## Twice\n## Twice\n```sh\n# no heading\n```\n<a id=\"old\"></a>";
    let wanted = ["a-page", "old", "tls-and-more", "twice", "twice-1"].map(str::to_owned);
    assert_eq!(anchors(text), BTreeSet::from(wanted));
    assert_eq!(links("[a](b.md#c) [d](https://e) [f](#g)").collect::<Vec<_>>(), ["b.md#c", "#g"]);
    assert_eq!(target("docs/a/b.md", "../c.md#d"), "docs/c.md");
    assert_eq!(target("a/b.md", "#d"), "a/b.md");
    assert_eq!(expand_braces("x/{a,b}/{c,d}.rs").len(), 4);
    assert!(
        is_path("proto/job/") && is_path("plan.rs") && !is_path("cargo test") && !is_path("plan")
    );
}
