//! Proposes the target, its follow-up time and the features of a prediction job, in this order.

use tributary_catalogue::{Codebook, ColumnCard};
use tributary_decisions::{Ask, Kind, LeftOut, ProposedColumn, Reading, Reason};
use tributary_job::spec::CodeSet;

use super::categories::{self, Threshold};
use super::choice::{self, Context, Feature};
use super::follow_up::{FollowUp, exposure_hint};
use super::leaks::Outcomes;
use super::plan::Plan;
use super::{Request, TrainingProposal, described, label, listed_values, targets};
use crate::counts::{Column, Columns};

/// With `--keep-all`, the job lists every category value if the table has fewer rows than this and no person column. In
/// such a table, hardly any value would occur often enough to be listed otherwise.
const TINY_TABLE_ROWS: u64 = 100;

/// Describes a table for a job that predicts one of its columns. `ask` prompts the user where a wrong guess would ruin
/// the model.
///
/// # Errors
/// If the target is unusable, or the user does not answer a prompt.
pub fn propose_for_prediction(
    columns: &mut Columns,
    request: &Request<'_>,
    ask: Ask<'_>,
) -> Result<TrainingProposal, String> {
    let request = &Request { card: &without_proposed_types(request, columns), ..*request };
    let options = request.options;
    let has_persons = options.person.is_some();
    for column in &mut columns.all {
        let category =
            request.card.columns.get(&column.name).and_then(|card| card.category.as_ref());
        if let Some(category) = category {
            let listed = categories::index(&category.values);
            column.read_markers_as_values(|marker| listed.find(marker.as_bytes()).is_some());
        } else if holds_texts(request, column) {
            column.read_markers_as_values(|_| true);
        }
    }
    let names = columns.all.iter().map(|column| column.name.clone()).collect();
    let mut proposer = Proposer {
        request,
        proposal: TrainingProposal::from_card(request.card, names),
        plan: Plan::new(request.mapping),
        threshold: Threshold::new(columns.rows, request.epsilon.is_some(), has_persons),
    };
    let mut outcomes = Vec::new();
    for name in options.targets() {
        let target = columns.all.iter_mut().find(|column| column.name == *name);
        let target = target.ok_or("the table has no such target column")?;
        if options.is_multilabel(name) {
            proposer.propose_codes(target)?;
        } else {
            outcomes.push(proposer.propose_target(target, ask)?);
        }
        if options.has_tasks() {
            proposer
                .plan
                .decisions
                .extend(targets::report_markers(target, options.is_multilabel(name)));
        }
    }
    for (role, name) in
        [(FollowUp::Duration, &options.duration), (FollowUp::Exposure, &options.exposure)]
    {
        if let Some(column) = find(columns, name) {
            proposer.propose_follow_up(role, column);
        }
    }
    let kind = options.target_kind()?.or(proposer.proposal.hints.kind);
    if kind == Some(Kind::Count) && options.exposure.is_none() {
        let others =
            columns.all.iter().filter(|other| Some(&other.name) != options.target.as_ref());
        proposer.plan.decisions.extend(others.filter_map(exposure_hint));
    }
    if let Some(person) = find(columns, &options.person) {
        proposer.plan.require_value(person);
    }
    if options.keep_all && columns.rows < TINY_TABLE_ROWS && !has_persons {
        proposer.threshold.min_persons = 1;
    }
    proposer.propose_features(columns, &outcomes);
    let Proposer { mut proposal, mut plan, .. } = proposer;
    if let Some(target) = find(columns, &options.target)
        && !options.uses_titles()
        && !proposal.hints.proposed.is_empty()
        && !proposal.hints.is_proposed(&target.name)
        && let Some(card) = proposal.codebook.columns.get_mut(&target.name)
    {
        plan.decisions.extend(described::drop_absent_levels(target, card));
    }
    proposal.hints.decisions = plan.decisions;
    proposal.hints.is_card_from_records = request.is_card_from_records;
    Ok(TrainingProposal {
        conditions: plan.conditions,
        common_classes: plan.common_classes,
        rules: plan.rules,
        ..proposal
    })
}

