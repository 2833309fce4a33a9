//! Several targets in one job, and the tasks that they become.
//!
//! A *target* is a column. A *task* is one question that the model answers: a target with classes, a yes-or-no target, or one
//! code of a list. A record has one label for each task, and any of them may be missing.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use tributary_value::matching::fold;
use tributary_value::terminal::printable;

use super::{LabelSpec, LabelValues, MAX_CODES};
use crate::data::{DEFAULT_SEPARATORS, DataSpec};
use crate::validation::{SpecError, require};

/// Maximum number of targets.
pub const MAX_TARGETS: usize = 256;

/// Maximum number of outputs of all targets together.
pub const MAX_OUTPUTS: usize = 2 * MAX_CODES;

/// One of several targets. Set exactly one of `positive`, `classes` and `codes`. An agency may lack the column, and a record
/// its cell: the record then trains only the other targets.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TargetSpec {
    /// The target's column, which is also its name.
    pub column: String,
    /// For a yes-or-no target: the cell text that means yes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub positive: Option<String>,
    /// The cell text that means no. By default, every non-missing value other than `positive`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub negative: Option<String>,
    /// The classes, of which a record has one.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub classes: Vec<String>,
    /// The codes, of which a cell lists any number. Each is a yes-or-no task. An empty cell is a missing label, whereas `none`
    /// and `[]` mean that no code applies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub codes: Vec<String>,
    /// The character between the codes of a cell. By default, `;` and `|` separate codes, and so does a comma unless one of
    /// `codes` contains one. A cell may also be a list in brackets, as JSON, PostgreSQL or Python write it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub separator: Option<String>,
    /// Whether a cell has a yes-or-no flag for each of `codes`, in their order, as `[0, 1, 1]` has for three.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub flags: bool,
    /// A title for each class or code, or one that describes a yes-or-no target.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub titles: Vec<String>,
}

/// One question that a model answers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Task {
    /// The target's column, or `COLUMN=CODE` for one code of a list.
    pub name: String,
    /// The index of its target.
    pub target: usize,
    /// Its outputs among those of the model: one logit for a yes-or-no task, and otherwise one for each class.
    pub outputs: Range<usize>,
}

impl Task {
    /// Whether the label is 1 or 0, and the output is the log-odds of 1. Otherwise the label is a class index.
    #[must_use]
    pub fn is_yes_or_no(&self) -> bool {
        self.outputs.len() == 1
    }
}

impl TargetSpec {
    /// Describes a target that no card describes. It is yes or no until an agency adapts the model to its own labels.
    #[must_use]
    pub fn of_unknown_kind(column: &str) -> Self {
        let [positive, negative] = ["yes", "no"].map(|answer| Some(answer.to_owned()));
        Self { column: column.to_owned(), positive, negative, ..Self::default() }
    }

    /// Converts a binary or multiclass label.
    #[must_use]
    pub fn from_label(label: &LabelSpec) -> Option<Self> {
        let (column, titles) = (label.column.clone(), label.titles.clone());
        let named = Self { column, titles, ..Self::default() };
        match label.values.clone() {
            LabelValues::Binary { positive, negative } if label.duration.is_none() => {
                Some(Self { positive: Some(positive), negative, ..named })
            }
            LabelValues::Classes(classes) => Some(Self { classes, ..named }),
            _ => None,
        }
    }

    /// Returns the label that a job with only this target has, or `None` for a list of codes.
    #[must_use]
    pub fn to_label(&self) -> Option<LabelSpec> {
        let values = match self.positive.clone() {
            _ if !self.codes.is_empty() => return None,
            Some(positive) => LabelValues::Binary { positive, negative: self.negative.clone() },
            None => LabelValues::Classes(self.classes.clone()),
        };
        Some(LabelSpec { titles: self.titles.clone(), ..LabelSpec::new(&self.column, values) })
    }

    /// Returns the name of each output: the classes, the codes, or the column of a yes-or-no target.
    #[must_use]
    pub fn output_names(&self) -> &[String] {
        match (&self.classes[..], &self.codes[..]) {
            ([], []) => std::slice::from_ref(&self.column),
            ([], names) | (names, _) => names,
        }
    }

    /// Returns the column of each output in a table of predictions: the target's own for a yes-or-no target, and otherwise
    /// `COLUMN=CLASS` or `COLUMN=CODE`.
    #[must_use]
    pub fn output_columns(&self) -> Vec<String> {
        if self.positive.is_some() {
            return vec![self.column.clone()];
        }
        self.output_names().iter().map(|name| format!("{}={name}", self.column)).collect()
    }

    /// Returns the title of each output, or else its name.
    pub fn output_titles(&self) -> impl Iterator<Item = &str> {
        self.output_names().iter().enumerate().map(|(at, name)| {
            self.titles.get(at).filter(|title| !title.is_empty()).unwrap_or(name).as_str()
        })
    }

    /// Returns the number of the target's tasks.
    #[must_use]
    pub fn task_count(&self) -> usize {
        self.codes.len().max(1)
    }

