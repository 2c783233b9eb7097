//! An in-memory Kindred node for your tests. Enable it with `cargo add --dev kindred-db-client --features testing`.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::sync::{Mutex, PoisonError, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value as Json;
use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::error::Kind;
use crate::{Client, Code, Error, Value};

/// The time limit for anything that the server does. It is generous, because it only has to catch a server that hangs.
const RESPONSE_WITHIN: Duration = Duration::from_secs(60);
const EXIT_WITHIN: Duration = Duration::from_secs(5);

/// One in-memory node on a free loopback port. It stops when it is dropped, or when the test process exits.
///
/// ```no_run
/// use std::time::Duration;
///
/// use kindred_client::testing::TestServer;
///
/// # async fn example() -> Result<(), kindred_client::Error> {
/// let server = TestServer::start().await?;
/// let sessions = server.client().bucket::<String>("default");
/// sessions.put("abc", &"Ann".to_owned()).ttl(Duration::from_secs(60)).await?;
/// server.advance_clock(Duration::from_secs(61)).await?;
/// assert_eq!(sessions.get("abc").await?, None);
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "the server stops when it is dropped"]
pub struct TestServer {
    endpoint: String,
    client: Client,
    process: Mutex<Process>,
}

impl TestServer {
    /// Runs the executable at `KINDRED_BIN`, or else `kindred` from `PATH`, and waits until it serves requests.
    pub async fn start() -> Result<Self, Error> {
        let program = std::env::var_os("KINDRED_BIN").filter(|path| !path.is_empty());
        Self::start_with(Command::new(program.unwrap_or_else(|| "kindred".into()))).await
    }

    /// Works like [`start`](Self::start), but uses `kindred` as the command, such as `npx kindred`.
    pub async fn start_with(mut kindred: Command) -> Result<Self, Error> {
        kindred
            .arg("test-server")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        let mut child = kindred.spawn().map_err(|error| {
            failed(format!(
                "can't run {}: {error}. Install Kindred so that `kindred` is on PATH, or set KINDRED_BIN to bin/kindred.js in a checkout",
                kindred.get_program().display()
            ))
        })?;
        let (readers, waiting) = mpsc::channel();
        let (errors, written) = oneshot::channel();
        if let (Some(stdout), Some(mut stderr)) = (child.stdout.take(), child.stderr.take()) {
            thread::spawn(move || deliver_lines(stdout, waiting));
            thread::spawn(move || {
                let mut bytes = Vec::new();
                let read = stderr.read_to_end(&mut bytes);
                // The receiver is gone if the server started.
                let _ = errors.send(read.map(|_| bytes));
            });
        }
        let process = Process { child, readers };
        let ready = response(process.next_line()).await;
        let Some(endpoint) = ready.as_ref().and_then(|ready| ready["endpoint"].as_str()) else {
            drop(process);
            let stderr = match timeout(EXIT_WITHIN, written).await {
                Ok(Ok(Ok(bytes))) => String::from_utf8_lossy(&bytes).trim().to_owned(),
                _ => "its error output is unavailable".to_owned(),
            };
            return Err(failed(format!("the test server didn't start: {stderr}")));
        };
        Ok(Self {
            endpoint: endpoint.to_owned(),
            client: Client::builder([endpoint])
                .timeout(RESPONSE_WITHIN)
                .connect()
                .await?,
            process: Mutex::new(process),
        })
    }

    /// Returns the node's address in the form `host:port`.
    #[must_use]
    pub fn endpoint(&self) -> &str {
        &self.endpoint
    }

    /// Returns a connected client.
    #[must_use]
    pub fn client(&self) -> &Client {
        &self.client
    }

    /// Moves the node's clock forward, so that keys expire without waiting.
    pub async fn advance_clock(&self, by: Duration) -> Result<(), Error> {
        let line = {
            let mut process = self.process.lock().unwrap_or_else(PoisonError::into_inner);
            if let Some(stdin) = &mut process.child.stdin {
                writeln!(stdin, r#"{{"advanceMs":{}}}"#, by.as_millis())
                    .map_err(|error| failed(format!("the test server has stopped: {error}")))?;
            }
            process.next_line()
        };
        match response(line).await {
            Some(reply) if reply["ok"] == true => Ok(()),
            Some(reply) => Err(failed(format!(
                "can't advance the clock: {}",
                reply["error"]
            ))),
            None => Err(failed("the test server didn't respond".to_owned())),
        }
    }

    /// Replaces the key's value with siblings, as if several clients had written these values concurrently. Fails if
    /// the bucket doesn't keep siblings.
    pub async fn create_siblings<V: Into<Value>>(
        &self,
        bucket: &str,
        key: impl AsRef<[u8]>,
        values: impl IntoIterator<Item = V>,
    ) -> Result<(), Error> {
        let seen = self.client.get(bucket, key.as_ref()).await?;
        for (earlier, value) in (0..).zip(values) {
            let put = self.client.put(bucket, key.as_ref(), value);
            if put.context(seen.context()).await?.versions_held <= earlier {
                let message = format!(
                    "bucket {bucket:?} doesn't keep siblings: use the conflict policy Siblings"
                );
                return Err(failed(message));
            }
        }
        Ok(())
    }
}

#[derive(Debug)]
struct Process {
    child: Child,
    /// The callers that are waiting for a line of output, in the order of their requests.
    readers: mpsc::Sender<oneshot::Sender<String>>,
}

impl Process {
    fn next_line(&self) -> oneshot::Receiver<String> {
        let (reader, line) = oneshot::channel();
        // If the output has ended, the reader is dropped, and `line` reports that.
        let _ = self.readers.send(reader);
        line
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // The server exits when its input ends. Unlike a signal, this also works through a wrapper such as npx.
        self.child.stdin = None;
        let began = Instant::now();
        while matches!(self.child.try_wait(), Ok(None)) && began.elapsed() < EXIT_WITHIN {
            thread::sleep(Duration::from_millis(5));
        }
        // A destructor can't report a failure, and both calls are harmless if the server has exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn deliver_lines(stdout: ChildStdout, readers: mpsc::Receiver<oneshot::Sender<String>>) {
    for (line, reader) in BufReader::new(stdout)
        .lines()
        .map_while(Result::ok)
        .zip(readers)
    {
        // The caller may have stopped waiting.
        let _ = reader.send(line);
    }
}

async fn response(line: oneshot::Receiver<String>) -> Option<Json> {
    serde_json::from_str(&timeout(RESPONSE_WITHIN, line).await.ok()?.ok()?).ok()
}

fn failed(message: String) -> Error {
    Error::local(Kind::Read, Code::FailedPrecondition, message)
}
