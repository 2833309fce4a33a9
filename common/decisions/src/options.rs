//! The options that say what a job learns, and the role that they give each column.
//!
//! `tributary new`, `tributary job new` and the portal all fill in the same [`JobOptions`].

use tributary_settings::nearest::nearest;
use tributary_value::matching::fold;

use crate::codes::CodeList;
use crate::kind::Kind;
use crate::left_out::Reason;
use crate::lists::ListAnswers;

/// The value of `--person` that overrides the person column of the dataset cards.
const NO_PERSON: &str = "none";

/// A user's choices about the target and the columns of a job.
#[derive(Debug, Clone, Default)]
pub struct JobOptions {
    /// The column to predict. A tuning job may omit it if its column of texts has a conventional name.
    pub target: Option<String>,
    /// The further targets of a job with several.
    pub more_targets: Vec<String>,
    /// The targets that no card describes, which [`Self::resolve`] sets apart from the others.
    pub unoffered: Vec<String>,
    /// The targets whose cells list any number of codes.
    pub multilabel: Vec<String>,
    /// How the cells of such targets are written, where that is in doubt.
    pub lists: ListAnswers,
    /// The model family, if the user has named one.
    pub family: Option<String>,
    /// The public list of the targets' codes and titles.
    pub codes: CodeList,
    /// Columns to read as texts: as hashed words, or with the encoder.
    pub text: Vec<String>,
    /// The column with each record's follow-up time. The target then states whether an event occurred.
    pub duration: Option<String>,
    /// With `duration`, the value of the target that means that the event happened.
    pub event: Option<String>,
    /// The class whose probability is predicted.
    pub positive: Option<String>,
    /// The type of the target, if its column fits several.
    pub kind: Option<Kind>,
    /// For a count target, the column with the exposure, such as the observation time.
    pub exposure: Option<String>,
    /// The column that identifies a record's person, or `none`. The default is the person column of the cards.
    pub person: Option<String>,
    /// In a simulation, the column that names each row's agency.
    pub site: Option<String>,
    /// Columns to use although a draft would leave them out.
    pub keep: Vec<String>,
    /// Whether `keep` applies to every column that has no other role.
    pub keep_all: bool,
    /// Columns to leave out.
    pub ignore: Vec<String>,
    /// Columns to read as categories.
    pub category: Vec<String>,
    /// Columns to read as numbers.
    pub number: Vec<String>,
    /// The only columns that may be features. An empty list allows all columns.
    pub columns: Vec<String>,
    /// Options for fine-tuning a language model.
    pub tuning: TuningOptions,
    /// The text of the section `[model]` of a researcher's own network, which names its columns itself.
    pub network: Option<String>,
    /// The base, if an earlier job has trained it.
    pub earlier: Option<EarlierModel>,
}

/// What a draft needs to know about the model that its job trains further. Pinning copies the rest from the model's file.
#[derive(Debug, Clone)]
pub struct EarlierModel {
    /// The name of its family.
    pub family: &'static str,
    /// Whether it is a tuned language model, which can go on with any texts. Other models have fixed inputs.
    pub reads_any_text: bool,
    /// The column of its label, or else of its texts.
    pub target: Option<String>,
    /// The positive class of a binary label.
    pub positive: Option<String>,
    /// The columns that it needs, with only the first of each block.
    pub columns: Vec<String>,
    /// Its several targets, which an agency may lack.
    pub optional_targets: Vec<String>,
    /// Its job's person column.
    pub person: Option<String>,
}

/// The options of a job that fine-tunes a pretrained language model.
#[derive(Debug, Clone, Default)]
pub struct TuningOptions {
    /// The pretrained model: a name on the Hugging Face hub, or a folder.
    pub base: Option<String>,
    /// Whether that model is an encoder. The job then trains a classifier on it, instead of generating text.
    pub is_encoder: bool,
    /// Whether the draft only supplies the data settings of an evaluation, which learns nothing.
    pub is_evaluation: bool,
    /// The prompt to which the target holds the answers, with column names in braces. If it is empty, the target holds
    /// whole texts or conversations.
    pub prompt: Option<String>,
    /// Whether the target and its prompt hold lists of messages, even if the cards do not say so.
    pub conversations: bool,
    /// The maximum number of tokens per record.
    pub context: Option<u32>,
}

