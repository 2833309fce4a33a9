//! The outcome of each check of a request, and whatever is unusual about it.

use maud::{Markup, html};
use tributary_catalogue::UnpublishedColumns;
use tributary_render::{Section, message};

use crate::budget_ledger::format_share;
use crate::consent::brief::StudyBrief;

/// A request that takes more than this share of the remaining budget is pointed out.
const LARGE_SHARE: f64 = 0.5;

/// The outcome of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Outcome {
    Passed,
    /// The steward has to judge it.
    NeedsReview,
    /// The node refuses the work, whatever the steward decides.
    Failed,
}

impl Outcome {
    /// Returns `self` if there is a problem, and otherwise `Passed`.
    pub(super) fn only_if(self, has_problem: bool) -> Self {
        if has_problem { self } else { Self::Passed }
    }
}

/// What the node has found out about a request.
#[derive(Default)]
pub(super) struct Findings {
    checks: Vec<(&'static str, Outcome)>,
    unusual: Vec<Markup>,
}

impl Findings {
    /// Records a check. Its reason, unless it has passed, must also be added as unusual.
    pub(super) fn check(&mut self, subject: &'static str, outcome: Outcome) {
        self.checks.push((subject, outcome));
    }

    /// Adds unusual things, as they are worded.
    pub(super) fn point_out(&mut self, texts: impl IntoIterator<Item = impl AsRef<str>>) {
        self.unusual.extend(texts.into_iter().map(|text| html! { (sentence(text.as_ref())) }));
    }

    /// Adds unusual things from messages that may also name commands and settings.
    pub(super) fn point_out_messages(&mut self, texts: impl IntoIterator<Item = impl AsRef<str>>) {
        self.unusual.extend(texts.into_iter().map(|text| message(&sentence(text.as_ref()))));
    }

    /// Adds an unusual thing that is rendered already.
    pub(super) fn point_out_markup(&mut self, markup: Markup) {
        self.unusual.push(markup);
    }

    /// Adds the warnings of the sections that the page folds.
    pub(super) fn point_out_warnings(&mut self, sections: &[Section]) {
        self.point_out(sections.iter().flat_map(Section::warnings));
    }

    /// Points out a request that needs much of the remaining budget, but fits it.
    pub(super) fn weigh_share(&mut self, needed: f64, left: f64) {
        let is_large = needed <= left && needed > LARGE_SHARE * left;
        self.point_out(is_large.then(|| {
            format!(
                "the request may use {} of the budget that is left",
                format_share(needed / left)
            )
        }));
    }

    /// Records whether the dataset's card shows all requested columns. The brief's warnings name the others.
    pub(super) fn check_columns(&mut self, unshown: &UnpublishedColumns) {
        self.check("Columns on the card", Outcome::NeedsReview.only_if(!unshown.is_empty()));
    }

    /// Records how a study fits the dataset's terms of use.
    pub(super) fn check_terms(&mut self, study: &StudyBrief) {
        let terms = |fit: &str| {
            let terms = study.terms.iter().filter(|term| term.fit == fit);
            terms.map(|term| term.words.as_str()).collect::<Vec<_>>().join("; ")
        };
        let (excluded, undecided) = (terms("excluded"), terms("person"));
        let outcome = if excluded.is_empty() {
            Outcome::NeedsReview.only_if(!undecided.is_empty() || study.terms_problem.is_some())
        } else {
            Outcome::Failed
        };
        self.check(TERMS, outcome);
        for (start, terms) in [
            ("the study does not fit these terms of use", excluded),
            ("only you can judge whether the study fits these terms of use", undecided),
        ] {
            self.point_out((!terms.is_empty()).then(|| format!("{start}: {terms}")));
        }
    }

    /// Whether anything is unusual.
    pub(super) fn has_unusual(&self) -> bool {
        !self.unusual.is_empty()
    }

    /// Renders everything unusual, or nothing.
    pub(super) fn unusual_section(&self) -> Markup {
        html! {
            @if self.has_unusual() {
                section id="unusual" {
                    h2 { "Needs your attention" }
                    ul { @for item in &self.unusual { li { (item) } } }
                }
            }
        }
    }

    /// Renders the checks. Each outcome is given by a symbol and in words, as well as by colour.
    pub(super) fn checks_section(&self) -> Markup {
        let passed = self.checks.iter().filter(|(_, outcome)| *outcome == Outcome::Passed).count();
        html! {
            section id="checks" {
                h2 { (passed) " of " (self.checks.len()) " checks of your policy passed" }
                ul.checks {
                    @for (subject, outcome) in &self.checks {
                        @let (class, symbol, words) = match outcome {
                            Outcome::Passed => ("good", "\u{2713}", ": passed"),
                            Outcome::NeedsReview => ("waits", "!", ": review"),
                            Outcome::Failed => ("bad", "\u{2717}", ": failed"),
                        };
                        li class=(class) {
                            i aria-hidden="true" { (symbol) }
                            (subject)
                            span.unseen[*outcome == Outcome::Passed] { (words) }
                        }
                    }
                }
            }
        }
    }
}

/// The subjects of the checks that jobs and studies share.
pub(super) const DATASET: &str = "Dataset and project";
pub(super) const COMPUTATION: &str = "Kind of computation";
pub(super) const BUDGET: &str = "Remaining budget";
pub(super) const TERMS: &str = "Terms of use";

/// Gives a message an initial capital and a full stop. A first word that may be a name, such as a column's, is kept.
pub(super) fn sentence(text: &str) -> String {
    let first_word = text.split(' ').next().unwrap_or_default();
    let is_ordinary =
        ["a", "an", "no", "only", "research", "the", "this", "your"].contains(&first_word);
    let (initial, rest) = text.split_at(usize::from(is_ordinary));
    let stop = if rest.ends_with(['.', '?', '"']) { "" } else { "." };
    format!("{}{rest}{stop}", initial.to_uppercase())
}
