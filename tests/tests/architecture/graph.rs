//! The dependency graph from `cargo metadata`. This module is independent of the architecture rules that are checked
//! against the graph.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::process::Command;

use serde::Deserialize;

/// The dependencies of each package, by name.
pub type Edges = BTreeMap<String, BTreeSet<String>>;

/// The platform whose dependencies are checked, so that those of other platforms need not be downloaded.
pub const PLATFORM: &str = "x86_64-unknown-linux-gnu";

/// The part of the `cargo metadata` output that the rules need.
#[derive(Deserialize)]
pub struct Metadata {
    packages: Vec<Package>,
    workspace_members: Vec<String>,
    workspace_root: PathBuf,
    resolve: Resolve,
}

#[derive(Deserialize)]
struct Package {
    id: String,
    name: String,
    manifest_path: PathBuf,
    dependencies: Vec<Dependency>,
    features: BTreeMap<String, Vec<String>>,
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    rename: Option<String>,
    /// `"dev"`, `"build"`, or `None` for a normal dependency.
    kind: Option<String>,
    optional: bool,
}

#[derive(Deserialize)]
struct Resolve {
    nodes: Vec<Node>,
}

#[derive(Deserialize)]
struct Node {
    id: String,
    deps: Vec<ResolvedDependency>,
    features: BTreeSet<String>,
}

#[derive(Deserialize)]
struct ResolvedDependency {
    pkg: String,
    dep_kinds: Vec<DependencyKind>,
}

#[derive(Deserialize)]
struct DependencyKind {
    kind: Option<String>,
}

/// The workspace as `cargo metadata` sees it, with every default feature.
pub fn metadata() -> Metadata {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.args(["metadata", "--format-version", "1", "--filter-platform", PLATFORM]);
    let output = command.current_dir(tributary_tests::root()).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// Returns the declared dependencies of each workspace crate, including optional ones but not dev-dependencies.
pub fn declared(metadata: &Metadata) -> Edges {
    let is_member = |package: &&Package| metadata.workspace_members.contains(&package.id);
    let uses = metadata.packages.iter().filter(is_member).map(|package| {
        let normal = package.dependencies.iter().filter(|d| d.kind.as_deref() != Some("dev"));
        (package.name.clone(), normal.map(|d| d.name.clone()).collect())
    });
    uses.collect()
}

/// The top-level folder of each crate of the workspace, by package name.
pub fn top_folders(metadata: &Metadata) -> BTreeMap<String, String> {
    let members = metadata.packages.iter().filter(|p| metadata.workspace_members.contains(&p.id));
    let folders = members.map(|package| {
        let path = package.manifest_path.strip_prefix(&metadata.workspace_root).unwrap();
        (package.name.clone(), path.iter().next().unwrap().to_string_lossy().into_owned())
    });
    folders.collect()
}

/// Returns the dependencies that are actually built for each package, excluding dev-dependencies.
pub fn resolved(metadata: &Metadata) -> Edges {
    let packages: BTreeMap<_, _> = metadata.packages.iter().map(|p| (p.id.as_str(), p)).collect();
    let mut edges = Edges::new();
    for node in &metadata.resolve.nodes {
        let dependent = packages[node.id.as_str()];
        let built = node.deps.iter().filter(|used| {
            used.dep_kinds.iter().any(|dependency| dependency.kind.as_deref() != Some("dev"))
        });
        let names = built.map(|used| packages[used.pkg.as_str()].name.clone());
        // Two versions of one package count as one, because the rules identify packages by name only.
        let uses: &mut BTreeSet<_> = edges.entry(dependent.name.clone()).or_default();
        uses.extend(names.filter(|name| is_enabled(dependent, name, &node.features)));
    }
    edges
}

/// Whether a listed dependency is actually built. Cargo also lists an optional dependency that an enabled feature
/// references only weakly (`name?/feature`).
fn is_enabled(dependent: &Package, used: &str, active: &BTreeSet<String>) -> bool {
    let declared: Vec<_> = dependent.dependencies.iter().filter(|d| d.name == used).collect();
    declared.iter().any(|dependency| {
        let name = dependency.rename.as_deref().unwrap_or(used);
        let (dep_entry, feature_prefix) = (format!("dep:{name}"), format!("{name}/"));
        let enables = |entry: &String| {
            *entry == name || *entry == dep_entry || entry.starts_with(&feature_prefix)
        };
        let features = dependent.features.iter().filter(|(feature, _)| active.contains(*feature));
        !dependency.optional || features.flat_map(|(_, entries)| entries).any(enables)
    })
}

/// Returns a package's transitive dependencies, each with the package that depends on it directly on a shortest path
/// from `from`.
pub fn transitive_dependencies(edges: &Edges, from: &str) -> BTreeMap<String, String> {
    let mut found = BTreeMap::new();
    let mut queue = VecDeque::from([from.to_owned()]);
    while let Some(dependent) = queue.pop_front() {
        for used in edges.get(&dependent).into_iter().flatten() {
            if used != from && !found.contains_key(used) {
                found.insert(used.clone(), dependent.clone());
                queue.push_back(used.clone());
            }
        }
    }
    found
}

/// Formats the dependency path to `to` for an error message.
pub fn format_path(reached: &BTreeMap<String, String>, to: &str) -> String {
    let mut steps = vec![to];
    while let Some(dependent) = reached.get(*steps.last().unwrap()) {
        steps.push(dependent);
    }
    steps.reverse();
    steps.join(" -> ")
}

#[test]
fn transitive_dependencies_record_their_path() {
    let set = |names: &[&str]| names.iter().map(|n| (*n).to_owned()).collect::<BTreeSet<_>>();
    let edges: Edges = [("a", set(&["b"])), ("b", set(&["c", "a"])), ("d", set(&["a"]))]
        .map(|(dependent, uses)| (dependent.to_owned(), uses))
        .into();
    let reached = transitive_dependencies(&edges, "a");
    assert_eq!(reached.keys().collect::<Vec<_>>(), ["b", "c"]);
    assert_eq!(format_path(&reached, "c"), "a -> b -> c");
}
