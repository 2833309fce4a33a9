//! `tributary table1`: the characteristics of a study population by group, with standardised differences.

mod balance;
mod difference;
mod estimate;
mod forecast;
mod quartiles;
mod report;
mod table;

use anyhow::{Result, bail, ensure};
use tributary_analysis_rounds::Analysis;
use tributary_analysis_rounds::derived::Overlap;
use tributary_analysis_rounds::descriptive::{Characteristic, Quartiles, Summary};
use tributary_analysis_rounds::regression::Quantity;

pub(crate) use self::report::report;
use super::groups::{check_distinct, check_weight, compile_factor, compile_groups};
use crate::request::overlap_weight;
use crate::{ColumnInfo, ColumnKind, Forecast, Outcome, Report, Request, Schema};

/// The options of `tributary table1`.
#[derive(Debug, Clone, clap::Args)]
pub struct Table1Args {
    /// The dataset's name in the catalogue or, for local files, the TABLE in DATADIR/AGENCY/TABLE.csv.
    #[arg(value_name = "TABLE")]
    table: String,
    /// The columns to summarise. Each additional column increases the noise in the statistics of every column.
    /// [default: all numeric and categorical columns except those in --by and --weight]
    #[arg(long, value_name = "A,B,...", value_delimiter = ',')]
    columns: Vec<String>,
    /// The grouping columns, separated by commas. Each combination of their values is one group to compare.
    #[arg(long, value_name = "GROUP", value_delimiter = ',')]
    by: Vec<String>,
    /// Numeric columns to treat as categorical: the table shows a count for each value instead of the mean.
    #[arg(long, value_name = "A,B,...", value_delimiter = ',')]
    categorical: Vec<String>,
    /// Numeric columns for which the table shows the median and the quartiles instead of the mean. Each adds as much
    /// noise as another numeric column.
    #[arg(long, value_name = "A,B,...", value_delimiter = ',')]
    median: Vec<String>,
    /// Narrower bounds for a numeric column, which reduce the noise in its statistics. Values outside these bounds are
    /// clamped. Repeat the option for several columns.
    #[arg(long, value_name = "COLUMN=LOW:HIGH", value_parser = parse_clip)]
    clip: Vec<Clip>,
    /// A column of survey weights.
    #[arg(long, value_name = "COLUMN")]
    weight: Option<String>,
    /// Whether the table also has the standardised differences without the weights.
    #[arg(skip)]
    is_balance: bool,
}

#[derive(Debug, Clone)]
struct Clip {
    column: String,
    low: f64,
    high: f64,
}

fn parse_clip(text: &str) -> Result<Clip, String> {
    let parse = || {
        let (column, bounds) = text.rsplit_once('=')?;
        let (low, high) = bounds.split_once(':')?;
        Some(Clip {
            column: column.to_owned(),
            low: low.trim().parse().ok()?,
            high: high.trim().parse().ok()?,
        })
    };
    let clip = parse().filter(|clip| clip.low < clip.high);
    clip.ok_or_else(|| "write a column and two ascending numbers, as in income=0:200000".to_owned())
}

impl Table1Args {
    /// Returns the options with every column name spelled as in the schema.
    fn respell(&self, schema: &Schema) -> Self {
        let respell = |names: &[String]| names.iter().map(|name| schema.spelling(name)).collect();
        let clip =
            self.clip.iter().map(|clip| Clip { column: schema.spelling(&clip.column), ..*clip });
        Self {
            table: self.table.clone(),
            is_balance: self.is_balance,
            columns: respell(&self.columns),
            by: respell(&self.by),
            categorical: respell(&self.categorical),
            median: respell(&self.median),
            clip: clip.collect(),
            weight: self.weight.as_ref().map(|name| schema.spelling(name)),
        }
    }

    fn summary(&self, schema: &Schema) -> Result<Summary> {
        self.columns()?;
        let by: Vec<Quantity> = self.by.iter().map(|name| Quantity::from_column(name)).collect();
        let (groups, _) = compile_groups(schema, &by)?;
        check_weight(schema, self.weight.as_deref())?;
        let names = self.chosen_columns(schema);
        let characteristics =
            names.iter().map(|name| self.characteristic(schema, name)).collect::<Result<_>>()?;
        if let Some(Clip { column, .. }) =
            self.clip.iter().find(|clip| self.by.contains(&clip.column))
        {
            bail!(
                "--clip cannot apply to {column}, which defines the groups (--by): select groups with --where"
            );
        }
        for name in self.categorical.iter().chain(self.clip.iter().map(|clip| &clip.column)) {
            ensure!(
                names.contains(name) || self.by.contains(name),
                "--categorical or --clip refers to {name}, which is not summarised: add it to --columns"
            );
        }
        check_distinct(&self.median, "--median")?;
        let quartiles = self.median.iter().map(|name| self.quartiles(schema, name, &names));
        let quartiles = quartiles.collect::<Result<_>>()?;
        Ok(Summary {
            groups,
            characteristics,
            weight: self.weight.clone(),
            quartiles,
            unweighted: self.is_balance,
        })
    }

