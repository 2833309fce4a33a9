//! Dependency rules: the workspace crates that each crate may use, and the crates that may use each external one.

use std::collections::BTreeMap;

use super::graph::{
    Edges, declared, format_path, metadata, resolved, top_folders, transitive_dependencies,
};

/// A crate may use these crates of the workspace and no other.
const ALLOWED_DEPENDENCIES: &[(&str, &[&str], &str)] = &[
    ("tributary-secagg", &[], "the protocol is proved and reviewed by itself"),
    ("tributary-ledger", &[], "an auditor reads a record without knowing what it is about"),
    ("tributary-value", &[], "what a text means must not depend on where it stands"),
    ("tributary-settings", &[], "it reads any settings file and must know no particular one"),
    ("tributary-dp", &[], "the privacy argument must not depend on who calls it"),
    (
        "tributary-analyses",
        &[],
        "every party derives the same round from it, so it knows no file, noise, key or job",
    ),
    (
        "tributary-statistics",
        &[
            "tributary-analyses",
            "tributary-job",
            "tributary-render",
            "tributary-settings",
            "tributary-sql",
            "tributary-value",
            "tributary-files",
        ],
        "a result is the same for local files and real agencies: it knows no record and no service",
    ),
    (
        "tributary-job",
        &[
            "tributary-analyses",
            "tributary-settings",
            "tributary-value",
            "tributary-secagg",
            "tributary-ledger",
            "tributary-dp",
        ],
        "node, aggregator, simulator and auditor derive one plan: it may rest on nothing of theirs",
    ),
    (
        "tributary-model-files",
        &["tributary-files", "tributary-job", "tributary-render"],
        "a released model is read where nothing else is installed",
    ),
    ("tributary-files", &[], "what is in a file must not decide how it is written"),
    ("tributary-commit", &[], "it runs inside the compiler and needs only git"),
    ("tributary-proxy", &[], "the proxy variables mean the same to every client"),
    (
        "tributary-hub-client",
        &["tributary-files", "tributary-proxy"],
        "public models are the same whoever asks for them",
    ),
    (
        "tributary-process",
        &["tributary-files"],
        "daemons and the simulator share it, so it may bring nothing of either",
    ),
    (
        "tributary-daemon",
        &[
            "tributary-files",
            "tributary-process",
            "tributary-proxy",
            "tributary-ledger",
            "tributary-value",
            "tributary-secagg",
            "tributary-transport",
        ],
        "both daemons rest on it: it may rest on nothing of theirs",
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
        "TLS carries frames; no claim of the protocol may rest on it, nor it on a job",
    ),
    (
        "tributary-data",
        &["tributary-settings", "tributary-value", "tributary-job"],
        "what a dataset is must not depend on who trains on it, and it has no way to send records",
    ),
    (
        "tributary-convert",
        &["tributary-data", "tributary-value"],
        "it sees records and writes them to a local file: it must have no way to send them",
    ),
    (
        "tributary-training",
        &["tributary-data", "tributary-job", "tributary-dp"],
        "a trainer sees records: it must have no way to anybody who could send them",
    ),
    (
        "tributary-torch",
        &["tributary-commit", "tributary-training", "tributary-data", "tributary-job"],
        "libtorch is behind one trait, in a program that has no way to anybody",
    ),
    (
        "tributary-engine",
        &[
            "tributary-settings",
            "tributary-secagg",
            "tributary-job",
            "tributary-ledger",
            "tributary-dp",
            "tributary-wire",
            "tributary-model-files",
            "tributary-data",
            "tributary-training",
        ],
        "what leaves an agency is decided without IO, so that the simulator drives the very same engine",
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
        "the coordinator is free of IO, so that the simulator drives the very same one",
    ),
    (
        "tributary-evidence",
        &[
            "tributary-secagg",
            "tributary-job",
            "tributary-ledger",
            "tributary-coordinator",
            "tributary-dp",
        ],
        "whoever checks a job believes its files: it has no way to a service that could say otherwise",
    ),
    (
        "tributary-sql",
        &["tributary-settings", "tributary-value", "tributary-job", "tributary-dp"],
        "a question is the same whoever asks it, and from where: it knows no agency and no service",
    ),
    (
        "tributary-store",
        &["tributary-daemon", "tributary-files"],
        "the store keeps opaque bytes: it must not know what a round is",
    ),
    (
        "tributary-render",
        &["tributary-value"],
        "how a page looks must not depend on what it is about",
    ),
    ("tributary-flights", &[], "public tables are made before anything of a federation is there"),
    (
        "tributary-launcher",
        &[],
        "it starts the programs as operators do, and `cargo xtask` is compiled before it says a word",
    ),
    (
        "xtask",
        &["tributary-flights", "tributary-launcher"],
        "set-up and demo use the command lines that operators use, and no code",
    ),
];

