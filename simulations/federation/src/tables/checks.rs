//! Checks before training that the tables contain the job's features and labels.
//!
//! The checks count across agencies and show cell values in their messages, which only a simulation may do. A real
//! agency reports only to its own data steward; see [`tributary_data::report`].

use std::collections::BTreeSet;

use tributary_data::{Dataset, Skipped};
use tributary_decisions::{Reasoned, shorten};
use tributary_job::JobSpec;
use tributary_job::RowChecks;
use tributary_job::account::{Change, Entry, Omission, RowAccount};
use tributary_job::spec::{DataSpec, FeatureSpec, LabelValues};
use tributary_training::scoring::network_targets::{NetworkTarget, labelled_rows};
use tributary_training::scoring::tasks::{self, count_labels};

use crate::error::{SimulationError, join_truncated};
use crate::tables::data::{DataDir, Tables, all_rows};
use crate::tables::partition::test_table;
use crate::tables::site_differences;
use crate::tables::spellings::respelled_warning;
use crate::tables::text_table::TextTable;
use crate::tables::user_tables::LocalRecords;

/// A warning is given if at least this fraction of an agency's cells is missing in a column that the model predicts.
const MISSING_TARGET_SHARE: f64 = 0.05;

/// What the checks have found.
#[derive(Debug, Clone, PartialEq)]
pub struct Findings {
    /// The exact account of the tables' rows.
    pub account: RowAccount,
    /// Warnings about data that the model would ignore or misread, with at most one of a kind for each column.
    pub warnings: Vec<String>,
    /// The same warnings, with one line for all columns that share a reason.
    pub short_warnings: Vec<String>,
    /// The number of the agencies' records with a label, for each task or [`NetworkTarget`].
    pub target_labels: Vec<u64>,
    /// The reasons for which a model of these tables would be wrong.
    pub doubts: Vec<String>,
}

/// A warning about one column.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ColumnWarning {
    pub column: String,
    /// A value that is equal for all warnings with the same reason.
    pub reason: String,
    pub text: String,
}

impl ColumnWarning {
    pub(super) fn new(column: &str, reason: &str, text: String) -> Self {
        Self { column: column.to_owned(), reason: reason.to_owned(), text }
    }

    fn as_reasoned(&self) -> Reasoned<'_, &str> {
        Reasoned { text: &self.text, column: Some(&self.column), reason: &self.reason }
    }
}

