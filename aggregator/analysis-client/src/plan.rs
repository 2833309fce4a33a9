//! The output of `--plan`: what an analysis would release and cost, without running it.

use anyhow::Context as _;
use serde_json::json;
use tributary_job::Plan;
use tributary_job::query::QuerySpec;
use tributary_render::Section;
use tributary_sql::Cost;

use crate::{AnalysisOutput, AnalysisQuery, Forecast, Schema};

impl AnalysisOutput {
    /// Describes what an analysis would release and cost, and how precise it would be. `plan` is `None` only for an
    /// analysis without noise on local files.
    ///
    /// # Errors
    /// Returns any error of the request's forecast or of the privacy accountant.
    pub fn from_plan(
        analysis_request: &AnalysisQuery<'_>,
        schema: &Schema,
        query: &QuerySpec,
        plan: Option<&Plan>,
    ) -> anyhow::Result<Self> {
        let agencies: Vec<String> = schema.agencies.iter().map(|(name, _)| name.clone()).collect();
        let (analysis, context) =
            query.analysis_at(&agencies).context("the query is not an analysis")?;
        let noise = plan.map_or(0.0, |plan| plan.main().noise_in_units(agencies.len()));
        let rows = schema.agencies.iter().map(|(_, rows)| rows).sum();
        let forecast = Forecast { analysis: analysis.clone(), context, noise, rows };
        let mut report = analysis_request.request.forecast(schema, &forecast)?.with_derived(query);
        let cost = plan.map(Cost::from_plan).transpose()?.flatten();
        // `cost` is displayed as a percentage of the reference budget.
        let cost_line = match cost {
            Some(cost) => format!(
                "Cost to each agency: {cost}. The reference budget pays for {:.0} such analyses.",
                (1.0 / cost.budget_share).floor()
            ),
            None => {
                "No privacy budget is spent, and the result has no differential privacy guarantee."
                    .to_owned()
            }
        };
        let release_descriptions = query.describe(&agencies, tributary_job::Wording::Standard);
        report.json.insert("releases".to_owned(), json!(release_descriptions));
        report
            .sections
            .insert(0, Section::new("What leaves each agency").paragraphs(release_descriptions));
        report.sections.insert(0, Section::new("Cost").paragraph(cost_line));
        let footer =
            format!("{} agencies. Nothing was run, and no budget was spent.", agencies.len());
        Ok(Self { report, agencies, cost, job: None, footer })
    }
}
