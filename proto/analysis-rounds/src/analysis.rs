//! The enum of all supported analyses.

use serde::{Deserialize, Serialize};

use crate::Method;
use crate::account::{Fate, Item, Omission};
use crate::descriptive::{Characteristic, Factor, Rates, Summary, Survival};
use crate::marginals::Marginals;
use crate::regression::{Regression, Transformation};
use crate::subgroups::Subgroups;

/// The analysis that a job asks for, with its settings. It is part of the signed manifest.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum Analysis {
    /// A regression with standard errors.
    Regression(Regression),
    /// Kaplan-Meier curves.
    Survival(Survival),
    /// A table of baseline characteristics by group (a "Table 1").
    Summary(Summary),
    /// The marginal counts from which a synthetic table is generated.
    Marginals(Marginals),
    /// A regression in each of several disjoint groups of rows.
    Subgroups(Subgroups),
    /// Rates per person-time by group.
    Rates(Rates),
}

impl Analysis {
    /// Returns the model of a regression, whether it is fitted once or in subgroups.
    pub fn regression(&self) -> Option<&Regression> {
        match self {
            Self::Regression(model) | Self::Subgroups(Subgroups { model, .. }) => Some(model),
            _ => None,
        }
    }

    /// Returns the largest number of powers and logarithms that reading one row takes.
    pub fn count_slow_calls(&self) -> usize {
        let count = Transformation::count_slow_calls;
        let count_factors = |factors: &[Factor]| -> usize {
            factors.iter().map(|factor| count(&factor.operations)).sum()
        };
        match self {
            Self::Regression(model) => model.count_slow_calls(),
            Self::Subgroups(Subgroups { model, by }) => {
                model.count_slow_calls().saturating_add(count_factors(by))
            }
            Self::Survival(survival) => {
                count(&survival.time_operations) + count_factors(&survival.groups)
            }
            Self::Rates(rates) => {
                let entry = rates.entry.as_ref().map_or(0, |entry| count(&entry.operations));
                entry + count(&rates.exit.operations) + count_factors(&rates.groups)
            }
            Self::Summary(summary) => {
                let calls =
                    summary.characteristics.iter().map(|characteristic| match characteristic {
                        Characteristic::Category(factor) => count(&factor.operations),
                        Characteristic::Number { .. } => 0,
                    });
                calls.sum::<usize>() + count_factors(&summary.groups)
            }
            Self::Marginals(_) => 0,
        }
    }

    /// Returns the row account's item for follow-up that ends too early, if the analysis leaves such rows out.
    pub fn follow_up_item(&self) -> Option<Item> {
        let (entry, exit) = if let Self::Rates(rates) = self {
            (&rates.entry, rates.exit.column.as_str())
        } else {
            let model = self.regression()?;
            (&model.cox.entry, model.exit_column()?)
        };
        Some(Item::new(Fate::LeftOut(Omission::of_early_exit(entry.is_some())), Some(exit)))
    }

    /// Returns the analysis without the settings that only say how its result is shown.
    #[must_use]
    pub fn without_display(self) -> Self {
        match self {
            Self::Rates(rates) => Self::Rates(Rates { display: None, ..rates }),
            other => other,
        }
    }

    /// Returns the implementation.
    pub fn method(&self) -> &dyn Method {
        match self {
            Self::Regression(regression) => regression,
            Self::Survival(survival) => survival,
            Self::Summary(summary) => summary,
            Self::Marginals(marginals) => marginals,
            Self::Subgroups(subgroups) => subgroups,
            Self::Rates(rates) => rates,
        }
    }
}
