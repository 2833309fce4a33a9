//! The `agency-node follow` commands, which manage notifications about audit events.

use tributary_daemon::notifications;

use super::DataDirArg;
use crate::monitoring::notifications;

pub(super) async fn run(command: notifications::Command<DataDirArg>) -> anyhow::Result<()> {
    let dir = command.dir().open()?;
    let config = dir.config()?;
    let (targets, sender) =
        (notifications::targets(&dir, &config)?, notifications::sender(&config));
    command.run(&targets, &sender, dir.storage_unchecked()).await
}
