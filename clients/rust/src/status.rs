//! Functions that inspect and build gRPC statuses.

use std::error::Error;

use bytes::Bytes;
use prost::Message as _;
use tonic::{Code, Status};

use crate::proto::{ErrorDetail, ErrorReason, ItemStatus, WriteOutcome, rpc};

/// Returns true if a retry, possibly on another node, may succeed.
pub(crate) fn is_transient(reason: ErrorReason) -> bool {
    matches!(
        reason,
        ErrorReason::NotEnoughReplicas
            | ErrorReason::QuorumTimeout
            | ErrorReason::ReplicaFailure
            | ErrorReason::ContextNotReached
            | ErrorReason::NodeOverloaded
            | ErrorReason::DiskFull
            | ErrorReason::NodeDraining
            | ErrorReason::StorageFailed
            | ErrorReason::RetryUnsafe
            | ErrorReason::Contention
    )
}

pub(crate) fn detail_of(status: &Status) -> Option<ErrorDetail> {
    rpc::Status::decode(status.details())
        .ok()?
        .details
        .into_iter()
        .find(|any| any.type_url.ends_with("/kindred.v1.ErrorDetail"))
        .and_then(|any| ErrorDetail::decode(any.value.as_slice()).ok())
}

/// Builds the status that a server would return for an operation on the wrong type of value. `context` covers the key's
/// current state.
pub(crate) fn type_mismatch(message: &str, context: Bytes) -> Status {
    let detail = ErrorDetail {
        reason: ErrorReason::TypeMismatch.into(),
        // The response to a write includes the current value only if the write was rejected, so nothing was applied.
        write_outcome: WriteOutcome::NotApplied.into(),
        safe_to_retry: true,
        context,
        ..ErrorDetail::default()
    };
    with_detail(Code::FailedPrecondition, message, &detail)
}

pub(crate) fn with_detail(code: Code, message: &str, detail: &ErrorDetail) -> Status {
    let status = rpc::Status {
        code: code.into(),
        message: message.to_owned(),
        details: vec![prost_types::Any {
            type_url: "type.googleapis.com/kindred.v1.ErrorDetail".to_owned(),
            value: detail.encode_to_vec(),
        }],
    };
    Status::with_details(code, message, status.encode_to_vec().into())
}

/// Converts the status of a pipeline operation to the status that a unary call would return.
pub(crate) fn of_item(item: ItemStatus) -> Status {
    let code = Code::from_i32(item.code);
    match &item.detail {
        Some(detail) => with_detail(code, &item.message, detail),
        None => Status::new(code, item.message),
    }
}

/// Returns true if the status was generated locally after a connection failure, and was not sent by a server.
pub(crate) fn is_broken_connection(status: &Status) -> bool {
    match status.code() {
        Code::Internal if is_unavailable_page(status) => true,
        Code::Unavailable | Code::Cancelled | Code::Internal => status.source().is_some(),
        // Don't require a source error here, because tonic provides none when a stream ends without a status.
        Code::Unknown => true,
        _ => false,
    }
}

/// Returns true if a proxy sent an error page with an HTTP status that gRPC maps to `UNAVAILABLE`. tonic maps the status
/// only if the response has no body, and otherwise fails to decode the page as a message.
fn is_unavailable_page(status: &Status) -> bool {
    let parts = status
        .message()
        .split_once("while receiving response with status: ");
    parts.is_some_and(|(_, http)| matches!(http.get(..3), Some("429" | "502" | "503" | "504")))
}

/// Returns true if the connection could not be established, so nothing was sent.
pub(crate) fn is_connect_error(status: &Status) -> bool {
    causes(status).any(<dyn Error>::is::<tonic::ConnectError>)
}

pub(crate) fn is_local_timeout(status: &Status) -> bool {
    causes(status).any(<dyn Error>::is::<tonic::TimeoutExpired>)
}

pub(crate) fn causes(status: &Status) -> impl Iterator<Item = &(dyn Error + 'static)> {
    std::iter::successors(Some(status as &(dyn Error + 'static)), |&error| {
        error.source()
    })
}

pub(crate) fn innermost(status: &Status) -> String {
    match causes(status).skip(1).last() {
        Some(cause) => cause.to_string(),
        None => status.message().to_owned(),
    }
}

/// Explains a failure that comes from a proxy.
pub(crate) fn hint(status: &Status) -> Option<&'static str> {
    let cause = innermost(status);
    // tonic reports the HTTP status in one of two messages, depending on whether the response has a body.
    if cause.contains("status code 413") || cause.contains("status: 413") {
        Some(
            "a proxy limits the size of requests, and counts a whole pipeline as one request; in nginx, set client_max_body_size 0",
        )
    } else if cause.contains("stream error received: unexpected internal error") {
        // nginx resets the stream instead if it has already sent the response headers.
        Some("if this was a pipeline through nginx, it may have exceeded client_max_body_size")
    } else {
        None
    }
}

/// Returns the code's name in the gRPC specification.
pub(crate) fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "CANCELLED",
        Code::Unknown => "UNKNOWN",
        Code::InvalidArgument => "INVALID_ARGUMENT",
        Code::DeadlineExceeded => "DEADLINE_EXCEEDED",
        Code::NotFound => "NOT_FOUND",
        Code::AlreadyExists => "ALREADY_EXISTS",
        Code::PermissionDenied => "PERMISSION_DENIED",
        Code::ResourceExhausted => "RESOURCE_EXHAUSTED",
        Code::FailedPrecondition => "FAILED_PRECONDITION",
        Code::Aborted => "ABORTED",
        Code::OutOfRange => "OUT_OF_RANGE",
        Code::Unimplemented => "UNIMPLEMENTED",
        Code::Internal => "INTERNAL",
        Code::Unavailable => "UNAVAILABLE",
        Code::DataLoss => "DATA_LOSS",
        Code::Unauthenticated => "UNAUTHENTICATED",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These messages are copied from tonic.
    #[test]
    fn a_size_limit_names_the_proxy_setting() {
        for message in [
            "stream error received: unexpected internal error encountered",
            "grpc-status header missing, mapped from HTTP status code 413",
            "protocol error: received message with invalid compression flag: 60 (valid flags are 0 and 1) while receiving response with status: 413 Payload Too Large",
        ] {
            let hint = hint(&Status::internal(message)).unwrap();
            assert!(hint.contains("client_max_body_size"));
        }
    }

    #[test]
    fn the_error_page_of_a_proxy_that_lost_its_node_is_a_broken_connection() {
        let page = |status| {
            Status::internal(format!(
                "protocol error: received message with invalid compression flag: 60 (valid flags are 0 and 1) while receiving response with status: {status}"
            ))
        };
        assert!(is_broken_connection(&page("502 Bad Gateway")));
        assert!(is_broken_connection(&page("503 Service Unavailable")));
        assert!(!is_broken_connection(&page("413 Payload Too Large")));
    }

    /// A new variant would break programs that match on every reason.
    #[test]
    fn no_reason_is_added() {
        assert!((32..1000).all(|number| ErrorReason::try_from(number).is_err()));
    }
}
