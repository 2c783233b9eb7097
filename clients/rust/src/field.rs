//! Code that all CRDTs share for reading and changing one field of a key.

use std::future::Future;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use tonic::Status;

use crate::attempt::Attempt;
use crate::defaults::{self, Inherited};
use crate::error::{Error, Kind};
use crate::operation::wire_duration;
use crate::proto::{self, MergedValue, change::Change, version::Body};
use crate::request::Sharing;
use crate::start_deadline::Resend;
use crate::trace::Trace;
use crate::{Client, Context, ReadOptions, RequestId, WriteOptions, retry, status};

/// A field of a key, with the options for reading and changing it.
#[derive(Clone)]
pub(crate) struct Field {
    pub(crate) client: Client,
    pub(crate) key: proto::Key,
    pub(crate) path: Vec<String>,
    pub(crate) ttl: Option<Duration>,
    pub(crate) read: ReadOptions,
    pub(crate) write: WriteOptions,
    pub(crate) read_inherited: Inherited,
    pub(crate) write_inherited: Inherited,
}

impl Field {
    pub(crate) fn new(client: Client, key: proto::Key) -> Self {
        let read = client.inner.read.clone();
        let write = client.inner.write.clone();
        Self {
            client,
            key,
            path: Vec::new(),
            ttl: None,
            read,
            write,
            read_inherited: Inherited::ALL,
            write_inherited: Inherited::ALL,
        }
    }

    /// Applies the change and returns the field's resulting value.
    pub(crate) async fn change(&self, change: Change) -> Result<MergedValue, Error> {
        self.value_after(self.update(change).await?).await
    }

    pub(crate) async fn update(&self, change: Change) -> Result<proto::UpdateResponse, Error> {
        self.update_with(change, None).await
    }

    /// `given` is the caller's own request ID, which an earlier call may have used.
    pub(crate) async fn update_with(
        &self,
        change: Change,
        given: Option<RequestId>,
    ) -> Result<proto::UpdateResponse, Error> {
        let id = given.unwrap_or_else(RequestId::random);
        let request = proto::UpdateRequest {
            key: Some(self.key.clone()),
            changes: vec![proto::Change {
                path: self.path.clone(),
                change: Some(change),
            }],
            context: Bytes::new(),
            ttl: self.ttl.map(wire_duration),
            options: Some(self.write.clone().request_id(id).into()),
        };
        let is_exact = request.changes.iter().all(|one| match &one.change {
            Some(proto::change::Change::RunningTotal(total)) => !total.writer_id.is_empty(),
            _ => false,
        });
        let resend = Resend::Crdt { is_exact };
        let updated = defaults::send(request, self.write_inherited, |request| {
            self.call(Kind::Write, resend, move |attempt, is_retry| {
                let mut request = request.clone();
                if let Some(options) = &mut request.options {
                    options.retry = Some(is_retry || given.is_some());
                }
                attempt.update(request)
            })
        });
        let updated = updated
            .await
            .map_err(|error| error.of(Some(id)).after_earlier_call(given.is_some()))?;
        self.learn(updated.report.as_ref().map(|report| report.topology_epoch));
        Ok(updated)
    }

    /// Returns the field's value after a change.
    pub(crate) async fn value_after(
        &self,
        updated: proto::UpdateResponse,
    ) -> Result<MergedValue, Error> {
        match updated.value {
            Some(value) => Ok(self.field_of(value)),
            // The value was too large to include in the response.
            None => Ok(self.read_since(Some(updated.context)).await?.0),
        }
    }

    pub(crate) async fn read(&self) -> Result<MergedValue, Error> {
        Ok(self.read_since(None).await?.0)
    }

