//! The files of an [adapted](crate::adapted) classifier: a shared model, and one agency's regression on top of it.
//!
//! One file holds both. Its metadata describe the agency's targets, and the shared model's own file is one of its tensors, so
//! no program can apply the shared weights by mistake. This module does no training.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use safetensors::tensor::TensorView;
use safetensors::{Dtype, SafeTensors};
use serde::{Deserialize, Serialize};
use tributary_job::Normalisation;
use tributary_job::spec::DataSpec;
use tributary_render::{Section, Table, Text};

use crate::ModelDescription;
use crate::adapted::{describe_origin, marked_metadata, read_origin};
use crate::card::{self, Origin};
use crate::description::{DescriptionError, KEY_JOB, KEY_REGRESSION};
use crate::export::{
    ExportError, ModelFile, decode_with_metadata, encode_model, metadata, read_file, sorted_header,
};
use crate::provenance::{MODEL, sha256};

/// Format identifier and version of an adapted classifier's card.
pub const FORMAT: &str = "tributary-adapted-model-card/classifier/1";

/// The warning in the model's file, which also opens the card.
pub const WARNING: &str = "This model was adapted to one agency's records without differential privacy. It can reveal \
                           those records, and is as sensitive as they are.";

/// The version of the regression's tensors and features.
const VERSION: u32 = 1;

/// The tensor with the bytes of the shared model's file.
const SHARED: &str = "shared";

/// An agency's regression.
#[derive(Debug, Clone, PartialEq)]
pub struct Regression {
    /// The shared model's inputs, with the agency's targets and classes.
    pub data: DataSpec,
    /// The number of records that it has learned from.
    pub records: usize,
    /// Its numbers, by name.
    pub tensors: BTreeMap<String, Vec<f32>>,
}

/// The value of [`KEY_REGRESSION`].
#[derive(Serialize, Deserialize)]
struct Header {
    version: u32,
    records: usize,
}

/// The card of an adapted classifier.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct ClassifierCard {
    /// [`FORMAT`].
    pub format: &'static str,
    /// The hash of the model, hex. It has the key under which other cards name their job.
    pub job_hash: String,
    /// [`WARNING`].
    pub warning: &'static str,
    /// The hash of the job whose model was adapted.
    pub from_job: Option<String>,
    /// The terms, markings and withdrawals on the shared model's card.
    pub origin: Option<Origin>,
    /// The records, the weight and the scores.
    #[serde(flatten)]
    pub report: Report,
}

/// What an adaptation did and measured.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Report {
    /// The number of records for each purpose.
    pub records: RecordCounts,
    /// The weight of the shared model.
    pub strength: Strength,
    /// Each task's labels and, if there were test records, its scores.
    pub scores: TaskTable,
    /// The warnings about the records and the training.
    pub warnings: Vec<String>,
}

/// Numbers of records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct RecordCounts {
    /// The records that were only learned.
    pub training: usize,
    /// The records that the shared model has not seen. They were learned after the weight was chosen.
    pub validation: usize,
    /// The records that were only scored.
    pub test: usize,
}

/// The weight of the shared model's scores: at 0, a task with labels ignores them.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Strength {
    /// The weight.
    pub value: f32,
    /// What has decided it.
    pub source: StrengthSource,
    /// The weights that were compared.
    pub candidates: Vec<Candidate>,
}

/// What has decided the weight of the shared model.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum StrengthSource {
    /// Records that the shared model has not seen.
    Validation,
    /// The default, for lack of such records.
    Fixed,
    /// The user.
    Option,
}

/// A weight of the shared model, with its result.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Candidate {
    /// The weight.
    pub strength: f32,
    /// The mean log loss on the labels of the validation records.
    pub validation_loss: f64,
}

/// The results of a classifier's tasks.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct TaskTable {
    /// Each task, in the order of the outputs.
    pub tasks: Vec<TaskRow>,
    /// The means over the shared model's tasks, if it has several.
    pub mean: Option<TaskRow>,
    /// The means over the other tasks, if there are several.
    pub mean_of_new: Option<TaskRow>,
}

