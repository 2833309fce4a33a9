//! A researcher's query or analysis in progress, with the data stewards who approve it when it waits for them.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tributary_launcher::{Process, interrupt};

use super::Summary;
use super::agency::{DATASET, PATIENCE};
use super::federation::Federation;

/// The default noise multiplier of a query.
pub(super) const DEFAULT_NOISE: f64 = 20.0;

/// The end of the line in which the command reports that an agency waits for its data steward.
const WAITS_FOR_STEWARD: &str = " is waiting for approval: its data steward must review the query";

/// A running command of the researcher.
pub(super) struct Client {
    process: Process,
    /// The number of lines of its output that have been read.
    lines_read: usize,
    /// The agencies that have waited for their data steward, in any of the command's jobs.
    pub(super) deferring: BTreeSet<String>,
    /// Those of them that have waited because the job did not have their standing set of agencies.
    pub(super) with_other_set: BTreeSet<String>,
}

impl Client {
    /// Starts a count of all rows.
    pub(super) fn count_rows(federation: &Federation, noise: f64) -> Result<Self> {
        let (sql, noise) = (format!("SELECT COUNT(*) FROM {DATASET}"), noise.to_string());
        Self::start(
            federation,
            &["query", "--again", "--format", "report", "--noise", &noise, &sql],
        )
    }

    /// Starts a command.
    pub(super) fn start(federation: &Federation, words: &[&str]) -> Result<Self> {
        let log = federation.logs.join("researcher.log");
        let process =
            Process::spawn("the researcher's command", &mut federation.researcher(words), &log)?;
        Ok(Self {
            process,
            lines_read: 0,
            deferring: BTreeSet::new(),
            with_other_set: BTreeSet::new(),
        })
    }

    /// Returns the command's output so far, on both streams.
    pub(super) fn output(&self) -> String {
        self.process.log()
    }

    /// Waits until `is_reached` holds or the command ends, and returns whether it still runs.
    pub(super) fn run_until(
        &mut self,
        federation: &mut Federation,
        summary: &mut Summary,
        is_reached: impl Fn(&Self, &Federation) -> bool,
    ) -> Result<bool> {
        let started = Instant::now();
        loop {
            let has_ended = self.process.exit_status().is_some();
            let output = self.output();
            let lines = output.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n'));
            for line in lines.skip(self.lines_read) {
                self.lines_read += 1;
                let Some(name) = line.strip_suffix(WAITS_FOR_STEWARD) else { continue };
                self.deferring.insert(name.to_owned());
                if federation
                    .agency(name)?
                    .call("study list --all --json")?
                    .contains("standing set")
                {
                    self.with_other_set.insert(name.to_owned());
                }
                summary.approvals += federation.agency(name)?.approve_requests()?;
            }
            if has_ended || is_reached(self, federation) {
                return Ok(!has_ended);
            }
            ensure!(
                started.elapsed() < PATIENCE,
                "the researcher's command does not end:\n{output}"
            );
            interrupt::sleep(Duration::from_millis(15))?;
        }
    }

    /// Waits for the end of the command, and returns its JSON result, or `None` if too few agencies were available. Any
    /// other failure is an error.
    pub(super) fn finish(
        &mut self,
        federation: &mut Federation,
        summary: &mut Summary,
    ) -> Result<Option<Value>> {
        self.run_until(federation, summary, |_, _| false)?;
        let output = self.output();
        if !self.process.exit_status().is_some_and(|status| status.success()) {
            ensure!(output.contains(" required agencies "), "the command failed:\n{output}");
            return Ok(None);
        }
        let json = output.find("\n{").and_then(|start| output.get(start..)).unwrap_or_default();
        let result = serde_json::Deserializer::from_str(json).into_iter::<Value>().next();
        result.and_then(Result::ok).map(Some).with_context(|| format!("no result in:\n{output}"))
    }
}

/// Returns the agencies that a result covers.
pub(super) fn covered(result: &Value) -> Vec<&str> {
    result["covered"].as_array().into_iter().flatten().filter_map(Value::as_str).collect()
}

/// Records that each agency in a result has contributed to sums of this cost.
pub(super) fn record_cost(federation: &mut Federation, result: &Value, cost: f64) -> Result<()> {
    for name in covered(result) {
        federation.agency(name)?.contributed += cost;
    }
    Ok(())
}
