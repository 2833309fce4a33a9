//! The summaries of running jobs as metrics. Both daemons export them under the same names, after their own prefix.

use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use tributary_wire::summary::JobProgress;

use super::{MetricSet, gauge_value};

type Gauges = Family<Vec<(&'static str, String)>, Gauge>;

/// The metrics, each with the label `job_id`.
#[derive(Debug)]
pub struct JobGauges {
    round: Gauges,
    rounds: Gauges,
    remaining: Gauges,
    stands_still: Gauges,
    waits: Gauges,
    slowest: Gauges,
}

impl JobGauges {
    /// Registers the metrics, without samples.
    pub fn new(set: &mut MetricSet) -> Self {
        Self {
            round: set.register("status_round", "Certified rounds of a training job"),
            rounds: set.register("status_rounds", "Planned rounds of a training job"),
            remaining: set.register(
                "status_remaining_seconds",
                "Time that the remaining rounds take at the recent pace; no sample unless the job advances",
            ),
            stands_still: set.register(
                "status_stands_still",
                "Whether a training job cannot go on until a steward or an operator acts",
            ),
            waits: set.register("status_waits", "What a training job waits for, by cause and agency"),
            slowest: set.register(
                "status_slowest",
                "The agency for which a training job's recent rounds have mostly waited",
            ),
        }
    }

    /// Replaces all samples.
    pub fn set(&self, jobs: &[JobProgress]) {
        let Self { round, rounds, remaining, stands_still, waits, slowest } = self;
        for family in [round, rounds, remaining, stands_still, waits, slowest] {
            family.clear();
        }
        for JobProgress { id, summary, .. } in jobs {
            let put = |family: &Gauges, labels: &[(&'static str, &str)], value: i64| {
                let mut all = vec![("job_id", id.clone())];
                all.extend(labels.iter().map(|(name, text)| (*name, (*text).to_owned())));
                family.get_or_create(&all).set(value);
            };
            put(round, &[], summary.round.into());
            put(rounds, &[], summary.rounds.into());
            put(stands_still, &[], summary.stands_still.into());
            if summary.remaining_seconds.is_some() {
                put(remaining, &[], gauge_value(summary.remaining_seconds));
            }
            if let Some(agency) = &summary.slowest {
                put(slowest, &[("agency", agency.as_str())], 1);
            }
            for wait in &summary.waits {
                let cause = ("cause", wait.cause.code());
                if wait.agencies.is_empty() {
                    put(waits, &[cause], 1);
                }
                for agency in &wait.agencies {
                    put(waits, &[cause, ("agency", agency.as_str())], 1);
                }
            }
        }
    }
}
