use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tonic::Code;

use crate::client::Inner;
use crate::connection::{Authorization, STREAM_WINDOW_BYTES, TokenSource};
use crate::endpoints::{Endpoints, Settings};
use crate::error::{Error, Kind};
use crate::regions::RegionOptions;
use crate::resolver::Resolver;
use crate::runtimes::Runtimes;
use crate::trace::TraceSource;
use crate::update_queue::UpdateQueue;
use crate::url::{self, Url};
use crate::{Client, ReadOptions, WriteOptions, environment, request};

/// Configures and creates a [`Client`].
///
/// ```no_run
/// use std::time::Duration;
///
/// use kindred_client::{Client, ConsistencyLevel, ReadOptions, last_writer};
///
/// # async fn example() -> Result<(), kindred_client::Error> {
/// let client = Client::builder(["127.0.0.1:7400", "127.0.0.1:7401"])
///     .timeout(Duration::from_secs(2))
///     .read_options(ReadOptions::new().consistency(ConsistencyLevel::One))
///     .resolver("profiles", last_writer)
///     .connect()
///     .await?;
/// # let _ = client;
/// # Ok(())
/// # }
/// ```
#[must_use = "a builder does nothing until you call `connect` or `connect_lazy`"]
pub struct ClientBuilder {
    endpoints: Vec<String>,
    timeout: Duration,
    grace: Duration,
    attempts: u32,
    update_attempts: u32,
    read: ReadOptions,
    write: WriteOptions,
    resolvers: HashMap<String, Arc<dyn Resolver>>,
    token: Option<TokenSource>,
    direct_routing: Option<bool>,
    batching: Option<bool>,
    trace_source: Option<TraceSource>,
    pub(crate) regions: RegionOptions,
    allow_plaintext_token: bool,
    /// True if a `kindreds://` URL asked for TLS.
    requires_tls: bool,
    #[cfg(feature = "tls")]
    tls: Option<crate::ClientTlsConfig>,
}

impl Client {
    /// Connects to the cluster at a [URL](ClientBuilder::from_url), such as `kindred://a:7400,b:7400`.
    pub async fn from_url(url: &str) -> Result<Self, Error> {
        ClientBuilder::from_url(url)?.connect().await
    }

    /// Connects to the cluster that the [environment variables](ClientBuilder::from_env) describe.
    pub async fn from_env() -> Result<Self, Error> {
        ClientBuilder::from_env()?.connect().await
    }
}

impl ClientBuilder {
    /// Returns a builder for a URL such as `kindred://a:7400,b:7400`, or for a list such as `a:7400,b:7400`. In a URL,
    /// the port defaults to 7400, and a query such as `?region=eu&failover=us` sets those two options.
    ///
    /// A `kindreds://` URL requires the `tls` feature. It uses TLS with the system's CAs, unless you pass another
    /// configuration to `ClientBuilder::tls`.
    pub fn from_url(url: &str) -> Result<Self, Error> {
        url::parse(url).map(Self::at).map_err(invalid)
    }

    /// Returns a builder with the settings in the environment. Options that you set afterward take precedence.
    ///
    /// | Variable | Value |
    /// |---|---|
    /// | `KINDRED_ENDPOINT` | A [URL or a list of endpoints](Self::from_url). The default is `127.0.0.1:7400`. |
    /// | `KINDRED_CA` | The CA certificate file, or `system` for the system's CAs. It requires the `tls` feature. |
    /// | `KINDRED_CERT`, `KINDRED_KEY` | The client's certificate and key files. They require the `tls` feature. |
    /// | `KINDRED_TOKEN` | An access token, or `@FILE`. The client picks up changes to the file. |
    /// | `KINDRED_REGION`, `KINDRED_FAILOVER` | The [region](Self::region), and a comma-separated [failover](Self::failover) list. |
    pub fn from_env() -> Result<Self, Error> {
        let lookup = |name: &str| Some(std::env::var_os(name)?.to_string_lossy().into_owned());
        environment::builder(lookup).map_err(invalid)
    }

    pub(crate) fn at(url: Url) -> Self {
        let mut builder = Self::new(url.endpoints).failover(url.failover);
        builder.requires_tls = url.is_tls;
        builder.regions.region = url.region;
        builder
    }

    pub(crate) fn new(endpoints: Vec<String>) -> Self {
        Self {
            endpoints,
            timeout: Duration::from_secs(5),
            grace: crate::call_window::GRACE,
            attempts: 4,
            update_attempts: u32::MAX,
            read: ReadOptions::new(),
            write: WriteOptions::new(),
            resolvers: HashMap::new(),
            token: None,
            direct_routing: None,
            batching: None,
            trace_source: None,
            regions: RegionOptions::default(),
            allow_plaintext_token: false,
            requires_tls: false,
            #[cfg(feature = "tls")]
            tls: None,
        }
    }

