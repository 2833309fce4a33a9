//! Conversion of the roster between its message and its domain type.

use std::collections::{BTreeMap, BTreeSet};

use crate::error::WireError;
use crate::fields::array;
use crate::names::AgencyName;
use crate::roster::Roster;
use crate::v1;

impl TryFrom<v1::RosterReply> for Roster {
    type Error = WireError;

    fn try_from(reply: v1::RosterReply) -> Result<Self, WireError> {
        let (mut members, mut keys) = (BTreeMap::new(), BTreeSet::new());
        for member in reply.members {
            let agency = name("RosterMember.agency", member.agency)?;
            let key = array("RosterMember.signing_key", &member.signing_key)?;
            if members.insert(agency, key).is_some() || !keys.insert(key) {
                let problem = "lists an agency or a key twice";
                return Err(WireError::Invalid { field: "RosterReply.members", problem });
            }
        }
        let invited = reply.invited.into_iter().map(|agency| name("RosterReply.invited", agency));
        let key = array("RosterReply.aggregator_signing_key", &reply.aggregator_signing_key)?;
        Ok(Self {
            members,
            invited: invited.collect::<Result<_, _>>()?,
            aggregator_signing_key: key,
            unix_seconds: reply.unix_seconds,
        })
    }
}

impl From<Roster> for v1::RosterReply {
    fn from(roster: Roster) -> Self {
        let member = |(agency, key): (AgencyName, [u8; 32])| v1::RosterMember {
            agency: agency.to_string(),
            signing_key: key.to_vec(),
        };
        Self {
            members: roster.members.into_iter().map(member).collect(),
            invited: roster.invited.iter().map(ToString::to_string).collect(),
            aggregator_signing_key: roster.aggregator_signing_key.to_vec(),
            unix_seconds: roster.unix_seconds,
        }
    }
}

fn name(field: &'static str, text: String) -> Result<AgencyName, WireError> {
    AgencyName::new(text)
        .map_err(|_| WireError::Invalid { field, problem: "is not a valid agency name" })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_roster_with_a_repeated_or_malformed_entry_is_refused() {
        let reply = |members: &[(&str, &[u8])]| v1::RosterReply {
            members: members
                .iter()
                .map(|(agency, key)| v1::RosterMember {
                    agency: (*agency).to_owned(),
                    signing_key: key.to_vec(),
                })
                .collect(),
            invited: vec!["doe".to_owned()],
            aggregator_signing_key: vec![9; 32],
            unix_seconds: 7,
        };
        let valid = reply(&[("nih", &[1; 32]), ("va", &[2; 32])]);
        assert_eq!(v1::RosterReply::from(Roster::try_from(valid.clone()).unwrap()), valid);
        // The second entry has a repeated name, a repeated key, a short key or an invalid name.
        for second in
            [("nih", &[2; 32][..]), ("va", &[1; 32]), ("va", &[2; 31]), ("v\na", &[2; 32])]
        {
            assert!(Roster::try_from(reply(&[("nih", &[1; 32]), second])).is_err(), "{second:?}");
        }
    }
}