impl Tables {
    /// Checks that a model can learn from the tables, which were read from `data`.
    ///
    /// # Errors
    /// If the values of the label or of a categorical column do not match those that the job lists.
    pub fn check(&self, job: &JobSpec, data: &DataDir) -> Result<Findings, SimulationError> {
        let (spec, account) = (&job.data, self.row_account(job));
        let mut warnings = self.absent_classes(spec, data)?;
        let mut of_columns = site_differences::find(spec, &self.silos);
        let differing = BTreeSet::from_iter(of_columns.iter().map(|found| found.column.clone()));
        let is_reported = |column: &str| differing.contains(column);
        of_columns.extend(self.check_unlisted_categories(spec, data, is_reported)?);
        of_columns.extend(self.out_of_bounds_warnings(spec, is_reported));
        let imputed = self.missing_target_warnings(job);
        let mut doubts = Vec::from_iter(imputed.iter().map(|found| found.text.clone()));
        of_columns.extend(imputed);
        let columns_at = warnings.len();
        let (names, target_labels) = self.count_labels(job);
        warnings.extend(spec.unoffered_warning());
        let (unlabelled, labels) =
            (unlabelled_targets_warning(spec, &names, &target_labels), self.accounted_labels(spec));
        warnings.extend(unlabelled.clone());
        warnings.extend(RowChecks(spec).target_cell_warnings(&account, Some(&labels)));
        // Rows with unlisted labels are left out only if the scenario asks for it.
        let mut unasked = account.clone();
        unasked.left_out.retain(|entry| entry.reason != Omission::Unlisted);
        doubts
            .extend(RowChecks(spec).doubts(&unasked, Some(&labels)).into_iter().chain(unlabelled));
        warnings.extend(self.text_warnings(spec));
        warnings.extend(self.vector_warning(spec));
        warnings.extend(self.spelling_warning(spec));
        // The warnings above say more about their rows than the account can, so only its other entries are added.
        let mut others = account.clone();
        others.left_out.retain(|entry| {
            !matches!(
                entry.reason,
                Omission::Missing
                    | Omission::Invalid
                    | Omission::Unlisted
                    | Omission::UnusableLabel
            )
        });
        others.changed.retain(|entry| {
            let column = entry.column.as_deref().unwrap_or_default();
            match entry.reason {
                Change::Cut => {
                    spec.has_words() && spec.text.as_ref().is_none_or(|text| text.column != column)
                }
                reason => matches!(reason, Change::Sampled | Change::UnknownTokens),
            }
        });
        warnings.extend(RowChecks(spec).account_warnings(&others));
        warnings.extend(self.test_table_warnings(job, &account)?);
        warnings.extend(test_table::find_warnings(job, data)?);
        let mut short_warnings = warnings.clone();
        let short = shorten(&Vec::from_iter(of_columns.iter().map(ColumnWarning::as_reasoned)));
        short_warnings.splice(columns_at..columns_at, short.into_iter().flatten());
        warnings.splice(columns_at..columns_at, of_columns.into_iter().map(|found| found.text));
        Ok(Findings { account, warnings, short_warnings, target_labels, doubts })
    }

    fn spelling_warning(&self, spec: &DataSpec) -> Option<String> {
        let persons = self.silos.iter().filter_map(|(_, data)| data.persons());
        let count = persons.map(|persons| persons.count_respelled() as u64).sum();
        respelled_warning(spec.person_column.as_ref()?, "person", count)
    }

    /// Returns the name of each task or target of a custom network, and the number of its labels at all agencies.
    fn count_labels(&self, job: &JobSpec) -> (Vec<String>, Vec<u64>) {
        let (tasks, targets) = (self.test.tasks(), NetworkTarget::list(job));
        let names = tasks.iter().map(|task| &task.name);
        let names = Vec::from_iter(names.chain(targets.iter().map(|target| &target.name)).cloned());
        let mut counts = vec![0; names.len()];
        for (_, data) in &self.silos {
            let of_tasks = count_labels(tasks.len(), &data.task_labels(&all_rows(data)));
            let of_targets =
                labelled_rows(&targets, data).into_iter().map(|rows| rows.len() as u64);
            let own = of_tasks.into_iter().chain(of_targets);
            counts.iter_mut().zip(own).for_each(|(count, own)| *count += own);
        }
        (names, counts)
    }

    /// Returns the number of labels of each of several targets, in the rows of [`Self::row_account`].
    fn accounted_labels(&self, spec: &DataSpec) -> Vec<f64> {
        if !spec.label.has_targets() {
            return Vec::new();
        }
        let held_out = self.data.is_test_held_out.then_some(&self.test);
        let mut labels = vec![0.0; spec.label.columns().count()];
        for data in self.silos.iter().map(|(_, data)| data).chain(held_out) {
            let of_tasks = count_labels(data.tasks().len(), &data.task_labels(&all_rows(data)));
            for (total, task) in labels.iter_mut().zip(spec.label.first_tasks()) {
                *total += of_tasks.get(task).map_or(0.0, |count| *count as f64);
            }
        }
        labels
    }

