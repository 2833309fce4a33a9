//! The scores of a comparison, as text and as JSON.

use std::fmt;

use serde_json::json;
use tributary_job::spec::{DataSpec, LabelValues};
use tributary_model_files::adapted_classifier::TaskTable;
use tributary_training::scoring::classes::ClassScores;
use tributary_training::scoring::evaluation::has_auc;
use tributary_training::scoring::gain::{Gain, Verdict};
use tributary_training::scoring::parts::Scores;

/// The shared model against the agency's own.
#[derive(Debug)]
pub struct Comparison {
    pub(super) data: DataSpec,
    /// The numbers of training records and of test records.
    pub(super) records: [usize; 2],
    /// Whether the test records are those that the jobs held out.
    pub(super) is_held_out: bool,
    /// Absent if the shared model lacks one of an adapted model's tasks.
    pub(super) shared: Option<Scores>,
    pub(super) adapted: Option<Scores>,
    pub(super) alone: Scores,
    pub(super) alone_model: &'static str,
    /// Each task's results, for several targets or an adapted model.
    pub(super) tasks: Option<TaskTable>,
    /// Warnings about the tables.
    pub warnings: Vec<String>,
}

impl Comparison {
    /// Returns what a command prints.
    pub fn format(&self, is_json: bool) -> String {
        if !is_json {
            return self.to_string();
        }
        let to_json = |scores: &Scores| json!({ "score": self.score(scores), "loss": scores.whole.log_loss, "classes": self.score_classes(scores) });
        let gain = self.gain();
        let mut report = json!({
            "records": { "training": self.records[0], "test": self.records[1] },
            "held_out": self.is_held_out,
            "metric": self.metric_name(),
            "shared": self.shared.as_ref().map(to_json),
            "alone": to_json(&self.alone),
            "alone_model": self.alone_model,
            "gain": gain.map(|gain| gain.value),
            "interval": gain.and_then(|gain| gain.interval),
            "verdict": gain.map_or(Verdict::Undecided, |gain| gain.verdict),
            "warnings": self.warnings,
        });
        if let Some(adapted) = &self.adapted {
            report["adapted"] = to_json(adapted);
        }
        if let Some(TaskTable { tasks, mean, mean_of_new }) = &self.tasks {
            (report["tasks"], report["mean"]) = (json!(tasks), json!(mean));
            report["mean_of_new"] = json!(mean_of_new);
        }
        format!("{report:#}\n")
    }

    /// Returns the name and the scores of the model that is compared with training alone.
    fn compared(&self) -> Option<(&'static str, &Scores)> {
        let adapted = self.adapted.as_ref().map(|scores| ("adapted", scores));
        adapted.or(self.shared.as_ref().map(|scores| ("shared", scores)))
    }

    fn metric_name(&self) -> &'static str {
        match self.data.label.values {
            _ if self.data.is_language_model() => "perplexity",
            _ if self.data.targets_are_features() => "loss",
            _ if self.data.label.duration.is_some() => "concordance",
            _ if has_auc(&self.data) => "AUC",
            LabelValues::Number { .. } => "R\u{b2}",
            LabelValues::Count { .. } => "explained deviance",
            _ => "accuracy",
        }
    }

    fn score(&self, Scores { whole, .. }: &Scores) -> Option<f64> {
        if self.data.is_language_model() {
            whole.log_loss.map(f64::exp).filter(|value| value.is_finite())
        } else {
            whole.primary_metric(&self.data)
        }
    }

    fn score_classes(&self, scores: &Scores) -> Option<ClassScores> {
        ClassScores::new(&self.data.label, &scores.decisions)
    }

    /// Returns by how much the compared model's score is better.
    fn gain(&self) -> Option<Gain> {
        let (_, scores) = self.compared()?;
        if !self.data.is_language_model() {
            return Gain::in_primary_metric(&self.data, scores, &self.alone);
        }
        let (gain, shared) = (Gain::in_loss(scores, &self.alone)?, self.score(scores)?);
        let to_perplexity = |nats: f64| shared * nats.exp_m1();
        Some(Gain::new(to_perplexity(gain.value), gain.interval.map(|all| all.map(to_perplexity))))
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { alone, alone_model, records: [training, test], .. } = self;
        let Some((name, shared)) = self.compared() else { return Ok(()) };
        let number = |value: Option<f64>| {
            value.map_or("undefined".to_owned(), |value| format!("{value:.3}"))
        };
        let pair = |shared, alone| format!("{} {name}, {} alone", number(shared), number(alone));
        let gain = self.gain();
        let interval = gain.and_then(|gain| gain.interval);
        let verdict = match gain.map(|gain| gain.verdict) {
            Some(Verdict::Better) => &format!("the {name} model is better"),
            Some(Verdict::Worse) => "training alone is better",
            _ if interval.is_some() => "chance can explain the difference",
            _ => "the test records are too few to rule out chance",
        };
        let interval =
            interval.map(|[low, high]| format!(" (95 % interval {low:.3} to {high:.3})"));
        writeln!(
            f,
            "gain       {}{}: {verdict}",
            number(gain.map(|gain| gain.value)),
            interval.unwrap_or_default()
        )?;
        writeln!(f, "{:10} {}", self.metric_name(), pair(self.score(shared), self.score(alone)))?;
        let origin = if self.is_held_out {
            "that the shared model's jobs held out"
        } else {
            "of a separate table"
        };
        writeln!(f, "test       {test} records {origin}")?;
        writeln!(f, "alone      {alone_model}, trained on {training} records")?;
        if let Some(tasks) = &self.tasks {
            writeln!(f, "\n{}", tasks.table().lines().join("\n"))?;
        }
        let (Some(shared), Some(alone)) = (&self.score_classes(shared), &self.score_classes(alone))
        else {
            return Ok(());
        };
        writeln!(f, "macro-F1   {}", pair(Some(shared.macro_f1), Some(alone.macro_f1)))?;
        if shared.unlisted > 0 {
            writeln!(
                f,
                "unlisted   {} test records have none of the model's classes, and count as errors of the {name} model",
                shared.unlisted
            )?;
        }
        for (name, scores) in [(name, shared), ("alone", alone)] {
            if let Some(line) = scores.describe_automation() {
                writeln!(f, "automatic  {name}: {line}")?;
            }
        }
        for (shared, alone) in
            shared.classes.iter().zip(&alone.classes).filter(|(class, _)| class.records > 0)
        {
            writeln!(
                f,
                "recall     {} for {:?} ({} of the test records)",
                pair(shared.recall, alone.recall),
                shared.class,
                shared.records
            )?;
        }
        Ok(())
    }
}
