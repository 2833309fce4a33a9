//! Checks that every sample configuration, job and scenario file is accepted by its parser.

use std::fs;
use std::path::PathBuf;

use tributary_catalogue::{DatasetCard, RegistrationFacts, Study, StudyRequester};
use tributary_control_plane::config::Config as AggregatorConfig;
use tributary_engine::policy::Policy;
use tributary_job::JobSpec;
use tributary_node_daemon::config::Config as NodeConfig;
use tributary_node_daemon::datasets::records::{Kind, Records, postgres};
use tributary_scenario_loader::scenario::Scenario;

fn read(path: &str) -> String {
    let path = tributary_tests::root().join(path);
    fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

/// The TOML files of a folder.
fn files(folder: &str) -> Vec<PathBuf> {
    let folder = tributary_tests::root().join(folder);
    let entries = fs::read_dir(&folder).unwrap().flatten().map(|e| e.path());
    let mut found: Vec<_> =
        entries.filter(|p| p.extension().is_some_and(|e| e == "toml")).collect();
    found.sort();
    assert!(!found.is_empty(), "{} is empty", folder.display());
    found
}

#[test]
fn sample_configurations_are_valid() {
    for path in [files("deploy/config"), files("simulations/scenarios/demo/portal")].concat() {
        let name = path.file_name().unwrap().to_str().unwrap().to_owned();
        let text = fs::read_to_string(&path).unwrap();
        let outcome = match name.as_str() {
            "aggregator.toml" => AggregatorConfig::parse(&text).map(drop),
            "node.toml" => NodeConfig::parse(&text).map(drop),
            "policy.toml" => Policy::parse(&text).map(drop).map_err(|error| error.to_string()),
            "postgres.toml" => postgres::Config::load(&path).map(drop),
            "card.toml" => {
                let facts = RegistrationFacts {
                    agency: "nih".into(),
                    dataset: "flights".into(),
                    records: 1,
                    unit: "record".into(),
                    version: 1,
                    date: "2026-01-01".into(),
                };
                DatasetCard::from_toml(&text, facts).map(drop).map_err(|e| e.to_string())
            }
            "delays.toml" => JobSpec::from_toml(&text).map(drop).map_err(|e| e.to_string()),
            "study.toml" => {
                let requester =
                    StudyRequester { by: "researcher/ada".into(), on: "2026-01-01".into() };
                Study::from_toml(&text, requester).map(drop).map_err(|e| e.to_string())
            }
            "project.toml" => {
                let requester =
                    StudyRequester { by: "operator/joe".into(), on: "2026-01-01".into() };
                tributary_control_plane::project_file::Project::from_toml(&text, &requester)
                    .map(drop)
            }
            mapping if mapping.starts_with("mapping-") => {
                Records::new(path.clone(), Kind::File, Some(&text)).map(drop)
            }
            _ => Err("this test has no parser for this sample file".into()),
        };
        outcome.unwrap_or_else(|problem| panic!("{name}: {problem}"));
    }
}

#[test]
fn the_sample_policy_allows_the_demo() {
    let policy = Policy::parse(&read("deploy/config/policy.toml")).unwrap();
    let job = JobSpec::from_toml(&read("simulations/scenarios/demo/flights-trees.toml")).unwrap();
    assert!(policy.datasets.contains(&job.dataset) && policy.modes.contains(&job.privacy.mode));
    assert!(job.privacy.epsilon.unwrap() <= policy.max_epsilon_per_job);
    assert!(job.privacy.delta <= policy.max_delta);
    assert!(
        job.training.rounds < policy.max_rounds,
        "max_rounds must leave room for the additional statistics round"
    );
}

#[test]
fn jobs_and_scenarios_are_valid() {
    for path in files("simulations/scenarios/demo") {
        let text = fs::read_to_string(&path).unwrap();
        JobSpec::from_toml(&text).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
    }
    let mut scenarios = 0;
    for path in files("simulations/scenarios") {
        let text = fs::read_to_string(&path).unwrap();
        let table: toml::Table = text.parse().unwrap_or_else(|e| panic!("{}: {e}", path.display()));
        // A file with a `job` key is a scenario; the other files are jobs.
        if table.contains_key("job") {
            Scenario::load(&path).unwrap_or_else(|e| panic!("{e}"));
            scenarios += 1;
        } else {
            JobSpec::from_toml(&text).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
        }
    }
    assert!(scenarios > 0);
}
