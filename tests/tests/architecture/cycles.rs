//! Limits dependency cycles, because the files of a cycle can only be read, tested and changed together. A submodule's
//! imports from its ancestors do not count towards a cycle. Imports and paths are found by text search, so macros may
//! hide some.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::graph::Edges;
use super::sources::files;

/// Maximum number of files in a cycle.
const MAX_CYCLE_FILES: usize = 3;

/// Modules of a crate by their paths, as in `engine::job`, each with its code.
type Modules = BTreeMap<String, String>;

/// Cycles between top-level modules that are tolerated, as `crate: modules`. Remove a module from this list when it
/// leaves its cycle. Do not add to the list.
const KNOWN_CYCLES: &[&str] = &["agency-node/torch: compute, frozen_cache, private, workers"];

#[test]
fn no_import_cycle_has_more_than_three_files() {
    let found = in_every_crate(oversized_cycles);
    assert!(
        found.is_empty(),
        "break these cycles by moving shared items to a lower-level module:\n{}\n",
        found.join("\n")
    );
}

#[test]
fn top_level_modules_form_no_new_cycle() {
    let found = in_every_crate(top_level_cycles);
    assert!(
        found == KNOWN_CYCLES,
        "break any new cycle, and remove resolved ones from KNOWN_CYCLES; found {found:#?}"
    );
}

/// The cycles that `search` finds in all crates, sorted, each as `crate: modules`.
fn in_every_crate(search: fn(&Modules) -> Vec<Vec<String>>) -> Vec<String> {
    let root = tributary_tests::root();
    let mut found = Vec::new();
    for manifest in files(&root, "toml").iter().filter(|file| file.ends_with("Cargo.toml")) {
        let folder = manifest.parent().unwrap();
        let cycles = search(&modules(&folder.join("src")));
        let name = folder.strip_prefix(&root).unwrap().display().to_string();
        found.extend(cycles.into_iter().map(|cycle| format!("{name}: {}", cycle.join(", "))));
    }
    found.sort();
    found
}

fn modules(src: &Path) -> Modules {
    let mut found = Modules::new();
    for file in if src.is_dir() { files(src, "rs") } else { Vec::new() } {
        let path = file.strip_prefix(src).unwrap().with_extension("");
        let mut parts: Vec<&str> = path.iter().filter_map(|part| part.to_str()).collect();
        let is_test =
            |part: &&str| part.ends_with("tests") || ["fixtures", "conformance"].contains(part);
        if !parts.iter().any(is_test) {
            parts.pop_if(|last| ["mod", "lib", "main"].contains(last));
            found.insert(
                parts.join("::"),
                production_code(&std::fs::read_to_string(&file).unwrap()),
            );
        }
    }
    found
}

/// Strips comments and the trailing test module.
pub(super) fn production_code(text: &str) -> String {
    let lines: Vec<&str> = text.lines().collect();
    let is_cfg_test =
        |line: &str| line.starts_with("#[cfg(test)]") || line.starts_with("#[cfg(all(test");
    let opens_tests = |line_pair: &[&str]| {
        is_cfg_test(line_pair[0]) && line_pair[1].contains("mod ") && line_pair[1].ends_with('{')
    };
    let lines = lines[..lines.windows(2).position(opens_tests).unwrap_or(lines.len())].iter();
    lines.map(|line| line.split("//").next().unwrap_or_default()).collect::<Vec<_>>().join("\n")
}

/// Returns the Rust paths in `code`, each with whether it is re-exported. `a::{b, c}` counts as two paths.
fn paths(code: &str) -> Vec<(bool, String)> {
    let mut found = Vec::new();
    let mut rest = String::new();
    for (at, piece) in code.split("use ").enumerate() {
        let Some((tree, after)) = piece.split_once(';').filter(|_| at > 0) else {
            rest += piece;
            continue;
        };
        // A closing parenthesis before `use` ends a restricted visibility such as `pub(crate)`.
        let is_public = rest.trim_end().ends_with("pub") || rest.trim_end().ends_with(')');
        expand_use_tree("", tree, &mut |path| found.push((is_public, path)));
        // The semicolon keeps this import's visibility from being read as the next one's.
        rest += ";";
        rest += after;
    }
    let is_path_char = |c: char| c.is_alphanumeric() || c == '_' || c == ':';
    let words = rest.split(|c| !is_path_char(c)).filter(|word| word.contains("::"));
    found.extend(words.map(|word| (false, word.to_owned())));
    found
}

fn expand_use_tree(prefix: &str, tree: &str, on_path: &mut impl FnMut(String)) {
    let (mut depth, mut start) = (0, 0);
    for (at, c) in tree.char_indices().chain([(tree.len(), ',')]) {
        match c {
            '{' => depth += 1,
            '}' => depth -= 1,
            ',' if depth == 0 => {
                let part = tree[start..at].trim();
                start = at + 1;
                match part.split_once('{') {
                    Some((head, inner)) => {
                        let inner = inner.rsplit_once('}').map_or(inner, |(inner, _)| inner);
                        expand_use_tree(&format!("{prefix}{}", head.trim()), inner, on_path);
                    }
                    None if part.is_empty() => {}
                    None => on_path(format!(
                        "{prefix}{}",
                        part.split(" as ").next().unwrap_or_default()
                    )),
                }
            }
            _ => {}
        }
    }
}

