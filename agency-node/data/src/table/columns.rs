//! Resolves a specification's columns to row positions, and converts their cells.
//!
//! This module is independent of the file format. The caller decides how to handle an invalid row.

use tributary_job::spec::{DataSpec, FeatureSpec, Scale};

use crate::error::DataError;
use crate::source::names::want;
use crate::source::{Number, Row, Table};
use crate::table::amount::{Amount, Scaled};
use crate::table::bad_rows::RowProblem;
use crate::table::cells::{BadNumbers, Cells};
use crate::table::classes::Classes;
use crate::table::groups::GroupColumns;
use tributary_value::matching::{ValueIndex, is_missing};

/// A specification's columns in one table.
pub(crate) struct Columns<'a> {
    spec: &'a DataSpec,
    /// The label's position, or `None` if the job has no label column.
    label: Option<usize>,
    classes: Classes,
    /// Set if the label is a number or count.
    amount: Option<Amount>,
    person: Option<usize>,
    duration: Option<usize>,
    numerics: Vec<Numbers>,
    plain: Vec<Numbers>,
    categories: Vec<(usize, ValueIndex)>,
    groups: GroupColumns<'a>,
}

/// Maximum valid duration, equal to the largest allowed end of an interval.
const LONGEST: f64 = 1e30;

/// A column of numbers.
struct Numbers {
    name: String,
    /// The column's position in a row.
    at: usize,
    /// The index of its feature.
    feature: u32,
    scale: Scale,
}

impl<'a> Columns<'a> {
    /// Selects all columns of the specification from a table.
    ///
    /// # Errors
    /// [`DataError::Bounds`], or as [`Table::select`].
    pub(crate) fn resolve(table: &mut dyn Table, spec: &'a DataSpec) -> Result<Self, DataError> {
        let mut wanted = Vec::new();
        let label = spec.has_label().then(|| want(&mut wanted, &spec.label.column));
        let person = spec.person_column.as_ref().map(|column| want(&mut wanted, column));
        let (mut numerics, mut plain, mut categories) = (Vec::new(), Vec::new(), Vec::new());
        for (number, feature) in (0..).zip(&spec.features) {
            for column in feature.columns() {
                let (at, name) = (want(&mut wanted, &column), column.into_owned());
                if let FeatureSpec::Category { values, .. } = feature {
                    let values = (0..).zip(values.iter().map(String::as_str));
                    categories.push((at, ValueIndex::new(values)));
                    continue;
                }
                let Some(scale) = Scale::of(feature) else {
                    return Err(DataError::Bounds { column: name });
                };
                let cells = if feature.is_standardised() { &mut numerics } else { &mut plain };
                cells.push(Numbers { name, at, feature: number, scale });
            }
        }
        let duration = spec.label.duration.as_ref().map(|column| want(&mut wanted, column));
        let exposure = spec.label.exposure.as_ref().map(|column| want(&mut wanted, column));
        let (classes, amount) = (Classes::of(&spec.label), Amount::of(&spec.label, exposure));
        let groups = GroupColumns::of(&spec.groups, &mut wanted);
        table.select(&wanted)?;
        Ok(Self {
            spec,
            label,
            classes,
            amount,
            person,
            duration,
            numerics,
            plain,
            categories,
            groups,
        })
    }

    /// Reads a row. A numeric cell that is not a finite number is missing.
    ///
    /// # Errors
    /// The reason why the row is unusable.
    pub(crate) fn fill(&self, row: &Row, out: &mut Cells) -> Result<BadNumbers<'_>, RowProblem> {
        if let Some(problem) = RowProblem::of(row) {
            return Err(problem);
        }
        let mut scratch = Vec::new();
        let amount = self.amount.zip(self.label).map(|(amount, at)| amount.read(row, at));
        let amount = amount.transpose()?;
        out.label = match self.label.filter(|_| amount.is_none()) {
            None => 0,
            Some(at) => {
                let class = self.classes.find(row.cell(at).text(&mut scratch));
                class.ok_or(RowProblem::UnknownLabel)?
            }
        };
        out.duration = 0.0;
        if let Some(at) = self.duration {
            match row.number(at) {
                Number::Finite(value) if (0.0..=LONGEST).contains(&value) => {
                    // Adding 0 turns -0 into 0, because the sign later encodes censoring: see `Dataset::label`.
                    out.duration = value as f32 + 0.0;
                }
                _ => return Err(RowProblem::NoDuration { is_no_date: row.is_no_date(at) }),
            }
        }
        out.person.clear();
        if let Some(at) = self.person {
            // Two people with the same identifier would be bounded as one privacy unit.
            if !row.identifies(at) {
                return Err(RowProblem::MissingPersonId);
            }
            out.person.extend_from_slice(row.cell(at).text(&mut scratch));
        }
        let (clamped, mut bad) = (&mut out.clamped, BadNumbers::default());
        clamped.clear();
        let mut number = |numbers: &Numbers, column| match row.number(numbers.at) {
            Number::Missing => None,
            Number::Finite(value) => {
                if !numbers.scale.holds(value) {
                    clamped.push(numbers.feature);
                }
                Some(numbers.scale.apply(value))
            }
            Number::Bad => {
                bad.count += 1;
                bad.first = bad.first.or_else(|| Some((column, row.is_no_date(numbers.at))));
                None
            }
        };
        out.numerics.clear();
        out.numerics.extend(self.numerics.iter().map(|of| number(of, of.name.as_str())));
        if let Some(Scaled { own, exposure, .. }) = amount {
            out.numerics.extend([Some(own), exposure].into_iter().filter(Option::is_some));
        }
        out.plain.clear();
        out.plain.extend(self.plain.iter().map(|of| number(of, of.name.as_str()).unwrap_or(0.0)));
        out.categories.clear();
        out.unlisted.clear();
        for (number, (at, listed)) in (0..).zip(&self.categories) {
            // An empty cell is missing even where a specification lists the empty value.
            let text = row.cell(*at).text(&mut scratch);
            let index = if text.is_empty() { None } else { listed.find(text) };
            if index.is_none() && !text.is_empty() && (!is_missing(text) || row.cell(*at).is_bad())
            {
                out.unlisted.push(number);
            }
            out.categories.push(index);
        }
        if amount.is_some_and(|amount| amount.is_clamped) {
            // The label's index follows those of the features.
            out.clamped.push(self.spec.features.len() as u32);
        }
        self.groups.fill(row, &mut out.groups);
        Ok(bad)
    }

    /// Returns the error that strict mode reports for a row, if any.
    pub(crate) fn error(
        &self,
        row: &Row,
        read: &Result<BadNumbers<'_>, RowProblem>,
    ) -> Option<DataError> {
        let line = row.line();
        match read {
            Err(problem) => Some(problem.error(line, self.spec)),
            Ok(bad) => bad.first.map(|(column, is_no_date)| match is_no_date {
                true => DataError::Date { line, column: column.to_owned() },
                false => DataError::Number { line, column: column.to_owned() },
            }),
        }
    }

    /// Returns the columns of the sensitive attributes.
    pub(crate) fn groups(&self) -> &GroupColumns<'a> {
        &self.groups
    }
}