/// How the user wants a column to be read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reading {
    /// As the draft sees fit.
    Automatic,
    /// As the draft sees fit, but never left out for its content.
    Keep,
    /// As a category.
    Category,
    /// As numbers.
    Number,
}

impl JobOptions {
    /// Returns the options with every column spelled as in `names`, and with the person column filled in from
    /// `card_person`. The other methods compare names exactly, so they need this form.
    ///
    /// # Errors
    /// If an option names an unknown column, or two options contradict each other.
    pub fn resolve(&self, names: &[&str], card_person: Option<&str>) -> Result<Self, String> {
        let known = |flag: &str, name: &String| {
            find_name(names, name).map(str::to_owned).ok_or_else(|| {
                let similar = nearest(name, names.iter().copied());
                let suggestion = similar.map(|name| format!(" (did you mean {name:?}?)"));
                let suggestion = suggestion.unwrap_or_default();
                format!("no dataset card describes {name:?}, which {flag} names{suggestion}")
            })
        };
        let one = |flag, name: &Option<String>| name.as_ref().map(|n| known(flag, n)).transpose();
        let all = |flag, list: &[String]| -> Result<Vec<String>, String> {
            list.iter().map(|name| known(flag, name)).collect()
        };
        // Cards need not describe the columns that only identify a person or an agency.
        let spelled = |name: &str| find_name(names, name).unwrap_or(name).to_owned();
        let (offered, unoffered) = self.separate_unoffered(names)?;
        let mut targets = all("--target", &offered)?.into_iter();
        let list = |name: &String| {
            if lists(&unoffered, name) { Ok(name.clone()) } else { known("--multilabel", name) }
        };
        let mut resolved = Self {
            target: targets.next(),
            more_targets: targets.collect(),
            multilabel: self.multilabel.iter().map(list).collect::<Result<_, _>>()?,
            unoffered,
            text: all("--text", &self.text)?,
            duration: one("--duration", &self.duration)?,
            exposure: one("--exposure", &self.exposure)?,
            person: self.person_column(names, None).map(spelled),
            site: self.site.as_deref().map(spelled),
            keep: all("--keep", &self.keep)?,
            ignore: all("--ignore", &self.ignore)?,
            category: all("--category", &self.category)?,
            number: all("--number", &self.number)?,
            columns: self.columns.iter().map(|name| spelled(name)).collect(),
            ..self.clone()
        };
        for name in &resolved.lists.columns() {
            let target = find_name(&Vec::from_iter(resolved.targets().map(String::as_str)), name)
                .map(str::to_owned);
            let problem = format!(
                "--list-format and --empty-means-none describe targets, but {name:?} is none: remove it"
            );
            resolved.multilabel.push(target.ok_or(problem)?);
        }
        resolved.check_conflicts()?;
        resolved.check_lists()?;
        resolved.person = self.person_column(names, card_person).map(spelled);
        Ok(resolved)
    }

    /// Returns the targets that must be among the columns `names`, and those that a job keeps although no agency offers them.
    ///
    /// # Errors
    /// If such a target resembles another column.
    pub fn separate_unoffered(&self, names: &[&str]) -> Result<(Vec<String>, Vec<String>), String> {
        let targets = self.split_targets(names);
        let (offered, unoffered): (Vec<String>, Vec<String>) =
            targets.iter().cloned().partition(|name| find_name(names, name).is_some());
        if offered.is_empty() || self.network.is_some() || self.earlier.is_some() {
            return Ok((targets, Vec::new()));
        }
        let keys: Vec<String> = offered.iter().map(|name| fold(name)).collect();
        for name in &unoffered {
            let others = names.iter().copied().filter(|other| !keys.contains(&fold(other)));
            if let Some(similar) = nearest(name, others) {
                return Err(format!(
                    "no agency offers the target {name:?} (did you mean {similar:?}?): correct the name, or add the target to \
                     the job file and confirm it in data.unoffered_targets"
                ));
            }
        }
        Ok((offered, unoffered))
    }

    /// Returns the options with these targets.
    #[must_use]
    pub fn with_targets(self, targets: Vec<String>) -> Self {
        let mut targets = targets.into_iter();
        Self { target: targets.next(), more_targets: targets.collect(), ..self }
    }

