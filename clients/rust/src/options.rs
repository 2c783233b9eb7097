use std::fmt;

use bytes::Bytes;

use crate::Context;
use crate::error::{Error, Kind};
use crate::proto::{self, ConflictMode, ConsistencyLevel, Durability, ErrorReason, Handoff};

/// The identifier of one logical write: 16 random bytes that stay the same across retries.
///
/// The client assigns an ID to every write. Supply your own if a write must be applied only once across several calls,
/// such as after your process restarts or another process takes over.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct RequestId([u8; 16]);

impl RequestId {
    /// Returns a new random ID.
    #[must_use]
    pub fn random() -> Self {
        Self(rand::random())
    }

    /// The prefix lets the server also recognize a generated ID when the caller passes it back.
    pub(crate) fn for_transaction() -> Self {
        let mut id = Self::random();
        id.0[..4].copy_from_slice(b"ktx\x01");
        id
    }

    /// Returns the ID as bytes, which you can store.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8; 16] {
        &self.0
    }

    /// Derives the ID of a batch item by combining the item's index with the last four bytes of the batch's ID, using
    /// XOR. The server derives IDs the same way, so each item is applied once even if a retry resends only some of the
    /// items.
    pub(crate) fn of_item(self, index: u32) -> Self {
        Self((u128::from_be_bytes(self.0) ^ u128::from(index)).to_be_bytes())
    }
}

impl From<[u8; 16]> for RequestId {
    fn from(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }
}

impl TryFrom<&[u8]> for RequestId {
    type Error = Error;

    /// Restores an ID from exactly 16 bytes.
    fn try_from(bytes: &[u8]) -> Result<Self, Error> {
        let bytes = bytes.try_into().map_err(|_| {
            let message = format!("a request ID must be 16 bytes long, got {}", bytes.len());
            Error::invalid(Kind::Write, ErrorReason::InvalidRequest, message)
        })?;
        Ok(Self(bytes))
    }
}

impl fmt::Debug for RequestId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RequestId({:032x})", u128::from_be_bytes(self.0))
    }
}

impl From<RequestId> for Bytes {
    fn from(id: RequestId) -> Self {
        Bytes::copy_from_slice(&id.0)
    }
}

/// The number of replicas that must respond before an operation returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strength {
    /// A named consistency level.
    Level(ConsistencyLevel),
    /// An exact number of replicas, from 1 to N.
    Replicas(u32),
}

impl From<ConsistencyLevel> for Strength {
    fn from(level: ConsistencyLevel) -> Self {
        Self::Level(level)
    }
}

/// Options for a read. Unset options default to the bucket's settings.
///
/// ```
/// use kindred_client::{ConsistencyLevel, ReadOptions};
///
/// let quick = ReadOptions::new().consistency(ConsistencyLevel::One);
/// # let _ = quick;
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use = "options do nothing until they are passed to an operation"]
pub struct ReadOptions {
    pub(crate) strength: Option<Strength>,
    min_context: Option<Context>,
    on_conflict: ConflictMode,
    omit_data: bool,
    fallback: Vec<ConsistencyLevel>,
}

impl ReadOptions {
    /// Returns options that use the bucket's settings.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets how many replicas must respond.
    pub fn consistency(mut self, strength: impl Into<Strength>) -> Self {
        self.strength = Some(strength.into());
        self
    }

    /// Requires the result to include every write that `context` covers. This lets you read your own writes at any
    /// consistency level.
    pub fn min_context(mut self, context: Context) -> Self {
        self.min_context = Some(context);
        self
    }

    /// Sets how to handle a key that has several versions. By default, the read returns all of them.
    pub fn on_conflict(mut self, mode: ConflictMode) -> Self {
        self.on_conflict = mode;
        self
    }

    /// Omits each value's data from the response.
    pub fn omit_data(mut self) -> Self {
        self.omit_data = true;
        self
    }

    /// Sets weaker consistency levels to try, in order, if the requested level can't be met in time.
    pub fn fallback(mut self, levels: impl IntoIterator<Item = ConsistencyLevel>) -> Self {
        self.fallback = levels.into_iter().collect();
        self
    }

