use std::collections::BTreeMap;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::value::RawValue;

use crate::unknown_fields::DEPTH_MAX;
use crate::{Value, finite};

/// The reason that a value could not be encoded or decoded.
pub type CodecError = Box<dyn std::error::Error + Send + Sync>;

/// Converts between your type and the values that a [`Bucket`](crate::Bucket) stores.
///
/// ```
/// use kindred_client::{Bucket, Client, Codec, CodecError, Value};
///
/// struct BigEndian;
///
/// impl Codec<u64> for BigEndian {
///     fn encode(&self, number: &u64) -> Result<Value, CodecError> {
///         Ok(Value::from(&number.to_be_bytes()))
///     }
///
///     fn decode(&self, value: &Value) -> Result<u64, CodecError> {
///         Ok(u64::from_be_bytes(value.data.as_ref().try_into()?))
///     }
/// }
///
/// fn offsets(client: &Client) -> Bucket<u64> {
///     client.bucket_with_codec("offsets", BigEndian)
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
        let text = serde_json::to_string(value)?;
        if text.contains("null") {
            finite::check(value)?;
        }
        Ok(Value::from(text.into_bytes()).with_content_type("application/json"))
    }

    fn decode(&self, value: &Value) -> Result<T, CodecError> {
        serde_json::from_slice(&value.data).map_err(|error| match field_of(&error, &value.data) {
            Some(path) => format!("{path}: {error}").into(),
            None => error.into(),
        })
    }
}

/// Stores bytes unchanged.
#[derive(Clone, Copy, Debug, Default)]
pub struct BytesCodec;

impl Codec<Vec<u8>> for BytesCodec {
    fn encode(&self, bytes: &Vec<u8>) -> Result<Value, CodecError> {
        Ok(bytes.as_slice().into())
    }

    fn decode(&self, value: &Value) -> Result<Vec<u8>, CodecError> {
        Ok(value.data.to_vec())
    }
}

/// Stores text as UTF-8. It rejects invalid text instead of replacing it.
#[derive(Clone, Copy, Debug, Default)]
pub struct TextCodec;

impl Codec<String> for TextCodec {
    fn encode(&self, text: &String) -> Result<Value, CodecError> {
        Ok(text.as_str().into())
    }

    fn decode(&self, value: &Value) -> Result<String, CodecError> {
        Ok(String::from_utf8(value.data.to_vec())?)
    }
}

/// Converts the line and column of an error to the path of a field. Returns `None` if the data isn't valid JSON.
fn field_of(error: &serde_json::Error, data: &[u8]) -> Option<String> {
    let line = data
        .split(|&byte| byte == b'\n')
        .nth(error.line().checked_sub(1)?)?;
    let position = line.as_ptr().wrapping_add(error.column());
    let mut text = serde_json::from_slice::<&RawValue>(data).ok()?.get();
    let mut path = String::from("$");
    for _ in 0..DEPTH_MAX {
        let fields = serde_json::from_str::<BTreeMap<String, &RawValue>>(text)
            .into_iter()
            .flatten();
        let items = serde_json::from_str::<Vec<&RawValue>>(text)
            .into_iter()
            .flatten()
            .enumerate();
        let mut children = fields
            .map(|(name, raw)| (format!(".{name}"), raw))
            .chain(items.map(|(index, raw)| (format!("[{index}]"), raw)));
        let Some((step, child)) = children.find(|(_, raw)| {
            let range = raw.get().as_bytes().as_ptr_range();
            (range.start..=range.end).contains(&position)
        }) else {
            break;
        };
        path += &step;
        text = child.get();
    }
    Some(path)
}
