//! What goes into the drafting of a job and what is reported about it: the user's options, the findings about a local
//! table, the reasons to leave out a column, and the decisions that the user is shown.
//!
//! `tributary-profile` produces findings on the agency's side and `tributary-drafting` consumes them on the central
//! side, and neither may depend on the other. This crate reads no table and no card.

mod codes;
mod decision;
mod hints;
mod kind;
mod left_out;
mod lists;
mod options;
mod summary;

pub use self::codes::{Code, CodeList};
pub use self::decision::{Ask, Decision, Question, Topic, split_words};
pub use self::hints::{ProposedColumn, TableHints};
pub use self::kind::Kind;
pub use self::left_out::{LeftOut, Reason};
pub use self::lists::{ListAnswers, ListFormat};
pub use self::options::{EarlierModel, JobOptions, Reading, TuningOptions, find_name};
pub use self::summary::{Reasoned, shorten, summarise};