    /// Returns the options of a job that has only one of the targets, and no positive class.
    #[must_use]
    pub fn for_target(&self, column: &str) -> Self {
        let alone = self.clone().with_targets(vec![column.to_owned()]);
        Self { positive: None, unoffered: Vec::new(), ..alone }
    }

    /// Returns all targets, except the [unoffered](Self::unoffered) ones.
    pub fn targets(&self) -> impl Iterator<Item = &String> {
        self.target.iter().chain(&self.more_targets)
    }

    /// Returns all targets, with `a,b` read as two unless one of the columns `names` is called so.
    #[must_use]
    pub fn split_targets(&self, names: &[&str]) -> Vec<String> {
        let is_column = |name: &str| find_name(names, name.trim()).is_some();
        let split = |target: &String| {
            if is_column(target) || !target.split(',').any(is_column) {
                return vec![target.clone()];
            }
            target.split(',').map(|name| name.trim().to_owned()).collect()
        };
        self.targets().flat_map(split).collect()
    }

    /// Whether a column is one of the targets.
    #[must_use]
    pub fn is_target(&self, column: &str) -> bool {
        self.targets().any(|name| name == column)
    }

    /// Whether a target's cells list any number of codes.
    #[must_use]
    pub fn is_multilabel(&self, column: &str) -> bool {
        lists(&self.multilabel, column)
    }

    /// Whether `--text` names the column.
    #[must_use]
    pub fn is_text(&self, column: &str) -> bool {
        lists(&self.text, column)
    }

    /// Whether the job has several tasks: several targets, or a list of codes. Any of their labels may be missing.
    #[must_use]
    pub fn has_tasks(&self) -> bool {
        !self.more_targets.is_empty() || !self.multilabel.is_empty() || !self.unoffered.is_empty()
    }