/// A crate must not reach these crates of the workspace, not even through others.
const FORBIDDEN_DEPENDENCIES: &[(&str, &[&str], &str)] = &[
    (
        "tributary-wire",
        &["tributary-transport", "tributary-coordinator", "tributary-node", "tributary-server"],
        "what is said on the wire is the same whoever carries it",
    ),
    ("tributary-node", AGGREGATOR, "an agency installs none of the aggregator's code"),
    ("tributary-node", TRAINER, "libtorch is in one program, which others start"),
    (
        "tributary-control-plane",
        &["tributary-portal", "tributary-commands", "tributary-server"],
        "an operation is the same whether a page, a command or a call asks for it",
    ),
    (
        "tributary-portal",
        &["tributary-commands", "tributary-server"],
        "pages reach jobs through the control plane, never through running rounds",
    ),
    (
        "tributary-commands",
        &["tributary-portal", "tributary-server"],
        "commands reach jobs through the control plane, never through running rounds",
    ),
    ("tributary-server", AGENCY, "the aggregator holds no code that touches records"),
    ("simulate", TRAINER, "libtorch is in one program, which others start"),
    (
        "tributary-federation",
        &["tributary-scenario-loader", "tributary-hub-client"],
        "it runs what it is given, and downloads nothing",
    ),
    (
        "tributary-scenario-loader",
        &["tributary-analysis", "tributary-results"],
        "a scenario is checked before there is a model",
    ),
    (
        "tributary-analysis",
        &["tributary-scenario-loader", "tributary-results"],
        "what is measured of a model must not depend on how it is reported",
    ),
    (
        "tributary-results",
        &["tributary-sweep", "tributary-audit"],
        "results follow from the evidence of one run",
    ),
    (
        "tributary-sweep",
        &["tributary-audit", "tributary-drafting", "tributary-inference"],
        "a sweep only repeats runs",
    ),
    (
        "tributary-audit",
        &["tributary-scenario-loader", "tributary-results"],
        "it measures a pipeline on records of its own",
    ),
    (
        "tributary-drafting",
        &["tributary-analysis", "tributary-results"],
        "a job is drafted from a table, without training anything",
    ),
    (
        "tributary-inference",
        &["tributary-sweep", "tributary-audit", "tributary-drafting"],
        "it needs a released model and nothing of how that was made",
    ),
    (
        "tributary-simulator",
        DAEMONS,
        "it drives their cores, and has no use for their files and sockets",
    ),
    ("tributary-tests", TRAINER, "libtorch is in one program, which others start"),
    ("tributary-benchmarks", TRAINER, "libtorch is in one program, which others start"),
];

/// Everything below `aggregator/`.
const AGGREGATOR: &[&str] = &[
    "tributary-coordinator",
    "tributary-evidence",
    "tributary-sql",
    "tributary-statistics",
    "tributary-store",
    "tributary-control-plane",
    "tributary-portal",
    "tributary-commands",
    "tributary-server",
];

