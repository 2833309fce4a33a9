//! Heart disease at four hospitals (UCI, Janosi et al. 1988) prepared as in FLamby (du Terrail et al. 2022, "FLamby",
//! section 3 and its `fed_heart_disease`): ten columns, rows without missing values, the published split.

use std::path::Path;

use tributary_federation::error::{SimulationError, read_text};

use super::tables::{Tables, line_error};

/// The hospitals, in the order of the roster.
const HOSPITALS: [&str; 4] = ["cleveland", "hungarian", "switzerland", "va"];

/// The columns of a prepared table. The ten features are the first ten of a raw file's fourteen columns; `disease` is
/// derived from the last, the diagnosis (0 to 4).
const COLUMNS: &str = "age,sex,cp,trestbps,chol,fbs,restecg,thalach,exang,oldpeak,disease";

/// Reads `processed.<hospital>.data` and `flamby_split.csv` (hospital, 0-based line, train or test). With `validation`,
/// every fifth training row is held out for evaluation and the test rows are discarded.
///
/// # Errors
/// A file that is missing or not as expected; the message quotes no data values.
pub fn read(dir: &Path, validation: bool) -> Result<Tables, SimulationError> {
    let files = HOSPITALS.map(|name| dir.join(format!("processed.{name}.data")));
    let raw = files.iter().map(|file| read_text(file)).collect::<Result<Vec<_>, _>>()?;
    let path = dir.join("flamby_split.csv");
    let mut tables = Tables::new(HOSPITALS, COLUMNS, validation);
    for (number, line) in read_text(&path)?.lines().enumerate().skip(1) {
        let split_error = |what| line_error(&path, number, what);
        let fields: Vec<&str> = line.split(',').collect();
        let [hospital_name, line_index, set @ ("train" | "test")] = fields[..] else {
            return Err(split_error("needs a hospital, a line number, and train or test"));
        };
        let silo = HOSPITALS.iter().position(|hospital| *hospital == hospital_name);
        let silo = silo.ok_or_else(|| split_error("names none of the four hospitals"))?;
        let line_index: usize =
            line_index.parse().map_err(|_| split_error("has no line number"))?;
        let record = raw[silo].lines().nth(line_index);
        let record = record
            .ok_or_else(|| split_error("names a line beyond the end of the hospital's file"))?;
        let row = convert_row(record).ok_or_else(|| {
            line_error(
                &files[silo],
                line_index,
                "needs 14 columns, with no missing value in the first ten or the last",
            )
        })?;
        // The second argument is the group within which every fifth training row becomes a validation row. Each
        // hospital is one group.
        tables.push(silo, silo as u32, set == "test", &row);
    }
    Ok(tables)
}

fn convert_row(record: &str) -> Option<String> {
    let cells: Vec<&str> = record.split(',').map(str::trim).collect();
    let [features @ .., _, _, _, diagnosis] = &cells[..] else { return None };
    let features =
        features.iter().map(|cell| cell.parse::<f64>().ok()).collect::<Option<Vec<_>>>()?;
    let sick = u8::from(diagnosis.parse::<f64>().ok()? > 0.0);
    let numbers: String = features.iter().map(|number| format!("{number},")).collect();
    (features.len() == 10).then(|| format!("{numbers}{sick}"))
}
