//! Drafts a job that trains an earlier job's model further. The draft describes no column, because pinning gives it the
//! base's description of the data. This module reads no model file.

use tributary_decisions::{Decision, EarlierModel, JobOptions, Kind, TableHints, Topic};
use tributary_job::spec::text_length::TextKind;
use tributary_job::spec::{DataSpec, LabelValues, ModelSpec};

use super::layout::{self, Layout};
use super::prediction::{list_to_toml, privacy_section, quoted};
use super::{FAMILIES, JobSettings, MAX_LISTED_COLUMNS, RecordLength, Texts};
use crate::columns::Columns;

/// The contents of a later stage's job file.
#[derive(Debug, Clone)]
pub struct StageDraft {
    /// The settings that do not depend on the columns.
    pub settings: JobSettings,
    /// The folder of the earlier model.
    pub base: String,
    /// That model's family.
    pub family: &'static str,
    person: Option<String>,
    context: Option<u32>,
}

/// Describes a trained model as the base of a draft.
///
/// # Errors
/// If its family cannot be a base.
pub fn describe_earlier_model(model: &ModelSpec, data: &DataSpec) -> Result<EarlierModel, String> {
    let family = model.family().name();
    if family == FAMILIES[0] {
        return Err("boosted trees cannot be the base of a stage, because their file has a fixed number of trees. Train them \
            again with more rounds or, at real agencies, add trees with `tributary job submit --from-job JOB`".into());
    }
    let inputs = data.columns_read().into_iter().filter(|read| !read.is_person_id && !read.is_key);
    let mut columns: Vec<String> =
        inputs.filter_map(|read| read.names().next().map(String::from)).collect();
    columns.sort();
    columns.dedup();
    let optional_targets: Vec<String> = data.optional_columns().map(str::to_owned).collect();
    columns.retain(|name| !optional_targets.contains(name));
    let label = data.label.columns().next();
    Ok(EarlierModel {
        family,
        reads_any_text: model.tunes_language_model(),
        target: label.or(data.text.as_ref().map(|text| &text.column)).cloned(),
        positive: match &data.label.values {
            LabelValues::Binary { positive, .. } => Some(positive.clone()),
            _ => None,
        },
        columns,
        optional_targets,
        person: data.person_column.clone(),
    })
}

/// Returns the base's person column, for a job whose options and cards name none.
pub(super) fn inherit_person(
    options: &JobOptions,
    columns: &Columns,
) -> Result<Option<String>, String> {
    let Some(EarlierModel { person: Some(person), reads_any_text, .. }) = &options.earlier else {
        return Ok(None);
    };
    match columns.find(person) {
        Some(column) => Ok(Some(column.name().to_owned())),
        None if *reads_any_text => Ok(None),
        None => Err(format!(
            "the base protects the persons in column {person:?}, which is absent: name another column with --person, or \
             protect records with --person none"
        )),
    }
}

/// Chooses the texts of a tuning job. A tuned base goes on with its own prompt if the dataset has that prompt's columns, and
/// no option asks for other texts.
pub(super) fn choose_layout(
    columns: &Columns,
    options: &JobOptions,
    hints: &TableHints,
) -> Result<Layout, String> {
    let fits = |earlier: &&EarlierModel| {
        earlier.columns.len() > 1
            && earlier
                .columns
                .iter()
                .all(|name| columns.find(name).is_some_and(|own| !own.card().messages))
            && find_conflict(earlier, options).is_none()
            && options.keep.is_empty()
            && !options.tuning.conversations
    };
    let Some(EarlierModel { target: Some(answer), columns: read, .. }) =
        options.earlier.as_ref().filter(fits)
    else {
        return layout::choose(columns, options, hints);
    };
    // The other columns are checked and reported as for any prompt.
    let mut same_columns = options.clone();
    same_columns.target = columns.find(answer).map(|column| column.name().to_owned());
    let fields: Vec<String> =
        read.iter().filter(|name| *name != answer).map(|name| format!("{{{name}}}")).collect();
    same_columns.tuning.prompt = Some(fields.join(" "));
    Ok(Layout {
        texts: Texts::Inherited(answer.clone()),
        length: RecordLength::new(
            TextKind::Answer,
            ("", &[]),
            options.tuning.context,
            columns,
            hints,
        ),
        ..layout::choose(columns, &same_columns, hints)?
    })
}

