//! Classifies a new digest for a service: it is the same image, an older one, one that is already
//! held back, or another version of the service's database.

use std::collections::BTreeSet;

use skep_docker_json::image::ImageReference;
use skep_objects::images::auto_update::{DataFormat, FormatRisk, has_data, other_debian_clause};
use skep_proto::{skep::NewImage, swarmkit::Service};
use skep_records::image_updates::previous_digest;
use skep_registry::ImageDetails;

use super::{
    Query,
    lookups::{Lookup, Lookups, Tag, is_outage},
};

/// A digest that the service does not have.
#[derive(Default)]
pub struct Comparison {
    /// Whether all nodes would run the image that they run now.
    pub is_same: bool,
    pub is_older: bool,
    /// A sentence about the versions, if the service's data is at risk.
    pub major_change: String,
    /// Another digest of the same image, which has failed or was rolled back.
    pub repeats: Option<String>,
}

/// A service, and what is known of it.
pub struct Subject<'s> {
    pub service: &'s Service,
    /// The image in its spec.
    pub image: ImageReference<'s>,
    pub record: &'s NewImage,
    /// The rights for its lookups.
    pub query: &'s Query,
    /// The platforms of the nodes.
    pub platforms: &'s BTreeSet<String>,
}

impl Subject<'_> {
    /// Compares the digest of the tag with that of the service.
    pub async fn compare(&self, lookups: &mut Lookups<'_>, tag: &Tag) -> Lookup<Comparison> {
        let has_data = self.service.spec.as_ref().is_some_and(has_data);
        // Without data at risk, an image that cannot be read may still be tried.
        let new = if has_data {
            lookups.details(self.query_of(&tag.digest)).await?
        } else {
            self.details(lookups, &tag.digest).await?.unwrap_or_default()
        };
        let old = self.details(lookups, self.image.digest.unwrap_or_default()).await?;
        if old.as_ref().is_some_and(|old| old.is_same_on(&new, self.platforms)) {
            return Ok(Comparison { is_same: true, ..Default::default() });
        }
        let is_older = old.as_ref().and_then(|old| new.is_older_than(old));
        let was_replaced = self.record.replaced_digests.contains(&tag.digest);
        // A mirror may be behind, so it is believed only if its image is known to be newer. Even
        // then, it may still have one that the publisher has withdrawn.
        if let Some(outage) = &tag.outage
            && (is_older != Some(false) || was_replaced)
        {
            return Err(outage.clone());
        }
        let is_older = is_older.unwrap_or(was_replaced);
        let repeats = self.repeated(lookups, &tag.digest, &new, is_older).await?;
        let major_change = if has_data { major_change(old, new) } else { String::new() };
        Ok(Comparison { is_same: false, is_older, major_change, repeats })
    }

    /// Returns the last held-back digest if it refers to the same images as the new digest.
    async fn repeated(
        &self,
        lookups: &mut Lookups<'_>,
        digest: &str,
        new: &ImageDetails,
        is_older: bool,
    ) -> Lookup<Option<String>> {
        let mut held = BTreeSet::from_iter(self.record.tried_digests.first().map(String::as_str));
        let previous = previous_digest(self.service);
        if !is_older && previous != self.record.missed_digest {
            held.insert(previous);
        }
        for other in held {
            if other.is_empty() || other == digest || Some(other) == self.image.digest {
                continue;
            }
            let details = self.details(lookups, other).await?;
            if details.is_some_and(|details| details.is_same_on(new, self.platforms)) {
                return Ok(Some(other.to_owned()));
            }
        }
        Ok(None)
    }

    /// Looks up the image with this digest. Returns `None` if the registry has deleted the image,
    /// or cannot serve it.
    async fn details(
        &self,
        lookups: &mut Lookups<'_>,
        digest: &str,
    ) -> Lookup<Option<ImageDetails>> {
        match lookups.details(self.query_of(digest)).await {
            Err(error) if is_outage(&error) => Err(error),
            details => Ok(details.ok()),
        }
    }

    fn query_of(&self, digest: &str) -> Query {
        Query { image: self.image.with_digest(digest), ..self.query.clone() }
    }
}

fn major_change(old: Option<ImageDetails>, new: ImageDetails) -> String {
    let old = old.map_or(DataFormat::Unknown, |old| DataFormat::of(old.database_version));
    match (old.risk_of(DataFormat::of(new.database_version.clone())), new.database_version) {
        (None, _) => String::new(),
        (Some(FormatRisk::Changes { old, new }), _) => {
            format!("it is {new}, and the data is of {old}{}", other_debian_clause(&old, &new))
        }
        (Some(FormatRisk::CannotTell), Some(new)) => {
            format!("it is {new}, and the data may be of another version")
        }
        (Some(FormatRisk::CannotTell), None) => {
            "it does not say which version of the database it is".to_owned()
        }
    }
}
