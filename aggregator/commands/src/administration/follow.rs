//! The `aggregator follow` command, which manages the targets that are notified of audit events.

use tributary_control_plane::notices;
use tributary_daemon::follow;

use crate::Dir;

pub(crate) async fn run(command: follow::Command<Dir>) -> anyhow::Result<()> {
    let dir = command.dir().open()?;
    let config = dir.config()?;
    let (targets, sender) = (notices::targets(&dir, &config)?, notices::sender(&config));
    command.run(&targets, &sender, async { Ok(notices::Record(dir.store().await?)) }).await
}
