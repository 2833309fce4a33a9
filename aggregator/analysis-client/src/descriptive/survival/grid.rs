//! Chooses the time intervals (the grid) of a survival analysis, from the options and the dataset's public schema.

use anyhow::{Result, bail, ensure};
use tributary_analysis_rounds::descriptive::{
    CELLS_PER_INTERVAL, Intervals, MAX_EXACT_INTERVALS, MAX_NOISY_INTERVALS,
};
use tributary_analysis_rounds::regression::{Quantity, Transformation};

use crate::descriptive::display::round_float_error;
use crate::{ColumnKind, Schema};

/// Maximum length of the summed vector for the default grid of an analysis without noise.
const MAX_DEFAULT_SUMS: usize = 250_000;

/// The options that choose the intervals.
#[derive(Debug, Clone, clap::Args)]
pub(super) struct GridArgs {
    /// The width of each time interval, in the unit of the time column. The default is a round width (1, 2 or 5 times a
    /// power of ten) that gives at most 40 intervals, and the first interval is then subdivided. With --epsilon none,
    /// each distinct time gets its own interval instead, if local files or dataset cards list the column's values and
    /// there are at most 100. Other analyses with --epsilon none use the smallest round width that gives at most 40,000
    /// intervals; this limit is lower if there are many groups.
    #[arg(long, value_name = "WIDTH", conflicts_with_all = ["intervals", "breaks"])]
    every: Option<f64>,
    /// The number of equally wide time intervals between 0 and the end of follow-up (--until). More intervals mean more
    /// noise.
    #[arg(long, value_name = "N", conflicts_with = "breaks", value_parser = clap::value_parser!(u32).range(1..))]
    intervals: Option<u32>,
    /// The end points of the time intervals, in ascending order and in the unit of the time column. The first interval
    /// starts at 0.
    #[arg(long, value_name = "T1,T2,...", value_delimiter = ',', conflicts_with = "until")]
    breaks: Vec<f64>,
    /// The end of follow-up, in the unit of the time column. Records with a longer time are censored at TIME. [default:
    /// the upper bound of the time column]
    #[arg(long, value_name = "TIME")]
    until: Option<f64>,
}

impl GridArgs {
    /// Runs the checks that need no dataset.
    pub(super) fn check(&self) -> Result<()> {
        for (option, value) in [("--every", self.every), ("--until", self.until)] {
            ensure!(
                value.is_none_or(|value| value > 0.0 && value.is_finite()),
                "{option} needs a positive number"
            );
        }
        let is_valid = self.breaks.is_sorted_by(|a, b| a < b)
            && self.breaks.iter().all(|end| *end >= 0.0 && end.is_finite());
        ensure!(
            is_valid && self.breaks != [0.0],
            "--breaks needs positive times in ascending order, as in --breaks 30,90,365"
        );
        Ok(())
    }

