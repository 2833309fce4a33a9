//! Renders a node's status, for `tributary node status`. The home page of the desk (the stewards' web interface) shows
//! the same problems and the same section on the node.

use tributary_job::Manifest;
use tributary_render::{Section, Table, Text};
use tributary_secagg::VerifyingKey;
use tributary_transport::NodeCredentials;
use tributary_transport::pki::certificate;
use tributary_wire::summary::JobSummary;

use super::overview::{DatasetState, Overview};
use super::waiting::PendingRequest;
use crate::commands::status::daemon::Daemon;
use crate::config::Config;
use crate::data_dir::DataDir;
use crate::trainers;

/// Renders the node's identity and the daemon's status, without using the database.
pub(crate) fn node_section(dir: &DataDir, config: &Config, daemon: &Daemon) -> Section {
    let wait_reason = match daemon {
        Daemon::Running(status) => status.waits.as_ref(),
        Daemon::Down(_) => None,
    };
    let own_key = dir.identity().ok().map(|identity| identity.verifying_key());
    let pinned = VerifyingKey::from_hex(&config.aggregator_key).ok();
    // The separate trainer is the libtorch or transformers program.
    let device = trainers::recorded_device(dir.path());
    Section::new("This node")
        .with_subject(&format!("agency {} at {}", config.agency, config.aggregator))
        .paragraph(daemon.summary())
        .paragraphs(wait_reason.map(|wait_reason| format!("waiting: {wait_reason}")))
        .paragraphs(own_key.map(|key| format!("signing key {}", key.fingerprint())))
        .paragraphs(pinned.map(|key| format!("aggregator's signing key {}", key.fingerprint())))
        .paragraph(certificate_line(dir, config))
        .paragraphs(device.map(|device| format!("the separate trainer runs {device}")))
}

impl Overview {
    /// Returns the problems of the policy and of the jobs' logs, which the operator has to correct.
    pub(crate) fn problems(&self) -> Vec<String> {
        let no_policy = self
            .policy_problem
            .iter()
            .map(|why| format!("no job can run here until the policy is valid: {why}"));
        no_policy.chain(self.checkpoint_conflicts.iter().chain(&self.unlisted).cloned()).collect()
    }

    /// Renders the open problems, pending requests, running jobs and spent budgets.
    pub(crate) fn sections(&self) -> [Section; 4] {
        [self.open_section(), self.pending_section(), self.running_section(), self.budget_section()]
    }

    /// Says how current the open problems are.
    pub(crate) fn describe_ages(&self) -> Vec<String> {
        let stopped = "the daemon is not running, so it notices no change and no recall";
        let stopped = (!self.is_daemon_running).then(|| stopped.to_owned());
        self.open.describe_ages().chain(stopped).collect()
    }

    /// Returns the summary of a training job in progress.
    pub(crate) fn summary_of(&self, job: &Manifest) -> Option<&JobSummary> {
        self.summaries.get(&job.hash().ok()?.to_string())
    }

    /// Returns the name and hash prefix of each job and study that awaits a data steward's decision.
    pub(super) fn for_steward(&self) -> Vec<String> {
        self.requests.iter().filter(|r| r.for_steward).map(ToString::to_string).collect()
    }

    fn open_section(&self) -> Section {
        Section::new("Open problems")
            .paragraphs(self.open.problems.is_empty().then_some("none"))
            .warn(self.open.problems.iter().map(ToString::to_string))
            .paragraphs(self.describe_ages())
    }

    fn pending_section(&self) -> Section {
        let row = |request: &PendingRequest| {
            let kind =
                if request.kind == "job" { String::new() } else { format!("{}: ", request.kind) };
            let PendingRequest { label, job, dataset, why, .. } = request;
            let name = Text::link(&format!("{kind}{label}"), format!("/requests/{job}"));
            [name, job.get(..12).unwrap_or(job).into(), dataset.into(), why.into()]
        };
        let table = Table::new_text("Pending requests", ["request", "hash", "dataset", "reason"]);
        let for_steward = match self.for_steward().as_slice() {
            [] => "no job is waiting for a data steward".to_owned(),
            all => format!("waiting for a data steward: {}", all.join(", ")),
        };
        Section::new("Waiting")
            .paragraph(for_steward)
            .table(table.rows(self.requests.iter().map(row)))
    }

    fn running_section(&self) -> Section {
        let is_idle = self.jobs.is_empty() && self.preparations.is_empty();
        let mut section = Section::new("Running")
            .paragraphs(is_idle.then_some("no job is in progress"))
            .paragraphs(self.preparations.iter().cloned());
        for job in self.jobs.iter().chain(&self.queries) {
            section =
                section.paragraph(format!("in job {}: {}", job.identifier(), job.spec.purpose()));
            if let Some(summary) = self.summary_of(job) {
                section = section.facts(
                    [("progress", summary.describe_round())].into_iter().chain(summary.facts()),
                );
            }
        }
        section.paragraphs(
            self.last_refusal_text.iter().map(|refused| format!("last refusal: {refused}")),
        )
    }

