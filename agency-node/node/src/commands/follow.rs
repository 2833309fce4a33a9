//! The `agency-node follow` commands, which manage notifications about audit events.

use tributary_daemon::follow;

use super::Dir;
use crate::monitoring::notices;

pub(super) async fn run(command: follow::Command<Dir>) -> anyhow::Result<()> {
    let dir = command.dir().open()?;
    let config = dir.config()?;
    let (targets, sender) = (notices::targets(&dir, &config)?, notices::sender(&config));
    command.run(&targets, &sender, dir.storage_as_it_is()).await
}
