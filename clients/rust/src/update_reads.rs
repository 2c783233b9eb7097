//! Chooses the level of an update's reads, which must reach a majority but should stay in the region.

use std::sync::atomic::Ordering;

use crate::ConsistencyLevel::{All, EachQuorum, Linearizable, LocalOne, LocalQuorum, Quorum};
use crate::defaults::{self, Inherited};
use crate::retry::Budget;
use crate::{Client, Error, GetResult, ReadOptions, Strength, proto};

pub(crate) fn is_local(strength: Option<Strength>) -> bool {
    matches!(strength, Some(Strength::Level(LocalOne | LocalQuorum)))
}

/// Reads a majority, unless `options` has its own level. With regions, reads at the client's or the bucket's default
/// level, and reads again if that was less than a majority.
pub(crate) async fn read(
    client: &Client,
    key: &proto::Key,
    options: ReadOptions,
    mut stays_local: bool,
    budget: Budget,
) -> Result<GetResult, Error> {
    let request = |options: ReadOptions| proto::GetRequest {
        key: Some(key.clone()),
        options: Some(options.into()),
    };
    let inner = &client.inner;
    let regions = &inner.endpoints.regions;
    let is_regional =
        |strength| is_local(strength) || strength == Some(Strength::Level(EachQuorum));
    let has_regions = regions.is_restricted
        || regions.are_seen.load(Ordering::Relaxed)
        || is_regional(inner.read.strength)
        || is_regional(inner.write.strength);
    if has_regions && !stays_local && options.strength.is_none() {
        let mut inherited = options.clone();
        inherited.strength = inner.read.strength;
        let send = |request| client.call_within(request, budget);
        let found: GetResult = defaults::send(request(inherited), Inherited::ALL, send).await?;
        match found.report().achieved {
            Quorum | LocalQuorum | EachQuorum | All | Linearizable => return Ok(found),
            level => stays_local = level == LocalOne,
        }
    }
    let level = if stays_local { LocalQuorum } else { Quorum };
    let found = client
        .call_within(request(options.or_consistency(level)), budget)
        .await?;
    if found.report().region.is_some() {
        regions.are_seen.store(true, Ordering::Relaxed);
    }
    Ok(found)
}
