//! Dependency rules: the workspace crates that each crate may use, and the crates that may use each external one.

use std::collections::BTreeMap;

use super::graph::{
    Edges, declared, format_path, metadata, resolved, top_folders, transitive_dependencies,
};

/// Each entry is a crate, the only workspace crates that it may depend on directly, and the reason.
const ALLOWED_DEPENDENCIES: &[(&str, &[&str], &str)] = &[
    ("tributary-secagg", &[], "the protocol must be reviewable in isolation"),
    ("tributary-ledger", &[], "hash-chained logs are verified independently of their content"),
    ("tributary-value", &[], "values must be parsed identically in every crate"),
    (
        "tributary-settings",
        &["tributary-value"],
        "the settings parser is generic over all settings files",
    ),
    ("tributary-dp", &[], "the privacy argument must not depend on who calls it"),
    (
        "tributary-analysis-rounds",
        &["tributary-dp", "tributary-value"],
        "every party derives an analysis's rounds, which needs the bounded sum, but no file, key or job code",
    ),
    (
        "tributary-analysis-client",
        &[
            "tributary-messages",
            "tributary-analysis-rounds",
            "tributary-arguments",
            "tributary-drafting",
            "tributary-catalogue",
            "tributary-job",
            "tributary-mixture",
            "tributary-model-files",
            "tributary-render",
            "tributary-settings",
            "tributary-sql",
            "tributary-value",
            "tributary-files",
        ],
        "local and federated analyses share this crate, so it uses no records or services",
    ),
    (
        "tributary-query",
        &[
            "tributary-analysis-rounds",
            "tributary-dp",
            "tributary-secagg",
            "tributary-settings",
            "tributary-value",
        ],
        "a query and its sensitivity must be reviewable without the code of training jobs",
    ),
    (
        "tributary-catalogue",
        &[
            "tributary-dp",
            "tributary-job",
            "tributary-ledger",
            "tributary-secagg",
            "tributary-settings",
            "tributary-value",
        ],
        "agencies and the aggregator must read cards and studies alike, without a file or service",
    ),
    (
        "tributary-job-spec",
        &[
            "tributary-analysis-rounds",
            "tributary-query",
            "tributary-settings",
            "tributary-value",
            "tributary-secagg",
            "tributary-ledger",
            "tributary-dp",
        ],
        "what a job asks for must be reviewable without what its rounds compute",
    ),
    (
        "tributary-job",
        &[
            "tributary-job-spec",
            "tributary-analysis-rounds",
            "tributary-query",
            "tributary-settings",
            "tributary-value",
            "tributary-secagg",
            "tributary-ledger",
            "tributary-dp",
        ],
        "node, aggregator, simulator and auditor all use this crate to derive the plan",
    ),
    (
        "tributary-model-files",
        &[
            "tributary-files",
            "tributary-catalogue",
            "tributary-job",
            "tributary-render",
            "tributary-secagg",
        ],
        "released models must be readable without the rest of the system",
    ),
    ("tributary-messages", &[], "every interface renders the same diagnostics"),
    ("tributary-files", &[], "file handling is independent of file contents"),
    ("tributary-arguments", &[], "an option must mean the same in every command"),
    ("tributary-commit", &[], "this procedural macro only reads the git commit at compile time"),
    (
        "tributary-command-line",
        &["tributary-messages"],
        "every executable uses this crate, so it must know no command",
    ),
    ("tributary-proxy", &[], "every client must interpret the proxy variables alike"),
    (
        "tributary-hub-client",
        &["tributary-files", "tributary-proxy"],
        "downloading public models is independent of the caller",
    ),
    (
        "tributary-process",
        &["tributary-messages", "tributary-files"],
        "daemons and the simulator share this crate, so it must depend on neither",
    ),
    (
        "tributary-daemon",
        &[
            "tributary-messages",
            "tributary-arguments",
            "tributary-files",
            "tributary-process",
            "tributary-proxy",
            "tributary-render",
            "tributary-ledger",
            "tributary-value",
            "tributary-secagg",
            "tributary-transport",
            "tributary-wire",
        ],
        "both daemons use this crate, so it must depend on neither",
    ),
    (
        "tributary-transport",
        &[
            "tributary-files",
            "tributary-proxy",
            "tributary-value",
            "tributary-wire",
            "tributary-secagg",
        ],
        "TLS only carries frames: it is independent of jobs and of the protocol's security",
    ),
    (
        "tributary-formats",
        &["tributary-settings", "tributary-value"],
        "reading a file format needs no job, card or mapping",
    ),
    (
        "tributary-data",
        &[
            "tributary-formats",
            "tributary-settings",
            "tributary-value",
            "tributary-catalogue",
            "tributary-job",
        ],
        "datasets are independent of trainers, and this crate must be unable to send records",
    ),
    (
        "tributary-profile",
        &[
            "tributary-data",
            "tributary-decisions",
            "tributary-catalogue",
            "tributary-job",
            "tributary-value",
        ],
        "a proposed card describes records, so this crate must be unable to send it",
    ),
    (
        "tributary-drafting",
        &[
            "tributary-arguments",
            "tributary-decisions",
            "tributary-catalogue",
            "tributary-job",
            "tributary-settings",
            "tributary-sql",
            "tributary-value",
        ],
        "it sees only cards and options, so that local commands draft the same job as a federation",
    ),
    (
        "tributary-decisions",
        &["tributary-messages", "tributary-settings", "tributary-value"],
        "the agency's proposals and the researcher's drafts share it, so it must depend on neither",
    ),
    (
        "tributary-convert",
        &[
            "tributary-messages",
            "tributary-arguments",
            "tributary-data",
            "tributary-value",
            "tributary-catalogue",
            "tributary-job",
        ],
        "it sees records and writes them to a local file: it must have no way to send them",
    ),
    (
        "tributary-training",
        &["tributary-messages", "tributary-data", "tributary-job", "tributary-dp"],
        "a trainer reads records, so it must not depend on code that could send them",
    ),
    (
        "tributary-torch",
        &["tributary-commit", "tributary-training", "tributary-data", "tributary-job"],
        "libtorch is isolated behind one trait, in a program without network code",
    ),
    (
        "tributary-inference",
        &[
            "tributary-arguments",
            "tributary-decisions",
            "tributary-profile",
            "tributary-data",
            "tributary-files",
            "tributary-job",
            "tributary-messages",
            "tributary-model-files",
            "tributary-training",
            "tributary-value",
        ],
        "a node applies a released model to its records with this crate, so it runs no federation and sends nothing",
    ),
    (
        "tributary-engine",
        &[
            "tributary-settings",
            "tributary-secagg",
            "tributary-catalogue",
            "tributary-job",
            "tributary-ledger",
            "tributary-dp",
            "tributary-wire",
            "tributary-model-files",
            "tributary-data",
            "tributary-training",
        ],
        "the engine performs no IO, so that the simulator can run the production engine",
    ),
    (
        "tributary-coordinator",
        &[
            "tributary-value",
            "tributary-secagg",
            "tributary-job",
            "tributary-ledger",
            "tributary-dp",
            "tributary-wire",
        ],
        "the coordinator performs no IO, so that the simulator can run the production one",
    ),
    (
        "tributary-evidence",
        &[
            "tributary-model-files",
            "tributary-secagg",
            "tributary-job",
            "tributary-ledger",
            "tributary-coordinator",
            "tributary-dp",
            "tributary-wire",
        ],
        "verification must rely only on a job's evidence files, never on a service",
    ),
    (
        "tributary-sql",
        &["tributary-settings", "tributary-value", "tributary-job", "tributary-dp"],
        "query compilation is independent of agencies and services",
    ),
    (
        "tributary-store",
        &["tributary-daemon", "tributary-files"],
        "the store holds opaque bytes and is independent of the round protocol",
    ),
    ("tributary-render", &["tributary-value"], "rendering is independent of a page's subject"),
    (
        "tributary-mixture",
        &["tributary-analysis-rounds"],
        "synthetic rows come only from published counts",
    ),
    (
        "tributary-conformance",
        &["tributary-job", "tributary-training"],
        "the suite uses a trainer only through its trait",
    ),
    ("tributary-features", &[], "every crate's tests depend on this crate"),
    (
        "tributary-installer",
        &[],
        "a download needs no federation code, and `cargo xtask` must compile quickly",
    ),
    (
        "tributary-flights",
        &["tributary-installer"],
        "preparing the public tables needs no federation code",
    ),
    (
        "tributary-launcher",
        &[],
        "the launcher uses only command lines, and `cargo xtask` must compile quickly",
    ),
    (
        "xtask",
        &["tributary-flights", "tributary-installer", "tributary-launcher"],
        "set-up and demo must use the operators' command lines, not library code",
    ),
];

