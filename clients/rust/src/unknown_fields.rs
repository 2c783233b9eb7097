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
    let (mut lossy, mut siblings) = (Vec::new(), Vec::new());
    for &value in stored.iter().rev() {
        let base = round_trip(value)?;
        if stored.len() > 1 && Json::of(&base)? == Json::of(&result)? {
            // The resolver picked this sibling.
            result.data = value.data.clone();
            return Ok(result);
        }
        if stored.len() > 1 {
            siblings.extend([Json::of(value)?, Json::of(&base)?]);
        }
        if base.data != value.data {
            lossy.push((Json::of(value)?, Json::of(&base)?));
        }
    }
    let mut known_items = BTreeSet::new();
    for sibling in &siblings {
        sibling.collect_items(&mut known_items);
    }
    for (stored, base) in &lossy {
        let read = |value: &Value| Json::of(&round_trip(value)?).map(Json::sorted);
        let changed = Json::of(&result)?;
        let attempt = |keeps: &mut dyn FnMut(&str) -> bool| -> Result<Value, CodecError> {
            let merged = Merge {
                keeps,
                known_items: &known_items,
            }
            .values(stored, base, &changed)?;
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

const AMBIGUOUS: &str = "an array item has content that the type doesn't know, and the client can't tell whether it was \
    edited or removed: edit items in place, and add or remove items in a separate update";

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

    fn collect_items<'a>(&'a self, all: &mut BTreeSet<&'a Self>) {
        match self {
            Self::Object(fields) => fields.values().for_each(|field| field.collect_items(all)),
            Self::Array(items) => {
                all.extend(items);
                for item in items {
                    item.collect_items(all);
                }
            }
            Self::Text(_) => {}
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

struct Merge<'a> {
    /// Decides whether to keep a stored field that the base lacks.
    keeps: &'a mut dyn FnMut(&str) -> bool,
    /// The array items of all siblings. Such an item in a resolver's result isn't an edit of another one.
    known_items: &'a BTreeSet<&'a Json>,
}

impl Merge<'_> {
    fn values(&mut self, stored: &Json, base: &Json, result: &Json) -> Result<Json, CodecError> {
        Ok(match (stored, base, result) {
            (Json::Object(stored), Json::Object(base), Json::Object(result)) => {
                let mut merged = result.clone();
                for (name, value) in stored {
                    let value = match (base.get(name), result.get(name)) {
                        (Some(before), Some(after)) => self.values(value, before, after)?,
                        // The type may omit an object while its known fields have their defaults.
                        (None, Some(after)) if matches!(value, Json::Object(_)) => {
                            self.values(value, &Json::Object(BTreeMap::new()), after)?
                        }
                        (None, None) if (self.keeps)(name) => value.clone(),
                        _ => continue,
                    };
                    merged.insert(name.clone(), value);
                }
                Json::Object(merged)
            }
            _ if base == result => stored.clone(),
            // The type only reordered the items, so it dropped nothing.
            _ if stored.clone().sorted() == base.clone().sorted() => result.clone(),
            (Json::Array(stored), Json::Array(base), Json::Array(result)) => {
                Json::Array(self.arrays(stored, base, result)?)
            }
            _ => result.clone(),
        })
    }

    /// Items have no identity. An unchanged item is found by its content, and an edited one by its index.
    fn arrays(
        &mut self,
        stored: &[Json],
        base: &[Json],
        result: &[Json],
    ) -> Result<Vec<Json>, CodecError> {
        if stored.len() != base.len() {
            // A set merges the items that the type can't tell apart.
            let kept = BTreeSet::from_iter(base);
            if stored.iter().all(|item| kept.contains(item)) {
                return Ok(result.to_vec());
            }
            return Err(
                "the type can't keep all items of a stored array: replace it with put".into(),
            );
        }
        let read = aligned(stored, base);
        let mut merged = result.to_vec();
        let stays = |at: &usize| base.len() == result.len() && *read[*at] == result[*at];
        let mut unmatched = BTreeMap::<_, VecDeque<_>>::new();
        for at in (0..result.len()).filter(|at| !stays(at)) {
            unmatched.entry(&result[at]).or_default().push_back(at);
        }
        let (mut missing, mut matched) = (Vec::new(), BTreeMap::<_, BTreeSet<_>>::new());
        for (at, item) in stored.iter().enumerate() {
            // The item may have been restored from another sibling.
            let moved = || {
                [read[at], item]
                    .iter()
                    .find_map(|key| unmatched.get_mut(key)?.pop_front())
            };
            match Some(at).filter(stays).or_else(moved) {
                Some(place) => {
                    merged[place] = item.clone();
                    matched.entry(read[at]).or_default().insert(item);
                }
                None => missing.push(at),
            }
        }
        let new = unmatched.into_values().flatten();
        let mut new: BTreeSet<_> = new
            .filter(|&at| !self.known_items.contains(&result[at]))
            .collect();
        // The indexes of a set mean nothing.
        let has_indexes = base.len() == result.len() && read.iter().copied().eq(base);
        let mut removed = Vec::new();
        for at in missing {
            if has_indexes && new.remove(&at) {
                merged[at] = self.values(&stored[at], read[at], &result[at])?;
            } else {
                removed.push(at);
            }
        }
        let is_ambiguous = |at: usize| {
            let is_lossy = |item| loses_data(item, Some(read[at]));
            // The caller may have removed another item that looks the same to the type.
            let twins = matched
                .get(read[at])
                .filter(|_| self.known_items.is_empty());
            let mut twins = twins
                .into_iter()
                .flatten()
                .filter(|twin| ***twin != stored[at]);
            (is_lossy(&stored[at]) && !new.is_empty())
                || twins.any(|twin| is_lossy(twin) || is_lossy(&stored[at]))
        };
        if removed.into_iter().any(is_ambiguous) {
            return Err(AMBIGUOUS.into());
        }
        Ok(merged)
    }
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

/// Returns true if the base lacks, has replaced or has rounded a part of the stored value.
fn loses_data(stored: &Json, base: Option<&Json>) -> bool {
    match (stored, base) {
        (Json::Object(stored), Some(Json::Object(base))) => stored
            .iter()
            .any(|(name, value)| loses_data(value, base.get(name))),
        (Json::Array(stored), Some(Json::Array(base))) => {
            let mut pairs = stored.iter().zip(aligned(stored, base));
            stored.len() != base.len() || pairs.any(|(item, read)| loses_data(item, Some(read)))
        }
        (Json::Text(stored), Some(Json::Text(base))) if stored.starts_with('"') => {
            // An enum reads an unknown value as its `#[serde(other)]` variant.
            let text = |json| serde_json::from_str::<String>(json).ok();
            text(stored) != text(base)
        }
        (Json::Text(stored), Some(Json::Text(base))) => {
            stored.len() > FLOAT_DIGITS && stored != base
        }
        (Json::Text(stored), None) => stored != "null",
        _ => true,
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

    #[derive(serde::Serialize, serde::Deserialize)]
    enum Color {
        Red,
        #[serde(other)]
        Other,
    }

    fn updated<T: serde::Serialize + serde::de::DeserializeOwned + 'static>(
        stored: &str,
        change: impl FnOnce(&mut T),
    ) -> Option<String> {
        let mut value = serde_json::from_str(stored).unwrap();
        change(&mut value);
        let changed = Value::from(serde_json::to_vec(&value).unwrap());
        let kept = keep::<T>(&crate::codec::JsonCodec, changed, &[&stored.into()]).ok()?;
        Some(String::from_utf8(kept.data.to_vec()).unwrap())
    }

    #[test]
    fn keeps_the_unknown_fields_of_a_sets_items() {
        let stored: serde_json::Value =
            (0..20).map(|id| json!({ "id": id, "extra": id })).collect();
        let kept = updated(&stored.to_string(), |set: &mut HashSet<Item>| {
            set.retain(|item| item.id >= 10);
        });
        let mut kept: Vec<serde_json::Value> = serde_json::from_str(&kept.unwrap()).unwrap();
        kept.sort_by_key(|item| item["id"].as_u64());
        assert_eq!(kept, stored.as_array().unwrap()[10..]);
    }

    #[test]
    fn keeps_the_unknown_fields_of_an_object_that_the_type_omits() {
        #[derive(serde::Serialize, serde::Deserialize)]
        struct Order {
            #[serde(skip_serializing_if = "is_unset")]
            item: Item,
        }
        fn is_unset(item: &Item) -> bool {
            item.id == 0
        }
        let stored = r#"{"item":{"id":0,"x":1}}"#;
        let kept = updated(stored, |order: &mut Order| order.item.id = 5);
        assert_eq!(kept.unwrap(), r#"{"item":{"id":5,"x":1}}"#);
    }

    #[test]
    fn keeps_the_unknown_fields_of_an_item_or_fails() {
        let edit = |change: fn(&mut Vec<Item>)| updated(r#"[{"id":1,"x":1},{"id":2}]"#, change);
        assert_eq!(
            edit(|all| all[0].id = 3).unwrap(),
            r#"[{"id":3,"x":1},{"id":2}]"#
        );
        assert_eq!(
            edit(|all| all.reverse()).unwrap(),
            r#"[{"id":2},{"id":1,"x":1}]"#
        );
        assert_eq!(edit(|all| _ = all.remove(0)).unwrap(), r#"[{"id":2}]"#);
        assert_eq!(
            edit(|all| *all = vec![Item { id: 2 }, Item { id: 3 }]),
            None
        );
        assert_eq!(edit(|all| *all = vec![Item { id: 3 }]), None);
    }

    #[test]
    fn keeps_unknown_enum_values_or_fails() {
        let edit = |change: fn(&mut Vec<Color>)| updated(r#"["Blue","Green"]"#, change);
        assert_eq!(
            edit(|all| all.insert(0, Color::Red)).unwrap(),
            r#"["Red","Blue","Green"]"#
        );
        assert_eq!(
            edit(|all| all[0] = Color::Red).unwrap(),
            r#"["Red","Green"]"#
        );
        assert_eq!(edit(|all| _ = all.remove(0)), None);
    }
}
