//! Synthetic records within the bounds of a job's columns.
//!
//! This module is independent of plans and mechanisms, and reads no files.

use rand_chacha::ChaCha20Rng;
use rand_core::RngCore as _;
use tributary_data::source::{CsvDialect, CsvTable};
use tributary_data::{Assets, Dataset};
use tributary_job::spec::{DataSpec, FeatureSpec, LabelValues, TextSpec};

use tributary_federation::error::SimulationError;

/// One record of the job's table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    cells: Vec<String>,
    positive: bool,
    /// The record's group in a fairness comparison, modulo the number of groups.
    group: usize,
    /// The number of the record's person.
    person: u64,
}

impl Record {
    /// Draws a random record in which every numeric value is the minimum or the maximum of its column.
    pub fn extreme(spec: &DataSpec, rng: &mut ChaCha20Rng) -> Self {
        let pick = |rng: &mut ChaCha20Rng, n: usize| (rng.next_u64() % n.max(1) as u64) as usize;
        let mut cells = Vec::new();
        for feature in &spec.features {
            match feature {
                FeatureSpec::Numeric { min, max, .. } => {
                    cells.push([min, max][pick(rng, 2)].to_string());
                }
                FeatureSpec::Block { count, min, max, .. } => {
                    cells.extend((0..*count).map(|_| [min, max][pick(rng, 2)].to_string()));
                }
                FeatureSpec::Vector { length, .. } => {
                    let values: Vec<i8> = (0..*length).map(|_| [-1, 1][pick(rng, 2)]).collect();
                    cells.push(format!("{values:?}"));
                }
                FeatureSpec::Array { min, max, .. } => {
                    let values = (0..feature.width()).map(|_| [min, max][pick(rng, 2)]);
                    cells.push(format!("{:?}", Vec::from_iter(values)));
                }
                FeatureSpec::Words { max_words, .. } => {
                    let words = (0..=pick(rng, *max_words as usize)).map(|_| rng.next_u32());
                    cells.push(words.map(|word| format!("{word} ")).collect());
                }
                FeatureSpec::Category { values, .. } => {
                    cells.push(values.get(pick(rng, values.len())).cloned().unwrap_or_default());
                }
            }
        }
        let bits = rng.next_u32();
        Self { cells, positive: bits & 1 == 1, group: (bits >> 1) as usize, person: 0 }
    }

    /// Creates a record for the audit's synthetic linear (probe) model: input `active_input` is 1 or -1 according to
    /// `sign`, and all other inputs are 0.
    #[must_use]
    pub fn for_probe(inputs: usize, active_input: usize, sign: f64, positive: bool) -> Self {
        let cell = |i| if i == active_input { sign.signum().to_string() } else { "0".to_owned() };
        Self { cells: (0..inputs).map(cell).collect(), positive, group: 0, person: 0 }
    }

    /// Returns this record with the opposite label, which reverses its gradient.
    #[must_use]
    pub fn opposite(&self) -> Self {
        Self { positive: !self.positive, ..self.clone() }
    }

    /// Assigns this record to a person.
    #[must_use]
    pub fn with_person(self, person: u64) -> Self {
        Self { person, ..self }
    }

    /// Returns the names and cells of the columns that a job reads beside its features and its label.
    fn other_cells<'a>(&self, spec: &'a DataSpec) -> Vec<(&'a str, String)> {
        // Every duration is 1. With balanced exposures, a record's weight depends on its exposure.
        let value = match self.group % 3 {
            1 if spec.balances_exposures() => "0.0001",
            2 if spec.balances_exposures() => "10000",
            _ => "1",
        };
        let auxiliary =
            spec.label.auxiliary_column().map(|column| (column.as_str(), value.to_owned()));
        let person = spec
            .person_column
            .as_deref()
            .or(spec.record_key())
            .map(|column| (column, format!("p{}", self.person)));
        let groups = spec.groups.iter().map(|groups| {
            let at = self.group % groups.count().max(1);
            let edge =
                || groups.edges.get(at).map_or(f64::from(f32::MIN), |edge| *edge).to_string();
            (groups.column.as_str(), groups.values.get(at).cloned().unwrap_or_else(edge))
        });
        let texts = spec.text.iter().flat_map(|text| self.text_cells(text));
        let mut cells: Vec<_> =
            auxiliary.into_iter().chain(person).chain(groups).chain(texts).collect();
        let mut seen = std::collections::BTreeSet::new();
        cells.retain(|(column, _)| seen.insert(*column));
        cells
    }

    /// Returns the columns of a text and their cells. All texts begin alike and half of them exceed the context, so many
    /// records differ only in what is cut.
    fn text_cells<'a>(&self, spec: &'a TextSpec) -> Vec<(&'a str, String)> {
        let (end, words) = (spec.end.as_deref().unwrap_or_default(), spec.context as usize);
        let text = match self.group % 4 {
            0 => format!("a a a{end}{}", " a".repeat(words)),
            1 => format!("a a a{end}{}", " b".repeat(words)),
            _ => "a a a".to_owned(),
        };
        let question = r#"{"role":"user","content":"a?"}"#;
        let answer = format!(r#"{{"role":"assistant","content":{text:?}}}"#);
        let (text, prompt) = match (&spec.conversation, spec.prompt_messages()) {
            (None, _) => (text, "a?".to_owned()),
            (Some(_), None) => (format!("[{question},{answer}]"), String::new()),
            (Some(_), Some(_)) => (format!("[{answer}]"), format!("[{question}]")),
        };
        let others =
            spec.prompt_columns().chain(spec.prompt_messages()).chain(spec.pair.as_deref());
        std::iter::once((spec.column.as_str(), text))
            .chain(others.map(|column| (column, prompt.clone())))
            .collect()
    }
}

