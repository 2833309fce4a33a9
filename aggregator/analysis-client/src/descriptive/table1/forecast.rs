//! Predicts the noise in a Table 1 (the summary of a study population by group), for `--plan`.

use anyhow::Result;
use serde_json::json;
use tributary_analysis_rounds::descriptive::{Characteristic, Summary, count_groups};
use tributary_analysis_rounds::distributions::Z_95;
use tributary_render::{Section, Table};

use super::estimate::{Moments, Shares, sum_squares};
use crate::descriptive::display::{decimals_for, format_count, format_fixed, into_fields};
use crate::descriptive::groups::{assumed_weight, level_names};
use crate::descriptive::totals::Cell;
use crate::{Forecast, Report};

/// Runs the estimators on a group of average size, assuming that each numeric column has the mean
/// `min + (max - min) / 4` and that the levels of each categorical column are equally frequent.
pub(super) fn report(summary: &Summary, forecast: &Forecast) -> Result<Report> {
    let context = &forecast.context;
    let encoding = summary.encoding(context)?;
    let noise = forecast.noise / encoding.scale / f64::from(encoding.rounds).sqrt();
    let rank_noise = summary.rank_noise(context, forecast.noise)?;
    let (weight, weight_note) = assumed_weight(summary.weight.as_deref(), context);
    let records = (forecast.rows as f64 / count_groups(&summary.groups, context)? as f64).round();
    // Returns the weighted sums over the group of a quantity whose mean per record is `share`.
    let cell = |share: f64| Cell {
        sum: share * records * weight,
        squared_weight_sum: share * records * weight * weight,
    };
    let mut noise_half_widths = vec![("n", "count", Some(Z_95 * noise))];
    for characteristic in &summary.characteristics {
        let (statistic, variance) = match characteristic {
            Characteristic::Number { column, .. }
                if summary.quartiles.iter().any(|wanted| wanted.column == *column) =>
            {
                let percentiles = 100.0 * rank_noise / (records * weight).max(1.0);
                ("median, in percentiles", Some(percentiles * percentiles))
            }
            Characteristic::Number { min, max, .. } => {
                // Values are scaled to `[-1, 1]`, where the assumed mean is -0.5. The other four cells, for the higher
                // moments and the missing values, are zero.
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
                // The factor 100² converts the variance of a proportion to that of a percentage.
                ("percent", shares.map(|shares| 1e4 * shares.share(0).1.noise))
            }
        };
        noise_half_widths.push((
            characteristic.column(),
            statistic,
            variance.map(|variance| Z_95 * variance.sqrt()),
        ));
    }
    let rows = |format_width: fn(Option<f64>) -> String| {
        noise_half_widths.iter().map(move |(column, statistic, half_width)| {
            vec![(*column).to_owned(), (*statistic).to_owned(), format_width(*half_width)]
        })
    };
    let formatted_rows = rows(|half_width| {
        half_width.map_or("withheld".to_owned(), |half_width| {
            format!("±{}", format_fixed(half_width, decimals_for(half_width, 2)))
        })
    });
    let table = Table {
        numeric_columns: 2..3,
        ..Table::new_text("Expected noise", ["column", "statistic", "noise (95 %)"])
            .rows(formatted_rows)
    };
    let section = Section::new("Expected precision")
        .table(table)
        .paragraph(format!(
            "These figures are for a group of {} records. In a group of half the size, means and \
            percentages have twice the noise.",
            format_count(records)
        ))
        .paragraph(weight_note);
    let objects = noise_half_widths.iter().map(|(column, statistic, half_width)| json!({"column": column, "statistic": statistic, "noise_half_width": half_width}));
    let header = ["column", "statistic", "noise_half_width"].map(str::to_owned).to_vec();
    Ok(Report {
        sections: vec![section],
        json: into_fields(
            json!({"analysis": "table1", "records_per_group": records, "widths": objects.collect::<Vec<_>>()}),
        ),
        csv: std::iter::once(header)
            .chain(rows(|half_width| {
                half_width.map(|half_width| half_width.to_string()).unwrap_or_default()
            }))
            .collect(),
        ..Report::default()
    })
}
