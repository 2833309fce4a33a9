//! Notices a broken export: a table that is empty for a training job, or has lost many of the usable values with which
//! that job began. Which values are usable depends on the job. The list of open problems watches the dataset's rows as a whole.
//!
//! The findings are exact, so they are only for the agency's own staff, and the engine never learns them. Each job's
//! counts are kept in a file that outlasts restarts. The list of open problems reads that file.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tributary_daemon::data_dir::file_modes::create_private_dir;
use tributary_data::Dataset;
use tributary_job::Job;
use tributary_job::spec::{DataSpec, FeatureSpec, Scaling};

use crate::clock::timestamp;

/// The folder in the data directory with a file for each job.
const FOLDER: &str = "usable-records";

/// The share of the records that may be lost without a finding. A larger loss at all agencies may hold a job.
const MAX_RECORD_LOSS: f64 = 0.05;

/// The share of a class, or of a feature's values, that may be lost without a finding.
const MAX_VALUE_LOSS: f64 = 0.2;

/// The smallest loss that is a finding, because small counts vary from one export to the next.
pub(crate) const MIN_LOSS: u64 = 10;

/// How long a file is kept although its job is not in progress. A job loads its table before it is stored.
const GRACE: Duration = Duration::from_secs(3600);

/// What is wrong with the table that a job has loaded last.
#[derive(Debug, Serialize, Deserialize)]
pub struct Finding {
    /// The dataset's name.
    pub dataset: String,
    /// When the job first loaded a table with a finding, since the last one without.
    pub since: String,
    /// What is wrong.
    pub message: String,
    /// Empty in a file of an earlier release, whose message includes the remedy.
    #[serde(default)]
    pub remedy: String,
}

impl Finding {
    /// Returns the message with its remedy.
    pub fn describe(&self) -> String {
        format!("{}. {}", self.message, self.remedy)
    }
}

/// Compares a table that a job has loaded with the job's first sound table, and stores the result.
pub(crate) fn observe(data_dir: &Path, job: &Job, data: &Dataset) {
    let (spec, path) = (job.spec(), path_of(data_dir, &job.hash().to_string()));
    let (earlier, counts) = (Stored::read(&path), Counts::new(&spec.data, data));
    let defect = counts.describe_defect(&spec.data);
    let loss =
        earlier.baseline.as_ref().and_then(|baseline| counts.describe_loss(baseline, &spec.data));
    let baseline = earlier.baseline.or(defect.is_none().then_some(counts));
    let finding = defect.or(loss).map(|problem| {
        let (dataset, job) = (spec.dataset.clone(), job.manifest().identifier());
        let message = format!(
            "the export of the dataset {dataset} may be broken: {problem}. Job {job} continues on this table and spends \
             budget"
        );
        let remedy = describe_remedy(&dataset);
        let since = earlier.finding.map_or_else(timestamp, |finding| finding.since);
        Finding { dataset, since, message, remedy }
    });
    // The file is always written, so that the duration of a load hardly depends on the finding.
    if let Err(error) = (Stored { baseline, finding }).write(&path) {
        tracing::warn!("cannot write {}: {error:#}", path.display());
    }
}

/// Returns the remedy for an export of this dataset that may be broken.
pub(crate) fn describe_remedy(dataset: &str) -> String {
    format!(
        "Correct the export, which the node then reads by itself. If the table is right, run `tributary node dataset check \
         {dataset} --accept-export`"
    )
}

/// Deletes a job's counts and its finding, so that the next table that it loads counts as its first.
pub(crate) fn forget(data_dir: &Path, job: &str) -> std::io::Result<()> {
    tributary_files::if_exists(std::fs::remove_file(path_of(data_dir, job))).map(drop)
}

/// Returns the finding for the job with this hex hash, if there is one.
pub fn finding(data_dir: &Path, job: &str) -> Option<Finding> {
    Stored::read(&path_of(data_dir, job)).finding
}

