//! The files of an *adapted* model: a tuned language model that one agency has trained further on its own texts, without
//! differential privacy.
//!
//! Such a model has its own hash in place of a job's, so that nothing mistakes it for the release that it began with. Its
//! weight files carry [`KEY_ADAPTED`], so a copy without the card is recognised too. This module does no training.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use serde::Serialize;
use serde_json::Value;
use tributary_job::Job;
use tributary_job::account::RowAccount;
use tributary_job::spec::DataSpec;
use tributary_job::spec::stage::{Content, Stage};
use tributary_render::{Section, Table, Text};

use crate::card::{self, Origin};
use crate::description::{KEY_ADAPTED, KEY_FROM_JOB, KEY_JOB, KEY_SIMULATION};
use crate::export::{ExportError, ModelFile, encode_model};
use crate::provenance::{MODEL, sha256};
use crate::{ModelDescription, hugging_face, merged, readme};

/// Format identifier and version of an adapted model's card.
pub const FORMAT: &str = "tributary-adapted-model-card/1";

/// The value of [`KEY_ADAPTED`], which also opens the card.
pub const WARNING: &str = "This model was adapted to one agency's texts without differential privacy. It can reproduce \
                           those texts, and is as sensitive as they are.";

/// The caveat of every score of the shared and the adapted model.
pub const SEEN_TEXTS: &str = "If the shared model was trained on these test texts, its scores and those of the adapted \
                              model are too good.";

/// Replaces [`SEEN_TEXTS`] if a node knows that the shared model has not learned from the test texts.
pub const HELD_OUT_TEXTS: &str =
    "Every stage of the shared model on this dataset held these test texts out.";

/// The name under which a later job lists an adaptation among its stages.
const STAGE_NAME: &str = "local-adaptation";

/// The card of an adapted model.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct AdaptedCard {
    /// [`FORMAT`].
    pub format: &'static str,
    /// The hash of the model, hex. It has the key under which other cards name their job.
    pub job_hash: String,
    /// [`WARNING`].
    pub warning: &'static str,
    /// [`SEEN_TEXTS`] or [`HELD_OUT_TEXTS`].
    pub caveat: &'static str,
    /// The hash of the job whose model was adapted.
    pub from_job: Option<String>,
    /// The name of the pretrained model.
    pub base: Option<String>,
    /// The terms, markings and withdrawals on the shared model's card.
    pub origin: Option<Origin>,
    /// The texts, the training and the scores.
    #[serde(flatten)]
    pub report: Report,
}

/// What an adaptation did and measured.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Report {
    /// The number of texts for each purpose.
    pub texts: TextCounts,
    /// What became of the rows of all tables.
    #[serde(serialize_with = "RowAccount::serialize_with_summary")]
    pub row_account: Option<RowAccount>,
    /// The factor of the shared adapters from which the adapted model was trained.
    pub strength: Strength,
    /// The four models' scores on the test texts.
    pub scores: Scores,
    /// The warnings about the texts and the training.
    pub warnings: Vec<String>,
}

/// The factor by which the shared adapters' output was multiplied before the training: 0 gives the base model, and 1 the
/// shared one. The adapted weights include it.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Strength {
    /// The factor.
    pub value: f32,
    /// The factors that were tried and had a finite loss.
    pub candidates: Vec<Candidate>,
}

/// A strength of the shared adapters, with its score before any local training.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Candidate {
    /// The factor.
    pub strength: f32,
    /// The perplexity of the validation texts.
    pub validation_perplexity: f64,
}

/// Numbers of texts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct TextCounts {
    /// The texts that were trained on.
    pub training: usize,
    /// The texts that chose the parameters and ended the training.
    pub validation: usize,
    /// The texts that were only scored.
    pub test: usize,
}

/// The scores of the models that an agency can choose from.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Scores {
    /// The pretrained model.
    pub base: Score,
    /// New adapters, trained on the agency's texts only; absent if that training was skipped.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub alone: Option<Score>,
    /// The model of the release.
    pub shared: Score,
    /// The release's adapters at their [`Strength`], trained further on the agency's texts.
    pub adapted: Score,
}

/// One model's scores on the test texts.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Score {
    /// The exponential of the mean cross-entropy per token.
    pub perplexity: f64,
    /// The share of tokens that the model ranked first.
    pub accuracy: f64,
    /// The perplexity divided by that of the model `alone`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ratio_to_alone: Option<Ratio>,
    /// The model's local training, if it had one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub training: Option<Effort>,
}

/// A ratio of perplexities.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Ratio {
    /// The ratio on the test texts.
    pub value: f64,
    /// Its 95 % confidence interval; absent if there are too few test texts.
    pub interval: Option<[f64; 2]>,
}

/// The summary of one local training.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Effort {
    /// The initial learning rate.
    pub learning_rate: f32,
    /// The number of passes over the training texts.
    pub passes: f64,
    /// The perplexity of the validation texts before the training.
    pub initial_validation_perplexity: f64,
    /// The perplexity of the validation texts after it.
    pub validation_perplexity: f64,
}

