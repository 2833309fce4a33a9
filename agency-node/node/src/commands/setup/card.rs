//! The step of `agency-node setup` for the dataset card, the dataset's public description. The card is published from a
//! file or from answers on the terminal, or is left as a draft.
//!
//! Only the column names are read from the dataset. A draft is never published without the user's confirmation.

use std::path::{Path, PathBuf};

use anyhow::{Context, bail, ensure};
use toml::{Table, Value};
use tributary_process::eprintln_hint;

use super::interview::Interview;
use super::terminal::Terminal;
use crate::commands::dataset::card;
use crate::data_dir::DataDir;
use crate::state::storage::DatasetRow;

/// Maximum number of columns to prompt for. Wider tables are described faster in an editor.
const MAX_ASKED_COLUMNS: usize = 40;

/// Where the draft of a dataset's card is kept.
pub(super) fn draft_path(dir: &DataDir, dataset: &str) -> PathBuf {
    dir.path().join(format!("{dataset}.card.toml"))
}

/// Creates a card for a dataset that has none. Publishes `card_file` if it is given; otherwise keeps a draft, which is
/// published only if the user confirms.
pub(super) async fn publish_or_draft(
    dir: &DataDir,
    row: &DatasetRow,
    card_file: Option<&Path>,
    terminal: Option<Terminal>,
) -> anyhow::Result<()> {
    let storage = dir.storage_unchecked().await?;
    if let Some(file) = card_file {
        return card::publish(dir, &storage, row, file).await;
    }
    let draft = draft_path(dir, &row.name);
    if !draft.exists() {
        let mut interview = Interview::open(draft.with_extension("answers"))?;
        let answered = terminal
            .map(|terminal| prompt_for_card(terminal, &mut interview, row))
            .transpose()?
            .flatten();
        let is_answered = answered.is_some();
        let text = answered.map_or_else(|| card::card_template(row), Ok)?;
        tributary_files::save(&draft, text.as_bytes(), false)?;
        if !is_answered {
            println!("{}: a draft card to fill in; nothing is published yet", draft.display());
            return Ok(());
        }
        interview.finish()?;
    }
    let Some(terminal) = terminal else { return Ok(()) };
    eprintln!("\n{}", tributary_files::read_text(&draft)?);
    while terminal.confirm(&format!("Publish {} to all researchers", draft.display()), false)? {
        match card::publish(dir, &storage, row, &draft).await {
            Ok(()) => break,
            Err(error) => {
                eprintln_hint!("{error:#}\nCorrect the file in another window, or answer no.")
            }
        }
    }
    Ok(())
}

/// Prompts for a card's fields and returns its TOML text, or `None` if the user will write it in an editor.
fn prompt_for_card(
    terminal: Terminal,
    interview: &mut Interview,
    row: &DatasetRow,
) -> anyhow::Result<Option<String>> {
    let columns = row.records().map_err(anyhow::Error::msg)?.columns()?;
    let Some(columns) = columns.filter(|columns| columns.len() <= MAX_ASKED_COLUMNS) else {
        return Ok(None);
    };
    eprintln!(
        "\nThe card tells researchers what {} holds. Queries can use only the columns that the card lists.",
        row.name
    );
    if !terminal.confirm("Describe the dataset now", true)? {
        return Ok(None);
    }
    let mut ask_required = |question: &str| {
        interview.ask(terminal, question, |answer| {
            ensure!(!answer.is_empty(), "this field is required");
            Ok(Value::from(answer))
        })
    };
    let mut card =
        table([("title", ask_required("Title")?), ("description", ask_required("Description")?)]);
    let contact = table([
        ("name", ask_required("Contact's name")?),
        ("email", ask_required("Contact's email")?),
    ]);
    let permission = ask_required(
        "Permitted use (GRU = any research, HMB = health research, NRES = no restriction)",
    )?;
    eprintln!(
        "For each column give bounds (0..120) or values (female, male) from public knowledge, never from the records.\n\
         `hidden` forbids the column's use, and an empty answer leaves the column off the card."
    );
    let mut column_sections = Table::new();
    for name in columns {
        let question = format!("Column {}", name.escape_debug());
        column_sections.extend(
            interview
                .ask(terminal, &question, parse_column_answer)?
                .map(|column| (name, column.into())),
        );
    }
    let terms = table([("permission", permission)]);
    card.extend(table([
        ("contact", contact.into()),
        ("terms", terms.into()),
        ("columns", column_sections.into()),
    ]));
    Ok(Some(toml::to_string(&card)?))
}

/// Parses an answer into the column's section of the card. An empty answer gives `None`, which omits the column.
fn parse_column_answer(answer: &str) -> anyhow::Result<Option<Table>> {
    let (key, value) = if answer.is_empty() {
        return Ok(None);
    } else if answer == "hidden" {
        ("hidden", true.into())
    } else if answer.contains(',') && !answer.contains("..") {
        let values: Vec<&str> =
            answer.split(',').map(str::trim).filter(|value| !value.is_empty()).collect();
        ("category", table([("values", values.into())]).into())
    } else if let Some((min, max)) = answer.split_once("..") {
        let bound = |text: &str| {
            let number = text.trim().parse::<f64>().ok().filter(|number| number.is_finite());
            number.context("bounds must be two numbers, as in 0..120")
        };
        let (min, max) = (bound(min)?, bound(max)?);
        ensure!(min < max, "the lower bound must come first");
        ("number", table([("min", min.into()), ("max", max.into())]).into())
    } else {
        bail!("give bounds (0..120), comma-separated values, `hidden`, or nothing");
    };
    Ok(Some(table([(key, value)])))
}

fn table<const N: usize>(entries: [(&str, Value); N]) -> Table {
    entries.into_iter().map(|(key, value)| (key.to_owned(), value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn column_answers_parse_and_ambiguous_ones_are_rejected() {
        let section = |text: &str| Some(text.parse::<Table>().unwrap());
        assert_eq!(
            parse_column_answer("-1.5 .. 2").unwrap(),
            section("number = { min = -1.5, max = 2.0 }")
        );
        assert_eq!(
            parse_column_answer("a, \"b\"").unwrap(),
            section("category = { values = ['a', '\"b\"'] }")
        );
        assert_eq!(parse_column_answer("hidden").unwrap(), section("hidden = true"));
        assert_eq!(parse_column_answer("").unwrap(), None);
        for ambiguous in ["0-120", "9..1", "0..inf", "0,5..1,5", "yes"] {
            assert!(parse_column_answer(ambiguous).is_err(), "{ambiguous}");
        }
    }
}
