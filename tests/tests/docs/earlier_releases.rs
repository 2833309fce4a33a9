//! Checks that the manual describes the current release, and leaves earlier ones to the pages about upgrades.

use super::documents::{is_in_manual, pages};

const PAGES_ABOUT_RELEASES: [&str; 3] =
    ["CHANGELOG.md", "docs/developers/formats.md", "docs/reference/upgrading.md"];

/// Other software with similar version numbers, as it is written before the number.
const OTHER_SOFTWARE: [&str; 2] = ["==", "pfl-research "];

#[test]
fn earlier_releases_are_named_only_on_the_pages_about_releases() {
    let pages = pages();
    let headings = pages["CHANGELOG.md"].lines().filter_map(|line| line.strip_prefix("## "));
    let earlier: Vec<&str> = headings.skip(1).collect();
    assert!(earlier.contains(&"0.1.0"), "{earlier:?}");

    let mut found = Vec::new();
    for (page, text) in &pages {
        let in_manual = is_in_manual(page) || !page.contains('/');
        if !in_manual || PAGES_ABOUT_RELEASES.contains(&page.as_str()) {
            continue;
        }
        for (index, line) in text.lines().enumerate() {
            if earlier.iter().any(|release| names_release(line, release)) {
                found.push(format!("{page}:{}: {line}", index + 1));
            }
        }
    }
    assert!(found.is_empty(), "move these to docs/reference/upgrading.md:\n{}", found.join("\n"));
}

#[test]
fn addresses_and_other_software_are_not_releases() {
    assert!(names_release("Nodes before 0.1.0, and clients.", "0.1.0"));
    assert!(names_release("tributary_0.1.0_amd64.deb", "0.1.0"));
    assert!(!names_release("10.1.0.5, 10.0.1.0/24 and minilm==0.1.0", "0.1.0"));
}

fn names_release(line: &str, release: &str) -> bool {
    line.match_indices(release).map(|(start, _)| &line[..start]).any(|before| {
        !before.ends_with(|c: char| c.is_ascii_digit() || c == '.')
            && !OTHER_SOFTWARE.iter().any(|name| before.ends_with(name))
    })
}
