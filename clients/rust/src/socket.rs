//! Opens the client's TCP connections.

use std::io;
use std::net::{SocketAddr, ToSocketAddrs as _};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use hyper_util::client::legacy::connect::{HttpConnector, dns::Name};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _, Join, ReadBuf};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::sync::oneshot;
use tokio::time::timeout;
use tonic::codegen::StdError;
use tonic::transport::Uri;
use tower::{ServiceExt as _, service_fn};

/// This limit doesn't include the name lookup, which takes several seconds if a DNS server is silent.
const CONNECT_WITHIN: Duration = Duration::from_secs(2);
const TCP_KEEPALIVE: Duration = Duration::from_secs(30);

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// A server may wait for the client's settings before it sends its own, so the connection is used after this long.
const GREETING_WITHIN: Duration = Duration::from_secs(1);
const HTTP_PORT: &str = "the port serves HTTP/1 instead of gRPC, so it may be the node's HTTP port: use its client port (7400 by default)";
const CLOSED: &str = "the connection closed before the server responded: the node behind a proxy may be down, or the port may require TLS";

type Socket = TokioIo<Join<Reader, Writer>>;

pub(crate) async fn open(uri: Uri) -> Result<Socket, StdError> {
    open_counted(uri, Arc::default(), Arc::default()).await
}

/// Opens a socket that adds the bytes that it reads to `received`, and holds `guard` until it closes.
pub(crate) async fn open_counted(
    uri: Uri,
    received: Arc<AtomicUsize>,
    guard: Arc<()>,
) -> Result<Socket, StdError> {
    let is_plaintext = uri.scheme_str() == Some("http");
    let mut connector = HttpConnector::new_with_resolver(service_fn(look_up));
    connector.enforce_http(false);
    connector.set_nodelay(true);
    connector.set_keepalive(Some(TCP_KEEPALIVE));
    connector.set_connect_timeout(Some(CONNECT_WITHIN));
    let mut stream = connector.oneshot(uri).await?.into_inner();
    if is_plaintext {
        greet(&mut stream).await?;
    }
    let (half, writing) = stream.into_split();
    let reader = Reader {
        half,
        received,
        _guard: guard,
    };
    let writer = Writer {
        half: writing,
        sent_ahead: if is_plaintext { PREFACE.len() } else { 0 },
    };
    Ok(TokioIo::new(tokio::io::join(reader, writer)))
}

/// Sends the HTTP/2 preface and waits for the server. tonic doesn't wait, so it would send a write to a proxy whose node is
/// down, which makes the outcome unknown. Its errors also don't reveal a wrong protocol.
async fn greet(stream: &mut TcpStream) -> Result<(), &'static str> {
    stream.write_all(PREFACE).await.map_err(|_| CLOSED)?;
    let mut response = [0; 6];
    match timeout(GREETING_WITHIN, stream.peek(&mut response)).await {
        Ok(Ok(0) | Err(_)) => Err(CLOSED),
        _ if response == *b"HTTP/1" => Err(HTTP_PORT),
        _ => Ok(()),
    }
}

/// A lookup can't be canceled. It gets its own thread, because a runtime waits for its blocking tasks when it shuts down.
async fn look_up(name: Name) -> io::Result<std::vec::IntoIter<SocketAddr>> {
    let (sender, receiver) = oneshot::channel();
    std::thread::Builder::new().spawn(move || sender.send((name.as_str(), 0).to_socket_addrs()))?;
    receiver.await.map_err(io::Error::other)?
}

pub(crate) struct Reader {
    half: OwnedReadHalf,
    received: Arc<AtomicUsize>,
    _guard: Arc<()>,
}

impl AsyncRead for Reader {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.half).poll_read(context, buffer);
        self.received
            .fetch_add(buffer.filled().len() - before, Ordering::Relaxed);
        polled
    }
}

pub(crate) struct Writer {
    half: OwnedWriteHalf,
    /// The number of bytes to skip, because `greet` has already sent them.
    sent_ahead: usize,
}

impl AsyncWrite for Writer {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        data: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[io::IoSlice::new(data)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.sent_ahead == 0 {
            return Pin::new(&mut self.half).poll_write_vectored(context, parts);
        }
        let skipped = self
            .sent_ahead
            .min(parts.iter().map(|part| part.len()).sum());
        self.sent_ahead -= skipped;
        Poll::Ready(Ok(skipped))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.half).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.half).poll_shutdown(context)
    }
}