/// Resolves a path written in module `from` to its target module and the item's name in that module.
fn resolve(modules: &Modules, from: &str, path: &str) -> Option<(String, String)> {
    let mut module_path: Vec<&str> = from.split("::").filter(|part| !part.is_empty()).collect();
    let mut names = path.split("::").map(str::trim).peekable();
    match names.peek()? {
        &"crate" => module_path.clear(),
        &"self" | &"super" => {}
        first if modules.contains_key(&[&module_path[..], &[first]].concat().join("::")) => {}
        _ => return None,
    }
    names.next_if_eq(&"crate");
    while let Some(step) = names.next_if(|name| ["self", "super"].contains(name)) {
        if step == "super" {
            module_path.pop();
        }
    }
    while let Some(name) =
        names.next_if(|name| modules.contains_key(&[&module_path[..], &[name]].concat().join("::")))
    {
        module_path.push(name);
    }
    Some((module_path.join("::"), names.next().unwrap_or_default().to_owned()))
}

/// Returns the cycles that have too many files.
fn oversized_cycles(modules: &Modules) -> Vec<Vec<String>> {
    cycles(&imports(modules), MAX_CYCLE_FILES)
}

/// Cycles between the top-level modules of a crate, each of which includes its submodules.
fn top_level_cycles(modules: &Modules) -> Vec<Vec<String>> {
    let top = |module: &str| module.split("::").next().unwrap_or_default().to_owned();
    let mut edges = Edges::new();
    for (from, to) in imports(modules) {
        edges.entry(top(&from)).or_default().extend(to.iter().map(|module| top(module)));
    }
    cycles(&edges, 1)
}

/// For each module, the modules whose items it uses.
fn imports(modules: &Modules) -> Edges {
    let used = modules.iter().map(|(name, code)| (name, paths(code)));
    let used: BTreeMap<&String, Vec<(bool, String)>> = used.collect();
    // Using a re-exported name counts as using the module that defines it.
    let mut reexports = BTreeMap::new();
    for (module, paths) in &used {
        for (_, path) in paths.iter().filter(|(is_public, _)| *is_public) {
            if let Some((to, name)) = resolve(modules, module, path).filter(|(to, _)| to != *module)
            {
                reexports.insert(((*module).clone(), name.clone()), (to, name));
            }
        }
    }
    let edges = used.iter().map(|(module, paths)| {
        let target = |(_, path): &(bool, String)| {
            let mut found = resolve(modules, module, path)?;
            // Follow a chain of at most eight re-exports.
            for _ in 0..8 {
                found = reexports.get(&found).cloned().unwrap_or(found);
            }
            let is_ancestor = module
                .strip_prefix(&found.0)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with("::"));
            (!is_ancestor && !found.0.is_empty()).then_some(found.0)
        };
        let is_private_import = |path: &&(bool, String)| !path.0;
        ((*module).clone(), paths.iter().filter(is_private_import).filter_map(target).collect())
    });
    edges.collect()
}

/// The strongly connected components with more than `max_size` members.
fn cycles(edges: &Edges, max_size: usize) -> Vec<Vec<String>> {
    let reach = |from: &String| {
        let (mut seen, mut next) = (BTreeSet::new(), vec![from]);
        while let Some(at) = next.pop() {
            next.extend(
                edges.get(at).into_iter().flatten().filter(|to| seen.insert((*to).clone())),
            );
        }
        seen
    };
    let reached: BTreeMap<&String, BTreeSet<String>> =
        edges.keys().map(|at| (at, reach(at))).collect();
    let component_of = |module: &String| {
        let reaches_back =
            |other: &&String| reached.get(other).is_some_and(|all| all.contains(module));
        reached[module].iter().filter(reaches_back).cloned().collect::<Vec<_>>()
    };
    let all: BTreeSet<Vec<String>> = edges.keys().map(component_of).collect();
    all.into_iter().filter(|cycle| cycle.len() > max_size).collect()
}

#[test]
fn cycle_detection_ignores_imports_from_ancestors() {
    let cycles_in = |files: &[(&str, &str)]| {
        let modules = files.iter().map(|(name, text)| ((*name).to_owned(), production_code(text)));
        oversized_cycles(&modules.collect())
    };
    let ring = [
        ("", "pub use b::B;"),
        ("a", "use crate::B;"),
        ("b", "use super::c::{self, C};"),
        ("c", "fn c() { crate::d::e::f() }"),
        ("d", ""),
        ("d::e", "use crate::{x, a::A};"),
    ];
    assert_eq!(cycles_in(&ring), [["a", "b", "c", "d::e"]]);
    let broken_ring = [&ring[..5], &[("d::e", "// use crate::a::A;\nuse super::D;")]].concat();
    assert!(cycles_in(&broken_ring).is_empty());
}

#[test]
fn top_level_cycle_is_found_even_if_no_files_form_a_cycle() {
    let files = [
        ("a", ""),
        ("a::x", "use crate::b::x::X;"),
        ("a::y", ""),
        ("b", ""),
        ("b::x", ""),
        ("b::y", "use crate::a::y::Y;"),
    ];
    let mut modules: Modules =
        files.iter().map(|(name, text)| ((*name).to_owned(), production_code(text))).collect();
    assert!(cycles(&imports(&modules), 1).is_empty());
    assert_eq!(top_level_cycles(&modules), [["a", "b"]]);
    modules.remove("b::y");
    assert!(top_level_cycles(&modules).is_empty());
}

#[test]
fn an_import_after_a_re_export_is_private() {
    let found = paths("pub use a::A;\nuse b::B;");
    assert_eq!(found, [(true, "a::A".to_owned()), (false, "b::B".to_owned())]);
}
