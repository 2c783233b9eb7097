//! The messages and stubs generated from `proto/kindred/v1`, exactly as they appear on the wire.
//!
//! Use them for RPCs that the client doesn't wrap. [`Client::transport`](crate::Client::transport) returns a connection
//! for a stub. The documentation comes from the proto files. Messages gain fields as the protocol grows, so end their
//! struct literals with `..Default::default()`.
#![allow(
    missing_docs,
    rustdoc::all,
    unreachable_pub,
    clippy::all,
    clippy::pedantic
)]

include!("proto/kindred/v1/kindred.v1.rs");

/// The message in the `grpc-status-details-bin` trailer.
pub(crate) mod rpc {
    include!("proto/google/rpc/google.rpc.rs");
}