/// Deletes the counts of the jobs that have ended.
pub(crate) fn remove_ended(data_dir: &Path, unfinished: &BTreeSet<String>) {
    for entry in data_dir.join(FOLDER).read_dir().into_iter().flatten().flatten() {
        let (path, modified) = (entry.path(), entry.metadata().and_then(|file| file.modified()));
        let is_old = modified.is_ok_and(|time| time.elapsed().is_ok_and(|age| age > GRACE));
        if is_old && !unfinished.iter().any(|job| path_of(data_dir, job) == path) {
            // A file that remains is never shown.
            _ = std::fs::remove_file(path);
        }
    }
}

fn path_of(data_dir: &Path, job: &str) -> PathBuf {
    data_dir.join(FOLDER).join(format!("{job:.16}.json"))
}

/// The contents of a job's file.
#[derive(Default, Serialize, Deserialize)]
struct Stored {
    baseline: Option<Counts>,
    finding: Option<Finding>,
}

impl Stored {
    fn read(path: &Path) -> Self {
        serde_json::from_slice(&std::fs::read(path).unwrap_or_default()).unwrap_or_default()
    }

    /// Replaces the file without making the job wait for the disk.
    fn write(&self, path: &Path) -> anyhow::Result<()> {
        if let Some(folder) = path.parent().filter(|folder| !folder.exists()) {
            create_private_dir(folder)?;
        }
        let pending = tributary_files::with_suffix(path, ".new");
        tributary_files::if_exists(std::fs::remove_file(&pending))?;
        tributary_files::create_new(&pending, tributary_files::PRIVATE)?
            .write_all(&serde_json::to_vec(self)?)?;
        Ok(std::fs::rename(&pending, path)?)
    }
}

/// How much of a table a job can use.
#[derive(Serialize, Deserialize)]
struct Counts {
    records: u64,
    /// The records of each class that occurs.
    classes: BTreeMap<u32, u64>,
    /// The usable cells of each feature.
    features: Vec<u64>,
}

impl Counts {
    fn new(spec: &DataSpec, data: &Dataset) -> Self {
        let records = data.len() as u64;
        let mut numbers = data.number_counts().into_iter();
        let mut categories = data.category_coverage().iter().map(|coverage| coverage.listed);
        let features =
            spec.features.iter().zip(data.missing()).map(|(feature, missing)| match feature {
                FeatureSpec::Numeric { scaling: Scaling::Standard, .. } => {
                    numbers.next().unwrap_or(0)
                }
                FeatureSpec::Category { .. } => categories.next().unwrap_or(0),
                _ => (records * feature.columns().count() as u64).saturating_sub(*missing),
            });
        Self { records, classes: data.class_counts(), features: features.collect() }
    }

    /// Describes a problem that needs no earlier table to show.
    fn describe_defect(&self, spec: &DataSpec) -> Option<String> {
        if self.records == 0 {
            return Some("it has no usable record".to_owned());
        }
        let classes = self.classes.keys().copied().collect();
        let problem = spec.label.describe_missing_class(&classes).filter(|_| spec.has_label())?;
        Some(format!("in the column {}, {problem} among the usable rows", spec.label.column))
    }

    /// Describes the first count that has fallen far below its baseline.
    fn describe_loss(&self, baseline: &Self, spec: &DataSpec) -> Option<String> {
        let fall = |what: &str, was: u64, is: u64, max_loss: f64| {
            let lost = was.saturating_sub(is);
            (lost >= MIN_LOSS && lost as f64 > max_loss * was as f64)
                .then(|| format!("{what} fell from {was} to {is}"))
        };
        let classes = baseline.classes.iter().filter_map(|(class, was)| {
            let what = format!("the records with one value of {}", spec.label.column);
            fall(&what, *was, self.classes.get(class).copied().unwrap_or(0), MAX_VALUE_LOSS)
        });
        let features = spec.features.iter().zip(baseline.features.iter().zip(&self.features));
        let features = features.filter_map(|(feature, (was, is))| {
            let what = format!("the usable values of {}", feature.columns().next()?);
            fall(&what, *was, *is, MAX_VALUE_LOSS)
        });
        fall("its usable records", baseline.records, self.records, MAX_RECORD_LOSS)
            .or_else(|| classes.chain(features).next())
    }
}
