//! What each agency gains: the shared model and the agency's own model, both scored on that agency's test rows.
//!
//! A score over all agencies' rows can hide the opposite result at every agency, because a model earns it by telling the
//! agencies apart, which helps none of them.

use serde::{Deserialize, Serialize};
use tributary_job::evaluation::{Mean, z_score};
use tributary_model_files::card::calibration::format_value;
use tributary_training::scoring::gain::{Gain, Verdict};

use super::Summary;

/// One in this many runs may warn by chance that an agency's mean prediction is off, or that it is harmed.
pub(crate) const FALSE_ALARM_DIVISOR: u32 = 50;

/// The results on the agencies' own test rows.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Sites {
    /// The shared model's primary metric within agencies, weighted by their test records.
    pub shared: Option<f64>,
    /// The same for the agencies' own models; absent if no baselines were trained.
    pub alone: Option<f64>,
    /// The agencies that have test rows, in roster order.
    pub agencies: Vec<Site>,
}

/// The results on one agency's test rows. A metric is absent where it is undefined, as the AUC is with only one class.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Site {
    /// The agency.
    pub agency: String,
    /// Number of its test records.
    pub test_records: u64,
    /// The shared model's primary metric.
    pub shared: Option<f64>,
    /// The primary metric of the model that the agency trains alone, without privacy.
    pub alone: Option<f64>,
    /// Whether the shared model is worse than the agency's own, or without that than guessing, by a margin that matters
    /// and that chance does not explain.
    #[serde(default)]
    pub is_harmed: bool,
    /// The shared model's mean prediction and the observed mean, for the outcome in which they differ most.
    pub mean: Option<Mean>,
    /// For a tuned language model, the perplexity of its pretrained base without any adapters.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base_perplexity: Option<f64>,
    /// For a tuned language model, its own perplexity.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub shared_perplexity: Option<f64>,
    /// For a tuned language model, by how many nats per token its loss is below its base's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gain_on_base: Option<Gain>,
}

impl Site {
    /// Returns the shared model's perplexity divided by that of its base.
    pub fn ratio_to_base(&self) -> Option<f64> {
        Some(self.shared_perplexity? / self.base_perplexity?)
    }
}

/// The agencies that are better or worse off with the shared model than with another, beyond chance.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tally<'a> {
    /// Number of agencies at which both models have a metric.
    pub compared: usize,
    /// Number of those at which the shared model is better.
    pub better: usize,
    /// Those at which it is worse, the worst affected first.
    pub worse: Vec<&'a str>,
}

impl<'a> Tally<'a> {
    /// Counts the agencies' gains.
    pub(crate) fn new(gains: impl Iterator<Item = (&'a String, &'a Gain)>) -> Self {
        let mut gains = Vec::from_iter(gains);
        gains.sort_by(|a, b| a.1.value.total_cmp(&b.1.value));
        let select = |verdict| gains.iter().filter(move |(_, gain)| gain.verdict == verdict);
        Self {
            compared: gains.len(),
            better: select(Verdict::Better).count(),
            worse: select(Verdict::Worse).map(|(agency, _)| agency.as_str()).collect(),
        }
    }

    /// Returns the number of agencies at which chance can explain the difference.
    pub fn undecided(&self) -> usize {
        self.compared - self.better - self.worse.len()
    }
}

impl Summary {
    /// Returns the results of the agencies that have test rows of their own.
    pub fn site_results(&self) -> &[Site] {
        self.sites.as_ref().map_or(&[], |sites| &sites.agencies)
    }

    /// Returns by how much the shared model is better than an agency's own on that agency's test rows.
    pub fn site_gain(&self, site: &Site) -> Option<f64> {
        Some(self.gain(site.shared?, site.alone?))
    }

    /// Returns the primary metric of the shared model and of the agencies' own, on the rows of [`Self::gains`].
    pub fn shared_and_alone(&self) -> Option<(f64, f64)> {
        if let Some(sites) = &self.sites {
            return sites.shared.zip(sites.alone);
        }
        let alone = self.silo_quality();
        (!alone.is_empty())
            .then(|| (self.quality(), alone.values().sum::<f64>() / alone.len() as f64))
    }

    /// Compares the shared model with the agencies' own models, or returns `None` if no agency has both results.
    pub fn site_verdict(&self) -> Option<Tally<'_>> {
        (!self.gains.is_empty()).then(|| Tally::new(self.gains.iter()))
    }

    /// Returns the agencies that the shared model harms, the worst affected first.
    pub fn harmed_sites(&self) -> Vec<&Site> {
        let mut sites: Vec<&Site> =
            self.site_results().iter().filter(|site| site.is_harmed).collect();
        let gain = |site: &Site| self.site_gain(site).or(site.shared).unwrap_or_default();
        sites.sort_by(|a, b| gain(a).total_cmp(&gain(b)));
        sites
    }

    /// Formats an agency's mean prediction and observed mean, in this order.
    pub fn site_means(&self, site: &Site) -> Option<[String; 2]> {
        let (kind, overall) = (self.calibration.as_ref()?.kind, site.mean.as_ref()?.overall);
        Some([overall.predicted, overall.observed].map(|value| format_value(kind, value)))
    }

    /// Returns the agencies whose mean prediction is off by more than chance explains, the largest gap first.
    pub fn miscalibrated_sites(&self) -> Vec<&Site> {
        let tests = FALSE_ALARM_DIVISOR.saturating_mul(self.site_results().len().max(1) as u32);
        let margin_factor = z_score(tests) / z_score(1);
        let gap = |site: &Site| {
            let mean = site.mean.as_ref().filter(|mean| mean.is_biased)?.overall;
            Some(mean.gap()).filter(|gap| *gap > margin_factor * mean.margin)
        };
        let mut sites: Vec<(&Site, f64)> =
            self.site_results().iter().filter_map(|site| Some((site, gap(site)?))).collect();
        sites.sort_by(|a, b| b.1.total_cmp(&a.1));
        sites.into_iter().map(|(site, _)| site).collect()
    }

    /// Whether the shared model is better than guessing over all test rows, but not within the agencies.
    pub fn only_tells_sites_apart(&self) -> bool {
        /// The overall metric must exceed the one within agencies by this much, so that chance is no explanation.
        const MIN_GAP: f64 = 0.05;
        let guessing = match (self.test_auc, &self.amounts) {
            (Some(_), _) => 0.5,
            (None, Some(_)) => 0.0,
            (None, None) => return false,
        };
        let within = self.sites.as_ref().and_then(|sites| sites.shared);
        within.is_some_and(|within| within <= guessing && self.quality() > guessing + MIN_GAP)
    }
}
