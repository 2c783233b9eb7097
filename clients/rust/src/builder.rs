use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tonic::Code;

use crate::client::Inner;
use crate::connection::{Authorization, TokenSource};
use crate::endpoints::Endpoints;
use crate::error::{Error, Kind};
use crate::placement::Router;
use crate::resolver::Resolver;
use crate::{Client, ReadOptions, WriteOptions, request};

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
    attempts: u32,
    update_attempts: u32,
    read: ReadOptions,
    write: WriteOptions,
    resolvers: HashMap<String, Arc<dyn Resolver>>,
    token: Option<TokenSource>,
    direct_routing: bool,
    #[cfg(feature = "tls")]
    tls: Option<crate::ClientTlsConfig>,
}

impl ClientBuilder {
    pub(crate) fn new(endpoints: Vec<String>) -> Self {
        Self {
            endpoints,
            timeout: Duration::from_secs(5),
            attempts: 4,
            update_attempts: u32::MAX,
            read: ReadOptions::new(),
            write: WriteOptions::new(),
            resolvers: HashMap::new(),
            token: None,
            direct_routing: false,
            #[cfg(feature = "tls")]
            tls: None,
        }
    }

    /// Sets the time limit for an operation, including all retries. The default is 5 seconds. The server spends at most
    /// 10 seconds on one attempt.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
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
    pub fn read_options(mut self, options: ReadOptions) -> Self {
        self.read = options;
        self
    }

    /// Sets the default write options. Without them, writes use the bucket's settings.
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

    /// Encrypts connections and verifies the nodes' certificates. If the configuration has an identity (a certificate
    /// and key), the client authenticates with it.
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
    /// saves one network hop. It is off by default.
    pub fn direct_routing(mut self, on: bool) -> Self {
        self.direct_routing = on;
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
        let invalid = |message: String| Error::local(Kind::Read, Code::InvalidArgument, message);
        if self.endpoints.is_empty() {
            return Err(invalid("a client needs at least one endpoint".to_owned()));
        }
        let authorization = Authorization::new(self.token);
        authorization
            .value()
            .map_err(|status| invalid(status.message().to_owned()))?;
        #[cfg(feature = "tls")]
        let tls = self.tls;
        let connector = move |address: &str| {
            #[cfg(feature = "tls")]
            if let Some(tls) = &tls {
                return target("https", address)?.tls_config(tls.clone());
            }
            target("http", address)
        };
        let endpoints = Endpoints::new(self.endpoints, Box::new(connector), authorization)
            .map_err(|error| invalid(format!("invalid endpoint, expected host:port: {error}")))?;
        Ok(Client {
            inner: Arc::new(Inner {
                endpoints,
                router: self.direct_routing.then(Router::default),
                resolvers: self.resolvers,
                read: self.read,
                write: self.write,
                timeout: self.timeout,
                attempts: self.attempts,
                update_attempts: self.update_attempts,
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

/// Returns the connection settings for an address.
fn target(
    scheme: &str,
    address: &str,
) -> Result<tonic::transport::Endpoint, tonic::transport::Error> {
    Ok(
        tonic::transport::Endpoint::from_shared(format!("{scheme}://{address}"))?
            .connect_timeout(Duration::from_secs(2))
            .tcp_nodelay(true)
            .tcp_keepalive(Some(Duration::from_secs(30)))
            .http2_keep_alive_interval(Duration::from_secs(10))
            .keep_alive_timeout(Duration::from_secs(5))
            .keep_alive_while_idle(true)
            // Make the flow control window large enough for the responses to a full pipeline.
            .initial_stream_window_size(1024 * 1024)
            .initial_connection_window_size(4 * 1024 * 1024),
    )
}
