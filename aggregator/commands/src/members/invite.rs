//! The `tributary aggregator invite` command, which writes invitation files, and the `tributary aggregator roster`
//! command, which lists the public keys that agencies verify and pin.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context, ensure};
use serde_json::json;
use tributary_arguments::Output;
use tributary_control_plane::data_dir::codebooks::Codebooks;
use tributary_control_plane::identity::admission;
use tributary_messages::note;
use tributary_process::streams;
use tributary_secagg::VerifyingKey;
use tributary_transport::client::address;
use tributary_transport::roster::RosterFingerprint;
use tributary_transport::{EnrolmentToken, Invitation, Member, PersonName, Role};
use tributary_wire::AgencyName;
use tributary_wire::control::IssuedToken;

use super::codebook;
use crate::output;
use crate::target::TargetArgs;

// The options of `invite`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("members").required(true).multiple(true))]
pub(crate) struct Invite {
    #[command(flatten)]
    target: TargetArgs,
    /// The agencies' names, each 1 to 63 characters from a-z, 0-9 and -.
    #[arg(value_name = "AGENCY", group = "members", value_delimiter = ',')]
    agencies: Vec<String>,
    /// A file with more agency names, one per line. Lines that begin with # are ignored.
    #[arg(long, value_name = "FILE", group = "members")]
    from: Option<PathBuf>,
    /// Invite this researcher too. May be given several times.
    #[arg(long, value_name = "NAME", group = "members")]
    researcher: Vec<String>,
    /// Invite this auditor too. May be given several times.
    #[arg(long, value_name = "NAME", group = "members")]
    auditor: Vec<String>,
    /// Publish this codebook for the dataset that the file's name gives, as `tributary aggregator codebook --set` does.
    /// These and all later invitations of agencies carry it. May be given several times.
    #[arg(long, value_name = "DATASET.card.toml")]
    codebook: Vec<PathBuf>,
    /// The folder for the files NAME.invitation. `-` writes the invitation of one member to standard output, and
    /// cancels that member's earlier, unused one.
    #[arg(long, value_name = "DIR", default_value = "invitations")]
    out: PathBuf,
    /// Number of hours until the invitations expire; at least 1.
    #[arg(long, default_value_t = 72, value_name = "HOURS")]
    valid_hours: u32,
    /// The address at which members reach the aggregator, https://HOST:PORT. Default: the public address of
    /// aggregator.toml, or the address that the --identity uses.
    #[arg(long, value_name = "URL")]
    address: Option<String>,
    /// Write a new invitation even if the agency is already enrolled or its invitation file has not expired. The earlier
    /// invitation stops working.
    #[arg(long)]
    again: bool,
}

// The options of `roster`.
#[derive(Debug, clap::Args)]
pub(crate) struct ShowRoster {
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    output: Output,
    /// Print only the roster's fingerprint.
    #[arg(long, short, conflicts_with_all = ["format", "json"])]
    quiet: bool,
}

