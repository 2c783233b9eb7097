use std::fmt;
use std::time::Duration;

use bytes::Bytes;
use tonic::{Code, Status};

use crate::proto::{self, ErrorDetail, ErrorReason};
use crate::status;
use crate::{Context, RequestId, Version};

/// The outcome of a write that failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Outcome {
    /// The write was not applied and will never become visible.
    NotApplied,
    /// A replica may have the write, or may still receive it. Retry with the same request ID, or call
    /// [`Client::write_outcome`](crate::Client::write_outcome).
    Unknown,
}

/// The error of an operation that failed after all permitted retries.
///
/// The [`code`](Self::code) is the general category, the [`reason`](Self::reason) is the specific cause, and the
/// [`outcome`](Self::outcome) indicates whether a write may have been applied. If any attempt may have been applied,
/// the outcome is [`Outcome::Unknown`], regardless of how the last attempt failed.
///
/// ```
/// use kindred_client::{Error, Outcome, proto::ErrorReason};
///
/// fn advice(error: &Error) -> &'static str {
///     match (error.reason(), error.outcome()) {
///         (ErrorReason::TooManySiblings, _) => "merge, and put with error.context()",
///         (_, Some(Outcome::Unknown)) => "call write_outcome, or retry with the same request ID",
///         (_, Some(Outcome::NotApplied)) => "the write was not applied",
///         (_, None) => "no write failed",
///     }
/// }
/// ```
#[derive(Clone)]
pub struct Error(Box<Inner>);

#[derive(Clone)]
struct Inner {
    code: Code,
    message: String,
    reason: ErrorReason,
    detail: Option<ErrorDetail>,
    outcome: Option<Outcome>,
    /// True if retrying the same request soon may succeed, on this or another endpoint.
    transient: bool,
    /// True if the error is a connection failure rather than an error that a node returned.
    broken: bool,
    is_applied: bool,
    attempts: u32,
    request_id: Option<RequestId>,
    endpoint: Option<String>,
    conflict: Option<UnresolvedConflict>,
    failed_keys: Vec<(Bytes, Error)>,
    source: Option<Status>,
}

/// Siblings that [`Client::update`](crate::Client::update) or a [`Bucket`](crate::Bucket) could not resolve.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct UnresolvedConflict {
    /// The concurrent versions, sorted by dot. Empty if they could not be read.
    pub versions: Vec<Version>,
    /// The context that covers the versions. A put with this context resolves the conflict.
    pub context: Context,
    /// True if the update's write was applied. In that case, the written value is one of `versions` or has been merged
    /// into one of them.
    pub applied: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Read,
    Write,
}

impl Kind {
    fn outcome(self, outcome: Outcome) -> Option<Outcome> {
        (self == Self::Write).then_some(outcome)
    }
}

impl Error {
    /// Returns the gRPC status code, which gives the general category of the failure.
    #[must_use]
    pub fn code(&self) -> Code {
        self.0.code
    }

    /// Returns a human-readable description of the failure.
    #[must_use]
    pub fn message(&self) -> &str {
        &self.0.message
    }

    /// Returns the specific cause, or `Unspecified` if there is none or this client doesn't recognize it.
    #[must_use]
    pub fn reason(&self) -> ErrorReason {
        self.0.reason
    }

    /// Returns the server's error detail, or `None` if the error did not come from a server.
    #[must_use]
    pub fn detail(&self) -> Option<&ErrorDetail> {
        self.0.detail.as_ref()
    }

    /// Returns the outcome of the failed write.
    ///
    /// Returns `None` if no write failed. That is the case for a read, and for an operation that failed after its write
    /// [was applied](Self::is_applied).
    #[must_use]
    pub fn outcome(&self) -> Option<Outcome> {
        self.0.outcome
    }

    /// Returns true if the operation's write was applied, and a later step failed, such as decoding the previous value or
    /// resolving a [conflict](Self::conflict).
    #[must_use]
    pub fn is_applied(&self) -> bool {
        self.0.is_applied || self.conflict().is_some_and(|conflict| conflict.applied)
    }

    /// Returns true if retrying the operation can't apply it twice. A write must be retried with the same request ID.
    #[must_use]
    pub fn is_safe_to_retry(&self) -> bool {
        if self.0.is_applied {
            return false;
        }
        // A second bulk write has new request IDs.
        if !self.0.failed_keys.is_empty() {
            return self.outcome() == Some(Outcome::NotApplied);
        }
        // An error with no server detail is safe to retry: reads have no effect, and every write has a request ID.
        self.detail().is_none_or(|detail| detail.safe_to_retry)
    }

