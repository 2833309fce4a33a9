//! The computations of earlier releases, with which the estimates of a stored analysis are derived again from its sums.

use serde::{Deserialize, Serialize};

/// The computations with which a query or an analysis runs, named after the manifest version that fixes them.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Methods {
    /// Those of manifest versions up to 13.
    #[default]
    Version13,
    /// Those of manifest version 14, whose results account for their rows.
    Version14,
    /// Those of manifest version 15 and later, in which timestamps keep their time of day.
    Version15,
}

impl Methods {
    /// The computations of every new query and analysis.
    pub const NEWEST: Self = Self::Version15;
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
        /// A noisy analysis may call only a limited number of slow functions for each row.
        limits_slow_calls,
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
