//! Deserializes a value of a document whose syntax has been validated.

use std::borrow::Cow;

use serde::{
    Deserializer,
    de::{
        DeserializeSeed, MapAccess, SeqAccess, Visitor,
        value::{BorrowedStrDeserializer, CowStrDeserializer},
    },
    forward_to_deserialize_any,
};
use serde_json::value::RawValue;

use super::JsonError;

/// The location of a value, for error messages.
pub enum Location<'p> {
    Root,
    /// A field of a struct, with the location of that struct.
    Field {
        of: &'static str,
        name: &'static str,
        outer: &'p Location<'p>,
    },
}

/// Maximum depth of a recursive type. Docker's types are not recursive.
const MAX_DEPTH: usize = 128;

impl Location<'_> {
    fn depth(&self) -> usize {
        match self {
            Location::Root => 0,
            Location::Field { outer, .. } => 1 + outer.depth(),
        }
    }

    fn path(&self) -> String {
        match self {
            Location::Root => String::new(),
            Location::Field { name, outer: Location::Root, .. } => (*name).to_owned(),
            Location::Field { name, outer, .. } => format!("{}.{name}", outer.path()),
        }
    }
}

/// Returns the name of a type as Go prints it. A name without a package is in the package `swarm`.
fn go_type(name: &str) -> String {
    if name.contains('.') { name.to_owned() } else { format!("swarm.{name}") }
}

/// The source text of a value, without surrounding whitespace.
#[derive(Clone, Copy)]
pub struct Value<'de, 'p> {
    pub json: &'de str,
    pub location: &'p Location<'p>,
}

impl<'de> Value<'de, '_> {
    fn is_null(&self) -> bool {
        self.json == "null"
    }

    fn type_error(&self, found: String, expected: impl Into<String>) -> JsonError {
        let location = match self.location {
            Location::Root => "value".to_owned(),
            Location::Field { of, .. } => {
                let of = of.rsplit('.').next().unwrap_or_default();
                format!("struct field {of}.{}", self.location.path())
            }
        };
        JsonError::Type { found, place: location, expected: expected.into() }
    }

    /// Builds the error for a JSON value that does not have the expected type.
    fn mismatch(&self, expected: impl Into<String>) -> JsonError {
        let kind = match self.json.as_bytes().first() {
            Some(b'"') => "string",
            Some(b'{') => "object",
            Some(b'[') => "array",
            Some(b't' | b'f') => "bool",
            _ => "number",
        };
        self.type_error(kind.to_owned(), expected)
    }

    fn is_number(&self) -> bool {
        self.json.starts_with(|first: char| first == '-' || first.is_ascii_digit())
    }

    /// Returns the content of a string, or `None` for other values.
    fn text(&self) -> Option<Result<Cow<'de, str>, JsonError>> {
        text(self.json)
    }

    /// Iterates over the content of a list or object. `null` has none.
    fn parts(&self) -> Parts<'de> {
        Parts { rest: if self.is_null() { "" } else { self.json.get(1..).unwrap_or_default() } }
    }
}

fn text(json: &str) -> Option<Result<Cow<'_, str>, JsonError>> {
    let inner = json.strip_prefix('"')?.strip_suffix('"')?;
    if !inner.contains('\\') {
        return Some(Ok(Cow::Borrowed(inner)));
    }
    let owned = serde_json::from_str::<String>(json);
    Some(owned.map(Cow::Owned).map_err(|error| JsonError::Value(error.to_string())))
}

macro_rules! numbers {
    ($($deserialize:ident $visit:ident $number:ident $name:literal)*) => {$(
        fn $deserialize<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, JsonError> {
            if self.is_null() {
                return visitor.$visit($number::default());
            }
            if !self.is_number() {
                return Err(self.mismatch($name));
            }
            match self.json.parse::<$number>() {
                Ok(number) => visitor.$visit(number),
                Err(_) => Err(self.type_error(format!("number {}", self.json), $name)),
            }
        }
    )*};
}

macro_rules! floats {
    ($($deserialize:ident $visit:ident $number:ident $name:literal)*) => {$(
        fn $deserialize<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, JsonError> {
            if self.is_null() {
                return visitor.$visit(0.0);
            }
            if !self.is_number() {
                return Err(self.mismatch($name));
            }
            match self.json.parse::<$number>() {
                Ok(number) if number.is_finite() => visitor.$visit(number),
                _ => Err(self.type_error(format!("number {}", self.json), $name)),
            }
        }
    )*};
}

impl<'de> Deserializer<'de> for Value<'de, '_> {
    type Error = JsonError;

    numbers! {
        deserialize_i8 visit_i8 i8 "int8"
        deserialize_i16 visit_i16 i16 "int16"
        deserialize_i32 visit_i32 i32 "int"
        deserialize_i64 visit_i64 i64 "int64"
        deserialize_u8 visit_u8 u8 "uint8"
        deserialize_u16 visit_u16 u16 "uint16"
        deserialize_u32 visit_u32 u32 "uint32"
        deserialize_u64 visit_u64 u64 "uint64"
    }