    /// Whether this character separates the codes of a cell.
    fn is_separator(&self, character: char) -> bool {
        match &self.separator {
            Some(separator) => separator.contains(character),
            None => DEFAULT_SEPARATORS.contains(&character),
        }
    }

    /// Returns every text that the target lists.
    pub(crate) fn texts(&self) -> impl Iterator<Item = &String> {
        let lists = self.classes.iter().chain(&self.codes).chain(&self.titles);
        self.positive.iter().chain(&self.negative).chain(lists)
    }

    fn validate(&self) -> Result<(), SpecError> {
        let field = &format!("data.label.targets.{}", self.column);
        let kinds = [self.positive.is_some(), !self.classes.is_empty(), !self.codes.is_empty()];
        let has_one_kind = kinds.into_iter().filter(|is_set| *is_set).count() == 1;
        let problem = "needs either positive (and optionally negative), or classes, or codes";
        require(has_one_kind && (kinds[0] || self.negative.is_none()), field, problem)?;
        let is_character = |text: &String| kinds[2] && text.chars().count() == 1;
        let problem = "separator must be one character, and needs codes";
        require(self.separator.as_ref().is_none_or(is_character), field, problem)?;
        require(!self.flags || kinds[2], field, "flags needs codes, which name the positions")?;
        if let Some(label) = self.to_label() {
            return label.validate().map_err(|error| SpecError::new(field, error.problem));
        }
        let is_code = |code: &&str| !code.is_empty() && !code.contains(|c| self.is_separator(c));
        let distinct: BTreeSet<&str> =
            self.codes.iter().map(|code| code.trim()).filter(is_code).collect();
        let problem = format!("needs at most {MAX_CODES} distinct codes without the separator");
        require(distinct.len() == self.codes.len() && distinct.len() <= MAX_CODES, field, problem)?;
        let has_titles = [0, self.codes.len()].contains(&self.titles.len());
        require(has_titles, field, "needs one title for each code, or no titles")
    }
}

impl LabelSpec {
    /// A label of several targets.
    #[must_use]
    pub fn several(targets: Vec<TargetSpec>) -> Self {
        Self::new(String::new(), LabelValues::Targets(targets))
    }

    /// Whether the label is a list of targets, even of one. A record then has one label for each task, and the predictions
    /// are not one distribution over classes.
    #[must_use]
    pub fn has_targets(&self) -> bool {
        matches!(self.values, LabelValues::Targets(_))
    }

    /// Returns the targets. A binary or multiclass label is one target, and other labels have none.
    #[must_use]
    pub fn targets(&self) -> Cow<'_, [TargetSpec]> {
        match &self.values {
            LabelValues::Targets(targets) => targets.into(),
            _ => Vec::from_iter(TargetSpec::from_label(self)).into(),
        }
    }

    /// Returns the tasks of [`Self::targets`], in the order of the outputs and of a record's labels.
    #[must_use]
    pub fn tasks(&self) -> Vec<Task> {
        let (mut tasks, mut end) = (Vec::new(), 0);
        for (index, target) in self.targets().iter().enumerate() {
            let mut push = |name: String, outputs: usize| {
                tasks.push(Task { name, target: index, outputs: end..end + outputs });
                end += outputs;
            };
            if target.codes.is_empty() {
                push(target.column.clone(), target.output_names().len());
            }
            target.codes.iter().for_each(|code| push(format!("{}={code}", target.column), 1));
        }
        tasks
    }

    /// Returns a hash of the outputs of several targets, in order. A job can continue only a model that has the same ones.
    #[must_use]
    pub fn outputs_hash(&self) -> Option<String> {
        let outputs = Vec::from_iter(self.targets().iter().flat_map(TargetSpec::output_columns));
        let hash =
            || tributary_secagg::hash("tributary/outputs/v1", &[outputs.join("\n").as_bytes()]);
        self.has_targets().then(|| hash().to_string())
    }

    /// Returns the refusal of a job whose [outputs](Self::outputs_hash) differ from those of the job that it would continue.
    #[must_use]
    pub fn describe_other_outputs(earlier_job: &str) -> String {
        format!(
            "data.label must be as in job {earlier_job}, because a model cannot gain, lose or reorder a target, a class or a \
             code. Copy that job's targets, or submit this job without --from-job to train a new model. An agency can also \
             add a target by itself, with `tributary model adapt`"
        )
    }

    /// Returns the index of each target's first task. A record has a label for all tasks of a target, or for none.
    #[must_use]
    pub fn first_tasks(&self) -> Vec<usize> {
        let mut end = 0;
        let start = |target: &TargetSpec| {
            end += target.task_count();
            end - target.task_count()
        };
        self.targets().iter().map(start).collect()
    }

    /// Whether the titles or names of the outputs may say what texts mention. The name of a lone yes-or-no target does not,
    /// because it is usually a word such as "label".
    #[must_use]
    pub fn has_telling_titles(&self) -> bool {
        !matches!(&self.targets()[..], [only] if only.positive.is_some() && only.titles.is_empty())
    }

    /// Returns the column of the label, or those of its targets.
    pub fn columns(&self) -> impl Iterator<Item = &String> {
        let (single, targets) = match &self.values {
            LabelValues::Targets(targets) => (None, &targets[..]),
            LabelValues::NextToken => (None, &[][..]),
            _ => (Some(&self.column), &[][..]),
        };
        single.into_iter().chain(targets.iter().map(|target| &target.column))
    }

    /// Whether a column is the label or one of its targets. Several targets match any spelling that a header would.
    #[must_use]
    pub fn reads(&self, column: &str) -> bool {
        self.column_test()(column)
    }

    /// Returns [`Self::reads`] as a function that is cheap to call for many columns.
    pub(crate) fn column_test(&self) -> impl Fn(&str) -> bool {
        let keys: Option<BTreeSet<String>> =
            self.has_targets().then(|| self.columns().map(|column| fold(column)).collect());
        move |column| match &keys {
            Some(keys) => keys.contains(&fold(column)),
            None => self.column == column,
        }
    }

    /// Names the label in a sentence: its column, or the first columns of its targets.
    #[must_use]
    pub fn name(&self) -> String {
        const SHOWN: usize = 4;
        let columns: Vec<&str> = self.columns().map(String::as_str).collect();
        match columns.split_at_checked(SHOWN) {
            Some((shown, others)) if others.len() > 1 => {
                format!("{} and {} other targets", shown.join(", "), others.len())
            }
            _ => columns.join(", "),
        }
    }
}

