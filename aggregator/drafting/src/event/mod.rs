//! The one rule for which of an outcome's two values is the event, or the positive class.
//!
//! In order of precedence, the event is the value that the user names, the card's `event`, the value with the code 1
//! beside the code 0, and the value whose wording says so. Frequencies are never used, because the event is the more
//! frequent value in many datasets. If none of these decides, the command's default applies with a warning, and without
//! a default the user is asked.

mod formula;
#[cfg(test)]
mod tests;
mod wording;

use tributary_catalogue::ColumnCard;
use tributary_value::matching::{ValueIndex, exact_number};

pub use self::formula::{FormulaEvent, Model, format_literal};
use self::wording::means_yes;
use self::wording::{NameMeaning, find_namesake, find_worded_event, find_yes};
use tributary_decisions::{Ask, Question};

/// An outcome with two values, and what its card says about them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pair {
    column: String,
    values: [String; 2],
    /// The index of the card's `event`.
    stated: Option<usize>,
    /// The index of the value with the code 1, if the other has the code 0.
    coded: Option<usize>,
}

/// What a model does with the value that it codes as 1.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// It models the time until that value occurs. The other choice would model the censoring.
    TimeToEvent,
    /// It models the probability of that value. The other choice would give the same model, inverted.
    Probability,
}

/// The result of the rule. Each index refers to [`Pair::values`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Choice {
    /// The card or the wording states the event.
    Known(usize),
    /// The command's default may be right. The user must be warned.
    Assumed(usize),
    /// The command's default is wrong, and the event is probably this value. The user must confirm it, and so learns
    /// that earlier results were inverted.
    Contradicted(usize),
    /// Nothing decides. The user must name the event.
    Unknown,
}

/// The event of a drafted job.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Chosen {
    /// The event, or the positive class.
    pub event: String,
    /// The other value.
    pub other: String,
    /// A warning in whole sentences, if the choice is only a default.
    pub warning: Option<String>,
}

impl Pair {
    /// Returns the two values that a card allows, or `None` if it allows another number of values. The bounds 0 to 1
    /// and 1 to 2 count as two values, because cards often describe a status by its bounds alone.
    #[must_use]
    pub fn from_card(column: &str, card: &ColumnCard) -> Option<Self> {
        let values: Vec<String> = match (&card.category, &card.number) {
            (Some(category), _) => category.values.clone(),
            (None, Some(number)) if !number.values.is_empty() => {
                number.values.iter().map(f64::to_string).collect()
            }
            (None, Some(number)) => {
                let is_pair = matches!((number.min, number.max), (0.0, 1.0) | (1.0, 2.0))
                    || (number.whole
                        && number.min.fract() == 0.0
                        && number.max - number.min == 1.0);
                is_pair.then(|| [number.min, number.max].map(|bound| bound.to_string()))?.into()
            }
            (None, None) => return None,
        };
        let values: [String; 2] = values.try_into().ok()?;
        let pair = Self { column: column.to_owned(), values, stated: None, coded: None };
        let stated = card.event.as_ref().and_then(|event| find_index(&pair.values(), event));
        let codes = card.category.iter().flat_map(|category| &category.codes);
        let coded = match codes.map(|code| exact_number(code.trim())).collect::<Vec<_>>()[..] {
            [Some(1.0), Some(0.0)] => Some(0),
            [Some(0.0), Some(1.0)] => Some(1),
            _ => None,
        };
        Some(Self { stated, coded, ..pair })
    }

    /// Creates a pair about which no card says anything.
    #[must_use]
    pub fn from_values(column: &str, values: [&str; 2]) -> Self {
        Self {
            column: column.to_owned(),
            values: values.map(str::to_owned),
            stated: None,
            coded: None,
        }
    }

    /// Returns the two values in the card's order.
    #[must_use]
    pub fn values(&self) -> [&str; 2] {
        self.values.each_ref().map(String::as_str)
    }

    /// Returns the index of the value that means yes, if the values are a bare yes and no, such as 1 and 0.
    fn yes_index(&self) -> Option<usize> {
        find_yes(self.values())
    }