    fn budget_section(&self) -> Section {
        let line =
            |DatasetState { row, budget, periods, withdrawn, retired, .. }: &DatasetState| {
                let describe = |budget: Option<&crate::budget_ledger::BudgetStatus>| match budget {
                    Some(s) if s.unprotected => {
                        "privacy loss is unbounded: exact sums were released (mode none)".to_owned()
                    }
                    Some(s) => {
                        format!("{} (epsilon {:.3} committed)", s.describe_shares(), s.committed)
                    }
                    None => "no budget is registered".to_owned(),
                };
                let by_period = periods
                    .iter()
                    .map(|(period, status)| format!("in {period}, {}", describe(Some(status))));
                let spent = if periods.is_empty() {
                    describe(budget.as_ref())
                } else {
                    Vec::from_iter(by_period).join("; ")
                };
                let since = match (withdrawn, retired) {
                    (Some(since), _) => format!("; withdrawn since {since}"),
                    (None, Some(since)) => format!("; retired since {since}"),
                    (None, None) => String::new(),
                };
                format!(
                    "dataset {}: {} records declared, {spent}{since}",
                    row.name, row.declared_records
                )
            };
        let no_dataset_text = || {
            Text::from_markdown(
                "No dataset is registered: `tributary node dataset add` registers one.",
            )
        };
        Section::new("Budget spent")
            .paragraphs(self.datasets.is_empty().then(no_dataset_text))
            .paragraphs(self.datasets.iter().map(line))
    }
}

/// Describes the expiry and renewal times of the node's TLS certificate, or why it cannot be loaded.
fn certificate_line(dir: &DataDir, config: &Config) -> String {
    let line = |credentials: NodeCredentials| {
        let (serial, end) = (credentials.certificate()?.serial, credentials.not_after()?);
        let (end, due) = (certificate::utc(end), certificate::utc(credentials.renewal_due()?));
        let renewal = match (&config.tls, credentials.not_after()? < std::time::SystemTime::now()) {
            (Some(_), true) => {
                "EXPIRED: renew it at the agency's own certificate authority".to_owned()
            }
            (Some(_), false) => {
                "renewal is left to the agency's own certificate authority".to_owned()
            }
            (None, true) => {
                "EXPIRED: run `tributary node renew --token-file` with a new token".to_owned()
            }
            (None, false) => format!("renewal due {due}"),
        };
        anyhow::Ok(format!("certificate {serial} valid until {end}; {renewal}"))
    };
    dir.credentials(config).and_then(line).unwrap_or_else(|e| format!("certificate: {e:#}"))
}

#[cfg(test)]
mod tests {
    use tributary_render::format_sections;

    use super::*;
    use crate::fixtures::steward::node_with_pending_job;
    use crate::state::daemon_status::DaemonStatus;

    #[tokio::test]
    async fn a_job_whose_records_are_being_prepared_is_shown_as_starting() {
        let (_root, dir, _) = node_with_pending_job().await;
        let (storage, config) = (dir.storage().await.unwrap(), dir.config().unwrap());
        let starting_jobs = vec!["toy".to_owned()];
        let daemon = Daemon::Running(DaemonStatus { starting_jobs, ..Default::default() });
        let mut overview = Overview::load(&dir, &config, &storage).await.unwrap();
        overview.preparations = daemon.describe_preparations();
        let text = format_sections(&[overview.running_section()]);
        assert!(text.contains("job toy is starting") && !text.contains("no job"), "{text}");
    }

    #[tokio::test]
    async fn status_shows_pending_jobs_budget_and_missing_table() {
        let (root, dir, job) = node_with_pending_job().await;
        let (storage, config) = (dir.storage().await.unwrap(), dir.config().unwrap());
        let overview = Overview::load(&dir, &config, &storage).await.unwrap();
        let text = format_sections(&overview.sections());
        let waits = format!("waiting for a data steward: toy ({})", &job[..12]);
        for expected_text in [
            &waits,
            "no job is in progress",
            "dataset d: 10 records declared, 0 % of the budget is spent",
        ] {
            assert!(text.contains(expected_text), "{expected_text}: {text}");
        }
        assert!(overview.problems().is_empty(), "{:?}", overview.problems());
        assert!(
            overview.datasets[0]
                .unlisted_warning(&["other".into()])
                .unwrap()
                .contains("does not list")
        );
        std::fs::remove_file(root.path().join("t.csv")).unwrap();
        let overview = Overview::load(&dir, &config, &storage).await.unwrap();
        let text = format_sections(&overview.sections());
        assert!(
            text.contains("[unreadable_source]") && text.contains("notices no change"),
            "{text}"
        );
    }
}
