//! Warns of a job's bounds that equal the smallest or largest value of their column in the agency's table. Such a bound
//! was probably read from the records, and is then published with the job and its model, without differential privacy.

use tributary_job::spec::{DataSpec, FeatureSpec, LabelValues};

use crate::datasets::records::SelectedRecords;

/// Returns a warning for each bound of a numeric feature or label that equals the column's minimum or maximum. Reads
/// the table once.
pub(super) fn bound_warnings(
    data: &DataSpec,
    records: &SelectedRecords,
) -> anyhow::Result<Vec<String>> {
    let features = data.features.iter().filter_map(|feature| match feature {
        // A part of a date is not a column of the table.
        FeatureSpec::Numeric { column, .. } if data.date_part(column).is_some() => None,
        FeatureSpec::Numeric { column, min, max, .. } => Some((column.clone(), [*min, *max])),
        FeatureSpec::Category { .. }
        | FeatureSpec::Block { .. }
        | FeatureSpec::Vector { .. }
        | FeatureSpec::Words { .. }
        | FeatureSpec::Array { .. } => None,
    });
    let label = match data.label.values {
        LabelValues::Number { min, max } => Some([min, max]),
        LabelValues::Count { max } => Some([0.0, max]),
        _ => None,
    };
    let label = label.map(|bounds| (data.label.column.clone(), bounds));
    let mut bounded: Vec<(String, [f64; 2])> = features.chain(label).collect();
    // Skip indicators and proportions, whose bounds 0 and 1 reveal nothing.
    bounded.retain(|(_, bounds)| *bounds != [0.0, 1.0]);
    // Several features may read one column.
    let mut columns: Vec<String> = bounded.iter().map(|(column, _)| column.clone()).collect();
    columns.sort();
    columns.dedup();
    if columns.is_empty() {
        return Ok(Vec::new());
    }
    let contents = records.column_contents(&columns)?;
    let mut warnings = Vec::new();
    for (column, [min, max]) in bounded {
        let content = columns.binary_search(&column).ok().and_then(|at| contents.get(at));
        let Some((smallest, largest)) = content.and_then(|content| content.range) else { continue };
        for (name, bound, extreme) in [("min", min, smallest), ("max", max, largest)] {
            // A bound of zero causes no warning, because it is the natural bound of counts and amounts.
            if bound == extreme && bound != 0.0 {
                warnings.push(format!(
                    "column {column:?}: the job's {name} = {bound} equals the smallest or largest value in your \
                     records. If the bound came from the records, the job and its model reveal that value without \
                     differential privacy: ask the researcher for a bound that is public knowledge"
                ));
            }
        }
    }
    Ok(warnings)
}

#[cfg(test)]
mod tests {
    use tributary_job::JobSpec;

    use super::*;
    use crate::state::storage::{DatasetRow, Source};

    #[test]
    fn nonzero_bound_equal_to_an_extreme_gives_a_warning() {
        let folder = tempfile::tempdir().unwrap();
        let table = folder.path().join("t.csv");
        let data = JobSpec::from_toml(crate::fixtures::JOB).unwrap().data;
        let warnings = |text: &str| {
            std::fs::write(&table, text).unwrap();
            let (path, source) = (table.to_str().unwrap().into(), Source::default());
            let row =
                DatasetRow { name: "d".into(), path, declared_records: 9, content: None, source };
            bound_warnings(&data, &row.records().unwrap().last_versions().unwrap()).unwrap()
        };
        // The job's bounds for `x` are 0 and 10.
        let found = warnings("x,y\n0,0\n10,1\n");
        assert!(found.len() == 1 && found[0].contains("\"x\": the job's max = 10 "), "{found:?}");
        assert!(warnings("x,y\n0,0\n9,1\n").is_empty());
        assert!(warnings("x,y\n1,0\n10,1\n11,1\n").is_empty());
    }
}
