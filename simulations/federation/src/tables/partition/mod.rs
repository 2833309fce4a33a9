//! Partitions one table among agencies, as is usual in federated learning experiments.
//!
//! The output is a folder of CSV files with the same layout as when the user supplies one table per agency. Rows are
//! streamed, and memory grows by only one number per row. This module uses the job's label and agencies, and is
//! independent of training.

mod assignment;
mod hold_out;
mod label_skew;
mod rows;
pub mod site_names;
pub(super) mod test_table;
mod used_columns;
mod writing;

use std::path::{Path, PathBuf};

use serde::Deserialize;
use tributary_data::source::Format;
use tributary_data::{Assets, Classes};
use tributary_job::spec::{DataSpec, LabelValues, MAX_SIMULATED_AGENCIES, SecureAggregationSpec};
use tributary_job::{JobSpec, WrittenJob};
use tributary_value::matching::{ValueIndex, is_missing};

use crate::error::SimulationError;
use crate::tables::data::DataDir;
use crate::tables::label::find_label;
use crate::tables::source_rows;
use crate::tables::text_table::TextTable;
use crate::tables::user_tables::{LocalRecords, NumberColumns, TableFormat};
use assignment::{HELD_OUT, assign_rows};
pub(crate) use hold_out::hold_out;
use hold_out::split_test_table;
use rows::Rows;
pub use used_columns::UsedColumns;
use writing::TableWriter;
pub(crate) use writing::write_plain;

/// Default fraction of the records that is held out.
const DEFAULT_TEST_SHARE: f64 = 0.2;

/// Default number of shards per agency, as in McMahan et al. 2017.
const DEFAULT_SHARDS: usize = 2;

/// A table and the rule for assigning its rows.
#[derive(Debug, Clone, PartialEq)]
pub struct Partition {
    /// The table: CSV or Parquet.
    pub table: PathBuf,
    /// The format of the table and of the test table.
    pub format: TableFormat,
    /// The source of the test records.
    pub test: TestRecords,
    /// The rule that assigns records to agencies.
    pub by: PartitionRule,
    /// The column that identifies persons. A person's rows are all trained on or all held out. Unless the partition is
    /// by column, they also go to one agency, because the person-level privacy guarantee covers a person's rows at one
    /// agency, not across agencies.
    pub keep_together: Option<String>,
    /// Whether a training row with none of a classifier's classes is left out, as at a node, instead of being an error.
    /// The agency still learns from it when it trains alone.
    pub skip_unlisted_labels: bool,
    /// Whether each agency's folder also gets its records' row numbers, by which Python reads a dataset anew.
    pub keep_row_numbers: bool,
    /// Seed of the assignment.
    pub seed: u64,
}

/// Where the held-out records come from.
#[derive(Debug, Clone, PartialEq)]
pub enum TestRecords {
    /// This fraction of the table is held out.
    Share(f64),
    /// A separate test table.
    Table(PathBuf),
}

/// The rule that assigns records to agencies.
#[derive(Debug, Clone, PartialEq)]
pub enum PartitionRule {
    /// Uniformly at random, with equal agency sizes.
    Iid,
    /// Label skew: agencies have equal sizes, and each draws its label mix from `Dir(alpha p)`, where p holds the
    /// labels' shares in the whole table (Hsu, Qi and Brown 2019, "Measuring the effects of non-identical data
    /// distribution for federated visual classification", section 3). Once all records with a label are assigned, the
    /// agencies that are still to be filled get other labels instead.
    Dirichlet {
        /// Concentration. Smaller values make agencies differ more.
        alpha: f64,
    },
    /// Label skew as Flower, NVIDIA FLARE and pfl-research define `alpha`: the records of each class are divided among the
    /// agencies in shares drawn from `Dir(alpha, ..., alpha)` (Yurochkin et al. 2019, "Bayesian nonparametric federated
    /// learning of neural networks", section 4), so the agencies' sizes differ too.
    DirichletPerClass {
        /// Concentration. Smaller values make agencies differ more.
        alpha: f64,
    },
    /// Records are sorted by label and cut into equal shards, of which each agency gets a few at random (McMahan et al.
    /// 2017, "Communication-efficient learning of deep networks from decentralized data", section 3).
    Shards {
        /// Number of shards that each agency gets.
        per_agency: usize,
    },
    /// All records with the same value in a column go to the same agency. Agencies get several values if there are more
    /// values than agencies. Records whose value matches an agency's name go to that agency.
    Column {
        /// The column to split by.
        column: String,
    },
    /// Quantity skew: records go to random agencies, whose shares of the table are drawn from `Dir(alpha)` (Li, Diao,
    /// Chen and He 2022, "Federated learning on non-IID data silos: an experimental study", section IV).
    Quantity {
        /// Concentration. Smaller values make agency sizes differ more.
        alpha: f64,
    },
}

