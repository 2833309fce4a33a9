//! The report's sentences that depend on the outcome of a run, whether good or bad.

/// Formats `12345` as `12,345`.
pub use tributary_value::number::format_thousands;

use tributary_federation::error::join_truncated;

use crate::summary::Summary;
use crate::summary::base::BaseComparison;
use crate::summary::lines::format_score;
use crate::summary::sites::Tally;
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

/// The description that Python's `adapt` gives its job, whose simulated agencies are random parts of one agency's records.
const ADAPTATION: &str = "Adapts a shared network at one agency";

const NOT_BETTER: &str = "In this run it does not beat the best single-agency model.";

/// The federated model's loss counts as higher than a baseline's only if the excess is more than this fraction of the
/// absolute value of the baseline's loss.
const LOSS_TOLERANCE: f64 = 0.01;

/// Returns the headline of a run, which states the privacy guarantee, how the model compares with the baselines, and
/// which agencies it harms. That of a tuned language model begins with the agencies that gain on its base, and that
/// of a classifier with those that gain on training alone. A defect of the model follows the result, except that a model
/// which is worse than its start says so first.
pub fn headline(summary: &Summary) -> String {
    headline_parts(summary).join(" ")
}

/// Returns the parts of the [`headline`], of which the first is the main result.
pub fn headline_parts(summary: &Summary) -> Vec<String> {
    let mut sentences = Vec::from_iter(summary.worse_than_start());
    sentences.extend(BaseComparison::new(summary).and_then(|base| base.verdict()));
    let gain = classifier_gain(summary);
    let is_compared = gain.is_some();
    sentences.extend(gain.into_iter().flatten());
    if sentences.is_empty() {
        sentences.push(test_result(summary));
    }
    if !is_compared {
        sentences.extend(compare_with_single_agencies(summary));
    }
    sentences.push(describe_training(summary));
    sentences.extend(defect(summary).map(str::to_owned));
    let harmed = summary.harmed_sites();
    if !harmed.is_empty() {
        let names = join_truncated(harmed.iter().map(|site| site.agency.as_str()), ", ");
        sentences.push(format!("The shared model harms {names}, even by a stricter test."));
    }
    sentences
}

/// States the model's main score. A module that classifies is known by its accuracy, and not by its own loss.
fn test_result(summary: &Summary) -> String {
    let accuracy = summary.test_accuracy.filter(|_| summary.own_loss.is_some());
    let (metric, value) =
        accuracy.map_or((summary.metric_name(), summary.quality()), |value| ("accuracy", value));
    let model = if summary.description == ADAPTATION { "adapted" } else { "shared" };
    let mean = if summary.averages_tasks() { "mean " } else { "" };
    // The following verdict concerns the agencies' own test records, so their scores come with it.
    let own = summary
        .sites
        .as_ref()
        .filter(|_| accuracy.is_none())
        .and_then(|sites| sites.shared.zip(sites.alone));
    let own = own.map(|(shared, alone)| {
        format!(" On the agencies' own test records it has {shared:.3}, against {alone:.3} if each agency trains alone.")
    });
    format!(
        "The {model} model has a {mean}test {metric} of {}.{}",
        format_score(value),
        own.unwrap_or_default()
    )
}

/// Compares a classifier with the agencies' own models, and names the agencies that lose, the worst affected first.
fn classifier_gain(summary: &Summary) -> Option<Vec<String>> {
    summary.classification.as_ref()?;
    let tally = summary.site_verdict()?;
    let ((shared, alone), metric) = (summary.shared_and_alone()?, summary.metric_name());
    let rows = if summary.sites.is_some() {
        "the agencies' own test records"
    } else {
        "the common test table"
    };
    let scores = format!(
        "On {rows}, the shared model's {metric} is {shared:.3}, against {alone:.3} if each agency trains alone."
    );
    Some(vec![scores, describe_verdict(summary, &tally)])
}

/// Returns the most serious defect of the model, if it has one.
fn defect(summary: &Summary) -> Option<&'static str> {
    Some(match &summary.calibration {
        Some(found) if found.is_worse_than_constant => "It is worse than a constant prediction.",
        Some(found) if found.is_no_better_than_constant => {
            "It is hardly better than a constant prediction."
        }
        Some(found) if found.is_miscalibrated() => "Its predictions are miscalibrated.",
        _ if summary.only_tells_sites_apart() => {
            "Within the agencies it is no better than guessing."
        }
        _ => return None,
    })
}

/// States who trained the model, and with which privacy.
fn describe_training(summary: &Summary) -> String {
    let unit = privacy_unit(summary);
    let privacy = match (summary.epsilon.is_some(), summary.simulated) {
        (true, true) => format!("with simulated {unit}-level differential privacy"),
        (true, false) => format!("with a privacy guarantee for every {unit}"),
        (false, _) => "without differential privacy".to_owned(),
    };
    if summary.description == ADAPTATION {
        format!("One agency adapted the model on its own records, {privacy}.")
    } else {
        format!("{} agencies trained one model together, {privacy}.", summary.agencies.len())
    }
}

