//! A job without a model: a question in SQL, which takes one secure round, or a statistical analysis, which may take several.
//!
//! Its data, model and training are nothing, and stand in no file. Whom it protects and with how much noise follows from
//! the question. Knows no SQL.

use std::borrow::Cow;

use tributary_analyses::{Analysis, Shape};
use tributary_ledger::canonical_json;

use super::privacy::default_statistics_noise;
use super::settle::{CLIP_NORM, SAMPLING_RATE};
use super::{
    DataSpec, JobSpec, MAX_DESCRIPTION_CHARS, Mistakes, ModelSpec, OpenSettings, PrivacyMode,
    PrivacySpec, SecureAggregationSpec, SpecError, TrainingSpec, printable,
};
use crate::query::QuerySpec;
use crate::serde_defaults::is_default;

/// What the names of questions begin with, before digits of a hash.
const PREFIX: &str = "query-";

/// Hexadecimal digits of that hash.
const DIGITS: usize = 12;

/// Fewest agencies whose sum may be opened, where a question goes to so many: what the sample policy asks for.
pub const USUAL_SURVIVORS: u16 = 5;

impl JobSpec {
    /// The job that asks these agencies a question about their datasets of this name. It is called after what is asked
    /// of whom; `delta` is that of its one release with every attempt.
    ///
    /// # Errors
    /// As [`JobSpec::validate`].
    pub fn question(
        query: QuerySpec,
        dataset: &str,
        agencies: &[String],
        delta: f64,
    ) -> Result<Self, SpecError> {
        let thresholds = SecureAggregationSpec::for_agencies(agencies.len());
        let all = u16::try_from(agencies.len()).unwrap_or(u16::MAX);
        let min_survivors = thresholds.min_survivors.max(USUAL_SURVIVORS.min(all));
        // The description of an invalid analysis is undefined.
        if query.analysis.is_some() {
            query.validate()?;
            query.analysis_shape(agencies)?;
        }
        let spec = Self {
            name: name(&query, dataset, agencies, (None, None))?,
            description: description(&query, agencies),
            agencies: agencies.to_vec(),
            dataset: dataset.to_owned(),
            data: DataSpec::default(),
            model: ModelSpec::default(),
            training: TrainingSpec::default(),
            privacy: PrivacySpec::of_question(&query, delta),
            evaluation: None,
            fairness: None,
            repair: None,
            card: None,
            secure_aggregation: SecureAggregationSpec {
                min_survivors,
                spare_attempts: 0,
                ..thresholds
            },
            query: Some(query),
            study: None,
            project: None,
            open: OpenSettings::default(),
        };
        spec.validate()?;
        Ok(spec)
    }

    /// The same question under a study, whose answers are its own: agencies have approved its purpose, and not another's.
    ///
    /// # Errors
    /// As [`JobSpec::validate`].
    pub fn under_study(mut self, study: &str) -> Result<Self, SpecError> {
        self.study = Some(study.to_owned());
        self.renamed()
    }

    /// The same job in a project. A question's answers are the project's own.
    ///
    /// # Errors
    /// As [`JobSpec::validate`].
    pub fn in_project(mut self, project: &str) -> Result<Self, SpecError> {
        self.project = Some(project.to_owned());
        self.renamed()
    }

    fn renamed(mut self) -> Result<Self, SpecError> {
        if let Some(query) = &self.query {
            self.name = self.name_for(query)?;
        }
        self.validate()?;
        Ok(self)
    }

    fn name_for(&self, query: &QuerySpec) -> Result<String, SpecError> {
        name(query, &self.dataset, &self.agencies, (self.study.as_ref(), self.project.as_ref()))
    }

    /// Whether a job is called like a question that it does not ask. Whoever asks the same finds an answer by its name.
    #[must_use]
    pub fn has_name_of_another_question(&self) -> bool {
        let hash = self.name.strip_prefix(PREFIX).unwrap_or_default();
        let is_one = hash.len() == DIGITS && hash.bytes().all(|byte| byte.is_ascii_hexdigit());
        let own = self.query.as_ref().and_then(|query| self.name_for(query).ok());
        is_one && own.as_ref() != Some(&self.name)
    }

