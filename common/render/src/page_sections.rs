//! Shows the [`Section`]s that commands print on a page of the portal or the desk, folded where they are details.

use maud::{Markup, html};

use crate::description::{Part, Section};
use crate::operators::for_operators;

impl Section {
    /// Returns the warnings, for a page that shows them ahead of the folded section.
    pub fn warnings(&self) -> impl Iterator<Item = String> {
        self.parts.iter().filter_map(|part| match part {
            Part::Warning(text) => Some(text.unstyled()),
            _ => None,
        })
    }

    /// Renders the section. One with a command line moves to the page's section for operators.
    pub fn for_page(&self) -> Markup {
        self.render_in(|body| html! { section.message { h2 { (self.title) } (body) } })
    }

    /// Like [`Self::for_page`], folded under its title.
    pub fn folded(&self) -> Markup {
        self.render_in(|body| html! { details.fold.message { summary { (self.title) } (body) } })
    }

    fn render_in(&self, frame: impl Fn(&Markup) -> Markup) -> Markup {
        // The paragraphs around a command explain it, so they move with it.
        if self.parts.iter().any(|part| matches!(part, Part::Command(_))) {
            return for_operators(&html! { h3 { (self.title) } (self.body()) });
        }
        frame(&self.body())
    }
}

/// Renders content that is folded under a title.
pub fn folded(title: &str, content: &Markup) -> Markup {
    html! { details.fold { summary { (title) } (content) } }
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
        assert!(content.contains("tributary a_b") && !content.contains("Run:"), "{page}");
        assert!(notes.contains("<h3>Verify</h3>"), "{page}");
        assert!(status.warn(["a_b"]).warnings().eq(["a_b"]));
    }
}