/// The results of a task. A score is absent if there is no such model, or the test records do not define it.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
pub struct TaskRow {
    /// The task's name.
    pub name: String,
    /// The column of its target. It is empty for a mean.
    #[serde(skip)]
    pub target: String,
    /// The name of the scores' metric.
    pub metric: &'static str,
    /// The number of its labels in the agency's training records.
    pub labels: Option<usize>,
    /// For a yes-or-no task, the number of those that say yes.
    pub cases: Option<usize>,
    /// The number of its labels in the test records.
    pub test_labels: Option<usize>,
    /// The score of the shared model.
    pub shared: Option<f64>,
    /// The score of the agency alone.
    pub alone: Option<f64>,
    /// The score of the adapted model.
    pub adapted: Option<f64>,
    /// By how much the adapted model, or else the shared one, is better than the agency alone.
    pub gain: Option<f64>,
    /// The gain's 95 % confidence interval.
    pub interval: Option<[f64; 2]>,
    /// `better`, `worse` or `undecided`.
    pub verdict: Option<&'static str>,
    /// How well the models' probabilities fit the test labels.
    pub calibration: Calibration,
}

/// The calibration of each model on the test records of a task.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct Calibration {
    /// For a yes-or-no task, the share of the labels that say yes.
    pub observed: Option<f64>,
    /// For a yes-or-no task, the mean probability.
    pub predicted: ByModel,
    /// The mean log loss.
    pub loss: ByModel,
}

/// A number for each model that has it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
pub struct ByModel {
    /// That of the shared model.
    pub shared: Option<f64>,
    /// That of the agency alone.
    pub alone: Option<f64>,
    /// That of the adapted model.
    pub adapted: Option<f64>,
}

/// Reads any model file. For an adapted classifier, it returns the shared model and the regression.
///
/// # Errors
/// As [`read_with_metadata`](crate::export::read_with_metadata).
pub fn read(path: &Path) -> Result<(ModelDescription, ModelFile, Option<Regression>), ExportError> {
    let bytes = read_file(path)?;
    let metadata = metadata(&bytes)?;
    let Some(header) = metadata.get(KEY_REGRESSION) else {
        return decode_with_metadata(&bytes).map(|(model, file)| (model, file, None));
    };
    let header = serde_json::from_str::<Header>(header).ok().filter(|own| own.version == VERSION);
    let problem =
        "another release of Tributary has adapted this model: adapt the shared model again";
    let Header { records, .. } = header.ok_or(DescriptionError::new(KEY_REGRESSION, problem))?;
    let (file, mut tensors) = (SafeTensors::deserialize(&bytes)?, BTreeMap::new());
    for (name, view) in file.tensors().into_iter().filter(|(name, _)| name != SHARED) {
        if view.dtype() != Dtype::F32 {
            return Err(ExportError::Tensor { name, problem: "is not of the type F32".into() });
        }
        let values = view.data().as_chunks::<4>().0.iter().map(|value| f32::from_le_bytes(*value));
        tensors.insert(name, values.collect());
    }
    let data = ModelDescription::from_metadata(&metadata)?.data;
    let (model, shared) = decode_with_metadata(file.tensor(SHARED)?.data())?;
    Ok((model, shared, Some(Regression { data, records, tensors })))
}

