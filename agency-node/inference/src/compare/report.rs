//! The scores of a comparison, as text and as JSON.

use std::fmt;

use serde_json::{Value, json};
use tributary_job::spec::{DataSpec, LabelValues};
use tributary_training::alone::Model;
use tributary_training::local::Source;
use tributary_training::scoring::classes::ClassScores;
use tributary_training::{Evaluation, Trainer, TrainerError};

use super::rows::group;

/// The gain's standard error comes from its spread over this many independent parts of the test records.
const PARTS: usize = 10;
/// The 97.5 % quantile of Student's t for that number of parts.
const T_95: f64 = 2.262;
/// Minimum number of records, texts or persons for an interval.
const MIN_INTERVAL_UNITS: usize = 50;

/// The shared model against the agency's own.
#[derive(Debug)]
pub struct Comparison {
    pub(super) data: DataSpec,
    /// The numbers of training records and of test records.
    pub(super) records: [usize; 2],
    /// Whether the test records are those that the jobs held out.
    pub(super) is_held_out: bool,
    pub(super) shared: Scores,
    pub(super) alone: Scores,
    pub(super) alone_model: &'static str,
    /// Warnings about the tables.
    pub warnings: Vec<String>,
}

/// One model's scores on the test records.
#[derive(Debug)]
pub(super) struct Scores {
    score: Option<f64>,
    loss: Option<f64>,
    classes: Option<ClassScores>,
    /// The score on each part on which it is defined.
    parts: Vec<f64>,
}

impl Scores {
    pub fn measure(
        trainer: &mut dyn Trainer,
        model: &Model,
        data: &DataSpec,
        test: Source<'_>,
    ) -> Result<Self, TrainerError> {
        let score = |evaluation: Evaluation| {
            if data.is_language_model() {
                evaluation.log_loss.map(f64::exp).filter(|value| value.is_finite())
            } else {
                evaluation.primary_metric(data)
            }
        };
        let (whole, decisions) = model.score(trainer, data, test)?;
        let (units, mut parts) =
            (group(test.rows, test.dataset.persons().or(test.dataset.texts())), Vec::new());
        if units.len() >= MIN_INTERVAL_UNITS {
            for part in 0..PARTS {
                let rows: Vec<u32> =
                    units[part..].iter().step_by(PARTS).copied().flatten().copied().collect();
                parts.extend(score(model.score(trainer, data, Source { rows: &rows, ..test })?.0));
            }
        }
        Ok(Self {
            score: score(whole),
            loss: whole.log_loss,
            classes: ClassScores::new(&data.label, &decisions),
            parts,
        })
    }

    fn to_json(&self) -> Value {
        json!({ "score": self.score, "loss": self.loss, "classes": self.classes })
    }
}

impl Comparison {
    /// Returns what a command prints.
    pub fn format(&self, is_json: bool) -> String {
        if !is_json {
            return self.to_string();
        }
        let report = json!({
            "records": { "training": self.records[0], "test": self.records[1] },
            "held_out": self.is_held_out,
            "metric": self.metric_name(),
            "shared": self.shared.to_json(),
            "alone": self.alone.to_json(),
            "alone_model": self.alone_model,
            "gain": self.gain(),
            "interval": self.interval(),
            "warnings": self.warnings,
        });
        format!("{report:#}\n")
    }

    fn metric_name(&self) -> &'static str {
        match self.data.label.values {
            _ if self.data.is_language_model() => "perplexity",
            _ if self.data.targets_are_features() => "loss",
            _ if self.data.label.duration.is_some() => "concordance",
            LabelValues::Binary { .. } => "AUC",
            LabelValues::Number { .. } => "R\u{b2}",
            LabelValues::Count { .. } => "explained deviance",
            _ => "accuracy",
        }
    }

    /// Returns by how much the shared model is better. Without a label, lower scores are better.
    fn gain(&self) -> Option<f64> {
        let (shared, alone) = (self.shared.score?, self.alone.score?);
        Some(if self.data.has_label() { shared - alone } else { alone - shared })
    }

    /// Returns the gain's 95 % confidence interval, which covers the choice of test records.
    fn interval(&self) -> Option<[f64; 2]> {
        let differences: Vec<f64> = self
            .shared
            .parts
            .iter()
            .zip(&self.alone.parts)
            .map(|(shared, alone)| shared - alone)
            .collect();
        let gain = self.gain().filter(|_| differences.len() == PARTS)?;
        let mean = differences.iter().sum::<f64>() / PARTS as f64;
        let squares: f64 = differences.iter().map(|difference| (difference - mean).powi(2)).sum();
        let margin = T_95 * (squares / (PARTS * (PARTS - 1)) as f64).sqrt();
        Some([gain - margin, gain + margin])
    }
}

impl fmt::Display for Comparison {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { shared, alone, alone_model, records: [training, test], .. } = self;
        let number = |value: Option<f64>| {
            value.map_or("undefined".to_owned(), |value| format!("{value:.3}"))
        };
        let pair = |shared, alone| format!("{} shared, {} alone", number(shared), number(alone));
        let verdict = match self.interval() {
            Some([low, _]) if low > 0.0 => "the shared model is better",
            Some([_, high]) if high < 0.0 => "training alone is better",
            Some(_) => "chance can explain the difference",
            None => "the test records are too few to rule out chance",
        };
        let interval =
            self.interval().map(|[low, high]| format!(" (95 % interval {low:.3} to {high:.3})"));
        writeln!(
            f,
            "gain       {}{}: {verdict}",
            number(self.gain()),
            interval.unwrap_or_default()
        )?;
        writeln!(f, "{:10} {}", self.metric_name(), pair(shared.score, alone.score))?;
        let origin = if self.is_held_out {
            "that the shared model's jobs held out"
        } else {
            "of a separate table"
        };
        writeln!(f, "test       {test} records {origin}")?;
        writeln!(f, "alone      {alone_model}, trained on {training} records")?;
        let (Some(shared), Some(alone)) = (&shared.classes, &alone.classes) else { return Ok(()) };
        writeln!(f, "macro-F1   {}", pair(Some(shared.macro_f1), Some(alone.macro_f1)))?;
        if shared.unlisted > 0 {
            writeln!(
                f,
                "unlisted   {} test records have none of the model's classes, and count as errors",
                shared.unlisted
            )?;
        }
        for (name, scores) in [("shared", shared), ("alone", alone)] {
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
