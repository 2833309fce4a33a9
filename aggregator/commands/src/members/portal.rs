//! The `tributary portal` and `role link` commands, which create sign-in links for the portal.

use std::time::Duration;

use anyhow::ensure;
use tributary_control_plane::audit::Actor;
use tributary_control_plane::data_dir::DataDir;
use tributary_control_plane::data_dir::running;
use tributary_control_plane::identity::links;
use tributary_control_plane::identity::sign_in::people;
use tributary_control_plane::unix_now;
use tributary_control_plane::view::LOCAL;
use tributary_messages::{note, say};
use tributary_process::browser;
use tributary_transport::{Member, PersonName, Role};
use zeroize::Zeroizing;

use crate::target::TargetArgs;

/// Open the portal in your browser, signed in with your role.
#[derive(Debug, clap::Args)]
pub struct Portal {
    #[command(flatten)]
    target: TargetArgs,
    /// Print the link and open no browser.
    #[arg(long)]
    no_open: bool,
}

impl Portal {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let link = match self.target.local_data_dir()? {
            Some(dir) => {
                let operator = Member::Person(Role::Operator, PersonName::new(LOCAL)?);
                create_link(&dir, &operator, links::IMMEDIATE_VALIDITY).await?
            }
            None => self.target.open().await?.create_portal_link().await?.link,
        };
        // Validate the link, because it is remote input that is passed to a local program.
        let is_http_url = ["https://", "http://"].iter().any(|scheme| link.starts_with(scheme));
        let is_printable_ascii = link.bytes().all(|byte| byte.is_ascii_graphic());
        ensure!(is_http_url && is_printable_ascii, "the aggregator has sent an invalid link");
        say!("this sign-in link can be used once, and expires in a minute:");
        println!("{}", *link);
        if self.no_open {
            return Ok(());
        }
        match browser::open_link(&link) {
            // `_page` is the temporary file that the browser opens. Keep it until the browser has started.
            Ok(_page) => tokio::time::sleep(browser::STARTUP_TIME).await,
            Err(problem) => note!("browser_not_opened", "{problem}: open the link yourself").emit(),
        }
        Ok(())
    }
}

/// Creates a sign-in link for a user, on the aggregator's own machine. The user is also added to the aggregator's list
/// of users, so that the user's role can be revoked.
pub(crate) async fn create_link(
    dir: &DataDir,
    member: &Member,
    validity: Duration,
) -> anyhow::Result<Zeroizing<String>> {
    let (config, store, actor) = (dir.config()?, dir.store().await?, Actor::local(dir)?);
    people::check_not_provider_account(&store, member).await?;
    let address = config.portal.as_ref().map(|portal| portal.address(&config.hosts));
    let link = links::issue_link(&store, address.as_deref(), member, validity, &actor).await?.link;
    let name = member.to_string();
    let users = store.persons().await?;
    if users.iter().any(|person| person.member == name && person.revoked_at.is_some()) {
        note!(
            "user_readmitted",
            "{name} was revoked, and is now readmitted as a new user who does not own the earlier studies and jobs"
        ).emit();
    }
    store.admit_person(&name, unix_now()).await?;
    if running::find_service(dir)?.is_none() {
        note!(
            "service_not_running",
            "the portal is available once the service runs (`tributary aggregator serve`)"
        )
        .emit();
    }
    Ok(link)
}
