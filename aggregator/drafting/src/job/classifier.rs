//! Drafts a job that trains a classifier on a frozen encoder of texts or pictures. `tributary model pin` completes it
//! from the encoder's files.

use tributary_decisions::{
    Ask, Decision, JobOptions, Kind, LeftOut, Reason, TableHints, Topic, find_name,
};
use tributary_job::catalogue::purpose::PLAIN;
use tributary_job::spec::text_length::TextKind;
use tributary_job::spec::{BoundsFrom, FeatureSpec, ImageShape};

use super::layout::{exclusion, may_be_text, text_column};
use super::prediction::{
    AS_PIXELS, TABLE_BOUNDS_COMMENT, feature_to_toml, left_out_comment, list_to_toml,
    privacy_section, quoted,
};
use super::target::Target;
use super::{JobSettings, RecordLength, label, shared_card, targets, words};
use crate::columns::{Columns, MergedColumn};

/// What the encoder reads.
#[derive(Debug, Clone, PartialEq)]
pub enum EncoderInput {
    /// The texts in this column.
    Texts(String),
    /// Pictures.
    Pictures {
        /// The feature that reads them.
        feature: FeatureSpec,
        /// The size of the pictures in the table.
        shape: ImageShape,
    },
}

/// The contents of the job file.
#[derive(Debug, Clone)]
pub struct ClassifierDraft {
    /// The settings that do not depend on the columns.
    pub settings: JobSettings,
    /// The encoder: a name on the model hub, or a folder.
    pub base: String,
    /// What the encoder reads.
    pub input: EncoderInput,
    /// The label's column.
    pub column: String,
    /// The classes.
    pub target: Target,
    /// The source of the classes.
    pub bounds_from: BoundsFrom,
    /// The length of the texts.
    pub length: RecordLength,
    /// The column that identifies persons, if the privacy unit is a person.
    pub person: Option<String>,
    /// The columns that the job does not use.
    pub left_out: Vec<LeftOut>,
}

/// Drafts the classifier, and returns it with the decisions about its label and input. The options must be resolved.
///
/// # Errors
/// If the label has no classes, or the column to encode is missing or ambiguous.
pub(super) fn derive(
    columns: &Columns,
    hints: &TableHints,
    options: &JobOptions,
    settings: JobSettings,
    ask: Ask<'_>,
) -> Result<(ClassifierDraft, Vec<Decision>), String> {
    if options.kind.is_some_and(|kind| kind != Kind::Classes) {
        return Err("a model on an encoder predicts classes: remove --kind. To predict a number, store each record's \
            embedding in a column of vectors, and remove --base".into());
    }
    let column = text_column(columns, options)?;
    let others: Vec<&MergedColumn> = columns
        .iter()
        .filter(|other| other.name() != column && !options.is_target(other.name()))
        .collect();
    for name in &options.text {
        words::check_text(name, columns, hints)?;
    }
    let chosen = choose_input(&others, options, hints)?;
    let name = chosen.name();
    let (input, text) = if let Some((shape, feature)) = chosen.card().as_pictures(name) {
        shared_card(chosen, hints).map_err(|why| format!("column {name:?}: {why}"))?;
        if options.has_tasks() {
            return Err("a head on an encoder of pictures learns one target of classes: name one, or train your own \
                network with several".into());
        }
        if options.tuning.context.is_some() {
            return Err("--context limits texts, but the encoder reads pictures: remove it".into());
        }
        (EncoderInput::Pictures { feature, shape }, chosen.card().describe_range())
    } else {
        (EncoderInput::Texts(name.to_owned()), format!("the texts in column {name:?}"))
    };
    let as_classes = JobOptions { kind: Some(Kind::Classes), ..options.clone() };
    // Without a named kind, the event of a card remains the positive class.
    let has_event = columns.find(&column).is_some_and(|label| label.card().event.is_some());
    let label_options = if has_event || options.has_tasks() { options } else { &as_classes };
    let label::Label { target, mut decisions } =
        targets::derive(&column, columns, label_options, hints, ask)?;
    // A head on an encoder predicts no other kind of target.
    decisions
        .iter_mut()
        .filter(|each| each.topic == Topic::Kind)
        .for_each(|each| each.option = None);
    let text =
        format!("The classifier is a linear head on the frozen encoder, which reads {text}.");
    let flag = if matches!(input, EncoderInput::Texts(_)) { "--text" } else { "--keep" };
    decisions.push(Decision::new(Topic::Kind, name, text).with_option(flag, "COLUMN"));

    let unused = others.iter().filter(|other| other.name() != name).map(|other| {
        let not_encoded = Reason::NotEncoded { is_text: may_be_text(other, hints) };
        let reason = exclusion(other, options, hints).filter(|reason| *reason != Reason::Site);
        LeftOut::new(other.name(), reason.unwrap_or(not_encoded))
    });
    let mut left_out: Vec<LeftOut> = unused.collect();
    left_out.sort_by_cached_key(|left_out| left_out.column.to_lowercase());
    let is_from_table = hints.is_card_from_records
        || options
            .targets()
            .chain([&column])
            .any(|name| hints.is_proposed(name) && options.codes.of_target(name).is_empty())
        || (chosen.card().array.is_some() && hints.is_proposed(name));
    let draft = ClassifierDraft {
        settings,
        base: options.tuning.base.clone().unwrap_or_default(),
        input,
        column,
        target,
        bounds_from: if is_from_table { BoundsFrom::Table } else { BoundsFrom::Public },
        length: RecordLength::new(
            TextKind::Labelled,
            ("", &[name]),
            options.tuning.context,
            columns,
            hints,
        ),
        person: options.person.clone(),
        left_out,
    };
    Ok((draft, decisions))
}

