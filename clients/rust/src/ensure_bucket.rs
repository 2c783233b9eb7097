//! Creates a bucket if it doesn't exist.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Response, Status};

use crate::backoff::Backoff;
use crate::connection::{Connection, Transport};
use crate::ejection_policy::Load;
use crate::error::Kind;
use crate::proto::bucket_service_client::BucketServiceClient;
use crate::retry::{self, Budget};
use crate::{
    BlindWrite, Client, Code, ConflictPolicy, ConsistencyLevel, Durability, Error, ErrorReason,
    Handoff, OperationFuture, Outcome, proto,
};

/// The minimum time limit for creating a bucket. A change to the cluster map takes much longer than a write.
const TIMEOUT_MIN: Duration = Duration::from_secs(30);
const PAUSE_FIRST: Duration = Duration::from_millis(25);
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// A node uses `FailedPrecondition` both for a lost race and for permanent problems, so the client accepts only this many.
const REJECTIONS_MAX: u32 = 8;

/// A request for a bucket to exist, created by [`Client::ensure_bucket`]. Use `.await` to run it.
#[derive(Clone, Debug)]
#[must_use = "an operation does nothing until it is awaited"]
pub struct EnsureBucket {
    client: Client,
    request: CreateBucketRequest,
}

/// The message of the same name in `cluster.proto`, which the generated code doesn't include.
#[derive(Clone, prost::Message)]
struct CreateBucketRequest {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(btree_map = "string, string", tag = "2")]
    settings: BTreeMap<String, String>,
}

impl Client {
    /// Creates a bucket if it doesn't exist. Any number of processes can call this method concurrently, and more than
    /// one of them may be told that it created the bucket.
    ///
    /// Returns true if this call created the bucket, and false if the bucket already existed or the response to the
    /// creation was lost. In both cases, the bucket is ready to use on every reachable endpoint. The call fails if the
    /// bucket exists with a different value for a setting that you specified.
    ///
    /// ```no_run
    /// # async fn example(client: kindred_client::Client) -> Result<(), kindred_client::Error> {
    /// use kindred_client::ConflictPolicy;
    ///
    /// client.ensure_bucket("stock").conflict_policy(ConflictPolicy::Linearizable).await?;
    /// # Ok(())
    /// # }
    /// ```
    pub fn ensure_bucket(&self, name: impl Into<String>) -> EnsureBucket {
        EnsureBucket {
            client: self.clone(),
            request: CreateBucketRequest {
                name: name.into(),
                settings: BTreeMap::new(),
            },
        }
    }
}