/// Each entry is a crate, the workspace crates that it must not depend on even transitively, and the reason.
const FORBIDDEN_DEPENDENCIES: &[(&str, &[&str], &str)] = &[
    (
        "tributary-wire",
        &[
            "tributary-transport",
            "tributary-coordinator",
            "tributary-node-daemon",
            "tributary-server",
        ],
        "the wire format is independent of the transport and the daemons",
    ),
    (
        "tributary-node-daemon",
        &["tributary-node", "tributary-convert"],
        "the daemon runs no command and converts no file",
    ),
    ("tributary-node", AGGREGATOR, "an agency installs none of the aggregator's code"),
    ("tributary-node", TRAINER, "only the separate trainer program links libtorch"),
    (
        "tributary-control-plane",
        &["tributary-portal", "tributary-commands", "tributary-server"],
        "the portal, the command line and RPCs share the control plane's operations",
    ),
    (
        "tributary-portal",
        &["tributary-commands", "tributary-server"],
        "pages access jobs through the control plane, not the server crate that runs rounds",
    ),
    (
        "tributary-commands",
        &["tributary-portal", "tributary-server"],
        "commands access jobs through the control plane, not the server crate that runs rounds",
    ),
    ("tributary-server", AGENCY, "the aggregator holds no code that touches records"),
    ("tributary", TRAINER, "only the separate trainer program links libtorch"),
    ("tributary-cli", TRAINER, "only the separate trainer program links libtorch"),
    (
        "tributary-federation",
        &["tributary-scenario-loader", "tributary-hub-client"],
        "the simulated federation neither loads scenarios nor downloads files",
    ),
    (
        "tributary-pinning",
        &["tributary-scenario-loader"],
        "real jobs pin their base models too, and have no scenario",
    ),
    (
        "tributary-scenario-loader",
        &["tributary-model-assessment", "tributary-results"],
        "scenarios are loaded before training, so the loader needs no evaluation or reporting",
    ),
    (
        "tributary-model-assessment",
        &["tributary-scenario-loader", "tributary-results"],
        "model evaluation is independent of reporting",
    ),
    (
        "tributary-results",
        &["tributary-sweep", "tributary-audit"],
        "results are computed from the evidence of a single run",
    ),
    (
        "tributary-sweep",
        &["tributary-audit", "tributary-scaffold", "tributary-inference"],
        "a sweep only runs simulations with different settings",
    ),
    (
        "tributary-audit",
        &["tributary-scenario-loader", "tributary-results"],
        "the privacy audit uses its own records, not scenarios or results",
    ),
    (
        "tributary-scaffold",
        &["tributary-model-assessment", "tributary-results"],
        "a job is drafted from a table, without training anything",
    ),
    (
        "tributary-simulator",
        DAEMONS,
        "the simulator runs the engine and coordinator without the daemons' files and sockets",
    ),
    ("tributary-tests", TRAINER, "only the separate trainer program links libtorch"),
    ("tributary-benchmarks", TRAINER, "only the separate trainer program links libtorch"),
];