/// The crates of the node and aggregator daemons.
const DAEMONS: &[&str] = &["tributary-node", "tributary-control-plane", "tributary-server"];

/// The crates that link libtorch.
const TRAINER: &[&str] = &["tributary-torch"];

/// Everything below `agency-node/`.
const AGENCY: &[&str] = &[
    "tributary-data",
    "tributary-convert",
    "tributary-training",
    "tributary-torch",
    "tributary-engine",
    "tributary-node",
];

/// The libraries of the simulator, which may use both agency and aggregator crates.
const SIMULATOR: &[&str] = &[
    "tributary-federation",
    "tributary-scenario-loader",
    "tributary-analysis",
    "tributary-results",
    "tributary-sweep",
    "tributary-audit",
    "tributary-drafting",
    "tributary-inference",
    "tributary-simulator",
];

/// The other crates that may use both agency and aggregator crates.
const USERS_OF_BOTH_SIDES: &[&str] = &["simulate", "tributary-tests", "tributary-benchmarks"];

/// Crates on which only the listed workspace crates may depend directly.
const RESTRICTED_CRATES: &[(&str, &[&str], &str)] = &[
    ("tch", &["tributary-torch"], "whoever links libtorch cannot be built without it"),
    ("torch-sys", &["tributary-torch"], "whoever links libtorch cannot be built without it"),
    ("prost", &["tributary-wire"], "messages are parsed once, at the edge"),
    ("tonic-prost", &["tributary-transport"], "one crate carries messages"),
    ("opendp", &["tributary-dp"], "one crate answers for noise and accounting"),
    (
        "rustls",
        &["tributary-transport", "tributary-daemon", "tributary-hub-client"],
        "one crate decides who is let in; one shows web pages to all who come, one asks for public models",
    ),
    ("lettre", &["tributary-daemon"], "one follower sends notices, for both daemons"),
    (
        "ureq",
        &["tributary-proxy", "tributary-hub-client", "tributary-daemon", "tributary-store"],
        "a person's command asks for public models; daemons call only whom their settings name",
    ),
    ("sqlx", &["tributary-daemon", "tributary-node", "tributary-store"], "state has two owners"),
    ("sqlparser", &["tributary-sql"], "agencies get typed questions and never a text to parse"),
    (
        "parquet",
        &["tributary-data", "tributary-convert", "tributary-sweep"],
        "one crate reads records, whatever their format; one writes converted tables, and simulations write results",
    ),
    (
        "tributary-render",
        &[
            "tributary-model-files",
            "tributary-control-plane",
            "tributary-portal",
            "tributary-commands",
            "tributary-node",
            "tributary-federation",
            "tributary-results",
            "tributary-statistics",
            "tributary-sweep",
            "tributary-audit",
            "tributary-simulator",
        ],
        "pages are for people: nothing that parties agree on may depend on them",
    ),
    (
        "tributary-launcher",
        &["xtask", "tributary-simulator", "tributary-tests", "tributary-benchmarks"],
        "it starts the programs, as a person does: the demos end in a federation, and nothing that runs in one needs it",
    ),
    (
        "maud",
        &[
            "tributary-render",
            "tributary-model-files",
            "tributary-control-plane",
            "tributary-portal",
            "tributary-node",
            "tributary-results",
        ],
        "HTML is written where pages are",
    ),
    (
        "axum",
        &["tributary-daemon", "tributary-portal", "tributary-node"],
        "HTML is served where pages are, by one listener with its limits",
    ),
];

