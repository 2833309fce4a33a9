//! Chooses the settings with which a model hashes the columns of `--text` and the lists of codes. They follow from public quantities
//! alone: the number of outputs, and the lengths on the cards.

use tributary_decisions::{Decision, JobOptions, TableHints, Topic};
use tributary_job::spec::{DEFAULT_BUCKETS, DEFAULT_MAX_WORDS, FeatureSpec, Terms};
use tributary_value::number::format_thousands;

use super::features::Input;
use crate::columns::{Columns, MergedColumn};

/// The default number of buckets is halved beyond each of these numbers of outputs, because every round sums a weight for
/// each pair of bucket and output.
const OUTPUT_LIMITS: [usize; 3] = [64, 1000, 1500];

/// The norm of the first text and of each further one. A category has the norm 1.
const NORMS: (f64, f64) = (4.0, 1.5);

/// The first text has this many times the buckets of a further one.
const FIRST_TEXT_FACTOR: u32 = 4;

/// The most words that one character can give, which it does in a script without spaces.
const WORDS_PER_CHARACTER: u32 = 2;

/// The lowest limit on the words of a text.
const MIN_WORDS: u32 = 32;

/// The limit on the codes of a cell. A hospital's claim has room for 25 diagnoses.
const MAX_CODES: u32 = 64;

/// Returns the columns that no option names, and that the model reads because their cards describe lists of codes.
pub(super) fn find_code_lists(
    columns: &Columns,
    options: &JobOptions,
    hints: &TableHints,
) -> Vec<String> {
    let is_input = |column: &&MergedColumn| {
        let name = column.name();
        column.shared_card().is_ok_and(|card| card.codes.is_some())
            && !options.is_target(name)
            && !options.is_text(name)
            && options.exclusion(name).is_none()
            && hints.exclusion(name).is_none()
    };
    let mut names =
        Vec::from_iter(columns.iter().filter(is_input).map(|column| column.name().to_owned()));
    names.sort_by_key(|name| name.to_lowercase());
    names
}

/// Returns an input for each text, in the order of the options, and the decisions that report them. The options must be
/// resolved.
///
/// # Errors
/// If an agency does not offer such a column, or it holds no text.
pub(super) fn derive(
    columns: &Columns,
    options: &JobOptions,
    hints: &TableHints,
    outputs: usize,
) -> Result<(Vec<Input>, Vec<Decision>), String> {
    let halvings = OUTPUT_LIMITS.iter().filter(|limit| outputs > **limit).count();
    let first_buckets = DEFAULT_BUCKETS >> halvings;
    let (mut inputs, mut decisions) = (Vec::new(), Vec::new());
    for name in &options.text {
        let characters = check_text(name, columns, hints)?.filter(|_| !hints.is_card_from_records);
        let max_words = characters.map_or(DEFAULT_MAX_WORDS, |characters| {
            characters.saturating_mul(WORDS_PER_CHARACTER).clamp(MIN_WORDS, DEFAULT_MAX_WORDS)
        });
        let (buckets, norm) = if inputs.is_empty() {
            (first_buckets, NORMS.0)
        } else {
            (first_buckets / FIRST_TEXT_FACTOR, NORMS.1)
        };
        let codes = columns.find(name).and_then(|column| column.card().codes.as_ref());
        let (terms, max_words) =
            codes.map_or((Terms::Words, max_words), |codes| (codes.terms(), MAX_CODES));
        let reading = match terms {
            Terms::Stems | Terms::Words => {
                format!("hashed words: up to {max_words} different words of each text")
            }
            Terms::Codes => {
                format!("a list of codes: up to {max_words} codes and their prefixes, without dots")
            }
            Terms::CodesWithDots => format!(
                "a list of codes: up to {max_words} codes and their prefixes, with their dots"
            ),
        };
        let text = format!(
            "Column {name:?} is read as {reading}, in {} buckets.",
            format_thousands(buckets)
        );
        let decision = Decision::new(Topic::Kind, name, text);
        decisions.push(if terms.are_codes() {
            decision.with_option("--ignore", name)
        } else {
            decision
        });
        let feature = FeatureSpec::Words { column: name.clone(), buckets, max_words, norm, terms };
        inputs.push(Input { column: name.clone(), features: vec![feature], is_date: false });
    }
    Ok((inputs, decisions))
}

/// Checks a column that `--text` names, and returns the length that the cards give its texts.
///
/// # Errors
/// If an agency does not offer the column, or it holds no text.
pub(super) fn check_text(
    name: &str,
    columns: &Columns,
    hints: &TableHints,
) -> Result<Option<u32>, String> {
    let column = columns.find(name).ok_or_else(|| format!("no dataset card describes {name:?}"))?;
    let card = column.card();
    let problem = if let Some(why) = column.unavailability() {
        format!("is {why}, and every agency must offer it")
    } else if let Some(left_out) = hints.exclusion(name) {
        left_out.reason.to_string()
    } else if card.messages || card.is_wide() {
        format!("holds {}, and not texts", card.describe_range())
    } else {
        return Ok(card.characters);
    };
    Err(format!("column {name:?} {problem}: remove it from --text"))
}
