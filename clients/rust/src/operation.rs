use std::future::{Future, IntoFuture};
use std::pin::Pin;
use std::time::{Duration, SystemTime};

use crate::defaults::{self, Inherited};
use crate::proto::{self, BlindWrite, delete_request, put_request, touch_request};
use crate::request::{self, Call, KeyResult as _, Request as _};
use crate::{
    Client, Condition, Context, Error, GetResult, OnlyIf, Pipeline, PutResult, ReadOptions,
    RequestId, Strength, TouchResult, Value, WriteOptions,
};

/// The future that an operation returns. Dropping it cancels the operation, but a write that was already sent may still
/// be applied.
pub type OperationFuture<T> = Pin<Box<dyn Future<Output = Result<T, Error>> + Send>>;

/// A type that runs operations: a [`Client`], a [`Session`](crate::Session) or a [`Pipeline`].
pub trait Target: Call + Clone + Send + Sync + 'static {}

impl<T: Call + Clone + Send + Sync + 'static> Target for T {}

/// A [`Target`] whose operations accept an explicit context. A [`Session`](crate::Session) doesn't implement this
/// trait, because it tracks contexts automatically.
pub trait Stateless {}

impl Stateless for Client {}
impl Stateless for Pipeline {}
impl Stateless for Batched {}

/// A marker type for operations that are sent as part of a [batch](Client::batch_write) instead of individually.
#[derive(Clone, Copy, Debug)]
pub struct Batched(());

/// The new expiration that `touch` sets on an existing value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// The value expires this long after the write, measured by the coordinator's clock.
    After(Duration),
    /// The value expires at this time, or immediately if the time is in the past.
    At(SystemTime),
    /// The value never expires.
    Never,
}

macro_rules! operation {
    ($name:ident, $request:ty, $output:ty) => {
        impl<T: Target> IntoFuture for $name<T> {
            type Output = Result<$output, Error>;
            type IntoFuture = OperationFuture<$output>;

            fn into_future(self) -> Self::IntoFuture {
                let target = self.target;
                let send = move |request| target.clone().call::<$request>(request);
                if !self.request.wants_state() {
                    return Box::pin(defaults::send(self.request, self.inherited, send));
                }
                Box::pin(async move {
                    let result = defaults::send(self.request, self.inherited, send).await?;
                    result.state().require()?;
                    Ok(result)
                })
            }
        }

        impl<T> std::fmt::Debug for $name<T> {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_tuple(stringify!($name))
                    .field(&self.request)
                    .finish()
            }
        }
    };
}

macro_rules! write_options {
    ($name:ident) => {
        impl<T> $name<T> {
            /// Replaces all write options. Defaults to
            /// [`ClientBuilder::write_options`](crate::ClientBuilder::write_options).
            pub fn options(mut self, options: WriteOptions) -> Self {
                self.request.options = Some(options.into());
                self.inherited = Inherited::NONE;
                self
            }

            /// Sets how many replicas must acknowledge the write.
            pub fn consistency(mut self, strength: impl Into<Strength>) -> Self {
                self.inherited.strength = false;
                let options = WriteOptions::new().consistency(strength);
                self.request.options.get_or_insert_default().strength =
                    proto::WriteOptions::from(options).strength;
                self
            }

            /// Sets the request ID, which must be the same for every retry of the write. The default is a random ID.
            ///
            /// An earlier call may have used the ID, so a failure has [`Outcome::Unknown`](crate::Outcome::Unknown) unless
            /// it is final for every attempt, as an invalid argument is.
            pub fn request_id(mut self, id: impl Into<RequestId>) -> Self {
                let options = self.request.options.get_or_insert_default();
                options.request_id = id.into().into();
                // Mark the write as a retry, because the caller may have sent this ID before.
                options.retry = Some(true);
                self
            }
        }
    };
}

/// A read of one key, created by `get`. Use `.await` to run it.
#[derive(Clone)]
#[must_use = "an operation does nothing until it is awaited"]
pub struct Get<T> {
    target: T,
    request: proto::GetRequest,
    inherited: Inherited,
}

operation!(Get, proto::GetRequest, GetResult);

impl<T> Get<T> {
    pub(crate) fn new(target: T, key: proto::Key, options: ReadOptions) -> Self {
        let request = proto::GetRequest {
            key: Some(key),
            options: Some(options.into()),
        };
        Self {
            target,
            request,
            inherited: Inherited::ALL,
        }
    }

