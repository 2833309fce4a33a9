//! Generates the job file of a prediction model, with comments on the settings that the user should review.

use std::fmt::{self, Write as _};
use std::str::FromStr;

use toml::Value;
use tributary_decisions::{Decision, JobOptions, LeftOut, Reason, Topic};
use tributary_job::spec::{BoundsFrom, FeatureSpec, JobSpec, SpecError, Transform};

use super::JobSettings;
use super::features::Input;
use super::target::Target;

/// The setting with which a built-in family reads arrays as pictures.
pub(super) const AS_PIXELS: &str = "arrays_as_pixels = true";

/// The tabular model families that a draft can use. `mlp` supports every label except time to event, and `cox` supports
/// only time to event.
pub const FAMILIES: [&str; 3] = ["trees", "mlp", "cox"];

/// The comment above `bounds_from = "table"` in a job that was drafted from a table.
pub(super) const TABLE_BOUNDS_COMMENT: &str = "# Bounds, values and classes were read from the table, and epsilon does not cover them. For a real job, enter\n\
 # publicly known ones, then delete the next line.";

/// The model family used when the author specifies none.
pub const DEFAULT_FAMILY: &str = FAMILIES[0];

/// Minimum number of records for a draft to enable early stopping. Such a draft holds out an eighth of the records for
/// evaluation.
const MIN_RECORDS_FOR_STOPPING: u64 = 400;

/// Minimum number of records at which the held-out loss is stable enough for early stopping after 4 evaluations without
/// improvement, instead of 8.
const MIN_RECORDS_FOR_SHORT_PATIENCE: u64 = 20_000;

/// Line width at which lists are wrapped.
const MAX_LINE_WIDTH: usize = 110;

/// A target epsilon, or `None` (written as the text `none`) for no differential privacy. The default is 2.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct EpsilonTarget(pub Option<f64>);

impl Default for EpsilonTarget {
    fn default() -> Self {
        Self(Some(tributary_job::spec::DEFAULT_JOB_EPSILON))
    }
}

impl FromStr for EpsilonTarget {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        if text == "none" {
            return Ok(Self(None));
        }
        let epsilon = text.parse().ok().filter(|e: &f64| e.is_finite() && *e > 0.0);
        epsilon.map(|epsilon| Self(Some(epsilon))).ok_or("must be a positive number, or none")
    }
}

impl fmt::Display for EpsilonTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(epsilon) => write!(f, "{epsilon}"),
            None => f.write_str("none"),
        }
    }
}

/// Returns the model family of a job whose author names none, unless the agencies' policies suggest another.
#[must_use]
pub fn default_family(options: &JobOptions) -> &'static str {
    if options.needs_mlp() { FAMILIES[1] } else { DEFAULT_FAMILY }
}

/// Refuses a model that cannot read texts or learn several tasks.
pub(super) fn check_family(options: &JobOptions, family: &str) -> Result<(), String> {
    if options.duration.is_some() && !options.text.is_empty() {
        return Err("a model of the time to an event reads no texts: remove --text".into());
    }
    if !options.needs_mlp() || family == FAMILIES[1] {
        return Ok(());
    }
    let ability =
        if options.has_tasks() { "learn several targets or a list of codes" } else { "read texts" };
    Err(format!("family {family:?} cannot {ability}, but \"mlp\" can: remove --family"))
}

/// The inputs of a generated job file.
#[derive(Debug, Clone)]
pub struct Draft {
    /// The settings that do not depend on the columns.
    pub settings: JobSettings,
    /// The label's column, or that of its first target.
    pub column: String,
    /// The type and values of the label.
    pub target: Target,
    /// The model's features, by source column.
    pub inputs: Vec<Input>,
    /// The source of the features' numeric bounds and category values.
    pub bounds_from: BoundsFrom,
    /// The columns that the job does not use, each with the reason.
    pub left_out: Vec<LeftOut>,
    /// The person identifier column, if the privacy unit is a person.
    pub person: Option<String>,
}