/// Says how the model compares with the agencies' own models, if the run has trained those.
fn compare_with_single_agencies(summary: &Summary) -> Option<String> {
    summary.pooled_quality().filter(|_| summary.description != ADAPTATION)?;
    let tally = summary.site_verdict()?;
    let Tally { compared, better, .. } = tally;
    Some(if summary.sites.is_some() {
        describe_verdict(summary, &tally)
    } else if !tally.worse.is_empty() {
        convergence_caveat(summary).unwrap_or(NOT_BETTER).to_owned()
    } else if better < compared {
        format!(
            "It beats {better} of {compared} single-agency models, and the other differences are not statistically significant."
        )
    } else if summary.silo_test_log_loss.values().any(|alone| has_higher_loss(summary, *alone)) {
        let (metric_name, loss) = (summary.metric_name(), summary.loss_name());
        format!("It beats every single-agency model by {metric_name}, but not by {loss}.")
    } else {
        "It beats every single-agency model.".to_owned()
    })
}

/// Says at how many agencies the shared model is significantly better than their own, and where it is worse.
fn describe_verdict(summary: &Summary, tally: &Tally<'_>) -> String {
    let Tally { compared, better, .. } = *tally;
    if tally.undecided() == compared {
        return format!(
            "Its difference from training alone is not statistically significant at any of the {compared} agencies."
        );
    }
    let gain = format!(
        "It is significantly better than training alone at {better} of {compared} agencies"
    );
    if tally.worse.is_empty() {
        return format!("{gain}, and significantly worse at none.");
    }
    let losing = join_truncated(tally.worse.iter().copied(), ", ");
    let caveat = convergence_caveat(summary).map(|caveat| format!(" {caveat}"));
    format!("{gain}, and significantly worse at {losing}.{}", caveat.unwrap_or_default())
}

/// Returns a sentence, with a leading space, on the results within the agencies. It is empty if there are none.
fn within_agencies(summary: &Summary) -> String {
    let Some(sites) = &summary.sites else { return String::new() };
    let alone = sites.alone.map(|alone| format!(", against {alone:.3} for their own models"));
    let sentence = |shared: f64| {
        format!(" Within the agencies it reaches {shared:.3}{}.", alone.unwrap_or_default())
    };
    sites.shared.map(sentence).unwrap_or_default()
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
            _ if summary.sites.is_some() => String::new(),
            Some((name, gain)) if gain >= 0.0 => {
                format!(" and {gain:.3} {better} the best single-agency model ({name})")
            }
            Some((name, gain)) if convergence_caveat(summary).is_none() => {
                let conjunction = if to_pooled.contains(worse) { " and" } else { ", but" };
                format!("{conjunction} {:.3} {worse} the best single-agency model ({name})", -gain)
            }
            _ => String::new(),
        };
    let article = if summary.metric_name().starts_with(['A', 'a']) { "an" } else { "a" };
    format!(
        "On {} held-out records the shared model reaches {article} {} of {:.3}{to_pooled}{to_silo}.{}{}",
        format_thousands(summary.test_records),
        summary.metric_name(),
        summary.quality(),
        losses(summary),
        within_agencies(summary)
    )
}