    /// Returns the delay that the server requested before a retry.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        self.detail()?.retry_after?.try_into().ok()
    }

    /// Returns the context that covers the stored state. After `TooManySiblings`, `Conflict` or `KeyExists`, a put with
    /// this context resolves the conflict. After `TypeMismatch`, use it to delete the key.
    #[must_use]
    pub fn context(&self) -> Option<Context> {
        if let Some(conflict) = self.conflict() {
            return Some(conflict.context.clone());
        }
        self.detail()
            .filter(|detail| !detail.context.is_empty())
            .map(|detail| Context::from_bytes(detail.context.clone()))
    }

    /// Returns the siblings that an update or a typed read could not resolve, or `None` for any other failure.
    #[must_use]
    pub fn conflict(&self) -> Option<&UnresolvedConflict> {
        self.0.conflict.as_ref()
    }

    /// Returns the keys that [`put_many`](crate::Bucket::put_many) or [`delete_many`](crate::Bucket::delete_many) failed
    /// to write or never sent, each with its own error and outcome. All other keys were written. The list is empty for
    /// any other failure, including a value that couldn't be encoded.
    #[must_use]
    pub fn failed_keys(&self) -> &[(Bytes, Self)] {
        &self.0.failed_keys
    }

    /// Returns the number of attempts that were made.
    #[must_use]
    pub fn attempts(&self) -> u32 {
        self.0.attempts
    }

    /// Returns the request ID of the failed write, which you can use to retry it or to call
    /// [`Client::write_outcome`](crate::Client::write_outcome). If a whole batch failed, this is the batch's ID.
    /// Returns `None` for reads and for operations that failed before they had a write to send.
    #[must_use]
    pub fn request_id(&self) -> Option<RequestId> {
        self.0.request_id
    }

    /// Returns the endpoint of the last attempt, or `None` if no endpoint was used.
    #[must_use]
    pub fn endpoint(&self) -> Option<&str> {
        self.0.endpoint.as_deref()
    }

    /// Returns true if the error is a connection failure rather than an error that a node returned.
    pub(crate) fn is_broken_connection(&self) -> bool {
        self.0.broken
    }

    /// Returns true if a rate quota rejected the attempt.
    pub(crate) fn is_over_quota(&self) -> bool {
        self.detail()
            .is_some_and(|detail| detail.remedy() == "wait-for-quota")
    }

    pub(crate) fn is_transient(&self) -> bool {
        self.0.transient
    }

    /// Returns true if the same request may succeed when it has a new timeout.
    pub(crate) fn is_temporary(&self) -> bool {
        self.0.transient || self.0.code == Code::DeadlineExceeded
    }

    /// Marks a failure that occurred after the write was applied.
    pub(crate) fn after_write(mut self) -> Self {
        self.0.message = format!("the write was applied, but {}", self.0.message);
        (self.0.outcome, self.0.is_applied) = (None, true);
        self
    }

    /// Creates an error that the client detected before sending anything.
    pub(crate) fn local(kind: Kind, code: Code, message: impl Into<String>) -> Self {
        Self(Box::new(Inner {
            code,
            message: message.into(),
            reason: ErrorReason::Unspecified,
            detail: None,
            outcome: kind.outcome(Outcome::NotApplied),
            transient: false,
            broken: false,
            is_applied: false,
            attempts: 0,
            request_id: None,
            endpoint: None,
            conflict: None,
            failed_keys: Vec::new(),
            source: None,
        }))
    }

    pub(crate) fn invalid(kind: Kind, reason: ErrorReason, message: impl Into<String>) -> Self {
        let mut error = Self::local(kind, Code::InvalidArgument, message);
        error.0.reason = reason;
        error
    }

    /// Creates the error for an operation that was never sent because no endpoint was reachable.
    pub(crate) fn unreachable(kind: Kind, message: impl Into<String>) -> Self {
        let mut error = Self::local(kind, Code::Unavailable, message);
        error.0.transient = true;
        error
    }

    /// Creates the error for an operation that was rejected because its stream was opened with an outdated token.
    pub(crate) fn outdated_token(kind: Kind, endpoint: &str) -> Self {
        let mut error = Self::unreachable(kind, "the stream was opened with an outdated token");
        error.0.endpoint = Some(endpoint.to_owned());
        error
    }

    pub(crate) fn timed_out(kind: Kind, endpoint: &str) -> Self {
        let message = format!("timed out waiting for a response from {endpoint}");
        let mut error = Self::local(kind, Code::DeadlineExceeded, message);
        error.0.outcome = kind.outcome(Outcome::Unknown);
        error.0.endpoint = Some(endpoint.to_owned());
        error
    }

    /// Creates the error for a connection that was lost before the response arrived.
    pub(crate) fn disconnected(kind: Kind, endpoint: &str, cause: &str) -> Self {
        let message = format!("lost the connection to {endpoint}: {cause}");
        let mut error = Self::unreachable(kind, message);
        error.0.outcome = kind.outcome(Outcome::Unknown);
        error.0.endpoint = Some(endpoint.to_owned());
        error.0.broken = true;
        error
    }

    /// Creates the error for an update that ended with unresolved siblings.
    pub(crate) fn unresolved(message: &str, conflict: UnresolvedConflict) -> Self {
        let mut error = Self::local(Kind::Write, Code::FailedPrecondition, message);
        if conflict.applied {
            // The write was applied, so neither `NotApplied` nor `Unknown` is accurate.
            error.0.outcome = None;
        }
        error.0.reason = ErrorReason::Conflict;
        error.0.conflict = Some(conflict);
        error
    }

    /// Marks a failure that occurred after the update's own write was applied. Such an error has no outcome.
    pub(crate) fn after_applied(mut self, conflict: UnresolvedConflict) -> Self {
        self.0.message = format!(
            "the update was applied, but its siblings could not be resolved: {}",
            self.0.message
        );
        self.0.outcome = None;
        self.0.conflict = Some(conflict);
        self
    }

    /// Marks the failure of an update that lost every race with other writers.
    ///
    /// `read` is the state that the update last read. The context from that read replaces the context in the server's
    /// error. Writing with the server's context would be unsafe, because it covers versions that the update has not
    /// read.
    pub(crate) fn after_lost_races(mut self, read: UnresolvedConflict) -> Self {
        self.0.conflict = Some(read);
        self
    }

    /// Converts a status from the server or the transport.
    pub(crate) fn from_status(kind: Kind, endpoint: &str, status: Status) -> Self {
        if status::is_local_timeout(&status) {
            return Self::timed_out(kind, endpoint);
        }
        let detail = status::detail_of(&status);
        let broken = detail.is_none() && status::is_broken_connection(&status);
        let never_connected = broken && status::is_connect_error(&status);
        let mut message = if broken {
            format!(
                "lost the connection to {endpoint}: {}",
                status::innermost(&status)
            )
        } else {
            status.message().to_owned()
        };
        if let (None, Some(hint)) = (&detail, status::hint(&status)) {
            message = format!("{message}: {hint}");
        }
        let mut error = Self::failed(kind, status.code(), message, detail);
        if broken {
            // Report `UNAVAILABLE`, as other gRPC libraries do. Depending on how the connection broke, `tonic` reports
            // `UNKNOWN`, `CANCELLED` or `INTERNAL` instead.
            error.0.code = Code::Unavailable;
            error.0.transient = true;
            error.0.broken = true;
        }
        if never_connected {
            error.0.outcome = kind.outcome(Outcome::NotApplied);
        }
        error.0.endpoint = Some(endpoint.to_owned());
        error.0.source = Some(status);
        error
    }

    /// Converts the status of one item in a batch or pipeline.
    pub(crate) fn from_item(kind: Kind, endpoint: &str, status: proto::ItemStatus) -> Self {
        let code = Code::from_i32(status.code);
        let mut error = Self::failed(kind, code, status.message, status.detail);
        error.0.endpoint = Some(endpoint.to_owned());
        error
    }

    fn failed(kind: Kind, code: Code, message: String, detail: Option<ErrorDetail>) -> Self {
        let reported = detail.as_ref().map(ErrorDetail::write_outcome);
        let outcome = match reported {
            Some(proto::WriteOutcome::NotApplied) => Outcome::NotApplied,
            _ => Outcome::Unknown,
        };
        let transient = match &detail {
            // The reason is missing or unknown to this client, so fall back to the status code.
            Some(detail) if detail.reason() == ErrorReason::Unspecified => {
                detail.safe_to_retry && code == Code::Unavailable
            }
            Some(detail) => detail.safe_to_retry && status::is_transient(detail.reason()),
            None => code == Code::Unavailable,
        };
        Self(Box::new(Inner {
            code,
            message,
            reason: detail
                .as_ref()
                .map_or(ErrorReason::Unspecified, ErrorDetail::reason),
            detail,
            outcome: kind.outcome(outcome),
            transient,
            broken: false,
            is_applied: false,
            attempts: 1,
            request_id: None,
            endpoint: None,
            conflict: None,
            failed_keys: Vec::new(),
            source: None,
        }))
    }

    /// Creates the error for a bulk write of `total` keys. `failed` must not be empty.
    pub(crate) fn of_keys(failed: Vec<(Bytes, Self)>, total: usize) -> Self {
        let is_not_applied = |(_, error): &(_, Self)| error.outcome() == Some(Outcome::NotApplied);
        let outcome = if failed.len() == total && failed.iter().all(is_not_applied) {
            Outcome::NotApplied
        } else {
            Outcome::Unknown
        };
        let mut error = failed[0].1.clone().with_outcome(Some(outcome)).of(None);
        error.0.message = format!(
            "{} of {total} writes failed or were not sent: {}",
            failed.len(),
            error.0.message
        );
        error.0.failed_keys = failed;
        error
    }

    pub(crate) fn lock_lost(message: String) -> Self {
        let mut error = Self::local(Kind::Write, Code::FailedPrecondition, message);
        error.0.reason = ErrorReason::Conflict;
        error
    }

    /// Creates the error for a lock that another client still holds after `tries` attempts. `context` covers the value
    /// that the holder stored in the lock's key.
    pub(crate) fn lock_held(message: String, context: &Context, tries: u32) -> Self {
        let detail = ErrorDetail {
            reason: ErrorReason::KeyExists.into(),
            write_outcome: proto::WriteOutcome::NotApplied.into(),
            safe_to_retry: true,
            context: context.as_bytes().clone(),
            ..ErrorDetail::default()
        };
        Self::failed(Kind::Write, Code::FailedPrecondition, message, Some(detail))
            .after(tries, false)
    }

    /// Records that the stream delivered a message before it failed, which makes an authentication error retryable.
    ///
    /// A node ends a stream when the access token expires, and the client then reopens the stream with its current
    /// token. If the token was rejected before the first message, the failure is permanent.
    pub(crate) fn after_delivery(mut self) -> Self {
        self.0.transient |= self.0.code == Code::Unauthenticated;
        self
    }

    /// Sets the outcome of an operation whose steps have different outcomes.
    pub(crate) fn with_outcome(mut self, outcome: Option<Outcome>) -> Self {
        self.0.outcome = outcome;
        self
    }

    /// Replaces a message that describes one step instead of the caller's operation.
    pub(crate) fn with_message(mut self, message: impl Into<String>) -> Self {
        self.0.message = message.into();
        self
    }

    /// Attaches the request ID of the failed write.
    pub(crate) fn of(mut self, request_id: Option<RequestId>) -> Self {
        self.0.request_id = request_id;
        self
    }

    /// Makes the outcome unknown if the caller supplied the request ID (`is_resent`), because an earlier call may have
    /// applied the write. A failure that is final for every attempt keeps its outcome.
    pub(crate) fn after_earlier_call(mut self, is_resent: bool) -> Self {
        if is_resent && self.0.outcome.is_some() && !self.is_final() {
            self.0.outcome = Some(Outcome::Unknown);
        }
        self
    }

    /// Returns true if a rejection also covers earlier calls with the same request ID. If a node can't rule out an
    /// earlier call, it reports these rejections with an unknown outcome.
    fn is_final(&self) -> bool {
        match (self.0.code, &self.0.detail) {
            (Code::InvalidArgument, _)
            | (Code::NotFound | Code::Unimplemented | Code::FailedPrecondition, Some(_)) => true,
            // Without a field, `TooLarge` means that the bucket has reached its storage quota.
            (_, Some(detail)) => self.0.reason == ErrorReason::TooLarge && !detail.field.is_empty(),
            (_, None) => false,
        }
    }

    /// Turns the error of the last attempt into the error of the whole operation.
    pub(crate) fn after(mut self, attempts: u32, an_attempt_is_unknown: bool) -> Self {
        self.0.attempts = attempts;
        if an_attempt_is_unknown && self.0.outcome.is_some() {
            self.0.outcome = Some(Outcome::Unknown);
        }
        self
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let inner = &*self.0;
        write!(f, "{} [{}", inner.message, status::code_name(inner.code))?;
        if self.reason() != ErrorReason::Unspecified {
            let name = self.reason().as_str_name();
            write!(f, ", {}", name.trim_start_matches("ERROR_REASON_"))?;
        }
        match inner.outcome {
            Some(Outcome::NotApplied) => f.write_str(", not applied")?,
            Some(Outcome::Unknown) => f.write_str(", may have been applied")?,
            None => {}
        }
        if inner.attempts > 1 {
            write!(f, ", {} attempts", inner.attempts)?;
        }
        f.write_str("]")
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let inner = &*self.0;
        f.debug_struct("Error")
            .field("code", &inner.code)
            .field("message", &inner.message)
            .field("outcome", &inner.outcome)
            .field("attempts", &inner.attempts)
            .field("request_id", &inner.request_id)
            .field("endpoint", &inner.endpoint)
            .field("detail", &inner.detail)
            .field("conflict", &inner.conflict)
            .finish_non_exhaustive()
    }
}

impl std::error::Error for Error {
    fn source(&self) -> Option<&(dyn std::error::Error + 'static)> {
        self.0.source.as_ref().map(|status| status as _)
    }
}