/// Everything below `aggregator/`.
const AGGREGATOR: &[&str] = &[
    "tributary-coordinator",
    "tributary-evidence",
    "tributary-sql",
    "tributary-drafting",
    "tributary-analysis-client",
    "tributary-mixture",
    "tributary-store",
    "tributary-control-plane",
    "tributary-portal",
    "tributary-commands",
    "tributary-server",
];

/// The crates of the node and aggregator daemons.
const DAEMONS: &[&str] =
    &["tributary-node", "tributary-node-daemon", "tributary-control-plane", "tributary-server"];

/// The crates that link libtorch.
const TRAINER: &[&str] = &["tributary-torch"];

/// Everything below `agency-node/`.
const AGENCY: &[&str] = &[
    "tributary-formats",
    "tributary-data",
    "tributary-profile",
    "tributary-convert",
    "tributary-training",
    "tributary-torch",
    "tributary-inference",
    "tributary-engine",
    "tributary-node-daemon",
    "tributary-node",
];

/// The libraries of the simulator, which may use both agency and aggregator crates.
const SIMULATOR: &[&str] = &[
    "tributary-federation",
    "tributary-pinning",
    "tributary-scenario-loader",
    "tributary-model-assessment",
    "tributary-results",
    "tributary-sweep",
    "tributary-audit",
    "tributary-scaffold",
    "tributary-simulator",
];

