//! Chooses the columns of a tuning job and their layout, from the options, the cards and conventional column names.
//!
//! The recognised layouts are plain texts, questions with answers, prompts with completions (as texts or as lists of
//! messages), conversations, those of Alpaca and Dolly, and texts with labels.

use tributary_catalogue::purpose::{ANSWERS, CONVERSATIONS, PLAIN, PROMPTS};
use tributary_decisions::{JobOptions, LeftOut, Reason, TableHints, find_name};
use tributary_job::spec::text_length::TextKind;
use tributary_value::matching::{fold, parse_bool};

use super::length::RecordLength;
use super::tuning::Texts;
use crate::columns::{Columns, MergedColumn};

/// The conventional column name for a classifier's labels, which is also that of a folder's subfolders.
const LABEL: &str = "label";

/// The text between the parts of a prompt.
const PART_SEPARATOR: &str = "\n\n";

/// Maximum number of column names in an error.
const MAX_SHOWN_COLUMNS: usize = 20;

/// The texts that a tuning job reads, and the columns that it does not.
#[derive(Debug)]
pub(super) struct Layout {
    pub texts: Texts,
    pub length: RecordLength,
    pub left_out: Vec<LeftOut>,
}

/// Whether a job with a base model trains a classifier on it, instead of generating text.
#[must_use]
pub fn is_classifier(options: &JobOptions) -> bool {
    options.tuning.is_encoder || options.kind.is_some() || options.positive.is_some()
}

/// Returns the label of a classifier for which no target is named.
fn label_column(columns: &Columns) -> Result<String, String> {
    let found = columns.find(LABEL).map(|column| column.name().to_owned());
    found.ok_or_else(|| "the job trains a classifier on its base model: use --target to name the column of labels".into())
}

/// Returns the column that a job with a base model learns: the target, or else the one with a conventional name.
///
/// # Errors
/// If there is neither.
pub fn text_column(columns: &Columns, options: &JobOptions) -> Result<String, String> {
    if let Some(target) = &options.target {
        return Ok(target.clone());
    }
    if is_classifier(options) {
        return label_column(columns);
    }
    let usable = columns.iter().filter(|column| !column.card().hidden);
    let names: Vec<&str> = usable.map(MergedColumn::name).collect();
    let first_of = |conventional: &[&str]| conventional.iter().find_map(|n| find_name(&names, n));
    let lists = columns.iter().filter(|column| column.card().messages).map(MergedColumn::name);
    let lists: Vec<&str> = lists.filter(|name| !is_one_of(name, &PROMPTS)).collect();
    let only_list = lists.first().copied().filter(|_| lists.len() == 1);
    let has_prompt = options.tuning.prompt.as_ref().is_some_and(|prompt| !prompt.is_empty());
    let conversation = first_of(&CONVERSATIONS).or(only_list).filter(|_| !has_prompt);
    let found = conversation.or_else(|| first_of(&ANSWERS)).or_else(|| first_of(&PLAIN));
    found.map(str::to_owned).ok_or_else(|| {
        let shown = names.get(..MAX_SHOWN_COLUMNS).unwrap_or(&names);
        format!(
            "use --target to name the column of texts, answers or conversations; the columns include {shown:?}. A \
             conversation is a JSON array of messages; in files other than JSON and Parquet, store that array as text"
        )
    })
}

