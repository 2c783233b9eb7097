use std::fmt;
use std::str::FromStr;
use std::time::SystemTime;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;

use crate::error::Kind;
use crate::{Error, ErrorReason, Value, proto};

/// An opaque token that records which versions of a key a client has seen.
///
/// Every response includes a context. A write with a context replaces exactly the versions that it covers. A read with
/// a `min_context` returns a state that includes them. A context is valid for one key in one cluster and is at most 4
/// KiB long. You can store it or send it to another process as bytes, or as text that is safe in URLs and headers:
///
/// ```
/// use kindred_client::Context;
///
/// let context = Context::from_bytes(vec![0xfb, 0xff]);
/// assert_eq!(context.to_string(), "-_8");
/// assert_eq!("-_8".parse::<Context>().unwrap(), context);
/// assert!("".parse::<Context>().is_err() && "[object Object]".parse::<Context>().is_err());
/// ```
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Context(Bytes);

impl Context {
    /// Restores a context from bytes. The server rejects a corrupt context.
    pub fn from_bytes(bytes: impl Into<Bytes>) -> Self {
        Self(bytes.into())
    }

    /// Returns the context as bytes, which you can store or send.
    #[must_use]
    pub fn as_bytes(&self) -> &Bytes {
        &self.0
    }

    /// Returns true if the context is empty. A context from a response is never empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl fmt::Display for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&URL_SAFE_NO_PAD.encode(&self.0))
    }
}

impl FromStr for Context {
    type Err = Error;

    /// Parses the text form of a context, which is the same in every client library.
    fn from_str(text: &str) -> Result<Self, Error> {
        match URL_SAFE_NO_PAD.decode(text) {
            Ok(bytes) if !bytes.is_empty() => Ok(Self::from_bytes(bytes)),
            _ => {
                let message = "invalid context: pass the unchanged result of Context::to_string";
                Err(Error::invalid(
                    Kind::Read,
                    ErrorReason::ContextInvalid,
                    message,
                ))
            }
        }
    }
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Context(")?;
        for byte in &self.0 {
            write!(f, "{byte:02x}")?;
        }
        f.write_str(")")
    }
}

/// The unique identifier of one write, assigned by the coordinating replica and never reused.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Dot {
    /// The random ID of the replica's store.
    pub replica: u64,
    /// Distinguishes separate sequences of `counter` values. The replica starts a new epoch whenever it may have lost
    /// track of its earlier writes to the key, so that it never reuses a dot.
    pub epoch: u32,
    /// The write's sequence number for this key, replica and epoch. It starts at 1 and has no gaps.
    pub counter: u64,
}

impl fmt::Display for Dot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:x}:{}:{}", self.replica, self.epoch, self.counter)
    }
}

/// A summary of the writes that have been seen. An entry `(replica, epoch, n)` covers the counters 1 to n.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VectorClock {
    /// The entries, sorted by replica and epoch, with at most one for each pair.
    pub entries: Vec<Dot>,
}

impl VectorClock {
    /// Returns true if the clock includes the write with this dot.
    #[must_use]
    pub fn covers(&self, dot: Dot) -> bool {
        self.entries.iter().any(|entry| {
            (entry.replica, entry.epoch) == (dot.replica, dot.epoch) && entry.counter >= dot.counter
        })
    }
}

/// The identity, causal history and timestamps of a version.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Stamp {
    /// The unique identifier of the write that created the version.
    pub dot: Dot,
    /// The earlier writes that the writer of this version had seen. Version A precedes version B if B's clock covers
    /// A's dot. The clock doesn't cover this version's own dot.
    pub clock: VectorClock,
    /// The creation time, from the coordinating replica's hybrid logical clock. It is informational, and is not used to
    /// order causally related versions.
    pub written_at: SystemTime,
    /// The expiration time, or `None` if the version never expires.
    pub expire_time: Option<SystemTime>,
}

/// One of the concurrent versions of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Version {
    /// The value, or `None` if the key was deleted or the value has expired.
    pub value: Option<Value>,
    /// The version's dot, vector clock and timestamps.
    pub stamp: Stamp,
}

impl Version {
    /// Returns true if this version is a deletion or an expired value.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.value.is_none()
    }
}

impl From<proto::Dot> for Dot {
    fn from(dot: proto::Dot) -> Self {
        Self {
            replica: dot.replica,
            epoch: dot.epoch,
            counter: dot.counter,
        }
    }
}

impl From<proto::Version> for Version {
    fn from(version: proto::Version) -> Self {
        Self {
            value: match version.body {
                Some(proto::version::Body::Value(value)) => Some(value.into()),
                // A CRDT value never gets here, because reads reject it earlier.
                Some(proto::version::Body::Deleted(_) | proto::version::Body::Merged(_)) | None => {
                    None
                }
            },
            stamp: Stamp {
                dot: version.dot.unwrap_or_default().into(),
                clock: VectorClock {
                    entries: version
                        .clock
                        .unwrap_or_default()
                        .entries
                        .into_iter()
                        .map(Dot::from)
                        .collect(),
                },
                written_at: version
                    .written_at
                    .and_then(|time| time.try_into().ok())
                    .unwrap_or(SystemTime::UNIX_EPOCH),
                expire_time: version.expire_time.and_then(|time| time.try_into().ok()),
            },
        }
    }
}
