//! Keeps the parts of a stored JSON value that the caller's type drops.
//!
//! This is a three-way merge. The base is a stored value after a round trip through the type. Whatever differs between
//! the base and the result of an update is the caller's change, and everything else comes from the stored value.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::ser::{Error as _, Serialize, Serializer};
use serde_json::value::RawValue;

use crate::{Codec, CodecError, Value};

/// The number of decimal digits that an `f64` always keeps.
const FLOAT_DIGITS: usize = 15;
/// Limits how many items of an array are compared with each stored item.
const CANDIDATES_MAX: usize = 256;
/// Deeper values are kept as text.
pub(crate) const DEPTH_MAX: usize = 128;

/// Adds to the result of an update what `T` dropped from the stored values, which are sorted oldest first.
pub(crate) fn keep<T: 'static>(
    codec: &dyn Codec<T>,
    mut result: Value,
    stored: &[&Value],
) -> Result<Value, CodecError> {
    let round_trip = |value: &Value| codec.encode(&codec.decode(value)?);
    let mut lossy = Vec::new();
    for &value in stored.iter().rev() {
        let base = round_trip(value)?;
        if stored.len() > 1 && Json::of(&base)? == Json::of(&result)? {
            // The resolver picked this sibling.
            result.data = value.data.clone();
            return Ok(result);
        }
        if base.data != value.data {
            lossy.push((Json::of(value)?, Json::of(&base)?));
        }
    }
    for (stored, base) in &lossy {
        let read = |value: &Value| Json::of(&round_trip(value)?).map(Json::sorted);
        let changed = Json::of(&result)?;
        let attempt = |keeps: Filter<'_>| -> Result<Value, CodecError> {
            let merged = merge(stored, base, &changed, keeps);
            if merged == changed {
                return Ok(result.clone());
            }
            let merged = Value::from(serde_json::to_vec(&merged)?);
            if read(&merged)? != read(&result)? {
                return Err("the type can't keep the stored data: replace it with put".into());
            }
            Ok(merged)
        };
        let mut unknown = BTreeSet::new();
        let merged = attempt(&mut |name| {
            unknown.insert(name.to_owned());
            true
        });
        // A field that changes what the type reads isn't unknown. It is an alias of a known field.
        let merged = merged.or_else(|_| {
            unknown.retain(|candidate| attempt(&mut |name| name == candidate).is_ok());
            attempt(&mut |name| unknown.contains(name))
        })?;
        result.data = merged.data;
    }
    Ok(result)
}

/// Decides whether to keep a stored field that the base lacks.
type Filter<'a> = &'a mut dyn FnMut(&str) -> bool;

/// Unlike `serde_json::Value`, this tree keeps the digits of every number.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Json {
    Object(BTreeMap<String, Json>),
    Array(Vec<Json>),
    Text(String),
}

impl Json {
    fn of(value: &Value) -> Result<Self, CodecError> {
        Ok(Self::parse(serde_json::from_slice(&value.data)?, 0)?)
    }

    fn parse(raw: &RawValue, depth: usize) -> serde_json::Result<Self> {
        let (text, parse) = (raw.get(), |raw| Self::parse(raw, depth + 1));
        if depth < DEPTH_MAX && text.starts_with('{') {
            let fields: BTreeMap<String, &RawValue> = serde_json::from_str(text)?;
            let fields = fields
                .into_iter()
                .map(|(name, raw)| Ok((name, parse(raw)?)));
            fields.collect::<Result<_, _>>().map(Self::Object)
        } else if depth < DEPTH_MAX && text.starts_with('[') {
            let items: Vec<&RawValue> = serde_json::from_str(text)?;
            items
                .into_iter()
                .map(parse)
                .collect::<Result<_, _>>()
                .map(Self::Array)
        } else {
            Ok(Self::Text(text.to_owned()))
        }
    }

    /// Sorts every array, because a `HashSet` has a different order each time that it is decoded.
    fn sorted(self) -> Self {
        match self {
            Self::Object(fields) => Self::Object(
                fields
                    .into_iter()
                    .map(|(name, value)| (name, value.sorted()))
                    .collect(),
            ),
            Self::Array(items) => {
                let mut items: Vec<_> = items.into_iter().map(Self::sorted).collect();
                items.sort();
                Self::Array(items)
            }
            Self::Text(_) => self,
        }
    }
}

impl Serialize for Json {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            Self::Object(fields) => fields.serialize(serializer),
            Self::Array(items) => items.serialize(serializer),
            Self::Text(text) => serde_json::from_str::<&RawValue>(text)
                .map_err(S::Error::custom)?
                .serialize(serializer),
        }
    }
}

