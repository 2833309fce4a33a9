//! Drafts a job from dataset cards and options. [`draft_job`] is the only place that decides a job's target, features
//! and text layout, for simulations and for real federations.

mod classifier;
mod defaults;
mod features;
mod intervals;
mod label;
mod layout;
mod length;
mod network;
mod prediction;
mod stage;
mod target;
mod targets;
#[cfg(test)]
mod tests;
mod tuning;
mod words;

use tributary_catalogue::ColumnCard;
use tributary_decisions::{Ask, Decision, JobOptions, LeftOut, Reason, TableHints, Topic};
use tributary_job::spec::{BoundsFrom, SpecError};

pub use self::classifier::{ClassifierDraft, EncoderInput};
pub use self::defaults::{default_delta, sanitise_name};
pub use self::features::Input;
pub use self::layout::{is_classifier, text_column};
pub use self::length::RecordLength;
pub use self::network::{NetworkDraft, network_columns, several_network_targets};
pub use self::prediction::{DEFAULT_FAMILY, Draft, EpsilonTarget, FAMILIES, default_family};
pub use self::stage::{StageDraft, describe_earlier_model};
pub use self::target::Target;
pub use self::tuning::{Texts, TuningDraft};
use crate::columns::{Columns, MergedColumn};

/// Maximum number of columns that a note lists by name.
const MAX_LISTED_COLUMNS: usize = 10;

/// The settings of a job that do not depend on its columns.
#[derive(Debug, Clone)]
pub struct JobSettings {
    /// The draft's source, for the comment on the first line.
    pub origin: String,
    /// The dataset's name, which is also used as the job's name.
    pub dataset: String,
    /// The agencies.
    pub agencies: Vec<String>,
    /// The total number of records at all agencies.
    pub records: u64,
    /// The target epsilon; `None` for no differential privacy.
    pub epsilon: Option<f64>,
    /// The target delta.
    pub delta: f64,
    /// The model family of a prediction job.
    pub family: String,
}

/// A job of any kind.
#[derive(Debug, Clone)]
pub enum Task {
    /// A model that predicts one column from others.
    Prediction(Draft),
    /// The fine-tuning of a language model.
    Tuning(TuningDraft),
    /// A classifier on a frozen encoder.
    Classifier(ClassifierDraft),
    /// A researcher's own network.
    Network(NetworkDraft),
    /// The further training of a model with fixed inputs.
    Stage(StageDraft),
}

/// A drafted job, with the choices that were made for the user.
#[derive(Debug, Clone)]
pub struct DraftedJob {
    /// The job.
    pub task: Task,
    /// The decisions other than those about omitted columns, which can still change.
    notes: Vec<Decision>,
}

