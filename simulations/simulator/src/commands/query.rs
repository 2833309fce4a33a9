//! `tributary query`: runs an SQL query on simulated agencies.

use anyhow::{Context as _, Result};
use tributary_analysis_client::{
    AnswerFormat, Epsilon, QueryArgs, answer_as_markdown, describe_way_out, mark_answer,
};
use tributary_federation::query::{LocalFiles, QueryPlan, QueryRequest};
use tributary_messages::withheld::{self, Delivery};
use tributary_messages::{note, warning};
use tributary_sql::report::{self, Report};
use tributary_sql::{SIMULATION_NOTE, show};

/// Runs the query. Notes go to standard error, so that standard output holds only the answer.
pub fn run(sql: &str, args: &QueryArgs, files: &LocalFiles) -> Result<()> {
    let request = QueryRequest {
        sql: sql.to_owned(),
        derive: args.derive.clone(),
        data: files
            .data
            .clone()
            .context("name the folder with the agencies' tables: --data DATADIR")?,
        files: files.files.clone(),
        noise: if args.epsilon == Some(Epsilon(None)) { 0.0 } else { args.noise },
        epsilon: args.epsilon.and_then(|epsilon| epsilon.0),
        person: args.person.clone(),
        records_per_person: args.records_per_person,
        seed: files.seed,
    };
    if args.plan {
        let QueryPlan { forecast, notes, warnings } = request.plan()?;
        print_remarks(&notes, &warnings);
        match args.output.0 {
            AnswerFormat::Json | AnswerFormat::Report => {
                println!("{}", report::forecast(&forecast, &warnings))
            }
            _ => print!("{}", show::forecast(&forecast)),
        }
        return Ok(());
    }
    let mut result = request.answer()?;
    let delivery = withheld::decide(&result.doubts, args.show_withheld, &describe_way_out(None));
    // The notes and the other warnings say where the bad cells are.
    let delivery = delivery.inspect_err(|_| {
        result.warnings.retain(|warning| !result.doubts.contains(warning));
        print_remarks(&result.notes, &result.warnings)
    })?;
    result.answer = mark_answer(&result.answer, delivery);
    result.warnings.extend((delivery == Delivery::Marked).then(|| withheld::MARK.to_owned()));
    // The table itself has the note on simulations.
    let mut notes = result.notes.clone();
    notes.retain(|note| note != SIMULATION_NOTE || !matches!(args.output.0, AnswerFormat::Table));
    print_remarks(&notes, &result.warnings);
    if result.cost.is_none() {
        warning!(
            "no_noise",
            "without noise every group is shown, however small: nothing is protected"
        )
        .emit();
    }
    if matches!(args.output.0, AnswerFormat::Markdown | AnswerFormat::Csv | AnswerFormat::Json) {
        note!("row_account", "{}", result.answer.row_summary()).emit();
    }
    let marked = result.cost.map(|_| show::with_simulation_column(&result.answer));
    let rows = marked.as_ref().unwrap_or(&result.answer);
    match args.output.0 {
        AnswerFormat::Table => print!("{}", result.table()),
        AnswerFormat::Markdown => print!("{}", answer_as_markdown(rows)),
        AnswerFormat::Csv => print!("{}", show::csv(rows)),
        AnswerFormat::Json => print!("{}", show::json(rows, &result.answer.warnings())),
        AnswerFormat::Report => {
            let (answer, cost, agencies) = (&result.answer, result.cost, result.agencies);
            println!(
                "{}",
                Report {
                    answer,
                    cost,
                    agencies,
                    job: None,
                    warnings: &result.warnings,
                    notes: &result.notes
                }
                .to_json()
            );
        }
    }
    Ok(())
}

fn print_remarks(notes: &[String], warnings: &[String]) {
    notes.iter().for_each(|note| note!("local_tables", "{note}").emit());
    warnings.iter().for_each(|warning| warning!("query_result", "{warning}").emit());
}