impl Invite {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        admission::check_token_validity(self.valid_hours)?;
        let members = self.members().context("no invitation was written")?;
        let mut stream = streams::is_stream(&self.out).then(streams::take_output).transpose()?;
        ensure!(
            stream.is_none() || members.len() == 1,
            "`--out -` writes one invitation, because each is a secret of its member: run the command once for each"
        );
        let mut codebooks = Codebooks::load(&self.target.folder()?)?;
        for file in &self.codebook {
            codebook::insert_file(&mut codebooks, file, None)
                .context("no invitation was written")?;
        }
        let mut client = self.target.open().await?;
        let aggregator = self.address.clone().unwrap_or_else(|| client.aggregator.clone());
        address::check(&aggregator)?;
        let enrolled = client.agencies().await?.into_iter().filter(|agency| !agency.revoked);
        let enrolled: BTreeSet<AgencyName> = enrolled.map(|agency| agency.agency).collect();
        if stream.is_none() {
            tributary_files::create_folder(&self.out)?;
        }
        if !self.codebook.is_empty() {
            codebooks.save()?;
        }
        let mut written_count = 0;
        for (member, path) in members {
            if !self.again && member.agency().is_some_and(|agency| enrolled.contains(agency)) {
                let message =
                    format!("{member} is already enrolled; use --again to invite it anyway");
                ensure!(stream.is_none(), message);
                println!("{message}");
                continue;
            }
            let (command, codebooks) = match member {
                Member::Agency(_) => {
                    ("tributary node setup THIS-FILE --data-dir DIR", codebooks.to_published()?)
                }
                Member::Person(..) => {
                    ("tributary connect --invitation THIS-FILE --identity DIR", BTreeMap::new())
                }
            };
            let is_kept = |earlier: &Invitation| {
                !self.again && earlier.token.check_expiry(SystemTime::now()).is_ok()
            };
            if stream.is_none()
                && let Some(earlier) = earlier_invitation(&path, &member)?.filter(is_kept)
            {
                if earlier.codebooks == codebooks {
                    println!(
                        "{} is kept because it has not expired; --again writes a new one",
                        path.display()
                    );
                } else {
                    let updated = Invitation { codebooks, ..earlier };
                    tributary_files::save(&path, updated.to_text(command).as_bytes(), true)?;
                    println!("{} keeps its token and has the current codebooks", path.display());
                }
                continue;
            }
            let IssuedToken { token, notes } = client.issue_token(member, self.valid_hours).await?;
            notes.iter().for_each(|note| note!("name_reused", "{note}").emit());
            let invitation = Invitation {
                aggregator: aggregator.clone(),
                token: EnrolmentToken::parse(&token)?,
                codebooks,
            };
            let text = invitation.to_text(command);
            if let Some(stream) = &mut stream {
                stream.write_all(text.as_bytes()).context("writing the invitation")?;
            } else {
                tributary_files::save(&path, text.as_bytes(), true)?;
                println!("{}", path.display());
            }
            written_count += 1;
        }
        if written_count > 0 {
            streams::report(format!(
                "Each new invitation to {aggregator} can be used once, and expires in {} hours. Deliver the files \
                 securely. An agency runs `tributary node setup` with its file, and a user runs `tributary connect \
                 --invitation`.",
                self.valid_hours
            ));
        }
        for dataset in codebooks.texts.keys() {
            streams::report(format!(
                "Invitations of agencies carry the codebook of {dataset}. An agency that is already enrolled applies it \
                 with `tributary node dataset card {dataset} --codebook FILE`, or adds the dataset with `tributary node \
                 setup --dataset {dataset} --codebook FILE --path PATH`."
            ));
        }
        Ok(())
    }

    /// Returns each invited member with the path of its invitation file. All names are validated before any token is
    /// issued.
    fn members(&self) -> anyhow::Result<Vec<(Member, PathBuf)>> {
        let names_from_file =
            self.from.as_deref().map(tributary_files::read_text).transpose()?.unwrap_or_default();
        let names_from_file = names_from_file
            .lines()
            .map(str::trim)
            .filter(|line| !line.is_empty() && !line.starts_with('#'));
        let agencies = self
            .agencies
            .iter()
            .map(String::as_str)
            .chain(names_from_file)
            .map(|name| (None, name));
        let people = [(Role::Researcher, &self.researcher), (Role::Auditor, &self.auditor)];
        let people = people
            .iter()
            .flat_map(|(role, names)| names.iter().map(|name| (Some(*role), name.as_str())));
        let (mut members, mut names) = (Vec::new(), BTreeSet::new());
        for (role, name) in agencies.chain(people) {
            let member = match role {
                None => AgencyName::new(name).map(Member::Agency),
                Some(role) => PersonName::new(name).map(|name| Member::Person(role, name)),
            };
            let member = member.with_context(|| format!("{name:?}"))?;
            ensure!(names.insert(name), "{name} is listed twice");
            members.push((member, self.out.join(format!("{name}.invitation"))));
        }
        ensure!(!members.is_empty(), "the --from file lists no agencies");
        Ok(members)
    }
}

/// Returns the member's existing invitation at `path`. Fails if the file holds anything else, so that it is not
/// overwritten.
fn earlier_invitation(path: &Path, member: &Member) -> anyhow::Result<Option<Invitation>> {
    if !path.exists() {
        return Ok(None);
    }
    let invitation = Invitation::parse(&tributary_files::read_text(path)?).ok();
    let invitation = invitation.filter(|invitation| invitation.token.member() == member);
    ensure!(
        invitation.is_some(),
        "{} is not an invitation for {member}: move the file, or choose another --out",
        path.display()
    );
    Ok(invitation)
}

impl ShowRoster {
    pub(crate) async fn run(self) -> anyhow::Result<()> {
        let mut client = self.target.open().await?;
        let members = client.enrolled_keys().await?;
        let fingerprint = RosterFingerprint::from_keys(&client.signing_key.0, &members);
        if self.quiet {
            println!("{fingerprint}");
            return Ok(());
        }
        if self.output.is_json() {
            let members = members.iter().map(|(agency, key)| {
                json!({"agency": agency.as_str(), "fingerprint": VerifyingKey(*key).fingerprint().to_string()})
            });
            let members: Vec<_> = members.collect();
            return output::print_json(
                &json!({"fingerprint": fingerprint.to_string(), "members": members}),
            );
        }
        for (agency, key) in &members {
            println!("{:<20} {}", agency.as_str(), VerifyingKey(*key).fingerprint());
        }
        println!(
            "Every node must show this fingerprint. Agencies must confirm it with each other: confirming it only with \
             the central team is not enough."
        );
        println!("{fingerprint}");
        Ok(())
    }
}