    /// What it is for, in its author's words; of a question what it asks, whatever its author says of it.
    #[must_use]
    pub fn purpose(&self) -> Cow<'_, str> {
        match &self.query {
            Some(query) => Cow::Owned(description(query, &self.agencies)),
            None => Cow::Borrowed(&self.description),
        }
    }

    /// Returns the statistical analysis that the job asks for, if any.
    #[must_use]
    pub fn analysis(&self) -> Option<&Analysis> {
        self.query.as_ref()?.analysis.as_ref()
    }

    /// Returns the size of that analysis. The specification must be valid.
    #[must_use]
    pub fn analysis_shape(&self) -> Option<Shape> {
        self.query.as_ref()?.analysis_shape(&self.agencies).ok().flatten()
    }

    /// Describes the job's question or analysis in plain words. The list is empty for a job that trains a model.
    #[must_use]
    pub fn describe_question(&self) -> Vec<String> {
        self.query.iter().flat_map(|query| query.describe(&self.agencies)).collect()
    }

    /// The column that says whose a row is, if persons are told apart.
    #[must_use]
    pub fn person_column(&self) -> Option<&String> {
        let asked = self.query.as_ref().and_then(|query| query.person.as_ref());
        asked.map(|person| &person.column).or(self.data.person_column.as_ref())
    }

    /// Checks that there is a question and nothing of a model.
    pub(super) fn validate_question(&self, query: &QuerySpec) -> Result<(), SpecError> {
        let mut found = Mistakes::default();
        for (section, is_absent) in [
            ("data", is_default(&self.data)),
            ("model", is_default(&self.model)),
            ("training", is_default(&self.training)),
            ("evaluation", self.evaluation.is_none()),
            ("fairness", self.fairness.is_none()),
            ("repair", self.repair.is_none()),
            ("card", self.card.is_none()),
        ] {
            found.unless(
                is_absent,
                section,
                "is for jobs that train a model, and this one asks a question",
            );
        }
        let checked =
            query.validate().and_then(|()| query.analysis_shape(&self.agencies).map(drop));
        found.check(checked.map_err(|error| error.within("query")));
        let privacy = PrivacySpec::of_question(query, self.privacy.delta);
        if !(self.privacy.delta > 0.0 && self.privacy.delta < 0.01) {
            found.say("privacy.delta", "must be in (0, 0.01)");
        } else if self.privacy != privacy {
            let mode = privacy.mode.name();
            let problem = format!("mode {mode:?} and delta: all else follows from the question");
            found.say("privacy", problem);
        }
        found.end()
    }
}

impl PrivacySpec {
    /// That of a question. Numbers that it has no use for are those of mode `none`.
    fn of_question(query: &QuerySpec, delta: f64) -> Self {
        let mode = if query.is_exact_analysis() {
            PrivacyMode::None
        } else if query.person.is_some() {
            PrivacyMode::Person
        } else {
            PrivacyMode::Record
        };
        Self {
            mode,
            epsilon: None,
            noise_multiplier: None,
            delta,
            clip_norm: CLIP_NORM,
            sampling_rate: SAMPLING_RATE,
            statistics_noise_multiplier: default_statistics_noise(),
            adaptive_clip: None,
            compact: None,
        }
    }
}

/// What a question's job is called: the same where the same is asked of the same agencies, under the same study and
/// in the same project.
fn name(
    query: &QuerySpec,
    dataset: &str,
    agencies: &[String],
    under: (Option<&String>, Option<&String>),
) -> Result<String, SpecError> {
    let asked = match under {
        (study, Some(project)) => canonical_json(&(query, dataset, agencies, study, project)),
        (Some(study), None) => canonical_json(&(query, dataset, agencies, study)),
        (None, None) => canonical_json(&(query, dataset, agencies)),
    };
    let asked = asked.map_err(|error| SpecError::new("query", error.to_string()))?;
    let hash = tributary_secagg::hash("tributary/query/v1", &[asked.as_bytes()]).to_string();
    Ok(format!("{PREFIX}{}", hash.get(..DIGITS).unwrap_or(&hash)))
}

/// What is asked, as far as there is room for it.
fn description(query: &QuerySpec, agencies: &[String]) -> String {
    let mut lines = query.describe(agencies);
    // The last one says what leaves.
    lines.pop();
    let text = printable(&lines.join(" "));
    match text.chars().count() > MAX_DESCRIPTION_CHARS {
        true => text.chars().take(MAX_DESCRIPTION_CHARS - 1).chain(['…']).collect(),
        false => text,
    }
}

#[cfg(test)]
mod tests;