/// The other crates that may use both agency and aggregator crates.
const USERS_OF_BOTH_SIDES: &[&str] =
    &["tributary", "tributary-cli", "tributary-tests", "tributary-benchmarks"];

/// Each entry is an external or workspace crate, the only workspace crates that may depend on it directly, and the
/// reason.
const RESTRICTED_CRATES: &[(&str, &[&str], &str)] = &[
    ("tch", &["tributary-torch"], "a crate that links libtorch cannot be built without it"),
    ("torch-sys", &["tributary-torch"], "a crate that links libtorch cannot be built without it"),
    ("prost", &["tributary-wire"], "protobuf messages are parsed once, on receipt"),
    ("tonic-prost", &["tributary-transport"], "only one crate sends and receives gRPC messages"),
    ("opendp", &["tributary-dp"], "one crate is responsible for noise and accounting"),
    (
        "rustls",
        &["tributary-transport", "tributary-daemon", "tributary-hub-client"],
        "TLS is used only to authenticate members, serve web pages and download public models",
    ),
    ("lettre", &["tributary-daemon"], "one crate sends notifications for both daemons"),
    (
        "ureq",
        &["tributary-proxy", "tributary-hub-client", "tributary-daemon"],
        "one crate downloads models; daemons contact only configured hosts",
    ),
    (
        "sqlx",
        &["tributary-daemon", "tributary-node-daemon", "tributary-store"],
        "only node and aggregator have databases",
    ),
    ("rusqlite", &["tributary-node-daemon"], "only a node stores prepared records"),
    ("sqlparser", &["tributary-sql"], "agencies receive compiled queries, never SQL text"),
    (
        "parquet",
        &["tributary-formats", "tributary-convert", "tributary-sweep"],
        "one crate reads records, whatever their format; one writes converted tables, and simulations write results",
    ),
    (
        "tributary-render",
        &[
            "tributary-daemon",
            "tributary-model-files",
            "tributary-control-plane",
            "tributary-portal",
            "tributary-commands",
            "tributary-node",
            "tributary-node-daemon",
            "tributary-federation",
            "tributary-results",
            "tributary-analysis-client",
            "tributary-sweep",
            "tributary-audit",
            "tributary-simulator",
        ],
        "rendered pages are for users; no protocol data may depend on them",
    ),
    (
        "tributary-launcher",
        &["xtask", "tributary-simulator", "tributary-tests", "tributary-benchmarks"],
        "the launcher starts federations for demos and tests; the daemons must not need it",
    ),
    (
        "maud",
        &[
            "tributary-daemon",
            "tributary-render",
            "tributary-model-files",
            "tributary-control-plane",
            "tributary-portal",
            "tributary-node",
            "tributary-results",
        ],
        "only the crates that define pages generate HTML",
    ),
    (
        "axum",
        &["tributary-daemon", "tributary-portal", "tributary-node"],
        "only the crates that define pages serve HTML, through shared code that enforces limits",
    ),
];

/// Each entry is a list of crates, the external crates that they must not depend on even transitively, and the reason.
const FORBIDDEN_EXTERNAL_CRATES: &[(&[&str], &[&str], &str)] = &[
    (
        &[
            "tributary-secagg",
            "tributary-ledger",
            "tributary-dp",
            "tributary-job",
            "tributary-catalogue",
            "tributary-wire",
            "tributary-coordinator",
            "tributary-engine",
        ],
        &["tokio", "sqlx", "tonic", "hyper", "rustls"],
        "it performs no IO: it receives events and returns effects",
    ),
    (
        &[
            "tributary-data",
            "tributary-profile",
            "tributary-convert",
            "tributary-training",
            "tributary-torch",
            "tributary-inference",
        ],
        &["tokio", "tonic", "hyper", "rustls", "socket2"],
        "this crate reads records, so it must have no network access",
    ),
    (SIMULATOR, &["tokio", "tonic", "sqlx"], "a simulation has no network and no database"),
    (
        &["tributary-render"],
        &["tokio", "hyper", "sqlx"],
        "this crate only produces text and needs no network access",
    ),
    (
        &["xtask"],
        &["tokio", "rustls", "aws-lc-sys", "sqlx"],
        "users wait for this crate to compile before they see any output",
    ),
];

