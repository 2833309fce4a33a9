//! The summary of a run in words, which the terminal and the Python package show. The lines that explain a warning
//! appear only with that warning; the report always has them.

use serde::Serialize;
use tributary_job::evaluation::Calibration;
use tributary_job::family::graph::ACCURACY;
use tributary_model_files::card::calibration;
use tributary_value::terminal::printable;

use super::base::BaseComparison;
use super::{Summary, site_table, targets};

/// A warning or a note about the results of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding<'a> {
    /// Whether the model may be unfit for use.
    pub is_warning: bool,
    /// What the finding is about.
    pub topic: Topic,
    /// The finding and its remedy.
    pub text: &'a str,
}

/// The subject of a [`Finding`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Topic {
    /// The calibration on the test table.
    Calibration,
    /// Single agencies, rows, or the bias of clipping.
    Results,
    /// The job's settings.
    Training,
}

/// Whether a line of [`Summary::lines`] is printed only with `--verbose`. The report has its figures too.
pub fn is_detail(line: &str) -> bool {
    ["recall ", "risk "].iter().any(|label| line.starts_with(label))
}

impl Summary {
    /// Returns the main results, each line beginning with its label.
    pub fn lines(&self) -> Vec<String> {
        let mut lines = self.start_lines();
        lines.extend(BaseComparison::new(self).iter().flat_map(BaseComparison::lines));
        lines.extend(self.quality_lines());
        lines.extend(targets::lines(&self.targets));
        lines.extend(site_table::lines(self));
        if let Some(scores) = &self.classification {
            // A binary model of a table estimates a risk, and is seldom used at the threshold 0.5.
            if self.test_auc.is_none() || self.effects.is_none() {
                lines.extend(scores.lines());
            }
            lines.extend(scores.describe_use());
            lines.extend(scores.describe_unlisted().map(|text| format!("unlisted   {text}")));
        }
        lines.extend(self.backdoor_success.map(|share| {
            format!(
                "backdoor   {share:.4} of the records with the trigger get the attacker's target label"
            )
        }));
        lines.extend(self.canaries.iter().map(|found| format!("canaries   {}", found.describe())));
        lines.extend(self.row_account.iter().map(|rows| format!("data       {}", rows.summary())));
        lines.extend(self.privacy_lines());
        lines.extend(self.describe_strategy().map(|text| format!("strategy   {text}")));
        lines.extend(
            self.module_in_python.iter().map(|text| format!("module     {}", printable(text))),
        );
        if self.stopped_by_callback {
            lines.push(format!(
                "stopped    by a callback, after {} training rounds",
                self.training_rounds
            ));
        }
        if let Some(released) = &self.released {
            let which = if released.best { "best" } else { "last" };
            let trained = released.trained;
            lines.push(format!("released   the {which} model, after {trained} training rounds"));
            if released.stopped_early {
                lines.push(format!(
                    "           stopped early: {} no longer improved",
                    released.metric
                ));
            }
        }
        if let Some(fairness) = &self.fairness {
            lines.push(format!("groups     {}", fairness.verdict_sentence()));
            lines.extend(fairness.lines().iter().map(|line| format!("           {line}")));
        }
        lines
    }

    /// Says what a run's strategy has replaced, what the run's privacy then rests on, and what cannot be done with the run.
    pub fn describe_strategy(&self) -> Option<String> {
        let strategy = self.strategy.as_ref()?;
        let methods = [
            (strategy.train, "local training"),
            (strategy.aggregate, "the aggregation"),
            (strategy.server_step, "the server's step"),
            (strategy.evaluate, "the evaluation at each agency"),
        ];
        let replaced =
            Vec::from_iter(methods.iter().filter(|(has, _)| *has).map(|(_, part)| *part));
        let privacy = if strategy.aggregate {
            " It saw each agency's own update, so a real federation could not use secure aggregation."
        } else if self.epsilon.is_some() {
            " Epsilon holds only if its methods exchange nothing except through their arguments and return values."
        } else {
            ""
        };
        let effect = if replaced.is_empty() {
            "kept some tensors at each agency".to_owned()
        } else {
            format!("replaced {}", replaced.join(" and "))
        };
        let scores = if strategy.evaluate && self.epsilon.is_some() {
            " Each agency's scores have no noise, and are outside epsilon."
        } else {
            ""
        };
        Some(format!(
            "{} {effect}.{privacy}{scores} The run cannot be verified, or submitted to real agencies.",
            printable(&strategy.name)
        ))
    }

