//! Renders an answer as charts and a table, and as SVG, CSV and JSON downloads.

use maud::{Markup, PreEscaped, html};
use tributary_control_plane::query::Answered;
use tributary_job::query::Answer;
use tributary_render::chart::Chart;
use tributary_render::{Tile, tiles};
use tributary_sql::show;

use super::question::cells;
use crate::content::answers::Given;
use crate::content::charts;

/// Maximum number of charts on a page. The others are available as downloads.
const CHARTS: usize = 6;

/// Maximum number of rows in a table below charts that is expanded by default.
const OPEN: usize = 24;

/// The caption that explains the charts' intervals.
const INTERVALS: &str = "Whiskers and bands are 95 % intervals of the noise that protects the records. They say nothing \
                         of people beyond these records.";

/// A download format of an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum File {
    /// Comma-separated values.
    Csv,
    /// An object for each group.
    Json,
    /// The chart of the column with this number, from 1.
    Picture(usize),
}

impl File {
    /// Parses a download's file name.
    pub fn named(name: &str) -> Option<Self> {
        let number = name.strip_prefix("column-").and_then(|rest| rest.strip_suffix(".svg"));
        let picture = number.and_then(|number| number.parse().ok()).map(Self::Picture);
        [Self::Csv, Self::Json].into_iter().chain(picture).find(|file| file.name() == name)
    }

    fn name(self) -> String {
        match self {
            Self::Csv => "answer.csv".to_owned(),
            Self::Json => "answer.json".to_owned(),
            Self::Picture(number) => format!("column-{number}.svg"),
        }
    }

    /// Returns the download's media type and content, or `None` for a column without a chart.
    pub fn of(
        self,
        Given { answered, warnings, .. }: &Given,
        answer: &Answer,
    ) -> Option<(&'static str, String)> {
        match self {
            Self::Csv => Some(("text/csv; charset=utf-8", show::csv(answer))),
            Self::Json => Some(("application/json", show::json(answer, warnings))),
            Self::Picture(number) => {
                let (_, chart) =
                    charts(answered, answer).into_iter().find(|(at, _)| at + 1 == number)?;
                // A downloaded image must be understandable without its page.
                let (spec, agencies) = (answered.spec(), answered.agencies(None));
                let source =
                    format!("Dataset {} of {agencies}, on {}.", spec.dataset, answered.day());
                let mut below = vec![source, spec.purpose().into_owned()];
                below.extend(has_intervals(&chart).then(|| INTERVALS.to_owned()));
                below.extend(warnings.iter().map(|warning| format!("Warning: {warning}.")));
                Some(("image/svg+xml", chart.picture(&below)))
            }
        }
    }
}

/// Renders an answer in two parts: its figures, and a footer with the download links and the charted data as a table.
pub fn answer(answered: &Answered, answer: &Answer) -> (Markup, Markup) {
    let charts = charts(answered, answer);
    let address = |file: File| format!("/answers/{}/{}", answered.job, file.name());
    let table = cells("The answer", &show::cells(answer));
    let has_groups = answered.spec().query.as_ref().is_some_and(|query| !query.groups.is_empty());
    let figures = html! {
        @if answer.rows.is_empty() {
            p { "No group matches the query, or none is large enough to be shown." }
        } @else if charts.is_empty() {
            (table)
        } @else if !has_groups {
            (tiles(&charts.iter().filter_map(|(_, chart)| tile(chart)).collect::<Vec<_>>()))
            (table)
        } @else {
            @for (at, chart) in charts.iter().take(CHARTS) {
                h3 { (chart.title) }
                (PreEscaped(chart.html(&format!("column-{at}"))))
            }
            @if charts.iter().any(|(_, chart)| has_intervals(chart)) { p.note { (INTERVALS) } }
        }
    };
    let files = html! {
        p.actions {
            span { "Download:" }
            a href=(address(File::Csv)) { "CSV" }
            a href=(address(File::Json)) { "JSON" }
            @for (at, _) in &charts {
                a href=(address(File::Picture(at + 1))) { "Chart of " (answer.columns.get(*at).map_or("", String::as_str)) }
            }
        }
        @if has_groups && !charts.is_empty() {
            details open[answer.rows.len() <= OPEN] { summary { "All figures as a table" } (table) }
        }
    };
    (figures, files)
}

fn charts(answered: &Answered, answer: &Answer) -> Vec<(usize, Chart)> {
    let query = answered.spec().query.as_ref();
    query.map(|query| charts::of(query, answer)).unwrap_or_default()
}

fn has_intervals(chart: &Chart) -> bool {
    chart.marks.iter().any(|mark| !mark.interval.is_empty())
}

/// Returns the tile for an ungrouped aggregate.
fn tile(chart: &Chart) -> Option<Tile> {
    let mark = chart.marks.first()?;
    let words = match mark.interval.as_str() {
        "" => chart.title.clone(),
        interval => format!("{}, {interval}", chart.title),
    };
    Some(Tile { number: mark.shown.clone(), words, ..Tile::default() })
}