    /// Applies the rule to an outcome whose event the user has not named. `default` is the value that the command has
    /// always taken, on which existing scripts may rely.
    #[must_use]
    pub fn choose(&self, purpose: Purpose, default: Option<usize>) -> Choice {
        if let Some(stated) = self.stated {
            return Choice::Known(stated);
        }
        let worded = find_worded_event(self.values()).filter(|_| self.yes_index().is_none());
        let assume_default = default.map_or(Choice::Unknown, Choice::Assumed);
        let confirm = |event: usize| {
            if default.is_none_or(|default| default == event) {
                Choice::Known(event)
            } else {
                Choice::Contradicted(event)
            }
        };
        match (purpose, self.coded, worded) {
            // A censoring flag has the code 1 for "Censored", which no model of the time to an event can mean.
            (Purpose::TimeToEvent, Some(coded), Some(worded)) if coded != worded => confirm(worded),
            // Statistics packages model the code 1 even if it stands for "Alive", which a reader may not expect.
            (Purpose::Probability, Some(coded), Some(worded)) if coded != worded => {
                Choice::Assumed(coded)
            }
            (Purpose::Probability, Some(coded), _) | (_, Some(coded), Some(_)) => {
                Choice::Known(coded)
            }
            (Purpose::TimeToEvent, None, Some(worded)) => confirm(worded),
            (Purpose::TimeToEvent, coded, None) => {
                let Some(yes) = coded.or(self.yes_index()) else { return assume_default };
                let has_codes = coded.is_some()
                    || self.values.iter().all(|value| exact_number(value).is_some());
                match NameMeaning::from_name(&self.column, has_codes) {
                    NameMeaning::Event if coded.is_some() => Choice::Known(yes),
                    NameMeaning::Event => confirm(yes),
                    NameMeaning::NoEvent if default == Some(yes) => Choice::Contradicted(1 - yes),
                    NameMeaning::NoEvent | NameMeaning::Unclear => assume_default,
                }
            }
            (Purpose::Probability, None, _) => {
                let namesake = find_namesake(&self.column, self.values());
                match self.yes_index().or(worded) {
                    // "Survived" can be the wanted class, but not in a column that is called "died".
                    _ if namesake.is_some() && default.is_some() && namesake != default => {
                        namesake.map_or(assume_default, Choice::Contradicted)
                    }
                    Some(event) if default.is_none_or(|default| default == event) => {
                        Choice::Known(event)
                    }
                    _ => assume_default,
                }
            }
        }
    }

    /// Chooses the event of a time-to-event target. `requested` is the user's `--event`.
    ///
    /// # Errors
    /// If `requested` is neither value, or nothing decides and the user gives no answer.
    pub fn event(&self, requested: Option<&str>, ask: Ask<'_>) -> Result<Chosen, String> {
        let question = self.question("--event", "Which of them means that the event happened?");
        self.settle(self.choose(Purpose::TimeToEvent, None), requested, question, ask)
    }

    /// Chooses the positive class of a classifier. `requested` is the user's `--positive`. The default is the value that
    /// means yes, or else the value with the index `default`.
    ///
    /// # Errors
    /// If `requested` is neither value, or the default is wrong and the user gives no answer.
    pub fn positive_class(
        &self,
        requested: Option<&str>,
        default: usize,
        ask: Ask<'_>,
    ) -> Result<Chosen, String> {
        let [first, second] = self.values();
        let yes =
            [means_yes(first, second), means_yes(second, first)].iter().position(|is_yes| *is_yes);
        let question = self.question("--positive", "Which of them is the positive class?");
        self.settle(
            self.choose(Purpose::Probability, yes.or(Some(default))),
            requested,
            question,
            ask,
        )
    }

    /// Words the warning for [`Choice::Assumed`], without a remedy.
    fn describe_assumption(&self, event: usize) -> String {
        let Chosen { event, other, .. } = self.with_event(event);
        format!(
            "No card says which value of {} is the event, so {event:?} is taken as the event, and {other:?} as its absence.",
            self.column
        )
    }

    fn question(&self, flag: &'static str, question: &str) -> Question {
        let Self { column, values: [first, second], .. } = self;
        let text = format!("Column {column:?} has the values {first:?} and {second:?}. {question}");
        Question { text, flag, choices: self.values.to_vec() }
    }

    fn settle(
        &self,
        choice: Choice,
        requested: Option<&str>,
        question: Question,
        ask: Ask<'_>,
    ) -> Result<Chosen, String> {
        Ok(match (requested, choice) {
            (Some(requested), _) => self.with_event(find_value(
                &self.column,
                &self.values(),
                (question.flag, requested),
            )?),
            (None, Choice::Known(event)) => self.with_event(event),
            (None, Choice::Assumed(event)) => {
                Chosen { warning: Some(self.describe_assumption(event)), ..self.with_event(event) }
            }
            (None, Choice::Contradicted(_) | Choice::Unknown) => {
                self.with_event(question.answer(ask)?)
            }
        })
    }

    fn with_event(&self, index: usize) -> Chosen {
        let [first, second] = self.values.clone();
        let (event, other) = if index == 0 { (first, second) } else { (second, first) };
        Chosen { event, other, warning: None }
    }
}

/// Returns the index of the value that `requested` means, under the spelling rules of a job (`1.0` is `1`, `YES` is
/// `yes`).
#[must_use]
pub fn find_index<T: AsRef<str>>(values: &[T], requested: &str) -> Option<usize> {
    let index = ValueIndex::new((0..).zip(values.iter().map(AsRef::as_ref)));
    index.find(requested.trim().as_bytes()).map(|position| position as usize)
}

/// As [`find_index`], for the value of an option.
///
/// # Errors
/// If it is none of `values`. The message names `flag` and lists the first ten of `values`.
pub fn find_value(
    column: &str,
    values: &[&str],
    (flag, requested): (&str, &str),
) -> Result<usize, String> {
    find_index(values, requested).ok_or_else(|| {
        let shown = values.get(..10).unwrap_or(values);
        format!("{flag} {requested:?} is not a value of column {column:?}, which has {shown:?}")
    })
}