    /// Sets the time limit for an operation, including all retries. The default is 5 seconds, plus up to a minute in
    /// which the call waits for the client's other calls to succeed. The server spends at most 10 seconds on one attempt.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        (self.timeout, self.grace) = (timeout, Duration::ZERO);
        self
    }

    /// Sets the maximum number of attempts per operation. The default is 4.
    pub fn attempts(mut self, attempts: u32) -> Self {
        self.attempts = attempts.max(1);
        self
    }

    /// Limits how many times an [update](Client::update) retries its write or tries to merge siblings. By default, an
    /// update keeps trying until it reaches the [timeout](Self::timeout).
    pub fn update_attempts(mut self, attempts: u32) -> Self {
        self.update_attempts = attempts.max(1);
        self
    }

    /// Sets the default read options. Without them, reads use the bucket's settings.
    ///
    /// Default levels don't apply to linearizable buckets. A level other than `QUORUM` costs an extra round trip there.
    pub fn read_options(mut self, options: ReadOptions) -> Self {
        self.read = options;
        self
    }

    /// Sets the default write options. Without them, writes use the bucket's settings.
    ///
    /// Default levels, durability and handoff don't apply to linearizable buckets. A default that such a bucket doesn't
    /// support costs an extra round trip there.
    pub fn write_options(mut self, options: WriteOptions) -> Self {
        self.write = options;
        self
    }

    /// Sets the resolver that merges siblings during [updates](Client::update) in a bucket.
    pub fn resolver(mut self, bucket: impl Into<String>, resolver: impl Resolver) -> Self {
        let bucket = request::bucket_name(&bucket.into()).to_owned();
        self.resolvers.insert(bucket, Arc::new(resolver));
        self
    }

    /// Sends `authorization: Bearer TOKEN` with each call.
    pub fn token(self, token: impl Into<String>) -> Self {
        let token = token.into();
        self.token_source(move || token.clone())
    }

    /// Sets a function that supplies the [token](Self::token), so you can renew it at run time. The function runs on
    /// every call, so it must be fast. Pipelines also pick up the new token.
    pub fn token_source(mut self, source: impl Fn() -> String + Send + Sync + 'static) -> Self {
        self.token = Some(Arc::new(source));
        self
    }

    /// Turns off the warning that the client logs when it sends a token to another host without TLS. Use this option if
    /// the network is encrypted in another way, such as by a service mesh.
    pub fn allow_plaintext_token(mut self, on: bool) -> Self {
        self.allow_plaintext_token = on;
        self
    }

    /// Encrypts connections and verifies the nodes' certificates. If the configuration has an identity (a certificate
    /// and key), the client authenticates with it. The client trusts only the CAs in the configuration. To add the
    /// system's CAs, call `ClientTlsConfig::with_native_roots`.
    ///
    /// ```no_run
    /// use kindred_client::{Certificate, Client, ClientTlsConfig, Identity};
    ///
    /// # fn example() -> Result<(), Box<dyn std::error::Error>> {
    /// let tls = ClientTlsConfig::new()
    ///     .ca_certificate(Certificate::from_pem(std::fs::read("ca.pem")?))
    ///     .identity(Identity::from_pem(std::fs::read("client.pem")?, std::fs::read("client.key")?));
    /// let client = Client::builder(["kindred.example:7400"]).tls(tls).connect_lazy()?;
    /// # let _ = client;
    /// # Ok(())
    /// # }
    /// ```
    #[cfg(feature = "tls")]
    #[cfg_attr(docsrs, doc(cfg(feature = "tls")))]
    pub fn tls(mut self, config: crate::ClientTlsConfig) -> Self {
        self.tls = Some(config);
        self
    }

    /// Sends each operation directly to a replica of its key, even if that node is not a configured endpoint. This
    /// saves one network hop.
    ///
    /// If you don't set this option, the client discovers the other nodes only if the cluster recognizes its endpoints
    /// or permits it, and routes to replicas only if that keeps its batches large. With `false`, it uses only the
    /// configured endpoints, in round-robin order.
    pub fn direct_routing(mut self, on: bool) -> Self {
        self.direct_routing = Some(on);
        self
    }

    /// Turns automatic batching on or off. With batching, concurrent gets, writes and transactions share a
    /// stream to each node, which saves CPU time on both sides. No call waits for a batch to fill, and each call keeps
    /// its own deadline, retries and error.
    ///
    /// Batching is on by default unless [`attempts`](Self::attempts) is 1, because a call could then not be retried if
    /// its stream failed.
    pub fn batching(mut self, on: bool) -> Self {
        self.batching = Some(on);
        self
    }

    /// Sets a function that returns the caller's W3C trace context, so that the server continues the caller's trace.
    /// The client sends the map's `traceparent` and `tracestate` entries, which OpenTelemetry's propagator sets. It
    /// drops a value that is empty, longer than 512 characters or not printable ASCII.
    ///
    /// The function runs on the caller's task when an operation starts, and whenever a scan or watch opens a stream.
    /// Batched and pipelined operations each keep their own context.
    pub fn trace_context(
        mut self,
        source: impl Fn() -> HashMap<String, String> + Send + Sync + 'static,
    ) -> Self {
        self.trace_source = Some(Arc::new(source));
        self
    }

    /// Creates the client and waits until it has connected to one endpoint. Fails if no endpoint is reachable.
    pub async fn connect(self) -> Result<Client, Error> {
        let client = self.connect_lazy()?;
        client.transport().await?;
        Ok(client)
    }

    /// Creates the client without waiting. It connects in the background, and operations wait for the first connection.
    ///
    /// Fails if an endpoint is not in the form `host:port`, or if the token is not plain ASCII.
    ///
    /// # Panics
    ///
    /// Panics if called outside a tokio runtime.
    pub fn connect_lazy(self) -> Result<Client, Error> {
        let mut addresses = Vec::new();
        let mut regions = self.regions;
        let mut requires_tls = self.requires_tls;
        for entry in self.endpoints {
            if entry.contains("://") || entry.contains(',') {
                let url = url::parse(&entry).map_err(invalid)?;
                addresses.extend(url.endpoints);
                requires_tls |= url.is_tls;
                regions.region = regions.region.or(url.region);
                if regions.failover.is_empty() {
                    regions.failover = url.failover;
                }
            } else {
                addresses.push(entry);
            }
        }
        regions.check().map_err(invalid)?;
        if addresses.is_empty() {
            return Err(invalid("a client needs at least one endpoint".to_owned()));
        }
        if requires_tls && cfg!(not(feature = "tls")) {
            return Err(invalid(needs_tls("a kindreds:// URL")));
        }
        let warning = PlaintextWarning(AtomicBool::new(
            self.token.is_some() && !self.allow_plaintext_token,
        ));
        Authorization::new(self.token.clone())
            .value()
            .map_err(|status| invalid(status.message().to_owned()))?;
        #[cfg(feature = "tls")]
        let tls = self
            .tls
            .or_else(|| requires_tls.then(|| crate::ClientTlsConfig::new().with_native_roots()));
        let connector = move |address: &str| {
            #[cfg(feature = "tls")]
            if let Some(tls) = &tls {
                return target("https", address)?.tls_config(tls.clone());
            }
            if warning.is_due(address) {
                log::warn!(
                    "sending an access token to {address} without TLS: use a kindreds:// URL, or set allow_plaintext_token to turn off this warning"
                );
            }
            target("http", address)
        };
        let settings = Settings {
            connector: Box::new(connector),
            token: self.token,
            regions,
            timeout: self.timeout,
            direct_routing: self.direct_routing,
        };
        let endpoints = Endpoints::new(addresses, settings).map_err(|error| {
            let cause = crate::connection::innermost(&error);
            invalid(format!(
                "invalid endpoint or TLS settings (an endpoint must be host:port): {cause}"
            ))
        })?;
        Ok(Client {
            inner: Arc::new(Inner {
                runtimes: Runtimes::new(endpoints),
                batching: self.batching.unwrap_or(self.attempts > 1),
                trace_source: self.trace_source,
                resolvers: self.resolvers,
                read: self.read,
                write: self.write,
                timeout: self.timeout,
                grace: self.grace,
                attempts: self.attempts,
                update_attempts: self.update_attempts,
                updates: UpdateQueue::default(),
            }),
        })
    }
}