impl Draft {
    /// Returns the columns whose bounds or values the job contains.
    pub fn columns(&self) -> impl Iterator<Item = &str> {
        let others = match &self.target {
            Target::Count { exposure, .. } => Vec::from_iter(exposure),
            Target::Event { duration, .. } => vec![duration],
            Target::Several(specs) => specs.iter().skip(1).map(|spec| &spec.column).collect(),
            _ => Vec::new(),
        };
        let inputs = self.inputs.iter().filter(|input| !input.is_text()).map(|input| &input.column);
        [&self.column].into_iter().chain(others).chain(inputs).map(String::as_str)
    }

    /// Replaces trees by a regression if the model reads vectors or pixels, and reports how it reads them.
    pub(super) fn adapt_to_wide_input(&mut self) -> Option<Decision> {
        let Input { column, features, .. } = self.wide_input()?;
        let feature = features.first()?;
        let input = if feature.is_vector() {
            format!(
                "Column {column:?} holds vectors of {} numbers, each of which is scaled to the same norm.",
                feature.width()
            )
        } else {
            format!(
                "Column {column:?} holds pictures, from which a pretrained encoder (--base) learns more."
            )
        };
        let column = column.clone();
        if self.settings.family == FAMILIES[0] {
            let is_time_to_event = matches!(self.target, Target::Event { .. });
            self.settings.family = FAMILIES[if is_time_to_event { 2 } else { 1 }].to_owned();
        }
        let text =
            format!("{input} The model is a regression, because trees do not suit such input.");
        Some(Decision::new(Topic::Kind, &column, text).with_option("--ignore", &column))
    }

    /// Returns the first input that consists of vectors or pixels.
    fn wide_input(&self) -> Option<&Input> {
        let is_wide = |feature: &FeatureSpec| {
            matches!(
                feature,
                FeatureSpec::Vector { .. } | FeatureSpec::Block { .. } | FeatureSpec::Array { .. }
            )
        };
        self.inputs.iter().find(|input| input.features.iter().any(is_wide))
    }

    /// Removes the features of a column, and returns whether it had any.
    pub fn leave_out(&mut self, column: &str, reason: Reason) -> bool {
        let found = self.inputs.iter().position(|input| input.column.eq_ignore_ascii_case(column));
        let Some(index) = found else { return false };
        self.left_out.push(LeftOut::new(&self.inputs.remove(index).column, reason));
        true
    }

    /// Generates the job file.
    ///
    /// # Errors
    /// If the result is not a valid job.
    pub fn to_toml(&self) -> Result<String, SpecError> {
        let (is_time_to_event, family) =
            (matches!(self.target, Target::Event { .. }), &self.settings.family);
        let problem = match family.as_str() {
            "mlp" if is_time_to_event => {
                "family \"mlp\" does not support time-to-event targets; \"trees\" and \"cox\" do"
            }
            "cox" if !is_time_to_event => {
                "family \"cox\" supports only time-to-event targets, and no duration column is given"
            }
            _ => "",
        };
        if !problem.is_empty() {
            return Err(SpecError::new("model.family", problem));
        }
        let text = self.write();
        JobSpec::from_toml(&text).map(|_| text)
    }

