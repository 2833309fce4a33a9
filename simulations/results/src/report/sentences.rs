//! The report's sentences that depend on the outcome of a run, whether good or bad.

/// Formats `12345` as `12,345`.
pub use tributary_value::number::format_thousands;

use crate::summary::Summary;
use crate::summary::trend::Convergence;

/// Returns the noun for the run's privacy unit.
pub fn privacy_unit(summary: &Summary) -> &'static str {
    match summary.mode.as_str() {
        "silo" => "agency",
        mode if mode == "person" || summary.protects_persons => "person",
        _ => "record",
    }
}

/// Returns the sentence that replaces an unfavourable comparison if more training might reverse that comparison.
fn convergence_caveat(summary: &Summary) -> Option<&'static str> {
    match summary.convergence() {
        Convergence::Converged => None,
        Convergence::StillLearning(_) => Some("It was still learning when training ended."),
        Convergence::Unknown => {
            Some("There are too few evaluations to tell whether training converged.")
        }
    }
}

const NOT_BETTER: &str = "In this run it does not beat the best single-agency model.";

/// The federated model's loss counts as higher than a baseline's only if the excess is more than this fraction of the
/// absolute value of the baseline's loss.
const LOSS_TOLERANCE: f64 = 0.01;

/// Returns the report's headline, which states the privacy guarantee and how the model compares with the baselines.
pub fn headline(summary: &Summary) -> String {
    let (n, private) = (summary.agencies.len(), summary.epsilon.is_some());
    let privacy_phrase = if private {
        format!("with a privacy guarantee for every {}", privacy_unit(summary))
    } else {
        "without differential privacy".to_owned()
    };
    let opening = format!("{n} agencies trained one model together, {privacy_phrase}.");
    match &summary.calibration {
        Some(found) if found.is_worse_than_constant => {
            return format!("{opening} It is worse than a constant prediction.");
        }
        Some(found) if found.is_miscalibrated() => {
            return format!("{opening} Its predictions are miscalibrated.");
        }
        _ if summary.pooled_quality().is_none() => return opening,
        _ => {}
    }
    if !beats_every_silo(summary) {
        return format!("{opening} {}", convergence_caveat(summary).unwrap_or(NOT_BETTER));
    }
    if summary.silo_test_log_loss.values().any(|alone| has_higher_loss(summary, *alone)) {
        let (metric_name, loss) = (summary.metric_name(), summary.loss_name());
        return format!(
            "{opening} It beats every single-agency model by {metric_name}, but not by {loss}."
        );
    }
    let end = if private {
        format!(", {privacy_phrase}")
    } else {
        "; there is no differential privacy in this run".to_owned()
    };
    format!("{n} agencies trained one model together. It beats every single-agency model{end}.")
}

/// Returns whether the federated model's loss exceeds `other` by more than the tolerance. The tolerance is relative to
/// `other.abs()`, because time-to-event losses can be negative.
fn has_higher_loss(summary: &Summary, other: f64) -> bool {
    summary.test_log_loss - other > LOSS_TOLERANCE * other.abs()
}

/// Returns a sentence, with a leading space, that compares the loss with those of the pooled model and of a constant
/// prediction. It is empty without calibration results.
fn losses(summary: &Summary) -> String {
    let Some(found) = &summary.calibration else { return String::new() };
    let pooled =
        summary.pooled_test_log_loss.map(|loss| format!("{loss:.3} with pooled data and "));
    format!(
        " Its {} is {:.3}, against {}{:.3} for a constant prediction.",
        summary.loss_name(),
        found.loss.model,
        pooled.unwrap_or_default(),
        found.loss.constant
    )
}

/// Describes the model's result in one or two sentences.
pub fn result(summary: &Summary) -> String {
    let [better, worse] =
        if summary.less_is_better() { ["below", "above"] } else { ["above", "below"] };
    let worse_comparative = if summary.less_is_better() { "higher" } else { "lower" };
    let is_loss_no_worse =
        summary.pooled_test_log_loss.is_some_and(|pooled| !has_higher_loss(summary, pooled));
    let to_pooled = match summary
        .pooled_quality()
        .map(|pooled| summary.gain(pooled, summary.quality()))
    {
        None => String::new(),
        // A smaller gap would be printed as 0.000.
        Some(gap) if gap > 0.000_5 => {
            format!(": {gap:.3} {worse} a model trained on pooled data without privacy")
        }
        Some(_) if is_loss_no_worse && summary.warning_count() == 0 => {
            ": as good as a model trained on pooled data without privacy".to_owned()
        }
        Some(_) => {
            format!(
                ": by this metric alone no {worse_comparative} than a model trained on pooled data without privacy"
            )
        }
    };
    let to_silo =
        match summary.best_silo().map(|(name, silo)| (name, summary.gain(summary.quality(), silo)))
        {
            Some((name, gain)) if gain >= 0.0 => {
                format!(" and {gain:.3} {better} the best single-agency model ({name})")
            }
            Some((name, gain)) if convergence_caveat(summary).is_none() => {
                format!(", but {:.3} {worse} the best single-agency model ({name})", -gain)
            }
            _ => String::new(),
        };
    let article = if summary.metric_name().starts_with(['A', 'a']) { "an" } else { "a" };
    format!(
        "On {} held-out records the shared model reaches {article} {} of {:.3}{to_pooled}{to_silo}.{}",
        format_thousands(summary.test_records),
        summary.metric_name(),
        summary.quality(),
        losses(summary)
    )
}