/// A proposal in progress. Its hints list a column as proposed only if the job uses that column.
struct Proposer<'a> {
    request: &'a Request<'a>,
    proposal: TrainingProposal,
    plan: Plan<'a>,
    threshold: Threshold,
}

/// The result for a candidate feature: its proposal, `None` if its card stands, or the reason to leave it out.
type Verdict = Result<Option<Feature>, Reason>;

impl<'a> Proposer<'a> {
    /// Returns the card's description of a column, if that decides how the column is read.
    fn description(&self, column: &Column) -> Option<&'a ColumnCard> {
        let card = self.request.card.columns.get(&column.name)?;
        let reading = self.request.options.reading(&column.name);
        // Levels that were read from the records may be too rare to appear in a model.
        let has_raw_levels = self.known_levels(column).is_some();
        (!has_raw_levels && described::is_described(card, reading)).then_some(card)
    }

    /// Returns the levels that a card from the records lists for a column of texts. A frame's strings have no order.
    fn known_levels(&self, column: &Column) -> Option<&'a [String]> {
        let card = self.request.card.columns.get(&column.name);
        match card.and_then(|card| card.category.as_ref()) {
            Some(category) => {
                self.request.is_card_from_records.then_some(category.values.as_slice())
            }
            None => holds_texts(self.request, column).then_some(&[][..]),
        }
    }

    fn record(&mut self, column: &Column, card: ColumnCard, found: ProposedColumn) {
        self.proposal.codebook.columns.insert(column.name.clone(), card);
        self.proposal.hints.proposed.insert(column.name.clone(), found);
    }

    fn propose_target(&mut self, column: &mut Column, ask: Ask<'_>) -> Result<Outcomes, String> {
        let Request { options, epsilon, .. } = *self.request;
        let listed = options.codes.of_target(&column.name);
        let from_list = (!listed.is_empty()).then(ColumnCard::default);
        if let Some(card) = from_list.as_ref().or_else(|| self.description(column)) {
            self.plan.decisions.extend(described::check_bounds(column, card));
            // A single code marks the positive class, beside which all values are allowed.
            if options.has_tasks() && (listed.len() > 1 || card.category.is_some()) {
                let values =
                    categories::index(&listed_values(&column.name, self.request.card, options));
                self.plan.decisions.extend(targets::report_unlisted(column, &values));
            }
            return Ok(described::outcomes(column, card, options));
        }
        let stated = self.request.card.columns.get(&column.name);
        let event = stated.and_then(|card| card.event.clone());
        let levels = stated.and_then(|card| card.category.clone()).unwrap_or_default();
        let index = categories::index(&levels.values);
        let code = |value: &str| levels.codes.get(index.find(value.as_bytes())? as usize).cloned();
        // Row filters and mapping rules see the file's own cells, which may be codes.
        column.add_spellings(code);
        let has_classes = event.is_some() || self.known_levels(column).is_some();
        let (expects_codes, is_one_of_several) = (options.uses_titles(), options.has_tasks());
        let alone = is_one_of_several.then(|| options.for_target(&column.name));
        let options = alone.as_ref().unwrap_or(options);
        let kind = options.target_kind()?.or(has_classes.then_some(Kind::Classes));
        let threshold = self.threshold;
        let request =
            label::Request { options, kind, epsilon, expects_codes, is_one_of_several, threshold };
        let (card, outcomes) = if is_one_of_several {
            let plan = Plan::new(self.request.mapping);
            let (card, outcomes, decisions) = targets::propose_classes(column, request, plan, ask)?;
            self.plan.decisions.extend(decisions);
            (card, outcomes)
        } else {
            let proposed = label::propose(column, request, &mut self.plan, ask)?;
            self.proposal.hints.kind = Some(proposed.kind);
            self.proposal.hints.other_kind = label::other_kind(column, &proposed);
            (proposed.card, proposed.outcomes)
        };
        let mut card = ColumnCard { event: card.event.clone().or(event), ..card };
        if let Some(own) = &mut card.category {
            // The codes can decide which class is the event.
            own.codes = own
                .values
                .iter()
                .map(|value| code(value))
                .collect::<Option<_>>()
                .unwrap_or_default();
        }
        self.record(column, card, ProposedColumn::default());
        Ok(outcomes)
    }

    /// Proposes the codes of a target that holds lists, unless a public list or the card has them.
    fn propose_codes(&mut self, column: &Column) -> Result<(), String> {
        let (Request { options, card, code_counts, .. }, name) = (*self.request, &column.name);
        let counts = code_counts.iter().find(|counts| counts.column == *name);
        let counts =
            counts.ok_or_else(|| format!("the codes of column {name:?} were not counted"))?;
        self.plan.decisions.extend(counts.report_unread());
        let has_values = |card: &ColumnCard| {
            card.category.is_some()
                || card.codes.as_ref().is_some_and(|codes| !codes.values.is_empty())
        };
        if self.description(column).is_some_and(has_values)
            || !options.codes.of_target(name).is_empty()
        {
            let listed = listed_values(name, card, options);
            if let Some(flags) = counts.stated_flags().filter(|flags| *flags != listed.len()) {
                return Err(format!(
                    "the target {name:?} has {flags} flags, but {} codes are listed: list one for each flag",
                    listed.len()
                ));
            }
            self.plan.decisions.extend(counts.report_unlisted(&CodeSet::new(&listed)));
            return Ok(());
        }
        let keeps_rare = options.keep_all || options.keeps(name);
        let (codes, warning) = counts.propose(self.threshold, keeps_rare)?;
        self.plan.decisions.extend(warning);
        self.record(column, categories::card(codes), ProposedColumn::default());
        Ok(())
    }

    fn propose_follow_up(&mut self, role: FollowUp, column: &mut Column) {
        if let Some(card) = self.description(column) {
            self.plan.decisions.extend(described::check_bounds(column, card));
            return;
        }
        let keeps_sentinels = self.request.options.keeps(&column.name);
        let numbers = role.prepare(column, keeps_sentinels, &mut self.plan);
        // The draft refuses a column without bounds.
        let card = numbers.map(|numbers| label::number_card(0.0, numbers.max));
        self.record(column, card.unwrap_or_default(), ProposedColumn::default());
    }

    fn propose_features(&mut self, columns: &mut Columns, outcomes: &[Outcomes]) {
        let Request { options, is_for_trees, .. } = *self.request;
        let context =
            Context { outcomes, threshold: self.threshold, is_for_trees, keeps_leaks: false };
        for (name, codes) in self.request.code_inputs {
            let card = self.proposal.codebook.columns.entry(name.clone()).or_default();
            *card = ColumnCard {
                codes: Some(codes.clone()),
                missing: card.missing.clone(),
                ..ColumnCard::default()
            };
        }
        let has_codes = |name: &str| {
            self.proposal.codebook.columns.get(name).is_some_and(|card| card.codes.is_some())
        };
        let mut candidates: Vec<&mut Column> = columns.all.iter_mut().collect();
        let reads_lists = candidates
            .iter()
            .any(|column| has_codes(&column.name) && !options.is_target(&column.name));
        candidates.retain(|column| {
            !options.is_target(&column.name)
                && !options.is_text(&column.name)
                && !has_codes(&column.name)
                && options.exclusion(&column.name).is_none()
        });
        // Whether the table may exclude a described column depends on whether the job uses a proposed one.
        candidates.sort_by_key(|column| self.description(column).is_some());
        let mut uses_table =
            self.request.is_card_from_records || !self.proposal.hints.proposed.is_empty();
        let mut judged: Vec<(&mut Column, Verdict)> = Vec::new();
        for column in candidates {
            let verdict = self.judge(column, uses_table, context);
            uses_table |= matches!(verdict, Ok(Some(_)));
            judged.push((column, verdict));
        }
        if options.text.is_empty()
            && !reads_lists
            && judged.iter().all(|(_, verdict)| verdict.is_err())
        {
            // No feature remains, so use the columns that were left out for target leakage. A model with a warning is
            // more useful than no model.
            for (column, verdict) in &mut judged {
                if matches!(verdict, Err(Reason::Leak | Reason::SameTargetPerValue)) {
                    *verdict =
                        self.judge(column, uses_table, Context { keeps_leaks: true, ..context });
                }
            }
        }
        let lists = judged.iter_mut().filter_map(|(column, verdict)| {
            let category = verdict.as_mut().ok()?.as_mut()?.card.category.as_mut()?;
            Some((&**column, &mut category.values))
        });
        self.plan.decisions.extend(categories::finish(lists.collect(), self.threshold));
        for (column, verdict) in judged {
            self.record_verdict(column, verdict);
        }
    }

    fn judge(&mut self, column: &mut Column, uses_table: bool, context: Context<'_>) -> Verdict {
        let reading = self.request.options.reading(&column.name);
        let Some(card) = self.description(column) else {
            if let Some(card) = column.profile.wide_card().filter(|_| reading != Reading::Category)
            {
                return Ok(Some(Feature { card, is_skewed: false }));
            }
            if column.profile.vector_arrays > column.profile.cells {
                return Err(Reason::UnequalLists);
            }
            if column.profile.holds_text_lists() {
                return Err(Reason::Nested);
            }
            let is_text = self.known_levels(column).is_some();
            return choice::propose(column, reading, is_text, context, &mut self.plan).map(Some);
        };
        if card.date.is_some() && reading == Reading::Automatic {
            return Err(Reason::Dates);
        }
        if card.number.is_some() || card.category.is_some() {
            let may_exclude = uses_table && reading == Reading::Automatic;
            choice::review(column, card.number.is_some(), may_exclude, context, &mut self.plan)?;
            described::check_cells(column, card, &mut self.plan);
        }
        Ok(None)
    }

    fn record_verdict(&mut self, column: &Column, verdict: Verdict) {
        let known_levels = self.known_levels(column);
        match verdict {
            Ok(None) => {}
            Ok(Some(Feature { mut card, is_skewed })) => {
                if let (Some(category), Some(order)) = (&mut card.category, known_levels) {
                    let index = categories::index(order);
                    category.values.sort_by_cached_key(|value| index.find(value.as_bytes()));
                }
                self.record(
                    column,
                    card,
                    ProposedColumn { is_skewed, ..ProposedColumn::default() },
                );
            }
            Err(reason) => {
                let has_only_rare_values = self.description(column).is_none()
                    && choice::has_only_rare_values(column, known_levels.is_some(), self.threshold);
                let left_out =
                    LeftOut { has_only_rare_values, ..LeftOut::new(&column.name, reason) };
                self.proposal.hints.left_out.push(left_out);
            }
        }
    }
}

/// Whether a data frame's strings are categories. The numerals of a target may still be quantities.
fn holds_texts(request: &Request<'_>, column: &Column) -> bool {
    let is_numeric_target =
        request.options.is_target(&column.name) && column.profile.numbers.count > 0;
    request.strings.contains(&column.name) && column.has_plain_strings() && !is_numeric_target
}

/// Returns the card without the types that only repeat a proposal, so that writing the proposal changes no job.
fn without_proposed_types(request: &Request<'_>, columns: &mut Columns) -> Codebook {
    let mut codebook = request.card.clone();
    for column in columns.all.iter_mut().filter(|_| request.is_card_from_records) {
        let Some(card) = codebook.columns.get_mut(&column.name) else { continue };
        column.profile.has_coded_numbers =
            card.number.as_ref().is_some_and(|number| !number.coded.is_empty());
        if column.profile.propose(&column.name).is_stated_by(card) {
            (card.number, card.date, card.category) = (None, None, None);
        }
    }
    codebook
}

fn find<'a>(columns: &'a mut Columns, name: &Option<String>) -> Option<&'a mut Column> {
    columns.all.iter_mut().find(|column| Some(&column.name) == name.as_ref())
}
