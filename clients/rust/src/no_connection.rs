//! Turns the raw rustls and operating system errors that tonic returns into readable connection errors.

const CERTIFICATE: &str = "the certificate of the node";

/// The reason that one endpoint is not connected.
pub(crate) struct NoConnection<'a> {
    address: &'a str,
    text: String,
    /// True if the failure will persist until an operator fixes a certificate, a clock or the client's settings.
    is_mistake: bool,
}

impl<'a> NoConnection<'a> {
    /// `words` is the error of the last connection attempt, or `None` if no attempt has finished.
    pub(crate) fn new(address: &'a str, words: Option<&str>) -> Self {
        let words = words.unwrap_or("still connecting");
        let mistake = mistake(words);
        let is_mistake = mistake.is_some();
        let text = mistake.unwrap_or_else(|| match words {
            _ if words.starts_with("Connection refused") => "connection refused".to_owned(),
            _ if words.contains("failed to lookup address") => {
                "the host name cannot be resolved".to_owned()
            }
            _ => words.to_owned(),
        });
        Self {
            address,
            text,
            is_mistake,
        }
    }
}

/// Describes the TLS misconfiguration behind an error, or returns `None` if the error has another cause.
fn mistake(words: &str) -> Option<String> {
    // Keep the detail that rustls appends, such as "(600 seconds in future)".
    let how_long = || words.rfind('(').map_or("", |start| &words[start..]);
    let text = if words.contains("InvalidContentType") {
        "the port speaks plain text, and not TLS: remove the tls option, or enable TLS on the node"
            .to_owned()
    } else if words.contains("UnknownIssuer") || words.contains("BadSignature") {
        format!(
            "{CERTIFICATE} is signed by an authority that is not trusted here: pass the cluster's CA certificate as ca_certificate"
        )
    } else if words.contains("certificate expired") {
        format!(
            "{CERTIFICATE} has expired, or its authority has {}",
            how_long()
        )
    } else if words.contains("certificate not valid yet") {
        format!(
            "{CERTIFICATE} is not valid yet, or its authority is not: compare the clocks {}",
            how_long()
        )
    } else if let Some((_, hosts)) = words.split_once("certificate not valid for name ") {
        format!(
            "{CERTIFICATE} is for another host: connect to a host that the certificate lists (not {hosts})"
        )
    } else if words.contains("extended key usage") {
        format!("{CERTIFICATE} was made for another use, such as client authentication")
    } else {
        return None;
    };
    Some(text.trim_end().to_owned())
}

/// Summarizes the failures of all endpoints in one sentence, using the most informative reason.
pub(crate) fn sentence(problems: &[NoConnection<'_>]) -> String {
    let Some(told) = problems
        .iter()
        .find(|one| one.is_mistake)
        .or_else(|| problems.first())
    else {
        return "no connection".to_owned();
    };
    let others: Vec<&str> = problems
        .iter()
        .map(|one| one.address)
        .filter(|&address| address != told.address)
        .collect();
    let mut text = format!("no connection to {}: {}", told.address, told.text);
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
    fn mistakes_are_named() {
        for (words, text) in [
            (
                "received corrupt message of type InvalidContentType",
                "the port speaks plain text, and not TLS",
            ),
            (
                "invalid peer certificate: UnknownIssuer",
                "signed by an authority that is not trusted here",
            ),
            (
                "invalid peer certificate: certificate expired: verification time 2 (UNIX), but certificate is not valid after 1 (1 seconds ago)",
                "has expired, or its authority has (1 seconds ago)",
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
                "was made for another use",
            ),
        ] {
            let problem = NoConnection::new("a:1", Some(words));
            assert!(problem.is_mistake, "{words}");
            assert!(problem.text.contains(text), "{}", problem.text);
        }
    }

    #[test]
    fn of_several_endpoints_the_one_with_a_mistake_says_most() {
        let refused = Some("Connection refused (os error 111)");
        let expired = Some("invalid peer certificate: UnknownIssuer");
        let all = [
            NoConnection::new("a:1", refused),
            NoConnection::new("b:1", expired),
            NoConnection::new("c:1", None),
        ];
        let text = sentence(&all);
        assert!(
            text.starts_with("no connection to b:1: the certificate"),
            "{text}"
        );
        assert!(text.ends_with("; also unreachable: a:1, c:1"), "{text}");
        assert_eq!(
            sentence(&all[..1]),
            "no connection to a:1: connection refused"
        );
        assert_eq!(
            sentence(&all[2..]),
            "no connection to c:1: still connecting"
        );
    }
}