    /// Returns the intervals for the follow-up times `quantity`. `groups` is the number of groups that are compared.
    pub(super) fn compile(
        &self,
        schema: &Schema,
        quantity: &Quantity,
        groups: usize,
        is_weighted: bool,
    ) -> Result<Intervals> {
        self.check()?;
        let time = quantity.label();
        let ColumnKind::Number { max, is_whole, values, .. } =
            &schema.column(&quantity.column)?.kind
        else {
            bail!(
                "{time} does not hold numbers; Surv needs the duration from the start of observation, such as exit - entry"
            )
        };
        ensure!(
            *max > 0.0,
            "{time} is never positive; Surv needs the duration from the start of observation"
        );
        let max = convert_unit(quantity, *max)?;
        let is_whole = *is_whole == Some(true) && quantity.operations.is_empty();
        if !self.breaks.is_empty() {
            return Ok(Intervals::Ends(
                self.breaks.iter().copied().filter(|end| *end > 0.0).collect(),
            ));
        }
        let end = self.until.unwrap_or(max);
        let width = match (self.every, self.intervals, values) {
            (Some(width), ..) => width,
            (_, Some(count), _) => end / f64::from(count),
            (.., Some(times)) if schema.is_exact => {
                let times = times.iter().filter_map(|time| convert_unit(quantity, *time).ok());
                let earlier = times.filter(|time| *time > 0.0 && *time < end);
                return Ok(Intervals::Ends(earlier.chain([end]).collect()));
            }
            _ => {
                let width = round_width(end / default_count(schema, groups, is_weighted));
                if is_whole { width.max(1.0) } else { width }
            }
        };
        let limit = if schema.is_exact { MAX_EXACT_INTERVALS } else { MAX_NOISY_INTERVALS };
        let ratio = round_float_error(end / width);
        ensure!(
            ratio <= limit as f64,
            "there would be too many intervals up to {time} = {end}: the limit is {limit}; choose wider intervals, or \
             an earlier --until"
        );
        let count = ratio.ceil() as u32;
        if self.every.is_none() && self.intervals.is_none() && !schema.is_exact {
            return Ok(default_ends(width, count, end, is_whole));
        }
        if self.until.is_none() || ratio.fract() == 0.0 {
            return Ok(Intervals::Regular { width, count });
        }
        // Follow-up must not extend beyond `--until`. A long list of explicit end points would not fit into a manifest,
        // so a grid of more than `MAX_NOISY_INTERVALS` intervals drops its partial last interval instead.
        if count as usize > MAX_NOISY_INTERVALS {
            return Ok(Intervals::Regular { width, count: count - 1 });
        }
        Ok(Intervals::Ends(
            (1..count).map(|k| round_float_error(f64::from(k) * width)).chain([end]).collect(),
        ))
    }
}

/// Applies the operations of a follow-up time, which may only change its unit.
pub(super) fn convert_unit(time: &Quantity, value: f64) -> Result<f64> {
    time.operations.iter().try_fold(value, |value, operation| match *operation {
        Transformation::Multiply(factor) if factor > 0.0 => Ok(value * factor),
        Transformation::Divide(divisor) if divisor > 0.0 => Ok(value / divisor),
        _ => bail!(
            "{} cannot be the time of a survival curve; a time may only be multiplied or divided by a positive number",
            time.label()
        ),
    })
}

/// Returns the default grid with noise: `count` intervals of `width`, cut off at `end`. Events often crowd into the first
/// interval, so it is divided at the three next smaller round times, such as 50, 100 and 200 for a width of 500.
fn default_ends(width: f64, count: u32, end: f64, is_whole: bool) -> Intervals {
    let early = [0.09, 0.19, 0.39].map(|share| round_width(share * width));
    let regular = (1..count).map(|k| round_float_error(f64::from(k) * width));
    let early = early.into_iter().filter(|time| *time < end && (*time >= 1.0 || !is_whole));
    Intervals::Ends(early.chain(regular).chain([end]).collect())
}

/// Returns the maximum number of intervals in the default grid.
fn default_count(schema: &Schema, groups: usize, is_weighted: bool) -> f64 {
    if schema.is_exact {
        let sums_per_interval = CELLS_PER_INTERVAL * groups * (1 + usize::from(is_weighted));
        return (MAX_DEFAULT_SUMS / sums_per_interval).min(MAX_EXACT_INTERVALS) as f64;
    }
    // The variance of the noise grows with the number of intervals, so the grid, which all groups share, has fewer
    // intervals if the average group is small.
    let rows: f64 = schema.agencies.iter().map(|(_, rows)| *rows as f64).sum();
    ((rows / groups as f64).sqrt() / 4.0).clamp(8.0, 40.0)
}

/// Rounds `width` up to 1, 2 or 5 times a power of ten.
fn round_width(width: f64) -> f64 {
    let power = 10_f64.powf(width.log10().floor());
    let mut candidates =
        [1.0, 2.0, 5.0].into_iter().map(|mantissa| round_float_error(mantissa * power));
    candidates
        .find(|candidate| *candidate >= round_float_error(width))
        .unwrap_or(round_float_error(10.0 * power))
}
