//! Tests the Helm charts in `deploy/helm`, and the reading of secrets as Kubernetes mounts them. No cluster is needed:
//! `tests/python/charts.py` checks what the charts render, and runs their containers' commands on this machine.

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::process::Command;
use std::time::Duration;

use tributary_files::{FileError, read_secret};
use tributary_launcher::{Postgres, S3, free_address};
use tributary_tests::binaries::{self, Program};
use tributary_tests::call::call_within;
use tributary_tests::{python, root, tool};

#[test]
#[ignore = "slow: it needs Helm"]
fn the_charts_are_valid_and_their_pods_enrol_restart_and_restore() {
    let Some(helm) = tool::find("helm") else { return };
    let Some(python) = python::interpreter() else { return };
    let mut check = Command::new(python);
    check.arg(python::folder().join("charts.py")).arg(helm);
    check.args([Program::Aggregator, Program::AgencyNode].map(binaries::path));
    let port = free_address().unwrap().port();
    let database = Postgres::start_with(&format!("listen_addresses = '127.0.0.1'\nport = {port}"));
    let servers = database.unwrap().zip(S3::start().unwrap());
    if let Some((_, bucket)) = &servers {
        check.env("DATABASE", format!("postgres://owner@127.0.0.1:{port}/postgres"));
        let key =
            format!("aws_access_key_id = {}\naws_secret_access_key = {}", S3::KEY, S3::SECRET);
        check.env("BUCKET", bucket.endpoint()).env("BUCKET_KEY", key);
    }
    call_within(&mut check, Duration::from_secs(300)).ok();
}

#[test]
fn the_charts_are_of_this_version_and_share_their_helpers() {
    let read = |chart: &str, file: &str| {
        fs::read_to_string(root().join("deploy/helm").join(chart).join(file)).unwrap()
    };
    let charts = ["tributary-aggregator", "tributary-agency-node"];
    for chart in charts {
        let version = format!("\nappVersion: \"{}\"\n", env!("CARGO_PKG_VERSION"));
        assert!(read(chart, "Chart.yaml").contains(&version), "{chart} lacks {version}");
    }
    // Each chart is distributed separately, so each has its own copy of these shared templates.
    for file in ["templates/_shared.tpl", "templates/state.yaml", "templates/maintenance.yaml"] {
        assert_eq!(read(charts[0], file), read(charts[1], file), "{file}");
    }
}

/// Reproduces the kubelet's layout: `key` is a symlink to `..data/key`, and `..data` is a symlink to the newest
/// version's folder.
#[test]
fn permissions_of_a_symlinked_secret_are_checked_on_its_target() {
    let volume = tempfile::tempdir().unwrap();
    let volume_path = |name: &str| volume.path().join(name);
    symlink("..data/key", volume_path("key")).unwrap();
    for mode in [0o440, 0o400, 0o644, 0o444, 0o460] {
        let version = format!("..{mode:o}");
        fs::create_dir(volume_path(&version)).unwrap();
        let file = volume_path(&version).join("key");
        fs::write(&file, &version).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(mode)).unwrap();
        symlink(&version, volume_path("..next")).unwrap();
        fs::rename(volume_path("..next"), volume_path("..data")).unwrap();
        // A secret may be readable by its group, but neither writable by that group nor readable by other users.
        let wanted = match mode {
            0o440 | 0o400 => Ok(version),
            _ => Err(FileError::Exposed { path: volume_path("key"), mode }),
        };
        assert_eq!(read_secret(&volume_path("key")).map(|text| text.as_str().to_owned()), wanted);
    }
}
