//! The checks of `doctor` that read a dataset's table: whether it can be opened, and how its values fit the card.
//!
//! The findings state shares of rows, and never quote a cell.

use std::path::Path;

use tributary_daemon::doctor::Report;
use tributary_job::catalogue::{Codebook, DatasetCard};
use tributary_process::shell::quoted;
use tributary_profile::conformance;

use super::{NodeDiagnostics, edit_command};
use crate::budget_ledger::BudgetLedger;
use crate::commands::dataset::fit;
use crate::commands::dataset::identifiers;
use crate::datasets::converted::Conversion;
use crate::datasets::records::Kind;
use crate::datasets::records::postgres::Review;
use crate::datasets::{header, periods};
use crate::state::storage::DatasetRow;

impl NodeDiagnostics<'_> {
    /// Reports a problem that the start of a table shows, with the command that suits its cause. `card` is the
    /// published card's canonical text.
    pub(super) fn report_table_problem(
        &self,
        report: &mut Report,
        row: &DatasetRow,
        card: Option<&str>,
        problem: &str,
    ) {
        let name = &row.name;
        let can_be_opened = || row.records().is_ok_and(|records| records.open().is_ok());
        let fix = if !Path::new(&row.path).exists() {
            replace_command(row)
        } else if header::unreadable(row).is_some() {
            format!("sudo chmod g+r {}", quoted(&row.path))
        } else if !can_be_opened() || header::column_problem(row, card).is_none() {
            self.command(&format!("dataset map {name} --redetect"))
        } else if card.is_some() {
            fit::propose_command(self.dir, name)
        } else {
            self.edit_mapping(name)
        };
        report.problem("table", format!("dataset {name}: {problem}"), fix).with_subject(name);
    }

    /// Returns the commands that edit a dataset's mapping and keep its present rules.
    fn edit_mapping(&self, name: &str) -> String {
        let file = self.dir.path().join(format!("{name}.mapping.toml"));
        let show = self.command(&format!("dataset map {name} --show"));
        let store = self.command(&format!("dataset map {name} --mapping {}", quoted(&file)));
        format!("{show} > {} && {} && {store}", quoted(&file), edit_command(&file))
    }

    fn edit_card(&self, name: &str) -> String {
        let file = self.dir.path().join(format!("{name}.edited-card.toml"));
        let show = self.command(&format!("dataset card {name} --show"));
        let publish = self.command(&format!("dataset card {name} --set {}", quoted(&file)));
        format!("{show} > {} && {} && {publish}", quoted(&file), edit_command(&file))
    }

    /// Reports the rows in and outside a dataset's periods, and a card that lists other periods.
    pub(super) fn check_periods(
        &self,
        report: &mut Report,
        row: &DatasetRow,
        ledger: &BudgetLedger,
        card: Option<&DatasetCard>,
    ) {
        let name = &row.name;
        let Some((filter, records)) = periods::open_filter(ledger, name).zip(row.records().ok())
        else {
            return;
        };
        if card.is_some_and(|card| card.periods != filter.periods) {
            let message = format!("the card of {name} does not list its open periods");
            report
                .problem(
                    "periods",
                    message,
                    self.command(&format!("dataset period {name} --confirm")),
                )
                .with_subject(name);
        }
        match records.count_periods(&filter) {
            Ok(counts) => {
                report
                    .note("periods", periods::describe(name, &filter, &counts))
                    .with_subject(name);
                if let Some(warning) = periods::conflict_warning(&counts) {
                    report
                        .problem(
                            "periods",
                            format!("dataset {name}: {warning}"),
                            replace_command(row),
                        )
                        .with_subject(name);
                }
            }
            // The check of the values has reported a table that cannot be opened.
            Err(_) if records.open().is_err() => {}
            Err(error) => {
                let message = format!("the dates of {name} cannot be read: {error}");
                report.problem("periods", message, self.edit_mapping(name)).with_subject(name);
            }
        }
    }

    /// Reads the whole table, and reports each column's shares of missing, unlisted and out-of-bounds values.
    pub(super) fn check_values(&self, report: &mut Report, row: &DatasetRow, codebook: &Codebook) {
        let name = &row.name;
        let compared = row.records().and_then(|records| {
            conformance::compare(&records, codebook).map_err(|error| error.to_string())
        });
        let conformance = match compared {
            Ok(conformance) => conformance,
            Err(error) => {
                let message = format!("dataset {name} cannot be read: {error}");
                // The password of a database may be readable only by the service.
                if Kind::parse(&row.source.kind) == Ok(Kind::Postgres) {
                    report.note("table", message).with_subject(name);
                } else {
                    report.problem("table", message, replace_command(row)).with_subject(name);
                }
                return;
            }
        };
        if Kind::parse(&row.source.kind) == Ok(Kind::Postgres)
            && let Ok(Review { hazards, is_accepted: false }) = Review::new(Path::new(&row.path))
        {
            for hazard in hazards.into_iter().filter(|hazard| hazard.is_serious()) {
                let note =
                    report.note("row-effects", format!("dataset {name}: {}", hazard.describe()));
                note.with_fix(edit_command(Path::new(&row.path))).with_subject(name);
            }
        }
        let shares = fit::format_shares(name, &conformance);
        if !shares.is_empty() {
            report.note("columns", shares).with_subject(name);
        }
        let person = self.policy.and_then(|policy| policy.person_columns.get(name));
        let person = person.filter(|person| Some(*person) != codebook.person.as_ref());
        let variants = person.and_then(|person| identifiers::find_person_variants(row, person));
        for finding in conformance.findings(codebook).into_iter().chain(variants) {
            let Some(column) = &finding.column else {
                let message = format!("dataset {name}: {}", finding.text);
                let finding = if finding.is_serious {
                    let fix = if conformance.files.unusable.is_empty() {
                        replace_command(row)
                    } else {
                        self.command(&format!("dataset check {name}"))
                    };
                    report.problem("rows", message, fix)
                } else {
                    report.note("rows", message)
                };
                finding.with_subject(name);
                continue;
            };
            let counts = conformance.columns.iter().find(|counts| counts.name == *column);
            let fix = if counts.is_none_or(|counts| !counts.spellings.is_empty()) {
                fit::propose_command(self.dir, name)
            } else if counts.is_some_and(|counts| counts.out_of_bounds > 0)
                && codebook.column(column).is_some_and(|(_, card)| card.may_hold_texts())
            {
                self.edit_card(name)
            } else {
                self.edit_mapping(name)
            };
            let message = format!("dataset {name}, column {}", finding.text);
            let finding = if finding.is_serious {
                report.problem("values", message, fix)
            } else {
                report.note("values", message)
            };
            finding.with_subject(format!("{name}.{column}"));
        }
    }
}

/// Reports converted texts whose documents have changed, or cannot be read.
pub(super) fn check_conversion(report: &mut Report, row: &DatasetRow) {
    let Some(conversion) = Conversion::find(Path::new(&row.path)) else { return };
    let (name, fix) = (&row.name, conversion.command());
    let finding = match conversion.describe_changes() {
        Ok(None) => return,
        Ok(Some(changes)) => report.problem("documents", format!("dataset {name}: {changes}"), fix),
        Err(error) => report.note("documents", format!("dataset {name}: {error}")).with_fix(fix),
    };
    finding.with_subject(name);
}

/// Returns the command that puts a new export in the place of a dataset's file.
fn replace_command(row: &DatasetRow) -> String {
    format!("cp NEW-EXPORT {}", quoted(&row.path))
}
