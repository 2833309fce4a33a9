//! Checks that both daemons' systemd units are valid and as hardened as the guides state. Needs `systemd-analyze` 250
//! or later and is skipped without it.

#![allow(clippy::unwrap_used, clippy::panic)]

use std::fs;
use std::process::Command;

/// The page that states the units' exposure scores.
const PAGE: &str = "docs/reference/operations/services.md";

/// Each systemd unit and its `systemd-analyze security` exposure score, in tenths: 0 is fully sandboxed and 100 is
/// unrestricted.
const UNITS: [(&str, u32); 2] = [("agency-node.service", 14), ("aggregator.service", 12)];

/// The systemd version to which the guides' exposure scores refer.
const VERSION: &str = "systemd 252 ";

/// Tolerance in tenths for other systemd versions, which score slightly differently.
const VERSION_TOLERANCE: u32 = 3;

#[test]
fn units_are_valid_and_expose_no_more_than_the_guides_say() {
    let has_offline = Command::new("systemd-analyze")
        .arg("--help")
        .output()
        .is_ok_and(|output| String::from_utf8_lossy(&output.stdout).contains("--offline"));
    if !has_offline {
        println!("skipped: systemd-analyze is missing or has no --offline option");
        return;
    }
    let version = Command::new("systemd-analyze").arg("--version").output().unwrap();
    let is_reference_version = String::from_utf8_lossy(&version.stdout).starts_with(VERSION);
    let root = tributary_tests::root();
    for (unit, tenths) in UNITS {
        let path = root.join("deploy/systemd").join(unit);
        let max_exposure = tenths + if is_reference_version { 0 } else { VERSION_TOLERANCE };
        let output = Command::new("systemd-analyze")
            .args([
                "security",
                "--offline=yes",
                "--no-pager",
                &format!("--threshold={max_exposure}"),
            ])
            .arg(&path)
            .output()
            .unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout).into_owned();
        let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(output.status.success(), "{unit}: {stdout}\n{stderr}");
        // systemd ignores an unrecognised directive and only warns, with "Unknown" or "unknown".
        assert!(!stderr.contains("nknown"), "{unit}: {stderr}");
        let name = unit.trim_end_matches(".service");
        let stated = format!("| `{name}` | {}.{} |", tenths / 10, tenths % 10);
        let text = fs::read_to_string(root.join(PAGE)).unwrap();
        assert!(text.contains(&stated), "{PAGE} does not say {stated:?}");
    }
}

/// The benchmarks of real rounds must use the allocator settings of both units, the launcher those of the aggregator's
/// unit, and `cargo xtask bench` those of simulations.
#[test]
fn units_and_benchmarks_use_matching_allocator_settings() {
    let (name, value) = tributary_process::ALLOCATOR;
    let root = tributary_tests::root();
    let script = fs::read_to_string(root.join("benchmarks/rounds/federation.py")).unwrap();
    let [_, aggregator] = UNITS.map(|(unit, ..)| {
        let text = fs::read_to_string(root.join("deploy/systemd").join(unit)).unwrap();
        let (_, rest) = text.split_once(&format!("\nEnvironment={name}=")).expect(unit);
        let settings = rest.lines().next().unwrap();
        let joined: String = script.split("\"\n    \"").collect();
        assert!(joined.contains(&format!("\"{settings}\"")), "the benchmarks differ from {unit}");
        settings.to_owned()
    });
    assert_eq!(aggregator, tributary_launcher::AGGREGATOR_ALLOCATOR.1);
    let text = fs::read_to_string(root.join("xtask/src/bench/build.rs")).unwrap();
    let joined: String = text.split("\\\n").map(str::trim_start).collect();
    assert!(joined.contains(value), "cargo xtask bench uses different allocator settings");
}