/// The `[partition]` section of a scenario file.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PartitionSection {
    /// The table to split, relative to the scenario's folder.
    pub table: PathBuf,
    test: Option<PathBuf>,
    test_share: Option<f64>,
    agencies: Option<usize>,
    #[serde(default)]
    by: RuleName,
    alpha: Option<f64>,
    shards: Option<usize>,
    column: Option<String>,
    keep_together: Option<String>,
    #[serde(default)]
    skip_unlisted_labels: bool,
    #[serde(default)]
    keep_row_numbers: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum RuleName {
    #[default]
    Iid,
    Dirichlet,
    DirichletPerClass,
    Shards,
    Column,
    Quantity,
}

impl PartitionSection {
    /// If the section sets a number of agencies, replaces the job's agencies by `a001`, `a002` and so on. If the job
    /// has the default secure aggregation thresholds, they are recomputed for the new number.
    ///
    /// # Errors
    /// If the number is out of range.
    pub fn name_agencies(&self, job: &mut WrittenJob) -> Result<(), String> {
        let Some(count) = self.agencies else { return Ok(()) };
        if !(3..=MAX_SIMULATED_AGENCIES).contains(&count) {
            return Err(format!(
                "partition.agencies: must be between 3 and {MAX_SIMULATED_AGENCIES}"
            ));
        }
        let default_thresholds = SecureAggregationSpec::for_agencies(job.agencies.len());
        if job.secure_aggregation == default_thresholds {
            job.secure_aggregation = SecureAggregationSpec::for_agencies(count);
        }
        let digits = count.to_string().len().max(3);
        job.agencies = (1..=count).map(|number| format!("a{number:0digits$}")).collect();
        Ok(())
    }

    /// Returns whether the section sets the number of agencies.
    pub fn has_agencies(&self) -> bool {
        self.agencies.is_some()
    }

