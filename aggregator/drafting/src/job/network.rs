//! Drafts the job of a researcher's own network, whose inputs name the columns that they read.
//!
//! The network comes from `tributary.export`, and is copied into the job unchanged.

use toml::{Table, Value};
use tributary_catalogue::ColumnCard;
use tributary_decisions::{JobOptions, TableHints};
use tributary_job::JobSpec;
use tributary_job::spec::{BoundsFrom, FeatureSpec, SpecError};
use tributary_value::matching::parse_bool;

use super::prediction::{TABLE_BOUNDS_COMMENT, feature_to_toml, privacy_section, quoted};
use super::{JobSettings, shared_card};
use crate::columns::Columns;

/// The contents of the job file.
#[derive(Debug, Clone)]
pub struct NetworkDraft {
    /// The settings that do not depend on the columns.
    pub settings: JobSettings,
    /// The text of the section `[model]`.
    pub model: String,
    /// One array for each input of the network.
    pub features: Vec<FeatureSpec>,
    /// The setting `data.class_names`.
    class_names: Table,
    /// The setting `data.optional_targets`.
    pub optional_targets: Vec<String>,
    /// The source of the arrays' bounds.
    pub bounds_from: BoundsFrom,
    /// The column that identifies persons, if the privacy unit is a person.
    pub person: Option<String>,
}

/// Splits a network's file into the section `[model]` and the text of the optional last section, which numbers classes.
fn split_sections(file: &str) -> (&str, &str) {
    file.split_once("\n[data.class_names]").unwrap_or((file, ""))
}

/// Returns the columns that the inputs of a network read, in order. `model` is the text of a section `[model]`.
///
/// # Errors
/// If the text is anything else, or an input names no column.
pub fn network_columns(model: &str) -> Result<Vec<String>, String> {
    let columns: Option<Vec<String>> = parse_inputs(model).iter().map(input_column).collect();
    columns.filter(|columns| !columns.is_empty()).ok_or_else(|| {
        "--network needs a file with the text of `tributary.export(module, {COLUMN: example, ...}).to_toml()`".to_owned()
    })
}

/// Returns a network's target columns if it has several, because an agency may then lack some of them.
#[must_use]
pub fn several_network_targets(model: &str) -> Vec<String> {
    let is_target = |input: &&Value| input.get("target").and_then(Value::as_bool) == Some(true);
    let targets: Vec<String> =
        parse_inputs(model).iter().filter(is_target).filter_map(input_column).collect();
    if targets.len() > 1 { targets } else { Vec::new() }
}

/// Returns `model.inputs`, or nothing if the text is no network.
fn parse_inputs(model: &str) -> Vec<Value> {
    let inputs = parse_model(model).and_then(|section| section.get("inputs")?.as_array().cloned());
    inputs.unwrap_or_default()
}

fn parse_model(model: &str) -> Option<Value> {
    let file = split_sections(model).0.parse::<Table>().ok();
    file.filter(|file| file.len() == 1)?.remove("model")
}

fn input_column(input: &Value) -> Option<String> {
    Some(input.get("column")?.as_str()?.to_owned())
}

