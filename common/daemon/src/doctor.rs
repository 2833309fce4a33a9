//! The `doctor` report of both daemons (the aggregator and the node): blocking problems, each with the command that
//! fixes it.
//!
//! The checks themselves belong to the daemons.

use std::fmt::{Display, Write as _};
use std::io::ErrorKind;
use std::path::Path;

use serde::Serialize;
use tributary_arguments::{Output, Wait};
use tributary_files::FileError;
use tributary_process::shell::quoted;

use crate::waiting::{Progress, wait_until};

// The options of `doctor`.
#[allow(missing_docs, reason = "clap would show a doc comment as the command's description")]
#[derive(Debug, Default, clap::Args)]
pub struct DoctorOptions {
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    wait: Wait,
    /// Report this problem as a non-blocking note. Give the name that the report shows in brackets, such as
    /// `operation:query`. The part before the colon alone (`operation`) selects all problems of that check. May be
    /// repeated.
    #[arg(long, value_name = "CHECK", value_delimiter = ',')]
    ignore: Vec<String>,
}

impl DoctorOptions {
    /// Prints the report that `examine` makes. With `--wait`, it first repeats `examine` until no problem is left.
    ///
    /// # Errors
    /// Fails after printing if there is a problem that `--ignore` does not name.
    pub async fn run(&self, mut examine: impl AsyncFnMut() -> Report) -> anyhow::Result<()> {
        let mut last_report = None;
        let waited = wait_until(self.wait, async || {
            let report = last_report.insert(examine().await);
            report.ignore(&self.ignore);
            let problem = report.problems.first();
            Ok(problem.map_or(Progress::Done, |problem| Progress::Pending(problem.message.clone())))
        })
        .await;
        let report = match last_report {
            Some(report) => report,
            None if waited.is_err() => return waited,
            None => examine().await,
        };
        waited.and(report.print(self))
    }
}

/// One result of a check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// The stable name of the check, for scripts.
    pub check: &'static str,
    /// The dataset, agency or operation that the finding concerns, if any.
    pub subject: Option<String>,
    /// The code of the node's open problem that the finding reports, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub code: Option<String>,
    /// Description of the finding.
    pub message: String,
    /// The shell command that fixes the problem, or an instruction if the operator has to choose. Words in capitals are
    /// placeholders for the operator to fill in.
    pub fix: Option<String>,
}

/// What a node would do with a default request.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Outcome {
    /// The dataset that the request reads.
    pub dataset: String,
    /// `query` or `job`.
    pub request: &'static str,
    /// `accepted`, `waits` or `refused`.
    pub outcome: &'static str,
    /// The refusal code, unless the request is accepted.
    pub code: Option<String>,
    /// The outcome and its reason, as a sentence.
    pub message: String,
}

/// All findings of one run.
#[derive(Debug, Default, Serialize)]
pub struct Report {
    /// Blocking problems. Each has a fix.
    pub problems: Vec<Finding>,
    /// Informational findings that do not block work.
    pub notes: Vec<Finding>,
    /// The outcomes of default requests at a node.
    pub outcomes: Vec<Outcome>,
}

impl Finding {
    /// Sets the finding's subject.
    pub fn with_subject(&mut self, subject: impl Display) -> &mut Self {
        self.subject = Some(subject.to_string());
        self
    }

    /// Sets the shell command that fixes the finding.
    pub fn with_fix(&mut self, command: impl Into<String>) -> &mut Self {
        self.fix = Some(command.into());
        self
    }

    /// `check:subject`, or the check alone.
    pub fn name(&self) -> String {
        match &self.subject {
            Some(subject) => format!("{}:{subject}", self.check),
            None => self.check.to_owned(),
        }
    }
}

impl Report {
    /// Adds a blocking problem.
    pub fn problem(
        &mut self,
        check: &'static str,
        message: impl Display,
        fix: impl Into<String>,
    ) -> &mut Finding {
        push(&mut self.problems, check, &message).with_fix(fix)
    }

    /// Adds an informational note.
    pub fn note(&mut self, check: &'static str, message: impl Display) -> &mut Finding {
        push(&mut self.notes, check, &message)
    }

    /// Adds a problem that involves a private key. If other users can read the key file, the suggested fix is
    /// `chmod 600`. `fallback_fix` is the fix for any other cause.
    pub fn key_problem(
        &mut self,
        check: &'static str,
        message: impl Display,
        key_file: &Path,
        fallback_fix: String,
    ) {
        let fix = match tributary_files::read_secret(key_file) {
            Err(FileError::Exposed { .. }) => format!("chmod 600 {}", quoted(key_file)),
            _ => fallback_fix,
        };
        self.problem(check, message, fix);
    }

