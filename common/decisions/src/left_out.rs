//! Every reason for which a draft leaves out a column, with its wording and its remedy.

use std::fmt;

use crate::decision::{Decision, Topic};

/// A column that a job does not read as an input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LeftOut {
    /// The column.
    pub column: String,
    /// Why it is left out.
    pub reason: Reason,
    /// Whether none of the column's values is common enough to be listed, so that `--keep` would not help.
    pub has_only_rare_values: bool,
}

/// Why a column is left out. The text of a reason continues the sentence "The column ...".
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reason {
    /// The user has excluded it.
    Ignored,
    /// The user has listed the features, and it is not among them.
    NotChosen,
    /// It identifies the person.
    Person,
    /// It holds the follow-up time.
    Duration,
    /// It holds the exposure.
    Exposure,
    /// It names the simulated agencies.
    Site,
    /// It holds dates, which become features only on request.
    Dates,
    /// The cards give it no common description, for this reason.
    Cards(String),
    /// The cards give it no type, as this text says, so it may hold texts.
    Untyped(String),
    /// The study with this short hash does not cover it.
    OutsideStudy(String),
    /// The card describes it, but the table lacks it.
    NotInTable,
    /// The table's reader cannot select it.
    Unreadable,
    /// It is a field of JSON lines that holds objects, or lists of neither messages nor numbers.
    Nested,
    /// It holds lists of numbers that are no vectors, because their lengths differ or they are too short.
    UnequalLists,
    /// It has no value.
    Empty,
    /// It has only one value.
    Constant,
    /// Words prevent its numbers from being read with a decimal comma. This value of `--missing` names them.
    DecimalCommas(String),
    /// It holds sentences.
    FreeText,
    /// Its numbers identify rows.
    RowNumbers,
    /// Its texts identify rows.
    RowNames,
    /// It seems to identify persons who have several rows.
    PersonIdentifier,
    /// It seems to identify something that has few rows.
    SparseIdentifier,
    /// Hardly any of its values reaches this count, such as "5 rows".
    FewCommonValues(String),
    /// None of its values reaches this count.
    NoCommonValue(String),
    /// Rows with the same value have the same target.
    SameTargetPerValue,
    /// It determines the target.
    Leak,
    /// A tuning job's prompt does not contain it.
    NotInPrompt {
        /// Whether it may hold text that the answers depend on.
        is_text: bool,
    },
    /// A tuning job reads only conversations.
    BesideConversations {
        /// Whether it may hold text that the answers depend on.
        is_text: bool,
    },
    /// A classifier on an encoder reads another column.
    NotEncoded {
        /// Whether it may hold text that the label depends on.
        is_text: bool,
    },
    /// It holds lists of messages, which the job does not read.
    Messages,
}

/// What makes a job use a column.
enum Remedy<'a> {
    /// Nothing is needed, because the user has asked for the exclusion.
    None,
    /// A command-line option and its value.
    Option(&'static str, &'a str),
    /// An instruction, as a sentence.
    Step(&'static str),
}

impl LeftOut {
    /// Creates the entry for a column.
    #[must_use]
    pub fn new(column: &str, reason: Reason) -> Self {
        Self { column: column.to_owned(), reason, has_only_rare_values: false }
    }

    /// Returns the report to the user, with the remedy.
    #[must_use]
    pub fn decision(&self) -> Decision {
        let Self { column, reason, .. } = self;
        let text = match reason {
            Reason::Cards(problem) => format!("Column {column:?} is left out: {problem}."),
            Reason::Untyped(problem) => format!(
                "Column {column:?} is left out: {problem}. If it holds texts, a model can read their words."
            ),
            _ => format!("Column {column:?} is left out: it {reason}."),
        };
        let decision = |text: &str| Decision::new(Topic::LeftOut, column, text);
        let decision = match self.remedy() {
            Remedy::None => decision(&text),
            Remedy::Option(flag, value) => decision(&text).with_option(flag, value),
            Remedy::Step(step) => decision(&format!("{text} {step}")),
        };
        decision.warn_if(reason.may_harm_model())
    }

