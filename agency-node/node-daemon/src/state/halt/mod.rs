//! Decides whether this node must *halt*, that is, refuse to connect. It halts if a copy of this node has taken over
//! its session with the aggregator. It also halts if the aggregator has seen a budget ledger of this agency that is not
//! a prefix of this node's ledger. In either case, privacy spending may be missing from this node's ledger, so the halt
//! lasts until an operator resolves it, even across restarts. One resolution is to *absorb* the other ledger, which
//! adds its spending to this one.
//!
//! The aggregator stores the ledger's head as a *mark*: its length and a salted hash that only this agency can check.
//! An aggregator that reports a false mark can stop the node, but can do no other harm with it. This module uses the
//! ledger's head and one database row, but no job or connection.

use std::fmt;

use tributary_ledger::{Entry, Head};
use tributary_secagg::hash;
use tributary_wire::session::LedgerMark;

use crate::budget_ledger::BudgetLedger;
use crate::state::ledger_head::head_after;
use crate::state::storage::{Storage, StorageError};

/// The remedy for every kind of halt.
const ADVICE: &str = "This node refuses to connect until an operator acts, even after a restart. If this is the copy that should \
 continue, stop every other copy permanently, and add their spending here: `tributary node budget absorb BOOK.jsonl`, \
 with each copy's `budget export`. If a copy's ledger is lost, `tributary node budget recover --write-off` counts \
 every budget as spent. If no spending is missing here, confirm that with `tributary node budget recover --accept-head \
 LENGTH:HASH`, using the head that `budget show` prints";

/// A halt that is either active or resolved by an operator.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Halt {
    /// The reason and remedy, or `None` once an operator has resolved the halt.
    pub why: Option<String>,
    /// The length of the ledger that the aggregator has seen.
    pub entries: Option<u64>,
    /// A salted hash that identifies that ledger's last entry.
    pub mark: Option<[u8; 32]>,
}

impl Halt {
    /// Creates the halt for a node that another copy has replaced, with the aggregator's message.
    pub fn replaced(message: &str) -> Self {
        Self { why: Some(format!("{message}. {ADVICE}")), ..Self::default() }
    }

    /// Creates the halt for a reported ledger that is not a prefix of this one, which has `own_length` entries.
    fn behind(aggregator_mark: LedgerMark, own_length: u64) -> Self {
        let reported = aggregator_mark.entries;
        let difference = if own_length < reported {
            format!("the local ledger has {own_length}")
        } else {
            format!("entry {} of the local ledger differs", reported.saturating_sub(1))
        };
        let why = format!(
            "the aggregator has seen a budget ledger of this agency with {reported} entries, and {difference}: an \
             older state was restored, or a copy of this node has run elsewhere. {ADVICE}. If no restore or copy explains \
             this, ask the central team what happened at the aggregator"
        );
        Self { why: Some(why), entries: Some(reported), mark: Some(aggregator_mark.mark) }
    }

    /// Returns this halt, marked as resolved. `absorbed` holds the entries of another copy's ledger, if the operator
    /// has absorbed one. Returns `None` if the aggregator reported a ledger that is not a prefix of `absorbed`.
    fn resolved(&self, marks: &HeadHasher, absorbed: Option<&[Entry]>) -> Option<Self> {
        let (mut entries, mark) = (self.entries, self.mark);
        if let Some(absorbed) = absorbed {
            match mark {
                Some(_) => {
                    let at = usize::try_from(entries?.checked_sub(1)?).ok()?;
                    let head = head_after(absorbed.get(at)?);
                    if Some(marks.mark(&head).mark) != mark {
                        return None;
                    }
                }
                // No ledger was reported. Limit the resolution to length 0, so that any unknown ledger that is reported
                // later causes a new halt. `check` still accepts the absorbed ledger, because that ledger's heads are
                // stored.
                None => entries = entries.or(Some(0)),
            }
        }
        Some(Self { why: None, entries, mark })
    }

    /// Returns whether an operator's resolution covers the ledger that the aggregator reports.
    fn covers(&self, aggregator_mark: &LedgerMark) -> bool {
        match self.mark {
            _ if self.why.is_some() => false,
            Some(mark) => mark == aggregator_mark.mark,
            None => self.entries.is_none_or(|entries| aggregator_mark.entries <= entries),
        }
    }
}

/// Computes marks, which are salted hashes of ledger heads.
#[derive(Clone)]
pub struct HeadHasher {
    salt: Vec<u8>,
}

impl fmt::Debug for HeadHasher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HeadHasher(<redacted>)")
    }
}

impl HeadHasher {
    /// Loads this node's salt, which is the same in every copy of the node's data directory.
    pub async fn load(storage: &Storage) -> Result<Self, StorageError> {
        Ok(Self { salt: storage.salt().await? })
    }

