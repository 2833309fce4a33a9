//! Income above 50,000 dollars in eight states (ACS public-use microdata 2018, US Census Bureau; the task of
//! Ding et al. 2021, "Retiring Adult", as published by state in FeDa4Fair, Heilmann et al. 2025). Every fifth
//! record of a state is held out.

use std::path::Path;

use tributary_federation::error::{SimulationError, read_text};

use super::tables::{Tables, line_error};

/// The states, in the order of the roster, as the job names them.
const STATES: [&str; 8] = ["co", "ct", "hi", "ia", "ks", "mo", "nv", "ut"];

/// The columns of a raw file.
const RAW_COLUMNS: &str = "AGEP,COW,SCHL,MAR,OCCP,POBP,RELP,WKHP,SEX,RAC1P,PINCP";
/// The columns of a prepared table.
const COLUMNS: &str = "age,worker,school,married,occupation,born,relation,hours,sex,race,income";
/// Number of consecutive occupation codes that are merged into one category.
const OCCUPATION_GROUP_SIZE: u32 = 250;
/// The highest place-of-birth code that denotes a US state.
const LAST_STATE: u32 = 56;

/// Reads `<STATE>.csv` of each state in `dir`. With `validation`, the held-out rows are discarded and every fifth
/// training row is used for evaluation instead.
///
/// # Errors
/// A file that is missing or not as expected; the message quotes no data values.
pub fn read(dir: &Path, validation: bool) -> Result<Tables, SimulationError> {
    let mut tables = Tables::new(STATES, COLUMNS, validation);
    for (silo, state) in STATES.iter().enumerate() {
        let path = dir.join(format!("{}.csv", state.to_uppercase()));
        let text = read_text(&path)?;
        if text.lines().next() != Some(RAW_COLUMNS) {
            return Err(line_error(&path, 0, "is not the header that was expected"));
        }
        for (number, line) in text.lines().enumerate().skip(1) {
            let problem = "needs ten whole numbers, and True or False";
            let row = convert_row(line).ok_or_else(|| line_error(&path, number, problem))?;
            tables.push(silo, silo as u32, number.is_multiple_of(5), &row);
        }
    }
    Ok(tables)
}

fn convert_row(line: &str) -> Option<String> {
    let cells: Vec<&str> = line.split(',').collect();
    let [numbers @ .., income @ ("True" | "False")] = &cells[..] else { return None };
    let code = |cell: &&str| {
        let value: f64 = cell.parse().ok()?;
        ((0.0..1e6).contains(&value) && value.fract() == 0.0).then_some(value as u32)
    };
    let numbers = numbers.iter().map(code).collect::<Option<Vec<u32>>>()?;
    let [age, worker, school, married, occupation, born, relation, hours, sex, race] = numbers[..]
    else {
        return None;
    };
    let (occupation, income) = (occupation / OCCUPATION_GROUP_SIZE, u8::from(*income == "True"));
    let born = if born <= LAST_STATE { "us" } else { "abroad" };
    Some(format!(
        "{age},{worker},{school},{married},{occupation},{born},{relation},{hours},{sex},{race},{income}"
    ))
}
