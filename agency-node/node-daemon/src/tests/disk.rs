//! A simulated machine that can crash at any moment, losing unsynced data. It executes the engine's outputs with the
//! daemon's real code.
//!
//! A driver is the closure that passes a frame to the engine and executes the engine's outputs: writes and sends.

use std::sync::{Arc, Mutex};

use tokio::sync::{mpsc, watch};
use tributary_ledger::{Entry, Head};
use tributary_secagg::Limits;
use tributary_wire::session::{FromNode, ToNode};
use tributary_wire::v1::NodeFrame;

use crate::engine::{Engine, Output, Secret, StateChange};
use crate::fixtures::{Federation, JOB, now, persisted_ledger_entries, stored_jobs, wire};
use crate::session::{SessionEnd, process_outputs};
use crate::state::gate::Gate;
use crate::state::ledger_head::{LedgerHeadError, LedgerHeadFile, head_after};
use crate::state::storage::{DurableStore, StorageError, Write};

/// The contents of the simulated disk, and the point at which the machine is to crash.
#[derive(Default)]
pub(super) struct Disk {
    /// The state changes that were written and synced, in order.
    pub(super) durable: Vec<StateChange>,
    /// The content of the ledger's head file.
    pub(super) head: Option<Head>,
    /// Number of committed transactions.
    pub(super) transactions: usize,
    /// Number of write steps so far. Each step is a possible crash point.
    pub(super) steps: usize,
    /// The write step at which the machine crashes.
    pub(super) crash_step: Option<usize>,
    /// Whether the machine is down.
    pub(super) is_down: bool,
    /// Whether the process has just restarted, so that the driver must discard its in-memory state.
    just_restarted: bool,
    /// Frames that were sent without a durable charge.
    pub(super) uncharged_frames: Vec<String>,
    /// For each masked vector that was at least partly sent: its attempt's context hash and, if the upload completed,
    /// the vector's hash.
    pub(super) sent_vectors: Vec<(String, Option<String>)>,
    /// Whether the connection is closed before the next upload.
    pub(super) drops_next_upload: bool,
}

/// The disk as the engine's driver accesses it.
#[derive(Clone, Default)]
pub(super) struct SharedDisk(pub(super) Arc<Mutex<Disk>>);

impl Disk {
    /// Returns the budget ledger as a restart would find it.
    pub(super) fn ledger_entries(&self) -> Vec<Entry> {
        persisted_ledger_entries(&self.durable)
    }

    /// Checks a budget ledger against the head file, as the node does at startup.
    pub(super) fn check(&self, ledger: &[Entry]) -> Result<(), LedgerHeadError> {
        LedgerHeadFile::in_dir("anywhere".as_ref()).check(self.head.clone(), ledger, Some(0))
    }

    /// Performs one write step, or crashes if this is the scheduled step.
    fn step(&mut self) -> Result<(), StorageError> {
        if self.crash_step == Some(self.steps) {
            self.is_down = true;
            return Err(StorageError::Corrupt("power cut".into()));
        }
        self.steps += 1;
        Ok(())
    }

