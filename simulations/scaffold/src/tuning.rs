//! `simulate new --base`: drafts a job that tunes a pretrained language model on a table of texts.
//!
//! The job contains column names but no text from those columns, so nothing in it depends on the texts.

use tributary_drafting::{Decision, Texts, Topic, TuningDraft, default_delta};
use tributary_federation::error::{SimulationError, join_truncated};
use tributary_federation::tables::text_table::TextTable;
use tributary_federation::tables::user_tables::TableFile;

use crate::options::Options;
use crate::profile::columns::Columns;
use crate::split::{agencies, site_decisions};

/// Conventional column names for conversations.
const CONVERSATIONS: [&str; 3] = ["messages", "conversations", "conversation"];
/// Conventional column names for answers.
const ANSWERS: [&str; 4] = ["completion", "answer", "response", "output"];
/// Conventional column names for the parts of a prompt, in the order in which they are joined.
const PROMPTS: [&str; 4] = ["instruction", "prompt", "question", "input"];
/// Conventional column names for plain texts.
const PLAIN: [&str; 2] = ["text", "content"];

/// Chooses the columns and the agencies. Returns the draft, the column that names the agencies, and the automatic
/// choices to report to the user.
pub(super) fn draft(
    options: &Options,
    file: &TableFile,
    base: String,
    (origin, dataset): (String, String),
) -> Result<(TuningDraft, Option<String>, Vec<Decision>), SimulationError> {
    let table_error =
        |problem: String| SimulationError::Data(format!("{}: {problem}", options.table.display()));
    let mut table = TextTable::open(file)?;
    let resolve_column = |table: &TextTable<'_>, name: &Option<String>| {
        name.as_ref()
            .map(|name| table.column_index(name).map(|at| table.names()[at].clone()))
            .transpose()
    };
    let (site, person) =
        (resolve_column(&table, &options.site)?, resolve_column(&table, &options.person)?);
    let target = resolve_column(&table, &options.target)?;
    let conversations = conversation_columns(&mut table)?;
    let texts = choose_texts(table.names(), &conversations, target, options.prompt.as_deref())
        .map_err(table_error)?;

    let only_site: Vec<&str> = site.as_deref().into_iter().collect();
    let categories: Vec<usize> = (0..only_site.len()).collect();
    let Columns { all, rows, .. } =
        Columns::read(TextTable::open_columns(file, &only_site)?, None, &categories)?;
    let site = all.into_iter().next();
    let agencies = agencies(site.as_ref(), rows).map_err(table_error)?;
    let mut decisions = vec![
        Decision::new(Topic::Kind, texts.column(), texts.describe())
            .with_option("--target", "COLUMN"),
    ];
    decisions.extend(site.iter().flat_map(|site| site_decisions(site, agencies.len())));
    let (context, epsilon, delta) = (options.context, options.epsilon.0, default_delta(rows));
    let draft =
        TuningDraft { origin, dataset, agencies, base, texts, context, person, epsilon, delta };
    Ok((draft, site.map(|site| site.name), decisions))
}

/// The columns that hold a JSON list of objects in at least one of the first 100 rows.
fn conversation_columns(table: &mut TextTable<'_>) -> Result<Vec<String>, SimulationError> {
    const SAMPLED_ROWS: usize = 100;
    let mut is_list = vec![false; table.names().len()];
    for _ in 0..SAMPLED_ROWS {
        let Some(row) = table.next()? else { break };
        for (at, is_list) in is_list.iter_mut().enumerate() {
            let rest =
                row.list(at).unwrap_or(row.untrimmed_text(at)).trim_ascii().strip_prefix(b"[");
            *is_list |= rest.is_some_and(|rest| rest.trim_ascii().starts_with(b"{"));
        }
    }
    Ok(table
        .names()
        .iter()
        .zip(is_list)
        .filter(|(_, is_list)| *is_list)
        .map(|(name, _)| name.clone())
        .collect())
}

/// Chooses the text columns and their kind (plain texts, prompts with answers, or conversations) from the options, or
/// else from conventional column names.
fn choose_texts(
    names: &[String],
    conversations: &[String],
    target: Option<String>,
    prompt: Option<&str>,
) -> Result<Texts, String> {
    let find = |wanted: &&str| names.iter().find(|name| name.eq_ignore_ascii_case(wanted));
    let first_present =
        |conventional_names: &[&str]| conventional_names.iter().find_map(find).cloned();
    let only_conversation = || conversations.first().filter(|_| conversations.len() == 1).cloned();
    let as_conversation =
        first_present(&CONVERSATIONS).or_else(only_conversation).filter(|_| prompt.is_none());
    let Some(column) = target
        .or(as_conversation)
        .or_else(|| first_present(&ANSWERS))
        .or_else(|| first_present(&PLAIN))
    else {
        let names = join_truncated(names.iter().map(|name| format!("{name:?}")), ", ");
        return Err(format!(
            "use --target to name the column of texts, answers or conversations; the columns are {names}. \
             A conversation is a JSON array of messages; in files other than JSON lines, store that array as text"
        ));
    };
    if let Some(prompt) = prompt {
        return Ok(Texts::Answers { prompt: prompt.to_owned(), answer: column });
    }
    let is_one_of = |conventional_names: &[&str]| {
        conventional_names.iter().any(|name| name.eq_ignore_ascii_case(&column))
    };
    if conversations.contains(&column) || is_one_of(&CONVERSATIONS) {
        return Ok(Texts::Conversations(column));
    }
    let prompts: Vec<String> =
        PROMPTS.iter().filter_map(find).map(|name| format!("{{{name}}}")).collect();
    if is_one_of(&ANSWERS) && !prompts.is_empty() {
        return Ok(Texts::Answers { prompt: prompts.join("\n\n"), answer: column });
    }
    Ok(Texts::Plain(column))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Calls `choose_texts` with space-separated column names: `names` has all columns, and `lists` those with
    /// conversations.
    fn choose_from(
        names: &str,
        lists: &str,
        target: Option<&str>,
        prompt: Option<&str>,
    ) -> Result<Texts, String> {
        let split = |names: &str| names.split_whitespace().map(str::to_owned).collect::<Vec<_>>();
        choose_texts(&split(names), &split(lists), target.map(str::to_owned), prompt)
    }

    #[test]
    fn the_usual_layouts_need_no_options() {
        let answers = |prompt: &str, answer: &str| {
            Ok(Texts::Answers { prompt: prompt.into(), answer: answer.into() })
        };
        assert_eq!(
            choose_from("id Messages text", "", None, None),
            Ok(Texts::Conversations("Messages".into()))
        );
        assert_eq!(
            choose_from("id dialog", "dialog", None, None),
            Ok(Texts::Conversations("dialog".into()))
        );
        assert_eq!(
            choose_from("prompt completion", "", None, None),
            answers("{prompt}", "completion")
        );
        assert_eq!(
            choose_from("input instruction output", "", None, None),
            answers("{instruction}\n\n{input}", "output")
        );
        assert_eq!(choose_from("file label text", "", None, None), Ok(Texts::Plain("text".into())));
        assert_eq!(
            choose_from("kind note", "", Some("note"), Some("{kind}: ")),
            answers("{kind}: ", "note")
        );
        let error = choose_from("kind note", "", None, None).unwrap_err();
        assert!(error.contains("--target") && error.contains("\"kind\", \"note\""), "{error}");
    }
}