/// Formats an agency's gain from joining the federation. `shared` and `alone` are the primary metrics of the federated
/// model and of the agency's own. A negative gain is shown as unknown unless federated training is known to have converged,
/// or the model is a classifier, whose headline names the agencies that lose.
pub fn format_gain(summary: &Summary, shared: f64, alone: f64) -> String {
    match summary.gain(shared, alone) {
        gain if gain >= 0.0
            || summary.classification.is_some()
            || convergence_caveat(summary).is_none() =>
        {
            format!("{gain:+.3}")
        }
        _ => "not known yet".to_owned(),
    }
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
    use crate::report::tests::{example, gain, regression_example, to_gains};
    use crate::summary::sites::{Site, Sites};

    #[test]
    fn headline_and_result_reflect_the_metrics() {
        // The AUC is 0.74 for the federated model, 0.75 for the pooled one and 0.71 for the best single agency.
        let good = example();
        assert!(headline(&good).contains(". It beats every single-agency model."));
        assert!(headline(&good).starts_with("The shared model has a test AUC of 0.7400."));
        assert!(result(&good).contains("0.010 below") && result(&good).contains("0.030 above"));
        let mut bad = example();
        (bad.test_auc, bad.gains) = (Some(0.60), to_gains([-0.11, 0.15, 0.0]));
        let close = Summary { gains: to_gains([0.01, 0.15, 0.15]), ..example() };
        assert!(headline(&close).contains("It beats 2 of 3 single-agency models, and the other"));
        assert!(headline(&bad).contains("does not beat"));
        assert!(result(&bad).contains("and 0.110 below the best single-agency model"));
        // The report omits an unfavourable comparison with single-agency models unless training has converged.
        bad.learning_curve.truncate(2);
        let (words, gain) = (headline(&bad) + &result(&bad), format_gain(&bad, 0.60, 0.71));
        assert!(words.contains("too few evaluations") && gain == "not known yet", "{words}");
        bad.learning_curve = example().learning_curve;
        for (point, loss) in bad.learning_curve.iter_mut().zip([0.9, 0.85, 0.8, 0.75, 0.7, 0.65]) {
            point.test_log_loss = loss;
        }
        let words = headline(&bad) + &result(&bad);
        assert!(words.contains("It was still learning when training ended."), "{words}");
        assert!(!words.contains("best single-agency model"), "{words}");
        assert_eq!(format_gain(&example(), 0.74, 0.75), "-0.010");
        let classes = Summary { test_auc: None, ..example() };
        assert!(result(&classes).contains("an accuracy of 0.700"));
        let numbers = result(&regression_example());
        assert!(numbers.contains(
            "reaches a mean squared error of 0.500: 0.100 above a model trained on pooled"
        ));
        assert!(numbers.contains("and 0.200 below the best single-agency model (a)"), "{numbers}");
        assert!(headline(&regression_example()).contains(". It beats every single-agency model."));
        let non_private = Summary { epsilon: None, ..example() };
        assert!(headline(&non_private).contains("without differential privacy"));
    }

    #[test]
    fn a_tuned_model_leads_with_the_agencies_that_gain_on_its_base() {
        let tuned = |perplexities: &[f64]| {
            let site = |(agency, perplexity): (&str, &f64)| Site {
                agency: agency.to_owned(),
                test_records: 300,
                shared: None,
                alone: None,
                is_harmed: false,
                mean: None,
                base_perplexity: Some(40.0),
                shared_perplexity: Some(*perplexity),
                gain_on_base: Some(gain((40.0 / perplexity).ln())),
            };
            let agencies = ["a", "b", "c"].into_iter().zip(perplexities).map(site).collect();
            Summary { sites: Some(Sites { shared: None, alone: None, agencies }), ..example() }
        };
        for (summary, verdict, median) in [
            (tuned(&[10.0, 44.0, 60.0]), "1 of 3 agencies; it is worse at c, b.", "1.100"),
            (
                tuned(&[10.0, 39.9, 30.0]),
                "2 of 3 agencies; the difference is not statistically significant at 1.",
                "0.750",
            ),
            (tuned(&[10.0, 30.0]), "2 of 3 agencies; 1 could not be scored.", "0.500"),
        ] {
            let (words, lines) = (headline(&summary), summary.lines());
            assert!(
                words.starts_with(&format!("The shared model beats the base model at {verdict}")),
                "{words}"
            );
            assert!(lines[0].starts_with(&format!("vs base    {median} ")), "{lines:?}");
            assert_eq!(lines[1].contains("model adapt"), verdict.contains("worse"));
        }
    }

    #[test]
    fn headline_follows_the_agencies_own_test_rows() {
        // On the common test table, the shared model beats every single-agency model.
        let with_sites = |shared: [f64; 3]| {
            let site = |(agency, shared): (&str, f64)| Site {
                agency: agency.to_owned(),
                test_records: 300,
                shared: Some(shared),
                alone: Some(0.67),
                is_harmed: false,
                mean: None,
                base_perplexity: None,
                shared_perplexity: None,
                gain_on_base: None,
            };
            let agencies = ["a", "b", "c"].into_iter().zip(shared).map(site).collect();
            let gains = to_gains(shared.map(|shared| shared - 0.67));
            let shared = Some(shared.iter().sum::<f64>() / 3.0);
            Summary {
                sites: Some(Sites { shared, alone: Some(0.67), agencies }),
                gains,
                ..example()
            }
        };
        for (shared, words) in [
            ([0.7, 0.7, 0.7], "at 3 of 3 agencies, and significantly worse at none."),
            ([0.7, 0.6, 0.6], "better than training alone at 1 of 3 agencies"),
            ([0.6, 0.6, 0.6], "better than training alone at 0 of 3 agencies"),
            ([0.68, 0.68, 0.68], "not statistically significant at any of the 3 agencies"),
            ([0.68, 0.6, 0.66], "at 0 of 3 agencies, and significantly worse at b."),
            ([0.3, 0.48, 0.43], "no better than guessing"),
        ] {
            assert!(
                headline(&with_sites(shared)).contains(words),
                "{}",
                headline(&with_sites(shared))
            );
        }
        let words = result(&with_sites([0.6; 3]));
        assert!(
            words.ends_with("it reaches 0.600, against 0.670 for their own models."),
            "{words}"
        );
        assert!(!words.contains("best single-agency model"), "{words}");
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
        assert!(headline(&outdone).contains("single-agency model by AUC, but not by log loss."));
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