/// Defines the setters, and `current_setting`, which formats an existing bucket's setting in the same way. Each entry has
/// the setting's name in a configuration file, its text form, and its value in an existing bucket.
macro_rules! settings {
    ($($(#[$doc:meta])* $method:ident($value:ident: $type:ty), $name:literal = $text:expr, $read:expr;)*) => {
        impl EnsureBucket {$(
            $(#[$doc])*
            pub fn $method(mut self, $value: $type) -> Self {
                self.request.settings.insert($name.to_owned(), $text);
                self
            }
        )*}

        fn current_setting(bucket: &proto::Bucket, name: &str) -> Option<String> {
            match name {
                $($name => {
                    let read: fn(&proto::Bucket) -> Option<$type> = $read;
                    read(bucket).map(|$value| $text)
                })*
                "copies" if !bucket.copies.is_empty() => {
                    Some(copies_text(bucket.copies.iter().map(|(region, count)| (region.as_str(), *count))))
                }
                _ => None,
            }
        }
    };
}

settings! {
    /// Sets how the bucket handles concurrent writes. The default is `Siblings`.
    conflict_policy(policy: ConflictPolicy),
    "conflict_policy" = word(policy.as_str_name(), "CONFLICT_POLICY_"), |it| Some(it.conflict_policy());
    /// Sets the TTL of values that are written without an expiration. By default, they never expire.
    default_ttl(ttl: Duration),
    "ttl_ms" = ttl.as_millis().to_string(), |it| it.default_ttl?.try_into().ok();
    /// Sets how many writes the history of each key keeps. By default, the bucket keeps no history.
    history(writes: u32),
    "history" = writes.to_string(), |it| it.history;
    /// Sets how long the history keeps a write after it has been replaced. The default is 7 days.
    history_age(age: Duration),
    "history_ms" = age.as_millis().to_string(), |it| it.history_age?.try_into().ok();
    /// Sets the replication factor. The default is the cluster's.
    replication(replicas: u32),
    "replication" = replicas.to_string(), |it| Some(it.replication);
    /// Sets the region whose replicas normally lead the keys of a linearizable bucket.
    leader_region(region: &str),
    "leader_region" = region.to_owned(), |it| Some(it.leader_region.as_str()).filter(|name| !name.is_empty());
    /// Sets the consistency level of reads that don't specify one. The default is `Quorum`.
    read_level(level: ConsistencyLevel),
    "read_level" = word(level.as_str_name(), "CONSISTENCY_LEVEL_"), |it| Some(it.default_read());
    /// Sets the consistency level of writes that don't specify one. The default is `Quorum`.
    write_level(level: ConsistencyLevel),
    "write_level" = word(level.as_str_name(), "CONSISTENCY_LEVEL_"), |it| Some(it.default_write());
    /// Sets the durability of writes that don't specify one. The default is `SyncQuorum`.
    durability(durability: Durability),
    "durability" = word(durability.as_str_name(), "DURABILITY_"), |it| Some(it.default_durability());
    /// Sets whether fallback nodes count toward a write's consistency level. The default is `Strict`.
    handoff(handoff: Handoff),
    "handoff" = word(handoff.as_str_name(), "HANDOFF_"), |it| Some(it.default_handoff());
    /// Sets how a write without a context treats the stored versions. The default is `Overwrite`.
    blind_write(mode: BlindWrite),
    "blind_write" = word(mode.as_str_name(), "BLIND_WRITE_"), |it| Some(it.default_blind_write());
    /// Sets the maximum size of a value in bytes. The default, 1 MiB, is also the highest allowed setting.
    value_bytes_max(bytes: u64),
    "value_bytes_max" = bytes.to_string(), |it| Some(it.max_value_bytes);
}

/// Converts the name of an enum value to its spelling in a configuration file.
fn word(name: &str, prefix: &str) -> String {
    name.trim_start_matches(prefix)
        .to_lowercase()
        .replace('_', "-")
}

impl EnsureBucket {
    /// Sets the number of replicas in each region, such as `[("eu", 3), ("us", 3)]`. Use it instead of `replication`.
    pub fn copies<'a>(mut self, copies: impl IntoIterator<Item = (&'a str, u32)>) -> Self {
        self.request
            .settings
            .insert("copies".to_owned(), copies_text(copies));
        self
    }
}

fn copies_text<'a>(copies: impl IntoIterator<Item = (&'a str, u32)>) -> String {
    let used = copies.into_iter().filter(|&(_, count)| count > 0);
    let mut parts: Vec<_> = used
        .map(|(region, count)| format!("{region}={count}"))
        .collect();
    if parts.is_empty() {
        // The server would treat empty text as unset, and place copies in the default regions. It rejects an empty map.
        return "{}".to_owned();
    }
    parts.sort();
    parts.join(",")
}

impl IntoFuture for EnsureBucket {
    type Output = Result<bool, Error>;
    type IntoFuture = OperationFuture<bool>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(async move {
            let deadline = Instant::now() + self.client.inner.timeout.max(TIMEOUT_MIN);
            let created = self.create_if_missing(deadline).await?;
            self.wait_for_endpoints(deadline).await?;
            Ok(created)
        })
    }
}

