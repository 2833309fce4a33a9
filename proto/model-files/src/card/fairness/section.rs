//! Renders fairness results for model cards, terminals, portal pages and reports.

use std::fmt;

use tributary_job::Wording;
use tributary_job::evaluation::Interval;
use tributary_job::fairness::{GateResult, GateSpec, GroupFigures};
use tributary_job::spec::printable;
use tributary_render::groups::{Bar, bars};
use tributary_render::{Section, Text, escape_markdown, format_sections};

use super::criteria::verdict_name;
use super::{Fairness, Line};

impl Fairness {
    /// Returns the model card's section. The verdicts of individual criteria are not bold, because verification
    /// requires previously written cards to match this text exactly.
    pub(in crate::card) fn card_section(&self, wording: Wording) -> Section {
        self.groups_section(true, wording, str::to_owned)
    }

    /// Returns all sections, including the attribution, which names each agency with its estimated effect on the
    /// differences between groups.
    #[must_use]
    pub fn sections(&self) -> Vec<Section> {
        let groups = self.groups_section(false, Wording::Standard, |word| format!("**{word}**"));
        let agencies = self.attribution_table().zip(self.attribution_explanation());
        let agencies = agencies.map(|(table, [introduction, limits])| {
            Section::new(table.title.clone()).paragraph(introduction).table(table).paragraph(limits)
        });
        [groups].into_iter().chain(agencies).collect()
    }

    /// Builds the section that compares the groups. `is_released` is set for readers who already have the model.
    fn groups_section(
        &self,
        is_released: bool,
        wording: Wording,
        style_verdict: impl Fn(&str) -> String,
    ) -> Section {
        let line = |line: Line| {
            let remedy = line.remedy.map(|remedy| format!(" ({})", escape_markdown(&remedy)));
            let verdict = style_verdict(verdict_name(line.verdict));
            Text::from_markdown(format!(
                "{}: {verdict}{}",
                escape_markdown(&line.text),
                remedy.unwrap_or_default()
            ))
        };
        // Scripts search model cards for this heading, as the tutorial does.
        let section = Section::new("Groups of people")
            .paragraph(Text::from_markdown(format!("**{}.**", self.verdict_sentence_in(wording))))
            .paragraphs(self.stated_notes(is_released, wording))
            .list(self.lines().into_iter().map(line))
            .drawings(self.checked.iter().flat_map(bar_charts))
            .paragraph(self.groups_explanation(wording).unwrap_or_default());
        self.group_tables(wording).into_iter().fold(section, Section::table)
    }
}

impl fmt::Display for Fairness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&format_sections(&self.sections()))
    }
}

/// Draws one bar chart per distinct metric and group column in the gate. Returns (title, HTML) pairs.
fn bar_charts(checked: &GateResult) -> Vec<(String, String)> {
    let mut charts: Vec<(String, String)> = Vec::new();
    for GateSpec { metric, by, .. } in checked.lines.iter().map(|line| &line.line) {
        let label = printable(&format!("{} by {by}", metric.name().replace('_', " ")));
        let figures = checked.figures.iter().find(|figures| figures.column == *by);
        let Some(GroupFigures { groups, .. }) = figures else { continue };
        let names: Vec<String> = groups.iter().map(|group| printable(&group.name)).collect();
        let known = names.iter().zip(groups).filter_map(|(name, group)| {
            let Interval { value, low, high } = *group.figures.get(metric)?;
            Some(Bar { name, value, low, high })
        });
        let groups: Vec<Bar<'_>> = known.collect();
        if groups.is_empty() || charts.iter().any(|(title, _)| *title == label) {
            continue;
        }
        let drawing = bars(&format!("groups-{}", charts.len()), &label, &groups);
        charts.push((label, drawing));
    }
    charts
}
