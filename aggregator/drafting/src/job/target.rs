//! The prediction target of a draft (a generated starter job file): binary, multiclass, numeric, count or time to
//! event.

use tributary_decisions::{Decision, Kind, Topic};
use tributary_job::spec::{LabelSpec, LabelValues, TargetSpec};

use super::prediction::{list_to_toml, quoted};

/// The prediction target.
#[derive(Debug, Clone, PartialEq)]
pub enum Target {
    /// One of two values.
    Pair {
        /// The positive class.
        positive: String,
        /// The negative class.
        negative: String,
    },
    /// One value, as opposed to all others.
    OneAgainstRest {
        /// The positive class.
        positive: String,
    },
    /// One of several values.
    Classes(Vec<String>),
    /// A number within these bounds.
    Number {
        /// Lower bound.
        min: f64,
        /// Upper bound.
        max: f64,
    },
    /// A count.
    Count {
        /// Maximum count per record, a whole number.
        max: f64,
        /// The exposure column.
        exposure: Option<String>,
    },
    /// A right-censored time to event.
    Event {
        /// The value that marks an event.
        positive: String,
        /// The value that marks a censored record; `None` if all other values do.
        negative: Option<String>,
        /// The follow-up time column.
        duration: String,
        /// End points of the time intervals.
        intervals: Vec<f64>,
    },
    /// Classes, or yes or no, with titles.
    Titled(TargetSpec),
    /// Several targets, or one that lists codes.
    Several(Vec<TargetSpec>),
}

impl Target {
    /// Returns the target of a job's label, if it has one. `intervals` are those of its model.
    #[must_use]
    pub fn from_label(label: &LabelSpec, intervals: &[f64]) -> Option<Self> {
        if !label.titles.is_empty() {
            return TargetSpec::from_label(label).map(Self::Titled);
        }
        Some(match (label.values.clone(), label.duration.clone()) {
            (LabelValues::Binary { positive, negative }, Some(duration)) => {
                Self::Event { positive, negative, duration, intervals: intervals.to_vec() }
            }
            (LabelValues::Binary { positive, negative: Some(negative) }, _) => {
                Self::Pair { positive, negative }
            }
            (LabelValues::Binary { positive, .. }, _) => Self::OneAgainstRest { positive },
            (LabelValues::Classes(classes), _) => Self::Classes(classes),
            (LabelValues::Number { min, max }, _) => Self::Number { min, max },
            (LabelValues::Count { max }, _) => {
                Self::Count { max, exposure: label.exposure.clone() }
            }
            (LabelValues::Targets(targets), _) => Self::Several(targets),
            (LabelValues::NextToken, _) => return None,
        })
    }

    /// Returns the target in `column` as one of several, if it holds classes, or yes or no.
    #[must_use]
    pub fn to_spec(&self, column: &str) -> Option<TargetSpec> {
        let named = TargetSpec { column: column.to_owned(), ..TargetSpec::default() };
        Some(match self.clone() {
            Self::Pair { positive, negative } => {
                TargetSpec { positive: Some(positive), negative: Some(negative), ..named }
            }
            Self::OneAgainstRest { positive } => TargetSpec { positive: Some(positive), ..named },
            Self::Classes(classes) => TargetSpec { classes, ..named },
            Self::Titled(spec) => spec,
            _ => return None,
        })
    }

    /// Returns the number of the model's outputs, counting a time to an event as one.
    pub(super) fn outputs(&self) -> usize {
        match self {
            Self::Classes(classes) => classes.len(),
            Self::Titled(spec) => spec.output_names().len(),
            Self::Several(specs) => specs.iter().map(|spec| spec.output_names().len()).sum(),
            _ => 1,
        }
    }

    /// Names the target in a sentence: `column`, or the first of several targets.
    #[must_use]
    pub fn name(&self, column: &str) -> String {
        match self {
            Self::Several(specs) => LabelSpec::several(specs.clone()).name(),
            _ => column.to_owned(),
        }
    }