/// A crate must not be built with these outside crates, not even through others.
const FORBIDDEN_EXTERNAL_CRATES: &[(&[&str], &[&str], &str)] = &[
    (
        &[
            "tributary-secagg",
            "tributary-ledger",
            "tributary-dp",
            "tributary-job",
            "tributary-wire",
            "tributary-coordinator",
            "tributary-engine",
        ],
        &["tokio", "sqlx", "tonic", "hyper", "rustls"],
        "it is free of IO: events in, effects out",
    ),
    (
        &["tributary-data", "tributary-convert", "tributary-training", "tributary-torch"],
        &["tokio", "tonic", "hyper", "rustls", "socket2"],
        "it sees records and must have no way to a network",
    ),
    (SIMULATOR, &["tokio", "tonic", "sqlx"], "a simulation has no network and no database"),
    (
        &["tributary-render"],
        &["tokio", "hyper", "sqlx"],
        "it writes text and has no way to anybody",
    ),
    (
        &["xtask"],
        &["tokio", "rustls", "aws-lc-sys", "sqlx"],
        "somebody waits for it to be compiled before anything is said",
    ),
];

/// Outside crates that nothing may be built with.
const BANNED_CRATES: &[(&str, &str)] = &[
    ("ring", "one provider of cryptography: with two in one program rustls panics at its start"),
    ("openssl", "TLS is rustls with aws-lc; no second stack to patch"),
    ("openssl-sys", "TLS is rustls with aws-lc; no system library to match"),
    ("native-tls", "it would bring OpenSSL"),
];

/// Returns a description of every broken rule.
fn broken_rules(declared: &Edges, resolved: &Edges) -> Vec<String> {
    let mut found = Vec::new();
    let inside = |name: &str| declared.contains_key(name);
    for (user, allowed, why) in ALLOWED_DEPENDENCIES {
        let uses = declared.get(*user).into_iter().flatten();
        for used in uses.filter(|u| inside(u) && !allowed.contains(&u.as_str())) {
            found.push(format!("{user} must not use {used}: {why}"));
        }
    }
    for (user, forbidden, why) in FORBIDDEN_DEPENDENCIES {
        let reached = transitive_dependencies(declared, user);
        for used in forbidden.iter().filter(|f| reached.contains_key(**f)) {
            found.push(format!(
                "{user} must not use {used} ({}): {why}",
                format_path(&reached, used)
            ));
        }
    }
    for user in declared
        .keys()
        .filter(|u| !USERS_OF_BOTH_SIDES.iter().chain(SIMULATOR).any(|both| both == u))
    {
        let reached = transitive_dependencies(declared, user);
        let touches = |side: &[&str]| side.iter().any(|s| s == user || reached.contains_key(*s));
        if touches(AGGREGATOR) && touches(AGENCY) {
            found.push(format!("{user} uses both sides: only simulations and tests may"));
        }
    }
    for (used, users, why) in RESTRICTED_CRATES {
        let others = declared.iter().filter(|(u, _)| !users.contains(&u.as_str()));
        for (user, _) in others.filter(|(_, uses)| uses.contains(*used)) {
            found.push(format!("only {} may name {used}, not {user}: {why}", users.join(", ")));
        }
    }
    for (users, forbidden, why) in FORBIDDEN_EXTERNAL_CRATES {
        for user in *users {
            let reached = transitive_dependencies(resolved, user);
            for used in forbidden.iter().filter(|f| reached.contains_key(**f)) {
                found.push(format!(
                    "{user} must do without {used} ({}): {why}",
                    format_path(&reached, used)
                ));
            }
        }
    }
    for user in declared.keys() {
        let reached = transitive_dependencies(resolved, user);
        for (used, why) in BANNED_CRATES.iter().filter(|(n, _)| reached.contains_key(*n)) {
            found.push(format!("{used} is banned ({}): {why}", format_path(&reached, used)));
        }
    }
    found
}

