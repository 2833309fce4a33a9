//! The `tributary aggregator doctor` command, which lists the setup problems that the aggregator can detect, each with
//! the command that fixes it. It changes nothing.

mod codebooks;
mod members;

use std::path::Path;

use tributary_control_plane::config::Config;
use tributary_control_plane::data_dir::{DataDir, running};
use tributary_control_plane::identity::sign_in::SignIn;
use tributary_control_plane::identity::trust;
use tributary_control_plane::jobs::queue;
use tributary_control_plane::notices::certificates::{self, Expiry, Holder};
use tributary_control_plane::unix_now;
use tributary_control_plane::view::View;
use tributary_daemon::data_dir::restore_marker::{RestoreMarker, restore_command};
use tributary_daemon::doctor::{DoctorOptions, Report};
use tributary_process::shell::quoted;
use tributary_store::{FailureCause, Store, StoreError};
use tributary_value::calendar::format_utc;

use super::{check, status, store};
use crate::DataDirArg;

/// Maximum number of seconds by which a certificate's recorded issue time may be ahead of this machine's clock. It
/// allows for clock skew within a cluster.
const CLOCK_TOLERANCE_SECONDS: i64 = 300;

// The options of `doctor`.
#[derive(Debug, clap::Args)]
pub(crate) struct Doctor {
    #[command(flatten)]
    dir: DataDirArg,
    #[command(flatten)]
    options: DoctorOptions,
}

/// The data directory, configuration and time that the checks use.
struct DoctorContext<'a> {
    dir: &'a DataDir,
    config: &'a Config,
    /// The current time in Unix seconds.
    now: i64,
}

impl Doctor {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        self.options.run(async || run_checks(&self.dir.data_dir, unix_now()).await).await
    }
}

async fn run_checks(path: &Path, now: i64) -> Report {
    let mut report = Report::default();
    if !report.check_access(path, &command(path, "doctor")) {
        return report;
    }
    let restore = command(path, "backup restore BACKUP");
    if let Err(error) = RestoreMarker::in_dir(path).check() {
        report.problem("restore", error, restore);
        return report;
    }
    let Ok(dir) = DataDir::open(path) else {
        let message = format!("{} is not an aggregator's directory", path.display());
        report.problem("directory", message, command(path, "init --host HOST"));
        return report;
    };
    let config = match dir.config() {
        Ok(config) => config,
        Err(error) => {
            report.problem("settings", error, edit_command(&dir.config_file()));
            return report;
        }
    };
    let aggregator = DoctorContext { dir: &dir, config: &config, now };
    aggregator.check_settings(&mut report);
    if config.store.database.is_none()
        && let Err(error) = dir.expect_file()
    {
        report.problem("state", error, restore_command(&dir.database(), &restore));
    } else if let Err(error) = aggregator.check_state(&mut report).await {
        let is_damaged = error.downcast_ref::<StoreError>().is_some_and(is_damaged_file);
        let fix = if is_damaged {
            restore_command(&dir.database(), &restore)
        } else {
            edit_command(&dir.config_file())
        };
        report.problem("state", error, fix);
    }
    report
}

/// Returns whether SQLite reports that its file is damaged.
fn is_damaged_file(error: &StoreError) -> bool {
    matches!(error, StoreError::Database(_) | StoreError::Folder { .. })
        && error.failure_cause() == FailureCause::Damaged
}

/// Formats an `aggregator` command line for this data directory.
fn command(data_dir: &Path, subcommand: &str) -> String {
    format!("tributary aggregator {subcommand} --data-dir {}", quoted(data_dir))
}

fn edit_command(file: &Path) -> String {
    format!("${{EDITOR:-vi}} {}", quoted(file))
}

