//! PURE: the values that a field can have.

use std::collections::BTreeMap;
use std::sync::Arc;

use uuid::Uuid;

use super::{Field, FieldError, Reader, Writer};
use crate::ids::*;

/// A list grows in steps: a value in memory can be fifty times its size in bytes.
const MAX_INITIAL_CAPACITY: usize = 64;

macro_rules! unsigned {
    ($($type:ty),*) => {
        $(impl Field for $type {
            fn put(&self, out: &mut Writer) {
                out.number(u64::from(*self));
            }

            fn take(input: &mut Reader<'_>) -> Result<$type, FieldError> {
                <$type>::try_from(input.number()?).map_err(|_| FieldError::Malformed("a number is too large"))
            }
        })*
    };
}
unsigned!(u8, u16, u32, u64);

macro_rules! signed {
    ($($type:ty),*) => {
        $(impl Field for $type {
            fn put(&self, out: &mut Writer) {
                let value = i64::from(*self);
                out.number(((value << 1) ^ (value >> 63)) as u64);
            }

            fn take(input: &mut Reader<'_>) -> Result<$type, FieldError> {
                let folded = input.number()?;
                let value = (folded >> 1) as i64 ^ -((folded & 1) as i64);
                <$type>::try_from(value).map_err(|_| FieldError::Malformed("a number is too large"))
            }
        })*
    };
}
signed!(i8, i16, i32, i64);

macro_rules! ids {
    ($($type:ident),* $(,)?) => {
        $(impl Field for $type {
            fn put(&self, out: &mut Writer) {
                self.0.put(out);
            }

            fn take(input: &mut Reader<'_>) -> Result<$type, FieldError> {
                Field::take(input).map($type)
            }
        })*
    };
}
ids!(
    Association,
    BrokerEpoch,
    BrokerId,
    CutId,
    DirectoryId,
    IncarnationId,
    Fingerprint,
    LeaderEpoch,
    MetadataOffset,
    Offset,
    OwnerId,
    PartitionEpoch,
    ProducerId,
    RunId,
    Term,
    TopicId,
);

impl Field for Uuid {
    fn put(&self, out: &mut Writer) {
        out.raw(self.as_bytes());
    }

    fn take(input: &mut Reader<'_>) -> Result<Uuid, FieldError> {
        input.array().map(Uuid::from_bytes)
    }
}

impl Field for f64 {
    fn put(&self, out: &mut Writer) {
        out.raw(&self.to_be_bytes());
    }

    fn take(input: &mut Reader<'_>) -> Result<f64, FieldError> {
        let number = f64::from_be_bytes(input.array()?);
        if number.is_finite() { Ok(number) } else { Err(FieldError::Malformed("a number is not finite")) }
    }
}

impl Field for bool {
    fn put(&self, out: &mut Writer) {
        out.raw(&[u8::from(*self)]);
    }

    fn take(input: &mut Reader<'_>) -> Result<bool, FieldError> {
        match input.byte()? {
            0 => Ok(false),
            1 => Ok(true),
            _ => Err(FieldError::Malformed("a bool is neither 0 nor 1")),
        }
    }
}

impl Field for String {
    fn put(&self, out: &mut Writer) {
        out.number(self.len() as u64);
        out.raw(self.as_bytes());
    }

    fn take(input: &mut Reader<'_>) -> Result<String, FieldError> {
        input.text().map(str::to_owned)
    }
}

impl Field for Arc<str> {
    fn put(&self, out: &mut Writer) {
        out.number(self.len() as u64);
        out.raw(self.as_bytes());
    }

    fn take(input: &mut Reader<'_>) -> Result<Arc<str>, FieldError> {
        input.text().map(Arc::from)
    }
}

impl<T: Field> Field for Arc<T> {
    fn put(&self, out: &mut Writer) {
        (**self).put(out);
    }

    fn take(input: &mut Reader<'_>) -> Result<Arc<T>, FieldError> {
        T::take(input).map(Arc::new)
    }
}

impl<T: Field> Field for Option<T> {
    fn put(&self, out: &mut Writer) {
        out.raw(&[u8::from(self.is_some())]);
        if let Some(value) = self {
            value.put(out);
        }
    }

    fn take(input: &mut Reader<'_>) -> Result<Option<T>, FieldError> {
        bool::take(input)?.then(|| T::take(input)).transpose()
    }
}

impl<T: Field> Field for Vec<T> {
    fn put(&self, out: &mut Writer) {
        out.number(self.len() as u64);
        for value in self {
            value.put(out);
        }
    }

    fn take(input: &mut Reader<'_>) -> Result<Vec<T>, FieldError> {
        let count = input.count()?;
        let mut values = Vec::with_capacity(count.min(MAX_INITIAL_CAPACITY));
        for _ in 0..count {
            values.push(T::take(input)?);
        }
        Ok(values)
    }
}

impl<K: Field, V: Field> Field for (K, V) {
    fn put(&self, out: &mut Writer) {
        self.0.put(out);
        self.1.put(out);
    }

    fn take(input: &mut Reader<'_>) -> Result<(K, V), FieldError> {
        Ok((K::take(input)?, V::take(input)?))
    }
}

impl<K: Field + Ord, V: Field> Field for BTreeMap<K, V> {
    fn put(&self, out: &mut Writer) {
        out.number(self.len() as u64);
        for (key, value) in self {
            key.put(out);
            value.put(out);
        }
    }

    fn take(input: &mut Reader<'_>) -> Result<BTreeMap<K, V>, FieldError> {
        let count = input.count()?;
        (0..count).map(|_| <(K, V)>::take(input)).collect()
    }
}
