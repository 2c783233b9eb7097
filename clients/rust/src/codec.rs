use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Value;

/// The reason that a value could not be encoded or decoded.
pub type CodecError = Box<dyn std::error::Error + Send + Sync>;

/// Converts between your type and the values that a [`Bucket`](crate::Bucket) stores.
///
/// ```
/// use kindred_client::{Bucket, Client, Codec, CodecError, Value};
///
/// struct Text;
///
/// impl Codec<String> for Text {
///     fn encode(&self, text: &String) -> Result<Value, CodecError> {
///         Ok(Value::from(text.as_str()).with_content_type("text/plain"))
///     }
///
///     fn decode(&self, value: &Value) -> Result<String, CodecError> {
///         Ok(String::from_utf8(value.data.to_vec())?)
///     }
/// }
///
/// fn notes(client: &Client) -> Bucket<String> {
///     client.bucket_with_codec("notes", Text)
/// }
/// ```
pub trait Codec<T>: Send + Sync + 'static {
    /// Returns the value to store.
    fn encode(&self, value: &T) -> Result<Value, CodecError>;

    /// Parses a stored value.
    fn decode(&self, value: &Value) -> Result<T, CodecError>;
}

/// The default codec. It uses serde to store values as JSON, with the content type `application/json`.
#[derive(Clone, Copy, Debug, Default)]
pub struct JsonCodec;

impl<T: Serialize + DeserializeOwned> Codec<T> for JsonCodec {
    fn encode(&self, value: &T) -> Result<Value, CodecError> {
        Ok(Value::from(serde_json::to_vec(value)?).with_content_type("application/json"))
    }

    fn decode(&self, value: &Value) -> Result<T, CodecError> {
        Ok(serde_json::from_slice(&value.data)?)
    }
}
