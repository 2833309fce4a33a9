//! Warns a submitter whose study ends before the job is expected to. The estimate uses only public numbers.

use tributary_catalogue::Study;
use tributary_job::plan::Needs;
use tributary_job::{JobSpec, Plan};
use tributary_messages::{Diagnostic, warning};
use tributary_value::calendar::format_utc_date;

use super::is_over;

/// The assumed time for a round's messages and durable writes between distant agencies.
const SECONDS_PER_ROUND: f64 = 2.0;

/// Returns a warning if a training job that begins at the Unix time `now` would outlast its study. `declared` has the
/// agencies' declared records, if they are known.
pub(crate) fn deadline_warning(
    study: &Study,
    (spec, plan): (&JobSpec, &Plan),
    declared: &[u64],
    now: i64,
) -> Option<Diagnostic> {
    if spec.is_query() || is_over(study, now) {
        return None;
    }
    let seconds = SECONDS_PER_ROUND * f64::from(plan.rounds)
        + computing_seconds(spec, declared).unwrap_or(0.0);
    // The conversion saturates, which keeps the date within the calendar.
    let end = now.saturating_add((seconds as u32).into());
    is_over(study, end).then(|| {
        warning!(
            "study_ends_early",
            "the study's last day is {} (UTC), but the job may run until {}; it would be held until stewards \
             approve it again. To avoid that, use a longer study (`tributary study request --until`)",
            study.until,
            format_utc_date(end)
        )
    })
}

/// Estimates how long the largest agency computes, if its texts are long.
fn computing_seconds(spec: &JobSpec, declared: &[u64]) -> Option<f64> {
    if declared.is_empty() {
        return None;
    }
    let plan = Plan::expected(spec, declared, false).ok()?;
    Some(Needs::of_largest(spec, &plan, declared, &[])?.seconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_job_that_outlasts_its_study_gets_a_warning() {
        let study =
            Study { until: "1970-01-02".into(), ..crate::fixtures::studies::approved(&[]).study };
        let warning = |job: &str, seconds_left: i64| {
            let spec = JobSpec::from_toml(job).unwrap();
            let declared = vec![10_000; spec.agencies.len()];
            let plan = Plan::expected(&spec, &declared, false).unwrap();
            deadline_warning(&study, (&spec, &plan), &declared, 2 * 86_400 - seconds_left)
        };
        let small = include_str!("../../../../simulations/scenarios/toy-job.toml");
        let large =
            include_str!("../../../../proto/job-spec/src/family/transformers/llama-8b.toml");
        assert!(warning(small, 3).unwrap().text.contains("may run until 1970-01-03"));
        assert_eq!((warning(small, 86_400), warning(small, 0)), (None, None));
        assert!(warning(&large.replace("rounds = 10", "rounds = 100"), 86_400).is_some());
    }
}
