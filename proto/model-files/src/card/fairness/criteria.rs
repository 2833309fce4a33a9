//! Text for the verdict and for each criterion of the fairness gate.

use std::fmt;

use tributary_job::Wording;
use tributary_job::evaluation::Interval;
use tributary_job::fairness::{GateLine, GateResult, Metric, Verdict};
use tributary_job::spec::printable;

use super::Fairness;
use crate::stored;

/// One gate criterion as text. Group names are untrusted, so line breaks and terminal control characters are
/// neutralised.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// The verdict for this criterion.
    pub verdict: Verdict,
    /// The metric, the groups with its highest and lowest value, their gap and the allowed gap.
    pub text: String,
    /// Advice for resolving an inconclusive verdict.
    pub remedy: Option<String>,
}

impl Fairness {
    /// Returns the verdict as a sentence without a full stop.
    #[must_use]
    pub fn verdict_sentence(&self) -> &'static str {
        self.verdict_sentence_in(Wording::Standard)
    }

    pub(crate) fn verdict_sentence_in(&self, wording: Wording) -> &'static str {
        match self.verdict() {
            Some(Verdict::Pass) => {
                wording.pick("The model passed the fairness gate", stored::GATE_PASSED)
            }
            Some(Verdict::Fail) => {
                wording.pick("The model failed the fairness gate", stored::GATE_FAILED)
            }
            Some(Verdict::Inconclusive) => {
                wording.pick("The fairness gate was inconclusive", stored::GATE_INCONCLUSIVE)
            }
            None => wording.pick(
                "The groups were never compared, because the job ended before its fairness round",
                stored::GATE_NOT_EVALUATED,
            ),
        }
    }

    /// Returns a multiple-testing warning; `None` if no earlier job had a fairness gate for the same dataset and label.
    #[must_use]
    pub fn earlier_jobs_warning(&self, wording: Wording) -> Option<String> {
        let jobs = match self.earlier {
            0 => return None,
            1 => "One job".to_owned(),
            count => format!("{count} jobs"),
        };
        Some(wording.pick(
            format!(
                "{jobs} before this one also had a fairness gate for the same dataset and \
                label, whether or not it was evaluated. With enough attempts, a model can pass by \
                chance."
            ),
            stored::earlier_jobs_warning(&jobs),
        ))
    }

    /// Describes each gate criterion, in the order in which the job's specification lists the criteria.
    #[must_use]
    pub fn lines(&self) -> Vec<Line> {
        let describe = |checked: &GateResult| {
            checked.lines.iter().map(|line| Line::new(checked, line)).collect::<Vec<_>>()
        };
        self.checked.as_ref().map(describe).unwrap_or_default()
    }
}

impl Line {
    fn new(checked: &GateResult, line: &GateLine) -> Self {
        // `line` is the result for one criterion, `line.line` is the criterion, and `by` is the column that defines the
        // groups.
        let (metric, by) = (line.line.metric, &line.line.by);
        let (kind, allowed) = match (line.line.difference, line.line.ratio) {
            (_, Some(min_ratio)) => ("ratio", format!("at least {min_ratio}")),
            (max_difference, None) => {
                ("difference", format!("at most {}", max_difference.unwrap_or_default()))
            }
        };
        let comparison = match (&line.groups, &line.value) {
            (Some((low, high)), Some(Interval { value, low: from, high: to })) => {
                let describe = |group: &str| match group_value(checked, by, group, metric) {
                    Some(figure) => format!("{group} {figure:.3}"),
                    None => group.to_owned(),
                };
                let (high, low) = (describe(high), describe(low));
                format!("{high}, {low}; {kind} {value:.3} ({from:.3} to {to:.3})")
            }
            _ => format!("{kind} not known"),
        };
        let remedy = (line.verdict == Verdict::Inconclusive).then(|| printable(&line.why));
        let text = format!("{} by {by}: {comparison}, {allowed}", metric_label(metric));
        Self { verdict: line.verdict, text: printable(&text), remedy }
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.text, verdict_name(self.verdict))
    }
}

/// Returns a verdict's JSON name.
pub(super) fn verdict_name(verdict: Verdict) -> &'static str {
    match verdict {
        Verdict::Pass => "pass",
        Verdict::Inconclusive => "inconclusive",
        Verdict::Fail => "fail",
    }
}

/// Returns a metric's display name.
pub(super) fn metric_label(metric: Metric) -> String {
    metric.name().replace('_', " ")
}

fn group_value(checked: &GateResult, by: &str, group: &str, metric: Metric) -> Option<f64> {
    let column = checked.figures.iter().find(|figures| figures.column == by)?;
    let group = column.groups.iter().find(|figures| figures.name == group)?;
    group.figures.get(&metric).map(|figure| figure.value)
}