    /// Simulates a transaction's steps: writing to the page cache, syncing to disk and updating the budget ledger's
    /// head file. The head file's update is lost in a power cut unless it is flushed.
    fn write(&mut self, writes: &[Write<'_>]) -> Result<(), StorageError> {
        self.step()?;
        let cached = writes.iter().filter_map(|write| match write {
            Write::Change(change) => Some(clone_change(change)),
            Write::Audit(..) => None,
        });
        let cached: Vec<_> = cached.collect();
        self.step()?;
        let needs_head_flush = |change: &StateChange| {
            !Write::Change(change).is_deferrable()
                && !persisted_ledger_entries(std::slice::from_ref(change)).is_empty()
        };
        let is_flushed = cached.iter().any(needs_head_flush);
        self.durable.extend(cached);
        self.transactions += 1;
        self.step()?;
        if is_flushed {
            self.head = self.ledger_entries().last().map(head_after);
        }
        // The machine may also crash after the head file's write, before anything is sent.
        self.step()
    }

    fn record_sent(&mut self, frame: &FromNode, limits: &Limits) {
        self.uncharged_frames.extend(wire::find_missing_charge(
            frame,
            &self.ledger_entries(),
            limits,
        ));
        self.sent_vectors.extend(wire::masked_vector_ids(frame, limits));
    }
}

impl DurableStore for SharedDisk {
    async fn write(&self, writes: &[Write<'_>]) -> Result<(), StorageError> {
        self.0.lock().unwrap().write(writes)
    }
}

/// A federation whose first agency runs on the simulated disk.
pub(super) struct Machine {
    pub(super) federation: Federation,
    pub(super) disk: SharedDisk,
}

impl Machine {
    /// Creates a machine with the daemon's driver.
    pub(super) fn new(crash_step: Option<usize>) -> Self {
        Self::with_driver(crash_step, daemon_driver)
    }

    /// Creates a machine with a custom driver.
    pub(super) fn with_driver(
        crash_step: Option<usize>,
        driver: fn(SharedDisk, Limits) -> BoxedDriver,
    ) -> Self {
        let mut federation = Federation::new(JOB);
        let disk = SharedDisk::default();
        {
            let mut state = disk.0.lock().unwrap();
            state.durable = federation.persisted[0].iter().map(clone_change).collect();
            state.head = state.ledger_entries().last().map(head_after);
            state.crash_step = crash_step;
        }
        federation.driver = Some(driver(disk.clone(), federation.limits));
        Self { federation, disk }
    }