    /// Replaces all read options. Defaults to [`ClientBuilder::read_options`](crate::ClientBuilder::read_options).
    pub fn options(mut self, options: ReadOptions) -> Self {
        self.request.options = Some(options.into());
        self.inherited = Inherited::NONE;
        self
    }

    /// Sets how many replicas must respond.
    pub fn consistency(mut self, strength: impl Into<Strength>) -> Self {
        self.inherited.strength = false;
        let options = ReadOptions::new().consistency(strength);
        self.request.options.get_or_insert_default().strength =
            proto::ReadOptions::from(options).strength;
        self
    }

    /// Overrides any of the client's defaults that would hide siblings or data.
    pub(crate) fn complete(mut self) -> Self {
        let options = self.request.options.get_or_insert_default();
        options.set_on_conflict(proto::ConflictMode::default());
        options.omit_data = false;
        self
    }

    pub(crate) fn without_data(mut self) -> Self {
        self.request.options.get_or_insert_default().omit_data = true;
        self
    }
}

impl<T: Stateless> Get<T> {
    /// Requires the result to include every write that `context` covers.
    pub fn min_context(mut self, context: &Context) -> Self {
        self.request.continue_from(context);
        self
    }
}

/// A write of one value, created by `put`. Use `.await` to run it.
#[derive(Clone)]
#[must_use = "an operation does nothing until it is awaited"]
pub struct Put<T> {
    target: T,
    request: proto::PutRequest,
    inherited: Inherited,
}

operation!(Put, proto::PutRequest, PutResult);
write_options!(Put);

impl<T> Put<T> {
    pub(crate) fn new(target: T, key: proto::Key, value: Value, options: WriteOptions) -> Self {
        let request = proto::PutRequest {
            key: Some(key),
            value: Some(value.into()),
            options: Some(options.into()),
            ..proto::PutRequest::default()
        };
        Self {
            target,
            request,
            inherited: Inherited::ALL,
        }
    }

    /// Expires the value this long after the write, measured by the coordinator's clock. Defaults to the bucket's
    /// setting.
    pub fn ttl(mut self, ttl: Duration) -> Self {
        self.request.expiry = Some(put_request::Expiry::Ttl(wire_duration(ttl)));
        self
    }

    /// Expires the value at this time, or immediately if the time is in the past.
    pub fn expire_at(mut self, time: SystemTime) -> Self {
        self.request.expiry = Some(put_request::Expiry::ExpireTime(time.into()));
        self
    }

    /// Keeps the expiration of the replaced value. If the put replaces several values, it keeps the expiration that is
    /// furthest in the future.
    pub fn keep_expiry(mut self) -> Self {
        self.request.expiry = Some(put_request::Expiry::KeepExpiry(true));
        self
    }
}

impl<T: Target> Put<T> {
    /// Returns the state that the write replaces, in [`PutResult::previous`].
    pub fn return_previous(mut self) -> Self {
        self.request.return_previous = Some(true);
        self
    }
}

impl Put<Client> {
    /// Stores the value only if the condition is true when the write is applied. Requires a linearizable bucket.
    ///
    /// ```no_run
    /// # async fn example(client: kindred_client::Client) -> Result<(), kindred_client::Error> {
    /// use kindred_client::Condition;
    ///
    /// let taken = client.put("locks", "captain", "Ann").only_if(Condition::Absent).await?;
    /// println!("{}", if taken.is_applied() { "Ann is captain" } else { "too late" });
    /// # Ok(())
    /// # }
    /// ```
    pub fn only_if(self, condition: Condition) -> OnlyIf<proto::PutRequest> {
        OnlyIf::new(self.target, self.request, condition)
    }
}

impl Put<Batched> {
    /// Creates a put for a [batch](Client::batch_write).
    pub fn of(bucket: impl Into<String>, key: impl AsRef<[u8]>, value: impl Into<Value>) -> Self {
        Self {
            target: Batched(()),
            inherited: Inherited::NONE,
            request: proto::PutRequest {
                key: Some(request::key(bucket, key)),
                value: Some(value.into().into()),
                ..proto::PutRequest::default()
            },
        }
    }

    pub(crate) fn into_request(self) -> proto::PutRequest {
        self.request
    }
}

impl<T: Stateless> Put<T> {
    /// Replaces exactly the versions that `context` covers.
    pub fn context(mut self, context: &Context) -> Self {
        self.request.continue_from(context);
        self
    }

