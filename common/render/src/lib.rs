//! Rendering for terminals, Markdown and web pages: report sections, page layout, forms, tables, charts and
//! stylesheets.
//!
//! Text is escaped when it becomes HTML. The pages contain no scripts and load only their stylesheet. This crate is
//! independent of jobs, stores, connections and access control.

mod boxes;
pub mod chart;
mod description;
pub mod forms;
mod glance;
pub mod groups;
pub mod levels;
mod page;
pub mod rounds;
pub mod svg;
mod table;
mod text;

pub use boxes::{boxes, one_of};
pub use description::{Section, Table, in_lines};
pub use glance::{Step, Tile, Tone, badge, progress, steps, tiles};
pub use page::{Page, Reload, STYLE_PATH, Visitor};
pub use table::{Column, facts, scrolling, table, whole};
pub use text::{Text, literal};

/// The stylesheet of a standalone page, such as a report: colours, text, tables and charts.
pub const STYLE: &str = include_str!("../style.css");

/// The stylesheet of a site, which adds forms and navigation.
pub const SITE_STYLE: &str = concat!(include_str!("../style.css"), include_str!("../site.css"));