    /// Converts a binary target to a time-to-event target with the follow-up time in `duration`.
    ///
    /// # Errors
    /// If the target is not binary. The message is worded to follow the column's name.
    pub fn with_duration(self, duration: &str, intervals: Vec<f64>) -> Result<Self, String> {
        let (positive, negative) = match self {
            Self::Pair { positive, negative } => (positive, Some(negative)),
            Self::OneAgainstRest { positive } => (positive, None),
            _ => {
                return Err(format!(
                    "is not an event indicator: with the duration column {duration:?}, the target must have two \
                     values, one for an event and one for a censored row"
                ));
            }
        };
        Ok(Self::Event { positive, negative, duration: duration.to_owned(), intervals })
    }

    /// Reports the kind of target and its positive class, event or exposure.
    ///
    /// `other_kind` is the value of `--kind` that the user is most likely to want instead, or `None` if no other kind
    /// suits the column.
    #[must_use]
    pub fn decisions(&self, column: &str, other_kind: Option<Kind>) -> Vec<Decision> {
        let decision = |topic, text: String| Decision::new(topic, column, text);
        let (kind, detail) = match self {
            Self::Pair { positive, negative } => {
                let text = format!("The positive class is {positive:?}, not {negative:?}.");
                let detail = decision(Topic::Positive, text).with_option("--positive", negative);
                ("two classes".to_owned(), Some(detail))
            }
            Self::OneAgainstRest { positive } => {
                let text =
                    format!("The positive class is {positive:?}; all other values are negative.");
                let detail = decision(Topic::Positive, text).with_option("--positive", "VALUE");
                ("two classes".to_owned(), Some(detail))
            }
            Self::Classes(classes) => (format!("{} classes", classes.len()), None),
            Self::Titled(_) | Self::Several(_) => (format!("{} outputs", self.outputs()), None),
            Self::Number { min, max } => (format!("a number from {min} to {max}"), None),
            Self::Count { max, exposure } => {
                let text = match exposure {
                    Some(exposure) => format!("The exposure is {exposure:?}."),
                    None => "There is no exposure column: all rows are assumed to have the same observation time.".to_owned(),
                };
                let detail = decision(Topic::Exposure, text).with_option("--exposure", "COLUMN");
                (format!("a count from 0 to {max}"), Some(detail))
            }
            Self::Event { positive, negative, duration, .. } => {
                let censored = negative
                    .as_ref()
                    .map_or("every other value".to_owned(), |value| format!("{value:?}"));
                let text = format!("The event is {positive:?}; {censored} means censored.");
                let other = negative.as_deref().unwrap_or("VALUE");
                let detail = decision(Topic::Event, text).with_option("--event", other);
                (format!("a time to event, with the follow-up time in {duration:?}"), Some(detail))
            }
        };
        let mut kind =
            decision(Topic::Kind, format!("The target {column:?} is learned as {kind}."));
        if let Some(other) = other_kind {
            kind = kind.with_option("--kind", other.name());
        }
        let horizon = match self {
            Self::Event { intervals, .. } => intervals.last(),
            _ => None,
        };
        let horizon = horizon.map(|end| {
            let text = format!("The model gives the probability of the event by time {end}.");
            decision(Topic::Kind, text)
        });
        [kind].into_iter().chain(detail).chain(horizon).collect()
    }

    /// Returns the comment that precedes the label in the job file, if any.
    pub(super) fn comment(&self) -> Option<String> {
        let Self::Count { exposure, .. } = self else { return None };
        let exposure = match exposure {
            Some(_) => {
                "exposure is the time or amount over which events were counted; without it all records have equal exposure"
            }
            None => {
                "If observation times differ between records, add exposure = \"the column of observation times\""
            }
        };
        Some(format!(
            "# Non-negative integers are modelled as counts (Poisson regression). For a continuous target, set min and \
             max and remove counts = true.\n\
             # {exposure}."
        ))
    }