    /// Returns the warnings about test tables that the user has given. Their rows are not in `training`, the account of the
    /// other tables. A change that is about as common there is not reported twice.
    fn test_table_warnings(
        &self,
        job: &JobSpec,
        training: &RowAccount,
    ) -> Result<Vec<String>, SimulationError> {
        let mut agencies = job.agencies.clone();
        agencies.retain(|agency| !self.data.held_out(agency).is_file());
        let own = self.data.load_own_tests(&agencies, &job.data)?;
        let own = agencies.iter().zip(&own).filter_map(|(agency, table)| {
            Some((format!("test table of {agency}"), table.as_ref()?))
        });
        let common = (!self.data.is_test_held_out).then(|| ("test table".to_owned(), &self.test));
        let min_share = |entry: &Entry<Change>| {
            let same = training
                .changed
                .iter()
                .find(|other| (other.reason, &other.column) == (entry.reason, &entry.column));
            let known = same.map_or(0.0, |same| same.rows.count / training.used.count);
            RowChecks(&job.data)
                .warning_share(entry.reason, entry.column.as_deref().unwrap_or_default())
                .max(2.0 * known)
        };
        let features = job.data.features.iter().zip(job.target_feature_mask());
        let arrays = features.filter(|(feature, is_target)| *is_target && feature.is_array());
        let targets: Vec<&str> = arrays
            .map(|(feature, _)| feature.name())
            .chain([job.data.label.column.as_str()])
            .collect();
        let mut warnings = Vec::new();
        for (name, table) in common.into_iter().chain(own) {
            let mut account = table.row_account(&job.data, false);
            account
                .changed
                .retain(|entry| entry.rows.count >= min_share(entry) * table.len() as f64);
            let is_target = |entry: &mut Entry<Change>| {
                entry.reason == Change::Clamped
                    && entry.column.as_deref().is_some_and(|column| targets.contains(&column))
            };
            warnings.extend(account.changed.extract_if(.., is_target).map(|entry| {
                let (rows, column) = (entry.rows.count, entry.column.unwrap_or_default());
                format!("{name}: {column} is beyond the bounds of training in {rows} of {} rows, and is scored with its real values", table.len())
            }));
            let found = RowChecks(&job.data).account_warnings(&account);
            warnings.extend(found.iter().map(|warning| format!("{name}: {warning}")));
        }
        Ok(warnings)
    }