/// Every dependency that breaks a rule about top-level folders.
fn broken_between_folders(declared: &Edges, folders: &BTreeMap<String, String>) -> Vec<String> {
    let is_shipped = |folder: &str| !["tests", "benchmarks"].contains(&folder);
    let mut found = Vec::new();
    for (user, from) in folders {
        let reached = transitive_dependencies(declared, user);
        for (used, to) in folders.iter().filter(|(used, _)| reached.contains_key(used.as_str())) {
            let why = if from == "common" && to == "proto" && user != "tributary-daemon" {
                "of common/, only daemon may use proto/"
            } else if is_shipped(from) && !is_shipped(to) {
                "nothing that is shipped may depend on tests/ or benchmarks/"
            } else {
                continue;
            };
            found.push(format!(
                "{user} must not use {used} ({}): {why}",
                format_path(&reached, used)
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
    // Each rule is broken once, to see that it is noticed.
    for (user, used, expected) in [
        ("tributary-process", "tributary-ledger", "only daemon may use proto/"),
        ("tributary-launcher", "tributary-daemon", "only daemon may use proto/"),
        ("simulate", "tributary-tests", "tests/ or benchmarks/"),
        ("tributary-node", "tributary-benchmarks", "tests/ or benchmarks/"),
    ] {
        let mut declared = declared.clone();
        declared.entry(user.to_owned()).or_default().insert(used.to_owned());
        let found = broken_between_folders(&declared, &folders);
        let is_noticed = found.iter().any(|f| f.starts_with(user) && f.contains(expected));
        assert!(is_noticed, "{user} -> {used}: {found:?}");
    }
}

#[test]
fn dependencies_point_the_right_way() {
    let metadata = metadata();
    let (declared, resolved) = (declared(&metadata), resolved(&metadata));
    let found = broken_rules(&declared, &resolved);
    assert!(found.is_empty(), "\n{}\n", found.join("\n"));
    // A rule about a renamed crate would pass vacuously.
    let ruled =
        ALLOWED_DEPENDENCIES.iter().map(|r| r.0).chain(FORBIDDEN_DEPENDENCIES.iter().map(|r| r.0));
    let ruled = ruled.chain(
        AGGREGATOR.iter().chain(AGENCY).chain(USERS_OF_BOTH_SIDES).chain(SIMULATOR).copied(),
    );
    for name in ruled {
        assert!(declared.contains_key(name), "a rule names {name}, which is no crate any more");
    }
    for used in ["prost", "tch", "rustls"] {
        assert!(resolved.contains_key(used), "{used} is not in the tree: was it looked at?");
    }
}

#[test]
fn every_crate_has_a_dependency_rule() {
    for name in declared(&metadata()).keys() {
        let ruled = ALLOWED_DEPENDENCIES.iter().any(|r| r.0 == name)
            || FORBIDDEN_DEPENDENCIES.iter().any(|r| r.0 == name);
        assert!(ruled, "{name}: say here what it may use");
    }
}

/// Each kind of rule is broken once, to see that it is noticed.
#[test]
fn a_broken_rule_is_noticed() {
    let metadata = metadata();
    let (declared, resolved) = (declared(&metadata), resolved(&metadata));
    for (user, used, in_tree, expected) in [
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
        ("tributary-server", "tch", false, "only tributary-torch may name tch"),
        ("tributary-job", "tokio", true, "tributary-coordinator -> tributary-job -> tokio"),
        ("tributary-wire", "tokio", true, "tributary-engine -> tributary-wire -> tokio"),
        (
            "tributary-federation",
            "tributary-node",
            false,
            "tributary-simulator must not use tributary-node",
        ),
        ("tributary-results", "tributary-daemon", true, "tributary-simulator must do without sqlx"),
        ("rustls", "ring", true, "rustls -> ring"),
    ] {
        let (mut declared, mut resolved) = (declared.clone(), resolved.clone());
        let edges = if in_tree { &mut resolved } else { &mut declared };
        edges.entry(user.to_owned()).or_default().insert(used.to_owned());
        let found = broken_rules(&declared, &resolved);
        assert!(found.iter().any(|f| f.contains(expected)), "{user} -> {used}: {found:?}");
    }
}