/// Writes an adapted classifier and its card into the folder `out`, and returns the card. `shared` is the path, description
/// and content of the model file that was adapted.
///
/// # Errors
/// If a file cannot be written.
pub fn write(
    out: &Path,
    (shared_path, description, shared): (&Path, &ModelDescription, &ModelFile),
    Regression { data, records, tensors }: Regression,
    report: Report,
) -> Result<ClassifierCard, ExportError> {
    let own = ModelDescription {
        normalisation: Normalisation::identity(description.model.standardised_count(&data)),
        data,
        personal: Vec::new(),
        agency: None,
        ..description.clone()
    };
    let mut metadata = marked_metadata(&own, shared, WARNING)?;
    metadata.insert(KEY_REGRESSION.to_owned(), to_json(&Header { version: VERSION, records })?);
    let to_bytes = |(name, values): (String, Vec<f32>)| {
        (name, Dtype::F32, values.len(), values.iter().flat_map(|v| v.to_le_bytes()).collect())
    };
    let mut contents: Vec<(String, Dtype, usize, Vec<u8>)> =
        tensors.into_iter().map(to_bytes).collect();
    let inner = encode_model(&description.layout(), &shared.parameters, &shared.metadata)?;
    contents.push((SHARED.to_owned(), Dtype::U8, inner.len(), inner));
    let encode = |metadata: &BTreeMap<String, String>| -> Result<Vec<u8>, ExportError> {
        let mut views = Vec::new();
        for (name, kind, length, bytes) in &contents {
            views.push((name.as_str(), TensorView::new(*kind, vec![*length], bytes)?));
        }
        sorted_header(&safetensors::serialize(views, Some(metadata.clone().into_iter().collect()))?)
    };
    let hash = sha256(&encode(&metadata)?);
    metadata.insert(KEY_JOB.to_owned(), hash.clone());
    let card = ClassifierCard {
        format: FORMAT,
        job_hash: hash,
        warning: WARNING,
        from_job: description.job.clone(),
        origin: read_origin(&shared_path.with_file_name(card::JSON)),
        report,
    };
    // The cards come first, so that an interrupted call leaves no weights without their warning.
    let files = [
        (card::JSON, card.to_json()?.into()),
        (card::MARKDOWN, card.to_string().into()),
        (MODEL, encode(&metadata)?),
    ];
    for (name, content) in files {
        let path = out.join(name);
        tributary_files::replace(&path, &content, Some(tributary_files::PRIVATE))
            .map_err(ExportError::io(&path))?;
    }
    Ok(card)
}

fn to_json(value: &impl Serialize) -> Result<String, ExportError> {
    serde_json::to_string_pretty(value).map_err(|error| ExportError::Header(error.to_string()))
}

impl ClassifierCard {
    /// Returns the content of the machine-readable card.
    ///
    /// # Errors
    /// [`ExportError::Header`] if the card cannot be written as JSON.
    pub fn to_json(&self) -> Result<String, ExportError> {
        Ok(to_json(self)? + "\n")
    }
}

/// The Markdown card.
impl fmt::Display for ClassifierCard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { records, strength, scores, warnings } = &self.report;
        let job = self.from_job.as_deref().unwrap_or("not stated").to_owned();
        let mut facts = vec![
            ("adapted from the model of job", job),
            ("differential privacy", "none".to_owned()),
        ];
        facts.extend(self.origin.iter().flat_map(describe_origin));
        let quality =
            Section::new("Quality").paragraphs([records.to_string(), strength.to_string()]);
        let quality = scores.tables().into_iter().fold(quality, Section::table).warn(warnings);
        writeln!(f, "# Model card: adapted model\n\n{}", Text::strong(self.warning).markdown())?;
        write!(f, "\n{}\n{}", Section::new("Model").facts(facts).markdown(), quality.markdown())
    }
}

impl fmt::Display for RecordCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { training, validation, test } = self;
        write!(
            f,
            "Records: {training} for training, {validation} for validation and then training, {test} for testing."
        )
    }
}

impl fmt::Display for Strength {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |Candidate { strength, validation_loss }: &Candidate| {
            format!("{validation_loss:.4} at {strength}")
        };
        let losses: Vec<String> = self.candidates.iter().map(describe).collect();
        let reason = match self.source {
            StrengthSource::Validation => format!("validation loss {}", losses.join(", ")),
            StrengthSource::Fixed => "the default, not validated".to_owned(),
            StrengthSource::Option => "as requested".to_owned(),
        };
        write!(f, "Strength of the shared model: {} ({reason}).", self.value)
    }
}