    fn remedy(&self) -> Remedy<'_> {
        let list_values = "To use it, list its values in a card beside the table.";
        match &self.reason {
            Reason::Ignored
            | Reason::NotChosen
            | Reason::Person
            | Reason::Duration
            | Reason::Exposure => Remedy::None,
            Reason::Cards(_) => Remedy::Step("To use it, all cards must describe it alike."),
            Reason::OutsideStudy(_) => Remedy::Step("To use it, request a study that covers it."),
            Reason::NotInTable => Remedy::Step("Add it to the table, or remove it from the card."),
            Reason::Unreadable => Remedy::Step("Rename or convert it in the table."),
            Reason::Nested => {
                Remedy::Step("To use it, store it as one text or as separate fields.")
            }
            Reason::UnequalLists => Remedy::Step(
                "To use the lists of one length as vectors, write `vector = { length = N }` on the column's card.",
            ),
            Reason::DecimalCommas(words) => Remedy::Option("--missing", words),
            Reason::BesideConversations { .. } => {
                Remedy::Step("To use it, put its text into the messages.")
            }
            Reason::NotEncoded { is_text: false } => Remedy::None,
            Reason::NotEncoded { is_text: true } => {
                Remedy::Step("To use it too, name each text with --text.")
            }
            Reason::Messages => Remedy::Step("To tune a model on it, make it the target."),
            Reason::FreeText | Reason::Untyped(_) => Remedy::Option("--text", &self.column),
            Reason::NoCommonValue(_) => Remedy::Step(list_values),
            _ if self.has_only_rare_values => Remedy::Step(list_values),
            _ => Remedy::Option("--keep", &self.column),
        }
    }
}

impl Reason {
    /// Whether the model may be worse without the column, so that the user should check the exclusion.
    fn may_harm_model(&self) -> bool {
        match self {
            Self::NotInPrompt { is_text }
            | Self::BesideConversations { is_text }
            | Self::NotEncoded { is_text } => *is_text,
            _ => matches!(
                self,
                Self::Dates
                    | Self::NotInTable
                    | Self::Unreadable
                    | Self::Nested
                    | Self::UnequalLists
                    | Self::DecimalCommas(_)
                    | Self::FewCommonValues(_)
                    | Self::NoCommonValue(_)
                    | Self::SameTargetPerValue
                    | Self::Leak
                    | Self::Messages
            ),
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ignored => "is ignored on request",
            Self::NotChosen => "was not chosen",
            Self::Person => "identifies the person",
            Self::Duration => "holds the follow-up time",
            Self::Exposure => "holds the exposure",
            Self::Site => "identifies the agency. As a feature it would let the model learn each agency's level",
            Self::Dates => "holds dates, from which the time, month and weekday are derived on request",
            Self::Cards(problem) | Self::Untyped(problem) => problem,
            Self::OutsideStudy(hash) => return write!(f, "is not covered by study {hash}"),
            Self::NotInTable => "is on the card, but not in the table",
            Self::Unreadable => {
                "has the same name as another column, or a type that is neither number nor text"
            }
            Self::Nested => "holds nested lists or objects",
            Self::UnequalLists => "holds lists that differ in length, or have fewer than three numbers",
            Self::Empty => "is empty",
            Self::Constant => "is the same in every row",
            Self::DecimalCommas(_) => "has words among numbers with decimal commas",
            Self::FreeText => "is free text, which needs a text model",
            Self::RowNumbers => {
                "has a different number in each row, like a row number or an identifier"
            }
            Self::RowNames => "has a different text in each row, like a name or an identifier",
            Self::PersonIdentifier => "looks like a repeated identifier of persons",
            Self::SparseIdentifier => "looks like a repeated identifier with few rows for each value",
            Self::FewCommonValues(count) => {
                return write!(f, "has hardly any value that occurs in at least {count}");
            }
            Self::NoCommonValue(count) => {
                return write!(
                    f,
                    "has no value that occurs in at least {count}, and a model is not allowed to list rarer values"
                );
            }
            Self::SameTargetPerValue => {
                "has the same target in all rows of each value, like a repeated identifier or a column derived from \
                 the target"
            }
            Self::Leak => {
                "gives the target away, like a column that is derived from it or filled in afterwards"
            }
            Self::NotInPrompt { .. } => "is not part of the prompt",
            Self::BesideConversations { .. } => "is not part of the conversations",
            Self::NotEncoded { .. } => "is not the input of the encoder",
            Self::Messages => "holds lists of messages",
        })
    }
}