/// Chooses the one column that the encoder reads: the one that the user names, or else the pictures, the column with a
/// conventional name, the only one that may hold text, or the only one at all.
fn choose_input<'a>(
    others: &[&'a MergedColumn],
    options: &JobOptions,
    hints: &TableHints,
) -> Result<&'a MergedColumn, String> {
    if options.tuning.prompt.is_some() {
        return Err(
            "a classifier has no prompt: remove --prompt, and name the column of texts with --text"
                .into(),
        );
    }
    let is_named =
        |column: &MergedColumn| options.keeps(column.name()) || options.is_text(column.name());
    let named: Vec<&str> =
        others.iter().filter(|other| is_named(other)).map(|other| other.name()).collect();
    if named.len() > 1 && !options.text.is_empty() {
        return Err(format!(
            "an encoder reads one column, but --text and --keep name {named:?}: join the texts in one column, or remove \
             --base to read them all as hashed words"
        ));
    }
    if let Some(site) = options.site.as_ref().filter(|site| named == [site.as_str()]) {
        return Err(format!(
            "an encoder reads one column, so the agency's name in {site:?} would replace the texts: remove that option. \
             Without --base, a model reads --text beside other columns"
        ));
    }
    let mut usable = others.to_vec();
    usable.retain(|column| {
        let card = column.card();
        exclusion(column, options, hints).is_none()
            && !card.messages
            && card.vector.is_none()
            && (card.array.is_none() || card.as_pictures(column.name()).is_some())
    });
    let names: Vec<&str> = usable.iter().map(|column| column.name()).collect();
    let conventional = PLAIN.iter().find_map(|name| find_name(&names, name));
    let rules: [&dyn Fn(&MergedColumn) -> bool; 6] = [
        &is_named,
        &|column| column.card().holds_pictures(column.name()),
        &|column| Some(column.name()) == conventional,
        &|column| may_be_text(column, hints),
        &|column| column.card().array.is_some(),
        &|column| !column.card().has_type(),
    ];
    let matching = |rule: &&dyn Fn(&MergedColumn) -> bool| -> Vec<&'a MergedColumn> {
        usable.iter().copied().filter(|column| rule(column)).collect()
    };
    let tried = rules.iter().take(if named.is_empty() { rules.len() } else { 1 });
    match tried.map(matching).find(|found| !found.is_empty()).as_deref() {
        Some([only]) => Ok(only),
        Some(several) => {
            let names: Vec<&str> = several.iter().map(|column| column.name()).collect();
            Err(format!("the encoder reads one column, which could be any of {names:?}: name one with --keep"))
        }
        None => Err("no usable column holds texts or pictures for the encoder: name one with --keep. A column of \
            vectors needs no encoder, so remove --base".into()),
    }
}

impl ClassifierDraft {
    /// Generates the job file.
    pub fn to_toml(&self) -> String {
        let JobSettings { origin, dataset, agencies, .. } = &self.settings;
        let mut data = Vec::from_iter(self.target.comment());
        data.push(format!("label = {}", self.target.to_toml(&self.column)));
        data.extend(self.person.iter().map(|person| format!("person_column = {}", quoted(person))));
        if self.bounds_from == BoundsFrom::Table {
            data.push(format!("{TABLE_BOUNDS_COMMENT}\nbounds_from = \"table\""));
        }
        let mut model = String::new();
        if matches!(self.target, Target::Several(_)) {
            model += "text_features = {}     # hashed words beside the embedding, which several targets need\n";
        }
        match &self.input {
            EncoderInput::Texts(column) => {
                data.push(format!("\n[data.text]\ncolumn = {}", quoted(column)));
                data.extend(self.length.to_toml_lines());
            }
            EncoderInput::Pictures { feature, shape } => {
                data.extend(feature.is_array().then(|| AS_PIXELS.to_owned()));
                data.push(format!("features = [{}]", feature_to_toml(feature)));
                let ImageShape { height, width, channels } = shape;
                model = format!(
                    "image = {{ height = {height}, width = {width}, channels = {channels} }}\n"
                );
            }
        }
        let label: String = self
            .target
            .name(&self.column)
            .chars()
            .filter(|c| tributary_job::spec::is_printable(*c))
            .take(200)
            .collect();
        format!(
            "# {origin}\nname = {dataset}\ndescription = {}\nagencies = {}\ndataset = {dataset}\n{defaults}\n\n\
             [model]\nbase = {}\n{model}lora = {{ layers = 0 }}     # the number of blocks with adapters; 0 trains only the head\n\n\
             {}\n[data]\n{}\n{}",
            quoted(&format!("Predicts {label} with a pretrained encoder")),
            list_to_toml(agencies),
            quoted(&self.base),
            privacy_section(&self.settings, self.person.is_some()),
            data.join("\n"),
            left_out_comment(&self.left_out),
            defaults = tributary_job::JobSpec::NEWEST_DEFAULTS,
            dataset = quoted(dataset),
        )
    }
}