    /// Returns the warnings about the results, and then the notes.
    pub fn findings(&self) -> Vec<Finding<'_>> {
        let warnings = self.warnings.iter().map(|text| Finding {
            is_warning: true,
            topic: Topic::Results,
            text,
        });
        let warning_count = self.warning_count();
        let remarks = self.remarks.iter().enumerate().map(|(index, text)| {
            let is_warning = index < warning_count;
            let topic = if is_warning { Topic::Calibration } else { Topic::Training };
            Finding { is_warning, topic, text }
        });
        warnings.chain(remarks).collect()
    }

    fn quality_lines(&self) -> Vec<String> {
        let pooled =
            |value: Option<f64>| value.map_or_else(String::new, |v| format!(", {v:.4} pooled"));
        let baseline = self.pooled_quality().map_or_else(String::new, |value| {
            format!(", {} on the pooled rows without privacy", format_score(value))
        });
        let mut lines = vec![format!(
            "test {:<5} {} federated{baseline}",
            self.metric_name(),
            format_score(self.quality())
        )];
        lines.extend(targets::describe_mean(self).map(|text| format!("           {text}")));
        lines.extend(self.trees.map(|trees| {
            format!("           {trees:.4} federated, with boosted trees instead of this model")
        }));
        if let Some((name, quality)) = self.best_silo().filter(|_| self.sites.is_none()) {
            lines.push(format!(
                "           {} best single-agency model ({name})",
                format_score(quality)
            ));
        }
        // A loss that Python has computed on the whole test set may have another scale than the constant's.
        let is_comparable = |found: &&Calibration| {
            self.own_loss.is_none()
                || (found.loss.model - self.test_log_loss).abs() <= 1e-3 * self.test_log_loss.abs()
        };
        if let Some(Calibration { loss, .. }) =
            self.calibration.as_ref().filter(|_| self.less_is_better()).filter(is_comparable)
        {
            lines.push(format!(
                "           {} for a constant prediction",
                format_score(loss.constant)
            ));
        }
        let metrics = self.metrics.iter();
        lines.extend(metrics.map(|(name, mean)| {
            let baseline = pooled(self.pooled_test_accuracy.filter(|_| name == ACCURACY));
            format!("test {:<5} {} federated{baseline}", printable(name), format_score(*mean))
        }));
        let is_explained = self.warning_count() > 0 && !self.less_is_better();
        if let Some(Calibration { kind, loss, .. }) =
            self.calibration.as_ref().filter(|_| is_explained)
        {
            let (pooled_text, name) =
                (pooled(self.pooled_test_log_loss), calibration::loss_name(*kind));
            lines.push(format!(
                "test loss  {:.4} federated{pooled_text}, {:.4} for a constant prediction ({name})",
                loss.model, loss.constant
            ));
        }
        if let Some(Calibration { kind, means, .. }) =
            self.calibration.as_ref().filter(|found| is_explained || !found.kind.is_probability())
        {
            let widest = means.iter().max_by(|a, b| a.overall.gap().total_cmp(&b.overall.gap()));
            let which = match means.len() {
                0 | 1 => "",
                _ if kind.is_probability() => ", the class with the largest gap",
                _ => ", the target with the largest gap",
            };
            lines.extend(widest.map(|mean| {
                format!("test mean  {}{which}", printable(&calibration::format_mean(*kind, mean)))
            }));
        }
        if let Some(bits) = &self.bits_per_token {
            let pooled_text = pooled(bits.pooled);
            lines.push(format!(
                "test bits  {:.4} federated{pooled_text}, per token",
                bits.federated
            ));
            // For a pretrained model, the first point of the learning curve measures the base model before tuning.
            if let [first, .., last] = &self.learning_curve[..] {
                let [before, after] = [first, last].map(|point| point.test_log_loss.exp());
                lines.push(format!("perplexity {after:.1}, {before:.1} before training"));
            }
        }
        lines
    }

    fn privacy_lines(&self) -> Vec<String> {
        let own =
            self.epsilon.map(|epsilon| format!("epsilon {epsilon:.3} at delta {:e}", self.delta));
        let total =
            self.model_privacy.as_ref().map(|model| format!("all stages: {}", model.all_stages));
        let mut lines = vec![match total.or(own) {
            Some(privacy) if self.simulated => {
                format!(
                    "privacy    {privacy} in a real federation; simulated noise protects nobody"
                )
            }
            Some(privacy) => format!("privacy    {privacy}"),
            None => "privacy    no differential privacy guarantee".to_owned(),
        }];
        if self.epsilon.is_some() && self.not_covered.is_some() {
            lines.push(
                "           the columns' ranges and categories were taken from the table, so epsilon does not protect them"
                    .into(),
            );
        }
        lines
    }
}

/// Writes four decimals, or as many as two significant digits need.
pub(crate) fn format_score(score: f64) -> String {
    let needed = if score.is_normal() { 1.0 - score.abs().log10().floor() } else { 0.0 };
    let decimals = needed.clamp(4.0, 20.0) as usize;
    format!("{score:.decimals$}")
}

#[cfg(test)]
mod tests {
    use super::format_score;

    #[test]
    fn a_small_score_keeps_two_digits() {
        assert_eq!([0.0, 0.25, 5.3e-8].map(format_score), ["0.0000", "0.2500", "0.000000053"]);
    }
}
