//! The demo's final report, read from `summary.json`.

use std::collections::BTreeMap;

use anyhow::{Context, Result};
use serde::Deserialize;
use tributary_installer::files;

use super::crash_schedule::CrashPlan;
use super::{DemoContext, Phases};
use crate::support::ui;

/// Target for the full demo: the maximum AUC gap to the pooled baseline.
const MAX_AUC_GAP: f64 = 0.02;

/// Target for the full demo: the maximum epsilon.
const MAX_EPSILON: f64 = 2.0;

/// The part of `summary.json` that is printed.
#[derive(Debug, Deserialize)]
struct Summary {
    /// For each round, the agencies whose vectors are in its sum.
    survivors: Vec<Vec<String>>,
    test_auc: f64,
    test_accuracy: f64,
    pooled_test_auc: f64,
    /// For each agency, the test AUC of a model trained on that agency's data alone.
    silo_test_auc: BTreeMap<String, f64>,
    epsilon: Option<f64>,
    delta: f64,
    mode: String,
    /// Warnings about the model, such as that it is miscalibrated.
    #[serde(default)]
    remarks: Vec<String>,
}

/// Prints the summary of a run.
pub fn print(
    context: &DemoContext<'_>,
    phases: &Phases,
    crash_plan: Option<&CrashPlan>,
) -> Result<()> {
    let path = context.out.path("summary.json");
    let text = files::read_text(&path)?;
    let summary: Summary =
        serde_json::from_str(&text).with_context(|| format!("cannot parse {}", path.display()))?;
    println!("{}", summary.describe(context.job.agencies.len(), crash_plan));
    if context.job.is_shortened {
        println!("  The run was shortened, so the full demo's targets do not apply.");
    } else {
        println!("{}", summary.verdict());
    }
    println!("\n  Time");
    for phase in ["setup", "build", "enrol", "train", "finish"] {
        println!("    {phase:10} {}", ui::format_duration(phases.duration(phase)));
    }
    let run = ui::format_duration(
        phases.duration("enrol") + phases.duration("train") + phases.duration("finish"),
    );
    println!("    total      {} ({run} after the build)", ui::format_duration(phases.total()));
    println!(
        "\n  Results: {}\n    report.html is the report, summary.json the metrics, model.safetensors the model,\n    \
         rounds.jsonl the signed job log, privacy-statement.json the privacy guarantee.",
        context.out.root().display()
    );
    Ok(())
}

impl Summary {
    fn best_silo(&self) -> Option<(&str, f64)> {
        let silos = self.silo_test_auc.iter().map(|(name, auc)| (name.as_str(), *auc));
        silos.max_by(|(_, a), (_, b)| a.total_cmp(b))
    }

    fn describe(&self, agencies: usize, crash_plan: Option<&CrashPlan>) -> String {
        let mut lines = vec![format!(
            "  {agencies} agencies trained one model in {} secure rounds; no row left its agency.",
            self.survivors.len()
        )];
        lines.push("\n  Test AUC on held-out days".into());
        lines.push(format!(
            "    federated, with privacy       {:.4}  (accuracy {:.4})",
            self.test_auc, self.test_accuracy
        ));
        lines.push(format!("    all data pooled, no privacy   {:.4}", self.pooled_test_auc));
        if let Some((name, auc)) = self.best_silo() {
            lines.push(format!("    best single agency ({name})       {auc:.4}"));
        }
        let worst = self.silo_test_auc.values().copied().fold(f64::INFINITY, f64::min);
        if worst.is_finite() {
            lines.push(format!("    worst single agency           {worst:.4}"));
        }
        lines.push(match self.epsilon {
            Some(epsilon) => format!(
                "\n  Privacy: epsilon {epsilon:.3} at delta {:e} (mode {}), for every record",
                self.delta, self.mode
            ),
            None => format!("\n  Privacy: no differential privacy guarantee (mode {})", self.mode),
        });
        lines.extend(self.remarks.iter().map(|remark| format!("  Note: {remark}")));
        lines.extend(crash_plan.map(|crash_plan| self.describe_crash(crash_plan)));
        lines.join("\n")
    }

    fn describe_crash(&self, crash_plan: &CrashPlan) -> String {
        let CrashPlan {
            victim: agency, kill_at: killed_after, restart_at: restarted_after, ..
        } = crash_plan;
        let absent = self.survivors.iter().filter(|round| !round.contains(agency));
        let is_back = self.survivors.last().is_some_and(|round| round.contains(agency));
        let rejoin_text = if is_back {
            "it took part in the last round"
        } else {
            "it did NOT take part in the last round"
        };
        format!(
            "  The node of {agency} was killed after round {killed_after} and restarted after round \
             {restarted_after}. Rounds completed without it: {}; {rejoin_text}.",
            absent.count()
        )
    }

    fn verdict(&self) -> String {
        let meets_epsilon = self.epsilon.is_some_and(|epsilon| epsilon <= MAX_EPSILON);
        let auc_gap = self.pooled_test_auc - self.test_auc;
        let beats_best_agency = self.best_silo().is_some_and(|(_, best)| self.test_auc > best);
        let status_word = |met: bool| if met { "met   " } else { "MISSED" };
        format!(
            "\n  Targets of the full demo\n    {} epsilon at most {MAX_EPSILON}\n    {} within {MAX_AUC_GAP} of the \
             pooled model (AUC gap {auc_gap:.4})\n    {} above the best single agency",
            status_word(meets_epsilon),
            status_word(auc_gap <= MAX_AUC_GAP),
            status_word(beats_best_agency)
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn summary(auc: f64) -> Summary {
        serde_json::from_value(serde_json::json!({
            "agencies": ["ua", "wn"], "rounds": 3,
            "survivors": [["ua", "wn"], ["ua"], ["ua", "wn"]],
            "test_auc": auc, "test_accuracy": 0.77, "pooled_test_auc": 0.75,
            "silo_test_auc": {"ua": 0.73, "wn": 0.70},
            "epsilon": 1.9, "delta": 1e-6, "mode": "record",
            "remarks": ["it is miscalibrated"], "seconds": {"total": 1.0}
        }))
        .unwrap()
    }

    #[test]
    fn report_describes_the_crash_from_the_survivor_lists() {
        let crash_plan = CrashPlan { victim: "wn".into(), kill_at: 1, restart_at: 2, done: None };
        let text = summary(0.74).describe(2, Some(&crash_plan));
        assert!(text.contains("without it: 1; it took part in the last round"), "{text}");
        assert!(text.contains("best single agency (ua)") && text.contains("1.900"), "{text}");
        assert!(text.contains("Note: it is miscalibrated"), "{text}");
    }

    #[test]
    fn verdict_marks_every_missed_target() {
        assert!(!summary(0.74).verdict().contains("MISSED"));
        // 0.731 beats the single-agency baselines and is 0.019 from the pooled one; 0.729 fails both checks.
        assert_eq!(summary(0.731).verdict().matches("MISSED").count(), 0);
        assert_eq!(summary(0.729).verdict().matches("MISSED").count(), 2);
        let non_private = Summary { epsilon: None, ..summary(0.74) };
        assert_eq!(non_private.verdict().matches("MISSED").count(), 1);
        assert!(non_private.describe(2, None).contains("no differential privacy guarantee"));
    }
}
