//! Generates a small table, and its neighbours with one extra row or person.
//!
//! The extra rows are called *planted*. They include ordinary and malformed ones, as an agency's file may. This module
//! is independent of jobs.

/// Number of rows in the table without planted rows. Each person has four consecutive rows in that table.
const ROWS: usize = 240;

/// Index of a row in the middle of the table whose `x` is missing.
const MISSING_VALUE_ROW: usize = 125;

/// Number of rows of a planted person, which exceeds the per-person limit.
const PLANTED_PERSON_ROWS: usize = 7;

const HEADER: &[u8] = b"who,sex,x,ward,y\n";

/// The planted rows, without the person column. Most are out of bounds, incomplete or malformed.
const PLANTED: [&[u8]; 14] = [
    b"f,8,heart,1",
    b"m,2,lung,0",
    b"f,2,skin,1",
    b"m,8,heart,0",
    b"m,5,heart,1",
    b"f,1e308,skin,1",
    b"m,-9e99,lung,0",
    b"f,,heart,1",
    b"m,many,,0",
    b"f,8,\"heart,1",
    b"m,2,cut of 6\",1",
    b"f,8,b\xffne,1",
    b"m,8",
    b"f,8,heart,1,2,3",
];

/// Returns the table without planted rows. Women and men differ in `x`, which predicts the label, so a model treats
/// them differently.
pub(super) fn base_table() -> Vec<u8> {
    render_table(&[], 0)
}

/// Returns the neighbouring tables, each with one extra row or, with `persons`, one extra person.
pub(super) fn neighbouring_tables(persons: bool) -> Vec<Vec<u8>> {
    let plant_row = |(number, row): (usize, &&[u8])| {
        let person_cell = format!("new{number},");
        let row = [person_cell.as_bytes(), *row, b"\n".as_slice()].concat();
        let insert_at = [0, MISSING_VALUE_ROW, ROWS][number % 3];
        render_table(&row.repeat(if persons { PLANTED_PERSON_ROWS } else { 1 }), insert_at)
    };
    PLANTED.iter().enumerate().map(plant_row).collect()
}

fn render_table(planted: &[u8], insert_at: usize) -> Vec<u8> {
    let mut table = HEADER.to_vec();
    for i in 0..=ROWS {
        if i == insert_at {
            table.extend_from_slice(planted);
        }
        if i < ROWS {
            table.extend_from_slice(row(i).as_bytes());
        }
    }
    table
}

fn row(i: usize) -> String {
    let is_male = i % 2 == 1;
    // One person in ten has flipped labels, and some numbers are missing.
    let label = is_male != (i / 4).is_multiple_of(10);
    let x = match (i % 12 == 5, is_male) {
        (true, _) => "",
        (_, true) => "8",
        (_, false) => "2",
    };
    let (sex, ward) = (if is_male { "m" } else { "f" }, ["heart", "lung", "skin"][i / 4 % 3]);
    format!("p{},{sex},{x},{ward},{}\n", i / 4, u8::from(label))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbouring_tables_contain_the_planted_rows() {
        let base = base_table();
        for (persons, rows) in [(false, 1), (true, PLANTED_PERSON_ROWS)] {
            for (planted, row) in neighbouring_tables(persons).iter().zip(PLANTED) {
                let found = planted.windows(row.len()).filter(|part| *part == row).count();
                let before = base.windows(row.len()).filter(|part| *part == row).count();
                assert!(found >= before + rows, "{}", String::from_utf8_lossy(row));
                assert!(planted.len() > base.len());
            }
        }
    }
}