/// Drafts a job from the agencies' merged cards. `hints` are the findings about a local table, and are empty for real
/// agencies. `ask` prompts the user where a wrong guess would invert the model.
///
/// # Errors
/// If the options contradict each other or the cards, no usable input remains, or the user does not answer a prompt.
pub fn draft_job(
    columns: &Columns,
    hints: &TableHints,
    options: &JobOptions,
    settings: JobSettings,
    ask: Ask<'_>,
) -> Result<DraftedJob, String> {
    let names: Vec<&str> = columns.iter().map(MergedColumn::name).collect();
    let names_person = options.person.is_some() || columns.person().is_some();
    let mut options = options.resolve(&names, columns.person())?;
    if !names_person {
        options.person = stage::inherit_person(&options, columns)?;
    }
    let person = options.person.clone();
    add_lists_of_cards(&mut options, columns, hints);
    let (task, mut notes) = if let Some(model) = &options.network {
        let notes = targets::describe_suppliers(several_network_targets(model).iter(), columns);
        (Task::Network(network::derive(model, columns, hints, &options, settings)?), notes)
    } else if let Some(earlier) = options.earlier.as_ref().filter(|base| !base.reads_any_text) {
        let (draft, note) = stage::derive(earlier, columns, &options, settings)?;
        (Task::Stage(draft), vec![note])
    } else if options.tuning.base.is_some() && is_classifier(&options) {
        let (draft, decisions) = classifier::derive(columns, hints, &options, settings, ask)?;
        (Task::Classifier(draft), decisions)
    } else if let Some(base) = options.tuning.base.clone() {
        if let Some(option) = options.coding_option() {
            return Err(format!(
                "{option} is for classifiers, but the base generates text: remove it and name the model's inputs with \
                 --prompt, or remove --base, or choose an encoder as the base"
            ));
        }
        let layout::Layout { texts, length, left_out } =
            stage::choose_layout(columns, &options, hints)?;
        let note = Decision::new(Topic::Kind, texts.column(), texts.describe());
        let draft =
            TuningDraft { settings, base, texts, length, person, is_evaluated: true, left_out };
        (Task::Tuning(draft), vec![note.with_option("--target", "COLUMN")])
    } else {
        let column = options.target.clone().ok_or("use --target to name the column to predict")?;
        prediction::check_family(&options, &settings.family)?;
        let label::Label { target, mut decisions } =
            targets::derive(&column, columns, &options, hints, ask)?;
        let (texts, notes) = words::derive(columns, &options, hints, target.outputs())?;
        decisions.extend(notes);
        let features::Features { inputs, left_out } =
            features::derive(columns, &options, hints, texts)?;
        let bounds_from = BoundsFrom::Public;
        let mut draft = Draft { settings, column, target, inputs, bounds_from, left_out, person };
        decisions.extend(draft.adapt_to_wide_input());
        let is_listed =
            |name: &str| options.is_target(name) && !options.codes.of_target(name).is_empty();
        let bounded = draft.columns().filter(|name| !is_listed(name));
        draft.bounds_from = check_sources(bounded, columns, hints, &mut decisions);
        (Task::Prediction(draft), decisions)
    };
    notes.extend(hints.decisions.iter().cloned());
    Ok(DraftedJob { task, notes })
}

/// Whether the cards describe a target or an input as lists of codes, so that a job with these options needs the family `mlp`.
#[must_use]
pub fn reads_code_lists(columns: &Columns, options: &JobOptions) -> bool {
    let names: Vec<&str> = columns.iter().map(MergedColumn::name).collect();
    options.resolve(&names, columns.person()).is_ok_and(|mut options| {
        let needed_mlp = options.needs_mlp();
        add_lists_of_cards(&mut options, columns, &TableHints::default());
        options.needs_mlp() && !needed_mlp
    })
}

/// Adds the columns that the cards describe as lists of codes to the resolved options' targets of that kind, or to their texts.
fn add_lists_of_cards(options: &mut JobOptions, columns: &Columns, hints: &TableHints) {
    if options.network.is_some() || options.earlier.is_some() {
        return;
    }
    let has_lists =
        |name: &&String| columns.find(name).is_some_and(|column| column.card().codes.is_some());
    let targets = Vec::from_iter(options.targets().filter(has_lists).cloned());
    options.multilabel.extend(targets);
    if options.tuning.base.is_none() && options.may_read_code_lists() {
        options.text.extend(words::find_code_lists(columns, options, hints));
    }
}

/// Whether the cards show that a job with a base classifies pictures: they describe pictures, and the job has no prompt
/// and no column of texts to learn.
#[must_use]
pub fn classifies_pictures(columns: &Columns, options: &JobOptions) -> bool {
    let has_pictures = columns
        .iter()
        .any(|column| column.card().holds_pictures(column.name()) && !column.card().hidden);
    let learns_text = text_column(columns, options).is_ok_and(|target| {
        columns
            .find(&target)
            .is_some_and(|column| column.card().messages || !column.card().has_type())
    });
    has_pictures && !learns_text && options.tuning.prompt.is_none()
}

impl Task {
    /// Whether the option that brings a column back would add it to this job's inputs.
    fn can_add_input(&self, column: &LeftOut) -> bool {
        match self {
            // Without `--text`, an encoder reads one column, so naming another one would replace it.
            Self::Classifier(draft) => draft.reads_table,
            Self::Prediction(Draft { target: Target::Event { .. }, .. }) => {
                !matches!(column.reason, Reason::FreeText | Reason::Untyped(_))
            }
            _ => true,
        }
    }
}

