//! A plain-language summary (brief) of a study, which is a data access request, for the data steward who approves it.
//!
//! The author supplies the title and purpose. The aggregator names the requester, which the node cannot verify.
//! Everything else is derived from the study, the dataset's terms of use and the budget.

use serde::Serialize;
use tributary_catalogue::{Study, Terms, TermsMatch, UnpublishedColumns, UseTerm, fit};

use crate::budget_ledger::{BudgetLedger, PeriodBudgets, most_used, project_key};
use crate::consent::columns::CardLookup;
use crate::consent::{ApprovalSummary, Decision};

/// The brief of a study.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct StudyBrief {
    /// `study` or `project`, which distinguishes this brief from that of a job.
    pub kind: &'static str,
    /// The study's hash, hex.
    pub study: String,
    /// The requested access, including who requested it and when.
    #[serde(flatten)]
    pub asks: Study,
    /// The aggregator's address and the fingerprint of its pinned key.
    pub aggregator: [String; 2],
    /// The effect on the privacy budget. Absent if the dataset has no budget.
    pub budget: Option<StudyBudget>,
    /// Columns that the study's jobs may read: those that the study lists or, if it lists none, those that the dataset
    /// card shows.
    pub readable: Vec<String>,
    /// The readable columns that the dataset card does not show.
    #[serde(flatten)]
    pub unshown: UnpublishedColumns,
    /// Whether the study's purpose complies with each Data Use Ontology code in the dataset's terms of use. Empty
    /// without a dataset card.
    pub terms: Vec<TermFit>,
    /// The error if the dataset's terms of use cannot be read.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub terms_problem: Option<String>,
    /// The latest decision about the study.
    pub decision: Option<Decision>,
    /// The approvals given so far.
    pub approvals: Vec<ApprovalSummary>,
    /// The requester, if the aggregator has named one. The caller fills it in from the node's state.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub requester: Option<crate::consent::Requester>,
    /// Whether the policy allows a model family that builds on pretrained models. The caller fills it in.
    pub allows_bases: bool,
    /// Whether the node downloads the pretrained models of approved jobs. The caller fills it in.
    pub fetches_bases: bool,
    /// Total number of approvals required, including those already given.
    pub people: u32,
}

/// A study's use of the dataset's privacy budget. People are shown the shares, because epsilons do not add up. If the
/// dataset has periods, the study's epsilon applies to each, and the single figures describe the most used one.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct StudyBudget {
    /// Epsilon that the study's jobs have spent or reserved.
    pub taken: f64,
    /// As [`BudgetStatus::left`](crate::budget_ledger::BudgetStatus::left).
    pub left: f64,
    /// The maximum total epsilon of the dataset's budget, over all past and future jobs.
    pub limit: f64,
    /// The share of the budget that the study's epsilon allows its jobs in total.
    pub share_allowed: f64,
    /// The share that the study's jobs have spent or reserved.
    pub share_taken: f64,
    /// The part of `share_taken` that is spent.
    pub share_spent: f64,
    /// The share that is neither spent nor reserved. It is available to jobs inside and outside this study.
    pub share_left: f64,
    /// The budget of each open period.
    #[serde(skip_serializing_if = "PeriodBudgets::is_empty")]
    pub periods: PeriodBudgets,
}

/// Whether a study complies with one code of a dataset's terms of use.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TermFit {
    /// The Data Use Ontology code, such as `NCU` (non-commercial use only).
    pub code: String,
    /// The meaning of the code.
    pub words: String,
    /// `fits`, `person` (a steward must review it) or `excluded`.
    pub fit: &'static str,
}

impl StudyBrief {
    /// Builds the brief of a study from its hex hash and contents.
    pub fn new(
        (hash, study): (&str, &Study),
        aggregator: [String; 2],
        (card, ledger): (&CardLookup, &BudgetLedger),
        decision: Option<Decision>,
        (approvals, required_approvals): (Vec<ApprovalSummary>, u32),
    ) -> Self {
        let key = study.charter_project().map_or_else(|| hash.to_owned(), project_key);
        let accounts = ledger.default_accounts(&study.dataset);
        let share_taken =
            accounts.iter().map(|account| account.share_of_study(&key)).fold(0.0, f64::max);
        let share_spent =
            accounts.iter().map(|account| account.share_spent_by_study(&key)).fold(0.0, f64::max);
        let budget = most_used(accounts).map(|account| {
            let status = account.status();
            StudyBudget {
                taken: ledger.committed_by_study(&study.dataset, &key).unwrap_or(0.0),
                left: status.left,
                limit: status.limit,
                share_allowed: account.limit.share_of_epsilon(study.epsilon).min(1.0),
                share_taken,
                share_spent,
                share_left: status.share_left,
                periods: ledger.period_budgets(&study.dataset),
            }
        });
        // Columns and terms of use apply to the work within a project, not to its charter (the document that an agency
        // approves to join the project).
        let applicable_card =
            card.as_ref().ok().and_then(Option::as_ref).filter(|_| !study.charter);
        let visible_columns = applicable_card
            .iter()
            .flat_map(|card| &card.columns)
            .filter(|(_, column)| !column.hidden);
        Self {
            kind: study.noun(),
            study: hash.to_owned(),
            asks: study.clone(),
            aggregator,
            budget,
            readable: if study.columns.is_empty() {
                visible_columns.map(|(name, _)| name.clone()).collect()
            } else {
                study.columns.clone()
            },
            unshown: UnpublishedColumns::from_study(study, applicable_card),
            terms: applicable_card.map_or_else(Vec::new, |card| fit_by_code(&card.terms, study)),
            terms_problem: card.as_ref().err().map(ToString::to_string),
            decision,
            approvals,
            requester: None,
            allows_bases: false,
            fetches_bases: false,
            people: required_approvals,
        }
    }

    /// Returns whether the study's jobs may train models, and so may supply custom neural networks.
    pub fn may_train(&self) -> bool {
        !self.asks.charter && self.asks.operations.iter().any(|kind| kind.is_training())
    }
}

/// Evaluates a study against each code of the terms separately.
fn fit_by_code(terms: &Terms, study: &Study) -> Vec<TermFit> {
    let single_code_terms = |index: usize, code: &str| match index {
        // The first code is the permission, and the others are its modifiers.
        0 => Terms { permission: code.to_owned(), modifiers: Vec::new() },
        // `NRES` (no restriction) permits every purpose, so pairing it with a modifier code evaluates that modifier
        // alone.
        _ => Terms { permission: "NRES".to_owned(), modifiers: vec![code.to_owned()] },
    };
    let evaluate_code = |(index, UseTerm { code, words, .. }): (usize, UseTerm)| {
        let fit = match fit(&single_code_terms(index, &code), study) {
            TermsMatch::Permitted => "fits",
            TermsMatch::NeedsReview(_) => "person",
            TermsMatch::Excluded(_) => "excluded",
        };
        TermFit { code, words, fit }
    };
    terms.uses().into_iter().enumerate().map(evaluate_code).collect()
}
