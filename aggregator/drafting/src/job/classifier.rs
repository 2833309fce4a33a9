//! Drafts a job that trains a classifier on a frozen encoder of texts or pictures. `tributary model pin` completes it
//! from the encoder's files.

use tributary_catalogue::purpose::PLAIN;
use tributary_decisions::{
    Ask, Decision, JobOptions, Kind, LeftOut, Reason, TableHints, Topic, find_name,
};
use tributary_job::spec::text_length::TextKind;
use tributary_job::spec::{BoundsFrom, FeatureSpec, ImageShape};

use super::features::{self, Features, Input};
use super::layout::{exclusion, may_be_text, text_column};
use super::prediction::{
    AS_PIXELS, TABLE_BOUNDS_COMMENT, feature_to_toml, inputs_to_toml, left_out_comment,
    list_to_toml, privacy_section, quoted,
};
use super::target::Target;
use super::{JobSettings, RecordLength, check_sources, label, shared_card, targets, words};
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
    /// Whether `--text` has named the texts, so that the head reads the other columns too.
    pub reads_table: bool,
    /// The inputs of the head beside the encoder's.
    pub inputs: Vec<Input>,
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
        let read = match &options.text[..] {
            several @ [_, _, ..] => {
                format!("the texts in the columns {several:?}, joined in this order")
            }
            _ => format!("the texts in column {name:?}"),
        };
        (EncoderInput::Texts(name.to_owned()), read)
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

    let Features { inputs, mut left_out } = if options.text.is_empty() {
        let unused = others.iter().filter(|other| other.name() != name).map(|other| {
            let not_encoded = Reason::NotEncoded { is_text: may_be_text(other, hints) };
            let reason = exclusion(other, options, hints).filter(|reason| *reason != Reason::Site);
            LeftOut::new(other.name(), reason.unwrap_or(not_encoded))
        });
        Features { inputs: Vec::new(), left_out: unused.collect() }
    } else {
        derive_inputs(columns, options, hints, (&column, &target), &mut decisions)?
    };
    left_out.sort_by_cached_key(|left_out| left_out.column.to_lowercase());
    let bounded = inputs.iter().filter(|input| !input.is_text()).map(|input| input.column.as_str());
    let has_proposed_bounds =
        check_sources(bounded, columns, hints, &mut decisions) == BoundsFrom::Table;
    let mut texts = Vec::from_iter(options.text.iter().map(String::as_str));
    texts.extend(texts.is_empty().then_some(name));
    let is_from_table = has_proposed_bounds
        || options
            .targets()
            .chain([&column])
            .any(|name| hints.is_proposed(name) && options.codes.of_target(name).is_empty())
        || (chosen.card().array.is_some() && hints.is_proposed(name));
    let draft = ClassifierDraft {
        settings,
        base: options.tuning.base.clone().unwrap_or_default(),
        input,
        reads_table: !options.text.is_empty(),
        inputs,
        column,
        target,
        bounds_from: if is_from_table { BoundsFrom::Table } else { BoundsFrom::Public },
        length: RecordLength::new(
            TextKind::Labelled,
            ("", &texts),
            options.tuning.context,
            columns,
            hints,
        ),
        person: options.person.clone(),
        left_out,
    };
    Ok((draft, decisions))
}

/// Derives what the head reads beside the embedding of `--text`: the inputs of the same job without a base. A single text needs
/// no words of its own, because `model.text_features` hashes the encoder's tokens.
fn derive_inputs(
    columns: &Columns,
    options: &JobOptions,
    hints: &TableHints,
    (column, target): (&str, &Target),
    decisions: &mut Vec<Decision>,
) -> Result<Features, String> {
    let options = &JobOptions { target: Some(column.to_owned()), ..options.clone() };
    let (texts, notes) = words::derive(columns, options, hints, target.outputs())?;
    let Features { mut inputs, mut left_out } = features::derive(columns, options, hints, texts)?;
    if options.text.len() > 1 {
        decisions.extend(notes);
    } else {
        inputs.retain(|input| !input.is_text());
    }
    let is_wide = |input: &mut Input| !input.features.iter().all(FeatureSpec::fits_beside_text);
    let reason = || Reason::NotEncoded { is_text: false };
    left_out
        .extend(inputs.extract_if(.., is_wide).map(|wide| LeftOut::new(&wide.column, reason())));
    let others = inputs.iter().filter(|input| !input.is_text()).count();
    if others > 0 {
        let text = format!(
            "The head also reads the numbers and categories of {others} of the other columns."
        );
        decisions.push(Decision::about_job(Topic::Kind, &text).with_option("--ignore", "COLUMN"));
    }
    Ok(Features { inputs, left_out })
}

/// Chooses the first column that the encoder reads: the one that the user names, or else the pictures, the column with a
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
    if let Some(first) = options.text.first() {
        let found = others.iter().copied().find(|other| other.name() == first);
        return found.ok_or_else(|| format!("column {first:?} is a target: remove it from --text"));
    }
    let is_named = |column: &MergedColumn| options.keeps(column.name());
    let named: Vec<&str> =
        others.iter().filter(|other| is_named(other)).map(|other| other.name()).collect();
    if let Some(site) = options.site.as_ref().filter(|site| named == [site.as_str()]) {
        return Err(format!(
            "an encoder reads one column, so the agency's name in {site:?} would replace the texts: remove that option, \
             or name the texts with --text, beside which the head reads other columns"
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
            Err(format!("the encoder reads one column, which could be any of {names:?}: name one with --keep, or \
                several texts with --text"))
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
        if matches!(self.target, Target::Several(_)) || !self.inputs.is_empty() {
            model += "text_features = {}     # hashed words beside the embedding, which several targets and other columns need\n";
        }
        if !self.inputs.is_empty() {
            data.extend(inputs_to_toml(&self.inputs));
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
            "# {origin}\nname = {dataset}\ndescription = {}\nagencies = {}\ndataset = {dataset}\n\n\
             [model]\nbase = {}\n{model}lora = {{ layers = 0 }}     # the number of blocks with adapters; 0 trains only the head\n\n\
             {}\n[data]\n{}\n{}",
            quoted(&format!("Predicts {label} with a pretrained encoder")),
            list_to_toml(agencies),
            quoted(&self.base),
            privacy_section(&self.settings, self.person.is_some()),
            data.join("\n"),
            left_out_comment(&self.left_out),
            dataset = quoted(dataset),
        )
    }
}
