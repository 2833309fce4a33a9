//! Delayed entry and strata of a Cox model: checks them against the job's `Context`, and reads them from a row.

use super::quantity::Quantity;
use super::reader::Reader;
use super::spec::{CoxOptions, Family, Regression};
use crate::{AnalysisError, Context};

/// Maximum number of strata, which are all combinations of the levels of the stratifying variables.
pub const MAX_STRATA: usize = 200;

/// Maximum number of stratifying variables, besides the agency.
const MAX_STRATIFIERS: usize = 7;

/// The validated [`CoxOptions`] of a model.
#[derive(Debug, Clone, Default)]
pub(super) struct CoxDesign {
    pub entry: Option<Reader>,
    /// The stratifying variables, with the agency last if it is one.
    pub stratifiers: Vec<Reader>,
    /// Whether the stratified fit computes the model, even if it has one stratum.
    pub is_stratified: bool,
    pub ph_test: bool,
    pub other_subgroups: usize,
    rejects_negative_times: bool,
}

impl CoxDesign {
    /// Checks a model's options. The range of `time` is adjusted to cover all times at which a row can be at risk.
    pub fn new(
        model: &Regression,
        context: &Context,
        time: Option<&mut Reader>,
    ) -> Result<Self, AnalysisError> {
        let fail = |problem: &str| Err(AnalysisError(problem.to_owned()));
        let options = &model.cox;
        if options.is_unused() {
            return Ok(Self { other_subgroups: options.other_subgroups, ..Self::default() });
        }
        let Some(time) = time.filter(|_| model.response.family() == Family::Cox) else {
            return fail(
                "strata, entry times and the test of proportional hazards need a Cox model; write \
                 Surv(time, event) to the left of ~",
            );
        };
        if options.agency_strata && model.agency_effects {
            return fail(
                "agency effects cannot be estimated within agency strata; choose one of the two",
            );
        }
        let entry = options.entry.as_ref().map(|entry| Reader::new(entry, &[], context));
        let entry = entry.transpose()?;
        let exit = model.response.quantities().1.map(Quantity::label).unwrap_or_default();
        if let Some((reader, quantity)) = entry.as_ref().zip(options.entry.as_ref()) {
            let (start, earliest, latest) = (quantity.label(), reader.range.0, time.range.1);
            if start == exit {
                return fail(&format!(
                    "{start} is both the entry and the exit; write Surv(start, stop, event)"
                ));
            }
            if earliest >= latest {
                return fail(&format!(
                    "no row can enter before its exit, because {start} is at least {earliest} and {exit} is at most \
                     {latest}. Write Surv(start, stop, event), with both times on the same scale"
                ));
            }
            time.range.0 = time.range.0.min(earliest);
        }
        if options.rejects_negative_times {
            if time.range.1 <= 0.0 {
                return fail(&format!(
                    "no row can enter before its exit, because {exit} is never positive; subtract the entry from \
                     the exit"
                ));
            }
            time.range.0 = time.range.0.max(0.0);
        }
        Ok(Self {
            entry,
            stratifiers: read_stratifiers(options, context)?,
            is_stratified: options.is_stratified(),
            ph_test: options.ph_test,
            other_subgroups: options.other_subgroups,
            rejects_negative_times: options.rejects_negative_times,
        })
    }

    /// Returns the number of strata, which is at least 1.
    pub fn stratum_count(&self) -> usize {
        self.stratifiers.iter().map(|reader| reader.codes.len()).product()
    }

    /// Returns a row's stratum, or `None` if a value is missing or not listed. The last variable changes fastest.
    #[inline]
    pub fn read_stratum(&self, row: &[f64], agency: usize) -> Option<usize> {
        self.stratifiers.iter().try_fold(0, |stratum, reader| {
            Some(stratum * reader.codes.len() + reader.read(row, agency)? as usize)
        })
    }

    /// Returns the time after which a row is at risk, which is minus infinity in a model without entry times.
    #[inline]
    pub fn read_entry(&self, row: &[f64], agency: usize) -> Option<f64> {
        self.entry.as_ref().map_or(Some(f64::NEG_INFINITY), |reader| reader.read(row, agency))
    }

    /// Whether a row with these times is ever at risk.
    #[inline]
    pub fn is_in_order(&self, entry: f64, exit: f64) -> bool {
        entry < exit && (exit >= 0.0 || !self.rejects_negative_times)
    }
}

