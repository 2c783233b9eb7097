//! Chooses the level of an update's reads, which must reach a majority but should stay in the region.

use std::sync::atomic::Ordering;

use crate::ConsistencyLevel::{All, EachQuorum, Linearizable, LocalOne, LocalQuorum, Quorum};
use crate::defaults::{self, Inherited};
use crate::retry::Budget;
use crate::{Client, Error, ErrorReason, GetResult, ReadOptions, Strength, proto};

pub(crate) fn is_local(strength: Option<Strength>) -> bool {
    matches!(strength, Some(Strength::Level(LocalOne | LocalQuorum)))
}

/// Reads a majority, unless `options` has its own level. With regions, reads at the client's or the bucket's default
/// level, and reads again if that was less than a majority.
pub(crate) async fn read(
    client: &Client,
    key: &proto::Key,
    options: ReadOptions,
    stays_local: bool,
    budget: Budget,
) -> Result<GetResult, Error> {
    let request = |options: ReadOptions| proto::GetRequest {
        key: Some(key.clone()),
        options: Some(options.into()),
    };
    let inner = &client.inner;
    let regions = &inner.endpoints().regions;
    let is_regional =
        |strength| is_local(strength) || strength == Some(Strength::Level(EachQuorum));
    let has_regions = regions.is_restricted
        || regions.are_seen.load(Ordering::Relaxed)
        || is_regional(inner.read.strength)
        || is_regional(inner.write.strength);
    let at = |level| client.call_within(request(options.clone().or_consistency(level)), budget);
    if stays_local || options.strength.is_some() {
        // A level in the options takes precedence over this one.
        return at(LocalQuorum).await;
    }
    let has_region = |found: &GetResult| {
        let is_set = found.report().region.is_some();
        if is_set {
            regions.are_seen.store(true, Ordering::Relaxed);
        }
        is_set
    };
    let mut failure = None;
    if !has_regions {
        match at(Quorum).await {
            // The cluster may have regions that are cut off from each other. The next read shows whether it has any.
            Err(error) if error.reason() == ErrorReason::NotEnoughReplicas => failure = Some(error),
            result => return result.inspect(|found| _ = has_region(found)),
        }
    }
    let mut inherited = options.clone();
    inherited.strength = inner.read.strength;
    let send = |request| client.call_within(request, budget);
    let found: GetResult = defaults::send(request(inherited), Inherited::ALL, send).await?;
    if let Some(failure) = failure
        && !has_region(&found)
    {
        return Err(failure);
    }
    match found.report().achieved {
        Quorum | LocalQuorum | EachQuorum | All | Linearizable => Ok(found),
        LocalOne => at(LocalQuorum).await,
        _ => at(Quorum).await,
    }
}
