//! The `tributary node model export` and `forget` commands.
//!
//! Exported files are readable only by their owner, because personalised tensors are trained on this agency's records
//! without noise.

use std::path::Path;

use anyhow::{Context, ensure};
use tributary_job::fairness::Verdict;
use tributary_job::{Job, ModelState};
use tributary_model_files::hugging_face::write_config;

use super::held;
use crate::commands::support::context;
use crate::data_dir::DataDir;
use crate::state::storage::Change;

pub(super) async fn export(dir: &DataDir, job: &str, out: &Path) -> anyhow::Result<()> {
    let storage = dir.storage_unchecked().await?;
    let (row, model) = held::load(dir, &storage, job).await?;
    let bytes = model.encode(&dir.config()?.agency).map_err(anyhow::Error::msg)?;
    let (spec, personal_tensors) = (model.job.spec(), model.job.plan().personal_names());
    // In audit events, "own tensors" are the agency's personalised tensors.
    let contents = if personal_tensors.is_empty() {
        "shared parameters only"
    } else {
        "with this agency's own tensors"
    };
    // Write the audit event before the file, so that every export is recorded.
    let outcome = format!("the model of job {}, {contents}", row.hash);
    context::audit_command(&storage, "model export", &outcome).await?;
    tributary_files::save(out, &bytes, true)
        .with_context(|| format!("writing {}", out.display()))?;
    write_config(out, &spec.model, &spec.data)?;
    println!(
        "{}: the model of {} after {} certified rounds, {contents}",
        out.display(),
        spec.name,
        model.state.completed
    );
    if !personal_tensors.is_empty() {
        println!(
            "the personalised tensors {} never left this agency and contain no noise: do not pass the file on",
            personal_tensors.join(", ")
        );
    }
    if let Some(warning) = fairness_warning(&model.job, &model.state) {
        println!("{warning}");
    }
    if row.is_running {
        println!("the job is still in progress");
    }
    Ok(())
}

/// Returns a warning if the model has not passed its job's fairness gate, or `None` if it passed or there is no gate.
fn fairness_warning(job: &Job, state: &ModelState) -> Option<&'static str> {
    job.spec().fairness.as_ref()?;
    match job.fairness(state).map(|checked| checked.verdict) {
        Some(Verdict::Pass) => None,
        Some(_) => Some(
            "the model did not pass its job's fairness gate: the aggregator releases it only with an operator's \
             waiver, so do not pass the file on",
        ),
        None => Some(
            "the model has not been checked against its job's fairness gate, so do not pass the file on",
        ),
    }
}

pub(super) async fn forget(dir: &DataDir, job: &str) -> anyhow::Result<()> {
    let storage = dir.storage_unchecked().await?;
    let row = held::find(dir, &storage, job).await?;
    ensure!(
        !row.is_running,
        "job {} is in progress and needs its personalised tensors; `tributary node job abandon` ends the job at this node",
        row.hash
    );
    let event = context::command_event("model forget", format!("own tensors of job {}", row.hash));
    let now = context::now(&storage).await?;
    storage.record(&now.0, &event, Change::DeleteClientState(&row.hash)).await?;
    println!("this agency's personalised tensors of job {} are deleted", row.hash);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser as _;
    use tributary_model_files::export::read_with_description;

    use crate::commands::Cli;
    use crate::engine::{AgencyModel, StateChange};
    use crate::fixtures::certified::{self, certify, federation_with_keys, open};
    use crate::fixtures::groups::{Table, federation, job, states};
    use crate::fixtures::{Federation, JOB, enrolled_data_dir, stored_jobs};
    use crate::state::storage::DurableStore as _;

    #[test]
    fn export_warns_unless_the_fairness_gate_passed() {
        let warnings_for = |table| {
            let federation = federation(&job(""), [table; 5]);
            let states = states(&federation);
            let warning_at =
                |state: &ModelState| fairness_warning(&federation.job, state).unwrap_or_default();
            [warning_at(&states[1]), warning_at(states.last().unwrap())]
        };
        // The feature is independent of sex in the first table, whose model passes the gate, and correlated with sex in
        // the second.
        let ([early, fair], [_, unfair]) =
            (warnings_for(Table::Independent), warnings_for(Table::Correlated));
        assert!(early.contains("has not been checked") && fair.is_empty(), "{early} {fair}");
        assert!(unfair.contains("did not pass its job's fairness gate"), "{unfair}");
        let job_without_gate = Federation::new(JOB).job;
        assert_eq!(fairness_warning(&job_without_gate, &job_without_gate.initial_state()), None);
    }

    /// The exported file contains all tensors and is readable only by its owner.
    #[tokio::test]
    async fn export_includes_personalised_tensors_until_they_are_deleted() {
        let job = certified::job()
            .replace("scaffold = true\n", "")
            .replace("rounds = 3", "rounds = 3\npersonal = [\"layers.0.bias\"]");
        let (mut federation, facts) = federation_with_keys(&job);
        let mut attempt = open(&mut federation, &facts, None);
        certify(&mut federation, &mut attempt);
        let stored = stored_jobs(&federation.persisted[0]).remove(0);
        let all_parameters = AgencyModel::from_stored(&stored).unwrap().parameters;
        let (entry, outcome) = (None, "stopped".to_owned());
        let job = federation.job.hash().to_string();
        federation.persisted[0].push(StateChange::Ended {
            entry,
            job,
            outcome,
            keeps_tensors: true,
        });
        let (_root, dir) = enrolled_data_dir();
        let storage = dir.storage().await.unwrap();
        for state_change in &federation.persisted[0] {
            storage.persist(state_change).await.unwrap();
        }
        let path = dir.path().join("own.safetensors");
        let run = |command: &str| {
            let (dir, out) = (dir.path().to_str().unwrap(), path.to_str().unwrap());
            let mut arguments =
                vec!["agency-node", "model", command, "--data-dir", dir, "--job", "toy"];
            if command == "export" {
                arguments.extend(["--out", out]);
            }
            Cli::try_parse_from(arguments).unwrap().run()
        };
        run("export").await.unwrap();
        let (description, parameters) = read_with_description(&path).unwrap();
        assert_eq!(parameters, all_parameters);
        assert_eq!(description.agency.as_deref(), Some("a"));
        assert_eq!(description.personal, ["layers.0.bias"]);
        assert_eq!(description.job, Some(federation.job.hash().to_string()));
        #[cfg(unix)]
        {
            use std::os::unix::fs::PermissionsExt;
            assert_eq!(std::fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        }
        run("forget").await.unwrap();
        let problem = run("export").await.unwrap_err().to_string();
        assert!(problem.contains("no longer stored"), "{problem}");
        let audit_log = storage.audit_lines().await.unwrap().join("\n");
        assert!(
            audit_log.contains("model export") && audit_log.contains("model forget"),
            "{audit_log}"
        );
    }
}
