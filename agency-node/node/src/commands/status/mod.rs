//! The `tributary node status` command, which shows the daemon's health and the pending requests.

pub(crate) mod daemon;
mod overview;
mod sections;
mod waiting;

use tributary_render::format_sections;
use tributary_transport::NodeCredentials;
use tributary_transport::pki::certificate;

use crate::commands::status::daemon::Daemon;
use crate::commands::support::context;
use crate::config::Config;
use crate::data_dir::DataDir;
use crate::problems::{
    BROKEN_EXPORT, CHANGED_FORMAT, EXCESS_ROWS, MISSING_COLUMN, Problem, UNREADABLE_SOURCE,
};
use crate::state::disk;

pub(crate) use self::overview::{DatasetState, Overview};
pub(crate) use self::sections::node_section;

/// Prints the daemon's state, the node's identity, its datasets, and its running and pending jobs.
///
/// # Errors
/// Fails if the node's configuration, key or database cannot be read. It also fails, after printing everything, if the
/// daemon is not running or has no session with the aggregator or no valid policy.
pub(super) async fn status(dir: &DataDir, json: bool) -> anyhow::Result<()> {
    let daemon = Daemon::probe(dir)?;
    let config = dir.config()?;
    let storage = match dir.storage().await {
        Ok(storage) => storage,
        // The daemon's status is available without the database.
        Err(error) => {
            println!("{}", if json { daemon.json().to_string() } else { daemon.summary() });
            return Err(disk::explain(dir.path(), error));
        }
    };
    let key = dir.identity()?.verifying_key();
    let overview = Overview::load(dir, &config, &storage).await?;
    context::warn(overview.clock_problem.as_deref());
    if json {
        let describe = |problem: &Problem| format!("{}. {}", problem.message, problem.remedy);
        let find = |dataset: &str, codes: &[&str]| {
            overview
                .open
                .for_dataset(dataset)
                .find(|it| codes.contains(&it.code.as_str()))
                .map(describe)
        };
        let broken = overview.open.problems.iter().filter(|it| it.code == BROKEN_EXPORT);
        let data: Vec<_> = overview
            .datasets
            .iter()
            .map(|d| {
                let name = &d.row.name;
                let findings = overview.open.datasets.get(name);
                serde_json::json!({"name": name, "declared_records": d.row.declared_records,
                    "budget": d.budget, "periods": d.periods,
                    "beyond_declared": find(name, &[EXCESS_ROWS]),
                    "problem": find(name, &[UNREADABLE_SOURCE, MISSING_COLUMN, CHANGED_FORMAT]),
                    "checked": findings.and_then(|findings| findings.checked.as_ref()),
                    "changed_since_check": findings.map(|findings| findings.is_outdated),
                    "retired": d.retired, "withdrawn": d.withdrawn})
            })
            .collect();
        // The JSON keys must not be renamed. `question` is the running query, and `record_conflicts` lists
        // contradictions between the signed checkpoints of a job log. `requests_waiting` names the jobs and studies
        // that await a data steward's decision, whereas `waiting` also has those that await their start.
        // `unlisted_datasets` warns of datasets that the policy does not list.
        let status = serde_json::json!({
            "agency": config.agency, "aggregator": config.aggregator, "daemon": daemon.json(),
            "signing_key": key.to_string(), "certificate": certificate_json(dir, &config),
            "datasets": data,
            "job": overview.jobs.first().map(|job| &job.spec.name),
            "jobs": overview.jobs.iter().map(|job| &job.spec.name).collect::<Vec<_>>(),
            "summaries": overview.summaries,
            "question": overview.queries.first().map(|job| &job.spec.name),
            "requests_waiting": overview.for_steward(),
            "waiting": overview.requests,
            // The device, sandbox and model families last recorded for the libtorch or transformers trainer.
            "larger_models": crate::trainers::recorded_device(dir.path()),
            "last_refusal": overview.last_refusal_text, "record_conflicts": overview.checkpoint_conflicts,
            "roster": overview.roster, "policy_problem": overview.policy_problem,
            "unlisted_datasets": overview.unlisted, "table_warnings": Vec::from_iter(broken.map(describe)),
            "open_problems": overview.open.problems,
        });
        println!("{status}");
        return daemon.check_health();
    }
    let mut node = node_section(dir, &config, &daemon);
    for problem in overview.problems() {
        // A problem with a settings file may list several errors, one per line.
        let mut lines = problem.lines();
        node = node.warn(lines.next()).paragraphs(lines);
    }
    print!("{node}\n{}", format_sections(&overview.sections()));
    daemon.check_health()
}

fn certificate_json(dir: &DataDir, config: &Config) -> serde_json::Value {
    let read = |credentials: NodeCredentials| {
        anyhow::Ok(serde_json::json!({
            "serial": credentials.certificate()?.serial,
            "ends": certificate::utc(credentials.not_after()?),
            "renewal_due": match config.tls {
                Some(_) => None,
                None => Some(certificate::utc(credentials.renewal_due()?)),
            },
        }))
    };
    dir.credentials(config)
        .and_then(read)
        .unwrap_or_else(|e| serde_json::json!({"problem": format!("{e:#}")}))
}