impl EnsureBucket {
    async fn create_if_missing(&self, deadline: Instant) -> Result<bool, Error> {
        let inner = &self.client.inner;
        let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_MAX);
        let mut is_unknown = false;
        let mut rejections = 0;
        loop {
            let outcome = Some(if is_unknown {
                Outcome::Unknown
            } else {
                Outcome::NotApplied
            });
            let budget = inner.budget();
            let find =
                |connection, _, _| async move { self.find(&connection, budget.deadline).await };
            let found = retry::run(Kind::Read, budget, &inner.endpoints(), None, find).await;
            if let Some(bucket) = found.map_err(|error| error.with_outcome(outcome))? {
                return self.check(&bucket).map(|()| false);
            }
            let create = |connection: Connection, _, _| async move {
                let call = create_bucket(connection.transport.clone(), self.request.clone());
                retry::once(Kind::Write, &connection, deadline, call).await
            };
            let budget = Budget {
                attempts: 1,
                deadline,
                grace: Duration::ZERO,
            };
            let Err(error) =
                retry::run(Kind::Write, budget, &inner.endpoints(), None, create).await
            else {
                return Ok(true);
            };
            is_unknown |= error.outcome() == Some(Outcome::Unknown);
            let delay = backoff.next_delay();
            let may_succeed_later = match error.code() {
                Code::FailedPrecondition => {
                    rejections += 1;
                    rejections < REJECTIONS_MAX
                }
                code => code == Code::Aborted || error.is_transient(),
            };
            if !may_succeed_later || Instant::now() + delay >= deadline {
                return Err(error.after(1, is_unknown));
            }
            sleep(delay).await;
        }
    }

    /// Waits until every reachable endpoint has the bucket, which another process may still be creating.
    async fn wait_for_endpoints(&self, deadline: Instant) -> Result<(), Error> {
        let inner = &self.client.inner;
        for connection in inner.endpoints().reachable(inner.timeout).await {
            let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_MAX);
            // Skip an endpoint that fails. It can't serve other requests either until it has recovered.
            while let Ok(None) = self.find(&connection, inner.budget().deadline).await {
                if Instant::now() >= deadline {
                    let (name, address) = (&self.request.name, connection.address());
                    let message =
                        format!("bucket {name:?} exists, but {address} doesn't have it yet");
                    return Err(Error::local(Kind::Read, Code::DeadlineExceeded, message));
                }
                sleep(backoff.next_delay()).await;
            }
        }
        Ok(())
    }

    async fn find(
        &self,
        connection: &Connection,
        deadline: Instant,
    ) -> Result<Option<proto::Bucket>, Error> {
        let mut stub = BucketServiceClient::new(connection.transport.clone());
        let name = self.request.name.clone();
        let call = stub.get_bucket(proto::GetBucketRequest { name });
        let monitor = &self.client.inner.endpoints().monitor;
        let mut flight = monitor.begin(
            &connection.endpoint,
            Load::WaitingCall,
            Some(Duration::ZERO),
        );
        let found = tokio::select! {
            found = retry::once(Kind::Read, connection, deadline, call) => found,
            error = flight.abandoned(Kind::Read) => Err(error),
        };
        match found {
            Ok(response) => Ok(response.bucket),
            Err(error) if error.reason() == ErrorReason::BucketUnknown => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn check(&self, bucket: &proto::Bucket) -> Result<(), Error> {
        for (name, wanted) in &self.request.settings {
            let current = current_setting(bucket, name).unwrap_or_else(|| "none".to_owned());
            // A linearizable bucket accepts QUORUM as a synonym of its own level.
            let is_synonym = wanted == "quorum" && current == "linearizable";
            if current != *wanted && !is_synonym {
                let message = format!(
                    "bucket {:?} already exists with {name} {current} instead of {wanted}: change the bucket or use another name",
                    bucket.name
                );
                return Err(Error::local(Kind::Write, Code::FailedPrecondition, message));
            }
        }
        Ok(())
    }
}

async fn create_bucket(
    transport: Transport,
    request: CreateBucketRequest,
) -> Result<Response<()>, Status> {
    let mut grpc = tonic::client::Grpc::new(transport);
    grpc.ready()
        .await
        .map_err(|error| Status::from_error(error.into()))?;
    let path = PathAndQuery::from_static("/kindred.v1.ClusterService/CreateBucket");
    grpc.unary(
        Request::new(request),
        path,
        tonic_prost::ProstCodec::default(),
    )
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn sets_and_compares_copies_and_the_leader_region() {
        let client = Client::builder(["127.0.0.1:1"]).connect_lazy().unwrap();
        let wanted = client
            .ensure_bucket("b")
            .copies([("us", 2), ("ap", 0), ("eu", 3)])
            .leader_region("us");
        assert_eq!(wanted.request.settings["copies"], "eu=3,us=2");
        assert_eq!(wanted.request.settings["leader_region"], "us");
        assert_eq!(copies_text([("eu", 0)]), "{}");
        let mut bucket = proto::Bucket {
            copies: [("eu".to_owned(), 3)].into(),
            leader_region: "us".to_owned(),
            ..proto::Bucket::default()
        };
        let error = wanted.check(&bucket).unwrap_err();
        assert!(error.message().contains("copies eu=3 instead of eu=3,us=2"));
        bucket.copies.insert("us".to_owned(), 2);
        wanted.check(&bucket).unwrap();
    }
}
