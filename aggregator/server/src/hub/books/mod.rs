//! Tracks the head of each agency's budget ledger, to detect rollbacks.
//!
//! The hub sends the last known head to each connecting node, and only the node can determine that it is an outdated
//! copy. The hub prevents such a copy from replacing a node with a longer ledger. Once a head is known, it also refuses
//! software without this check. It never sees ledger contents.

use std::collections::{BTreeSet, HashMap};
use std::time::{Duration, Instant};

use tokio::sync::mpsc;
use tributary_store::{StoreError, StoredBook};
use tributary_wire::session::{BookMark, Hello, ToNode};

use super::Hub;

/// The first manifest version whose nodes report their ledger head. The software version does not distinguish earlier
/// builds.
const SAYS_ITS_BOOK: u32 = 10;

/// Maximum time that a node needs to detect an outdated ledger and close its session.
const FINDS_OUT: Duration = Duration::from_secs(30);

/// The ledger heads that nodes have reported.
#[derive(Debug, Default)]
pub(super) struct KnownBooks {
    /// The latest head of each agency.
    known: HashMap<String, BookMark>,
    /// Whether the stored heads have been loaded.
    is_read: bool,
    /// Agencies whose latest head is not stored yet.
    unwritten: BTreeSet<String>,
    /// Agencies whose node was sent a head that its ledger does not reach in this session, with the time.
    reminded: HashMap<String, Instant>,
    /// Agencies whose node refuses to connect because its ledger is outdated.
    away: BTreeSet<String>,
}

impl KnownBooks {
    /// Returns whether an agency's node refuses to connect because its ledger is outdated.
    pub(super) fn is_away(&self, agency: &str) -> bool {
        self.away.contains(agency)
    }

    /// Adopts the stored head, unless this process has a newer one that is not stored yet.
    pub(super) fn read_again(&mut self, agency: &str, stored: Option<StoredBook>) {
        if let Some(StoredBook { entries, mark, .. }) = stored
            && !self.unwritten.contains(agency)
        {
            self.known.insert(agency.to_owned(), BookMark { entries, mark });
        }
    }
}

impl Hub {
    /// Returns the last known head of an agency's ledger.
    ///
    /// # Errors
    /// If the store cannot be read. Callers must not treat this as "no known head".
    pub(super) async fn known_book(
        &mut self,
        agency: &str,
    ) -> Result<Option<BookMark>, StoreError> {
        self.read_again(agency).await?;
        if !self.books.is_read {
            for StoredBook { agency, entries, mark } in self.store.books().await? {
                self.books.known.entry(agency).or_insert(BookMark { entries, mark });
            }
            self.books.away = self.store.away().await?.into_keys().collect();
            self.books.is_read = true;
        }
        Ok(self.books.known.get(agency).copied())
    }

    /// Records the head reported in the agency's current session. The latest report wins even if the ledger is shorter,
    /// because the agency has accepted that.
    pub(super) fn hear_book(&mut self, agency: &str, book: BookMark) {
        self.books.reminded.remove(agency);
        if self.books.known.insert(agency.to_owned(), book) != Some(book) {
            self.books.unwritten.insert(agency.to_owned());
        }
    }

    /// Sends a node its agency's last known ledger head, before any other frame.
    pub(super) fn remind(
        &mut self,
        agency: &str,
        hello: &Hello,
        known: Option<BookMark>,
        frames: &mpsc::Sender<ToNode>,
    ) {
        match remind(agency, hello, known, frames) {
            true => _ = self.books.reminded.insert(agency.to_owned(), Instant::now()),
            false => _ = self.books.reminded.remove(agency),
        }
    }

    /// Records whether a session ended because of an outdated ledger, which is assumed if it ends soon after the head
    /// was sent. `status` shows this, so that operators do not look for a network fault.
    pub(super) async fn note_away(&mut self, agency: &str) {
        let told = self.books.reminded.remove(agency);
        let is_away = told.is_some_and(|at| at.elapsed() < FINDS_OUT);
        let has_changed = match is_away {
            true => self.books.away.insert(agency.to_owned()),
            false => self.books.away.remove(agency),
        };
        if !has_changed {
            return;
        }
        let since = is_away.then(tributary_control_plane::unix_now);
        if let Err(error) = self.store.put_away(agency, since).await {
            tracing::debug!(%agency, %error, "cannot store that the node refuses to connect");
        }
    }

    /// Stores changed ledger heads. A failed write is retried on the next tick.
    pub(super) async fn note_books(&mut self) {
        let new = self.books.unwritten.iter().filter_map(|agency| {
            let BookMark { entries, mark } = *self.books.known.get(agency)?;
            Some(StoredBook { agency: agency.clone(), entries, mark })
        });
        let new: Vec<StoredBook> = new.collect();
        if new.is_empty() {
            return;
        }
        match self.store.put_books(&new).await {
            Ok(()) => self.books.unwritten.clear(),
            Err(error) => {
                tracing::debug!(%error, "cannot store ledger heads yet");
            }
        }
    }
}

/// Describes how a node's ledger falls behind the known head, if it does. Only the agency can check whether it is a
/// prefix.
pub(super) fn shortfall(hello: &Hello, known: Option<BookMark>) -> Option<String> {
    let known = known?;
    let own = match hello.book {
        Some(own) if own.entries > known.entries || own == known => return None,
        Some(own) if own.entries == known.entries => "has a different last entry".to_owned(),
        Some(own) => format!("has {} entries of {}", own.entries, known.entries),
        None => "is kept by an earlier version".to_owned(),
    };
    Some(format!("budget ledger {own}"))
}

/// Returns the refusal for a node whose software cannot compare its ledger with the known head. It may run an old copy
/// of the state and spend the same budget twice.
pub(super) fn cannot_compare(hello: &Hello, known: Option<BookMark>) -> Option<String> {
    let BookMark { entries, .. } = known.filter(|_| hello.book.is_none())?;
    Some(format!(
        "this agency's budget ledger has {entries} entries, and the software of this node ({}, manifest version {}) \
         cannot tell whether its own is an older copy. Update agency-node to {} with manifest version \
         {SAYS_ITS_BOOK}, or later",
        hello.software_version,
        hello.manifest_version,
        env!("CARGO_PKG_VERSION")
    ))
}

/// Sends a node the last known ledger head, and returns whether its ledger is behind that head.
pub(super) fn remind(
    agency: &str,
    hello: &Hello,
    known: Option<BookMark>,
    frames: &mpsc::Sender<ToNode>,
) -> bool {
    let shortfall = shortfall(hello, known);
    if let Some(how) = &shortfall {
        tracing::warn!(
            %agency,
            "its {how}: the agency runs an older or different state. Its node joins no job until the agency resolves \
             this"
        );
    }
    if hello.book.is_some() {
        let _ = frames.try_send(ToNode::KnownBook(known));
    }
    shortfall.is_some()
}

#[cfg(test)]
mod tests;