/// Whether a folder holds an adapted model.
#[must_use]
pub fn is_adapted(folder: &Path) -> bool {
    is_adapted_file(&folder.join(MODEL))
}

/// Whether a file holds an adapted model.
pub(crate) fn is_adapted_file(file: &Path) -> bool {
    merged::header_of_weights(file).is_some_and(|all| all.contains_key(KEY_ADAPTED))
}

/// Returns the hash of the job whose release a model file holds or was adapted from, according to the file's `metadata`.
/// A recall of that release applies to the file.
#[must_use]
pub fn released_job(metadata: &BTreeMap<String, String>) -> Option<&str> {
    let key = if metadata.contains_key(KEY_ADAPTED) { KEY_FROM_JOB } else { KEY_JOB };
    metadata.get(key).map(String::as_str)
}

/// Whether a simulated job builds on an adapted model, directly or through other stages. Its model is then as sensitive.
#[must_use]
pub fn is_inherited_by(job: &Job) -> bool {
    let mut stages = job.manifest().start.iter().flat_map(|start| &start.stages);
    stages.any(|stage| stage.job == STAGE_NAME && stage.guarantee.is_none())
}

/// Writes the model of a job that builds on an adapted one, with the mark and permissions of an adapted model.
///
/// # Errors
/// If the file cannot be written, or the parameters do not fit the job.
pub fn write_later_stage(
    path: &Path,
    job: &Job,
    parameters: &[f32],
    mut metadata: BTreeMap<String, String>,
) -> Result<(), ExportError> {
    metadata.insert(KEY_ADAPTED.to_owned(), WARNING.to_owned());
    let model = encode_model(&job.plan().layout, parameters, &metadata)?;
    tributary_files::replace(path, &model, Some(tributary_files::PRIVATE))
        .map_err(ExportError::io(path))
}

/// Creates the folder for an adapted model, which only its owner can read.
///
/// # Errors
/// If the folder has files, or cannot be created.
pub fn create_folder(out: &Path) -> Result<(), String> {
    // A node links the default folder to the adaptation that it keeps, and may delete that later.
    if out.is_symlink() && !out.exists() {
        return Err(format!(
            "{} is a link to a folder that no longer exists: delete the link, or name another folder with --out",
            out.display()
        ));
    }
    merged::check_output_folder(out).map_err(|error| error.to_string())?;
    tributary_files::create_folder(out).map_err(|error| error.to_string())
}

/// Writes an adapted model with its PEFT files and its card into the folder `out`, and returns the card. `shared` is the
/// path, description and content of the model file that was adapted.
///
/// # Errors
/// If a file cannot be written, or the parameters do not fit the description.
pub fn write(
    out: &Path,
    (shared_path, description, shared): (&Path, &ModelDescription, &ModelFile),
    parameters: &[f32],
    (report, caveat): (Report, &'static str),
) -> Result<AdaptedCard, ExportError> {
    let mut metadata = marked_metadata(description, shared, WARNING)?;
    let layout = description.layout();
    let hash = sha256(&encode_model(&layout, parameters, &metadata)?);
    metadata.insert(KEY_JOB.to_owned(), hash.clone());
    let model = encode_model(&layout, parameters, &metadata)?;
    let card = AdaptedCard {
        format: FORMAT,
        job_hash: hash,
        warning: WARNING,
        caveat,
        from_job: description.job.clone(),
        base: description.model.base_files().map(|base| base.name.clone()),
        origin: read_origin(&shared_path.with_file_name(card::JSON)),
        report,
    };
    // The cards come first, so that an interrupted call leaves no weights without their warning.
    let mut files =
        vec![(card::JSON, card.to_json()?.into()), (card::MARKDOWN, card.to_string().into())];
    files.extend(hugging_face::companion_files(&model, &description.model, &description.data)?);
    files.push((readme::FILE, readme::render(description, &card.to_string(), false).into()));
    files.push((MODEL, model));
    for (name, content) in files {
        let path = out.join(name);
        tributary_files::replace(&path, &content, Some(tributary_files::PRIVATE))
            .map_err(ExportError::io(&path))?;
    }
    Ok(card)
}

/// Returns the metadata of an adapted model: its description, what it inherits from the `shared` file, and its `warning`.
pub(crate) fn marked_metadata(
    description: &ModelDescription,
    shared: &ModelFile,
    warning: &str,
) -> Result<BTreeMap<String, String>, ExportError> {
    let mut metadata = description.to_metadata()?;
    for key in [KEY_SIMULATION, crate::reading::KEY, crate::reading::NOTATIONS_KEY] {
        metadata.extend(shared.metadata.get(key).map(|value| (key.to_owned(), value.clone())));
    }
    // An adaptation of an adapted model belongs to the same release.
    let release = released_job(&shared.metadata).or(description.job.as_deref());
    metadata.extend(release.map(|job| (KEY_FROM_JOB.to_owned(), job.to_owned())));
    metadata.insert(KEY_ADAPTED.to_owned(), warning.to_owned());
    Ok(metadata)
}

/// Returns the facts that an adapted model's card inherits from the shared model's.
pub(crate) fn describe_origin(
    Origin { terms, markings, withdrawn }: &Origin,
) -> Vec<(&'static str, String)> {
    let inherited = [
        ("terms of the shared model", terms.describe()),
        ("markings of its datasets", markings.join("; ")),
        ("withdrawals of its datasets", withdrawn.join(", ")),
    ];
    inherited.into_iter().filter(|(_, text)| !text.is_empty()).collect()
}

impl AdaptedCard {
    /// Returns the content of the machine-readable card.
    ///
    /// # Errors
    /// [`ExportError::Header`] if the card cannot be written as JSON.
    pub fn to_json(&self) -> Result<String, ExportError> {
        let json = serde_json::to_string_pretty(self);
        json.map(|json| json + "\n").map_err(|error| ExportError::Header(error.to_string()))
    }
}

/// The Markdown card.
impl fmt::Display for AdaptedCard {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Report { texts, row_account, strength, scores, warnings } = &self.report;
        let stated = |text: &Option<String>| text.as_deref().unwrap_or("not stated").to_owned();
        let mut facts = vec![
            ("base model", stated(&self.base)),
            ("adapted from the model of job", stated(&self.from_job)),
            ("differential privacy", "none".to_owned()),
        ];
        facts.extend(self.origin.iter().flat_map(describe_origin));
        let quality = Section::new("Quality")
            .paragraphs(
                row_account
                    .iter()
                    .map(RowAccount::summary)
                    .chain([texts.to_string(), strength.to_string()]),
            )
            .table(scores.table())
            .paragraph(self.caveat)
            .warn(warnings);
        writeln!(f, "# Model card: adapted model\n\n{}", Text::strong(self.warning).markdown())?;
        write!(f, "\n{}\n{}", Section::new("Model").facts(facts).markdown(), quality.markdown())
    }
}