    /// Sets how a put without a context treats the stored versions. Defaults to the bucket's setting.
    pub fn blind(mut self, mode: BlindWrite) -> Self {
        self.request.causality = Some(put_request::Causality::Blind(mode.into()));
        self
    }
}

/// A deletion of one key, created by `delete`. Use `.await` to run it.
#[derive(Clone)]
#[must_use = "an operation does nothing until it is awaited"]
pub struct Delete<T> {
    target: T,
    request: proto::DeleteRequest,
    inherited: Inherited,
}

operation!(Delete, proto::DeleteRequest, PutResult);
write_options!(Delete);

impl<T> Delete<T> {
    pub(crate) fn new(target: T, key: proto::Key, options: WriteOptions) -> Self {
        let request = proto::DeleteRequest {
            key: Some(key),
            options: Some(options.into()),
            ..proto::DeleteRequest::default()
        };
        Self {
            target,
            request,
            inherited: Inherited::ALL,
        }
    }

    /// Also erases the key's history, for example because a secret was stored by mistake.
    pub fn purge(mut self) -> Self {
        self.request.purge = Some(true);
        self
    }
}

impl<T: Target> Delete<T> {
    /// Returns the state that the delete replaces, in [`PutResult::previous`]. In a linearizable bucket, exactly one of
    /// several concurrent deletes gets the value.
    pub fn return_previous(mut self) -> Self {
        self.request.return_previous = Some(true);
        self
    }
}

impl Delete<Client> {
    /// Deletes the key only if the condition is true when the write is applied. Requires a linearizable bucket.
    pub fn only_if(self, condition: Condition) -> OnlyIf<proto::DeleteRequest> {
        OnlyIf::new(self.target, self.request, condition)
    }
}

impl Delete<Batched> {
    /// Creates a delete for a [batch](Client::batch_write).
    pub fn of(bucket: impl Into<String>, key: impl AsRef<[u8]>) -> Self {
        Self {
            target: Batched(()),
            inherited: Inherited::NONE,
            request: proto::DeleteRequest {
                key: Some(request::key(bucket, key)),
                ..proto::DeleteRequest::default()
            },
        }
    }

    pub(crate) fn into_request(self) -> proto::DeleteRequest {
        self.request
    }
}

impl<T: Stateless> Delete<T> {
    /// Deletes exactly the versions that `context` covers.
    pub fn context(mut self, context: &Context) -> Self {
        self.request.continue_from(context);
        self
    }

    /// Sets how a delete without a context treats the stored versions. Defaults to the bucket's setting.
    pub fn blind(mut self, mode: BlindWrite) -> Self {
        self.request.causality = Some(delete_request::Causality::Blind(mode.into()));
        self
    }
}

/// A change to a key's expiration, created by `touch`. Use `.await` to run it.
#[derive(Clone)]
#[must_use = "an operation does nothing until it is awaited"]
pub struct Touch<T> {
    target: T,
    request: proto::TouchRequest,
    inherited: Inherited,
}

operation!(Touch, proto::TouchRequest, TouchResult);
write_options!(Touch);

impl<T> Touch<T> {
    pub(crate) fn new(target: T, key: proto::Key, expiry: Expiry, options: WriteOptions) -> Self {
        let request = proto::TouchRequest {
            key: Some(key),
            expiry: Some(match expiry {
                Expiry::After(ttl) => touch_request::Expiry::Ttl(wire_duration(ttl)),
                Expiry::At(time) => touch_request::Expiry::ExpireTime(time.into()),
                Expiry::Never => touch_request::Expiry::Never(true),
            }),
            context: bytes::Bytes::new(),
            options: Some(options.into()),
            return_value: None,
        };
        Self {
            target,
            request,
            inherited: Inherited::ALL,
        }
    }
}

impl<T> Touch<T> {
    /// Returns the state after the touch, in [`TouchResult::current`].
    pub fn return_value(mut self) -> Self {
        self.request.return_value = Some(true);
        self
    }
}

impl<T: Stateless> Touch<T> {
    /// Touches only the versions that `context` covers.
    pub fn context(mut self, context: &Context) -> Self {
        self.request.continue_from(context);
        self
    }
}

/// Converts a duration to its wire format. An out-of-range duration is clamped to the maximum value, which the server
/// rejects.
pub(crate) fn wire_duration(duration: Duration) -> prost_types::Duration {
    duration.try_into().unwrap_or(prost_types::Duration {
        seconds: i64::MAX,
        nanos: 0,
    })
}