/// External crates that must not appear in any build.
const BANNED_CRATES: &[(&str, &str)] = &[
    ("ring", "rustls panics at start-up if a program has two cryptography providers"),
    (
        "openssl",
        "TLS uses rustls with aws-lc; a second TLS library would need its own security updates",
    ),
    ("openssl-sys", "TLS uses rustls with aws-lc, so that no system library is needed"),
    ("native-tls", "it depends on OpenSSL"),
];

/// Returns a description of every broken rule. `declared` has the direct dependencies of the workspace crates, and
/// `resolved` also has those of the external crates.
fn broken_rules(declared: &Edges, resolved: &Edges) -> Vec<String> {
    let mut found = Vec::new();
    let is_workspace_crate = |name: &str| declared.contains_key(name);
    for (dependent, allowed, why) in ALLOWED_DEPENDENCIES {
        let uses = declared.get(*dependent).into_iter().flatten();
        for dependency in uses.filter(|u| is_workspace_crate(u) && !allowed.contains(&u.as_str())) {
            found.push(format!("{dependent} must not use {dependency}: {why}"));
        }
    }
    for (dependent, forbidden, why) in FORBIDDEN_DEPENDENCIES {
        let reached = transitive_dependencies(declared, dependent);
        for dependency in forbidden.iter().filter(|f| reached.contains_key(**f)) {
            found.push(format!(
                "{dependent} must not use {dependency} ({}): {why}",
                format_path(&reached, dependency)
            ));
        }
    }
    for dependent in declared
        .keys()
        .filter(|u| !USERS_OF_BOTH_SIDES.iter().chain(SIMULATOR).any(|both| both == u))
    {
        let reached = transitive_dependencies(declared, dependent);
        let touches =
            |side: &[&str]| side.iter().any(|s| s == dependent || reached.contains_key(*s));
        if touches(AGGREGATOR) && touches(AGENCY) {
            found.push(format!(
                "{dependent} uses both agency and aggregator crates: only simulations and tests may"
            ));
        }
    }
    for (dependency, dependents, why) in RESTRICTED_CRATES {
        // `tributary-features` has no code, and only selects features.
        let is_allowed = |name: &str| name == "tributary-features" || dependents.contains(&name);
        let others = declared.iter().filter(|(u, _)| !is_allowed(u));
        for (dependent, _) in others.filter(|(_, uses)| uses.contains(*dependency)) {
            found.push(format!(
                "only {} may depend on {dependency}, not {dependent}: {why}",
                dependents.join(", ")
            ));
        }
    }
    for (dependents, forbidden, why) in FORBIDDEN_EXTERNAL_CRATES {
        for dependent in *dependents {
            let reached = transitive_dependencies(resolved, dependent);
            for dependency in forbidden.iter().filter(|f| reached.contains_key(**f)) {
                found.push(format!(
                    "{dependent} must not depend on {dependency} ({}): {why}",
                    format_path(&reached, dependency)
                ));
            }
        }
    }
    for dependent in declared.keys() {
        let reached = transitive_dependencies(resolved, dependent);
        for (dependency, why) in BANNED_CRATES.iter().filter(|(n, _)| reached.contains_key(*n)) {
            found.push(format!(
                "{dependency} is banned ({}): {why}",
                format_path(&reached, dependency)
            ));
        }
    }
    found
}

/// Every dependency that breaks a rule about top-level folders.
fn broken_between_folders(declared: &Edges, folders: &BTreeMap<String, String>) -> Vec<String> {
    let is_shipped = |folder: &str| !["tests", "benchmarks"].contains(&folder);
    let mut found = Vec::new();
    for (dependent, from) in folders {
        let reached = transitive_dependencies(declared, dependent);
        for (dependency, to) in
            folders.iter().filter(|(dependency, _)| reached.contains_key(dependency.as_str()))
        {
            let why = if from == "common" && to == "proto" && dependent != "tributary-daemon" {
                "among the crates in common/, only daemon may use proto/"
            } else if is_shipped(from) && !is_shipped(to) {
                "nothing that is shipped may depend on tests/ or benchmarks/"
            } else {
                continue;
            };
            found.push(format!(
                "{dependent} must not use {dependency} ({}): {why}",
                format_path(&reached, dependency)
            ));
        }
    }
    found
}