impl fmt::Display for TextCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { training, validation, test } = self;
        write!(
            f,
            "Texts: {training} for training, {validation} for validation, {test} for testing."
        )
    }
}

impl fmt::Display for Strength {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |Candidate { strength, validation_perplexity }: &Candidate| {
            format!("{validation_perplexity:.2} at {strength}")
        };
        let scores: Vec<String> = self.candidates.iter().map(describe).collect();
        write!(
            f,
            "Strength of the shared adapters: {} (validation perplexity {}).",
            self.value,
            scores.join(", ")
        )
    }
}

impl Scores {
    /// Returns a table with one row for each model.
    #[must_use]
    pub fn table(&self) -> Table {
        let Self { base, alone, shared, adapted } = self;
        let format_ratio = |Ratio { value, interval }| match interval {
            Some([low, high]) => format!("{value:.2} ({low:.2} to {high:.2})"),
            None => format!("{value:.2}"),
        };
        let columns = if alone.is_some() { 5 } else { 4 };
        let format_row = |(name, score): (&str, Option<&Score>)| {
            let Score { perplexity, accuracy, ratio_to_alone, training } = score?;
            let cells = [
                name.to_owned(),
                format!("{perplexity:.2}"),
                format!("{:.1} %", 100.0 * accuracy),
                training.map(|effort| format!("{:.1}", effort.passes)).unwrap_or_default(),
                ratio_to_alone.map(format_ratio).unwrap_or_default(),
            ];
            Some(cells.into_iter().take(columns))
        };
        let models = [
            ("base", Some(base)),
            ("alone", alone.as_ref()),
            ("shared", Some(shared)),
            ("adapted", Some(adapted)),
        ];
        let headings =
            ["model", "perplexity", "next-token accuracy", "passes", "perplexity / alone"];
        Table::new_numeric("Scores on the test texts", headings.into_iter().take(columns))
            .rows(models.into_iter().filter_map(format_row))
    }
}

/// Returns the stage that an adaptation is for a later job. It has no guarantee, so that job states no total epsilon.
pub(crate) fn stage(hash: &str, data: &DataSpec) -> Stage {
    Stage {
        job: STAGE_NAME.to_owned(),
        job_hash: hash.to_owned(),
        continues: true,
        plan_epsilon: None,
        periods: Vec::new(),
        dataset: String::new(),
        content: Content::from_data(data),
        agencies: Vec::new(),
        mode: "none".to_owned(),
        guarantee: None,
        holdout: None,
    }
}

/// Reads the origin from the card of a job's model or of an adapted one.
pub(crate) fn read_origin(card: &Path) -> Option<Origin> {
    let mut card: Value = serde_json::from_slice(&std::fs::read(card).ok()?).ok()?;
    serde_json::from_value(card.get_mut("origin")?.take()).ok()
}
