//! Renders releases for the portal and the desk: a model's state, and the versions of each name.
//!
//! This module does not decide who may see a release, or who may change its state.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use maud::{Markup, html};
use tributary_render::{Column, Tone, badge, nowrap, table};

use super::{CURRENT, Release};

/// Says why a list of versions is no ranking.
const NO_RANKING: &str = "Each version was measured on its own job's records, so these figures do not show which \
    version is better. Only a comparison on the same records does.";

/// One version in a list of models.
pub struct VersionRow {
    /// The release.
    pub release: Release,
    /// The address of the model's page.
    pub link: String,
    /// The cells of the site's own columns.
    pub cells: Vec<Markup>,
}

/// Renders a section for each name, with its versions from the newest to the oldest. `headings` are those of the site's
/// own columns.
pub fn sections(rows: &[VersionRow], headings: &[&str]) -> Markup {
    let mut by_name: BTreeMap<&str, Vec<&VersionRow>> = BTreeMap::new();
    for row in rows {
        by_name.entry(&row.release.name).or_default().push(row);
    }
    for versions in by_name.values_mut() {
        versions.sort_by_key(|row| Reverse(row.release.version));
    }
    let shared = ["version", "state", "quality, with its 95\u{a0}% interval"];
    let columns: Vec<Column<'_>> =
        shared.iter().chain(headings).copied().map(Column::Text).collect();
    html! { @for (name, versions) in &by_name { (section(name, versions, &columns)) } }
}

/// Renders the badge of a release's standing among its versions, and a second one after a withdrawal of data.
pub fn badges(release: &Release) -> Markup {
    let standings = [
        (release.recall.is_some(), Tone::Failure, "recalled"),
        (!release.finished, Tone::Incomplete, "unfinished"),
        (release.candidate, Tone::Busy, "candidate"),
        (!release.is_current(), Tone::Plain, "superseded"),
    ];
    let standing = standings.into_iter().find(|(applies, ..)| *applies);
    let (_, tone, label) = standing.unwrap_or((true, Tone::Success, "current"));
    html! {
        (badge(tone, label))
        @if !release.withdrawn.is_empty() { " " (badge(Tone::Waiting, "affected by withdrawal")) }
    }
}

/// Renders the line with which the page of a model states its release's state, followed by `links`.
pub fn state_line(release: &Release, links: &Markup) -> Markup {
    html! {
        p.problem[release.needs_attention()] { (badges(release)) " State: " (release.to_string()) ". " (links) }
    }
}

fn section(name: &str, versions: &[&VersionRow], columns: &[Column<'_>]) -> Markup {
    let current = versions.iter().find(|row| row.release.is_current());
    let measured = versions.iter().filter(|row| !row.release.quality.is_empty()).count();
    let rows: Vec<Vec<Markup>> = versions.iter().map(|row| cells(row)).collect();
    html! {
        section.versions {
            h2 { (name) }
            @if let Some(row) = current {
                p { "Programs that use " code { (name) (CURRENT) } " get version " (row.release.version) "." }
            } @else {
                p.problem { "No version is current, so programs that use " code { (name) (CURRENT) } " fail." }
            }
            (table(&format!("Versions of {name}, newest first"), columns, &rows))
            @if measured > 1 { p.note { (NO_RANKING) } }
        }
    }
}

fn cells(VersionRow { release, link, cells }: &VersionRow) -> Vec<Markup> {
    let is_explained_by_badge = release.candidate
        || !release.finished
        || (release.is_current() && release.promotion.is_none());
    let has_cause =
        release.needs_attention() || release.withheld.is_some() || !is_explained_by_badge;
    let shared = [
        html! {
            div {
                a href=(link) { (nowrap(&release.address())) }
                div.note { (nowrap(&release.date)) }
                div.note { (nowrap(&release.job)) }
            }
        },
        html! { div { (badges(release)) @if has_cause { div.note { (release.describe_state()) } } } },
        html! {
            div {
                @if release.quality.is_empty() { span.note { "not available" } } @else { (release.quality) }
                @if !release.measured_on.is_empty() { div.note { "on " (release.measured_on) } }
            }
        },
    ];
    shared.into_iter().chain(cells.iter().cloned()).collect()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::release_list::Recall;

    fn release(name: &str, version: u32) -> Release {
        Release { name: name.into(), version, finished: true, ..Release::default() }
    }

    #[test]
    fn every_state_has_a_look_of_its_own() {
        let recall = Recall { job: String::new(), date: String::new(), reason: String::new() };
        let current = || release("toy", 1);
        let states = [
            (current(), "current"),
            (Release { candidate: true, superseded_by: Some(2), ..current() }, "candidate"),
            (Release { superseded_by: Some(2), ..current() }, "superseded"),
            (Release { recall: Some(recall), ..current() }, "recalled"),
            (Release { finished: false, superseded_by: Some(2), ..current() }, "unfinished"),
            (Release { withdrawn: [String::new()].into(), ..current() }, "affected by withdrawal"),
        ];
        let classes = states.map(|(release, label)| {
            let shown = badges(&release).into_string();
            let before = shown.strip_suffix(&format!(">{label}</span>")).expect(&shown);
            before.rsplit("class=").next().unwrap().to_owned()
        });
        assert_eq!(BTreeSet::from(classes).len(), 6);
    }

    #[test]
    fn versions_are_grouped_by_name_and_not_offered_as_a_ranking() {
        let measured = |release, records: &str| Release {
            quality: "AUC 0.700 (0.629 to 0.771)".into(),
            measured_on: records.into(),
            ..release
        };
        let releases = [
            measured(release("stays", 1), "records of 2025"),
            Release { finished: false, ..release("<b>", 1) },
            measured(Release { superseded_by: Some(1), ..release("stays", 2) }, "records of 2026"),
        ];
        let rows =
            releases.map(|release| VersionRow { release, link: String::new(), cells: Vec::new() });
        let page = sections(&rows, &[]).into_string();
        let parts = [
            "&lt;b&gt;",
            "No version is current",
            "get version 1",
            "stays@2",
            "on records of 2026",
            "stays@1",
            "on records of 2025",
            "do not show which",
        ];
        assert!(parts.map(|part| page.find(part).expect(part)).is_sorted(), "{page}");
    }
}
