//! Questions in SQL, and their answers as tables.
//!
//! One `SELECT` over one table becomes a [`QuerySpec`](tributary_job::query::QuerySpec) in two steps: [`Question::parse`]
//! needs nothing but the text, and [`Question::ask`] what is publicly known of the table's columns. What cannot be asked
//! of records that stay where they are is refused with its place in the text and what to do instead.
//!
//! Agencies never see SQL: they get the typed question. So no node links the parser, and nothing here knows records or
//! who is asked. Any text ends in a question or a [`Refusal`].
//!
//! [`Forecast`] says what a question costs before it is asked, and [`show`] writes its answer down: the same for real
//! agencies and for simulated ones.

mod ask;
mod columns;
mod compare;
mod condition;
mod cost;
mod filters;
mod forecast;
mod question;
mod range;
mod refusal;
pub mod report;
mod schema;
mod select;
pub mod show;
mod text;
mod time;
mod value;

pub use ask::Options;
pub use cost::{Cost, DELTA};
pub use forecast::Forecast;
pub use question::Question;
pub use refusal::Refusal;
pub use schema::{Days, Kind, Schema};

#[cfg(test)]
mod tests;
