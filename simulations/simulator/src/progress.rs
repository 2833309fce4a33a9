//! Progress reporting, as a bar on a terminal or as one JSON line per event.
//!
//! Commands report through this module, independently of the output format.

use std::io::IsTerminal as _;
use std::path::Path;
use std::time::Duration;

use clap::ValueEnum;
use indicatif::{ProgressBar, ProgressStyle};
use serde::Serialize;
use tributary_messages::note;

/// Redraw interval of the bar.
const TICK: Duration = Duration::from_millis(120);

/// How progress is shown.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum ProgressFormat {
    /// A bar on a terminal; silent elsewhere.
    #[default]
    Bar,
    /// One line of JSON on standard error for each event, for other programs to read.
    Json,
    /// No progress output.
    #[value(name = "none")]
    Silent,
}

/// A progress event for JSON output.
#[derive(Debug, Serialize)]
#[serde(tag = "event", rename_all = "snake_case")]
enum Event<'a> {
    /// A short description of the command's current activity.
    Doing { text: &'a str },
    /// The number of certified rounds (`round`) and planned rounds (`of`), the number of agencies in the last round,
    /// the cumulative epsilon, and the newest loss on the test table.
    Round {
        round: u32,
        of: u32,
        agencies: usize,
        #[serde(skip_serializing_if = "Option::is_none")]
        epsilon: Option<f64>,
        #[serde(skip_serializing_if = "Option::is_none")]
        loss: Option<f64>,
    },
    /// All results have been written to the folder `out`. After training, `loss` is the released model's.
    End {
        out: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        loss: Option<f64>,
    },
}

impl Event<'_> {
    fn line(&self) -> String {
        serde_json::to_string(self).unwrap_or_default()
    }
}

/// A progress indicator for one phase.
#[derive(Debug)]
pub struct Progress {
    format: ProgressFormat,
    bar: ProgressBar,
    rounds: u32,
}

/// Prints a note while a bar may be shown. The bar is drawn again below it.
pub fn note(text: &str) {
    if std::io::stderr().is_terminal() && !tributary_messages::events::is_enabled() {
        eprint!("\r\x1b[K");
    }
    note!("progress", "{text}").emit();
}

/// Starts a spinner for a command without a `--progress` option.
pub fn steps() -> Progress {
    ProgressFormat::Bar.steps()
}

impl ProgressFormat {
    /// Starts an indicator for activities of unknown duration.
    pub fn steps(self) -> Progress {
        self.begin(None, "{spinner} {msg}  {elapsed}")
    }

    /// Starts an indicator for secure rounds. The bar is redrawn periodically even before the first round, because
    /// accepting the job and agreeing on keys take a while when there are many agencies.
    pub fn rounds(self, count: u32) -> Progress {
        let template = "{bar:32.blue} round {pos} of {len}  {msg}  {elapsed} ({eta} left)";
        let progress = self.begin(Some(count), template);
        progress.set_message("agencies check the job and agree on keys");
        progress
    }

    /// Reports that all results are in `out`.
    pub fn end(self, out: &Path) {
        self.end_with_loss(out, None);
    }

    /// Reports that all results are in `out`, and the test loss of their model.
    pub fn end_with_loss(self, out: &Path, loss: Option<f64>) {
        self.emit(&Event::End { out: &out.to_string_lossy(), loss });
    }

    fn begin(self, rounds: Option<u32>, template: &str) -> Progress {
        let bar = match rounds {
            _ if self != Self::Bar => ProgressBar::hidden(),
            Some(count) => ProgressBar::new(u64::from(count)),
            None => ProgressBar::new_spinner(),
        };
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style);
        }
        if self == Self::Bar {
            bar.enable_steady_tick(TICK);
        }
        Progress { format: self, bar, rounds: rounds.unwrap_or_default() }
    }

    fn emit(self, event: &Event<'_>) {
        if self == Self::Json {
            eprintln!("{}", event.line());
        }
    }
}

impl Progress {
    /// Reports the command's current activity.
    pub fn set_message(&self, text: impl Into<String>) {
        let text = text.into();
        self.format.emit(&Event::Doing { text: &text });
        self.bar.set_message(text);
    }

    /// Returns whether a terminal or another program receives the progress.
    pub fn is_shown(&self) -> bool {
        self.format == ProgressFormat::Json || !self.bar.is_hidden()
    }

    /// Skips `done` restored rounds without counting them in the time estimate.
    pub fn resume_at(&self, done: u32) {
        self.bar.set_position(u64::from(done));
        self.bar.reset_eta();
    }

    /// Reports `done` certified rounds, the number of agencies in the latest one, the job's cumulative epsilon and
    /// the newest test loss.
    pub fn round(&self, done: u32, agencies: usize, epsilon: Option<f64>, loss: Option<f64>) {
        self.format.emit(&Event::Round { round: done, of: self.rounds, agencies, epsilon, loss });
        let spent = epsilon.map(|epsilon| format!(", epsilon {epsilon:.2}")).unwrap_or_default();
        self.bar.set_position(u64::from(done));
        let loss = loss.map(|loss| format!(", loss {loss:.3}")).unwrap_or_default();
        self.bar.set_message(format!("{agencies} agencies{spent}{loss}"));
    }

    /// Removes the bar from the terminal.
    pub fn finish_and_clear(&self) {
        self.bar.finish_and_clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_events_serialise_as_json_lines() {
        let round =
            |epsilon| Event::Round { round: 7, of: 60, agencies: 50, epsilon, loss: None }.line();
        let line = r#"{"event":"round","round":7,"of":60,"agencies":50,"epsilon":0.41}"#;
        assert_eq!(round(Some(0.41)), line);
        assert_eq!(round(None), r#"{"event":"round","round":7,"of":60,"agencies":50}"#);
        let text = "\"a\"\nb";
        assert_eq!(Event::Doing { text }.line(), r#"{"event":"doing","text":"\"a\"\nb"}"#);
        let out = "target/toy";
        assert_eq!(Event::End { out, loss: None }.line(), r#"{"event":"end","out":"target/toy"}"#);
    }

    #[test]
    fn json_and_silent_formats_hide_the_bar() {
        for form in [ProgressFormat::Json, ProgressFormat::Silent] {
            assert!(form.rounds(3).bar.is_hidden() && form.steps().bar.is_hidden());
        }
    }
}
