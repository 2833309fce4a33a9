//! The interface between an analysis and the rounds that compute it.

use serde::{Deserialize, Serialize};

use crate::account::RowCheck;
use crate::{RoundProgram, Variable};

/// The public information about an analysis that all parties have before its first round.
#[derive(Debug, Clone, PartialEq)]
pub struct Context {
    /// The columns of [`Method::columns`], in that order.
    pub variables: Vec<Variable>,
    /// The agencies' names, in the job's order.
    pub agencies: Vec<String>,
    /// Maximum number of records used per person (`u32::MAX` for no limit), or `None` if the privacy unit is a record.
    pub records_per_person: Option<u32>,
    /// Whether the sums have no noise. Contributions are then not clipped, but the encoding clamps each value of an
    /// agency's sum to a magnitude of 2^54.
    pub is_exact: bool,
    /// The version of the computations.
    pub methods: Methods,
}

/// The computations with which a query or an analysis runs, named after the manifest version that fixes them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Methods {
    /// Those of manifest versions up to 13, for jobs that involve older software.
    #[default]
    Version13,
    /// Those of manifest version 14, whose results account for their rows.
    Version14,
    /// Those of manifest version 15, in which timestamps keep their time of day.
    Version15,
}

/// Defines a predicate for each behaviour, which holds from the version under which it is listed.
macro_rules! behaviours {
    ($($since:ident { $($(#[$doc:meta])+ $name:ident,)+ })+) => {
        impl Methods {
            $($($(#[$doc])+
            pub fn $name(self) -> bool {
                self >= Self::$since
            })+)+
        }
    };
}

// The entries of a released version never change.
behaviours! {
    Version14 {
        /// The vector ends in the row account, which counts the rows that were used, left out or changed.
        has_row_account,
        /// A noisy vector also has the amount by which its sums were capped.
        reports_capping,
        /// A noisy analysis clips a person's total contribution, and so needs no limit on a person's rows.
        clips_person_totals,
        /// Quantiles and survival estimates that the bins cannot resolve are withheld.
        withholds_unresolved,
        /// A sum without noise counts once towards a policy's limit, and not once for each lane.
        counts_exact_sums_once,
        /// Derived variables, overlap weights and operations on a column are available.
        has_derived_variables,
        /// A noisy analysis may call only a limited number of slow functions for each row.
        limits_slow_calls,
        /// Table 1 can show weighted and unweighted columns together.
        has_balance_tables,
        /// Table 1 can show medians and quartiles.
        has_table_medians,
        /// Rates are available.
        has_rates,
        /// A regression can be fitted in subgroups.
        has_subgroups,
        /// A regression can have splines.
        has_splines,
        /// A Cox model can have strata, entry times and the test of proportional hazards.
        has_cox_options,
        /// The default grid of a noisy survival curve begins with shorter intervals.
        has_uneven_survival_grid,
        /// The time bins of a noisy Cox model follow the events, which two rounds measure.
        has_adaptive_time_bins,
        /// An exact Cox model has only as many time bins as a round's sums allow.
        limits_exact_time_bins,
        /// An exact regression ends at the first round whose sum is zero.
        ends_exact_fits_early,
        /// A noisy analysis raises tiny weights to a floor.
        floors_weights,
        /// A noisy regression spends a round on a histogram of its weights.
        measures_weights,
        /// A noisy regression counts persons by their number of rows.
        counts_person_rows,
        /// A noisy regression counts extreme records, limits their leverage and allows for them in its intervals.
        checks_extremes,
        /// A rare indicator that is coded as a number gets the ridge of a rare level.
        ridges_numeric_indicators,
        /// A noisy Newton step is limited for each term.
        limits_term_steps,
        /// A noisy fit's reliability includes the scatter of its pooled rounds.
        measures_round_scatter,
    }
    Version15 {
        /// A column that is read in seconds is a number of days with a fraction.
        keeps_time_of_day,
        /// The reference level gets the same ridge as any other level.
        balances_level_ridge,
        /// The whitening of a noisy regression adapts to nearly collinear terms.
        whitens_collinear_terms,
        /// A noisy stratified Cox model smooths its means, allows for recurrent events and counts weights by event.
        stabilises_stratified_cox,
    }
}

/// The size of an analysis. All rounds have the same vector length and the same privacy cost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shape {
    /// The number of secure aggregation rounds.
    pub rounds: u32,
    /// The number of values in each round's vector.
    pub length: usize,
}

/// The sum of one round over all agencies that took part in it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PublishedSum {
    /// The sum of the privacy units' contributions plus noise; it has [`Shape::length`] values.
    pub values: Vec<f64>,
    /// The standard deviation of the independent noise in each value; 0 for exact sums.
    pub noise: f64,
}

/// Why an analysis cannot be run, or has no result. The message names the remedy and never contains a data value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct AnalysisError(pub String);

/// One kind of analysis.
pub trait Method {
    /// Returns the names of the columns that the analysis reads. The list has no duplicates and is never empty.
    fn columns(&self) -> Vec<String>;

    /// Validates the untrusted settings against the context and returns the size of the analysis.
    ///
    /// # Errors
    /// If a setting is invalid or beyond a limit. The other methods are called only after this one has succeeded.
    fn shape(&self, context: &Context) -> Result<Shape, AnalysisError>;

    /// Derives the next round's computation from `earlier`, the published sums of all previous rounds. A dishonest
    /// agency can make those sums arbitrary, so this must terminate without a panic for any values.
    fn round<'a>(
        &'a self,
        context: &'a Context,
        earlier: &[PublishedSum],
    ) -> Box<dyn RoundProgram + 'a>;

    /// Returns the function that says why the rounds leave a row out, or what they change in it beyond the encoding of
    /// [`VariableKind`](crate::VariableKind). It has no default, so that no method drops rows uncounted.
    fn row_check<'a>(&'a self, context: &'a Context) -> RowCheck<'a>;

    /// Returns a one-line title, such as the model's formula.
    fn title(&self) -> String;

    /// Describes for a data steward, in whole sentences of plain words, what is computed and which sums are released.
    fn describe(&self, context: &Context) -> Vec<String>;

    /// Whether a person contributes the average of their rows, instead of the sum.
    fn averages_persons(&self) -> bool {
        false
    }

    /// Whether the result has statistics about individual agencies, which requires their consent.
    fn singles_out_agencies(&self) -> bool {
        false
    }
}