    /// Validates the section. Paths are relative to `folder`, and the tables have the given `format`.
    ///
    /// # Errors
    /// If a setting is invalid. The message names the setting and its valid values.
    pub fn resolve(
        self,
        job: &JobSpec,
        folder: &Path,
        mut format: TableFormat,
        seed: u64,
    ) -> Result<Partition, String> {
        let table = folder.join(&self.table);
        let test = match (self.test, self.test_share) {
            (Some(test), None) => TestRecords::Table(folder.join(test)),
            (None, share) => TestRecords::Share(share.unwrap_or(DEFAULT_TEST_SHARE)),
            (Some(_), Some(_)) => {
                return Err("partition: set either test or test_share, not both".into());
            }
        };
        if let TestRecords::Share(share) = test
            && !(share > 0.0 && share < 1.0)
        {
            return Err("partition.test_share: must be between 0 and 1".into());
        }
        let test_path = if let TestRecords::Table(test) = &test { Some(test) } else { None };
        let format_of =
            |path: &Path| format.describe(path).map_or(Format::Texts, |found| found.format);
        let table_format = format_of(&table);
        for path in [&table].into_iter().chain(test_path) {
            if job.data.text.is_none() && format_of(path) == Format::Texts {
                let path = path.display();
                return Err(format!(
                    "partition: {path}: a table must be one file (such as CSV, Parquet or Excel), a folder of such files or \
                     of PNG or JPEG pictures that tables.pattern describes or, for a job on texts, a folder of documents"
                ));
            }
        }
        if table_format == Format::Texts && format.options.file.pattern.is_none() {
            // Scenarios of earlier releases have no pattern, and read every text with its first subfolder as the label.
            format.options.file.pattern = Some("**/*".parse()?);
        }
        let canonical = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
        if test_path.is_some_and(|test| canonical(test) == canonical(&table)) {
            return Err("partition.test: is the table that agencies train on, which would inflate the test metrics: remove this \
             setting to hold out test_share of the table"
                .into());
        }
        let alpha = || {
            let alpha = self.alpha.filter(|alpha| (1e-3..=1e6).contains(alpha));
            alpha.ok_or(
                "partition.alpha: must be between 0.001 and 1,000,000; smaller values make agencies differ more",
            )
        };
        let by = match self.by {
            RuleName::Iid => PartitionRule::Iid,
            RuleName::Dirichlet | RuleName::DirichletPerClass | RuleName::Shards
                if find_label(job).is_none() =>
            {
                return Err(
                    "partition.by: this rule splits by labels, and the job has none or several targets".into()
                );
            }
            RuleName::Dirichlet => PartitionRule::Dirichlet { alpha: alpha()? },
            RuleName::DirichletPerClass => PartitionRule::DirichletPerClass { alpha: alpha()? },
            RuleName::Shards => match self.shards.unwrap_or(DEFAULT_SHARDS) {
                0 => return Err("partition.shards: each agency needs at least 1".into()),
                per_agency => PartitionRule::Shards { per_agency },
            },
            RuleName::Quantity => PartitionRule::Quantity { alpha: alpha()? },
            RuleName::Column => PartitionRule::Column {
                column: self
                    .column
                    .clone()
                    .ok_or("partition.column: specify the column to split by")?,
            },
        };
        if self.alpha.is_some()
            && matches!(self.by, RuleName::Iid | RuleName::Column | RuleName::Shards)
        {
            return Err("partition.alpha: only \"dirichlet\", \"dirichlet-per-class\" and \"quantity\" use this setting".into());
        }
        if self.shards.is_some() && self.by != RuleName::Shards {
            return Err("partition.shards: needs by = \"shards\"".into());
        }
        if self.column.is_some() && self.by != RuleName::Column {
            return Err("partition.column: needs by = \"column\"".into());
        }
        let keep_together = self.keep_together.or_else(|| job.data.person_column.clone());
        let format = if table_format == Format::Images {
            format.with_picture_of(&job.model)
        } else {
            format
        };
        Ok(Partition {
            table,
            format,
            test,
            by,
            keep_together,
            skip_unlisted_labels: self.skip_unlisted_labels,
            keep_row_numbers: self.keep_row_numbers,
            seed,
        })
    }
}

