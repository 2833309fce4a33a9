//! The layout of a request's page, which is the same for jobs, queries, studies and projects.

use maud::{Markup, html};
use tributary_render::Section;

use super::findings::Findings;
use super::risk::Risk;
use crate::commands::desk::pages::requests::{explain_state, state_badge};
use crate::commands::requests::RequestStatus;
use crate::consent::Requester;

/// Characters of a text that the summary shows before it folds the rest, so that the summary fits the first screen.
const MAX_SHOWN_CHARS: usize = 320;

/// What a steward reads before deciding.
pub(super) struct Summary<'a> {
    pub(super) status: &'a RequestStatus,
    /// The requester's name at the aggregator, if it is known.
    pub(super) member: Option<&'a str>,
    pub(super) requester: Option<&'a Requester>,
    /// The purpose, in the requester's words.
    pub(super) purpose: String,
    /// What else the request declares about its purpose. May be empty.
    pub(super) declarations: Markup,
    pub(super) computation: String,
    pub(super) columns: String,
    pub(super) budget: String,
    pub(super) risk: Risk,
    /// What leaves the node instead of records.
    pub(super) leaves: String,
    /// Whether the sums have no noise, so that they can show a record although none is sent.
    pub(super) is_exact: bool,
    /// The sections on a study's jobs and on the agency's own texts. May be empty.
    pub(super) texts: Markup,
}

impl Summary<'_> {
    /// Renders the page's content. `decision` has the forms, and `details` are folded below the first screen.
    pub(super) fn render(
        &self,
        findings: &Findings,
        decision: &Markup,
        details: &[Section],
    ) -> Markup {
        // What is unusual comes first and takes room, so less of the rest is shown.
        let room = if findings.has_unusual() { MAX_SHOWN_CHARS * 3 / 4 } else { MAX_SHOWN_CHARS };
        let assurance = if self.is_exact {
            "The sums that leave this node can show single records."
        } else {
            "No record leaves this node."
        };
        let unused = room.saturating_sub(self.purpose.chars().count());
        html! {
            (standing(self.status))
            div.review {
                div {
                    (findings.unusual_section())
                    section id="summary" {
                        h2.unseen { "Summary" }
                        dl {
                            dt { "Who" } dd { (self.who()) }
                            dt { "Why" } dd { (clipped(&self.purpose, room)) @if !self.declarations.0.is_empty() { p.note { (self.declarations) } } }
                            dt { "Computes" } dd { (clipped(&self.computation, room + unused)) }
                            dt { "Columns" } dd { (clipped(&self.columns, room * 3 / 4)) }
                            dt { "Budget" } dd { (self.budget) }
                            dt { "Risk" } dd { (self.risk.sentence) (note(&self.risk.basis)) }
                            dt { "What leaves" } dd { strong { (assurance) } " " (self.leaves) }
                        }
                    }
                    (findings.checks_section())
                }
                (decision)
            }
            (self.texts)
            section { h2 { "Details" } @for section in details { (section.folded()) } }
        }
    }

    fn who(&self) -> Markup {
        let Some(member) = self.member else {
            return html! { "The aggregator has not named the requester: ask the central team." };
        };
        let details = self.requester.iter().flat_map(|requester| &requester.details);
        let mut known: Vec<&str> = Vec::new();
        for text in details.flat_map(|one| [&one.full_name, &one.organisation, &one.email]) {
            if !text.is_empty() && !known.contains(&text.as_str()) {
                known.push(text);
            }
        }
        html! {
            @if known.is_empty() && member == "local" {
                strong { "The central team" } span.note { ", from the aggregator's own machine" }
            } @else if known.is_empty() {
                strong { (member) } span.note { ", whose name and organisation the aggregator does not know" }
            } @else {
                strong { (known.join(", ")) } span.note { " (" (member) "), according to the aggregator" }
            }
        }
    }
}

/// Renders the line below the title: the state, the kind of request, and the reason for the state.
fn standing(status: &RequestStatus) -> Markup {
    let day = status.first_seen.get(..10).unwrap_or(&status.first_seen);
    html! {
        p.standing {
            (state_badge(status)) " A " (status.kind) " on " strong { (status.dataset) } ", received on " (day) ": "
            (explain_state(status))
        }
    }
}

fn note(text: &str) -> Markup {
    html! { @if !text.is_empty() { p.note { (text) } } }
}

/// Renders the first `room` characters of a text, up to the end of a word, and folds the rest.
fn clipped(text: &str, room: usize) -> Markup {
    let Some((limit, _)) = text.char_indices().nth(room) else { return html! { (text) } };
    let (shown, rest) = text.split_at(text.split_at(limit).0.rfind(' ').unwrap_or(limit));
    html! { (shown) " " details { summary { "\u{2026} show the rest" } (rest) } }
}
