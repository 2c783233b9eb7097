//! Turns the raw rustls and operating system errors that tonic returns into readable connection errors.

const CERTIFICATE: &str = "the certificate of the node";

/// The reason that one endpoint is not connected.
pub(crate) struct NoConnection<'a> {
    address: &'a str,
    text: String,
    /// True if the failure will persist until an operator fixes a certificate, a clock or the client's settings.
    is_misconfigured: bool,
}

impl<'a> NoConnection<'a> {
    /// Describes why `address` is not connected. `cause` is the error from the last connection attempt, or `None` if no
    /// attempt has finished.
    pub(crate) fn new(address: &'a str, cause: Option<&str>) -> Self {
        let cause = cause.unwrap_or("still connecting");
        let misconfiguration = misconfiguration(cause);
        let is_misconfigured = misconfiguration.is_some();
        let text = misconfiguration.unwrap_or_else(|| match cause {
            _ if cause.starts_with("Connection refused") => "connection refused".to_owned(),
            _ if cause.contains("failed to lookup address") => {
                "the host name cannot be resolved".to_owned()
            }
            _ => cause.to_owned(),
        });
        Self {
            address,
            text,
            is_misconfigured,
        }
    }
}

/// Describes the TLS misconfiguration behind an error, or returns `None` if the error has another cause.
fn misconfiguration(cause: &str) -> Option<String> {
    // Keep the detail that rustls appends, such as "(600 seconds in future)".
    let how_long = || cause.rfind('(').map_or("", |start| &cause[start..]);
    let text = if cause.contains("InvalidContentType") {
        "the port uses plaintext instead of TLS: use kindred:// without TLS settings, or enable TLS on the node"
            .to_owned()
    } else if cause.contains("UnknownIssuer") || cause.contains("BadSignature") {
        format!(
            "{CERTIFICATE} is signed by an untrusted certificate authority: pass the cluster's CA certificate as ca_certificate"
        )
    } else if cause.contains("certificate expired") {
        format!(
            "{CERTIFICATE} has expired, or its CA has expired {}",
            how_long()
        )
    } else if cause.contains("certificate not valid yet") {
        format!(
            "{CERTIFICATE} is not valid yet, or its CA is not valid yet: compare the clocks {}",
            how_long()
        )
    } else if let Some((_, hosts)) = cause.split_once("certificate not valid for name ") {
        format!(
            "{CERTIFICATE} is for another host: connect to a host that the certificate lists (not {hosts})"
        )
    } else if cause.contains("extended key usage") {
        format!("{CERTIFICATE} was issued for another purpose, such as client authentication")
    } else {
        return None;
    };
    Some(text.trim_end().to_owned())
}

/// Summarizes the failures of all endpoints in one sentence, using the most informative reason.
pub(crate) fn summarize(problems: &[NoConnection<'_>]) -> String {
    let Some(primary) = problems
        .iter()
        .find(|one| one.is_misconfigured)
        .or_else(|| problems.first())
    else {
        return "no connection".to_owned();
    };
    let others: Vec<&str> = problems
        .iter()
        .map(|one| one.address)
        .filter(|&address| address != primary.address)
        .collect();
    let mut text = format!("no connection to {}: {}", primary.address, primary.text);
    if !others.is_empty() {
        text = format!("{text}; also unreachable: {}", others.join(", "));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// These strings are copied from rustls. `clients/conformance` tests the real errors.
    #[test]
    fn describes_tls_misconfigurations() {
        for (cause, text) in [
            (
                "received corrupt message of type InvalidContentType",
                "the port uses plaintext instead of TLS",
            ),
            (
                "invalid peer certificate: UnknownIssuer",
                "signed by an untrusted certificate authority",
            ),
            (
                "invalid peer certificate: certificate expired: verification time 2 (UNIX), but certificate is not valid after 1 (1 seconds ago)",
                "has expired, or its CA has expired (1 seconds ago)",
            ),
            (
                "invalid peer certificate: certificate not valid yet: verification time 1 (UNIX), but certificate is not valid before 601 (600 seconds in future)",
                "compare the clocks (600 seconds in future)",
            ),
            (
                "invalid peer certificate: certificate not valid for name \"a\"; certificate is only valid for DnsName(\"b\")",
                "(not \"a\"; certificate is only valid for DnsName(\"b\"))",
            ),
            (
                "invalid peer certificate: certificate does not allow extended key usage for server authentication",
                "was issued for another purpose",
            ),
        ] {
            let problem = NoConnection::new("a:1", Some(cause));
            assert!(problem.is_misconfigured, "{cause}");
            assert!(problem.text.contains(text), "{}", problem.text);
        }
    }

    #[test]
    fn summary_prefers_a_misconfigured_endpoint() {
        let refused = Some("Connection refused (os error 111)");
        let expired = Some("invalid peer certificate: UnknownIssuer");
        let all = [
            NoConnection::new("a:1", refused),
            NoConnection::new("b:1", expired),
            NoConnection::new("c:1", None),
        ];
        let text = summarize(&all);
        assert!(
            text.starts_with("no connection to b:1: the certificate"),
            "{text}"
        );
        assert!(text.ends_with("; also unreachable: a:1, c:1"), "{text}");
        assert_eq!(
            summarize(&all[..1]),
            "no connection to a:1: connection refused"
        );
        assert_eq!(
            summarize(&all[2..]),
            "no connection to c:1: still connecting"
        );
    }
}
