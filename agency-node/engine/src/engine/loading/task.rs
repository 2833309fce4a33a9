//! Work whose result the engine collects later. The driver decides on which thread it runs.

use std::sync::mpsc::{Receiver, TryRecvError, channel};

/// Runs work at once or in the background. After background work has ended, the driver should call
/// [`Engine::reconsider`](crate::engine::Engine::reconsider).
pub type Spawner = Box<dyn Fn(Box<dyn FnOnce() + Send>) + Send>;

/// Work that has been started.
pub(in crate::engine) struct Task<T> {
    receiver: Receiver<T>,
    result: std::cell::OnceCell<T>,
}

impl<T: Send + 'static> Task<T> {
    pub(in crate::engine) fn start(
        spawn: &Spawner,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Self {
        let (sender, receiver) = channel();
        // The task may have been dropped meanwhile.
        spawn(Box::new(move || _ = sender.send(work())));
        Self { receiver, result: Default::default() }
    }

    pub(in crate::engine) fn has_ended(&self) -> bool {
        match self.receiver.try_recv() {
            Ok(result) => self.result.set(result).is_ok(),
            Err(TryRecvError::Empty) => self.result.get().is_some(),
            Err(TryRecvError::Disconnected) => true,
        }
    }

    /// Waits for the result. There is none if the work has panicked or could not start.
    pub(in crate::engine) fn join(self) -> Option<T> {
        self.result.into_inner().or_else(|| self.receiver.recv().ok())
    }
}