    fn write(&self) -> String {
        let Self { settings: JobSettings { origin, dataset, .. }, column, .. } = self;
        let mut out = format!(
            "# {origin}\n# To list all settings, run `tributary aggregator reference job`.\n"
        );
        let mut line = |text: String| _ = writeln!(out, "{text}");
        line(format!("name = {}", quoted(dataset)));
        let target_name = self.target.name(column);
        let target_name: String = target_name
            .chars()
            .filter(|c| tributary_job::spec::is_printable(*c))
            .take(200)
            .collect();
        line(format!("description = {}", quoted(&format!("Predicts {target_name}"))));
        line(format!("agencies = {}", list_to_toml(&self.settings.agencies)));
        line(format!("dataset = {}\n", quoted(dataset)));
        line("# Rounds, learning rate, clip norm and other hyperparameters are derived from the model, epsilon and record count.".into());
        line(format!("[model]\n{}\n", self.model_section()));
        line(privacy_section(&self.settings, self.person.is_some()));
        if self.stops_early() {
            let patience =
                if self.settings.records >= MIN_RECORDS_FOR_SHORT_PATIENCE { 4 } else { 8 };
            line("# An eighth of the records is held out, and training stops once their loss no longer falls.".into());
            line("[evaluation]\nholdout = 0.125\nevery = 5\nkeep = \"best\"".into());
            line(format!("stopping = {{ metric = \"log_loss\", patience = {patience} }}\n"));
        }
        line("[data]".into());
        self.target.comment().into_iter().for_each(&mut line);
        line(format!("label = {}", self.target.to_toml(column)));
        if let Some(person) = &self.person {
            line(format!("person_column = {}", quoted(person)));
        }
        line(match self.bounds_from {
            BoundsFrom::Public => {
                "# Bounds and values are those that the agencies publish.".to_owned()
            }
            BoundsFrom::Table => format!("{TABLE_BOUNDS_COMMENT}\nbounds_from = \"table\""),
        });
        inputs_to_toml(&self.inputs).into_iter().for_each(line);
        out + &left_out_comment(&self.left_out)
    }

    /// Whether the draft enables early stopping, without which non-private trees overfit.
    fn stops_early(&self) -> bool {
        let is_non_private_trees =
            self.settings.epsilon.is_none() && self.settings.family == FAMILIES[0];
        is_non_private_trees && self.settings.records >= MIN_RECORDS_FOR_STOPPING
    }

    /// Whether the family `mlp` starts without hidden layers, which suits many inputs or outputs.
    fn is_regression(&self) -> bool {
        self.wide_input().is_some()
            || self.inputs.iter().any(Input::is_text)
            || matches!(self.target, Target::Several(_))
    }

    fn model_section(&self) -> String {
        if let Target::Event { duration, intervals, .. } = &self.target {
            let other = if self.settings.family == FAMILIES[0] { FAMILIES[2] } else { FAMILIES[0] };
            return format!(
                "family = {}     # or {other:?}\n\
                 # End points of the time intervals, in the unit of {}.\n\
                 intervals = {intervals:?}",
                quoted(&self.settings.family),
                quoted(duration)
            );
        }
        match self.settings.family.as_str() {
            "mlp" if self.is_regression() => {
                "family = \"mlp\"       # a regression; with hidden = [64] a neural network\nhidden = []".to_owned()
            }
            "mlp" => "family = \"mlp\"       # a neural network; with hidden = [] a logistic regression\nhidden = [8]"
                .to_owned(),
            family => format!("family = {}     # or \"mlp\", a neural network, with hidden = [8]", quoted(family)),
        }
    }
}

/// Returns the `[privacy]` section of a job that predicts a label.
pub(super) fn privacy_section(settings: &JobSettings, has_persons: bool) -> String {
    let Some(epsilon) = settings.epsilon else {
        return "[privacy]\n\
             mode = \"none\"        # secure aggregation only; for differential privacy, use \"record\" with epsilon \
             and delta\n".into();
    };
    let mode = if has_persons { "person" } else { "record" };
    format!(
        "[privacy]\nmode = \"{mode}\"      # hides whether any one {mode} took part\nepsilon = {epsilon:?}\ndelta = {:e}\n",
        settings.delta
    )
}

