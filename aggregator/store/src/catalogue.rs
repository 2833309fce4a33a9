//! The catalogue: the datasets that agencies offer, and their dataset cards.
//!
//! This module neither parses cards nor verifies their signatures.

use std::collections::BTreeMap;

use crate::Store;
use crate::model::StoreError;
use crate::sql::{array, map_rows, query, query_as, query_scalar};

/// A dataset as its node advertises it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Offer {
    /// The dataset's name.
    pub dataset: String,
    /// The declared number of records.
    pub records: u64,
    /// Hash of the dataset card, if there is one.
    pub card: Option<[u8; 32]>,
}

/// A dataset card with its agency's signature.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignedCard {
    /// The card's JSON text.
    pub text: String,
    /// The signature.
    pub signature: [u8; 64],
}

/// A dataset in the catalogue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OfferedDataset {
    /// The agency.
    pub agency: String,
    /// The Ed25519 public key that verifies the agency's protocol messages.
    pub signing_key: [u8; 32],
    /// The dataset's name.
    pub dataset: String,
    /// The declared number of records.
    pub records: u64,
    /// The dataset card, if published.
    pub card: Option<SignedCard>,
}

impl Store {
    /// Replaces an agency's offered datasets. A stored card is deleted if its dataset is no longer offered, or if the
    /// advertised card hash changes. Returns the datasets that advertise a card hash but whose card is not stored yet.
    pub async fn put_offers(
        &self,
        agency: &str,
        offers: &[Offer],
    ) -> Result<Vec<String>, StoreError> {
        let mut tx = self.pool.begin().await?;
        let select = "SELECT dataset FROM offer WHERE agency = $1";
        for dataset in query_scalar::<String>(select).bind(agency).fetch_all(&mut tx).await? {
            if offers.iter().all(|offer| offer.dataset != dataset) {
                query("DELETE FROM offer WHERE agency = $1 AND dataset = $2")
                    .bind(agency)
                    .bind(dataset)
                    .execute(&mut tx)
                    .await?;
            }
        }
        for Offer { dataset, records, card } in offers {
            // The right-hand sides of an UPDATE see the old row, so this statement can compare the old card hash with
            // the new one while replacing it.
            query(
                "INSERT INTO offer (agency, dataset, records, hash) VALUES ($1, $2, $3, $4)
                 ON CONFLICT (agency, dataset) DO UPDATE SET records = excluded.records,
                     hash = excluded.hash,
                     card = CASE WHEN offer.hash = excluded.hash THEN offer.card END,
                     signature = CASE WHEN offer.hash = excluded.hash THEN offer.signature END",
            )
            .bind(agency)
            .bind(dataset)
            .bind(records)
            .bind(card)
            .execute(&mut tx)
            .await?;
        }
        let select = "SELECT dataset FROM offer WHERE agency = $1 AND hash IS NOT NULL AND card IS NULL \
                      ORDER BY dataset";
        let missing = query_scalar(select).bind(agency).fetch_all(&mut tx).await?;
        tx.commit().await?;
        Ok(missing)
    }

    /// Records the newest manifest version that an agency's node supports.
    pub async fn put_manifest_version(&self, agency: &str, version: u32) -> Result<(), StoreError> {
        let update = "UPDATE agency SET manifest_version = $1 WHERE name = $2";
        query(update).bind(i64::from(version)).bind(agency).execute(&self.pool).await?;
        Ok(())
    }

    /// The newest supported manifest version of each agency that has ever connected and is not revoked.
    pub async fn manifest_versions(&self) -> Result<BTreeMap<String, u32>, StoreError> {
        let select = "SELECT name, manifest_version FROM agency \
                      WHERE manifest_version IS NOT NULL AND revoked_at IS NULL";
        let rows = query_as::<(String, i64)>(select).fetch_all(&self.pool).await?;
        let parse_row = |(agency, version)| (agency, u32::try_from(version).unwrap_or(0));
        Ok(rows.into_iter().map(parse_row).collect())
    }

    /// Replaces the policy limits that an agency publishes, as JSON. `None` removes them.
    pub async fn put_limits(&self, agency: &str, limits: Option<&str>) -> Result<(), StoreError> {
        let statement = match limits {
            Some(limits) => query(
                "INSERT INTO agency_limits (agency, limits) VALUES ($1, $2)
                 ON CONFLICT (agency) DO UPDATE SET limits = excluded.limits",
            )
            .bind(agency)
            .bind(limits),
            None => query("DELETE FROM agency_limits WHERE agency = $1").bind(agency),
        };
        statement.execute(&self.pool).await.map(drop)
    }

    /// Returns the published policy limits, by agency.
    pub async fn limits(&self) -> Result<BTreeMap<String, String>, StoreError> {
        let select = query_as::<(String, String)>("SELECT agency, limits FROM agency_limits");
        Ok(select.fetch_all(&self.pool).await?.into_iter().collect())
    }

    /// Stores a card if the node advertised this hash and no card is stored for the dataset yet. Returns whether it was
    /// stored.
    pub async fn put_card(
        &self,
        agency: &str,
        dataset: &str,
        hash: &[u8; 32],
        card: &SignedCard,
    ) -> Result<bool, StoreError> {
        let update = "UPDATE offer SET card = $1, signature = $2 \
                      WHERE agency = $3 AND dataset = $4 AND hash = $5 AND card IS NULL";
        let result = query(update)
            .bind(&card.text)
            .bind(card.signature)
            .bind(agency)
            .bind(dataset)
            .bind(hash)
            .execute(&self.pool)
            .await?;
        Ok(result.rows_affected() > 0)
    }

    /// Returns a dataset's card, if stored.
    pub async fn card(
        &self,
        agency: &str,
        dataset: &str,
    ) -> Result<Option<SignedCard>, StoreError> {
        let select = "SELECT card, signature FROM offer WHERE agency = $1 AND dataset = $2";
        let row = query(select).bind(agency).bind(dataset).fetch_optional(&self.pool).await?;
        row.map_or(Ok(None), |row| signed_card(row.try_get(0)?, row.try_get(1)?))
    }

    /// Returns the datasets of all unrevoked agencies, ordered by dataset and agency.
    pub async fn offered_datasets(&self) -> Result<Vec<OfferedDataset>, StoreError> {
        let rows = query(
            "SELECT agency.name, agency.signing_key, offer.dataset, offer.records, offer.card,
                 offer.signature
             FROM offer JOIN agency ON agency.name = offer.agency AND agency.revoked_at IS NULL
             ORDER BY offer.dataset, agency.name",
        )
        .fetch_all(&self.pool)
        .await?;
        map_rows(&rows, |(agency, key, dataset, records, card, signature)| {
            let (signing_key, card) =
                (array(key, "agency.signing_key")?, signed_card(card, signature)?);
            Ok(OfferedDataset { agency, signing_key, dataset, records, card })
        })
    }
}

fn signed_card(
    card: Option<String>,
    signature: Option<Vec<u8>>,
) -> Result<Option<SignedCard>, StoreError> {
    let Some((text, signature)) = card.zip(signature) else { return Ok(None) };
    Ok(Some(SignedCard { text, signature: array(signature, "offer.signature")? }))
}