#[test]
fn folders_depend_on_each_other_the_right_way() {
    let metadata = metadata();
    let (declared, folders) = (declared(&metadata), top_folders(&metadata));
    let found = broken_between_folders(&declared, &folders);
    assert!(found.is_empty(), "\n{}\n", found.join("\n"));
    // Negative control: break each rule once and check that the violation is reported.
    for (dependent, dependency, expected) in [
        ("tributary-process", "tributary-ledger", "only daemon may use proto/"),
        ("tributary-launcher", "tributary-daemon", "only daemon may use proto/"),
        ("tributary", "tributary-tests", "tests/ or benchmarks/"),
        ("tributary-node", "tributary-benchmarks", "tests/ or benchmarks/"),
    ] {
        let mut declared = declared.clone();
        declared.entry(dependent.to_owned()).or_default().insert(dependency.to_owned());
        let found = broken_between_folders(&declared, &folders);
        let is_noticed = found.iter().any(|f| f.starts_with(dependent) && f.contains(expected));
        assert!(is_noticed, "{dependent} -> {dependency}: {found:?}");
    }
}

#[test]
fn dependencies_point_the_right_way() {
    let metadata = metadata();
    let (declared, resolved) = (declared(&metadata), resolved(&metadata));
    let found = broken_rules(&declared, &resolved);
    assert!(found.is_empty(), "\n{}\n", found.join("\n"));
    // A rule about a renamed crate would pass vacuously.
    let crates_in_rules =
        ALLOWED_DEPENDENCIES.iter().map(|r| r.0).chain(FORBIDDEN_DEPENDENCIES.iter().map(|r| r.0));
    let crates_in_rules = crates_in_rules.chain(
        AGGREGATOR.iter().chain(AGENCY).chain(USERS_OF_BOTH_SIDES).chain(SIMULATOR).copied(),
    );
    for name in crates_in_rules {
        assert!(declared.contains_key(name), "a rule names {name}, which is not a workspace crate");
    }
    for dependency in ["prost", "tch", "rustls"] {
        assert!(
            resolved.contains_key(dependency),
            "{dependency} is missing from the resolved graph, so its rules would pass vacuously"
        );
    }
}

#[test]
fn every_crate_has_a_dependency_rule() {
    for name in declared(&metadata()).keys() {
        let has_rule = ALLOWED_DEPENDENCIES.iter().any(|r| r.0 == name)
            || FORBIDDEN_DEPENDENCIES.iter().any(|r| r.0 == name);
        assert!(
            has_rule,
            "{name} needs an entry in ALLOWED_DEPENDENCIES or FORBIDDEN_DEPENDENCIES"
        );
    }
}

/// Negative control: breaks each kind of rule once and checks that the violation is reported.
#[test]
fn a_broken_rule_is_noticed() {
    let metadata = metadata();
    let (declared, resolved) = (declared(&metadata), resolved(&metadata));
    for (dependent, dependency, in_resolved_graph, expected) in [
        ("tributary-secagg", "tributary-dp", false, "must not use tributary-dp"),
        ("tributary-node", "tributary-store", false, "must not use tributary-store"),
        ("tributary-training", "tributary-torch", false, "must not use tributary-torch"),
        // An indirect dependency, through another crate.
        (
            "tributary-transport",
            "tributary-coordinator",
            false,
            "-> tributary-transport -> tributary-coordinator",
        ),
        ("tributary-training", "tributary-store", false, "only simulations and tests may"),
        ("tributary-server", "tch", false, "only tributary-torch may depend on tch"),
        ("tributary-job", "tokio", true, "tributary-coordinator -> tributary-job -> tokio"),
        ("tributary-wire", "tokio", true, "tributary-engine -> tributary-wire -> tokio"),
        (
            "tributary-federation",
            "tributary-node",
            false,
            "tributary-simulator must not use tributary-node",
        ),
        (
            "tributary-results",
            "tributary-daemon",
            true,
            "tributary-simulator must not depend on sqlx",
        ),
        ("rustls", "ring", true, "rustls -> ring"),
    ] {
        let (mut declared, mut resolved) = (declared.clone(), resolved.clone());
        let edges = if in_resolved_graph { &mut resolved } else { &mut declared };
        edges.entry(dependent.to_owned()).or_default().insert(dependency.to_owned());
        let found = broken_rules(&declared, &resolved);
        assert!(
            found.iter().any(|f| f.contains(expected)),
            "{dependent} -> {dependency}: {found:?}"
        );
    }
}