impl DataSpec {
    /// Returns for each task whether the model predicts it, which it does unless no agency offered its target.
    #[must_use]
    pub fn predicted_tasks(&self) -> Vec<bool> {
        let of_target = |target: &TargetSpec| {
            std::iter::repeat_n(!self.is_unoffered(&target.column), target.task_count())
        };
        self.label.targets().iter().flat_map(of_target).collect()
    }

    /// Returns a warning that names the targets that the model does not predict.
    #[must_use]
    pub fn unoffered_warning(&self) -> Option<String> {
        describe_unoffered(&self.unoffered_targets)
    }
}

/// Returns the warning about targets that no agency offers, if there are any.
#[must_use]
pub fn describe_unoffered(names: &[String]) -> Option<String> {
    (!names.is_empty()).then(|| {
        format!(
            "No agency of the job offers {}, so those predictions are empty. An agency that has such labels can learn from \
             them with `tributary model adapt`.",
            printable(&names.join(", "))
        )
    })
}

/// Checks a list of targets.
pub(super) fn validate(targets: &[TargetSpec]) -> Result<(), SpecError> {
    let field = "data.label.targets";
    let columns: BTreeSet<String> = targets.iter().map(|target| fold(&target.column)).collect();
    let is_list = (1..=MAX_TARGETS).contains(&targets.len()) && columns.len() == targets.len();
    require(is_list, field, format!("needs between 1 and {MAX_TARGETS} distinct columns"))?;
    targets.iter().try_for_each(TargetSpec::validate)?;
    let outputs: usize = targets.iter().map(|target| target.output_names().len()).sum();
    let problem = format!("may have at most {MAX_OUTPUTS} classes and codes together");
    require(outputs <= MAX_OUTPUTS, field, problem)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(targets: &str) -> Result<LabelSpec, String> {
        let label: LabelSpec =
            toml::from_str(&format!("targets = [{targets}]")).map_err(|e| e.to_string())?;
        label.validate().map_err(|error| error.to_string())?;
        Ok(label)
    }

    #[test]
    fn targets_become_tasks_with_consecutive_outputs() {
        let label = parse(
            "{ column = 'a', positive = 'yes' }, { column = 'b', classes = ['x', 'y', 'z'] }, \
             { column = 'c', codes = ['1', '2'], titles = ['one', ''] }",
        )
        .unwrap();
        let tasks = label.tasks();
        let found: Vec<_> = tasks.iter().map(|t| (&*t.name, t.target, t.outputs.clone())).collect();
        assert_eq!(found, [("a", 0, 0..1), ("b", 1, 1..4), ("c=1", 2, 4..5), ("c=2", 2, 5..6)]);
        assert!(label.targets()[2].output_titles().eq(["one", "2"]));
        let json = serde_json::to_string(&label).unwrap();
        assert!(json.starts_with("{\"targets\""), "{json}");
        assert_eq!(serde_json::from_str::<LabelSpec>(&json).unwrap(), label);
    }

    #[test]
    fn an_invalid_target_is_named() {
        for (targets, expected) in [
            ("", "between 1 and 256"),
            ("{ column = 'a', positive = '1' }, { column = 'A', positive = '1' }", "distinct"),
            ("{ column = 'a' }", "targets.a: needs either"),
            ("{ column = 'a', positive = '1', codes = ['x'] }", "needs either"),
            ("{ column = 'a', classes = ['x'] }", "targets.a: needs between 2"),
            ("{ column = 'a', codes = ['x;y'] }", "without the separator"),
            ("{ column = 'a', codes = ['x'], titles = ['t', 'u'] }", "one title"),
            ("{ column = 'a', classes = ['x', 'y'], titles = ['t'] }", "one title"),
        ] {
            let error = parse(targets).unwrap_err();
            assert!(error.contains(expected), "{targets}: {error}");
        }
    }
}