    /// Returns one warning for each reason why text rows were truncated or skipped.
    fn text_warnings(&self, spec: &DataSpec) -> Vec<String> {
        let Some(text) = &spec.text else { return Vec::new() };
        let total = |count: fn(&Skipped) -> u64| self.skipped.iter().map(count).sum::<u64>();
        let (column, record_count) = (&text.column, self.sizes().iter().sum::<u64>());
        let truncation_advice =
            format!("cut to fit {} tokens; raise data.text.context to keep more", text.context);
        let first_error = self.skipped.iter().find_map(|skipped| skipped.conversation_error);
        let first_error = first_error.map(|error| error.to_string()).unwrap_or_default();
        let (cut_texts, cut_tokens) = (total(|s| s.cut_texts), total(|s| s.cut_tokens));
        let lost = 100 * cut_tokens / (cut_tokens + cut_texts * u64::from(text.context)).max(1);
        let excess_windows = if spec.has_documents() { total(|s| s.over_person_limit) } else { 0 };
        let causes = [
            (
                cut_texts,
                format!(
                    "of {record_count} training records lose the last {lost} % of {column:?}, which is {truncation_advice}"
                ),
            ),
            (
                excess_windows,
                format!(
                    "of {} windows of {column:?} are cut, because data.max_records_per_person keeps a random sample of \
                     each person's windows",
                    record_count + excess_windows
                ),
            ),
            (
                total(|s| s.cut_answers),
                format!("of {record_count} training records have their answer {truncation_advice}"),
            ),
            (
                total(|s| s.cut_prompts),
                format!("of {record_count} training records have their prompt {truncation_advice}"),
            ),
            (
                total(|s| s.empty_texts),
                format!("training rows are skipped, because {column:?} is empty"),
            ),
            (
                total(|s| s.malformed_conversations),
                format!(
                    "training rows are skipped as malformed conversations; in the first, {first_error}"
                ),
            ),
(total(|s| s.special_tokens), format!("training rows are skipped, because {}", Skipped::SPECIAL_TOKEN)),
(total(|s| s.ignored_marks), "training rows have a message weight, which this job ignores, or the name of a special token, which it \
                 spells out: set data.text_marks = true".to_owned()),
            (
                total(|s| s.unread_conversations),
                format!(
                    "training rows hold conversations, which this job does not read as such: write messages = {column:?} in [data.text]"
                ),
            ),
        ];
        causes
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, cause)| format!("{count} {cause}"))
            .collect()
    }

    /// Returns a warning if rows were skipped because of their vectors.
    fn vector_warning(&self, spec: &DataSpec) -> Option<String> {
        let total = |count: fn(&Skipped) -> u64| self.skipped.iter().map(count).sum::<u64>();
        let (missing, invalid) = (total(|s| s.missing_vectors), total(|s| s.invalid_vectors));
        let vectors = spec.features.iter().filter(|feature| feature.is_vector());
        let columns =
            vectors.map(|vector| format!("{:?} ({} numbers)", vector.name(), vector.width()));
        (missing + invalid > 0).then(|| {
            format!(
                "{} training rows are skipped because of {}: the vector is missing in {missing}, and has another length \
                 or a value that is not a number in {invalid}",
                missing + invalid,
                join_truncated(columns, " or ")
            )
        })
    }

    /// Checks that a classifier's test table has some of its classes, and both of a binary label.
    ///
    /// # Errors
    /// If a class is missing.
    pub fn check_test(&self, spec: &DataSpec) -> Result<(), SimulationError> {
        if spec.label.has_targets() {
            return self.check_test_tasks(spec);
        }
        let is_binary = matches!(spec.label.values, LabelValues::Binary { .. });
        let mut classes = self.test.classes();
        if let Some(count) = spec.class_count() {
            classes.retain(|class| (*class as usize) < count);
            if classes.is_empty() {
                return Err(SimulationError::Data(format!(
                    "column {:?} of the held-out records has none of the job's classes: write them as in the training table",
                    spec.label.column
                )));
            }
        }
        match spec.label.describe_missing_class(&classes).filter(|_| is_binary) {
            Some(missing_class) => Err(SimulationError::Data(format!(
                "column {:?} of the held-out records: {missing_class}, and evaluating a model needs both classes",
                spec.label.column
            ))),
            None => Ok(()),
        }
    }

    /// Checks that the test table can score at least one of several tasks.
    fn check_test_tasks(&self, spec: &DataSpec) -> Result<(), SimulationError> {
        let guesses = vec![0.5; self.test.len() * spec.output_width()];
        let labels = self.test.task_labels(&all_rows(&self.test));
        let scores = tasks::evaluate(self.test.tasks(), &guesses, &labels);
        if scores.iter().any(|task| tasks::metric(task).and(task.log_loss).is_some()) {
            return Ok(());
        }
        Err(SimulationError::Data(format!(
            "the held-out records can score none of the targets ({}): give them one target's column, with some of its \
             classes or with both positive and negative labels",
            spec.label.name()
        )))
    }

    /// Warns about classes that no training record has. A long class list may have unused entries, so this fails only
    /// if all records have the same class. A class that only some agencies lack is not reported.
    fn absent_classes(
        &self,
        spec: &DataSpec,
        data: &DataDir,
    ) -> Result<Vec<String>, SimulationError> {
        let column = &spec.label.column;
        let present: BTreeSet<u32> =
            self.silos.iter().flat_map(|(_, data)| data.classes()).collect();
        if let Some(missing_class) = spec.label.describe_missing_class(&present) {
            return Err(self.no_match_error(data, column, &missing_class));
        }
        let LabelValues::Classes(classes) = &spec.label.values else { return Ok(Vec::new()) };
        let absent = (0..).zip(classes).filter(|(class, _)| !present.contains(class));
        let absent = join_truncated(absent.map(|(_, name)| format!("{name:?}")), ", ");
        let effect = if spec.has_words() {
            "the model knows a class without rows at most by its title"
        } else {
            "the model cannot learn a class without rows"
        };
        let warning = format!("{column}: no row with {absent}, and {effect}");
        Ok(if absent.is_empty() { Vec::new() } else { vec![warning] })
    }

    /// Warns about categorical columns with many values that the job does not list.
    fn check_unlisted_categories(
        &self,
        spec: &DataSpec,
        data: &DataDir,
        is_reported: impl Fn(&str) -> bool,
    ) -> Result<Vec<ColumnWarning>, SimulationError> {
        let columns = spec.features.iter().filter_map(|feature| match feature {
            FeatureSpec::Category { column, .. } => Some(column),
            _ => None,
        });
        let mut warnings = Vec::new();
        for (at, column) in columns.enumerate() {
            let coverage =
                |data: &Dataset| data.category_coverage().get(at).copied().unwrap_or_default();
            let all = self.silos.iter().map(|(_, data)| coverage(data));
            let (listed, unlisted) =
                all.fold((0, 0), |(a, b), list| (a + list.listed, b + list.unlisted));
            if listed == 0 && unlisted > 0 {
                let problem = "no agency's data contains any of the categories that the job lists";
                return Err(self.no_match_error(data, column, problem));
            }
            let share = unlisted as f64 / (listed + unlisted).max(1) as f64;
            if share >= RowChecks(spec).warning_share(Change::Unlisted, column)
                && !is_reported(column)
            {
                let text = format!(
                    "{:.0} % of {column} is in none of the job's categories, so the model ignores those cells",
                    100.0 * share
                );
                warnings.push(ColumnWarning::new(column, "unlisted", text));
            }
        }
        Ok(warnings)
    }

    /// Returns one warning for each numeric column with many cells outside the job's bounds.
    fn out_of_bounds_warnings(
        &self,
        spec: &DataSpec,
        is_reported: impl Fn(&str) -> bool,
    ) -> Vec<ColumnWarning> {
        let mut warnings = Vec::new();
        // Each entry is a name, a minimum, a maximum and the number of columns that it covers.
        let features = spec.features.iter().map(|feature| match feature {
            FeatureSpec::Numeric { column, min, max, .. }
            | FeatureSpec::Array { column, min, max, .. } => Some((column.clone(), *min, *max, 1)),
            FeatureSpec::Block { prefix, min, max, count } => {
                Some((format!("{prefix}0.."), *min, *max, *count as usize))
            }
            FeatureSpec::Category { .. }
            | FeatureSpec::Vector { .. }
            | FeatureSpec::Words { .. } => None,
        });
        let column = &spec.label.column;
        let label = match spec.label.values {
            LabelValues::Number { min, max } => Some((column.clone(), min, max, 1)),
            LabelValues::Count { max } => Some((column.clone(), 0.0, max, 1)),
            _ => None,
        };
        for (at, bounded) in features.chain([label]).enumerate() {
            let Some((column, min, max, width)) =
                bounded.filter(|(column, ..)| !is_reported(column))
            else {
                continue;
            };
            let warning_share = RowChecks(spec).warning_share(Change::Clamped, &column);
            let count_clamped =
                |data: &Dataset| data.clamped().get(at).copied().unwrap_or_default();
            let (mut count, mut cells, mut agencies) = (0, 0, Vec::new());
            for (agency, data) in &self.silos {
                let (clamped_cells, agency_cells) =
                    (count_clamped(data), (data.len() * width) as u64);
                if clamped_cells as f64 >= warning_share * agency_cells as f64 && clamped_cells > 0
                {
                    agencies.push(agency.as_str());
                    (count, cells) = (count + clamped_cells, cells + agency_cells);
                }
            }
            if count > 0 {
                let percent = 100.0 * count as f64 / cells as f64;
                let decimals = usize::from(percent < 1.0);
                let text = format!(
                    "{}: {percent:.decimals$} % of {column} is below {min} or above {max} and is clamped to that bound; a code for \
                     missing values belongs in the scenario, as in tables.missing = [\"-99\"]",
                    join_truncated(agencies, ", ")
                );
                warnings.push(ColumnWarning::new(&column, "clamped", text));
            }
        }
        warnings
    }

    /// Returns warnings about columns that the model predicts (as a regression or autoencoder does) and that have many
    /// imputed cells.
    fn missing_target_warnings(&self, job: &JobSpec) -> Vec<ColumnWarning> {
        let features = job.data.features.iter().zip(job.imputed_target_mask());
        let remedy = if job.model.has_own_loss() {
            "use a feature of the kind \"array\""
        } else {
            "set data.skip_missing_targets = true"
        };
        let mut warnings = Vec::new();
        for (at, (feature, _)) in features.enumerate().filter(|(_, (_, is_target))| *is_target) {
            let (mut missing, mut cells, mut agencies) = (0, 0, Vec::new());
            for (agency, data) in &self.silos {
                let count = data.missing().get(at).copied().unwrap_or_default();
                let agency_cells = data.len().max(1) * feature.width();
                if count as f64 >= MISSING_TARGET_SHARE * agency_cells as f64 {
                    agencies.push(agency.as_str());
                    (missing, cells) = (missing + count, cells + agency_cells);
                }
            }
            if missing > 0 {
                let column = feature.name();
                let text = format!(
                    "{}: {:.0} % of {column} is missing, and the model learns the imputed value as the target of those \
                     cells: {remedy}",
                    join_truncated(agencies, ", "),
                    100.0 * missing as f64 / cells as f64
                );
                warnings.push(ColumnWarning::new(column, "imputed target", text));
            }
        }
        warnings
    }

    /// Returns the error for a column that lacks the classes or categories that the job lists, quoting the values found
    /// in the training tables.
    fn no_match_error(&self, data: &DataDir, column: &str, problem: &str) -> SimulationError {
        match self.distinct_values(data, column) {
            Ok(cells) => {
                let cells = join_truncated(cells.iter().map(|cell| format!("{cell:?}")), ", ");
                SimulationError::Data(format!(
                    "column {column:?}: {problem}; values found: {cells}"
                ))
            }
            Err(error) => error,
        }
    }

    /// Returns up to `MAX_EXAMPLES` distinct non-empty values of a column, the first that occur in the agencies'
    /// training tables.
    fn distinct_values(
        &self,
        data: &DataDir,
        column: &str,
    ) -> Result<BTreeSet<String>, SimulationError> {
        /// Exceeds the number of values that a message lists, so that the message can end with "and others".
        const MAX_EXAMPLES: usize = 20;
        let (mut found, mut scratch) = (BTreeSet::new(), Vec::new());
        for (agency, _) in &self.silos {
            let file = LocalRecords::plain(&data.train(agency));
            let mut reader = TextTable::open_columns(&file, &[column])?;
            while let Some(row) = reader.next()?.filter(|_| found.len() < MAX_EXAMPLES) {
                let cell = row.cell(0).text(&mut scratch);
                if !cell.is_empty() {
                    found.insert(String::from_utf8_lossy(cell).into_owned());
                }
            }
        }
        Ok(found)
    }
}