    /// Returns the first option that asks for texts, codes or several tasks, if there is one.
    #[must_use]
    pub fn coding_option(&self) -> Option<&'static str> {
        let options = [
            ("--text", !self.text.is_empty()),
            ("--codes", !self.codes.is_empty()),
            ("--multilabel", !self.multilabel.is_empty()),
            ("a second --target", self.has_tasks()),
        ];
        options.into_iter().find_map(|(option, is_given)| is_given.then_some(option))
    }

    /// Whether the job reads its classes as codes with titles. Other jobs run on nodes that know neither.
    #[must_use]
    pub fn uses_titles(&self) -> bool {
        self.coding_option().is_some()
    }

    /// Whether the job needs the family `mlp`, unless it has a base.
    #[must_use]
    pub fn needs_mlp(&self) -> bool {
        self.has_tasks() || !self.text.is_empty()
    }

    /// Whether the other options allow a model that reads lists of codes as inputs.
    #[must_use]
    pub fn may_read_code_lists(&self) -> bool {
        self.duration.is_none() && self.family.as_deref().is_none_or(|family| family == "mlp")
    }

    /// Returns the column that identifies the person: the option's, or else `card_person`. `names` are the dataset's
    /// columns.
    #[must_use]
    pub fn person_column<'a>(
        &'a self,
        names: &[&str],
        card_person: Option<&'a str>,
    ) -> Option<&'a str> {
        match self.person.as_deref() {
            Some(NO_PERSON) if find_name(names, NO_PERSON).is_none() => None,
            person => person.or(card_person),
        }
    }

    /// Returns the value that the user has named as the event or the positive class.
    #[must_use]
    pub fn positive_value(&self) -> Option<&str> {
        self.event.as_deref().or(self.positive.as_deref())
    }

    /// Returns the option that names the event or the positive class.
    #[must_use]
    pub fn positive_flag(&self) -> &'static str {
        if self.duration.is_some() { "--event" } else { "--positive" }
    }

    /// Returns the kind of target that the user has named, either with `--kind` or by the reading of its column.
    #[must_use]
    pub fn named_kind(&self) -> Option<Kind> {
        self.kind.or(match self.reading(self.target.as_deref()?) {
            Reading::Category => Some(Kind::Classes),
            Reading::Number if self.exposure.is_none() => Some(Kind::Number),
            _ => None,
        })
    }

    /// Returns the kind of target that the options name or imply.
    ///
    /// # Errors
    /// If the options contradict each other.
    pub fn target_kind(&self) -> Result<Option<Kind>, String> {
        let has_classes = self.duration.is_some() || self.positive_value().is_some();
        let implied = match self.exposure {
            Some(_) => Some(Kind::Count),
            None => has_classes.then_some(Kind::Classes),
        };
        match (self.named_kind(), implied) {
            (Some(kind), Some(implied)) if kind != implied => {
                Err("--exposure needs --kind count; --duration and --positive need --kind classes"
                    .to_owned())
            }
            (kind, implied) => Ok(kind.or(implied)),
        }
    }

    /// Returns how the user wants a column to be read.
    #[must_use]
    pub fn reading(&self, column: &str) -> Reading {
        if lists(&self.category, column) {
            Reading::Category
        } else if lists(&self.number, column) {
            Reading::Number
        } else if self.keep_all || self.keeps(column) {
            Reading::Keep
        } else {
            Reading::Automatic
        }
    }

    /// Whether `--keep` names the column.
    #[must_use]
    pub fn keeps(&self, column: &str) -> bool {
        lists(&self.keep, column)
    }

    /// Returns why the options exclude a column from the model's inputs, if they do.
    #[must_use]
    pub fn exclusion(&self, column: &str) -> Option<Reason> {
        let is = |role: &Option<String>| role.as_deref() == Some(column);
        [
            (is(&self.person), Reason::Person),
            (is(&self.duration), Reason::Duration),
            (is(&self.exposure), Reason::Exposure),
            (is(&self.site) && !self.keeps(column) && !self.is_text(column), Reason::Site),
            (lists(&self.ignore, column), Reason::Ignored),
            (!self.columns.is_empty() && !lists(&self.columns, column), Reason::NotChosen),
        ]
        .into_iter()
        .find_map(|(applies, reason)| applies.then_some(reason))
    }

    /// Checks the options that name several targets or texts.
    fn check_lists(&self) -> Result<(), String> {
        let targets: Vec<&String> = self.targets().chain(&self.unoffered).collect();
        for (flag, names) in [("--target", &targets), ("--text", &self.text.iter().collect())] {
            let is_repeated = |at: &usize| names.iter().take(*at).any(|own| *own == names[*at]);
            if let Some(at) = (0..names.len()).find(is_repeated) {
                return Err(format!("{flag} names column {:?} twice: name it once", names[at]));
            }
        }
        if let Some(name) = self.multilabel.iter().find(|name| !targets.contains(name)) {
            return Err(format!(
                "--multilabel names column {name:?}, which is no target: add it with --target, or read it with --text"
            ));
        }
        self.codes.check_targets(&targets)
    }

    fn check_conflicts(&self) -> Result<(), String> {
        let targets: Vec<String> = self.targets().cloned().collect();
        let roles = [
            ("--target", targets.as_slice()),
            ("--text", &self.text),
            ("--person", self.person.as_slice()),
            ("--duration", self.duration.as_slice()),
            ("--exposure", self.exposure.as_slice()),
            ("--ignore", &self.ignore),
        ];
        let readings = [
            ("--ignore", self.ignore.as_slice()),
            ("--category", &self.category),
            ("--number", &self.number),
            ("--text", &self.text),
            ("--multilabel", &self.multilabel),
        ];
        let keeping = [("--ignore", self.ignore.as_slice()), ("--keep", &self.keep)];
        // Within each group, a column may be named by only one option.
        for group in [&roles[..], &readings, &keeping] {
            for (index, (first, names)) in group.iter().enumerate() {
                for (second, others) in group.iter().skip(index + 1) {
                    if let Some(name) = names.iter().find(|name| lists(others, name)) {
                        return Err(format!(
                            "{first} and {second} both name column {name:?}: name it in only one of these options"
                        ));
                    }
                }
            }
        }
        Ok(())
    }
}

/// Finds a column as a reader does: an exact match takes precedence over one that ignores case.
#[must_use]
pub fn find_name<'a>(names: &[&'a str], wanted: &str) -> Option<&'a str> {
    let key = fold(wanted);
    let exact = names.iter().find(|name| **name == wanted);
    exact.or_else(|| names.iter().find(|name| fold(name) == key)).copied()
}

fn lists(names: &[String], column: &str) -> bool {
    names.iter().any(|name| name == column)
}