    /// Returns a head's mark, which only holders of the salt can recognise.
    pub fn mark(&self, head: &Head) -> LedgerMark {
        let (entries, parts) = (head.length, [&self.salt, head.hash.as_bytes()]);
        LedgerMark { entries, mark: hash("tributary/book-mark/v1", &parts).0 }
    }
}

/// The ledger head that was reported to the aggregator in this session.
#[derive(Debug, Default)]
pub struct ReportedHead {
    marks: Option<HeadHasher>,
    /// Whether the ledger has been compared with the mark that the aggregator has stored, so that the head may be
    /// reported. Reporting it earlier could overwrite the mark of a longer ledger.
    is_checked: bool,
    last_sent: Option<LedgerMark>,
}

impl ReportedHead {
    /// Creates a `ReportedHead` for which no head has been reported yet.
    pub fn new(marks: HeadHasher) -> Self {
        Self { marks: Some(marks), ..Self::default() }
    }

    /// Starts a session and returns the mark for its hello frame.
    pub fn start_session(&mut self, ledger: &BudgetLedger) -> Option<LedgerMark> {
        (self.is_checked, self.last_sent) = (false, None);
        Some(self.marks.as_ref()?.mark(ledger.head()))
    }

    /// Records that [`check`] has compared the ledger with the mark that the aggregator has stored.
    pub fn mark_checked(&mut self) {
        self.is_checked = true;
    }

    /// Returns the ledger's mark if it differs from the last one sent. Nothing is reported until the ledger records
    /// some privacy spending, so that setting up a node again before its first job causes no halt.
    pub fn next_update(&mut self, ledger: &BudgetLedger) -> Option<LedgerMark> {
        let may_report = self.is_checked && ledger.has_released();
        let current_mark = self.marks.as_ref().filter(|_| may_report)?.mark(ledger.head());
        (self.last_sent.replace(current_mark) != Some(current_mark)).then_some(current_mark)
    }
}

/// Compares the ledger that the aggregator has seen with this node's ledger. If the former is not a prefix of this
/// node's ledger or of an absorbed one, and no operator's resolution covers it, stores a halt and then returns its
/// reason.
///
/// # Errors
/// Fails on database errors.
pub async fn check(
    storage: &Storage,
    marks: &HeadHasher,
    aggregator_mark: Option<LedgerMark>,
    own_length: u64,
) -> Result<Option<String>, StorageError> {
    let stored_halt = storage.halt().await?;
    let is_accounted_for = match aggregator_mark {
        None => true,
        Some(aggregator_mark) => storage
            .heads_at(aggregator_mark.entries)
            .await?
            .iter()
            .any(|head| marks.mark(head) == aggregator_mark),
    };
    let Some(aggregator_mark) = aggregator_mark.filter(|_| !is_accounted_for) else {
        if stored_halt.is_some() {
            storage.set_halt(None).await?;
        }
        return Ok(None);
    };
    let halt = match stored_halt.filter(|stored_halt| stored_halt.covers(&aggregator_mark)) {
        // From now on the operator's resolution covers only the ledger that the aggregator has just reported.
        Some(_) => Halt {
            why: None,
            entries: Some(aggregator_mark.entries),
            mark: Some(aggregator_mark.mark),
        },
        None => Halt::behind(aggregator_mark, own_length),
    };
    storage.set_halt(Some(&halt)).await?;
    Ok(halt.why)
}

/// Resolves a halt after an operator has written off the budgets, accepted the head, or absorbed the ledger `absorbed`.
/// Returns whether the node may connect again.
///
/// # Errors
/// Fails on database errors.
pub async fn resolve(storage: &Storage, absorbed: Option<&[Entry]>) -> Result<bool, StorageError> {
    resolve_up_to(storage, absorbed, None).await
}

/// Like [`resolve`], but if the aggregator has reported no other ledger, the resolution covers only ledgers of at most
/// `own_length` entries. A longer ledger that is reported later causes a new halt.
///
/// # Errors
/// Fails on database errors.
pub async fn resolve_up_to(
    storage: &Storage,
    absorbed: Option<&[Entry]>,
    own_length: Option<u64>,
) -> Result<bool, StorageError> {
    let halt = storage.halt().await?;
    if let Some(absorbed) = absorbed {
        storage.store_absorbed_heads(absorbed).await?;
        if halt.is_none() {
            return Ok(true);
        }
    }
    let resolved_halt =
        halt.unwrap_or_default().resolved(&HeadHasher::load(storage).await?, absorbed);
    let resolved_halt =
        resolved_halt.map(|halt| Halt { entries: halt.entries.or(own_length), ..halt });
    if resolved_halt.is_some() {
        storage.set_halt(resolved_halt.as_ref()).await?;
    }
    Ok(resolved_halt.is_some())
}

#[cfg(test)]
mod tests;
