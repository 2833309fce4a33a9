//! A series of questions whose answers are saved one by one, so that an interrupted set-up does not ask them again.
//!
//! The answers are saved as plain text, so do not use this module to ask for secrets.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::Context;
use tributary_messages::say;

use crate::commands::support::terminal::Terminal;

/// The answers so far, by question, and their file.
pub(super) struct Interview {
    path: PathBuf,
    answers: BTreeMap<String, String>,
}

impl Interview {
    /// Reads the answers that an interrupted set-up saved, if there are any.
    pub(super) fn open(path: PathBuf) -> anyhow::Result<Self> {
        let mut answers = BTreeMap::new();
        if path.exists() {
            answers =
                serde_json::from_str(&tributary_files::read_text(&path)?).with_context(|| {
                    format!("{} is damaged: delete it and answer the prompts again", path.display())
                })?;
        }
        Ok(Self { path, answers })
    }

    /// Returns the saved answer, or asks until `parse` accepts one and saves it.
    pub(super) fn ask<T>(
        &mut self,
        terminal: Terminal,
        question: &str,
        parse: impl Fn(&str) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let read = || terminal.ask(question, "", |text| parse(text).map(|_| text.to_owned()));
        parse(&self.answer(question, read)?)
    }

    /// Deletes the saved answers.
    pub(super) fn finish(self) -> anyhow::Result<()> {
        tributary_files::if_exists(std::fs::remove_file(self.path))?;
        Ok(())
    }

    fn answer(
        &mut self,
        question: &str,
        read: impl FnOnce() -> anyhow::Result<String>,
    ) -> anyhow::Result<String> {
        if let Some(saved) = self.answers.get(question) {
            say!("  kept from the last run: {question}: {saved:?}");
            return Ok(saved.clone());
        }
        let answer = read()?;
        self.answers.insert(question.to_owned(), answer.clone());
        tributary_files::save(&self.path, &serde_json::to_vec(&self.answers)?, false)?;
        Ok(answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn answers_outlast_an_interruption_until_the_interview_is_finished() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Interview::open(folder.path().join("answers")).unwrap();
        let answer =
            |question: &str, typed: &str| open().answer(question, || Ok(typed.to_owned())).unwrap();
        assert_eq!([answer("age", "0..120"), answer("name", "")], ["0..120", ""]);
        open().answer("sex", || anyhow::bail!("unexpected end of input")).unwrap_err();
        assert_eq!(
            ["age", "name", "sex"].map(|question| answer(question, "new")),
            ["0..120", "", "new"]
        );
        open().finish().unwrap();
        assert_eq!(answer("age", "new"), "new");
    }
}