fn merge(stored: &Json, base: &Json, result: &Json, keeps: Filter<'_>) -> Json {
    match (stored, base, result) {
        (Json::Object(stored), Json::Object(base), Json::Object(result)) => {
            let mut merged = result.clone();
            for (name, value) in stored {
                let value = match (base.get(name), result.get(name)) {
                    (Some(before), Some(after)) => merge(value, before, after, keeps),
                    (None, None) if keeps(name) => value.clone(),
                    _ => continue,
                };
                merged.insert(name.clone(), value);
            }
            Json::Object(merged)
        }
        _ if base == result => stored.clone(),
        // The type only reordered the items, so it dropped nothing.
        _ if stored.clone().sorted() == base.clone().sorted() => result.clone(),
        (Json::Array(stored), Json::Array(base), Json::Array(result))
            if stored.len() == base.len() =>
        {
            merge_arrays(stored, base, result)
        }
        _ => result.clone(),
    }
}

/// Restores the items that the caller didn't change. Items have no identity, so an edited item counts as a new one.
fn merge_arrays(stored: &[Json], base: &[Json], result: &[Json]) -> Json {
    let mut unmatched = BTreeMap::<_, VecDeque<_>>::new();
    for (index, item) in result.iter().enumerate() {
        unmatched.entry(item).or_default().push_back(index);
    }
    let mut merged = result.to_vec();
    for (item, before) in stored.iter().zip(aligned(stored, base)) {
        // The item may have been restored from another sibling.
        let place = [before, item]
            .iter()
            .find_map(|key| unmatched.get_mut(key)?.pop_front());
        if let Some(place) = place.filter(|_| loses_data(item, Some(before))) {
            merged[place] = item.clone();
        }
    }
    Json::Array(merged)
}

/// Returns the items of the base in their stored order, which a set doesn't keep.
fn aligned<'a>(stored: &[Json], base: &'a [Json]) -> Vec<&'a Json> {
    let read: Vec<_> = base.iter().map(leaves).collect();
    let mut holders = BTreeMap::<_, BTreeSet<usize>>::new();
    for (index, item) in read.iter().enumerate() {
        for leaf in item {
            holders.entry(leaf.clone()).or_default().insert(index);
        }
    }
    let mut unused: BTreeSet<_> = (0..base.len()).collect();
    let mut matches = Vec::new();
    for (own, item) in stored.iter().map(leaves).enumerate() {
        // The rarest value, such as an ID, narrows the search.
        let sets = item.iter().filter_map(|leaf| holders.get(leaf));
        let rarest = sets
            .filter(|set| !set.is_empty())
            .min_by_key(|set| set.len());
        let best = rarest.and_then(|set| {
            let candidates = set
                .get(&own)
                .into_iter()
                .chain(set.iter().take(CANDIDATES_MAX));
            candidates
                .copied()
                .min_by_key(|&index| read[index].symmetric_difference(&item).count())
        });
        if let Some(index) = best {
            unused.remove(&index);
            for leaf in &read[index] {
                holders.entry(leaf.clone()).or_default().remove(&index);
            }
        }
        matches.push(best);
    }
    let indexes = matches
        .into_iter()
        .filter_map(|best| best.or_else(|| unused.pop_first()));
    indexes.map(|index| &base[index]).collect()
}

/// Returns the scalars in a value, each with the names of the fields that lead to it.
fn leaves(value: &Json) -> BTreeSet<String> {
    match value {
        Json::Object(fields) => fields
            .iter()
            .flat_map(|(name, field)| {
                leaves(field)
                    .into_iter()
                    .map(move |leaf| format!("{name}.{leaf}"))
            })
            .collect(),
        Json::Array(items) => items.iter().flat_map(leaves).collect(),
        Json::Text(text) => BTreeSet::from([text.clone()]),
    }
}

/// Returns true if the base lacks or has rounded a stored field.
fn loses_data(stored: &Json, base: Option<&Json>) -> bool {
    match (stored, base) {
        (Json::Object(stored), Some(Json::Object(base))) => stored
            .iter()
            .any(|(name, value)| loses_data(value, base.get(name))),
        (Json::Array(stored), Some(Json::Array(base))) => stored
            .iter()
            .enumerate()
            .any(|(at, item)| loses_data(item, base.get(at))),
        (Json::Text(stored), Some(Json::Text(base))) => {
            let is_long_number = stored.len() > FLOAT_DIGITS && !stored.starts_with('"');
            is_long_number && stored != base
        }
        _ => base.is_none(),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use serde_json::json;

    use super::*;

    #[derive(serde::Serialize, serde::Deserialize, PartialEq, Eq, Hash)]
    struct Item {
        id: u8,
    }

    #[test]
    fn keeps_the_unknown_fields_of_a_sets_items() {
        let item = |id: u8| json!({ "id": id, "extra": id });
        let encoded = |items: Vec<_>| Value::from(serde_json::to_vec(&items).unwrap());
        let stored = encoded((0..20).map(item).collect());
        let changed = encoded((10..21).map(|id| json!({ "id": id })).collect());
        let kept = keep::<HashSet<Item>>(&crate::codec::JsonCodec, changed, &[&stored]).unwrap();
        let wanted = encoded((10..20).map(item).chain([json!({ "id": 20 })]).collect());
        assert_eq!(kept.data, wanted.data);
    }
}