impl fmt::Debug for ClientBuilder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientBuilder")
            .field("endpoints", &self.endpoints)
            .field("timeout", &self.timeout)
            .field("attempts", &self.attempts)
            .finish_non_exhaustive()
    }
}

fn invalid(message: String) -> Error {
    Error::local(Kind::Read, Code::InvalidArgument, message)
}

pub(crate) fn needs_tls(setting: &str) -> String {
    format!("{setting} requires the tls feature: run `cargo add kindred-db-client --features tls`")
}

/// Holds true while the client has yet to warn about sending its token without TLS.
struct PlaintextWarning(AtomicBool);

impl PlaintextWarning {
    fn is_due(&self, address: &str) -> bool {
        !url::is_loopback(address) && self.0.swap(false, Ordering::Relaxed)
    }
}

/// Returns the connection settings for an address.
fn target(
    scheme: &str,
    address: &str,
) -> Result<tonic::transport::Endpoint, tonic::transport::Error> {
    Ok(
        tonic::transport::Endpoint::from_shared(format!("{scheme}://{address}"))?
            .http2_keep_alive_interval(Duration::from_secs(10))
            .keep_alive_timeout(Duration::from_secs(5))
            .keep_alive_while_idle(true)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(4 * 1024 * 1024),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_once_and_only_about_other_hosts() {
        let warning = PlaintextWarning(AtomicBool::new(true));
        let addresses = ["localhost:1", "127.0.0.2:1", "[::1]:1", "a:1", "b:1"];
        let due = addresses.map(|address| warning.is_due(address));
        assert_eq!(due, [false, false, false, true, false]);
    }

    #[cfg(not(feature = "tls"))]
    #[test]
    fn a_tls_url_requires_the_feature() {
        let builder = ClientBuilder::from_url("kindreds://127.0.0.1").unwrap();
        let error = builder.connect_lazy().unwrap_err();
        assert!(error.message().contains("--features tls"), "{error}");
    }
}
