//! A simulated node's part in key epoch setup. The node never answers the same `EpochStart` twice, even after a crash,
//! and it writes the epoch's secret keys to its simulated disk before it sends its confirmation.

use tributary_secagg::{EpochStart, NodeIndex, NodeMessage, ServerMessage};

use super::node::Disk;
use super::world::World;
use crate::common::{EpochSetupState, epoch_setup_step};

impl World {
    pub fn on_epoch_start(&mut self, node: NodeIndex, start: &EpochStart) {
        let host = self.host(node);
        let epoch_and_restart = (start.epoch, start.restart);
        if host.disk.answered.is_some_and(|last| last >= epoch_and_restart) {
            return;
        }
        host.open = None;
        host.epoch = None;
        let (config, mut rng) = (host.config.clone(), host.rng.clone());
        let (state, answer) =
            epoch_setup_step(&config, None, ServerMessage::EpochStart(start.clone()), &mut rng);
        let host = self.host(node);
        (host.rng, host.keying, host.keying_context) = (rng, state, start.context);
        self.send_epoch_reply(node, answer, |disk| disk.answered = Some(epoch_and_restart));
    }

    pub fn on_epoch_message(&mut self, node: NodeIndex, message: ServerMessage) {
        let host = self.host(node);
        // Ignore a message from a setup that has since restarted.
        if message.context() != host.keying_context {
            return;
        }
        let Some(state) = host.keying.take() else { return };
        let (config, mut rng) = (host.config.clone(), host.rng.clone());
        let (state, answer) = epoch_setup_step(&config, Some(state), message, &mut rng);
        let host = self.host(node);
        host.rng = rng;
        match state {
            Some(EpochSetupState::Done(epoch)) => {
                let bytes = epoch.to_secret_bytes().to_vec();
                host.epoch = Some(*epoch);
                self.send_epoch_reply(node, answer, |disk| {
                    disk.old_backup.get_or_insert_with(|| bytes.clone());
                    disk.epoch = Some(bytes);
                });
            }
            state => {
                host.keying = state;
                self.send_epoch_reply(node, answer, |_| ());
            }
        }
    }

    fn send_epoch_reply(
        &mut self,
        node: NodeIndex,
        answer: Option<NodeMessage>,
        store: impl FnOnce(&mut Disk),
    ) {
        if let Some(EpochSetupState::Failed(fault)) = &self.host(node).keying {
            let fault = fault.clone();
            return self.checks.record_fault(&format!("node {node}"), &fault);
        }
        if let Some(answer) = answer {
            self.store_and_send(node, answer, store);
        }
    }
}
