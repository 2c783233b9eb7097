//! A client for [Kindred](https://github.com/kindred-db/kindred), a Dynamo-style key-value store built on gRPC.
//!
//! A key holds one value, or several values that were written concurrently. Kindred keeps concurrent values as siblings
//! until a client resolves them. Every response includes a [`Context`]. Pass it to the next write to replace exactly
//! the versions that you have seen.
//!
//! ```no_run
//! use kindred_client::{Client, GetResult};
//!
//! # async fn example() -> Result<(), kindred_client::Error> {
//! let client = Client::from_url("kindred://127.0.0.1:7400,127.0.0.1:7401,127.0.0.1:7402").await?;
//!
//! match client.get("default", "cart").await? {
//!     GetResult::Found(found) => {
//!         let cart = [found.value.data.as_ref(), b", eggs"].concat();
//!         client.put("default", "cart", cart).context(&found.context).await?;
//!     }
//!     GetResult::Conflict(conflict) => {
//!         // Merge the versions, and put the result with `conflict.context`.
//!         println!("siblings: {:?}", conflict.versions);
//!     }
//!     GetResult::Absent(absent) => {
//!         client.put("default", "cart", "milk").context(&absent.context).await?;
//!     }
//! }
//! # Ok(())
//! # }
//! ```
//!
//! - [`Client::bucket`] stores your own types, and handles contexts and siblings for you.
//! - [`Client::update`] runs this read-modify-write cycle for you, and merges siblings with a [`Resolver`].
//! - [`Client::counter`], [`Client::set`] and similar methods access CRDTs, whose changes merge automatically.
//! - [`Client::lock`] and [`Put::only_if`] provide locks and conditional writes in linearizable buckets.
//! - [`Client::session`] guarantees read-your-writes and monotonic reads at any consistency level.
//! - [`Client::pipeline`] keeps many operations in flight on one stream.
//! - [`Client::batch_get`] and [`Client::batch_write`] send up to 1,000 items in one call.
//! - [`Client::scan`] lists keys, and [`Client::watch`] streams their changes.
//! - [`Bucket::mirror`] serves a range of keys from memory.
//! - [`Client::history`] shows who changed a key, and [`Client::revert`] undoes a change.
//! - [`ClientBuilder::direct_routing`] sends each request directly to a replica of its key.
//!
//! # Failures
//!
//! Every write has a random [`RequestId`], so that nodes can recognize a retry instead of applying it again. A busy
//! node can forget the ID of a replaced value within seconds, so retry promptly. The client retries transient failures
//! on a different endpoint each time, within the limits of [`ClientBuilder::timeout`] and [`ClientBuilder::attempts`].
//! If the operation still fails, it returns an [`Error`], whose [`outcome`](Error::outcome) indicates whether a write
//! was definitely not applied or may have been applied.
//!
//! To cancel an operation, drop its future. A write that was already sent may still be applied.
//!
//! # Features
//!
//! - `tls` (off by default) enables `ClientBuilder::tls` and `kindreds://` URLs, which encrypt connections with rustls.
//! - `testing` (off by default) enables `testing::TestServer`, which runs an in-memory node for your tests.

#![cfg_attr(docsrs, feature(doc_cfg))]

mod attempt;
mod backoff;
mod batch;
mod batch_call;
mod batcher;
mod batcher_stream;
mod bucket;
mod bucket_streams;
mod bucket_writes;
mod builder;
mod call_window;
mod client;
mod cluster_choice;
mod codec;
mod condition;
mod connection;
mod counter;
mod data_types;
mod defaults;
mod delete_range;
mod discovery_status;
mod ejection_policy;
mod endpoints;
mod ensure_bucket;
mod environment;
mod error;
mod exact;
mod failover_policy;
mod field;
mod finite;
mod history;
mod lease;
mod link;
mod listing;
mod lock;
mod members;
mod mirror;
mod mirror_copy;
mod monitor;
mod no_connection;
mod operation;
mod options;
mod pipeline;
mod placement;
pub mod proto;
mod regions;
mod request;
mod resolver;
mod results;
mod resumed;
mod retry;
mod revert;
mod runtimes;
mod scan;
mod session;
mod socket;
mod start_deadline;
mod status;
mod stream_pool;
#[cfg(feature = "testing")]
#[cfg_attr(docsrs, doc(cfg(feature = "testing")))]
pub mod testing;
#[cfg(test)]
mod tests;
mod trace;
mod transaction;
mod unknown_fields;
mod update;
mod update_queue;
mod update_reads;
mod updater;
mod uploads;
mod url;
mod value;
mod version;
mod watch;

pub use batch::{BatchGet, BatchResults, BatchWrite, Mutation};
pub use bucket::{Bucket, BucketPut, BucketUpdate};
pub use bucket_streams::{BucketEntries, BucketEvent, BucketEvents, BucketScan};
pub use bucket_writes::{BucketPutIfAbsent, BucketPutMany};
pub use builder::ClientBuilder;
pub use client::Client;
pub use codec::{BytesCodec, Codec, CodecError, JsonCodec, TextCodec};
pub use condition::{Compare, Compared, Condition, OnlyIf, Refused};
pub use connection::{Authorization, Transport};
pub use counter::{Counter, CounterState};
pub use data_types::{Extremum, Flag, Register, SharedSet};
pub use delete_range::DeletePrefixResult;
pub use ensure_bucket::EnsureBucket;
pub use error::{Error, Outcome, UnresolvedConflict};
pub use history::{GetHistory, History, HistoryEntry, Point};
pub use listing::Row;
pub use lock::{Acquire, Lock};
pub use mirror::{Mirror, MirrorChange};
pub use operation::{Batched, Delete, Expiry, Get, OperationFuture, Put, Stateless, Target, Touch};
pub use options::{ReadOptions, RequestId, Strength, WriteOptions};
pub use pipeline::Pipeline;
pub use placement::Placement;
pub use proto::get_history_response::Cut as HistoryCut;
pub use proto::{
    BlindWrite, ConflictMode, ConflictPolicy, ConsistencyLevel, Durability, ErrorDetail,
    ErrorReason, Handoff, RevertOutcome,
};
pub use resolver::{Resolver, last_value, last_writer, union};
pub use results::{
    Absent, Conflict, Found, GetResult, PutResult, ReadReport, TouchResult, WriteOutcome,
    WriteReport,
};
pub use revert::{Revert, RevertPrefix, Reverted, RevertedPrefix, SkippedKey};
pub use scan::{Entry, KeyState, Scan, ScanProgress, ScanResults};
pub use session::Session;
pub use tonic::Code;
#[cfg(feature = "tls")]
pub use tonic::transport::{Certificate, ClientTlsConfig, Identity};
pub use transaction::{NewCount, Snapshot, Transaction, TransactionResult};
pub use update::{Change, Update, Updated};
pub use value::Value;
pub use version::{Context, Dot, Stamp, VectorClock, Version};
pub use watch::{Watch, WatchEvent, WatchEvents};

/// Compiles the code in README.md as part of the doc tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