impl Partition {
    /// Writes the `used` columns as `<agency>/train.csv` and `test.csv` into `root`. In a partition by column, `on_note` receives a message
    /// that lists each value of the column that was assigned to an agency with a different name.
    ///
    /// # Errors
    /// If the table cannot be read or is too small for the number of agencies. The message gives the remedy.
    pub fn write(
        &self,
        job: &JobSpec,
        used: &UsedColumns,
        root: DataDir,
        on_note: &mut dyn FnMut(String),
    ) -> Result<DataDir, SimulationError> {
        let agencies = &job.agencies;
        let test_share = if let TestRecords::Share(share) = self.test { share } else { 0.0 };
        let numbers = NumberColumns::from_spec(&job.data);
        let table = self.format.detect_file_format(&self.table, &numbers)?;
        let rows = self.read_row_keys(job, &table)?;
        let destination =
            assign_rows(&rows, &self.by, agencies, test_share, self.seed).map_err(|problem| {
                SimulationError::Data(format!("partition of {}: {problem}", self.table.display()))
            })?;
        if let PartitionRule::Column { column } = &self.by
            && let Some(assignments) = rows.describe_mismatches(&destination, agencies)
        {
            on_note(format!(
                "values of {column:?} that differ from the name of their assigned agency: {assignments}"
            ));
        }
        self.convention_note(job).into_iter().for_each(&mut *on_note);
        let site =
            if let PartitionRule::Column { column } = &self.by { Some(column) } else { None };
        let used = used.clone().with(site.into_iter().chain(&self.keep_together));
        let mut reader = TextTable::open_for_copy(&table, &used)?;
        let paths = agencies.iter().map(|agency| root.train(agency));
        let mut train_writer = TableWriter::new(paths.collect(), reader.names())?;
        let test_output = match &self.test {
            TestRecords::Share(_) => vec![root.test()],
            TestRecords::Table(path) => {
                write_plain(&self.detect_test_table(path, &table, &numbers)?, &used, &root.test())?;
                Vec::new()
            }
        };
        let mut test_output = TableWriter::new(test_output, reader.names())?;
        let skips_labels = self.skip_unlisted_labels && job.data.has_single_label();
        let label =
            skips_labels.then(|| reader.column_index(&job.data.label.column)).transpose()?;
        let (is_skipped, mut unlisted_labels) = (build_label_filter(job), 0);
        let unlisted_paths =
            agencies.iter().filter(|_| skips_labels).map(|name| root.unlisted(name));
        let mut unlisted_writer = TableWriter::new(unlisted_paths.collect(), reader.names())?;
        let mut destinations = destination.iter();
        let mut row_numbers =
            vec![Vec::new(); if self.keep_row_numbers { agencies.len() } else { 0 }];
        while let Some((row, destination)) = reader.next()?.zip(destinations.next()) {
            let is_unlisted = |at: usize| is_skipped(row.cell(at).text(&mut Vec::new()));
            match *destination {
                HELD_OUT => test_output.add(0, row)?,
                agency if label.is_some_and(is_unlisted) => {
                    unlisted_labels += 1;
                    unlisted_writer.add(agency as usize, row)?;
                }
                agency => {
                    row_numbers
                        .get_mut(agency as usize)
                        .into_iter()
                        .for_each(|own| own.push(row.line() as u32));
                    train_writer.add(agency as usize, row)?;
                }
            }
        }
        for (agency, numbers) in agencies.iter().zip(&row_numbers) {
            source_rows::write(&root.train(agency), numbers)?;
        }
        train_writer.flush()?;
        unlisted_writer.flush()?;
        test_output.flush()?;
        if let PartitionRule::Column { column } = &self.by {
            split_test_table(
                &root,
                agencies,
                column,
                &rows.agency_by_text(&destination, agencies.len()),
            )?;
        }
        let root = root.with_held_out_test(matches!(self.test, TestRecords::Share(_)));
        Ok(root
            .with_unlisted_labels(unlisted_labels)
            .with_notations(table.source_notations())
            .with_dropped_rows(reader.dropped_rows(), Some(&table))
            .with_person_column(self.keep_together.clone()))
    }

    /// Describes the partition for users.
    pub fn describe(&self) -> String {
        let rule = match &self.by {
            PartitionRule::Iid => "at random".to_owned(),
            PartitionRule::Dirichlet { alpha } => {
                format!("by labels, Dirichlet with alpha {alpha}")
            }
            PartitionRule::DirichletPerClass { alpha } => {
                format!("by labels, Dirichlet with alpha {alpha} for each class")
            }
            PartitionRule::Shards { per_agency } => {
                format!("sorted by label, with {per_agency} shards for each agency")
            }
            PartitionRule::Column { column } => format!("by column {column:?}"),
            PartitionRule::Quantity { alpha } => {
                format!("with unequal sizes, Dirichlet with alpha {alpha}")
            }
        };
        let table = self.table.file_name().unwrap_or_default().to_string_lossy();
        format!("partition: {table} {rule}")
    }

    /// For the rule `dirichlet`, states the value that other frameworks would give its `alpha`.
    pub fn convention_note(&self, job: &JobSpec) -> Option<String> {
        let PartitionRule::Dirichlet { alpha } = self.by else { return None };
        // A numeric label is split into its deciles.
        let classes = find_label(job)?.class_count().unwrap_or(10);
        let equivalent: f64 = format!("{:.2e}", alpha / classes as f64).parse().ok()?;
        Some(format!(
            "the partition \"dirichlet\" divides alpha {alpha} among {classes} classes, which is about alpha {equivalent} per \
             class in Flower, NVIDIA FLARE and pfl-research; \"dirichlet-per-class\" follows their convention"
        ))
    }