/// L2 norm.
#[must_use]
pub fn norm(vector: &[f64]) -> f64 {
    vector.iter().map(|v| v * v).sum::<f64>().sqrt()
}

/// Parses the records as a node would read them from its table.
///
/// # Errors
/// If they do not fit the job's columns.
pub fn build_dataset(spec: &DataSpec, records: &[Record]) -> Result<Dataset, SimulationError> {
    read_records(spec, records, &Assets::none())
}

/// Like [`build_dataset`], with the files of a tokenizer.
pub(crate) fn read_records(
    spec: &DataSpec,
    records: &[Record],
    assets: &Assets,
) -> Result<Dataset, SimulationError> {
    let quoted = |cell: &str| format!("\"{}\"", cell.replace('"', "\"\""));
    let line = |cells: &mut dyn Iterator<Item = &str>, label: &str| {
        let mut line: Vec<String> = cells.map(quoted).collect();
        line.push(quoted(label));
        line.join(",") + "\n"
    };
    let label = &spec.label;
    let columns: Vec<_> = spec.features.iter().flat_map(FeatureSpec::columns).collect();
    // A column of groups may be a feature too.
    let other_cells = |record: &Record| {
        let mut cells = record.other_cells(spec);
        cells.retain(|(name, _)| {
            *name != label.column && columns.iter().all(|column| column != name)
        });
        cells
    };
    let other_names =
        other_cells(&Record::for_probe(0, 0, 1.0, true)).into_iter().map(|(name, _)| name);
    let mut text = line(
        &mut columns.iter().map(AsRef::as_ref).chain(other_names.collect::<Vec<_>>()),
        if spec.has_label() { &label.column } else { "audit-unused" },
    );
    // With several classes, use the first two, whose gradients oppose each other.
    let values = match &label.values {
        LabelValues::Binary { positive, negative } => {
            // If the job names no label for the negative class, any text other than the positive label denotes that
            // class.
            let negative = negative.clone().unwrap_or_else(|| format!("not {positive}"));
            [positive.clone(), negative]
        }
        LabelValues::Classes(classes) => match classes.as_slice() {
            [first, second, ..] => [first.clone(), second.clone()],
            _ => return Err(SimulationError::Data("the job has fewer than two classes".into())),
        },
        // Use the two labels that are as far apart as the bounds allow.
        LabelValues::Number { min, max } => [max.to_string(), min.to_string()],
        LabelValues::Count { max } => [max.to_string(), "0".to_owned()],
        LabelValues::Targets(_) => {
            let text =
                "the audit generates records with one label: audit a job with one of the targets";
            return Err(SimulationError::Settings(text.into()));
        }
        LabelValues::NextToken if spec.text.is_some() => Default::default(),
        LabelValues::NextToken => {
            let text = "the audit generates tabular records with a class label; it does not support unlabelled data yet";
            return Err(SimulationError::Settings(text.into()));
        }
    };
    for record in records {
        let value = if record.positive { &values[0] } else { &values[1] };
        let others = other_cells(record);
        let cells = record.cells.iter().chain(others.iter().map(|(_, cell)| cell));
        text += &line(&mut cells.map(String::as_str), value);
    }
    // The records hold the parts of dates themselves, so that each part can be extreme.
    let spec = DataSpec { dates: Vec::new(), ..spec.clone() };
    let mut table = CsvTable::with_dialect(text.as_bytes(), CsvDialect::default(), None)?;
    let (data, _) = Dataset::read_table_tolerant(&mut table, &spec, assets)?;
    // Documents have any number of windows.
    let is_complete = if spec.has_documents() {
        data.is_empty() == records.is_empty()
    } else {
        data.len() == records.len()
    };
    if !is_complete {
        let text = "some of the audit's generated records are invalid for the job's columns";
        return Err(SimulationError::Data(text.into()));
    }
    Ok(data)
}

#[cfg(test)]
mod tests {
    use tributary_job::spec::LabelSpec;

    use super::super::setting::audit_rng;
    use super::*;

    #[test]
    fn synthetic_records_parse_despite_quotes_and_commas() {
        let (mut job, _) = super::super::built_in_job().unwrap();
        if let Some(FeatureSpec::Category { column, values }) = job.data.features.last_mut() {
            *column = "odd, \"column\"".into();
            *values = vec!["a,b".into(), "say \"c\"".into()];
        }
        let mut rng = audit_rng(1, 1);
        let records: Vec<_> = (0..50).map(|_| Record::extreme(&job.data, &mut rng)).collect();
        let data = build_dataset(&job.data, &records).unwrap();
        assert_eq!(data.len(), 50);
        let opposite_pair = [records[0].clone(), records[0].opposite()];
        let labels = build_dataset(&job.data, &opposite_pair).unwrap().labels(&[0, 1]);
        assert_eq!(labels[0] + labels[1], 1.0);
    }

    #[test]
    fn synthetic_records_support_column_blocks_and_multiclass_labels() {
        let (mut job, _) = super::super::built_in_job().unwrap();
        let (prefix, count, min, max) = ("p".to_owned(), 7, 0.0, 255.0);
        job.data.features.push(FeatureSpec::Block { prefix, count, min, max });
        job.data.label = LabelSpec::classes("digit", ["zero", "one", "two"]);
        let mut rng = audit_rng(1, 2);
        let records: Vec<_> = (0..20).map(|_| Record::extreme(&job.data, &mut rng)).collect();
        assert_eq!(build_dataset(&job.data, &records).unwrap().len(), 20);
    }
}
