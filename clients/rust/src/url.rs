//! Parses connection strings: `kindred://a,b:7401`, `kindreds://a` or `a:7400,b:7400`.

use std::net::{IpAddr, Ipv6Addr};

use crate::regions::is_name;

const DEFAULT_PORT: u16 = 7400;

/// The endpoints in a connection string, each in the form `host:port`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Url {
    pub(crate) endpoints: Vec<String>,
    pub(crate) is_tls: bool,
    pub(crate) region: Option<String>,
    pub(crate) failover: Vec<String>,
}

/// Parses a connection string. The error never quotes user info or a query, because they may contain a secret.
pub(crate) fn parse(text: &str) -> Result<Url, String> {
    if text.contains('@') {
        return Err(
            "a URL can't contain a user name or password: use the token option or KINDRED_TOKEN"
                .to_owned(),
        );
    }
    let mut url = Url::default();
    let text = match text.trim().split_once('?') {
        Some((rest, query)) if rest.contains("://") && read_query(query, &mut url) => rest,
        _ => text,
    };
    let (scheme, hosts) = match text.trim().split_once("://") {
        Some((scheme, rest)) => (
            Some(scheme.to_lowercase()),
            rest.strip_suffix('/').unwrap_or(rest),
        ),
        None => (None, text),
    };
    if !matches!(scheme.as_deref(), None | Some("kindred" | "kindreds")) {
        return Err("a URL must start with kindred://, or with kindreds:// for TLS".to_owned());
    }
    if hosts.contains(['/', '?', '#']) {
        return Err(
            "a URL can't have a path or a query, except ?region=eu&failover=us: use the form kindred://a:7400,b:7400".to_owned(),
        );
    }
    let default_port = scheme.is_some().then_some(DEFAULT_PORT);
    let endpoints = hosts.split(',').map(str::trim).map(|one| {
        endpoint(one, default_port).ok_or_else(|| {
            format!("invalid endpoint {one:?}: use host:port, such as 127.0.0.1:7400 or [::1]:7400")
        })
    });
    Ok(Url {
        endpoints: endpoints.collect::<Result<_, _>>()?,
        is_tls: scheme.as_deref() == Some("kindreds"),
        ..url
    })
}

/// Returns false unless the query sets only the region and the failover list.
fn read_query(query: &str, url: &mut Url) -> bool {
    query
        .split('&')
        .all(|parameter| match parameter.split_once('=') {
            Some(("region", name)) => {
                is_name(name) && url.region.replace(name.to_owned()).is_none()
            }
            Some(("failover", list)) => {
                url.failover.extend(list.split(',').map(str::to_owned));
                list.split(',').all(is_name)
            }
            _ => false,
        })
}

fn endpoint(text: &str, default_port: Option<u16>) -> Option<String> {
    let (host, port) = split_port(text);
    let port = match port {
        Some(port) if port.starts_with('+') => return None,
        Some(port) => port.parse().ok().filter(|&port| port != 0)?,
        None => default_port?,
    };
    let is_valid = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']')?.parse::<Ipv6Addr>().is_ok(),
        None => {
            !host.is_empty()
                && host
                    .chars()
                    .all(|c| c.is_ascii_alphanumeric() || "-._".contains(c))
        }
    };
    is_valid.then(|| format!("{host}:{port}"))
}

fn split_port(address: &str) -> (&str, Option<&str>) {
    match address.rsplit_once(':') {
        Some((host, port)) if !address.ends_with(']') => (host, Some(port)),
        _ => (address, None),
    }
}

/// Returns true if traffic to this `host:port` stays on the machine.
pub(crate) fn is_loopback(address: &str) -> bool {
    let host = split_port(address).0.trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost")
        || host
            .parse::<IpAddr>()
            .is_ok_and(|ip| ip.to_canonical().is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_urls_and_bare_lists() {
        for (text, endpoints, is_tls) in [
            ("kindred://a", "a:7400", false),
            (" kindreds://a:1 , b/ ", "a:1 b:7400", true),
            ("KINDRED://[::1],[::1]:2", "[::1]:7400 [::1]:2", false),
            ("a:1, b:2", "a:1 b:2", false),
        ] {
            let endpoints = endpoints.split(' ').map(str::to_owned).collect();
            assert_eq!(
                parse(text),
                Ok(Url {
                    endpoints,
                    is_tls,
                    ..Url::default()
                })
            );
        }
    }

    #[test]
    fn rejects_other_forms_without_quoting_secrets() {
        for (text, advice) in [
            ("kindred://ann:secret@a", "KINDRED_TOKEN"),
            ("kindred://a?token=secret", "a path or a query"),
            ("kindred://a/carts", "a path or a query"),
            ("redis://a", "must start with kindred://"),
            ("", "host:port"),
            ("a", "host:port"),
            ("kindred://", "host:port"),
            ("kindred://a,,b", "host:port"),
            ("kindred://::1", "[::1]:7400"),
            ("kindred://a:0", "host:port"),
            ("kindred://a:65536", "host:port"),
        ] {
            let message = parse(text).unwrap_err();
            assert!(message.contains(advice), "{text}: {message}");
            assert!(!message.contains("secret"), "{message}");
        }
    }
}