impl DraftedJob {
    /// Generates the job file.
    ///
    /// # Errors
    /// If the result is not a valid job.
    pub fn to_toml(&self) -> Result<String, SpecError> {
        match &self.task {
            Task::Prediction(draft) => draft.to_toml(),
            Task::Tuning(draft) => Ok(draft.to_toml()),
            Task::Classifier(draft) => Ok(draft.to_toml()),
            Task::Network(draft) => draft.to_toml(),
            Task::Stage(draft) => Ok(draft.to_toml()),
        }
    }

    /// Changes the job's epsilon.
    pub fn set_epsilon(&mut self, epsilon: Option<f64>) {
        let (Task::Prediction(Draft { settings, .. })
        | Task::Tuning(TuningDraft { settings, .. })
        | Task::Classifier(ClassifierDraft { settings, .. })
        | Task::Stage(StageDraft { settings, .. })
        | Task::Network(NetworkDraft { settings, .. })) = &mut self.task;
        settings.epsilon = epsilon;
    }

    /// Returns the choices to report to the user, which include every column that the job leaves out.
    #[must_use]
    pub fn decisions(&self) -> Vec<Decision> {
        let (left_out, bounds_warning) = match &self.task {
            Task::Prediction(draft) => {
                (&draft.left_out, draft.settings.epsilon.and(draft.bounds_from.warning()))
            }
            Task::Classifier(draft) => {
                (&draft.left_out, draft.settings.epsilon.and(draft.bounds_from.warning()))
            }
            Task::Tuning(draft) => {
                (&draft.left_out, draft.settings.epsilon.and(draft.length.source().warning()))
            }
            Task::Stage(_) => (&Vec::new(), None),
            Task::Network(draft) => {
                (&Vec::new(), draft.settings.epsilon.and(draft.bounds_from.warning()))
            }
        };
        // The report, the model card and `job submit` give the whole warning.
        let (subject, length) = match &self.task {
            Task::Tuning(draft) => ("The lengths of the texts", draft.length.decision()),
            _ => ("Bounds and category values", None),
        };
        let text = format!(
            "{subject} come from the table, so they are not covered by epsilon and can reveal single persons."
        );
        let privacy = bounds_warning.map(|_| Decision::about_job(Topic::Privacy, &text));
        let left_out = left_out.iter().map(|column| {
            let mut decision = column.decision();
            decision.option.take_if(|_| !self.task.can_add_input(column));
            decision
        });
        self.notes.iter().cloned().chain(length).chain(left_out).chain(privacy).collect()
    }
}

/// Returns the description of a column that all agencies share, or the reason why there is none. A proposed description
/// is not merged, so that it keeps the spellings of its table.
fn shared_card<'a>(column: &'a MergedColumn, hints: &TableHints) -> Result<&'a ColumnCard, String> {
    let proposed = column.only_card().filter(|_| hints.is_proposed(column.name()));
    proposed.map_or_else(|| column.shared_card(), Ok)
}

/// Returns the source of the bounds and values of the columns `names`, and reports those that no card describes, or on which
/// the cards disagree.
fn check_sources<'a>(
    names: impl Iterator<Item = &'a str>,
    columns: &Columns,
    hints: &TableHints,
    decisions: &mut Vec<Decision>,
) -> BoundsFrom {
    let (proposed, described): (Vec<&str>, Vec<&str>) =
        names.partition(|name| hints.is_proposed(name));
    if !described.is_empty() && !hints.is_card_from_records {
        decisions.extend(undescribed_note(&proposed));
    }
    for disagreement in columns.disagreements(described) {
        let warning = Decision::new(Topic::Cards, &disagreement.column, &disagreement.text);
        decisions.push(warning.warn_if(true));
    }
    if hints.is_card_from_records || !proposed.is_empty() {
        BoundsFrom::Table
    } else {
        BoundsFrom::Public
    }
}

/// Returns a note on the columns that a job uses although the card beside its table does not describe them.
fn undescribed_note(proposed: &[&str]) -> Option<Decision> {
    let shown = proposed.get(..MAX_LISTED_COLUMNS).unwrap_or(proposed);
    let more = match proposed.len() - shown.len() {
        0 => String::new(),
        count => format!(" and {count} more columns"),
    };
    let text = format!(
        "The card gives no bounds or values for {shown:?}{more}, so they are read from the table. A job drafted at real \
         agencies uses only the columns that their cards describe."
    );
    (!proposed.is_empty()).then(|| Decision::about_job(Topic::Cards, &text))
}
