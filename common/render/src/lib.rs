//! Rendering for terminals, Markdown and web pages: report sections, page layout, forms, tables, charts and
//! stylesheets.
//!
//! Text is escaped when it becomes HTML. The pages contain no scripts and load only their stylesheet. This crate is
//! independent of jobs, stores, connections and access control.

pub mod budget_history;
pub mod chart;
mod choice_groups;
mod description;
pub mod forms;
pub mod groups;
mod indicators;
pub mod operators;
mod page;
mod page_sections;
pub mod rounds;
pub mod svg;
mod table;
mod text;

pub use choice_groups::{checkbox_grid, checkboxes, radio_buttons};
pub use description::{Section, Table, format_sections};
pub use indicators::{Step, Tile, Tone, badge, progress, steps, tiles};
pub use operators::{for_operators, message};
pub use page::{Page, PageUser, Reload, STYLE_PATH};
pub use page_sections::folded;
pub use table::{Column, facts, nowrap, scrolling, table};
pub use text::{Text, escape_markdown};

/// The stylesheet of a standalone page, such as a report: colours, text, tables and charts.
pub const STYLE: &str = include_str!("../style.css");

/// The stylesheet of a web interface, such as the portal: [`STYLE`] followed by the rules for forms and navigation.
pub const SITE_STYLE: &str = concat!(include_str!("../style.css"), include_str!("../site.css"));
