//! CRDT sets, flags and registers, including max and min registers.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::Value;
use crate::error::Error;
use crate::field::{Field, data_type};
use crate::proto::{self, MergedValue, change::Change};

/// A set of byte strings. An addition wins over a concurrent removal. Created by [`Client::set`](crate::Client::set).
///
/// Each change returns the resulting members. A member is 1 to 1,024 bytes long.
#[derive(Clone)]
#[must_use = "a set does nothing until you call one of its methods"]
pub struct SharedSet {
    field: Field,
}

data_type!(SharedSet);

impl SharedSet {
    pub(crate) fn new(field: Field) -> Self {
        Self { field }
    }

    fn with(self, change: impl FnOnce(Field) -> Field) -> Self {
        Self::new(change(self.field))
    }

    /// Adds a member.
    pub async fn insert(&self, member: impl AsRef<[u8]>) -> Result<BTreeSet<Bytes>, Error> {
        self.change([member], [] as [&[u8]; 0]).await
    }

    /// Removes a member.
    pub async fn remove(&self, member: impl AsRef<[u8]>) -> Result<BTreeSet<Bytes>, Error> {
        self.change([] as [&[u8]; 0], [member]).await
    }

    /// Adds and removes members in one call. A member that is in both lists ends up in the set.
    pub async fn change<A: AsRef<[u8]>, R: AsRef<[u8]>>(
        &self,
        insert: impl IntoIterator<Item = A>,
        remove: impl IntoIterator<Item = R>,
    ) -> Result<BTreeSet<Bytes>, Error> {
        let change = proto::SetChange {
            add: insert.into_iter().map(bytes_of).collect(),
            remove: remove.into_iter().map(bytes_of).collect(),
        };
        Ok(members_of(self.field.change(Change::Set(change)).await?))
    }

    /// Returns true if the set contains `member`.
    pub async fn contains(&self, member: impl AsRef<[u8]>) -> Result<bool, Error> {
        let member = bytes_of(member);
        Ok(self.members().await?.contains(&member))
    }

    /// Returns all members. The result is empty if the set doesn't exist.
    pub async fn members(&self) -> Result<BTreeSet<Bytes>, Error> {
        Ok(members_of(self.field.read().await?))
    }
}

fn bytes_of(member: impl AsRef<[u8]>) -> Bytes {
    Bytes::copy_from_slice(member.as_ref())
}

fn members_of(value: MergedValue) -> BTreeSet<Bytes> {
    let set = value.set.unwrap_or_default();
    set.members.into_iter().collect()
}

/// A Boolean flag, created by [`Client::flag`](crate::Client::flag). If it is enabled and disabled concurrently, it
/// ends up enabled.
#[derive(Clone)]
#[must_use = "a flag does nothing until you call one of its methods"]
pub struct Flag {
    field: Field,
}

data_type!(Flag);

impl Flag {
    pub(crate) fn new(field: Field) -> Self {
        Self { field }
    }

    fn with(self, change: impl FnOnce(Field) -> Field) -> Self {
        Self::new(change(self.field))
    }

    /// Enables the flag and returns its resulting state.
    pub async fn enable(&self) -> Result<bool, Error> {
        let changed = self.field.change(Change::Flag(true)).await?;
        Ok(changed.flag.unwrap_or_default())
    }

    /// Disables the flag and returns its resulting state, which is true if another client enabled it concurrently.
    pub async fn disable(&self) -> Result<bool, Error> {
        let changed = self.field.change(Change::Flag(false)).await?;
        Ok(changed.flag.unwrap_or_default())
    }

    /// Returns true if the flag is enabled. A flag that doesn't exist is disabled.
    pub async fn is_enabled(&self) -> Result<bool, Error> {
        Ok(self.field.read().await?.flag.unwrap_or_default())
    }
}

/// A register that keeps the most recently assigned value. Created by [`Client::register`](crate::Client::register).
#[derive(Clone)]
#[must_use = "a register does nothing until you call one of its methods"]
pub struct Register {
    field: Field,
}

data_type!(Register);

impl Register {
    pub(crate) fn new(field: Field) -> Self {
        Self { field }
    }

    fn with(self, change: impl FnOnce(Field) -> Field) -> Self {
        Self::new(change(self.field))
    }

    /// Assigns a value and returns the register's resulting value. If another client made a later assignment, the
    /// result is that client's value.
    pub async fn assign(&self, value: impl Into<Value>) -> Result<Option<Value>, Error> {
        let change = Change::Assign(value.into().into());
        Ok(self.field.change(change).await?.assign.map(Value::from))
    }

    /// Returns the value, or `None` if no value has been assigned.
    pub async fn value(&self) -> Result<Option<Value>, Error> {
        Ok(self.field.read().await?.assign.map(Value::from))
    }
}

/// A max register or a min register, which keeps the largest or smallest number written to it.
///
/// Created by [`Client::maximum`](crate::Client::maximum) or [`Client::minimum`](crate::Client::minimum).
#[derive(Clone)]
#[must_use = "a maximum or minimum does nothing until you call one of its methods"]
pub struct Extremum {
    field: Field,
    which: Which,
}

#[derive(Clone, Copy)]
pub(crate) enum Which {
    Maximum,
    Minimum,
}

data_type!(Extremum);

impl Extremum {
    pub(crate) fn new(field: Field, which: Which) -> Self {
        Self { field, which }
    }

    fn with(self, change: impl FnOnce(Field) -> Field) -> Self {
        Self::new(change(self.field), self.which)
    }

    /// Stores `number` if it is a new maximum (or minimum), and returns the register's resulting value.
    pub async fn offer(&self, number: i64) -> Result<i64, Error> {
        let change = match self.which {
            Which::Maximum => Change::AtLeast(number),
            Which::Minimum => Change::AtMost(number),
        };
        let changed = self.field.change(change).await?;
        Ok(self.number_of(&changed).unwrap_or_default())
    }

    /// Returns the maximum or minimum, or `None` if the register has no value yet.
    pub async fn value(&self) -> Result<Option<i64>, Error> {
        Ok(self.number_of(&self.field.read().await?))
    }

    fn number_of(&self, value: &MergedValue) -> Option<i64> {
        match self.which {
            Which::Maximum => value.at_least,
            Which::Minimum => value.at_most,
        }
    }
}
