//! Status indicators: number tiles, badges, progress bars and step lists.
//!
//! Colour is never the only way in which information is conveyed.

use maud::{Markup, html};

/// A prominent number with a label.
#[derive(Debug, Clone, Default)]
pub struct Tile {
    /// The formatted number.
    pub number: String,
    /// The label.
    pub words: String,
    /// URL of a page with details. May be empty.
    pub address: String,
}

/// The colour category of a status badge.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tone {
    /// Neutral.
    Plain,
    /// In progress.
    Busy,
    /// Successful.
    Success,
    /// Waiting for an action.
    Waiting,
    /// Ended before it was complete.
    Incomplete,
    /// Failed.
    Failure,
}

/// The state of one step in a sequence.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// The step is complete.
    Done,
    /// The step is in progress.
    Current,
    /// The sequence ended at this step.
    Failed,
    /// The step has not been reached.
    Pending,
}

/// Renders a row of tiles.
pub fn tiles(tiles: &[Tile]) -> Markup {
    html! {
        div.tiles {
            @for Tile { number, words, address } in tiles {
                @let tile = html! { b { (number) } " " span { (words) } };
                @if address.is_empty() { div.figure { (tile) } } @else { a.figure href=(address) { (tile) } }
            }
        }
    }
}

/// Renders a short status badge.
pub fn badge(tone: Tone, text: &str) -> Markup {
    let class = match tone {
        Tone::Plain => "badge",
        Tone::Busy => "badge busy",
        Tone::Success => "badge good",
        Tone::Waiting => "badge waits",
        Tone::Incomplete => "badge partial",
        Tone::Failure => "badge bad",
    };
    html! { span class=(class) { (text) } }
}

/// Renders a labelled progress bar for the fraction `done / total`.
pub fn progress(caption: &str, done: f64, total: f64) -> Markup {
    let share = if total > 0.0 && done > 0.0 { (done / total).min(1.0) } else { 0.0 };
    html! {
        label.progress { span { (caption) } progress max="1" value=(format!("{share:.3}")) {} }
    }
}

/// Renders an ordered list of steps with their states.
pub fn steps(label: &str, steps: &[(&str, Step)]) -> Markup {
    html! {
        ol.steps aria-label=(label) {
            @for (name, step) in steps {
                @let (class, state_text) = match step {
                    Step::Done => ("done", "done"),
                    Step::Current => ("now", "now"),
                    Step::Failed => ("failed", "ended here"),
                    Step::Pending => ("ahead", "not reached"),
                };
                li class=(class) aria-current=[(*step == Step::Current).then_some("step")] {
                    (name) " " small { (state_text) }
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_clamped_between_zero_and_one() {
        for (done, all, share) in [
            (1.0, 4.0, "0.250"),
            (9.0, 4.0, "1.000"),
            (0.0, 0.0, "0.000"),
            (f64::NAN, 1.0, "0.000"),
        ] {
            let bar = progress("<a>", done, all).into_string();
            assert!(bar.contains(&format!("value=\"{share}\"")) && bar.contains("&lt;a&gt;"));
        }
    }

    #[test]
    fn indicators_give_their_state_as_text() {
        let step_list =
            steps("Way", &[("a", Step::Done), ("b", Step::Current), ("c", Step::Pending)]);
        let step_list = step_list.into_string();
        assert!(step_list.contains("aria-current=\"step\">b <small>now</small>"), "{step_list}");
        assert_eq!(step_list.matches("aria-current").count(), 1);
        let tile = |address: &str| Tile {
            number: "3".into(),
            words: "<run>".into(),
            address: address.into(),
        };
        let both = tiles(&[tile("/jobs"), tile("")]).into_string();
        assert_eq!((both.matches("<a ").count(), both.matches("&lt;run&gt;").count()), (1, 2));
        assert!(badge(Tone::Failure, "<no>").into_string().contains("bad\">&lt;no&gt;"));
    }
}