impl TaskTable {
    /// Returns the tables as a terminal shows them.
    #[must_use]
    pub fn to_text(&self) -> String {
        Vec::from_iter(self.tables().iter().map(|table| table.lines().join("\n"))).join("\n\n")
    }

    /// Returns the table of scores and, if there were test labels, that of the calibration.
    fn tables(&self) -> Vec<Table> {
        [self.score_table()].into_iter().chain(self.calibration_table()).collect()
    }

    fn means(&self) -> impl Iterator<Item = &TaskRow> {
        self.mean.iter().chain(&self.mean_of_new)
    }

    /// Returns a table with a row for each task and mean. A target without any label gets one row for all its tasks.
    fn score_table(&self) -> Table {
        const HEADINGS: [&str; 10] = [
            "task",
            "own labels",
            "yes",
            "test labels",
            "metric",
            "shared",
            "alone",
            "adapted",
            "gain (95 % interval)",
            "verdict",
        ];
        let mut rows = Vec::new();
        for tasks in self.tasks.chunk_by(|one, next| one.target == next.target) {
            match tasks {
                [first, ..] if tasks.iter().all(TaskRow::lacks_labels) => {
                    let (name, verdict) = (first.target.clone(), Some("no labels"));
                    rows.push(TaskRow { name, verdict, ..first.clone() }.cells());
                }
                _ => rows.extend(tasks.iter().map(TaskRow::cells)),
            }
        }
        rows.extend(self.means().map(TaskRow::cells));
        tabulate("Tasks", HEADINGS, &rows)
    }

    fn calibration_table(&self) -> Option<Table> {
        const HEADINGS: [&str; 8] = [
            "calibration",
            "observed rate",
            "shared rate",
            "alone rate",
            "adapted rate",
            "shared loss",
            "alone loss",
            "adapted loss",
        ];
        let rows = self.tasks.iter().chain(self.means());
        let rows = rows.filter(|row| row.calibration != Calibration::default());
        let rows = Vec::from_iter(rows.map(TaskRow::calibration_cells));
        (!rows.is_empty()).then(|| tabulate("Calibration", HEADINGS, &rows))
    }
}

/// Returns a table without its empty columns.
fn tabulate<const N: usize>(title: &str, headings: [&str; N], rows: &[[String; N]]) -> Table {
    let is_used = |at: &usize| rows.iter().any(|row| !row[*at].is_empty());
    let used: Vec<usize> = (0..N).filter(is_used).collect();
    Table::new_numeric(title, used.iter().map(|at| headings[*at]))
        .rows(rows.iter().map(|row| used.iter().map(move |at| row[*at].clone())))
}

impl TaskRow {
    fn lacks_labels(&self) -> bool {
        self.labels == Some(0) && self.test_labels == Some(0)
    }

    fn calibration_cells(&self) -> [String; 8] {
        let Calibration { observed, predicted, loss } = self.calibration;
        let number =
            |value: Option<f64>| value.map(|value| format!("{value:.4}")).unwrap_or_default();
        [
            self.name.clone(),
            number(observed),
            number(predicted.shared),
            number(predicted.alone),
            number(predicted.adapted),
            number(loss.shared),
            number(loss.alone),
            number(loss.adapted),
        ]
    }

    fn cells(&self) -> [String; 10] {
        let count = |count: Option<usize>| count.map(|count| count.to_string()).unwrap_or_default();
        let score =
            |score: Option<f64>| score.map(|score| format!("{score:.3}")).unwrap_or_default();
        let interval = self.interval.map(|[low, high]| format!(" ({low:.3} to {high:.3})"));
        let is_scored = self.shared.or(self.alone).or(self.adapted).is_some();
        [
            self.name.clone(),
            count(self.labels),
            count(self.cases),
            count(self.test_labels),
            if is_scored { self.metric.to_owned() } else { String::new() },
            score(self.shared),
            score(self.alone),
            score(self.adapted),
            score(self.gain) + &interval.unwrap_or_default(),
            self.verdict.unwrap_or_default().to_owned(),
        ]
    }
}