    /// Formats the label as an inline TOML table.
    pub(super) fn to_toml(&self, column: &str) -> String {
        let column = quoted(column);
        let fields = match self {
            Self::Titled(spec) => return spec_to_toml(spec),
            Self::Several(specs) => {
                let lines = specs.iter().map(|spec| format!("  {},\n", spec_to_toml(spec)));
                return format!("{{ targets = [\n{}] }}", lines.collect::<Vec<_>>().concat());
            }
            Self::Pair { positive, negative } => {
                format!("positive = {}, negative = {}", quoted(positive), quoted(negative))
            }
            Self::OneAgainstRest { positive } => format!("positive = {}", quoted(positive)),
            Self::Classes(values) => format!("classes = {}", list_to_toml(values)),
            Self::Number { min, max } => format!("min = {min:?}, max = {max:?}"),
            Self::Event { positive, negative, duration, .. } => {
                let negative =
                    negative.as_ref().map(|value| format!(", negative = {}", quoted(value)));
                let (positive, negative) = (quoted(positive), negative.unwrap_or_default());
                format!("positive = {positive}{negative}, duration = {}", quoted(duration))
            }
            Self::Count { max, exposure } => {
                let exposure = exposure
                    .as_ref()
                    .map(|exposure_column| format!(", exposure = {}", quoted(exposure_column)));
                format!("counts = true, max = {max:?}{}", exposure.unwrap_or_default())
            }
        };
        format!("{{ column = {column}, {fields} }}")
    }
}

/// Formats a drafted target as an inline TOML table.
fn spec_to_toml(spec: &TargetSpec) -> String {
    let TargetSpec { column, positive, negative, classes, codes, separator, flags, titles } = spec;
    let mut fields = vec![format!("column = {}", quoted(column))];
    for (key, text) in [("positive", positive), ("negative", negative), ("separator", separator)] {
        fields.extend(text.iter().map(|text| format!("{key} = {}", quoted(text))));
    }
    for (key, list) in [("classes", classes), ("codes", codes), ("titles", titles)] {
        fields.extend((!list.is_empty()).then(|| format!("{key} = {}", list_to_toml(list))));
    }
    fields.extend(flags.then(|| "flags = true".to_owned()));
    format!("{{ {} }}", fields.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tributary_job::spec::LabelSpec;

    #[test]
    fn target_toml_parses_to_the_matching_label() {
        let count = |exposure| Target::Count { max: 40.0, exposure };
        let by_days = LabelSpec { exposure: Some("days".into()), ..LabelSpec::count("y", 40.0) };
        for (target, label) in [
            (
                Target::Pair { positive: "b".into(), negative: "a".into() },
                LabelSpec::binary("y", "b", "a"),
            ),
            (Target::OneAgainstRest { positive: "b".into() }, LabelSpec::one_versus_rest("y", "b")),
            (Target::Classes(vec!["a".into(), "b".into()]), LabelSpec::classes("y", ["a", "b"])),
            (Target::Number { min: -1.5, max: 2.0 }, LabelSpec::number("y", -1.5, 2.0)),
            (count(None), LabelSpec::count("y", 40.0)),
            (count(Some("days".into())), by_days),
        ] {
            let text = format!("label = {}", target.to_toml("y"));
            let mut file: std::collections::BTreeMap<String, LabelSpec> =
                toml::from_str(&text).unwrap();
            assert_eq!(file.remove("label"), Some(label), "{text}");
        }
        let number = Target::Number { min: 0.0, max: 1.0 };
        assert!(number.with_duration("days", Vec::new()).unwrap_err().contains("two values"));
        assert!(count(None).comment().unwrap().contains("exposure = "));
        assert!(Kind::NAMES.iter().all(|name| name.parse::<Kind>().is_ok()));
    }
}