impl DoctorContext<'_> {
    fn command(&self, subcommand: &str) -> String {
        command(self.dir.path(), subcommand)
    }

    fn check_settings(&self, report: &mut Report) {
        let (dir, config) = (self.dir, self.config);
        if let Err(error) = dir.identity() {
            report.signing_key_problem(error, &dir.signing_key());
        }
        if let Err(error) = trust::check(dir, config) {
            report.key_problem("authority", error, &dir.ca_key(), self.command("ca status"));
        }
        match check::check_machine(dir, config) {
            Ok(warnings) => {
                for warning in warnings {
                    report.note("settings", warning);
                }
            }
            Err(error) => {
                report.problem("settings", error, edit_command(&dir.config_file()));
            }
        }
        let sign_in_setup =
            SignIn::from_config(config, dir.path()).map_err(|error| format!("{error:#}"));
        if let Err(why) = sign_in_setup
            .and_then(|sign_in| sign_in.map_or(Ok(()), |section| section.provider.try_provider()))
        {
            let secret = config
                .sign_in
                .as_ref()
                .and_then(|settings| settings.provider.client_secret_file.as_ref());
            let secret = secret.map(|file| format!(" {}", quoted(dir.path().join(file))));
            let fix = edit_command(&dir.config_file()) + &secret.unwrap_or_default();
            report.problem("sign-in", format!("sign-in is unavailable: {why}"), fix);
        }
    }

    async fn check_state(&self, report: &mut Report) -> anyhow::Result<()> {
        for warning in check::check_stores(self.dir, self.config).await? {
            report.note("state", warning);
        }
        let store = self.dir.store().await?;
        let processes = if store.is_shared() { store.processes().await? } else { Vec::new() };
        let is_service_running =
            running::find_service(self.dir)?.is_some() || !processes.is_empty();
        if !is_service_running {
            report.problem("service", "the service is not running", self.command("serve"));
        } else if let Some(problem) = status::store_problem(&store, &store.outages().await?).await {
            report.problem("state", problem, self.command("status"));
        }
        for warning in running::cluster_warnings(&processes) {
            report.note("cluster", warning);
        }
        for line in store::describe_lost_objects(&store.lost_objects().await?) {
            report.note("lost-object", line);
        }
        let latest_issued_at =
            store.certificates().await?.iter().map(|certificate| certificate.issued_at).max();
        if let Some(issued) =
            latest_issued_at.filter(|issued| *issued > self.now + CLOCK_TOLERANCE_SECONDS)
        {
            let message = format!(
                "the clock shows {}, but a certificate was issued at {}",
                format_utc(self.now),
                format_utc(issued)
            );
            report.problem("clock", message, "sudo timedatectl set-ntp true");
        }
        if is_service_running {
            self.check_jobs(report, &store).await?;
        }
        self.check_expiries(report, &store).await?;
        self.check_members(report, &store, is_service_running).await
    }

    /// Reports the training jobs that stand still or that a user has put on hold.
    async fn check_jobs(&self, report: &mut Report, store: &Store) -> anyhow::Result<()> {
        for (job, _) in queue::started_training(&View::unrestricted(store)).await? {
            let (id, summary) = (&job.id, job.summary());
            if summary.stands_still {
                let message = format!("job {id} stands still at {}", summary.describe());
                let fix = self.command(&format!("job status {id}"));
                report.problem("job", message, fix).with_subject(id);
            } else if job.held {
                let fix = self.command(&format!("job resume {id}"));
                report.note("job", format!("job {id} is on hold")).with_fix(fix).with_subject(id);
            }
        }
        Ok(())
    }

    async fn check_expiries(&self, report: &mut Report, store: &Store) -> anyhow::Result<()> {
        for Expiry { holder, ends, is_due, .. } in
            certificates::in_use(self.dir, self.config, store, self.now).await?
        {
            let (subject, fix) = match &holder {
                Holder::Authority => ("authority", self.command("ca rotate")),
                Holder::Portal => {
                    let file =
                        self.config.portal.as_ref().and_then(|portal| portal.certificate.as_ref());
                    let file =
                        file.map(|file| quoted(self.dir.path().join(file))).unwrap_or_default();
                    ("portal", format!("cp NEW-CERTIFICATE {file}"))
                }
                // A name of the form `role/name` belongs to a user, not to an agency. Any command run with the user's
                // identity directory renews the user's certificate, so the fix suggests a read-only command.
                Holder::Member(name) if name.contains('/') => {
                    (name.as_str(), "tributary job list --identity DIR".to_owned())
                }
                Holder::Member(name) => (name.as_str(), "tributary node renew".to_owned()),
            };
            if ends <= self.now {
                let message =
                    format!("the certificate of {holder} expired at {}", format_utc(ends));
                report.problem("certificate", message, fix).with_subject(subject);
            } else if is_due {
                let message = format!(
                    "the certificate of {holder} expires at {}; its holder has to renew it",
                    format_utc(ends)
                );
                report.note("certificate", message).with_subject(subject).with_fix(fix);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use tributary_daemon::doctor::Finding;
    use tributary_store::{NewCertificate, Offer};

    use super::*;

    #[tokio::test]
    async fn expired_invitations_and_certificates_and_a_clock_that_went_back_are_problems() {
        let folder = tempfile::tempdir().unwrap();
        let dir = crate::init_data_dir(&folder.path().join("aggregator")).await;
        let (store, now) = (dir.store().await.unwrap(), unix_now());
        store.put_token(&[1; 32], "nih", now + 60).await.unwrap();
        store.put_token(&[2; 32], "va", now + 60).await.unwrap();
        let certificate = NewCertificate {
            member: "nih".to_owned(),
            serial: "4a".to_owned(),
            key: [1; 32],
            issuer: "ca".to_owned(),
            renewed_from: None,
            ends_at: now + 1000,
        };
        store.enrol(&[1; 32], Some(&[1; 32]), &certificate, now).await.unwrap().unwrap();
        let offer = Offer { dataset: "visits".to_owned(), records: 100, card: None };
        store.put_offers("nih", &[offer]).await.unwrap();
        let problems = async |at: i64| {
            let names = run_checks(dir.path(), at)
                .await
                .problems
                .iter()
                .map(Finding::name)
                .collect::<Vec<_>>();
            // Ignore `settings` problems, because the configured port may be in use on the test machine.
            names.into_iter().filter(|name| name != "settings").collect::<Vec<_>>().join(" ")
        };
        assert_eq!(problems(now).await, "service invitation:va too-few-agencies card:nih/visits");
        assert!(problems(now - 3600).await.contains("clock"));
        assert!(problems(now + 2000).await.contains("expired-invitation:va certificate:nih"));
        // The certificate authority has expired after eleven years.
        assert!(problems(now + 11 * 365 * 86_400).await.contains("certificate:authority"));
    }
}
