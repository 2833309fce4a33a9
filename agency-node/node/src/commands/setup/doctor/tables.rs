//! Puts the node's open problems into the report of `doctor`, with each dataset's counts and shares. It judges nothing.

use tributary_daemon::doctor::Report;
use tributary_process::shell::quoted;

use super::{NodeDiagnostics, edit_command};
use crate::commands::dataset::fit;
use crate::datasets::periods;
use crate::problems::{
    BROKEN_EXPORT, CHANGED_FORMAT, EXCESS_ROWS, Effect, Fix, INVALID_POLICY, Inputs,
    MISSING_COLUMN, OPEN_TIME_UNIT, OpenProblems, Problem, ROWS_PER_PERSON, Remark,
    UNREADABLE_SOURCE,
};

impl NodeDiagnostics<'_> {
    pub(super) fn report_problems(
        &self,
        report: &mut Report,
        inputs: &Inputs,
        list: &OpenProblems,
    ) {
        for problem in &list.problems {
            self.report_problem(report, inputs, problem);
        }
        for (name, findings) in &list.datasets {
            if !findings.shares.is_empty() {
                let shares = fit::format_shares(name, &findings.shares);
                report.note("columns", shares).with_subject(name);
            }
            if !findings.counts.is_empty() {
                let filter = inputs.ledger.open_filter(name);
                let counts = periods::describe(name, filter.as_ref(), &findings.counts);
                report.note("periods", counts).with_subject(name);
            }
            for remark in &findings.remarks {
                let (check, subject) = match remark {
                    Remark::Column { name: column, .. } => ("values", format!("{name}.{column}")),
                    Remark::Rows(_) => ("rows", name.clone()),
                    Remark::Documents(_) => ("documents", name.clone()),
                };
                report
                    .note(check, format!("dataset {name}: {}", remark.text()))
                    .with_subject(subject);
            }
        }
    }

    fn report_problem(&self, report: &mut Report, inputs: &Inputs, problem: &Problem) {
        let row = inputs.datasets.iter().find(|row| problem.concerns(&row.name));
        let (name, path) = (problem.owner(), quoted(row.map_or("", |row| row.path.as_str())));
        let (described, remedy) = (problem.describe(), &problem.remedy);
        let (message, fix) = match &problem.fix {
            Some(fix) => {
                (format!("{described}. {remedy}"), self.fix_command(fix, name, &path.to_string()))
            }
            None => (described, remedy.clone()),
        };
        let check = check_of(problem);
        let finding = if problem.effect.fails_checks() {
            report.problem(check, message, fix)
        } else {
            report.note(check, message).with_fix(fix)
        };
        finding.code = Some(problem.code.clone());
        match problem.dataset.as_ref().zip(problem.subject.as_ref()) {
            Some((dataset, column)) => finding.with_subject(format!("{dataset}.{column}")),
            None if problem.dataset.is_none() && problem.subject.is_none() => finding,
            None => finding.with_subject(name),
        };
    }

    /// Returns the shell command of a fix for the dataset with this name and quoted path.
    fn fix_command(&self, fix: &Fix, name: &str, path: &str) -> String {
        let edit = |command: &str, option: &str, file: String| {
            let file = self.dir.path().join(file);
            let show = self.command(&format!("dataset {command} {name} --show"));
            let store =
                self.command(&format!("dataset {command} {name} {option} {}", quoted(&file)));
            format!("{show} > {} && {} && {store}", quoted(&file), edit_command(&file))
        };
        match fix {
            Fix::ReplaceExport => format!("cp NEW-EXPORT {path}"),
            Fix::GrantAccess => format!("sudo chmod g+r {path}"),
            Fix::EditMapping => edit("map", "--mapping", format!("{name}.mapping.toml")),
            Fix::EditCard => edit("card", "--set", format!("{name}.edited-card.toml")),
            Fix::Node(arguments) => self.command(arguments),
            Fix::Shell(line) => line.clone(),
        }
    }
}

/// Returns the name of the check that reports a problem. Scripts give these names to `--ignore`, so they are fixed.
fn check_of(problem: &Problem) -> &'static str {
    match problem.code.as_str() {
        MISSING_COLUMN | "unfit_values" if problem.subject.is_some() => "values",
        "other_codes" | "ambiguous_dots" | OPEN_TIME_UNIT => "values",
        UNREADABLE_SOURCE | MISSING_COLUMN | CHANGED_FORMAT => "table",
        "no_rows"
        | "unreadable_rows"
        | "unusable_files"
        | "suspicious_rows"
        | ROWS_PER_PERSON
        | "identifier_variants" => "rows",
        "outdated_texts" => "documents",
        "unlisted_periods" => "periods",
        "unstated_budget" => "separate-budget",
        "unstated_person" => "person",
        "row_effects" => "row-effects",
        "recalled_model" | "current_model_missing" => "model",
        EXCESS_ROWS => "declared-records",
        BROKEN_EXPORT => "usable-records",
        INVALID_POLICY => "policy",
        "unwritable_disk" | "failed_ledger_copy" | "halted_node" | "refused_session" => "session",
        _ if problem.effect == Effect::Waiting => "job-load",
        _ => "records",
    }
}
