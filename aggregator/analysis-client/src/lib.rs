//! The researcher's side of statistical analyses: it compiles a command's options into an analysis, and turns the
//! published sums into tables, plots and files.
//!
//! The same code serves local files and real federations. It never sees a record, and does not run jobs, handle keys or
//! use the network.

mod default_report;
mod descriptive;
mod estimates;
pub mod evaluation;
mod expression;
#[cfg(test)]
mod meaning_tests;
mod options;
mod outcome;
mod output;
mod plan;
pub mod plot;
mod query_args;
mod question;
mod regression;
mod remarks;
mod request;
mod stored_fit;
mod synthetic;
mod unsupported;
mod variables;
mod verdict;

pub use descriptive::rates::RatesArgs;
pub use descriptive::survival::SurvivalArgs;
pub use descriptive::table1::Table1Args;
pub use expression::sql::{RowLimitNeeded, SqlQuery};
pub use options::{Epsilon, Options, OutputFormat};
pub use outcome::{Forecast, Outcome, Report};
pub use output::{AnalysisOutput, describe_way_out};
pub use plot::Figure;
pub use query_args::{AnswerFormat, LocalQuestion, QueryArgs, answer_as_markdown};
pub use question::AnalysisQuery;
pub use regression::RegressArgs;
pub use request::Request;
pub use stored_fit::ContrastArgs;
pub use synthetic::{SynthesizeArgs, read_declared_sizes};
pub use tributary_drafting::columns::{ColumnInfo, ColumnKind, Schema};
pub use variables::Variables;
pub use verdict::{Figures, doubt_question, mark_answer};
