//! Checks that the systemd units permit the ports and paths that the guides and sample configurations use. The test
//! does not run systemd; it interprets the directives according to systemd.exec(5) and systemd.resource-control(5).

#![allow(clippy::unwrap_used, reason = "a failing unwrap in a test is a failing test")]

use std::fs;
use std::path::Path;

use tributary_tests::root;

/// The folders below `docs` whose examples use the node's settings, including those about both services.
const NODE_PAGES: &[&str] =
    &["agency", "operations", "reference/data", "reference/node", "reference/operations"];

/// Each systemd unit, the folders with its daemon's pages, and that daemon's sample configuration file.
const DAEMONS: [(&str, &[&str], &str); 2] = [
    ("aggregator.service", &["central", "reference/aggregator"], "deploy/config/aggregator.toml"),
    ("agency-node.service", NODE_PAGES, "deploy/config/node.toml"),
];

/// A permission that a setting requires from the unit.
#[derive(Debug, PartialEq)]
enum Permission {
    Listen(u16),
    Write(String),
    Read(String),
}

/// The text of a unit, followed by that of its drop-ins.
struct Unit(String);

impl Unit {
    fn load(files: &[&str]) -> Self {
        let read = |name| fs::read_to_string(root().join("deploy/systemd").join(name)).unwrap();
        Self(files.iter().map(read).collect())
    }

    /// The words of all assignments of a directive.
    fn directive_values(&self, directive: &str) -> Vec<&str> {
        let values =
            self.0.lines().filter_map(|line| line.strip_prefix(directive)?.strip_prefix('='));
        values.flat_map(str::split_whitespace).collect()
    }

    /// Whether the last value of a directive, which overrides earlier ones, is `value`.
    fn has_value(&self, directive: &str, value: &str) -> bool {
        self.directive_values(directive).last() == Some(&value)
    }

    fn allows(&self, permission: &Permission) -> bool {
        match permission {
            // Ports below 1024 count as forbidden, because listening on them needs `CAP_NET_BIND_SERVICE`.
            Permission::Listen(port) => {
                *port >= 1024
                    && self.directive_values("SocketBindAllow").contains(&&*format!("tcp:{port}"))
            }
            Permission::Write(path) => {
                let places = [
                    ("StateDirectory", "/var/lib"),
                    ("LogsDirectory", "/var/log"),
                    ("ReadWritePaths", "/"),
                ];
                places.iter().any(|(directive, parent)| {
                    let contains_path = |allowed_path: &&str| {
                        Path::new(path).starts_with(
                            Path::new(parent).join(allowed_path.trim_start_matches('-')),
                        )
                    };
                    self.directive_values(directive).iter().any(contains_path)
                })
            }
            Permission::Read(path) => {
                let hidden = [
                    ("ProtectHome", ["/home", "/root", "/run/user"].as_slice()),
                    ("PrivateTmp", &["/tmp", "/var/tmp"]),
                    ("PrivateDevices", &["/dev"]),
                ];
                !hidden.iter().any(|(directive, folders)| {
                    self.has_value(directive, "yes")
                        && folders.iter().any(|folder| Path::new(path).starts_with(folder))
                })
            }
        }
    }
}

/// Collects the required permissions from every `key = "value"` in a text, including prose and comments.
fn required_permissions(text: &str) -> Vec<Permission> {
    let pieces: Vec<&str> = text.split(" = \"").collect();
    let permission = |pair: &[&str]| {
        let key = pair[0].rsplit(|c: char| !c.is_alphanumeric() && c != '_').next()?;
        let value = pair[1].split('"').next()?;
        match key {
            "listen" | "metrics" | "address" if !value.contains("://") => {
                Some(Permission::Listen(value.rsplit_once(':')?.1.parse().ok()?))
            }
            "objects" | "location" if value.starts_with('/') => {
                Some(Permission::Write(value.to_owned()))
            }
            "to" => value.strip_prefix("file:").map(|path| Permission::Write(path.to_owned())),
            _ => value.starts_with('/').then(|| Permission::Read(value.to_owned())),
        }
    };
    pieces.windows(2).filter_map(permission).collect()
}

#[test]
fn the_units_allow_every_port_and_path_of_the_guides() {
    let mut all = Vec::new();
    for (name, guides, sample) in DAEMONS {
        // The node's guides also describe the desk (the stewards' web interface), which has its own systemd unit.
        let desk = (name == "agency-node.service").then_some("agency-node-desk.service");
        let unit = Unit::load(&[name].into_iter().chain(desk).collect::<Vec<_>>());
        let pages = guides
            .iter()
            .flat_map(|folder| fs::read_dir(root().join("docs").join(folder)).unwrap());
        for file in pages.map(|entry| entry.unwrap().path()).chain([root().join(sample)]) {
            for permission in required_permissions(&fs::read_to_string(&file).unwrap()) {
                assert!(
                    unit.allows(&permission),
                    "{name} forbids {permission:?} of {}",
                    file.display()
                );
                all.push(permission);
            }
        }
        // Negative control: the unit forbids a port and paths that no guide uses.
        for other in [
            Permission::Listen(7445),
            Permission::Write("/srv/other".into()),
            Permission::Read("/home/a".into()),
        ] {
            assert!(!unit.allows(&other), "{name} allows {other:?}");
        }
    }
    let log = Permission::Write("/var/log/tributary-node/audit.jsonl".into());
    for expected in [
        Permission::Listen(7444),
        Permission::Listen(9444),
        Permission::Write("/srv/tributary".into()),
        Permission::Write("/srv/tributary-ledger".into()),
        log,
    ] {
        assert!(all.contains(&expected), "{expected:?} was not found in the guides");
    }
}

#[test]
fn units_restart_without_limit_and_can_read_meminfo() {
    for (name, ..) in DAEMONS {
        let unit = Unit::load(&[name]);
        assert!(
            unit.has_value("Restart", "on-failure") && unit.has_value("StartLimitIntervalSec", "0"),
            "{name}"
        );
        assert!(!unit.has_value("ProcSubset", "pid"), "{name} hides /proc/meminfo");
    }
}

#[test]
fn gpu_drop_in_allows_devices_and_jit_compilation() {
    let gpu = Permission::Read("/dev/nvidia0".into());
    assert!(!Unit::load(&["agency-node.service"]).allows(&gpu));
    let unit = Unit::load(&["agency-node.service", "agency-node-gpu.conf"]);
    assert!(
        unit.allows(&gpu)
            && unit.has_value("ProtectClock", "no")
            && unit.has_value("MemoryDenyWriteExecute", "no")
    );
    assert!(
        unit.directive_values("DevicePolicy").is_empty()
            && unit.directive_values("DeviceAllow").is_empty()
    );
    // Threads of torch and CUDA set their CPU affinity and memory policy, so the unit must not block the `@resources`
    // system calls.
    let filter = unit.directive_values("SystemCallFilter");
    assert!(!filter.iter().any(|group| group.ends_with("@resources")), "{filter:?}");
}
