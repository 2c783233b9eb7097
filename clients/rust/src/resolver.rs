use std::collections::BTreeSet;

use crate::{Value, Version};

/// Merges the siblings of a key into one value.
///
/// Any closure of type `Fn(&[Version]) -> Option<Value>` is a resolver. It receives at least two versions, sorted by
/// dot, which may include deletions. Returning `None` deletes the key. Two clients may resolve the same conflict
/// concurrently and then resolve each other's results, so the result should not depend on the order or grouping of the
/// versions.
///
/// ```
/// use kindred_client::{Resolver, Value, Version};
///
/// /// Keeps the longest value.
/// fn longest(versions: &[Version]) -> Option<Value> {
///     let values = versions.iter().filter_map(|version| version.value.as_ref());
///     values.max_by_key(|value| (value.data.len(), &value.data)).cloned()
/// }
/// # fn takes(_: impl Resolver) {}
/// # takes(longest);
/// ```
pub trait Resolver: Send + Sync + 'static {
    /// Returns the merged value, or `None` to delete the key.
    fn resolve(&self, versions: &[Version]) -> Option<Value>;
}

impl<F> Resolver for F
where
    F: Fn(&[Version]) -> Option<Value> + Send + Sync + 'static,
{
    fn resolve(&self, versions: &[Version]) -> Option<Value> {
        self(versions)
    }
}

/// Keeps the version with the latest timestamp, breaking ties by dot. The timestamps come from the nodes' clocks. The
/// other writes are lost.
#[must_use]
pub fn last_writer(versions: &[Version]) -> Option<Value> {
    versions
        .iter()
        .max_by_key(|version| (version.stamp.written_at, version.stamp.dot))?
        .value
        .clone()
}

/// Keeps the most recently written value. It is a resolver for a typed [`Bucket`](crate::Bucket::resolver). The other
/// writes are lost.
///
/// # Panics
///
/// Panics if `values` is empty. A bucket always passes at least one value.
#[must_use]
pub fn last_value<T>(mut values: Vec<T>) -> T {
    values
        .pop()
        .expect("a resolver receives at least one value")
}

/// Returns a resolver that takes the union of values that encode sets. A deletion counts as an empty set. An element
/// that one writer removed reappears if a concurrent writer still had it.
///
/// ```
/// use std::collections::BTreeSet;
///
/// use kindred_client::{Value, union};
///
/// let carts = union(
///     |value: &Value| -> BTreeSet<String> {
///         let text = String::from_utf8_lossy(&value.data);
///         text.lines().map(str::to_owned).collect()
///     },
///     |items: BTreeSet<String>| Vec::from_iter(items).join("\n").into(),
/// );
/// # fn takes(_: impl kindred_client::Resolver) {}
/// # takes(carts);
/// ```
pub fn union<T, D, E>(decode: D, encode: E) -> impl Resolver
where
    T: Ord,
    D: Fn(&Value) -> BTreeSet<T> + Send + Sync + 'static,
    E: Fn(BTreeSet<T>) -> Value + Send + Sync + 'static,
{
    move |versions: &[Version]| {
        let values = versions.iter().filter_map(|version| version.value.as_ref());
        Some(encode(values.flat_map(&decode).collect()))
    }
}

#[cfg(test)]
mod tests {
    use std::time::{Duration, SystemTime};

    use super::*;
    use crate::{Dot, Stamp, VectorClock};

    fn version(value: Option<&str>, written_at_s: u64, replica: u64) -> Version {
        Version {
            value: value.map(Value::from),
            stamp: Stamp {
                dot: Dot {
                    replica,
                    epoch: 1,
                    counter: 1,
                },
                clock: VectorClock::default(),
                written_at: SystemTime::UNIX_EPOCH + Duration::from_secs(written_at_s),
                expire_time: None,
            },
        }
    }

    #[test]
    fn the_last_writer_wins_and_the_dot_breaks_ties() {
        let early = version(Some("early"), 1, 9);
        let late = version(Some("late"), 2, 1);
        let tie = version(Some("tie"), 2, 2);
        assert_eq!(
            last_writer(&[early.clone(), late.clone()]),
            Some("late".into())
        );
        assert_eq!(
            last_writer(&[tie.clone(), late.clone(), early]),
            Some("tie".into())
        );
        assert_eq!(last_writer(&[late, tie, version(None, 3, 1)]), None);
    }

    #[test]
    fn union_keeps_the_elements_of_all_versions() {
        let letters = union(
            |value: &Value| value.data.iter().copied().collect(),
            |letters: BTreeSet<u8>| Value::new(Vec::from_iter(letters)),
        );
        let versions = [
            version(Some("ca"), 1, 1),
            version(None, 2, 2),
            version(Some("ab"), 3, 3),
        ];
        assert_eq!(letters.resolve(&versions), Some("abc".into()));
        assert_eq!(letters.resolve(&versions[1..2]), Some("".into()));
    }
}
