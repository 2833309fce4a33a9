//! Prompt templates: the text that precedes an answer, with column names in braces.

use tributary_value::matching::fold;

use super::conversation::MAX_PROMPT_BYTES;
use super::{DataSpec, TextSpec, TokenizerSpec};
use crate::validation::{SpecError, require};

/// Maximum number of column placeholders.
const MAX_COLUMNS: usize = 64;

/// Error message for an unmatched brace.
const UNMATCHED_BRACE: &str =
    "unmatched brace: write a column name in braces, as in {report}; double a literal brace";

/// A piece of a prompt.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PromptPart<'a> {
    /// Literal text.
    Text(&'a str),
    /// A placeholder for the record's value in this column.
    Column(&'a str),
}

/// The pieces of a prompt, in order.
fn parse_prompt(prompt: &str) -> Result<Vec<PromptPart<'_>>, &'static str> {
    let (mut parts, mut rest) = (Vec::new(), prompt);
    while let Some((text, tail)) = rest.find(['{', '}']).map(|at| rest.split_at(at)) {
        parts.extend((!text.is_empty()).then_some(PromptPart::Text(text)));
        if let Some(after) = tail.strip_prefix("{{").or_else(|| tail.strip_prefix("}}")) {
            parts.push(PromptPart::Text(&tail[..1]));
            rest = after;
            continue;
        }
        let column = tail.strip_prefix('{').and_then(|tail| tail.split_once('}'));
        let (column, after) = column
            .filter(|(name, _)| !name.is_empty() && !name.contains('{'))
            .ok_or(UNMATCHED_BRACE)?;
        parts.push(PromptPart::Column(column));
        rest = after;
    }
    parts.extend((!rest.is_empty()).then_some(PromptPart::Text(rest)));
    Ok(parts)
}

impl TextSpec {
    /// Returns the parts of the prompt; empty without a prompt.
    pub fn prompt_parts(&self) -> Vec<PromptPart<'_>> {
        self.prompt.as_deref().and_then(|prompt| parse_prompt(prompt).ok()).unwrap_or_default()
    }

    /// Returns the columns that the prompt names, possibly with duplicates.
    pub fn prompt_columns(&self) -> impl Iterator<Item = &str> {
        self.prompt_parts().into_iter().filter_map(|part| match part {
            PromptPart::Column(column) => Some(column),
            PromptPart::Text(_) => None,
        })
    }

    /// Whether each row is one record of a prompt and an answer.
    pub fn has_answers(&self) -> bool {
        self.prompt.is_some() && self.conversation.is_none()
    }

    /// For a conversation in two columns, returns the column of the leading messages, which are not learned.
    pub fn prompt_messages(&self) -> Option<&str> {
        self.conversation.as_ref().and_then(|_| self.prompt_columns().next())
    }

    /// Whether the job sets `end` without a prompt or conversation, so that `end` is the token that separates one text
    /// from the next.
    pub fn has_own_separator(&self) -> bool {
        self.end.is_some() && self.prompt.is_none() && self.conversation.is_none()
    }

    /// Validates the prompt, end text and conversation format.
    pub(super) fn check_prompt(&self, data: &DataSpec) -> Result<(), SpecError> {
        let generates_text = data.is_language_model() && !self.masked;
        if let Some(format) = &self.conversation {
            let problem = "applies only to text generation: remove `label` and `masked`";
            require(generates_text, "data.text.conversation", problem)?;
            let is_one_column = matches!(self.prompt_parts()[..], [PromptPart::Column(_)]);
            let problem = "in a conversation, it must name the column of the leading messages and nothing else, as in \
                \"{prompt}\"; remove it if one column holds the whole conversation";
            require(self.prompt.is_none() || is_one_column, "data.text.prompt", problem)?;
            let has_end = self.end.as_ref().is_some_and(|end| !end.is_empty());
            require(has_end, "data.text.end", "a conversation needs the text that ends an answer")?;
            format.validate()?;
        }
        let Some(prompt) = &self.prompt else {
            let Some(end) = &self.end else { return Ok(()) };
            let has_file = matches!(self.tokenizer, TokenizerSpec::File { .. });
            let problem =
                "needs a text generation model and a tokenizer file if data.text.prompt is not set";
            require(
                generates_text && (has_file || self.conversation.is_some()),
                "data.text.end",
                problem,
            )?;
            return require(
                end.len() <= MAX_PROMPT_BYTES,
                "data.text.end",
                "may have at most 8,192 bytes",
            );
        };
        let field = "data.text.prompt";
        let longest = prompt.len().max(self.end.as_ref().map_or(0, String::len));
        require(
            longest <= MAX_PROMPT_BYTES,
            field,
            "the prompt and data.text.end may each have at most 8,192 bytes",
        )?;
        let problem = "applies only to text generation models: remove the prompt if the texts have a label or masked \
            tokens";
        require(generates_text, field, problem)?;
        parse_prompt(prompt).map_err(|problem| SpecError::new(field, problem))?;
        require(
            self.prompt_columns().count() <= MAX_COLUMNS,
            field,
            "may have at most 64 column placeholders",
        )?;
        let person = data.person_column.as_deref();
        self.prompt_columns().try_for_each(|column| {
            // Compare names as table headers are compared.
            require(
                fold(column) != fold(&self.column),
                field,
                "must not contain the answer column",
            )?;
            require(Some(column) != person, field, "must not contain the person identifier column")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn prompt_parses_placeholders_and_escaped_braces() {
        use PromptPart::{Column, Text};
        let wanted =
            vec![Text("Of "), Column("agency name"), Text(": "), Text("{"), Text("x"), Text("}")];
        assert_eq!(parse_prompt("Of {agency name}: {{x}}"), Ok(wanted));
        assert_eq!(parse_prompt(""), Ok(Vec::new()));
        for broken in ["{", "}", "a {b", "{}", "{a{b}}", "a } b"] {
            assert!(parse_prompt(broken).is_err(), "{broken}");
        }
    }
}