    /// Restarts the simulated node if it has crashed, and returns whether it had crashed.
    pub(super) fn restart_if_crashed(&mut self) -> bool {
        let mut disk = self.disk.0.lock().unwrap();
        if !disk.is_down {
            return false;
        }
        (disk.is_down, disk.crash_step, disk.just_restarted) = (false, None, true);
        disk.check(&disk.ledger_entries()).unwrap();
        let mut engine = self.federation.rebuild_engine(0, &disk.durable);
        for query in stored_jobs(&disk.durable).iter().filter(|job| job.is_query()) {
            for output in engine.resume_query(&now(), query) {
                if let Output::Persist(change) = output {
                    disk.write(&[Write::Change(&change)]).unwrap();
                }
            }
        }
        engine.hello("again");
        self.federation.engines[0] = engine;
        true
    }
}

/// The driver type that the test federation accepts.
pub(super) type BoxedDriver = crate::fixtures::Driver;

/// Returns the daemon's driver.
pub(super) fn daemon_driver(disk: SharedDisk, limits: Limits) -> BoxedDriver {
    let mut gate = Gate::default();
    let (stop_sender, stop) = watch::channel(crate::stop::Stop::No);
    let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
    Box::new(move |engine: &mut Engine, frame: ToNode| {
        // Capture the sender, so that the stop channel stays open.
        let _stop_sender = &stop_sender;
        if disk.0.lock().unwrap().is_down {
            return Vec::new();
        }
        if std::mem::take(&mut disk.0.lock().unwrap().just_restarted) {
            gate = Gate::default();
        }
        let outputs = engine.handle(&now(), frame);
        let (to_server, mut outgoing) = mpsc::channel::<NodeFrame>(4096);
        let has_upload = outputs.iter().any(|o| matches!(o, Output::Upload { .. }));
        if has_upload && std::mem::take(&mut disk.0.lock().unwrap().drops_next_upload) {
            outgoing.close();
        }
        let mut stop = stop.clone();
        let outcome = runtime.block_on(process_outputs(
            engine,
            (outputs, &now()),
            &disk,
            (&mut gate, &to_server, &mut stop),
        ));
        match outcome {
            Ok(None | Some(SessionEnd::Lost(_))) => {}
            Ok(other) => panic!("{other:?}"),
            Err(error) => assert!(error.to_string().contains("power cut"), "{error}"),
        }
        let mut sent = Vec::new();
        while let Ok(frame) = outgoing.try_recv() {
            let frame = FromNode::try_from(frame).unwrap();
            disk.0.lock().unwrap().record_sent(&frame, &limits);
            sent.push(frame);
        }
        sent
    })
}

/// Returns a faulty driver that sends before it writes, to show that these tests detect that fault.
pub(super) fn send_first_driver(disk: SharedDisk, limits: Limits) -> BoxedDriver {
    Box::new(move |engine: &mut Engine, frame: ToNode| {
        if disk.0.lock().unwrap().is_down {
            return Vec::new();
        }
        let (mut sent, mut pending_writes) = (Vec::new(), Vec::new());
        for output in engine.handle(&now(), frame) {
            match output {
                Output::Persist(change) => pending_writes.push(change),
                Output::Send(frame) => sent.push(frame),
                Output::Upload { job, upload } => sent.extend(upload.map(|message| {
                    let frame = message.encode().into();
                    FromNode::Secagg(tributary_wire::session::Secagg { job, frame })
                })),
                Output::Audit(_) | Output::Note(_) | Output::SkippedGradients(_) => {}
            }
        }
        let mut disk = disk.0.lock().unwrap();
        sent.iter().for_each(|frame| disk.record_sent(frame, &limits));
        let _ = pending_writes.iter().try_for_each(|change| disk.write(&[Write::Change(change)]));
        sent
    })
}

fn clone_change(change: &StateChange) -> StateChange {
    match change {
        StateChange::Ledger(entry) => StateChange::Ledger(entry.clone()),
        StateChange::Accepted { entry, job, manifest } => StateChange::Accepted {
            entry: entry.clone(),
            job: job.clone(),
            manifest: manifest.clone(),
        },
        StateChange::Preempted { entry, job } => {
            StateChange::Preempted { entry: entry.clone(), job: job.clone() }
        }
        StateChange::Epoch { job, secret } => {
            StateChange::Epoch { job: job.clone(), secret: Secret(secret.0.clone()) }
        }
        StateChange::EpochAnswered { job, number } => {
            StateChange::EpochAnswered { job: job.clone(), number: *number }
        }
        StateChange::State { job, state, certificate, client_state } => StateChange::State {
            job: job.clone(),
            state: state.clone(),
            certificate: certificate.clone(),
            client_state: client_state.as_ref().map(|client_state| Secret(client_state.0.clone())),
        },
        StateChange::Start { job, state } => {
            StateChange::Start { job: job.clone(), state: state.clone() }
        }
        StateChange::ClientState { job, client_state } => StateChange::ClientState {
            job: job.clone(),
            client_state: Secret(client_state.0.clone()),
        },
        StateChange::EvaluationSum { job, sum } => {
            StateChange::EvaluationSum { job: job.clone(), sum: sum.clone() }
        }
        StateChange::Checkpoint { job, length, head, signature, conflict } => {
            StateChange::Checkpoint {
                job: job.clone(),
                length: *length,
                head: *head,
                signature: *signature,
                conflict: conflict.clone(),
            }
        }
        StateChange::Ended { entry, job, outcome, keeps_tensors } => StateChange::Ended {
            entry: entry.clone(),
            job: job.clone(),
            outcome: outcome.clone(),
            keeps_tensors: *keeps_tensors,
        },
        StateChange::RequestClosed { job, outcome } => {
            StateChange::RequestClosed { job: job.clone(), outcome: outcome.clone() }
        }
        // An approval request is stored for a query even if the query needs no approval.
        StateChange::Requested { job, manifest, at } => {
            StateChange::Requested { job: job.clone(), manifest: manifest.clone(), at: at.clone() }
        }
        StateChange::Pinned(_) | StateChange::FirstStandingSet { .. } => {
            panic!("this test federation has no pins and no automatic approval")
        }
        StateChange::StudyOffered { .. } | StateChange::StudyEnded { .. } => {
            panic!("this test federation has no studies")
        }
    }
}