/// Drafts the next stage of a model with fixed inputs. `options` must be resolved.
pub(super) fn derive(
    earlier: &EarlierModel,
    columns: &Columns,
    options: &JobOptions,
    settings: JobSettings,
) -> Result<(StageDraft, Decision), String> {
    if let Some(option) = find_conflict(earlier, options) {
        return Err(format!(
            "a stage keeps the target and the inputs of its base, which {option} would change: remove that option, or train \
             a new model"
        ));
    }
    if let Some(name) = earlier.columns.iter().find(|name| columns.find(name).is_none()) {
        return Err(format!(
            "the base reads the column {name:?}, which is absent: add it, or train a new model"
        ));
    }
    let offered = earlier.optional_targets.iter().filter(|name| columns.find(name).is_some());
    let mut names: Vec<String> = earlier.columns.iter().chain(offered).cloned().collect();
    if names.len() > MAX_LISTED_COLUMNS {
        names.truncate(MAX_LISTED_COLUMNS);
        names.push("others".to_owned());
    }
    let text = format!(
        "The job reads only its base's columns, with the base's bounds, values and rules: {}.",
        names.join(", ")
    );
    let draft = StageDraft {
        settings,
        base: options.tuning.base.clone().unwrap_or_default(),
        family: earlier.family,
        person: options.person.clone(),
        context: options.tuning.context,
    };
    Ok((draft, Decision::about_job(Topic::Kind, &text)))
}

/// Returns an option that contradicts the base's description of the data.
fn find_conflict(earlier: &EarlierModel, options: &JobOptions) -> Option<&'static str> {
    let is_read = |name: &String| earlier.columns.iter().any(|own| own.eq_ignore_ascii_case(name));
    let differs = |given: &Option<String>, own: &Option<String>| {
        given
            .as_ref()
            .is_some_and(|given| own.as_ref().is_none_or(|own| !own.eq_ignore_ascii_case(given)))
    };
    let is_own_target =
        |name: &String| earlier.optional_targets.iter().any(|own| own.eq_ignore_ascii_case(name));
    let conflicts = [
        ("--text", !options.text.iter().all(is_read)),
        ("--codes", !options.codes.is_empty()),
        ("--multilabel", !options.multilabel.iter().all(is_own_target)),
        ("--target", !options.more_targets.iter().all(is_own_target)),
        (
            "--target",
            differs(&options.target, &earlier.target) && !options.targets().all(is_own_target),
        ),
        ("--positive", differs(&options.positive, &earlier.positive)),
        ("--kind", options.kind.is_some_and(|kind| kind != Kind::Classes)),
        ("--prompt", options.tuning.prompt.is_some()),
        ("--keep", !options.keep.iter().all(is_read)),
        ("--ignore", options.ignore.iter().any(is_read)),
    ];
    conflicts.into_iter().find(|(_, applies)| *applies).map(|(option, _)| option)
}

impl StageDraft {
    /// Generates the job file.
    pub fn to_toml(&self) -> String {
        let JobSettings { origin, dataset, agencies, .. } = &self.settings;
        let person = self.person.iter().map(|name| format!("person_column = {}\n", quoted(name)));
        let context = self.context.map(|tokens| format!("text.context = {tokens}\n"));
        format!(
            "# {origin}\nname = {dataset}\ndescription = \"Trains an earlier model further\"\nagencies = {}\n\
             dataset = {dataset}\n\n[model]\nbase = {}\n\n{}\n[data]\n# The label, features and texts are those of the base.\n{}",
            list_to_toml(agencies),
            quoted(&self.base),
            privacy_section(&self.settings, self.person.is_some()),
            person.chain(context).collect::<String>(),
            dataset = quoted(dataset),
        )
    }
}