    fn quartiles(
        &self,
        schema: &Schema,
        name: &String,
        summarised: &[String],
    ) -> Result<Quartiles> {
        ensure!(
            summarised.contains(name),
            "--median refers to {name}, which is not summarised: add it to --columns"
        );
        match schema.column(name)?.kind {
            ColumnKind::Number { is_whole, .. } if !self.categorical.contains(name) => {
                Ok(Quartiles { column: name.clone(), is_whole: is_whole == Some(true) })
            }
            _ => bail!("--median applies only to continuous columns, but {name} is categorical"),
        }
    }

    /// Returns the columns to summarise.
    fn chosen_columns(&self, schema: &Schema) -> Vec<String> {
        if !self.columns.is_empty() {
            return self.columns.clone();
        }
        let usable = schema.columns.iter().filter(|column| match &column.kind {
            ColumnKind::Number { .. } => true,
            ColumnKind::Category { values } => !values.is_empty(),
            ColumnKind::Date { .. } => false,
        });
        let names = usable.map(|column| column.name.clone());
        names.filter(|name| !self.by.contains(name) && self.weight.as_ref() != Some(name)).collect()
    }

    fn characteristic(&self, schema: &Schema, name: &String) -> Result<Characteristic> {
        let clip = self.clip.iter().rfind(|clip| clip.column == *name);
        match schema.column(name)?.kind {
            ColumnKind::Number { min, max, .. } if !self.categorical.contains(name) => {
                // A constant column has equal bounds, so widen its range to a non-zero width.
                let max = if max > min { max } else { min + min.abs().max(1.0) };
                let (low, high) =
                    clip.map_or((min, max), |clip| (clip.low.max(min), clip.high.min(max)));
                ensure!(
                    low < high,
                    "--clip does not overlap the range of {name}, which lies between {min} and {max}"
                );
                Ok(Characteristic::Number { column: name.clone(), min: low, max: high })
            }
            ColumnKind::Date { .. } => bail!(
                "{name} holds dates; leave it out, or turn it into a year or an age with --derive"
            ),
            _ => {
                ensure!(
                    clip.is_none(),
                    "--clip applies only to continuous columns, but {name} is categorical"
                );
                Ok(Characteristic::Category(compile_factor(schema, name)?.0))
            }
        }
    }
}

impl Request for Table1Args {
    fn dataset(&self) -> &str {
        &self.table
    }

    fn columns(&self) -> Result<Option<Vec<String>>> {
        check_distinct(&[self.by.as_slice(), &self.columns].concat(), "--by and --columns")?;
        let names: std::collections::BTreeSet<&String> =
            self.by.iter().chain(&self.columns).chain(&self.weight).collect();
        Ok((!self.columns.is_empty()).then(|| names.into_iter().cloned().collect()))
    }

    fn compile(&self, schema: &Schema) -> Result<Analysis> {
        self.respell(schema).summary(schema).map(Analysis::Summary)
    }

    /// Without --by and --columns, the table compares the model's covariates between the treatments.
    fn weighted_by(&self, overlap: &Overlap) -> Result<Box<dyn Request>> {
        let mut table = Self {
            weight: overlap_weight(self.weight.as_deref())?,
            is_balance: true,
            ..self.clone()
        };
        let treatment = &overlap.treatment().column;
        if table.by.is_empty() {
            table.by.push(treatment.clone());
        }
        if table.columns.is_empty() {
            let is_covariate = |name: &String| name != treatment && !table.by.contains(name);
            table.columns = overlap.columns().into_iter().filter(is_covariate).collect();
            let categories = overlap.model.inputs.iter().filter(|input| !input.levels.is_empty());
            let categories = categories.filter(|input| input.quantity.operations.is_empty());
            table.categorical.extend(categories.map(|input| input.quantity.column.clone()));
        }
        Ok(Box::new(table))
    }

    fn forecast(&self, schema: &Schema, forecast: &Forecast) -> Result<Report> {
        let summary = as_summary(&forecast.analysis)?;
        Ok(forecast::report(summary, forecast)?.with_cautions(warn_about_codes(summary, schema)))
    }

    fn finish(&self, schema: &Schema, outcome: &Outcome) -> Result<Report> {
        let summary = as_summary(&outcome.analysis)?;
        Ok(report(summary, outcome)?.with_cautions(warn_about_codes(summary, schema)))
    }
}

fn as_summary(analysis: &Analysis) -> Result<&Summary> {
    let Analysis::Summary(summary) = analysis else { bail!("the analysis is not a Table 1") };
    Ok(summary)
}

/// Warns about columns that a dataset card lists as category codes but that the table averages.
fn warn_about_codes(summary: &Summary, schema: &Schema) -> Vec<String> {
    let warning = |characteristic: &Characteristic| match characteristic {
        Characteristic::Number { column, .. }
            if schema.column(column).is_ok_and(ColumnInfo::holds_codes) =>
        {
            Some(format!(
                "The dataset cards list {column} as codes, but the table shows their mean. Add --categorical {column:?} to count each code."
            ))
        }
        _ => None,
    };
    summary.characteristics.iter().filter_map(warning).collect()
}

#[cfg(test)]
mod tests;
