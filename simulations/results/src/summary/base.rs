//! Compares a tuned language model with its pretrained base on each agency's own test texts.
//!
//! The pooled perplexity follows the largest agency, and can fall while it rises at all others.

use super::Summary;
use super::sites::Tally;

/// The most agencies that a sentence names. The report's table has all of them.
const MAX_NAMED: usize = 12;

/// The shared model's perplexity divided by the base's, at one agency or more.
#[derive(Debug)]
pub(crate) struct BaseComparison<'a> {
    /// Each agency with its ratio, the highest first.
    ratios: Vec<(&'a str, f64)>,
    /// Number of agencies without a ratio.
    unscored: usize,
    /// The agencies that gain or lose beyond chance.
    tally: Tally<'a>,
}

impl<'a> BaseComparison<'a> {
    /// Returns `None` if the base was scored at no agency.
    pub(crate) fn new(summary: &'a Summary) -> Option<Self> {
        let sites = summary.site_results().iter();
        let mut ratios: Vec<_> =
            sites.filter_map(|site| Some((site.agency.as_str(), site.ratio_to_base()?))).collect();
        ratios.sort_by(|a, b| b.1.total_cmp(&a.1));
        let unscored = summary.agencies.len().saturating_sub(ratios.len());
        let sites = summary.site_results().iter();
        let tally =
            Tally::new(sites.filter_map(|site| Some((&site.agency, site.gain_on_base.as_ref()?))));
        (!ratios.is_empty()).then_some(Self { ratios, unscored, tally })
    }

    /// Returns the sentence that counts the agencies that gain, and names those that lose, unless no gain was tested.
    pub(crate) fn verdict(&self) -> Option<String> {
        let gaining = (self.tally.compared > 0).then_some(self.tally.better)?;
        let mut clauses = vec![format!(
            "The shared model beats the base model at {gaining} of {} agencies",
            self.ratios.len() + self.unscored
        )];
        let losing = &self.tally.worse;
        if losing.len() > MAX_NAMED {
            let (named, others) = losing.split_at(MAX_NAMED);
            clauses.push(format!("it is worse at {} and {} more", named.join(", "), others.len()));
        } else if !losing.is_empty() {
            clauses.push(format!("it is worse at {}", losing.join(", ")));
        }
        if let undecided @ 1.. = self.tally.undecided() {
            clauses.push(format!("the difference is not statistically significant at {undecided}"));
        }
        if self.unscored > 0 {
            clauses.push(format!("{} could not be scored", self.unscored));
        }
        Some(clauses.join("; ") + ".")
    }

    /// Returns the summary's lines on the median and the worst agency, with the remedy if an agency loses.
    pub(crate) fn lines(&self) -> Vec<String> {
        let (count, (worst, highest)) = (self.ratios.len(), self.ratios[0]);
        let median = f64::midpoint(self.ratios[(count - 1) / 2].1, self.ratios[count / 2].1);
        let mut lines = vec![format!(
            "vs base    {median:.3} times the base model's perplexity at the median agency, and at most {highest:.3} ({worst})"
        )];
        if !self.tally.worse.is_empty() {
            lines.push(
                "           try a lower training.learning_rate, or `tributary model adapt` at the agencies that lose".into(),
            );
        }
        lines
    }
}
