//! The three value types that SQLite and PostgreSQL store identically.

/// A column value. NULL is typed, because PostgreSQL requires that.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Value {
    Integer(Option<i64>),
    Text(Option<String>),
    Bytes(Option<Vec<u8>>),
}

impl Value {
    pub(crate) fn is_null(&self) -> bool {
        matches!(self, Self::Integer(None) | Self::Text(None) | Self::Bytes(None))
    }
}

/// A type that can be bound as a parameter of an SQL statement.
pub(crate) trait ToValue {
    /// The NULL of this type.
    const NULL: Value;

    fn into_value(self) -> Value;
}

/// A type that can be decoded from a column.
pub(crate) trait FromValue: Sized {
    /// Returns `None` if the value has another type, is out of range or is NULL.
    fn from_value(value: Value) -> Option<Self>;
}

macro_rules! to_value {
    ($kind:ident: $($from:ty),+) => {$(
        impl ToValue for $from {
            const NULL: Value = Value::$kind(None);

            fn into_value(self) -> Value {
                Value::$kind(Some(self.into()))
            }
        }
    )+};
}

to_value!(Integer: i64, i32, u32, bool);
to_value!(Text: String, &str);
to_value!(Bytes: Vec<u8>, &[u8]);

/// Both databases have only signed integers, so larger values saturate at `i64::MAX`.
impl ToValue for u64 {
    const NULL: Value = Value::Integer(None);

    fn into_value(self) -> Value {
        i64::try_from(self).unwrap_or(i64::MAX).into_value()
    }
}

impl<const N: usize> ToValue for [u8; N] {
    const NULL: Value = Value::Bytes(None);

    fn into_value(self) -> Value {
        Value::Bytes(Some(self.into()))
    }
}

impl<T: ToValue> ToValue for Option<T> {
    const NULL: Value = T::NULL;

    fn into_value(self) -> Value {
        self.map_or(T::NULL, T::into_value)
    }
}

impl<T: ToValue + Clone> ToValue for &T {
    const NULL: Value = T::NULL;

    fn into_value(self) -> Value {
        T::into_value(T::clone(self))
    }
}

macro_rules! from_value {
    ($kind:ident: $($to:ty),+) => {$(
        impl FromValue for $to {
            fn from_value(value: Value) -> Option<Self> {
                let Value::$kind(value) = value else { return None };
                value?.try_into().ok()
            }
        }
    )+};
}

from_value!(Integer: i64, u64, u32);
from_value!(Text: String);
from_value!(Bytes: Vec<u8>);

impl FromValue for bool {
    fn from_value(value: Value) -> Option<Self> {
        i64::from_value(value).map(|flag| flag != 0)
    }
}

impl<T: FromValue> FromValue for Option<T> {
    fn from_value(value: Value) -> Option<Self> {
        if value.is_null() { Some(None) } else { T::from_value(value).map(Some) }
    }
}
