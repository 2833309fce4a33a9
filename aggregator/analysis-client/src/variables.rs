//! The derived variables of a fit, which a contrast computes with the program that the nodes ran.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::{Map, Value, json};
use tributary_analysis_rounds::derived::{Definition, Type, find_ancestors, is_same_name};
use tributary_job::query::QuerySpec;

/// The derived variables of a query, and the types of the columns that they read.
#[derive(Debug, Clone, Default, PartialEq, Deserialize)]
pub struct Variables {
    #[serde(default, rename = "derived")]
    pub(crate) definitions: Vec<Definition>,
    /// Empty in the fits of release 0.5.0.
    #[serde(default, rename = "derived_from")]
    pub(crate) inputs: BTreeMap<String, Type>,
}

impl Variables {
    /// Takes the variables of a valid query.
    pub fn from_query(query: &QuerySpec) -> Self {
        let input =
            |name: &String| Some((query.find_input(name)?.0.clone(), query.input_type(name).ok()?));
        let definitions = query.derived.variables.clone();
        let inputs = definitions.iter().flat_map(|own| own.expression.columns()).filter_map(input);
        Self { inputs: inputs.collect(), definitions }
    }

    /// Adds the variables to a result's JSON, if there are any.
    pub(crate) fn add_to_json(&self, fields: &mut Map<String, Value>) {
        if !self.definitions.is_empty() {
            fields.insert("derived".to_owned(), json!(self.definitions));
            fields.insert("derived_from".to_owned(), json!(self.inputs));
        }
    }

    /// Returns the definitions that compute a column, its own last, without those of the variables that are `given`.
    pub(crate) fn steps_to(&self, column: &str, given: &dyn Fn(&str) -> bool) -> Vec<Definition> {
        let mut steps = self.definitions.clone();
        steps.retain(|step| !given(&step.name));
        let ancestors = find_ancestors(&steps, &BTreeSet::from([column.to_lowercase()]));
        steps.retain(|step| {
            is_same_name(&step.name, column) || ancestors.contains(&step.name.to_lowercase())
        });
        steps
    }

    /// Returns the names of everything from which a column is computed.
    pub(crate) fn sources_of(&self, column: &str) -> Vec<String> {
        let steps = self.steps_to(column, &|_| false);
        steps.iter().flat_map(|step| step.expression.columns()).cloned().collect()
    }
}
