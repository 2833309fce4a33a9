//! The expected noise in a Table 1, for `--plan`.

use anyhow::Result;
use serde_json::json;
use tributary_analyses::descriptive::{Characteristic, Summary, count_groups};
use tributary_analyses::distributions::Z_95;
use tributary_render::{Section, Table};

use super::estimate::{Moments, Shares, sum_squares};
use crate::descriptive::display::{decimals_for, format_count, format_fixed, into_fields};
use crate::descriptive::groups::{assumed_weight, level_names};
use crate::descriptive::totals::Cell;
use crate::{Forecast, Report};

/// Runs the estimators on a group of average size, whose means lie a quarter of the way between the bounds and whose
/// levels are equally frequent.
pub(super) fn report(summary: &Summary, forecast: &Forecast) -> Result<Report> {
    let context = &forecast.context;
    let noise = forecast.noise / summary.encoding(context)?.scale;
    let (weight, weight_note) = assumed_weight(summary.weight.as_deref(), context);
    let records = (forecast.rows as f64 / count_groups(&summary.groups, context)? as f64).round();
    let cell = |share: f64| Cell {
        sum: share * records * weight,
        squared_weight_sum: share * records * weight * weight,
    };
    let mut margins = vec![("n", "count", Some(Z_95 * noise))];
    for characteristic in &summary.characteristics {
        let (statistic, variance) = match characteristic {
            Characteristic::Number { min, max, .. } => {
                let moments = Moments::new(
                    cell(1.0),
                    [-0.5, 0.0, 0.0, 0.0, 0.0].map(cell),
                    (*min, *max),
                    noise,
                );
                ("mean", moments.map(|moments| sum_squares(moments.mean_noise)))
            }
            Characteristic::Category(factor) => {
                let levels = level_names(factor, context).len();
                let shares = Shares::new(vec![(cell(1.0 / levels as f64), noise * noise); levels]);
                ("percent", shares.map(|shares| 1e4 * shares.share(0).1.noise))
            }
        };
        margins.push((
            characteristic.column(),
            statistic,
            variance.map(|variance| Z_95 * variance.sqrt()),
        ));
    }
    let rows = |show: fn(Option<f64>) -> String| {
        margins.iter().map(move |(column, statistic, margin)| {
            vec![(*column).to_owned(), (*statistic).to_owned(), show(*margin)]
        })
    };
    let shown = rows(|margin| {
        margin.map_or("withheld".to_owned(), |margin| {
            format!("±{}", format_fixed(margin, decimals_for(margin, 2)))
        })
    });
    let table = Table {
        numeric_columns: 2..3,
        ..Table::new_text("Expected noise", ["column", "figure", "noise (95 %)"]).rows(shown)
    };
    let section = Section::new("Expected precision")
        .table(table)
        .paragraph(format!("This is for a group of {} records. In a group of half the size, means and percentages have twice the noise.", format_count(records)))
        .paragraph(weight_note);
    let objects = margins.iter().map(|(column, statistic, margin)| json!({"column": column, "statistic": statistic, "noise_half_width": margin}));
    let header = ["column", "statistic", "noise_half_width"].map(str::to_owned).to_vec();
    Ok(Report {
        sections: vec![section],
        json: into_fields(
            json!({"analysis": "table1", "records_per_group": records, "widths": objects.collect::<Vec<_>>()}),
        ),
        csv: std::iter::once(header)
            .chain(rows(|margin| margin.map(|margin| margin.to_string()).unwrap_or_default()))
            .collect(),
        ..Report::default()
    })
}