/// Returns the lines of `[data]` that list the inputs.
pub(super) fn inputs_to_toml(inputs: &[Input]) -> Vec<String> {
    let mut lines = Vec::new();
    let dates = inputs.iter().filter(|input| input.is_date);
    let dates: Vec<String> = dates.map(|input| input.column.clone()).collect();
    if !dates.is_empty() {
        lines.push(format!("dates = {}", list_to_toml(&dates)));
    }
    let features = inputs.iter().flat_map(|input| &input.features);
    if features.clone().any(FeatureSpec::is_array) {
        lines.push(AS_PIXELS.into());
    }
    lines.push("features = [".into());
    lines.extend(features.map(|feature| format!("  {},", feature_to_toml(feature))));
    lines.push("]".into());
    lines
}

/// Formats a feature as an inline TOML table.
pub(super) fn feature_to_toml(feature: &FeatureSpec) -> String {
    match feature {
        FeatureSpec::Numeric { column, min, max, transform, .. } => {
            let transform = match transform {
                Transform::Identity => "",
                Transform::Log1p => ", transform = \"log1p\"",
            };
            let column = quoted(column);
            format!(
                "{{ kind = \"numeric\", column = {column}, min = {min:?}, max = {max:?}{transform} }}"
            )
        }
        FeatureSpec::Category { column, values } => {
            format!(
                "{{ kind = \"category\", column = {}, values = {} }}",
                quoted(column),
                list_to_toml(values)
            )
        }
        FeatureSpec::Vector { column, length, norm } => {
            format!(
                "{{ kind = \"vector\", column = {}, length = {length}, norm = {norm:?} }}",
                quoted(column)
            )
        }
        FeatureSpec::Words { column, buckets, max_words, norm, terms } => {
            let (column, terms) = (
                quoted(column),
                Value::try_from(terms).map(|terms| terms.to_string()).unwrap_or_default(),
            );
            format!(
                "{{ kind = \"words\", column = {column}, buckets = {buckets}, max_words = {max_words}, norm = {norm:?}, terms = {terms} }}"
            )
        }
        FeatureSpec::Array { column, shape, min, max } => {
            let column = quoted(column);
            format!(
                "{{ kind = \"array\", column = {column}, shape = {shape:?}, min = {min:?}, max = {max:?} }}"
            )
        }
        FeatureSpec::Block { prefix, count, min, max } => {
            let prefix = quoted(prefix);
            format!(
                "{{ kind = \"block\", prefix = {prefix}, count = {count}, min = {min:?}, max = {max:?} }}"
            )
        }
    }
}

/// Returns the comment that ends a job file and lists the columns that the job does not use.
pub(super) fn left_out_comment(left_out: &[LeftOut]) -> String {
    let line = |LeftOut { column, reason, .. }: &LeftOut| {
        let shown = format!("#   {column}: {reason}");
        shown.chars().filter(|c| tributary_job::spec::is_printable(*c)).collect::<String>() + "\n"
    };
    let lines: String = left_out.iter().map(line).collect();
    if lines.is_empty() {
        lines
    } else {
        format!("\n# Columns that the job does not use:\n{lines}")
    }
}

pub(super) fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}

