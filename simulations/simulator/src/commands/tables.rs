//! `tributary catalogue tables`: the catalogue of a folder of local tables.

use anyhow::Result;
use tributary_drafting::Decision;
use tributary_federation::query::catalogue::{self, LocalTable, PooledRoles};
use tributary_federation::query::write_card;
use tributary_federation::tables::user_tables::NumberColumns;
use tributary_messages::{note, warning};
use tributary_value::number::format_thousands;
use tributary_value::terminal::{align_columns, printable};

use crate::cli::TablesArgs;

/// Runs the command.
pub fn run(args: &TablesArgs) -> Result<()> {
    let tables = match (&args.table, &args.pool) {
        (Some(table), Some(out)) => {
            let roles = PooledRoles { optional: &args.optional, texts: &args.text };
            let numbers = NumberColumns::every();
            let (files, decisions) = catalogue::settings_for_job(&args.data, table, &args.files)?;
            for Decision { text, warning, .. } in decisions {
                if warning {
                    warning!("dataset_cards", "{text}").emit();
                } else {
                    note!("local_tables", "{text}").emit();
                }
            }
            let pooled = catalogue::pool_for_job(&args.data, table, &files, &numbers, roles, out)?;
            if !pooled.left_out.is_empty() {
                let names = printable(&pooled.left_out.join(", "));
                note!("columns_omitted", "omitted columns that some agency lacks: {names}").emit();
            }
            if args.output.is_json() {
                println!("{}", serde_json::to_string(&pooled)?);
            } else {
                println!("{}: column {} names each row's agency", out.display(), pooled.site);
            }
            return Ok(());
        }
        (Some(table), None) if args.write_card => {
            let written = write_card(&args.data, table, &args.files)?;
            written
                .notes
                .iter()
                .for_each(|note| note!("local_tables", "{}", printable(note)).emit());
            println!(
                "Wrote {}. Check and edit it: local commands now read {table} with it.",
                written.path.display()
            );
            return Ok(());
        }
        (Some(table), None) if args.for_job => {
            // The draft of the job shows the decisions.
            let (files, _) = catalogue::settings_for_job(&args.data, table, &args.files)?;
            catalogue::describe(&args.data, table, &files)?
        }
        (Some(table), None) => catalogue::describe(&args.data, table, &args.files)?,
        (None, _) => {
            let (tables, problems) = catalogue::list(&args.data, &args.files)?;
            problems.iter().for_each(|problem| warning!("dataset_cards", "{problem}").emit());
            tables
        }
    };
    for table in &tables {
        // A misfit names its agency already.
        let prefix = format!("{}: ", table.agency);
        let notes = table.notes.iter().map(|note| note.strip_prefix(&prefix).unwrap_or(note));
        notes.for_each(|note| {
            note!("dataset_cards", "{}", printable(&format!("{prefix}{note}"))).emit()
        });
    }
    if args.output.is_json() {
        println!("{}", serde_json::to_string_pretty(&tables)?);
    } else {
        let lines = if args.table.is_some() { column_lines(&tables) } else { table_lines(&tables) };
        lines.iter().for_each(|line| println!("{line}"));
    }
    Ok(())
}

fn table_lines(tables: &[LocalTable]) -> Vec<String> {
    let mut rows = vec![["table", "agency", "rows", "columns"].map(str::to_owned).to_vec()];
    for LocalTable { agency, dataset, records, columns, .. } in tables {
        rows.push(vec![
            dataset.clone(),
            agency.clone(),
            format_thousands(records),
            format_thousands(columns.len()),
        ]);
    }
    align_columns(&rows, |column| column >= 2)
}

fn column_lines(tables: &[LocalTable]) -> Vec<String> {
    let mut rows = Vec::new();
    for table in tables {
        let columns = table.columns.iter();
        rows.extend(
            columns.map(|(name, card)| {
                vec![name.clone(), table.agency.clone(), card.describe_range()]
            }),
        );
    }
    rows.sort();
    rows.insert(0, ["column", "agency", "values"].map(str::to_owned).to_vec());
    align_columns(&rows, |_| false)
}
