//! The study form, and its conversion to the file that `tributary study request` takes.

use serde::{Deserialize, Serialize};
use tributary_catalogue::{Study, StudyRequester};
use tributary_control_plane::studies::default_end_date;
use tributary_job::Operation;
use tributary_settings::SettingError;

/// The raw fields of the study form.
#[derive(Debug, Clone, Default, Deserialize)]
#[serde(default)]
pub struct StudyForm {
    pub title: String,
    pub purpose: String,
    pub dataset: String,
    /// Agency names, separated by commas or spaces.
    pub agencies: String,
    /// The ticked columns.
    pub columns: Vec<String>,
    /// Columns that no card lists, separated by commas because they may contain spaces.
    pub other_columns: String,
    /// The kind of research. The value `disease` means research on the disease in [`Self::disease`].
    pub research: String,
    pub disease: String,
    /// `yes` or `no`.
    pub commercial: String,
    /// The reference of the ethics approval, such as `IRB 2026-114`.
    pub ethics: String,
    /// The operations that the study's jobs may run, such as `query`.
    pub operations: Vec<String>,
    pub epsilon: String,
    /// The end date, as `YYYY-MM-DD`.
    pub until: String,
    /// The name of the study's project, or the word `none` for no project. If empty, `choose_project` looks for the
    /// user's project that covers the dataset and agencies.
    pub project: String,
}

/// The study file, with its fields in the order of the study file template.
#[derive(Serialize)]
struct File {
    title: String,
    purpose: String,
    dataset: String,
    columns: Vec<String>,
    agencies: Vec<String>,
    research: String,
    commercial: bool,
    ethics: String,
    operations: Vec<String>,
    epsilon: f64,
    until: String,
}

impl StudyForm {
    /// Creates the form's default values for a dataset.
    pub fn for_dataset(dataset: String) -> Self {
        Self {
            dataset,
            research: "general".to_owned(),
            commercial: "no".to_owned(),
            operations: Operation::allowed_by_default()
                .iter()
                .map(|kind| kind.name().to_owned())
                .collect(),
            epsilon: "1.0".to_owned(),
            until: default_end_date(),
            ..Self::default()
        }
    }

    /// Reads the posted fields. `operations`, `columns` and `agencies` occur once per ticked box.
    pub fn from_fields(fields: Vec<(String, String)>) -> Self {
        const LISTS: [&str; 3] = ["operations", "columns", "agencies"];
        let (ticked, others): (Vec<_>, Vec<_>) =
            fields.into_iter().partition(|(name, _)| LISTS.contains(&name.as_str()));
        let [operations, columns, agencies] = LISTS.map(|list| {
            let boxes = ticked.iter().filter(|(name, value)| name == list && !value.is_empty());
            boxes.map(|(_, value)| value.clone()).collect::<Vec<_>>()
        });
        let draft = serde_json::from_value(others.into_iter().collect()).unwrap_or_default();
        Self { operations, columns, agencies: agencies.join(","), ..draft }
    }

    /// Validates the form and returns the equivalent study file.
    ///
    /// # Errors
    /// Returns all validation errors, by field.
    pub fn to_toml(&self, requester: StudyRequester) -> Result<String, Vec<SettingError>> {
        let research = match self.research.as_str() {
            "disease" => format!("disease:{}", self.disease.trim()),
            other => other.to_owned(),
        };
        let separates = |letter: char| letter == ',' || letter.is_whitespace();
        let agencies = self.agencies.split(separates).filter(|name| !name.is_empty());
        let columns = self.columns.iter().map(String::as_str);
        let columns = columns.chain(self.other_columns.split([',', '\n']).map(str::trim));
        let columns = columns.filter(|name| !name.is_empty());
        let file = File {
            title: one_line(&self.title),
            purpose: one_line(&self.purpose),
            dataset: one_line(&self.dataset),
            columns: columns.map(str::to_owned).collect(),
            agencies: agencies.map(str::to_owned).collect(),
            research,
            commercial: self.commercial == "yes",
            ethics: one_line(&self.ethics),
            operations: self.operations.clone(),
            // Unparsable or non-finite input becomes 0, because the study's validation reports an epsilon of 0
            // together with all other errors, which it cannot do for NaN.
            epsilon: self
                .epsilon
                .trim()
                .parse()
                .ok()
                .filter(|e: &f64| e.is_finite())
                .unwrap_or(0.0),
            until: one_line(&self.until),
        };
        let text = toml::to_string(&file).map_err(|error| {
            vec![SettingError { field: "the file".to_owned(), problem: error.to_string() }]
        })?;
        Study::from_toml(&text, requester).map_err(|error| error.mistakes)?;
        Ok(text)
    }
}

/// Collapses whitespace, because users type line breaks and studies cannot contain them.
fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn test_requester() -> StudyRequester {
        StudyRequester { by: "researcher/ada".to_owned(), on: "2026-01-01".to_owned() }
    }

    fn field(name: &str, text: &str) -> (String, String) {
        (name.to_owned(), text.to_owned())
    }

    #[test]
    fn every_field_of_a_study_comes_from_the_form() {
        let draft = StudyForm::from_fields(vec![
            field("title", "Delays by hour"),
            field("purpose", "Find out when delays begin,\r\nfor a \"public\" report."),
            field("dataset", "flights"),
            field("agencies", "nih"),
            field("agencies", "cdc va"),
            field("columns", "city, state"),
            field("other_columns", "age, px*"),
            field("research", "disease"),
            field("disease", " MONDO:0005148"),
            field("commercial", "yes"),
            field("ethics", "IRB 2026-114"),
            field("operations", "query"),
            field("operations", "statistics"),
            field("epsilon", "0.5"),
            field("until", "2999-12-31"),
            field("token", "secret"),
        ]);
        let file = draft.to_toml(test_requester()).unwrap();
        // The form's CSRF token must not be copied into the study file.
        assert!(!file.contains("secret"), "{file}");
        let study = Study::from_toml(&file, test_requester()).unwrap();
        assert_eq!(study.purpose, "Find out when delays begin, for a \"public\" report.");
        assert_eq!(study.columns, ["city, state", "age", "px*"]);
        assert_eq!(study.agencies, ["nih", "cdc", "va"]);
        assert_eq!((study.research.as_str(), study.commercial), ("disease:MONDO:0005148", true));
        let operations: Vec<&str> = study.operations.iter().map(|kind| kind.name()).collect();
        assert_eq!((operations, study.epsilon), (vec!["query", "statistics"], 0.5));
        assert_eq!((study.ethics.as_str(), study.until.as_str()), ("IRB 2026-114", "2999-12-31"));
    }

    #[test]
    fn default_form_lacks_only_title_and_purpose() {
        let draft = StudyForm::for_dataset("flights".to_owned());
        let fields = |draft: &StudyForm| -> Vec<String> {
            let mistakes = draft.to_toml(test_requester()).err().unwrap_or_default();
            mistakes.into_iter().map(|mistake| mistake.field).collect()
        };
        assert_eq!(fields(&draft), ["title", "purpose"]);
        let draft = StudyForm { title: "a".to_owned(), purpose: "b".to_owned(), ..draft };
        assert!(fields(&draft).is_empty());
        let (epsilon, until) = ("much".to_owned(), "soon".to_owned());
        let wrong = StudyForm { epsilon, until, operations: Vec::new(), ..draft };
        assert_eq!(fields(&wrong), ["operations", "epsilon", "until"]);
    }
}