fn read_stratifiers(options: &CoxOptions, context: &Context) -> Result<Vec<Reader>, AnalysisError> {
    let agencies = options.agency_strata.then(|| context.agencies.len().max(1));
    let sizes = options.strata.iter().map(|input| input.levels.len()).chain(agencies);
    let count = sizes.fold(1, usize::saturating_mul);
    if count > MAX_STRATA || options.strata.len() > MAX_STRATIFIERS {
        return Err(AnalysisError(format!(
            "the model has {count} strata of {} variables; at most {MAX_STRATA} strata of {MAX_STRATIFIERS} variables \
             are possible. Merge levels, or use a variable as a term instead",
            options.strata.len() + usize::from(options.agency_strata)
        )));
    }
    let mut readers = Vec::new();
    for input in &options.strata {
        if input.levels.is_empty() || input.spline.is_some() {
            let label = input.label();
            return Err(AnalysisError(format!("{label} must be categorical to define strata")));
        }
        readers.push(Reader::new(&input.quantity, &input.levels, context)?);
    }
    readers.extend(agencies.map(Reader::for_agencies));
    Ok(readers)
}

impl CoxOptions {
    /// Whether the model has none of the options.
    pub fn is_unused(&self) -> bool {
        *self == Self { other_subgroups: self.other_subgroups, ..Self::default() }
    }

    /// Whether the stratified fit computes the model. It also serves entry times and the test of proportional hazards.
    pub fn is_stratified(&self) -> bool {
        self.entry.is_some() || !self.strata.is_empty() || self.agency_strata || self.ph_test
    }

    /// Returns the quantities of the entry time and the stratifying variables.
    pub fn quantities(&self) -> impl Iterator<Item = &Quantity> {
        self.entry.iter().chain(self.strata.iter().map(|input| &input.quantity))
    }

    /// Returns the names of the strata, such as `region=north, sex=female`, in the order of `Fit::strata`. The model
    /// must have passed its checks.
    pub fn stratum_names(&self, agencies: &[String]) -> Vec<String> {
        let variables = self.strata.iter().map(|input| (input.label(), input.levels.as_slice()));
        let agency = self.agency_strata.then(|| ("agency".to_owned(), agencies));
        let mut names: Vec<Vec<String>> = vec![Vec::new()];
        for (label, levels) in variables.chain(agency) {
            let part = |level: &String| vec![format!("{label}={level}")];
            let extend = |name: &Vec<String>| -> Vec<Vec<String>> {
                levels.iter().map(|level| [name.clone(), part(level)].concat()).collect()
            };
            names = names.iter().flat_map(extend).collect();
        }
        names.iter().map(|parts| parts.join(", ")).collect()
    }

    /// Describes for a data steward what the options add to the released sums.
    pub(super) fn describe(&self, context: &Context) -> Vec<String> {
        let mut sentences = Vec::new();
        if let Some(entry) = &self.entry {
            sentences.push(format!(
                "A record is at risk only after the time in {}. Records that do not enter before their exit are left \
                 out.",
                entry.label()
            ));
        }
        if self.rejects_negative_times {
            sentences.push("Records with a negative follow-up time are left out.".to_owned());
        }
        sentences.extend(self.strata.iter().map(|input| {
            let (label, levels) = (input.label(), input.levels.join(", "));
            format!("Records are compared only within these levels of {label}: {levels}.")
        }));
        if self.agency_strata {
            sentences.push(
                "Each agency has strata of its own, whose sums show its numbers of records and events, and the means \
                 of its terms, over time."
                    .to_owned(),
            );
        }
        if self.is_stratified() {
            let released = if context.is_exact {
                "Counts and sums of the terms are also released for each stratum in short intervals of time, which \
                 often have a single event. They then show that record's time and its values in the model's columns."
            } else {
                "Seven rounds count the events and the records at risk, and sum the terms of those at risk, by stratum \
                 and in up to 40 intervals of time. The first of them uses up to 130 intervals, and also counts \
                 persons by their number of events."
            };
            sentences.push(released.to_owned());
        }
        if self.ph_test {
            sentences.push(
                "The last rounds weight the sums of products by time, to test whether the hazard ratios are constant."
                    .to_owned(),
            );
        }
        sentences
    }
}

impl Regression {
    /// Returns the column under which the row account lists rows that do not enter before their exit, or `None` if the
    /// model has no such rule.
    pub fn exit_column(&self) -> Option<&str> {
        let has_rule = self.cox.entry.is_some() || self.cox.rejects_negative_times;
        self.response.quantities().1.filter(|_| has_rule).map(|time| time.column.as_str())
    }
}