/// Formats an agency's gain from joining the federation. `alone` is the primary metric of the model trained on that
/// agency's data only. A negative gain is shown as unknown unless federated training is known to have converged.
pub fn format_gain(summary: &Summary, alone: f64) -> String {
    match summary.gain(summary.quality(), alone) {
        gain if gain >= 0.0 || convergence_caveat(summary).is_none() => format!("{gain:+.3}"),
        _ => "not known yet".to_owned(),
    }
}

/// Returns whether the federated model outperforms every single-agency baseline on the primary metric.
pub fn beats_every_silo(summary: &Summary) -> bool {
    summary.best_silo().is_some_and(|(_, silo)| summary.gain(summary.quality(), silo) > 0.0)
}

/// Describes an epsilon as a bound on the change in an attacker's odds, `exp(epsilon)`. For an epsilon above 7, that
/// factor exceeds 1,000.
pub fn describe_odds(epsilon: f64) -> String {
    match epsilon {
        e if e > 7.0 => "no meaningful protection".to_owned(),
        e if e > 2.5 => format!("odds change at most {:.0}-fold", e.exp()),
        e => format!("odds change at most {:.1}-fold", e.exp()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::tests::{example, regression_example};

    #[test]
    fn headline_and_result_reflect_the_metrics() {
        // The AUC is 0.74 for the federated model, 0.75 for the pooled one and 0.71 for the best single agency.
        let good = example();
        assert!(headline(&good).contains("together. It beats every single-agency model"));
        assert!(result(&good).contains("0.010 below") && result(&good).contains("0.030 above"));
        let mut bad = example();
        bad.test_auc = Some(0.60);
        assert!(headline(&bad).contains("does not beat"));
        assert!(result(&bad).contains("but 0.110 below the best single-agency model"));
        // The report omits an unfavourable comparison with single-agency models unless training has converged.
        bad.learning_curve.truncate(2);
        let (words, gain) = (headline(&bad) + &result(&bad), format_gain(&bad, 0.71));
        assert!(words.contains("too few evaluations") && gain == "not known yet", "{words}");
        bad.learning_curve = example().learning_curve;
        for (point, loss) in bad.learning_curve.iter_mut().zip([0.9, 0.85, 0.8, 0.75, 0.7, 0.65]) {
            point.test_log_loss = loss;
        }
        let words = headline(&bad) + &result(&bad);
        assert!(words.contains("It was still learning when training ended."), "{words}");
        assert!(!words.contains("best single-agency model"), "{words}");
        assert_eq!(format_gain(&example(), 0.75), "-0.010");
        let classes = Summary { test_auc: None, ..example() };
        assert!(result(&classes).contains("an accuracy of 0.700"));
        let numbers = result(&regression_example());
        assert!(numbers.contains(
            "reaches a mean squared error of 0.500: 0.100 above a model trained on pooled"
        ));
        assert!(numbers.contains("and 0.200 below the best single-agency model (a)"), "{numbers}");
        assert!(
            headline(&regression_example())
                .contains("together. It beats every single-agency model")
        );
        let non_private = Summary { epsilon: None, ..example() };
        assert!(headline(&non_private).contains("no differential privacy"));
    }

    #[test]
    fn favourable_comparison_requires_both_loss_and_auc() {
        // The federated model has an AUC of 0.74 and a log loss of 0.5.
        let with_pooled = |loss| {
            result(&Summary {
                pooled_test_auc: Some(0.74),
                pooled_test_log_loss: loss,
                ..example()
            })
        };
        assert!(with_pooled(Some(0.499)).contains("as good as"));
        for words in [with_pooled(Some(0.45)), with_pooled(None)] {
            assert!(
                !words.contains("as good as") && words.contains("this metric alone"),
                "{words}"
            );
        }
        let outdone = Summary { silo_test_log_loss: [("a".into(), 0.45)].into(), ..example() };
        assert!(headline(&outdone).ends_with("single-agency model by AUC, but not by log loss."));
    }

    #[test]
    fn thousands_and_odds_are_formatted() {
        assert_eq!(format_thousands(7), "7");
        assert_eq!(format_thousands(1_234_567), "1,234,567");
        assert_eq!(describe_odds(1.0), "odds change at most 2.7-fold");
        assert_eq!(describe_odds(4.0), "odds change at most 55-fold");
        assert_eq!(describe_odds(31.0), "no meaningful protection");
    }
}
