//! What somebody asks for with a study, in plain words, for the person who has to approve it.
//!
//! Title and purpose are the author's words; the aggregator names who asks, and nobody here can verify that. Everything else
//! follows from the study, the dataset's terms and the budget.

use serde::Serialize;
use tributary_job::catalogue::{Fit, Study, Terms, Unshown, Use, fit};

use crate::book::{Book, project_key};
use crate::consent::unseen::CardFound;
use crate::consent::{Decision, Given};

/// The brief of a study.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct StudyBrief {
    /// `study` or `project`; a job's brief says `job`.
    pub kind: &'static str,
    /// The study's hash, hex.
    pub study: String,
    /// The study, with who asks and when.
    #[serde(flatten)]
    pub asks: Study,
    /// Who offers it: the aggregator's address and the fingerprint of its pinned key.
    pub aggregator: [String; 2],
    /// What it does to the budget; absent if the dataset has none.
    pub budget: Option<StudyBudget>,
    /// Columns that its jobs may read: those that it names, or else those that the dataset's card shows.
    pub readable: Vec<String>,
    /// Those of them that the card does not show.
    #[serde(flatten)]
    pub unshown: Unshown,
    /// Each code of the dataset's terms, and how the purpose fits it; empty without a card.
    pub terms: Vec<TermFit>,
    /// Why the terms cannot be read, if that is so.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub terms_problem: Option<String>,
    /// What was decided about it last.
    pub decision: Option<Decision>,
    /// Who has approved it.
    pub approvals: Vec<Given>,
    /// Who asks, if the aggregator has said so. The caller fills it in from the node's state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requester: Option<crate::consent::Requester>,
    /// How many have to.
    pub people: u32,
}

/// Epsilon, as the dataset's account counts it.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
pub struct StudyBudget {
    /// What the study's jobs have taken so far.
    pub taken: f64,
    /// What remains for everybody.
    pub left: f64,
    /// The account's limit for good.
    pub limit: f64,
}

/// How a study fits one code of a dataset's terms.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TermFit {
    /// The code, as in `NCU`.
    pub code: String,
    /// What it means.
    pub words: String,
    /// `fits`, `person` (somebody has to look at it) or `excluded`.
    pub fit: &'static str,
}

impl StudyBrief {
    /// Of a study with its hash, hex.
    pub fn of(
        (hash, study): (&str, &Study),
        aggregator: [String; 2],
        (card, book): (&CardFound, &Book),
        decision: Option<Decision>,
        (approvals, people): (Vec<Given>, u32),
    ) -> Self {
        let key = study.charter_of().map_or_else(|| hash.to_owned(), project_key);
        let budget = book.status(&study.dataset).map(|status| StudyBudget {
            taken: book.committed_by_study(&study.dataset, &key).unwrap_or(0.0),
            left: status.left,
            limit: status.limit,
        });
        // Columns and terms are a matter of what is done in a project.
        let known = card.as_ref().ok().and_then(Option::as_ref).filter(|_| !study.charter);
        let shown =
            known.iter().flat_map(|card| &card.columns).filter(|(_, column)| !column.hidden);
        Self {
            kind: study.word(),
            study: hash.to_owned(),
            asks: study.clone(),
            aggregator,
            budget,
            readable: match study.columns.is_empty() {
                true => shown.map(|(name, _)| name.clone()).collect(),
                false => study.columns.clone(),
            },
            unshown: Unshown::of_study(study, known),
            terms: known.map_or_else(Vec::new, |card| each_code(&card.terms, study)),
            terms_problem: card.as_ref().err().map(ToString::to_string),
            decision,
            approvals,
            requester: None,
            people,
        }
    }

    /// Whether its jobs may train models, and so bring networks of their own.
    pub fn may_train(&self) -> bool {
        !self.asks.charter && self.asks.operations.iter().any(|kind| kind.trains())
    }
}

/// How a study fits each code by itself.
fn each_code(terms: &Terms, study: &Study) -> Vec<TermFit> {
    let alone = |at: usize, code: &str| match at {
        0 => Terms { permission: code.to_owned(), modifiers: Vec::new() },
        // Permits everything.
        _ => Terms { permission: "NRES".to_owned(), modifiers: vec![code.to_owned()] },
    };
    let each = |(at, Use { code, words, .. }): (usize, Use)| {
        let fit = match fit(&alone(at, &code), study) {
            Fit::Fits => "fits",
            Fit::Person(_) => "person",
            Fit::Excluded(_) => "excluded",
        };
        TermFit { code, words, fit }
    };
    terms.uses().into_iter().enumerate().map(each).collect()
}