    /// Looks for an error in the source tables. Call this when the partitioned files fail to load, so that the error
    /// cites the user's own file and line.
    pub fn find_error(&self, spec: &DataSpec, assets: &Assets) -> Option<SimulationError> {
        let (numbers, scored) = (NumberColumns::from_spec(spec), spec.for_scoring());
        let check = || {
            let table = self.format.detect_file_format(&self.table, &numbers)?;
            table.check(if self.skip_unlisted_labels { &scored } else { spec }, assets)?;
            let TestRecords::Table(path) = &self.test else { return Ok(()) };
            self.detect_test_table(path, &table, &numbers)?.check(&scored, assets)
        };
        check().err()
    }

    /// Detects the format of the test table at `path`. The `training` table settles what it leaves ambiguous.
    fn detect_test_table(
        &self,
        path: &Path,
        training: &LocalRecords,
        numbers: &NumberColumns,
    ) -> Result<LocalRecords, SimulationError> {
        let format = self.format_with_card().with_notations(training.source_notations());
        format.detect_file_format(path, numbers)
    }

    /// Returns the format of a test table, which is read with the source table's card unless it has its own.
    pub fn format_with_card(&self) -> TableFormat {
        self.format.clone().with_card_of(std::slice::from_ref(&self.table))
    }

    /// Returns that format or, for a pooled table, those of its sources.
    pub fn training_formats(&self) -> Vec<TableFormat> {
        self.format_with_card().into_source_formats(&self.table)
    }

    /// Returns the paths of the source table and of the separate test table, if any.
    pub fn tables(&self) -> Vec<PathBuf> {
        let test = if let TestRecords::Table(test) = &self.test { Some(test) } else { None };
        [&self.table].into_iter().chain(test).cloned().collect()
    }

    /// Reads each row's person and partition key. The key is the row's class under the rules that split by labels, its value in the chosen
    /// column under `Column`, and empty otherwise.
    fn read_row_keys(&self, job: &JobSpec, table: &LocalRecords) -> Result<Rows, SimulationError> {
        let (column, classes) = match &self.by {
            PartitionRule::Iid | PartitionRule::Quantity { .. } => (None, Vec::new()),
            PartitionRule::Column { column } => (Some(column.clone()), Vec::new()),
            _ => match find_label(job).as_deref() {
                Some(label) if job.data.has_single_label() || label.is_number() => {
                    (None, table.classes(label)?)
                }
                // A network's target may be missing or have an ignored value, which is then a key like the classes.
                label => (label.map(|label| label.column.clone()), Vec::new()),
            },
        };
        let person = self.keep_together.as_deref();
        let columns: Vec<&str> = column.as_deref().into_iter().chain(person).collect();
        let (mut reader, mut rows) = (TextTable::open_columns(table, &columns)?, Rows::default());
        let (mut classes, mut scratch) = (classes.into_iter().peekable(), Vec::new());
        let person_index = usize::from(column.is_some());
        while let Some(row) = reader.next()? {
            match classes.next_if(|(line, _)| *line == row.line()) {
                Some((_, class)) => rows.add(&class.to_le_bytes()),
                None if column.is_some() => rows.add(row.cell(0).text(&mut scratch)),
                None => rows.add(b""),
            }
            if person.is_some() {
                let has_person = row.is_valid_identifier(person_index);
                let text = row.cell(person_index).text(&mut scratch);
                let identifier = table.mapping().identifier_rule().identify(text);
                rows.set_person(has_person.then_some(&identifier));
            }
        }
        Ok(rows)
    }
}

/// Returns the test for the label cells that [`Partition::skip_unlisted_labels`] leaves out. An evaluation has no drafted row
/// filter, so its missing labels are among them.
fn build_label_filter(job: &JobSpec) -> impl Fn(&[u8]) -> bool {
    let listed: Vec<&String> = match &job.data.label.values {
        LabelValues::Classes(classes) => classes.iter().collect(),
        LabelValues::Binary { positive, negative } => negative.iter().chain([positive]).collect(),
        _ => Vec::new(),
    };
    let listed = ValueIndex::new((0..).zip(listed.into_iter().map(String::as_str)));
    let classes = job.data.class_count().map(|_| Classes::new(&job.data));
    let skips_missing = job.only_evaluates();
    move |text: &[u8]| {
        let is_absent = (text.is_empty() || is_missing(text)) && listed.find(text).is_none();
        (skips_missing && is_absent) || classes.as_ref().is_some_and(|all| all.is_unlisted(text))
    }
}

#[cfg(test)]
mod tests;
