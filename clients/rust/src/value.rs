use std::collections::BTreeMap;

use bytes::Bytes;

use crate::proto;

/// A stored value: its data, content type and metadata.
///
/// You can create a value from bytes or text:
///
/// ```
/// use kindred_client::Value;
///
/// let plain = Value::from("milk");
/// let described = Value::from(r#"["milk"]"#)
///     .with_content_type("application/json")
///     .with_metadata("written-by", "checkout");
/// assert_eq!(plain.data, "milk");
/// assert_eq!(described.metadata["written-by"], "checkout");
/// ```
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Value {
    /// The data, which can be any bytes. The limit is 1 MiB unless the bucket sets a lower one.
    pub data: Bytes,
    /// The type of the data, such as `application/json`. Kindred stores it but never interprets it.
    pub content_type: String,
    /// Name-value pairs that Kindred stores but never interprets. Together with the content type, they are limited to 4
    /// KiB.
    pub metadata: BTreeMap<String, String>,
}

impl Value {
    /// Creates a value with no content type or metadata.
    pub fn new(data: impl Into<Bytes>) -> Self {
        Self {
            data: data.into(),
            ..Self::default()
        }
    }

    /// Sets the content type.
    #[must_use]
    pub fn with_content_type(mut self, content_type: impl Into<String>) -> Self {
        self.content_type = content_type.into();
        self
    }

    /// Adds a metadata entry.
    #[must_use]
    pub fn with_metadata(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.metadata.insert(name.into(), value.into());
        self
    }
}

impl From<Bytes> for Value {
    fn from(data: Bytes) -> Self {
        Self::new(data)
    }
}

impl From<Vec<u8>> for Value {
    fn from(data: Vec<u8>) -> Self {
        Self::new(data)
    }
}

impl From<&[u8]> for Value {
    fn from(data: &[u8]) -> Self {
        Self::new(Bytes::copy_from_slice(data))
    }
}

impl<const N: usize> From<&[u8; N]> for Value {
    fn from(data: &[u8; N]) -> Self {
        data.as_slice().into()
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::new(text)
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        text.as_bytes().into()
    }
}

impl From<proto::Value> for Value {
    fn from(value: proto::Value) -> Self {
        Self {
            data: value.data,
            content_type: value.content_type,
            metadata: value.metadata,
        }
    }
}

impl From<Value> for proto::Value {
    fn from(value: Value) -> Self {
        Self {
            data: value.data,
            content_type: value.content_type,
            metadata: value.metadata,
        }
    }
}