/// Derives the features from the cards. The options must be resolved.
///
/// # Errors
/// If the cards do not describe a column of the network as numbers with bounds.
pub(super) fn derive(
    model: &str,
    columns: &Columns,
    hints: &TableHints,
    options: &JobOptions,
    settings: JobSettings,
) -> Result<NetworkDraft, String> {
    let (mut features, mut is_from_table) = (Vec::new(), hints.is_card_from_records);
    let (model, stated) = split_sections(model);
    let mut class_names = stated
        .parse::<Table>()
        .map_err(|error| format!("the network's data.class_names: {error}"))?;
    let (targets, mut optional_targets) = (several_network_targets(model), Vec::new());
    for name in network_columns(model)? {
        let problem = |problem: &str| format!("the network reads column {name:?}: {problem}");
        let column = columns.find(&name).ok_or_else(|| problem("no dataset card describes it"))?;
        if let Some(reason) = options.exclusion(column.name()) {
            return Err(problem(&format!("it {reason}")));
        }
        let is_optional = targets.contains(&name) && column.unavailability().is_some();
        optional_targets.extend(is_optional.then(|| name.clone()));
        let column = if is_optional { &column.where_present() } else { column };
        let card = shared_card(column, hints).map_err(|reason| problem(&reason))?;
        let feature = match class_names.get(&name).and_then(Value::as_array) {
            Some(names) if names.len() > 1 => Some(FeatureSpec::class_index(&name, names.len())),
            _ => card.array_feature(&name).or_else(|| numeral_feature(&name, card)),
        };
        let feature = feature.or_else(|| {
            let names =
                &card.category.as_ref().filter(|category| category.values.len() > 1)?.values;
            class_names.insert(name.clone(), names.clone().into());
            Some(FeatureSpec::class_index(&name, names.len()))
        });
        features.push(feature.ok_or_else(|| {
            problem("its card must describe an `array`, a `number` with bounds, or a `category` with several values")
        })?);
        is_from_table |= hints.is_proposed(column.name());
    }
    let bounds_from = if is_from_table { BoundsFrom::Table } else { BoundsFrom::Public };
    let (model, person) = (model.to_owned(), options.person.clone());
    Ok(NetworkDraft {
        settings,
        model,
        features,
        class_names,
        optional_targets,
        bounds_from,
        person,
    })
}

/// Reads a category whose values are all numbers or truth values, such as the indices of classes, as numbers.
fn numeral_feature(column: &str, card: &ColumnCard) -> Option<FeatureSpec> {
    let number = |text: &str| {
        // Nodes do not read a single letter as a truth value.
        let truth = parse_bool(text.as_bytes()).filter(|_| text.len() > 1);
        text.parse().ok().or(truth.map(|truth| f64::from(u8::from(truth))))
    };
    let values = card.category.as_ref()?.values.iter().map(|value| number(value.trim()));
    let values: Vec<f64> = values.collect::<Option<_>>()?;
    let (min, max) =
        (values.iter().copied().reduce(f64::min)?, values.into_iter().reduce(f64::max)?);
    Some(FeatureSpec::Array { column: column.to_owned(), shape: Vec::new(), min, max })
}

impl NetworkDraft {
    /// Generates the job file.
    ///
    /// # Errors
    /// If the result is not a valid job.
    pub fn to_toml(&self) -> Result<String, SpecError> {
        let Self { settings, model, .. } = self;
        let columns: Vec<&str> = self.features.iter().map(FeatureSpec::name).collect();
        let description = format!("Trains a custom network on {}", columns.join(", "));
        let description = description.chars().filter(|c| tributary_job::spec::is_printable(*c));
        let mut data = String::new();
        data.extend(self.person.iter().map(|name| format!("person_column = {}\n", quoted(name))));
        if self.bounds_from == BoundsFrom::Table {
            data += &format!("{TABLE_BOUNDS_COMMENT}\nbounds_from = \"table\"\n");
        }
        if !self.class_names.is_empty() {
            data += &format!("class_names = {}\n", Value::Table(self.class_names.clone()));
        }
        if !self.optional_targets.is_empty() {
            data += &format!("optional_targets = {}\n", Value::from(self.optional_targets.clone()));
        }
        data += "features = [\n";
        data.extend(
            self.features.iter().map(|feature| format!("  {},\n", feature_to_toml(feature))),
        );
        let text = format!(
            "# {}\nname = {dataset}\ndescription = {}\nagencies = {}\ndataset = {dataset}\n\n{model}\n{}\n[data]\n{data}]\n",
            settings.origin,
            quoted(&description.take(200).collect::<String>()),
            Value::from(settings.agencies.clone()),
            privacy_section(settings, self.person.is_some()),
            dataset = quoted(&settings.dataset),
        );
        // A module that trains in Python needs a privacy mode that only the caller's later settings can give.
        if parse_model(model).is_some_and(|section| section.get("python").is_some()) {
            return Ok(text);
        }
        JobSpec::from_toml(&text).map(|_| text)
    }
}
