//! Measures the elapsed time and the processor time of each step of a test run.

use std::fmt;
use std::time::{Duration, Instant};

use nix::sys::resource::{UsageWho, getrusage};
use nix::sys::time::TimeValLike as _;

use crate::support::machine::processor_name;
use crate::support::ui;

/// The times of the steps that have run.
#[derive(Debug, Default)]
pub(super) struct Timings {
    steps: Vec<StepTime>,
    /// The text that precedes the titles of the current part's steps.
    prefix: String,
}

#[derive(Debug)]
struct StepTime {
    title: String,
    elapsed: Duration,
    /// The time of all child processes that ended during the step, including installations in the background.
    processor: Duration,
}

impl Timings {
    /// Labels the following steps with a part's name.
    pub(super) fn begin_part(&mut self, name: &str) {
        self.prefix = format!("{name}: ");
    }

    /// Runs a step and records its times, whether or not it succeeds.
    pub(super) fn measure<T>(&mut self, title: &str, step: impl FnOnce() -> T) -> T {
        let (start, processor_before) = (Instant::now(), processor_time_of_children());
        let result = step();
        let processor = processor_time_of_children().saturating_sub(processor_before);
        let title = format!("{}{title}", self.prefix);
        self.steps.push(StepTime { title, elapsed: start.elapsed(), processor });
        result
    }
}

impl fmt::Display for Timings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let total = StepTime {
            title: "total".to_owned(),
            elapsed: self.steps.iter().map(|step| step.elapsed).sum(),
            processor: self.steps.iter().map(|step| step.processor).sum(),
        };
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        writeln!(f, "Times on {cores} cores of {}:", processor_name())?;
        write!(f, "  {:36} {:>12} {:>12}", "step", "elapsed", "processor")?;
        for StepTime { title, elapsed, processor } in self.steps.iter().chain([&total]) {
            let [elapsed, processor] = [*elapsed, *processor].map(ui::format_duration);
            write!(f, "\n  {title:36} {elapsed:>12} {processor:>12}")?;
        }
        Ok(())
    }
}

/// Returns the user and system time of all child processes that have been waited for.
fn processor_time_of_children() -> Duration {
    let Ok(usage) = getrusage(UsageWho::RUSAGE_CHILDREN) else { return Duration::ZERO };
    let microseconds = (usage.user_time() + usage.system_time()).num_microseconds();
    Duration::from_micros(microseconds.try_into().unwrap_or_default())
}
