//! Reads the connection settings from the environment variables that the `kindred` command uses.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::{ClientBuilder, url};

/// How often a token file is read again. Kubernetes and Vault rotate token files while a program runs.
const TOKEN_FILE_REFRESH: Duration = Duration::from_secs(1);

/// Returns a builder with the settings in the variables that `lookup` provides.
pub(crate) fn builder(lookup: impl Fn(&str) -> Option<String>) -> Result<ClientBuilder, String> {
    let variable = |name: &str| lookup(name).filter(|value| !value.is_empty());
    let endpoint = variable("KINDRED_ENDPOINT");
    if endpoint.is_none() && variable("KINDRED_CLUSTER").is_some() {
        return Err("KINDRED_CLUSTER is set, but only the kindred command reads clusters.yaml: set KINDRED_ENDPOINT".to_owned());
    }
    let url = url::parse(endpoint.as_deref().unwrap_or("127.0.0.1:7400"))
        .map_err(|problem| format!("KINDRED_ENDPOINT: {problem}"))?;
    let mut builder = ClientBuilder::at(url);
    if let Some(region) = variable("KINDRED_REGION") {
        builder = builder.region(region);
    }
    if let Some(list) = variable("KINDRED_FAILOVER") {
        builder = builder.failover(list.split(',').map(str::trim));
    }
    let identity = match (variable("KINDRED_CERT"), variable("KINDRED_KEY")) {
        (Some(certificate), Some(key)) => Some((certificate, key)),
        (None, None) => None,
        _ => return Err("KINDRED_CERT and KINDRED_KEY must be set together".to_owned()),
    };
    let ca = variable("KINDRED_CA");
    if ca.is_some() || identity.is_some() {
        builder = with_tls(builder, ca, identity)?;
    }
    let Some(token) = variable("KINDRED_TOKEN") else {
        return Ok(builder);
    };
    Ok(match token.strip_prefix('@') {
        Some(path) => builder.token_source(token_file(path.to_owned())?),
        None => builder.token(valid_token(&token)?),
    })
}

#[cfg(feature = "tls")]
fn with_tls(
    builder: ClientBuilder,
    ca: Option<String>,
    identity: Option<(String, String)>,
) -> Result<ClientBuilder, String> {
    use crate::{Certificate, ClientTlsConfig, Identity};

    let pem = |name: &str, path: &str| match read(name, path)? {
        text if text.contains("-----BEGIN ") => Ok(text),
        _ => Err(format!("{name}: {path} is not a PEM file")),
    };
    let mut tls = match ca.filter(|ca| ca != "system") {
        Some(path) => {
            ClientTlsConfig::new().ca_certificate(Certificate::from_pem(pem("KINDRED_CA", &path)?))
        }
        None => ClientTlsConfig::new().with_native_roots(),
    };
    if let Some((certificate, key)) = identity {
        tls = tls.identity(Identity::from_pem(
            pem("KINDRED_CERT", &certificate)?,
            pem("KINDRED_KEY", &key)?,
        ));
    }
    Ok(builder.tls(tls))
}

#[cfg(not(feature = "tls"))]
fn with_tls(
    _: ClientBuilder,
    _: Option<String>,
    _: Option<(String, String)>,
) -> Result<ClientBuilder, String> {
    Err(crate::builder::needs_tls("KINDRED_CA or KINDRED_CERT"))
}

/// Reads the text file that the variable `name` refers to, without its byte order mark.
fn read(name: &str, path: &str) -> Result<String, String> {
    // The error message below quotes the path, so it must not be a private key.
    if path.contains("-----BEGIN") {
        return Err(format!(
            "{name} must be the path of a file, not its contents"
        ));
    }
    let expanded = match (path.strip_prefix("~/"), std::env::home_dir()) {
        (Some(rest), Some(directory)) => directory.join(rest),
        _ => path.into(),
    };
    match std::fs::read_to_string(expanded) {
        Ok(text) => Ok(text.trim_start_matches('\u{feff}').to_owned()),
        Err(error) => Err(format!("{name}: can't read {path}: {error}")),
    }
}

fn valid_token(text: &str) -> Result<String, String> {
    let token = text.trim_start_matches('\u{feff}').trim();
    if token.is_empty() || !token.chars().all(|c| c.is_ascii_graphic()) {
        return Err(
            "KINDRED_TOKEN: a token must be one line of ASCII characters without spaces".to_owned(),
        );
    }
    Ok(token.to_owned())
}

fn token_file(path: String) -> Result<impl Fn() -> String + Send + Sync, String> {
    let load = move || valid_token(&read("KINDRED_TOKEN", &path)?);
    let latest = Mutex::new((load()?, Instant::now()));
    Ok(move || {
        let (token, read_at) = &mut *latest.lock().unwrap_or_else(PoisonError::into_inner);
        if read_at.elapsed() >= TOKEN_FILE_REFRESH {
            *read_at = Instant::now();
            // The file may be briefly missing or empty during rotation. If so, keep the previous token.
            if let Ok(renewed) = load() {
                *token = renewed;
            }
        }
        token.clone()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(variables: &[(&str, &str)]) -> Result<ClientBuilder, String> {
        builder(|name| Some(variables.iter().find(|one| one.0 == name)?.1.to_owned()))
    }

    #[test]
    fn an_empty_variable_is_unset() {
        let builder = with(&[("KINDRED_ENDPOINT", ""), ("KINDRED_CA", "")]).unwrap();
        assert!(format!("{builder:?}").contains("127.0.0.1:7400"));
    }

    #[test]
    fn errors_name_the_variable() {
        for (name, value) in [
            ("KINDRED_CLUSTER", "production"),
            ("KINDRED_ENDPOINT", "redis://a"),
            ("KINDRED_CERT", "client.pem"),
            ("KINDRED_CA", "Cargo.toml"),
            ("KINDRED_TOKEN", "@missing"),
            ("KINDRED_TOKEN", "two words"),
        ] {
            let message = with(&[(name, value)]).unwrap_err();
            assert!(message.contains(name), "{message}");
        }
    }

    #[test]
    fn an_error_does_not_quote_a_private_key() {
        let message = read("KINDRED_KEY", "-----BEGIN PRIVATE KEY-----\nsecret").unwrap_err();
        assert_eq!(
            message,
            "KINDRED_KEY must be the path of a file, not its contents"
        );
    }

    #[test]
    fn a_token_file_may_come_from_windows() {
        let path = std::env::temp_dir().join(format!("kindred-token-{}", rand::random::<u64>()));
        std::fs::write(&path, "\u{feff}secret\r\n").unwrap();
        let source = token_file(path.to_str().unwrap().to_owned());
        std::fs::remove_file(path).unwrap();
        assert_eq!(source.unwrap()(), "secret");
    }
}
