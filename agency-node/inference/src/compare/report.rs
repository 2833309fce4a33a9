//! The scores of a comparison, as text and as JSON.

use std::fmt;

use serde_json::json;
use tributary_job::spec::DataSpec;
use tributary_model_files::adapted_classifier::TaskTable;
use tributary_training::scoring::classes::ClassScores;
use tributary_training::scoring::gain::{Gain, Verdict};
use tributary_training::scoring::parts::Scores;

use super::review::Review;
use super::{Outcome, SEPARATE_TABLE, metric};

/// Which records the models were scored on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    HeldOut,
    /// A part of a table of which the jobs have read nothing.
    SetAside,
    Separate,
}

/// The shared model against the agency's own.
#[derive(Debug)]
pub struct Comparison {
    pub(super) data: DataSpec,
    /// The numbers of training records and of test records.
    pub(super) records: [usize; 2],
    pub(super) origin: Origin,
    /// The number of labelled test rows that were not scored for lack of a text.
    pub(super) blanks: u64,
    /// The thresholds of the compared model.
    pub(super) review: Vec<Review>,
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

impl Origin {
    fn describe(self) -> &'static str {
        match self {
            Self::HeldOut => "that the shared model's jobs held out",
            Self::SetAside => "set aside here, because the shared model's jobs have read none",
            Self::Separate => SEPARATE_TABLE,
        }
    }
}

impl Comparison {
    /// Returns how the compared model has done against training alone, if the scores are defined.
    pub fn outcome(&self) -> Option<Outcome> {
        Some(Outcome {
            against: "training alone".to_owned(),
            metric: metric::name(&self.data).to_owned(),
            score: self.score(self.compared()?.1)?,
            other_score: self.score(&self.alone)?,
            gain: self.gain()?,
            records: self.records[1],
            origin: self.origin.describe().to_owned(),
        })
    }

    /// Returns what a command prints.
    pub fn format(&self, is_json: bool) -> String {
        if !is_json {
            return self.to_string();
        }
        let to_json = |scores: &Scores| {
            json!({
                "score": self.score(scores),
                "loss": scores.whole.log_loss,
                "predicted_rate": scores.rates.map(|rates| rates.predicted),
                "observed_rate": scores.rates.map(|rates| rates.observed),
                "classes": self.score_classes(scores),
            })
        };
        let gain = self.gain();
        let mut report = json!({
            "records": { "training": self.records[0], "test": self.records[1] },
            "held_out": self.origin == Origin::HeldOut,
            "review": self.review,
            "metric": metric::name(&self.data),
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

    fn score(&self, scores: &Scores) -> Option<f64> {
        metric::score(&self.data, scores)
    }

    fn score_classes(&self, scores: &Scores) -> Option<ClassScores> {
        Some(ClassScores::new(&self.data.label, &scores.decisions)?.with_blanks(self.blanks))
    }

    /// Returns by how much the compared model's score is better.
    fn gain(&self) -> Option<Gain> {
        metric::gain(&self.data, self.compared()?.1, &self.alone)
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
            None => "the test records lack the labels that this score needs",
            _ if interval.is_some() => "the difference is not statistically significant",
            _ => "the test records are too few for a significance test",
        };
        let gain = gain.as_ref().map_or_else(|| number(None), metric::describe_gain);
        writeln!(f, "gain       {gain}: {verdict}")?;
        writeln!(
            f,
            "{:10} {}",
            metric::name(&self.data),
            pair(self.score(shared), self.score(alone))
        )?;
        writeln!(f, "test       {test} records {}", self.origin.describe())?;
        writeln!(f, "alone      {alone_model}, trained on {training} records")?;
        self.review.iter().try_for_each(|review| writeln!(f, "review     {review}"))?;
        if let Some(tasks) = &self.tasks {
            writeln!(f, "\n{}", tasks.to_text())?;
        } else if self.data.class_count().is_some() {
            writeln!(f, "log loss   {}", pair(shared.whole.log_loss, alone.whole.log_loss))?;
            if let Some((own, alone)) = shared.rates.zip(alone.rates) {
                writeln!(
                    f,
                    "rate       {:.4} observed; predicted {:.4} {name}, {:.4} alone",
                    own.observed, own.predicted, alone.predicted
                )?;
            }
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
        if shared.blank > 0 {
            writeln!(
                f,
                "blank      {} further rows have no text, and count as not coded",
                shared.blank
            )?;
        }
        for (name, scores) in [(name, shared), ("alone", alone)] {
            if let Some(tenth) = scores.riskiest_tenth {
                writeln!(f, "risk       {name}: {tenth}")?;
            } else if let Some(line) = scores.describe_automation() {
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