/// Chooses the layout. The options must be resolved.
///
/// # Errors
/// If there is no column of texts, texts and lists of messages would have to be combined, or a label may reject answers.
pub(super) fn choose(
    columns: &Columns,
    options: &JobOptions,
    hints: &TableHints,
) -> Result<Layout, String> {
    let target = text_column(columns, options)?;
    let others: Vec<&MergedColumn> =
        columns.iter().filter(|other| other.name() != target).collect();
    let exclusion = |column: &MergedColumn| exclusion(column, options, hints);
    let available = others.iter().filter(|column| exclusion(column).is_none());
    let available: Vec<&str> = available.map(|column| column.name()).collect();
    let is_list = |name: &str| {
        options.tuning.conversations || columns.find(name).is_some_and(|c| c.card().messages)
    };
    let is_conversation = is_list(&target) || is_one_of(&target, &CONVERSATIONS);

    let mut parts: Vec<String> = match &options.tuning.prompt {
        Some(prompt) => Vec::from_iter((!prompt.is_empty()).then(|| prompt.clone())),
        // A whole conversation may have a column that repeats its first question as text.
        None if is_conversation => {
            let continues = !is_one_of(&target, &CONVERSATIONS);
            let prompts = default_prompt(&target, &available).into_iter();
            prompts.filter(|name| continues && is_list(name)).take(1).map(placeholder).collect()
        }
        None => default_prompt(&target, &available).into_iter().map(placeholder).collect(),
    };
    for kept in options.keep.iter().filter(|name| available.contains(&name.as_str())) {
        if !mentions(&parts, kept) {
            parts.push(placeholder(kept));
        }
    }
    let in_prompt = others.iter().map(|column| column.name()).filter(|name| mentions(&parts, name));
    let in_prompt: Vec<&str> = in_prompt.collect();
    let mut needed = in_prompt.iter().copied().chain([target.as_str()]);
    if let Some(LeftOut { column, reason, .. }) = needed.find_map(|name| hints.exclusion(name)) {
        return Err(format!(
            "column {column:?} {reason}: store it in the table as one column of texts"
        ));
    }
    let prompt = parts.join(PART_SEPARATOR);
    let texts = match in_prompt.as_slice() {
        _ if parts.is_empty() && is_conversation => Texts::Conversations(target.clone()),
        _ if parts.is_empty() => Texts::Plain(target.clone()),
        [only] if is_conversation && is_list(only) && fold(&prompt) == fold(&placeholder(only)) => {
            Texts::Continuations { prompt: (*only).to_owned(), completion: target.clone() }
        }
        _ if is_list(&target) => {
            return Err(format!(
                "column {target:?} holds lists of messages, so its prompt must be a single column that does too, not \
                 {prompt:?}: put the prompt's text into the messages, or remove --prompt and --keep"
            ));
        }
        _ => match in_prompt.iter().find(|name| is_list(name)) {
            Some(list) => {
                return Err(format!(
                    "column {list:?} holds lists of messages, but its answers in column {target:?} are texts: store \
                     both as lists of messages or both as texts"
                ));
            }
            None => Texts::Answers { prompt, answer: target.clone() },
        },
    };

    let unused = others.iter().filter(|column| !in_prompt.contains(&column.name()));
    if !matches!(texts, Texts::Plain(_))
        && !options.tuning.is_evaluation
        && let Some(label) = unused.clone().find(|column| may_reject_answers(column, hints))
        && options.exclusion(label.name()).is_none()
    {
        let name = label.name();
        return Err(format!(
            "column {name:?} may mark rejected answers with false or 0, as in preference data, and the model would learn \
             those too. Remove such rows from the data, and list only the remaining value on the card. If every row is to \
             be learned, add --ignore {name:?}"
        ));
    }
    let left_out = unused.map(|column| {
        let is_text = may_be_text(column, hints);
        let reason = exclusion(column).unwrap_or(match texts {
            _ if column.card().messages => Reason::Messages,
            Texts::Plain(_) | Texts::Inherited(_) | Texts::Answers { .. } => {
                Reason::NotInPrompt { is_text }
            }
            _ => Reason::BesideConversations { is_text },
        });
        LeftOut::new(column.name(), reason)
    });
    let mut left_out: Vec<LeftOut> = left_out.collect();
    left_out.sort_by_cached_key(|left_out| left_out.column.to_lowercase());
    let (kind, template) = match &texts {
        Texts::Plain(_) | Texts::Inherited(_) => (TextKind::Document, ""),
        Texts::Answers { prompt, .. } => (TextKind::Answer, prompt.as_str()),
        Texts::Conversations(_) | Texts::Continuations { .. } => (TextKind::Conversation, ""),
    };
    let read = [in_prompt, vec![target.as_str()]].concat();
    let length = RecordLength::new(kind, (template, &read), options.tuning.context, columns, hints);
    Ok(Layout { texts, length, left_out })
}

/// Returns why a base model may not read a column, if the options, the table or the cards exclude it.
pub(super) fn exclusion(
    column: &MergedColumn,
    options: &JobOptions,
    hints: &TableHints,
) -> Option<Reason> {
    let from_table = || hints.exclusion(column.name()).map(|left_out| left_out.reason.clone());
    let from_cards = || column.unavailability().map(Reason::Cards);
    options.exclusion(column.name()).or_else(from_table).or_else(from_cards)
}

/// Whether a column may be the label of unpaired preference data, which is false for an answer that a model should avoid.
fn may_reject_answers(column: &MergedColumn, hints: &TableHints) -> bool {
    let (name, card) = (column.name(), column.card());
    if !is_one_of(name, &[LABEL]) {
        return false;
    }
    match (&card.category, &card.number) {
        (Some(category), _) => {
            let flags: Option<Vec<bool>> =
                category.values.iter().map(|value| parse_bool(value.as_bytes())).collect();
            flags.is_some_and(|flags| flags.contains(&false))
        }
        (None, Some(number)) => (number.min, number.max) == (0.0, 1.0),
        (None, None) => {
            !card.has_type() && hints.proposed.get(name).is_none_or(|found| found.is_boolean)
        }
    }
}

/// Returns the columns that conventionally precede `target`.
fn default_prompt<'a>(target: &str, available: &[&'a str]) -> Vec<&'a str> {
    if is_one_of(target, &PLAIN) || is_one_of(target, &PROMPTS) {
        return Vec::new();
    }
    let parts: Vec<&str> = PROMPTS.iter().filter_map(|name| find_name(available, name)).collect();
    if !parts.is_empty() {
        // Published copies of Alpaca also have a column `text`, which contains the answer.
        return parts;
    }
    Vec::from_iter(PLAIN.iter().find_map(|name| find_name(available, name)))
}

/// Whether a column may hold text that the answers depend on.
pub(super) fn may_be_text(column: &MergedColumn, hints: &TableHints) -> bool {
    let (name, card) = (column.name(), column.card());
    let is_conventional = [&PROMPTS[..], &ANSWERS, &PLAIN].iter().any(|all| is_one_of(name, all));
    is_conventional
        || hints.proposed.get(name).map_or(card.may_hold_texts(), |found| found.has_sentences)
}

/// Whether the parts of a prompt contain a column's placeholder.
fn mentions(parts: &[String], column: &str) -> bool {
    // A doubled brace is a literal one.
    let wanted = placeholder(column).to_lowercase();
    parts.iter().any(|part| part.replace("{{", "").to_lowercase().contains(&wanted))
}

fn placeholder(column: &str) -> String {
    format!("{{{column}}}")
}

fn is_one_of(column: &str, names: &[&str]) -> bool {
    names.iter().any(|name| name.eq_ignore_ascii_case(column))
}
