//! Shows the [`Section`]s that commands print on a page of the portal or the desk: without commands and settings, and
//! folded where they are details.

use maud::{Markup, html};

use crate::description::{Part, Section};
use crate::operators::{for_operators, operator_note, without_commands};
use crate::text::Text;

impl Section {
    /// Returns the warnings, for a page that shows them ahead of the folded section.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.parts.iter().filter_map(|part| match part {
            Part::Warning(text) => Some(text.unstyled()),
            _ => None,
        })
    }

    /// Renders the section, and moves its commands and settings to the page's section for operators.
    pub fn for_page(&self) -> Markup {
        self.render_plain(|body| html! { section { h2 { (self.title) } (body) } })
    }

    /// Like [`Self::for_page`], folded under its title.
    pub fn folded(&self) -> Markup {
        self.render_plain(|body| folded(&self.title, body))
    }

    fn render_plain(&self, frame: impl Fn(&Markup) -> Markup) -> Markup {
        // The paragraphs around a command explain it, so they move with it.
        if self.parts.iter().any(|part| matches!(part, Part::Command(_))) {
            return for_operators(&html! { h3 { (self.title) } (self.body()) });
        }
        let (mut plain, mut notes) = (self.clone(), Vec::new());
        for text in plain.parts.iter_mut().flat_map(texts) {
            let whole = text.unstyled();
            let kept = without_commands(&whole);
            if kept != whole {
                *text = Text::from(kept);
                notes.push(operator_note(&whole));
            }
        }
        html! { (frame(&plain.body())) @for note in notes { (note) } }
    }
}

/// Renders content that is folded under a title.
pub fn folded(title: &str, content: &Markup) -> Markup {
    html! { details.fold { summary { (title) } (content) } }
}

fn texts(part: &mut Part) -> Vec<&mut Text> {
    match part {
        Part::Facts(facts) => facts.iter_mut().map(|(_, text)| text).collect(),
        Part::Paragraph(text) | Part::Warning(text) => vec![text],
        Part::List(items) => items.iter_mut().collect(),
        Part::Table(table) => table.rows.iter_mut().flatten().collect(),
        Part::Command(_) | Part::Svg(..) => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::operators::gather;

    #[test]
    fn commands_of_a_section_move_to_the_section_for_operators() {
        let status = Section::new("Status").facts([("gate", "passed (`tributary a_b`)")]);
        let steps = Section::new("Verify").paragraph("Run:").command("tributary verify");
        let page = gather(&html! { (status.folded()) (steps.for_page()) }).into_string();
        let (content, notes) = page.split_once("id=\"operators\"").unwrap();
        assert!(content.contains("<dd>passed</dd>") && !content.contains("Run:"), "{page}");
        assert!(notes.contains("tributary a_b") && notes.contains("<h3>Verify</h3>"), "{page}");
        assert!(status.warn(["a_b"]).warnings().eq(["a_b"]));
    }
}