    floats! {
        deserialize_f32 visit_f32 f32 "float32"
        deserialize_f64 visit_f64 f64 "float64"
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, JsonError> {
        match self.json {
            "true" => visitor.visit_bool(true),
            "false" | "null" => visitor.visit_bool(false),
            _ => Err(self.mismatch("bool")),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, JsonError> {
        match self.text() {
            Some(text) => match text? {
                Cow::Borrowed(text) => visitor.visit_borrowed_str(text),
                Cow::Owned(text) => visitor.visit_string(text),
            },
            None if self.is_null() => visitor.visit_borrowed_str(""),
            None => Err(self.mismatch("string")),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, JsonError> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, JsonError> {
        if self.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, JsonError> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, JsonError> {
        if self.json.starts_with('[') || self.is_null() {
            return visitor.visit_seq(Elements { parts: self.parts(), location: self.location });
        }
        let element = match visitor.visit_seq(TypeOfElements) {
            Err(JsonError::Type { expected, .. }) => expected,
            _ => String::new(),
        };
        Err(self.mismatch(format!("[]{element}")))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, JsonError> {
        if !self.json.starts_with('{') && !self.is_null() {
            return Err(self.mismatch("map[string]string"));
        }
        visitor.visit_map(Entries { parts: self.parts(), location: self.location })
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, JsonError> {
        if !self.json.starts_with('{') && !self.is_null() {
            return Err(self.mismatch(go_type(name)));
        }
        if self.location.depth() > MAX_DEPTH {
            return Err(JsonError::Value("exceeded max depth".to_owned()));
        }
        let mut given: Vec<(&'static str, &'de str)> = Vec::new();
        let mut parts = self.parts();
        while let (Some(key), Some(json)) = (parts.next(), parts.next()) {
            let Some(key) = text(key).transpose()? else { continue };
            let exact = fields.iter().find(|field| **field == key);
            let field = exact.or_else(|| fields.iter().find(|f| f.eq_ignore_ascii_case(&key)));
            let Some(field) = field.filter(|_| json != "null") else { continue };
            match given.iter_mut().find(|(known, _)| known == field) {
                Some((_, earlier)) => *earlier = json,
                None => given.push((field, json)),
            }
        }
        // Fields are read in document order, so that the first error is reported.
        given.reverse();
        visitor.visit_map(Fields { of: name, given, location: self.location })
    }

    /// Types that accept any JSON get it unchanged.
    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, JsonError> {
        let mut strict = serde_json::Deserializer::from_str(self.json);
        let value = strict.deserialize_any(visitor);
        value.map_err(|error| JsonError::Value(error.to_string()))
    }

    forward_to_deserialize_any! {
        i128 u128 char bytes byte_buf unit unit_struct tuple tuple_struct enum identifier ignored_any
    }
}

/// The values in a list, or the keys and values in an object, one after the other.
struct Parts<'de> {
    /// Begins after the opening bracket, or after a value.
    rest: &'de str,
}

impl<'de> Iterator for Parts<'de> {
    type Item = &'de str;

    fn next(&mut self) -> Option<&'de str> {
        let is_between = |c: char| c.is_ascii_whitespace() || c == ',' || c == ':';
        self.rest = self.rest.trim_start_matches(is_between);
        let mut values = serde_json::Deserializer::from_str(self.rest).into_iter::<&RawValue>();
        // The syntax is valid, so anything but a value is the closing bracket.
        let value = values.next()?.ok()?.get();
        let end = values.byte_offset();
        self.rest = self.rest.get(end..).unwrap_or_default();
        Some(value)
    }
}

struct Elements<'de, 'p> {
    parts: Parts<'de>,
    location: &'p Location<'p>,
}

impl<'de> SeqAccess<'de> for Elements<'de, '_> {
    type Error = JsonError;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, JsonError> {
        let element = self.parts.next().map(|json| Value { json, location: self.location });
        element.map(|element| seed.deserialize(element)).transpose()
    }
}

/// A list whose first element is invalid for every type, so that the error names the expected
/// element type.
struct TypeOfElements;

impl<'de> SeqAccess<'de> for TypeOfElements {
    type Error = JsonError;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, JsonError> {
        seed.deserialize(Value { json: "", location: &Location::Root }).map(Some)
    }
}

/// The entries of a map.
struct Entries<'de, 'p> {
    parts: Parts<'de>,
    location: &'p Location<'p>,
}

impl<'de> MapAccess<'de> for Entries<'de, '_> {
    type Error = JsonError;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, JsonError> {
        let key = self.parts.next().and_then(text).transpose()?;
        key.map(|key| seed.deserialize(CowStrDeserializer::new(key))).transpose()
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, JsonError> {
        let json = self.parts.next().unwrap_or("null");
        seed.deserialize(Value { json, location: self.location })
    }
}

/// The fields that are present, without duplicates, in reverse order.
struct Fields<'de, 'p> {
    of: &'static str,
    given: Vec<(&'static str, &'de str)>,
    location: &'p Location<'p>,
}

impl<'de> MapAccess<'de> for Fields<'de, '_> {
    type Error = JsonError;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, JsonError> {
        let name = self.given.last().map(|(name, _)| *name);
        name.map(|name| seed.deserialize(BorrowedStrDeserializer::new(name))).transpose()
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(&mut self, seed: V) -> Result<V::Value, JsonError> {
        let (name, json) = self.given.pop().unwrap_or_default();
        let location = Location::Field { of: self.of, name, outer: self.location };
        seed.deserialize(Value { json, location: &location })
    }
}