    /// Adds a problem with the signing key, which only a saved copy can replace.
    pub fn signing_key_problem(&mut self, error: impl Display, key_file: &Path) {
        let message = format!(
            "{error:#}. If the key is lost, take it from your secret store, or from a backup that was made --with-keys \
             (`tar -xf BACKUP signing-key.hex`)"
        );
        let install = format!("install -m 600 SAVED-KEY {}", quoted(key_file));
        self.key_problem("signing-key", message, key_file, install);
    }

    /// Returns false and adds a problem if this user may not read the data directory, which would otherwise look empty.
    /// The suggested fix is to run the command line `doctor` as the directory's owner.
    pub fn check_access(&mut self, data_dir: &Path, doctor: &str) -> bool {
        let is_denied = std::fs::read_dir(data_dir)
            .is_err_and(|error| error.kind() == ErrorKind::PermissionDenied);
        if is_denied {
            let message =
                format!("this user may not read {}: run commands as its owner", data_dir.display());
            self.problem("access", message, format!("sudo -u OWNER {doctor}"));
        }
        !is_denied
    }

    /// Formats the findings as text.
    pub fn to_text(&self) -> String {
        let mut text = String::new();
        for (label, findings) in [("problem", &self.problems), ("note", &self.notes)] {
            for finding in findings {
                let message = finding.message.replace('\n', "\n    ");
                let code = finding.code.as_ref().map(|code| format!(" {code}")).unwrap_or_default();
                // Writing to a string does not fail.
                let _ = writeln!(text, "{label} [{}]{code}: {message}", finding.name());
                if let Some(fix) = &finding.fix {
                    let _ = writeln!(text, "  fix: {fix}");
                }
            }
        }
        for Outcome { dataset, message, .. } in &self.outcomes {
            let _ = writeln!(text, "dataset {dataset}: {message}");
        }
        text
    }

    /// Prints the report.
    ///
    /// # Errors
    /// Fails after printing if there is a problem that `--ignore` does not name.
    pub fn print(mut self, options: &DoctorOptions) -> anyhow::Result<()> {
        self.ignore(&options.ignore);
        let ready = self.problems.is_empty();
        if options.output.is_json() {
            let Self { problems, notes, outcomes } = &self;
            let mut report =
                serde_json::json!({"ready": ready, "problems": problems, "notes": notes});
            if let Some(fields) = report.as_object_mut().filter(|_| !outcomes.is_empty()) {
                fields.insert("outcomes".to_owned(), serde_json::to_value(outcomes)?);
            }
            println!("{report:#}");
        } else {
            print!("{}{}", self.to_text(), if ready { "no blocking problems found\n" } else { "" });
        }
        match self.problems.len() {
            0 => Ok(()),
            1 => anyhow::bail!("1 blocking problem found"),
            count => anyhow::bail!("{count} blocking problems found"),
        }
    }

    fn ignore(&mut self, names: &[String]) {
        let is_ignored = |finding: &mut Finding| {
            names.iter().any(|name| {
                name == finding.check
                    || *name == finding.name()
                    || Some(name) == finding.code.as_ref()
            })
        };
        self.notes.extend(self.problems.extract_if(.., is_ignored));
    }
}

fn push<'a>(
    list: &'a mut Vec<Finding>,
    check: &'static str,
    message: &dyn Display,
) -> &'a mut Finding {
    let index = list.len();
    // The alternate format (`{:#}`) of an error includes its causes.
    let message = format!("{message:#}");
    list.push(Finding { check, subject: None, code: None, message, fix: None });
    &mut list[index]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_report_fails_until_every_problem_is_fixed_or_ignored() {
        let report = || {
            let mut report = Report::default();
            report.problem("card", "a has no card", "write one").with_subject("a");
            report.problem("card", "b has no card", "write one").with_subject("b").code =
                Some("no_card".to_owned());
            report.note("mode", "a sample note");
            report
        };
        let text = report().to_text();
        assert!(text.starts_with("problem [card:a]: a has no card\n  fix: write one\n"), "{text}");
        assert!(text.ends_with("note [mode]: a sample note\n"), "{text}");
        let outcome = |ignore: &[&str]| {
            let ignore = ignore.iter().map(|name| (*name).to_owned()).collect();
            let options = DoctorOptions { ignore, ..DoctorOptions::default() };
            report().print(&options).map_err(|error| error.to_string())
        };
        // No problem is ignored: `mode` names a note, and `car` is only a prefix of `card`.
        assert_eq!(outcome(&["mode", "car"]).unwrap_err(), "2 blocking problems found");
        assert_eq!(outcome(&["card:a"]).unwrap_err(), "1 blocking problem found");
        assert_eq!(outcome(&["card"]), Ok(()));
        assert_eq!(outcome(&["card:a", "no_card"]), Ok(()));
    }
}