/// Returns a warning that names the offered targets without any label.
fn unlabelled_targets_warning(
    spec: &DataSpec,
    targets: &[String],
    labels: &[u64],
) -> Option<String> {
    let is_predicted = spec.predicted_tasks();
    let unlabelled =
        (0..targets.len()).filter(|at| labels[*at] == 0 && is_predicted.get(*at) != Some(&false));
    let names = Vec::from_iter(unlabelled.map(|at| targets[at].as_str()));
    let subject = match names[..] {
        [] => return None,
        [name] => format!("the target {name} has"),
        _ => format!("{} targets ({}) have", names.len(), join_truncated(names.clone(), ", ")),
    };
    Some(format!(
        "{subject} no label in any training record, and the model cannot learn an output without labels: do not use \
         such an output, and supply labels or leave the target out"
    ))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use tributary_data::Assets;
    use tributary_job::spec::{BoundsFrom, LabelSpec};

    use super::*;

    const TOY: &str = include_str!("../../../scenarios/toy-job.toml");

    /// Returns the toy job with `label`, and with `kinds` as the values of its categorical column.
    fn job(label: LabelSpec, kinds: &[&str]) -> JobSpec {
        let mut job = JobSpec::from_toml(TOY).unwrap();
        let values = kinds.iter().map(|kind| (*kind).to_owned()).collect();
        job.data.features[4] = FeatureSpec::Category { column: "kind".into(), values };
        job.data.label = label;
        job
    }

    /// Writes and loads the job's tables. Every agency's table and the test table contain `rows`.
    fn tables(folder: &Path, job: &JobSpec, rows: &str) -> (DataDir, Tables) {
        let (data, table) = (DataDir::new(folder), format!("x1,x2,x3,x4,kind,y\n{rows}"));
        for agency in &job.agencies {
            std::fs::create_dir_all(folder.join(agency)).unwrap();
            std::fs::write(data.train(agency), &table).unwrap();
        }
        std::fs::write(data.test(), &table).unwrap();
        let tables = data.load(&job.agencies, &job.data).unwrap();
        (data, tables)
    }

    #[test]
    fn unmatched_job_values_are_reported_with_the_values_found() {
        let dir = tempfile::tempdir().unwrap();
        let check = |label: LabelSpec, kinds: &[&str]| {
            let job = job(label, kinds);
            let rows = "1,2,3,4,red,ja\n1,2,3,4,blue,nein\n";
            let (data, tables) = tables(dir.path(), &job, rows);
            tables.check(&job, &data).map(|found| found.warnings).map_err(|e| e.to_string())
        };
        let label_with_positive = |positive: &str| LabelSpec::one_versus_rest("y", positive);
        assert_eq!(check(label_with_positive("ja"), &["red", "blue"]), Ok(Vec::new()));
        let problem = "data: column \"y\": no row is \"jaa\"; values found: \"ja\", \"nein\"";
        assert_eq!(check(label_with_positive("jaa"), &["red", "blue"]), Err(problem.to_owned()));
        let problem = check(label_with_positive("ja"), &["rot", "blau"]).unwrap_err();
        assert!(problem.ends_with("the job lists; values found: \"blue\", \"red\""), "{problem}");
        let classes = LabelSpec::classes("y", ["ja", "nein", "unklar"]);
        let warnings = check(classes, &["red", "blue"]).unwrap();
        assert!(
            warnings[0].starts_with("y: no row with \"unklar\", and the model"),
            "{warnings:?}"
        );
    }

    #[test]
    fn test_tables_are_checked_like_training_tables() {
        let dir = tempfile::tempdir().unwrap();
        let job = job(LabelSpec::binary("y", "1", "0"), &["red"]);
        let (data, _) = tables(dir.path(), &job, "1,2,3,4,red,0\n1,2,3,4,red,1\n");
        std::fs::write(data.test(), "x1,x2,x3,x4,kind,y\n9,2,3,4,red,0\n").unwrap();
        std::fs::write(dir.path().join("east/test.csv"), "x1,x2,x3,x4,kind,y\n1,2,3,4,rot,0\n")
            .unwrap();
        let tables = data.load(&job.agencies, &job.data).unwrap();
        let warnings = tables.check(&job, &data).unwrap().warnings;
        let [common, own] = &warnings[..] else { panic!("{warnings:?}") };
        assert!(common.starts_with("test table: ") && common.contains("x1"), "{common}");
        assert!(own.starts_with("test table of east: ") && own.contains("kind"), "{own}");
    }

    #[test]
    fn out_of_bounds_missing_value_code_causes_a_warning() {
        let dir = tempfile::tempdir().unwrap();
        let job = job(LabelSpec::binary("y", "1", "0"), &["red"]);
        let rows = format!("-99,4,,0,red,0\n{}", "1,2,3,-4,red,1\n".repeat(24));
        let (data, tables) = tables(dir.path(), &job, &rows);
        let warnings = tables.check(&job, &data).unwrap().warnings;
        let expected =
            "north, east, south, west, isle: 4 % of x1 is below -4 or above 4 and is clamped";
        assert!(warnings.len() == 1 && warnings[0].starts_with(expected), "{warnings:?}");
        let drafted = DataSpec { bounds_from: BoundsFrom::Table, ..job.data };
        assert_eq!(tables.out_of_bounds_warnings(&drafted, |_| false), []);
    }

    #[test]
    fn binary_test_table_with_one_class_is_rejected() {
        let dir = tempfile::tempdir().unwrap();
        let check = |label: LabelSpec| {
            let job = job(label, &["red"]);
            let (_, tables) = tables(dir.path(), &job, "1,2,3,4,red,0\n");
            tables.check_test(&job.data).map_err(|e| e.to_string())
        };
        let problem = check(LabelSpec::binary("y", "1", "0")).unwrap_err();
        assert!(problem.contains("held-out records: no row is \"1\""), "{problem}");
        assert_eq!(check(LabelSpec::classes("y", ["0", "1"])), Ok(()));
        let job = job(LabelSpec::classes("y", ["0", "1"]), &["red"]);
        let data = DataDir::new(dir.path());
        std::fs::write(data.test(), "x1,x2,x3,x4,kind,y\n1,2,3,4,red,zero\n").unwrap();
        let problem = data.load(&[], &job.data).unwrap().check_test(&job.data).unwrap_err();
        assert!(problem.to_string().contains("none of the job's classes"), "{problem}");
    }

    #[test]
    fn missing_cells_cause_a_warning_only_in_target_columns() {
        let label = "[data.label]\ncolumn = \"y\"\npositive = \"1\"\nnegative = \"0\"\n";
        let network = "family = \"graph\"\ntarget = \"inputs\"\ninputs = [{ shape = [1, 7] }]\n\
                       steps = [{ op = \"linear\", x = 0, weight = \"w\" }]\n\
                       tensors = [{ name = \"w\", shape = [7, 7], initial = { fill = 0.0 } }]\n";
        let autoencoder_job =
            TOY.replace(label, "").replace("family = \"mlp\"\nhidden = [8]\n", network);
        let autoencoder_job = JobSpec::from_toml(&autoencoder_job).unwrap();
        let read = |rows: &str| {
            let table = format!("x1,x2,x3,x4,kind\n1,2,3,4,red\n{rows}\n");
            Dataset::read_csv(table.as_bytes(), &autoencoder_job.data).unwrap()
        };
        let silos = [("north", "1,,3,4,red"), ("east", "1,2,3,4,red")];
        let silos = silos.map(|(agency, rows)| (agency.to_owned(), read(rows))).into();
        let (assets, data) = (Assets::none(), DataDir::new(""));
        let tables = Tables { silos, skipped: Vec::new(), test: read("1,,3,4,red"), assets, data };
        let warnings = tables.missing_target_warnings(&autoencoder_job);
        assert_eq!(warnings.len(), 1, "{warnings:?}");
        assert!(warnings[0].text.starts_with("north: 50 % of x2 is missing, and the model"));
        let classifier_job = JobSpec::from_toml(TOY).unwrap();
        assert!(
            tables.missing_target_warnings(&classifier_job).is_empty(),
            "a classifier uses these columns only as inputs"
        );
    }
}
