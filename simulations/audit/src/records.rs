//! Synthetic records within the bounds of a job's columns.
//!
//! This module is independent of plans and mechanisms, and reads no files.

use rand_chacha::ChaCha20Rng;
use rand_core::RngCore as _;
use tributary_data::Dataset;
use tributary_job::spec::{DataSpec, FeatureSpec, LabelValues};

use tributary_federation::error::SimulationError;

/// One record of the job's table.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    cells: Vec<String>,
    positive: bool,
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
                FeatureSpec::Category { values, .. } => {
                    cells.push(values.get(pick(rng, values.len())).cloned().unwrap_or_default());
                }
            }
        }
        Self { cells, positive: rng.next_u32() & 1 == 1 }
    }

    /// Creates a record for the audit's synthetic linear (probe) model: input `active_input` is 1 or -1 according to
    /// `sign`, and all other inputs are 0.
    #[must_use]
    pub fn for_probe(inputs: usize, active_input: usize, sign: f64, positive: bool) -> Self {
        let cell = |i| if i == active_input { sign.signum().to_string() } else { "0".to_owned() };
        Self { cells: (0..inputs).map(cell).collect(), positive }
    }

    /// Returns this record with the opposite label, which reverses its gradient.
    #[must_use]
    pub fn opposite(&self) -> Self {
        Self { cells: self.cells.clone(), positive: !self.positive }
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
    let quoted = |cell: &str| format!("\"{}\"", cell.replace('"', "\"\""));
    let line = |cells: &mut dyn Iterator<Item = &str>, label: &str| {
        let mut line: Vec<String> = cells.map(quoted).collect();
        line.push(quoted(label));
        line.join(",") + "\n"
    };
    let label = &spec.label;
    if label.duration.is_some() {
        let text = "the audit generates records with a class label; it does not support time-to-event labels yet";
        return Err(SimulationError::Settings(text.into()));
    }
    if label.exposure.is_some() {
        let text = "the audit generates records with one label; it does not support exposures yet: remove \
            data.label.exposure";
        return Err(SimulationError::Settings(text.into()));
    }
    let columns: Vec<_> = spec.features.iter().flat_map(FeatureSpec::columns).collect();
    let mut text = line(&mut columns.iter().map(AsRef::as_ref), &label.column);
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
        LabelValues::NextToken => {
            let text = "the audit generates tabular records with a class label; it does not support unlabelled data yet";
            return Err(SimulationError::Settings(text.into()));
        }
    };
    for record in records {
        let value = if record.positive { &values[0] } else { &values[1] };
        text += &line(&mut record.cells.iter().map(String::as_str), value);
    }
    // The records hold the parts of dates themselves, so that each part can be extreme.
    let spec = DataSpec { dates: Vec::new(), ..spec.clone() };
    let (data, _) = Dataset::read_tolerant(text.as_bytes(), &spec)?;
    if data.len() != records.len() {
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
