//! The participation chart, which shows the agencies in each round's sum.

use tributary_render::svg::{Scale, Svg};

use crate::summary::Summary;

const WIDTH: f64 = 960.0;
const PLOT_LEFT: f64 = 130.0;
const PLOT_RIGHT: f64 = 860.0;

/// Whether an agency's vector is in a round's sum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    /// The agency's vector is in the sum.
    Survived,
    /// The agency was invited and dropped out.
    DroppedOut,
    /// The agency was not invited.
    NotInvited,
}

/// The rounds `[from, to)`, during which an agency's presence does not change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PresenceSpan {
    /// The agency's presence in these rounds.
    pub presence: Presence,
    /// First round.
    pub from: u32,
    /// One past the last round.
    pub to: u32,
}

/// Renders the chart as SVG.
pub fn render(summary: &Summary) -> String {
    let row_height = (560.0 / summary.agencies.len().max(1) as f64).clamp(7.0, 24.0);
    let x = Scale::new((0.0, f64::from(summary.rounds)), (PLOT_LEFT, PLOT_RIGHT));
    let bottom = row_height * summary.agencies.len() as f64 + 4.0;
    let mut svg = Svg::new(WIDTH, bottom + 46.0);
    for (i, agency) in summary.agencies.iter().enumerate() {
        let y = 4.0 + row_height * i as f64;
        for PresenceSpan { presence, from, to } in presence_spans(summary, agency) {
            let (class, words) = match presence {
                Presence::Survived => ("f-in", "in the sum"),
                Presence::DroppedOut => ("f-lost", "dropped out during the round"),
                Presence::NotInvited => ("f-away", "offline or not invited"),
            };
            let rounds = if to == from + 1 {
                format!("round {from}")
            } else {
                format!("rounds {from} to {}", to - 1)
            };
            let (left, right) = (x.at(f64::from(from)), x.at(f64::from(to)));
            // Enforce a minimum width, so that one dropout among hundreds of rounds stays visible.
            let width = if presence == Presence::DroppedOut {
                (right - left).max(4.0)
            } else {
                right - left
            };
            let tip = format!("{agency}, {rounds}: {words}");
            svg.rect(class, (left, y + 1.5), (width, row_height - 3.0), 1.5, &tip);
        }
        // Label a row only if it is tall enough for a line of text.
        if row_height >= 11.0 {
            svg.text("strong", (PLOT_LEFT - 12.0, y + row_height / 2.0 + 4.5), "end", agency);
            let count = format!("{} of {}", summary.rounds_survived(agency), summary.rounds);
            svg.text("", (PLOT_RIGHT + 12.0, y + row_height / 2.0 + 4.5), "start", &count);
        }
    }
    for tick in x.ticks(8) {
        svg.text("", (x.at(tick), bottom + 20.0), "middle", &format!("{tick:.0}"));
    }
    svg.text("", (f64::midpoint(PLOT_LEFT, PLOT_RIGHT), bottom + 40.0), "middle", "secure rounds");
    let full_rounds =
        summary.survivors.iter().filter(|round| round.len() == summary.agencies.len()).count();
    let description = format!(
        "{full_rounds} of {} rounds included every agency; incidents are listed below.",
        summary.rounds
    );
    svg.finish("chart", "strip", "Agencies in each round's sum", &description)
}

/// Returns an agency's presence by round, merging consecutive rounds with the same presence into one span.
pub fn presence_spans(summary: &Summary, agency: &str) -> Vec<PresenceSpan> {
    let mut out: Vec<PresenceSpan> = Vec::new();
    for (round, survivors) in summary.survivors.iter().enumerate() {
        let round = round as u32;
        let dropped =
            summary.dropped.get(&round).is_some_and(|names| names.iter().any(|n| n == agency));
        let presence = match (survivors.iter().any(|n| n == agency), dropped) {
            (true, _) => Presence::Survived,
            (false, true) => Presence::DroppedOut,
            (false, false) => Presence::NotInvited,
        };
        match out.last_mut() {
            Some(last) if last.presence == presence => last.to = round + 1,
            _ => out.push(PresenceSpan { presence, from: round, to: round + 1 }),
        }
    }
    out
}
