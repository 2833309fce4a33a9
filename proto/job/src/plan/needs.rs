//! The time, memory and disk of a training job at one agency, as plans and a steward's brief state them.

use serde::Serialize;
use tributary_dp::Unit;

use super::{JobTime, Placement, Plan, SHORT_TEXT_TOKENS, TableSize};
use crate::spec::JobSpec;

/// What a training job needs at one agency.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct Needs {
    /// Seconds of the whole job. Texts of unknown length count as the longest that the job reads.
    pub seconds: f64,
    /// The part of `seconds` that prepares the model and the records.
    pub preparation_seconds: f64,
    /// Seconds of the whole job on short texts, if the lengths of the texts are unknown.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub seconds_with_short_texts: Option<f64>,
    /// Main memory in MiB.
    pub memory_mib: u64,
    /// Disk space in MiB, for the job's state and its prepared records.
    pub disk_mib: u64,
    /// Where the records are kept.
    pub placement: Placement,
    /// Whether `seconds` applies to each window of an average text, because nothing limits their number.
    #[serde(skip)]
    is_per_window: bool,
}

impl Needs {
    /// Estimates the needs of a node without a GPU; `None` for a query. `trial_seconds` is as in [`JobTime::at_node`].
    #[must_use]
    pub fn new(
        spec: &JobSpec,
        plan: &Plan,
        table: &TableSize,
        placement: Placement,
        trial_seconds: Option<f64>,
    ) -> Option<Self> {
        let time = JobTime::new(spec, plan)?.at_node(placement, trial_seconds);
        let prepared =
            plan.prepared_bytes(spec, table.declared()).filter(|_| placement == Placement::Disk);
        let short_texts = time.short_texts(table.declared()).filter(|_| table.tokens.is_none());
        Some(Self {
            seconds: time.job_seconds(table),
            preparation_seconds: time.preparation_seconds(table),
            is_per_window: short_texts.is_some()
                && spec.data.has_documents()
                && plan.main().unit == Unit::Silo,
            seconds_with_short_texts: short_texts.map(|short| time.job_seconds(&short)),
            memory_mib: plan.cpu_memory_mib(spec, table, placement),
            disk_mib: plan
                .state_disk_bytes(spec)
                .saturating_add(prepared.unwrap_or(0))
                .div_ceil(1 << 20),
            placement,
        })
    }

    /// Estimates the needs of the agency with the most work, if its node has room on disk for texts and pictures. `tables` are
    /// the agencies' tables, or empty if only their `declared` records are known.
    #[must_use]
    pub fn of_largest(
        spec: &JobSpec,
        plan: &Plan,
        declared: &[u64],
        tables: &[TableSize],
    ) -> Option<Self> {
        let table = JobTime::new(spec, plan)?.largest_table(declared, tables);
        let placement = Placement::choose(plan.prepared_bytes(spec, 0), Some(u64::MAX), 0);
        Self::new(spec, plan, &table, placement, None)
    }

    /// Describes the time, as in "about 12 min, including about 40 s of preparation".
    #[must_use]
    pub fn describe_time(&self) -> String {
        let (whole, preparation) =
            (describe_seconds(self.seconds), describe_seconds(self.preparation_seconds));
        let scope = if self.is_per_window { " per window of an average text" } else { "" };
        let time = format!("{whole}{scope}, including {preparation} of preparation");
        match self.seconds_with_short_texts.map(describe_seconds).filter(|short| *short != whole) {
            Some(short) => {
                format!("at most {time}, or {short} with texts of {SHORT_TEXT_TOKENS} tokens")
            }
            None => time,
        }
    }

    /// Describes the memory and the disk space.
    #[must_use]
    pub fn describe_space(&self) -> String {
        format!(
            "{} of memory and {} of disk",
            describe_mib(self.memory_mib),
            describe_mib(self.disk_mib)
        )
    }
}

/// Describes an estimated time, as in "about 12 min".
#[must_use]
pub fn describe_seconds(seconds: f64) -> String {
    match seconds {
        ..90.0 => format!("about {:.0} s", seconds.ceil()),
        90.0..5400.0 => format!("about {:.0} min", seconds / 60.0),
        5400.0..36_000.0 => format!("about {:.1} h", seconds / 3600.0),
        _ => format!("about {:.0} h", seconds / 3600.0),
    }
}

/// Describes an estimated size in the unit of a node's limits.
#[must_use]
pub fn describe_mib(mib: u64) -> String {
    format!("about {mib} MiB")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::tests::{CLASSIFIER, JOB, planned};

    #[test]
    fn the_needs_are_those_of_the_largest_agency() {
        for (job, placement) in [
            (JOB, Placement::Memory),
            (CLASSIFIER, Placement::Disk),
            (
                include_str!("../../../job-spec/src/family/graph/samples/digits-cnn.toml"),
                Placement::Memory,
            ),
            (
                include_str!("../../../job-spec/src/family/transformers/llama-8b.toml"),
                Placement::Disk,
            ),
        ] {
            let (spec, plan) = planned(job, 1000);
            let [small, large] = [1000, 1_000_000]
                .map(|records| Needs::of_largest(&spec, &plan, &[10, records, 10], &[]).unwrap());
            assert!(small.preparation_seconds < large.preparation_seconds, "{large:?}");
            assert!(
                large.preparation_seconds < large.seconds && small.memory_mib < large.memory_mib
            );
            assert_eq!(large.placement, placement);
            assert_eq!(small.disk_mib < large.disk_mib, placement == Placement::Disk);
            assert_eq!(large.describe_time().starts_with("at most"), spec.data.text.is_some());
        }
    }

    #[test]
    fn a_time_has_the_largest_suitable_unit() {
        assert_eq!(
            [0.2, 720.0, 9000.0].map(describe_seconds),
            ["about 1 s", "about 12 min", "about 2.5 h"]
        );
    }
}
