//! Lists the keys of a settings type, so that no other code has to repeat them.

use serde::de::{DeserializeOwned, Deserializer, Error as _, Visitor, value};

/// Returns the keys that a struct with a derived `Deserialize` accepts, including their aliases. Any other type has none.
pub fn keys_of<T: DeserializeOwned>() -> &'static [&'static str] {
    let mut keys: &[&str] = &[];
    // The deserializer always fails, after the derived code has told it the keys.
    _ = T::deserialize(KeyRecorder(&mut keys));
    keys
}

struct KeyRecorder<'a>(&'a mut &'static [&'static str]);

impl<'de> Deserializer<'de> for KeyRecorder<'_> {
    type Error = value::Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(value::Error::custom("only the keys are wanted"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        keys: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        *self.0 = keys;
        self.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct newtype_struct seq
        tuple tuple_struct map enum identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_those_of_the_file_and_include_aliases() {
        #[derive(serde::Deserialize)]
        struct Section {
            #[serde(rename = "defence", alias = "defense")]
            _defence: u8,
            #[serde(skip)]
            _derived: u8,
        }
        assert_eq!(keys_of::<Section>(), ["defence", "defense"]);
    }
}