/// Formats a TOML array of strings, wrapping long lists.
pub(super) fn list_to_toml(texts: &[String]) -> String {
    let (mut out, mut width) = ("[".to_owned(), 0);
    for (index, text) in texts.iter().enumerate() {
        let text = quoted(text);
        if index > 0 {
            out += ",";
            out += if width > MAX_LINE_WIDTH { "\n    " } else { " " };
        }
        width = if width > MAX_LINE_WIDTH { text.len() } else { width + text.len() + 2 };
        out += &text;
    }
    out + "]"
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{default_delta, sanitise_name};
    use tributary_job::WrittenJob;
    use tributary_job::spec::{LabelValues, PrivacyMode};

    fn draft() -> Draft {
        let numeric = |column: &str| FeatureSpec::numeric(column, 0.0, 1500.0, Transform::Log1p);
        let values = (0..90).map(|index| format!("value \"{index}\"")).collect();
        let input = |feature: FeatureSpec| Input {
            column: feature.name().to_owned(),
            features: vec![feature],
            is_date: false,
        };
        Draft {
            settings: JobSettings {
                origin: "From a test.".into(),
                dataset: sanitise_name("Bad Loans (2019).csv"),
                agencies: ["a", "b", "c"].map(str::to_owned).to_vec(),
                epsilon: Some(1.0),
                delta: default_delta(5_000_000),
                family: DEFAULT_FAMILY.into(),
                records: 5_000_000,
            },
            column: "Wie war's?\u{202e}".into(),
            target: Target::Pair { positive: "yes \\ no".into(), negative: "no".into() },
            inputs: vec![
                input(numeric("amount, $")),
                input(FeatureSpec::Category { column: "k".into(), values }),
            ],
            bounds_from: BoundsFrom::Table,
            left_out: vec![LeftOut::new("id\n[data]", Reason::RowNumbers)],
            person: None,
        }
    }

    fn with_family(target: Target, family: &str) -> Draft {
        Draft {
            target,
            settings: JobSettings { family: family.into(), ..draft().settings },
            ..draft()
        }
    }

    #[test]
    fn generated_job_file_parses_to_the_drafted_settings() {
        let draft = draft();
        let job = JobSpec::from_toml(&draft.to_toml().unwrap()).unwrap();
        assert_eq!((job.name.as_str(), job.privacy.delta), ("bad-loans-2019-csv", 1e-8));
        assert_eq!(job.data.label.column, draft.column);
        assert!(job.data.features.iter().eq(draft.inputs.iter().flat_map(|input| &input.features)));
        let LabelValues::Binary { positive, negative: Some(_) } = job.data.label.values else {
            panic!()
        };
        assert_eq!(positive, "yes \\ no");
        // The draft omits some hyperparameters, so that they get derived defaults.
        assert!(WrittenJob::from_toml(&draft.to_toml().unwrap()).unwrap().has_omissions());
        assert_eq!(job.data.bounds_from, BoundsFrom::Table);
        let person = Draft { person: Some("who".into()), ..draft.clone() };
        let job = JobSpec::from_toml(&person.to_toml().unwrap()).unwrap();
        assert_eq!(
            (job.privacy.mode, job.data.person_column.as_deref()),
            (PrivacyMode::Person, Some("who"))
        );
        let mut non_private =
            Draft { target: Target::Classes(vec!["p".into(), "q".into()]), ..draft };
        non_private.settings.epsilon = None;
        assert_eq!(
            JobSpec::from_toml(&non_private.to_toml().unwrap()).unwrap().privacy.mode,
            PrivacyMode::None
        );
    }

    #[test]
    fn epsilon_target_is_a_positive_number_or_none() {
        assert_eq!(
            ["none", "0.5"].map(str::parse),
            [Ok(EpsilonTarget(None)), Ok(EpsilonTarget(Some(0.5)))]
        );
        assert!(
            ["0", "-1", "nan", "much"].iter().all(|text| text.parse::<EpsilonTarget>().is_err())
        );
    }

    #[test]
    fn time_to_event_draft_sets_the_duration_column_and_the_time_intervals() {
        let event = draft().target.with_duration("days, in all", vec![7.0, 30.5]).unwrap();
        for family in ["trees", "cox"] {
            let draft = with_family(event.clone(), family);
            let job = JobSpec::from_toml(&draft.to_toml().unwrap()).unwrap();
            assert_eq!(job.data.label.duration.as_deref(), Some("days, in all"));
            assert_eq!(job.model.family().intervals(), [7.0, 30.5], "{family}");
        }
        let network = with_family(event, "mlp");
        assert!(
            network.to_toml().unwrap_err().to_string().contains("does not support time-to-event")
        );
    }

    #[test]
    fn draft_with_too_few_agencies_is_rejected() {
        let mut two_agencies = draft();
        two_agencies.settings.agencies.pop();
        assert!(
            two_agencies
                .to_toml()
                .unwrap_err()
                .to_string()
                .contains("agencies are supported, but the job lists 2")
        );
    }
}
