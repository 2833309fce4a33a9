//! The contents of each Debian package.

/// A package.
#[derive(Debug, Clone, Copy)]
pub struct Package {
    /// The package name, which also names its documentation folder.
    pub name: &'static str,
    /// Its `control` file below `deploy/debian`.
    pub control: &'static str,
    /// The package's executable, which acts as the program that its name says.
    pub executable: &'static str,
    /// The executable's names. Each is installed with manual pages and completions.
    pub names: &'static [&'static str],
    /// Whether the package includes the program `tributary-trainer`, provided that this program was built.
    pub trainer: bool,
    /// The package's systemd unit, in `deploy/systemd`.
    pub unit: &'static str,
    /// The units of optional services, which stop and restart with `unit`.
    pub optional_units: &'static [&'static str],
    /// The user that the unit runs as.
    pub user: &'static str,
    /// That user's supplementary groups, separated by spaces.
    pub groups: &'static str,
    /// The state directory, which is kept when the package is removed.
    pub state: &'static str,
    /// The package's part of the manual, as pages and folders below `docs`. It may use only the package's commands.
    pub pages: &'static [&'static str],
    /// Sample files, as paths from the root of the repository.
    pub examples: &'static [&'static str],
}

/// Every package. Where two installed packages have a file of the same name, the later one provides it.
pub const ALL: &[Package] = &[
    Package {
        name: "tributary-agency-node",
        control: "agency-node.control",
        // This executable has none of the aggregator's code.
        executable: "agency-node",
        names: &["agency-node", "tributary"],
        trainer: true,
        unit: "agency-node.service",
        optional_units: &["agency-node-desk.service"],
        user: "tributary-node",
        groups: "tributary-data",
        state: "/var/lib/tributary-node",
        pages: &[
            "agency",
            "operations/back-up-node.md",
            "operations/monitor.md",
            "operations/notifications.md",
            "operations/upgrade.md",
            "reference/data",
            "reference/node",
            "reference/operations/audit-logs.md",
            "reference/operations/monitoring.md",
            "reference/operations/notifications.md",
            "reference/operations/services.md",
        ],
        examples: &[
            "deploy/config/node.toml",
            "deploy/config/policy.toml",
            "deploy/config/mapping-north.toml",
            "deploy/config/mapping-south.toml",
            "deploy/config/postgres.toml",
            "deploy/systemd/agency-node-gpu.conf",
            "deploy/slurm/agency-node.sbatch",
            "deploy/monitoring/node.rules.yml",
            "deploy/monitoring/node.dashboard.json",
        ],
    },
    Package {
        name: "tributary-aggregator",
        control: "aggregator.control",
        executable: "tributary",
        names: &["aggregator", "simulate", "tributary"],
        trainer: false,
        unit: "aggregator.service",
        optional_units: &[],
        user: "tributary-aggregator",
        groups: "",
        state: "/var/lib/tributary-aggregator",
        pages: &[
            "central",
            "operations/back-up-aggregator.md",
            "operations/monitor.md",
            "operations/notifications.md",
            "operations/upgrade.md",
            "reference/aggregator",
            "reference/operations/audit-logs.md",
            "reference/operations/monitoring.md",
            "reference/operations/notifications.md",
            "reference/operations/services.md",
        ],
        examples: &[
            "deploy/config/aggregator.toml",
            "simulations/scenarios/demo/flights.toml",
            "simulations/scenarios/demo/survival.toml",
            "deploy/monitoring/aggregator.rules.yml",
            "deploy/monitoring/aggregator.dashboard.json",
        ],
    },
];
