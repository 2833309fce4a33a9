//! Removes the rare values that no card lists from a measurement.
//!
//! Without a card, a column's list of values comes from the local files, so it has every value that even one record has.
//! A synthetic table is made to be shared, and must not repeat such a value. The noisy counts decide which values are
//! rare, because an exact count would reveal the record that tips it over the threshold.

use tributary_analysis_rounds::marginals::{BinnedColumn, CellValue, CountTable, WeightedCell};

use super::measurement::Column;

/// The category that replaces the rare ones.
const OTHER: &str = "(other)";

/// A value is rare unless its count exceeds the rows of this many privacy units by `MARGIN` standard deviations of the
/// noise. Noise alone lifts a count by that much in one of three million cases.
const MIN_UNITS: f64 = 2.0;
const MARGIN: f64 = 5.0;

/// A rare number is replaced by one of this many equal ranges between the column's bounds.
const RANGES: f64 = 20.0;

/// Replaces the rare values of a column whose description came from records. `totals` is the column's one-way table.
pub(super) fn hide(
    column: &mut Column,
    binned: &mut BinnedColumn,
    totals: &CountTable,
    rows_per_unit: f64,
) {
    let card = column.card.clone().unwrap_or_default();
    let codes = card.category.map_or(0, |category| category.values.len());
    let numbers = card.number.map_or(0, |number| number.values.len());
    let listed = column.categories.len().max(codes).max(numbers);
    if listed == 0 {
        return;
    }
    // The table states the noise of an average bin, which is a sum of cells. One more cell counts the missing values.
    let cell_noise = totals.noise * (binned.bins.len() as f64 / (listed + 1) as f64).sqrt();
    let threshold = MIN_UNITS * rows_per_unit + MARGIN * cell_noise;
    if !column.categories.is_empty() {
        merge_categories(column, binned, threshold);
    } else if codes > 0 {
        drop_codes(column, binned, threshold);
    } else {
        blur_numbers(column, binned, threshold);
    }
}

/// Turns the rare values of a column of numeric codes into missing ones, because no range lies between two codes.
fn drop_codes(column: &mut Column, binned: &mut BinnedColumn, threshold: f64) {
    let mut common = Vec::new();
    for cells in &mut binned.bins {
        for cell in cells.iter_mut() {
            match cell.value {
                CellValue::Range(code, _) if cell.weight > threshold => common.push(code),
                _ => cell.value = CellValue::Missing,
            }
        }
        merge_equal_cells(cells);
    }
    let Some(category) = column.card.as_mut().and_then(|card| card.category.as_mut()) else {
        return;
    };
    category
        .values
        .retain(|code| code.trim().parse().is_ok_and(|code: f64| common.contains(&code)));
}

fn merge_categories(column: &mut Column, binned: &mut BinnedColumn, threshold: f64) {
    let mut is_common = vec![false; column.categories.len()];
    for cell in binned.bins.iter().flatten().filter(|cell| cell.weight > threshold) {
        if let CellValue::Category(index) = cell.value {
            is_common[index] = true;
        }
    }
    if !is_common.contains(&false) {
        return;
    }
    let old = std::mem::take(&mut column.categories);
    let common =
        old.iter().zip(&is_common).filter(|(value, is_common)| **is_common && *value != OTHER);
    column.categories = common.map(|(value, _)| value.clone()).chain([OTHER.to_owned()]).collect();
    let other = column.categories.len() - 1;
    for cells in &mut binned.bins {
        for cell in cells.iter_mut() {
            if let CellValue::Category(index) = &mut cell.value {
                let kept = column.categories.iter().position(|value| *value == old[*index]);
                *index = kept.unwrap_or(other);
            }
        }
        merge_equal_cells(cells);
    }
    // The synthetic table's card is then made from the categories.
    column.card = None;
}

fn blur_numbers(column: &mut Column, binned: &mut BinnedColumn, threshold: f64) {
    let Some(number) = column.card.as_mut().and_then(|card| card.number.as_mut()) else { return };
    let common = binned.bins.iter().flatten().filter(|cell| cell.weight > threshold);
    if common.filter(|cell| cell.value != CellValue::Missing).count() >= number.values.len() {
        return;
    }
    number.whole |= number.values.iter().all(|value| value.fract() == 0.0);
    number.values.clear();
    if number.whole {
        binned.decimals = Some(0);
    }
    let width = (number.max - number.min) / RANGES;
    // Whole numbers that are this close together are the ranges themselves, so the list adds nothing to the bounds.
    if number.whole && width <= 1.0 || width <= 0.0 {
        return;
    }
    for cells in &mut binned.bins {
        for cell in cells.iter_mut().filter(|cell| cell.weight <= threshold) {
            if let CellValue::Range(value, _) = cell.value {
                let low =
                    number.min + ((value - number.min) / width).floor().min(RANGES - 1.0) * width;
                let high = (low + width).min(number.max);
                cell.value = if number.whole {
                    CellValue::Range(low.ceil(), high.floor())
                } else {
                    CellValue::Range(low, high)
                };
            }
        }
        merge_equal_cells(cells);
    }
}

/// Adds up the cells that now have the same value, whose number would tell how many values were rare.
fn merge_equal_cells(cells: &mut Vec<WeightedCell>) {
    for cell in std::mem::take(cells) {
        match cells.iter_mut().find(|earlier| earlier.value == cell.value) {
            Some(earlier) => earlier.weight += cell.weight,
            None => cells.push(cell),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hide_in(
        card: &str,
        categories: &[&str],
        cells: &[(CellValue, f64)],
    ) -> (Column, Vec<WeightedCell>) {
        let categories = categories.iter().map(|value| (*value).to_owned()).collect();
        let card = Some(crate::descriptive::testing::column("c", card).card);
        let mut column = Column { name: "c".to_owned(), is_date: false, categories, card };
        let cells = cells.iter().map(|&(value, weight)| WeightedCell { value, weight }).collect();
        let mut binned = BinnedColumn { decimals: None, bins: vec![cells] };
        // One bin of four cells, so the noise of a cell is 5, and the threshold 27.
        hide(
            &mut column,
            &mut binned,
            &CountTable { columns: vec![0], counts: vec![0.0], noise: 10.0 },
            1.0,
        );
        (column, binned.bins.remove(0))
    }

    #[test]
    fn categories_that_noise_could_explain_become_one() {
        use CellValue::Category;
        let card = "category.values = ['Ann', 'Firm', 'Bo']";
        let cells = [(Category(0), 26.0), (Category(1), 28.0), (Category(2), 1.0)];
        let (column, cells) = hide_in(card, &["Ann", "Firm", "Bo"], &cells);
        assert_eq!(column.categories, ["Firm", OTHER]);
        assert_eq!(column.card, None);
        let cells = Vec::from_iter(cells.iter().map(|cell| (cell.value, cell.weight)));
        assert_eq!(cells, [(Category(1), 27.0), (Category(0), 28.0)]);
    }

    #[test]
    fn a_rare_number_becomes_a_range() {
        use CellValue::Range;
        let card = "number = { min = 0, max = 2000, values = [0, 10, 1234] }";
        let cells =
            [(Range(0.0, 0.0), 90.0), (Range(10.0, 10.0), 90.0), (Range(1234.0, 1234.0), 2.0)];
        let (column, cells) = hide_in(card, &[], &cells);
        assert!(column.card.unwrap().number.unwrap().values.is_empty());
        let values = Vec::from_iter(cells.iter().map(|cell| cell.value));
        assert_eq!(values, [Range(0.0, 0.0), Range(10.0, 10.0), Range(1200.0, 1300.0)]);
    }
}