    /// Returns the field's value and the key's expiration time.
    pub(crate) async fn read_since(
        &self,
        seen: Option<Bytes>,
    ) -> Result<(MergedValue, Option<SystemTime>), Error> {
        let mut options = self.read.clone();
        if let Some(seen) = seen {
            options = options.min_context(Context::from_bytes(seen));
        }
        let request = proto::GetRequest {
            key: Some(self.key.clone()),
            // With `omit_data`, the server returns an empty CRDT, so a counter would read as 0.
            options: Some(proto::ReadOptions {
                omit_data: false,
                ..options.into()
            }),
        };
        let call = defaults::send(request, self.read_inherited, |request| {
            self.call(Kind::Read, Resend::AtOnce, move |attempt, _| {
                let request = request.clone();
                async move {
                    let mut response = attempt.get(request).await?;
                    let version = response.versions.pop();
                    let expires = version
                        .as_ref()
                        .and_then(|one| one.expire_time?.try_into().ok());
                    let value = match version.map(|version| version.body) {
                        None => MergedValue::default(),
                        Some(Some(Body::Merged(value))) => value,
                        Some(_) => {
                            let message =
                                "the key holds a plain value, not a CRDT: read it with get";
                            return Err(status::type_mismatch(message, response.context));
                        }
                    };
                    Ok::<_, Status>((value, expires, response.report))
                }
            })
        });
        let (value, expires, report) = call.await?;
        self.learn(report.map(|report| report.topology_epoch));
        Ok((self.field_of(value), expires))
    }

    /// Sends a request with retries. `send` receives whether an earlier attempt may have been applied.
    async fn call<A, F>(
        &self,
        kind: Kind,
        resend: Resend,
        send: impl FnMut(Attempt, bool) -> F + Send,
    ) -> Result<A, Error>
    where
        F: Future<Output = Result<A, Status>> + Send,
    {
        let budget = self.client.inner.budget();
        retry::on_key(
            &self.client,
            kind,
            &self.key,
            budget,
            resend,
            Sharing::Stream,
            send,
        )
        .await
    }

    pub(crate) fn trace(&self) -> Trace {
        self.client.inner.trace()
    }

    fn learn(&self, topology_epoch: Option<u64>) {
        self.client.learn_epoch(&self.key, topology_epoch);
    }

    fn field_of(&self, mut value: MergedValue) -> MergedValue {
        for name in &self.path {
            value = value.fields.remove(name).unwrap_or_default();
        }
        value
    }
}

/// Defines the option setters of a data type. The type must have a member named `field`, and a `with` method that
/// replaces that member.
macro_rules! data_type {
    ($name:ident) => {
        impl $name {
            /// Selects a nested field by its path, outermost name first. A path has up to 8 names of 1 to 255 bytes
            /// each. The default is the key's top-level value.
            pub fn path<N: Into<String>>(self, path: impl IntoIterator<Item = N>) -> Self {
                let path = path.into_iter().map(Into::into).collect();
                self.with(|field| $crate::field::Field { path, ..field })
            }

            /// Sets the TTL that the value gets when it is first created. Defaults to the bucket's setting.
            pub fn ttl(self, ttl: std::time::Duration) -> Self {
                let ttl = Some(ttl);
                self.with(|field| $crate::field::Field { ttl, ..field })
            }

            /// Sets the read options. Defaults to [`ClientBuilder::read_options`](crate::ClientBuilder::read_options).
            pub fn read_options(self, read: $crate::ReadOptions) -> Self {
                self.with(|field| $crate::field::Field {
                    read,
                    read_inherited: $crate::defaults::Inherited::NONE,
                    ..field
                })
            }

            /// Sets the write options. Each change always gets its own request ID. Defaults to
            /// [`ClientBuilder::write_options`](crate::ClientBuilder::write_options).
            pub fn write_options(self, write: $crate::WriteOptions) -> Self {
                self.with(|field| $crate::field::Field {
                    write,
                    write_inherited: $crate::defaults::Inherited::NONE,
                    ..field
                })
            }
        }

        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($name))
                    .field("key", &self.field.key)
                    .field("path", &self.field.path)
                    .finish_non_exhaustive()
            }
        }
    };
}
pub(crate) use data_type;
