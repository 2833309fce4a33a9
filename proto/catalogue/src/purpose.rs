//! The kind of model that a dataset's columns are meant for, and the conventional names of columns of texts.
//!
//! Drafts choose a job's layout by these names, and a node proposes its policy by them. This module reads no record.

use super::{Codebook, ColumnCard};

/// Conventional column names for conversations.
pub const CONVERSATIONS: [&str; 3] = ["messages", "conversations", "conversation"];
/// Conventional column names for answers.
pub const ANSWERS: [&str; 4] = ["completion", "answer", "response", "output"];
/// Conventional column names for the parts of a prompt, in the order in which they are joined.
pub const PROMPTS: [&str; 6] = ["instruction", "prompt", "question", "input", "context", "passage"];
/// Conventional column names for plain texts.
pub const PLAIN: [&str; 2] = ["text", "content"];

/// What a dataset is for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Purpose {
    /// Queries, analyses and models of tables.
    #[default]
    Table,
    /// Tuning a pretrained model on documents, answers or conversations.
    Texts,
    /// A classifier on a pretrained encoder of pictures.
    Pictures,
}

impl Codebook {
    /// Returns what the columns that are not hidden are for. They are texts if one holds messages, if one without a
    /// type has a conventional name, or if none has a type.
    #[must_use]
    pub fn purpose(&self) -> Purpose {
        let is_usable = |(name, card): &(&String, &ColumnCard)| {
            !card.hidden && self.person.as_ref() != Some(*name)
        };
        let usable: Vec<_> = self.columns.iter().filter(is_usable).collect();
        let is_learned = |(name, card): &(&String, &ColumnCard)| {
            let mut conventional = CONVERSATIONS.iter().chain(&ANSWERS).chain(&PLAIN);
            card.messages
                || (!card.has_type() && conventional.any(|known| known.eq_ignore_ascii_case(name)))
        };
        let has_no_types = !usable.is_empty() && usable.iter().all(|(_, card)| !card.has_type());
        if usable.iter().any(|(name, card)| card.holds_pictures(name)) {
            Purpose::Pictures
        } else if has_no_types || usable.iter().any(is_learned) {
            Purpose::Texts
        } else {
            Purpose::Table
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_purpose_follows_from_the_usable_columns() {
        const AGE: &str = "age.number = { min = 0, max = 120 }";
        for (columns, expected) in [
            ("Text.about = 'A report.'".to_owned(), Purpose::Texts),
            ("report = {}\nsummary = {}".to_owned(), Purpose::Texts),
            (format!("{AGE}\nchat.messages = true"), Purpose::Texts),
            (format!("{AGE}\nquestion = {{}}\nanswer = {{}}"), Purpose::Texts),
            ("p0.picture = { height = 8, width = 8 }\ntext = {}".to_owned(), Purpose::Pictures),
            (format!("{AGE}\nremark = {{}}"), Purpose::Table),
            (format!("{AGE}\ntext.hidden = true"), Purpose::Table),
            ("response.category.values = ['no', 'yes']".to_owned(), Purpose::Table),
            (
                "picture.array = { shape = [3, 8, 8], min = 0, max = 255 }".to_owned(),
                Purpose::Pictures,
            ),
            ("grid.array = { shape = [3, 8, 8], min = 0, max = 255 }".to_owned(), Purpose::Table),
            ("id = {}".to_owned(), Purpose::Table),
        ] {
            let codebook = Codebook::from_toml(&format!("person = 'id'\n[columns]\n{columns}"));
            assert_eq!(codebook.unwrap().purpose(), expected, "{columns}");
        }
    }
}
