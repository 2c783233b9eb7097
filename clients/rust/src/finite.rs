//! Finds NaN and infinity in a value, because `serde_json` silently writes them as null.

use serde::Serialize;
use serde::ser::{self, Error as _};
use serde_json::Error;

type Checked = Result<(), Error>;

/// Returns an error that names the first number that isn't finite.
pub(crate) fn check(value: &impl Serialize) -> Checked {
    value
        .serialize(Checker::default())
        .map_err(|error| Error::custom(format!("${error}")))
}

/// A serializer that writes nothing. Each level adds its part of the path to an error.
#[derive(Default)]
struct Checker {
    index: usize,
    key: String,
}

fn field(name: &str, value: &(impl Serialize + ?Sized)) -> Checked {
    value
        .serialize(Checker::default())
        .map_err(|error| Error::custom(format!(".{name}{error}")))
}

macro_rules! accept {
    ($output:ty: $($method:ident($($argument:ty),*)),*) => {
        $(fn $method(self, $(_: $argument),*) -> Result<$output, Error> {
            Ok(<$output>::default())
        })*
    };
}

impl ser::Serializer for Checker {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    accept!(():
        serialize_i8(i8), serialize_i16(i16), serialize_i32(i32), serialize_i64(i64), serialize_i128(i128),
        serialize_u8(u8), serialize_u16(u16), serialize_u32(u32), serialize_u64(u64), serialize_u128(u128),
        serialize_bool(bool), serialize_char(char), serialize_str(&str), serialize_bytes(&[u8]),
        serialize_none(), serialize_unit(), serialize_unit_struct(&str), serialize_unit_variant(&str, u32, &str)
    );
    accept!(Self:
        serialize_seq(Option<usize>), serialize_map(Option<usize>), serialize_tuple(usize),
        serialize_tuple_struct(&str, usize), serialize_tuple_variant(&str, u32, &str, usize),
        serialize_struct(&str, usize), serialize_struct_variant(&str, u32, &str, usize)
    );

    fn serialize_f32(self, number: f32) -> Checked {
        self.serialize_f64(number.into())
    }

    fn serialize_f64(self, number: f64) -> Checked {
        if number.is_finite() {
            return Ok(());
        }
        Err(Error::custom(format!(
            " is {number}, which JSON cannot represent"
        )))
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Checked {
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: &str, value: &T) -> Checked {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &str,
        _: u32,
        variant: &str,
        value: &T,
    ) -> Checked {
        field(variant, value)
    }
}

impl Checker {
    fn item(&mut self, value: &(impl Serialize + ?Sized)) -> Checked {
        self.index += 1;
        value
            .serialize(Self::default())
            .map_err(|error| Error::custom(format!("[{}]{error}", self.index - 1)))
    }
}

macro_rules! compound {
    ($kind:ident, $($method:item),*) => {
        impl ser::$kind for Checker {
            type Ok = ();
            type Error = Error;

            $($method)*

            fn end(self) -> Checked {
                Ok(())
            }
        }
    };
}

compound!(
    SerializeSeq,
    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Checked {
        self.item(value)
    }
);
compound!(
    SerializeTuple,
    fn serialize_element<T: Serialize + ?Sized>(&mut self, value: &T) -> Checked {
        self.item(value)
    }
);
compound!(
    SerializeTupleStruct,
    fn serialize_field<T: Serialize + ?Sized>(&mut self, value: &T) -> Checked {
        self.item(value)
    }
);
compound!(
    SerializeTupleVariant,
    fn serialize_field<T: Serialize + ?Sized>(&mut self, value: &T) -> Checked {
        self.item(value)
    }
);
compound!(
    SerializeStruct,
    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Checked {
        field(name, value)
    }
);
compound!(
    SerializeStructVariant,
    fn serialize_field<T: Serialize + ?Sized>(&mut self, name: &str, value: &T) -> Checked {
        field(name, value)
    }
);
compound!(
    SerializeMap,
    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Checked {
        self.key = serde_json::to_string(key)?;
        Ok(())
    },
    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Checked {
        field(self.key.trim_matches('"'), value)
    }
);