    /// Rejects options that would hide data or versions from an update.
    pub(crate) fn check_complete(&self) -> Result<(), Error> {
        if self.omit_data || self.on_conflict == ConflictMode::PickLatest {
            let message = "an update must read all data and versions, so it cannot use omit_data or PICK_LATEST";
            let reason = ErrorReason::InvalidRequest;
            return Err(Error::invalid(Kind::Write, reason, message));
        }
        Ok(())
    }

    /// Resets the options that would hide siblings or data.
    pub(crate) fn complete(self) -> Self {
        Self {
            on_conflict: ConflictMode::default(),
            omit_data: false,
            ..self
        }
    }

    /// Resets every option except the consistency level.
    pub(crate) fn only_strength(self) -> Self {
        Self {
            strength: self.strength,
            ..Self::default()
        }
    }

    /// Sets the consistency level unless one is already set.
    pub(crate) fn or_consistency(mut self, level: ConsistencyLevel) -> Self {
        self.strength.get_or_insert(Strength::Level(level));
        self
    }
}

impl From<ReadOptions> for proto::ReadOptions {
    fn from(options: ReadOptions) -> Self {
        use proto::read_options::Strength as Wire;

        Self {
            strength: options.strength.map(|strength| match strength {
                Strength::Level(level) => Wire::Consistency(level.into()),
                Strength::Replicas(count) => Wire::Replicas(count),
            }),
            min_context: options
                .min_context
                .map(|context| context.as_bytes().clone())
                .unwrap_or_default(),
            on_conflict: options.on_conflict.into(),
            omit_data: options.omit_data,
            fallback: options.fallback.into_iter().map(i32::from).collect(),
        }
    }
}

/// Options for a write. Unset options default to the bucket's settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use = "options do nothing until they are passed to an operation"]
pub struct WriteOptions {
    pub(crate) strength: Option<Strength>,
    handoff: Handoff,
    durability: Durability,
    request_id: Option<RequestId>,
}

impl WriteOptions {
    /// Returns options that use the bucket's settings.
    pub fn new() -> Self {
        Self::default()
    }

    /// Sets how many replicas must acknowledge the write. The write is always sent to all replicas.
    pub fn consistency(mut self, strength: impl Into<Strength>) -> Self {
        self.strength = Some(strength.into());
        self
    }

    /// Sets whether fallback nodes count toward the consistency level in place of unavailable replicas.
    pub fn handoff(mut self, handoff: Handoff) -> Self {
        self.handoff = handoff;
        self
    }

    /// Sets how durable the write must be before an acknowledgment counts.
    pub fn durability(mut self, durability: Durability) -> Self {
        self.durability = durability;
        self
    }

    /// Sets the request ID. By default, each write gets a random ID.
    ///
    /// An earlier call may have used the ID, so a failure has [`Outcome::Unknown`](crate::Outcome::Unknown) unless
    /// it is final for every attempt, as an invalid argument is.
    pub fn request_id(mut self, id: impl Into<RequestId>) -> Self {
        self.request_id = Some(id.into());
        self
    }

    pub(crate) fn id(&self) -> Option<RequestId> {
        self.request_id
    }

    pub(crate) fn without_request_id(mut self) -> Self {
        self.request_id = None;
        self
    }
}

impl From<WriteOptions> for proto::WriteOptions {
    fn from(options: WriteOptions) -> Self {
        use proto::write_options::Strength as Wire;

        Self {
            strength: options.strength.map(|strength| match strength {
                Strength::Level(level) => Wire::Consistency(level.into()),
                Strength::Replicas(count) => Wire::Replicas(count),
            }),
            handoff: options.handoff.into(),
            durability: options.durability.into(),
            request_id: options.request_id.map(Bytes::from).unwrap_or_default(),
            // A caller that supplies its own ID may have sent the write before, so mark the write as a retry.
            retry: options.request_id.map(|_| true),
            ..Self::default()
        }
    }
}
