//! Rules about cargo's build profiles.

use std::fs;

use tributary_tests::root;

#[test]
fn distributed_programs_are_fully_optimised() {
    let manifest: toml::Table =
        fs::read_to_string(root().join("Cargo.toml")).unwrap().parse().unwrap();
    let [release, dist] = ["release", "dist"].map(|name| &manifest["profile"][name]);
    assert_eq!(dist["opt-level"].as_integer(), Some(3));
    let mut levels = release["package"].as_table().unwrap().clone();
    levels.extend(dist["package"].as_table().unwrap().clone());
    // No package contains xtask.
    levels.retain(|name, entry| name != "xtask" && entry["opt-level"].as_integer() != Some(3));
    let lowered: Vec<_> = levels.keys().collect();
    assert!(lowered.is_empty(), "give these level 3 under [profile.dist.package]: {lowered:?}");
}
