//! What types of the protocol look like as bytes: numbers, text, lists, ids. Uses `base`.

use bytes::Bytes;

use super::codec::{DecodeError, Prefix, Reader, Ver, Writer};
use crate::base::{ErrorCode, Uuid, counters, limits::TOPIC_NAME_LEN_MAX};

/// A type that stands in a schema.
pub trait Field: Sized {
    /// Reads a value.
    ///
    /// # Errors
    /// Every way in which the bytes are not one.
    fn read(r: &mut Reader<'_>, ver: Ver) -> Result<Self, DecodeError>;

    /// Writes the value.
    fn write(&self, w: &mut Writer, ver: Ver);

    /// The length in bytes of the shortest value in this version.
    fn min_size(ver: Ver) -> usize;

    /// Says how long the client is to pause, in milliseconds, if it is a response that can.
    fn set_throttle_ms(&mut self, _ms: i32) {}

    /// Roughly how much memory it holds besides its own size.
    fn heap_bytes(&self) -> usize {
        0
    }

    /// Whether it is null.
    fn is_null(&self) -> bool {
        false
    }

    /// Writes the value where null is not allowed: null becomes the empty value.
    fn write_non_null(&self, w: &mut Writer, ver: Ver) {
        self.write(w, ver);
    }
}

/// A type with an encoding of null, so that `Option` of it stands in a schema.
pub trait Nullable: Field + Default {
    /// Reads a value or null.
    ///
    /// # Errors
    /// As [`Field::read`].
    fn read_nullable(r: &mut Reader<'_>, ver: Ver) -> Result<Option<Self>, DecodeError>;

    /// Writes a value or null.
    fn write_nullable(value: Option<&Self>, w: &mut Writer, ver: Ver);
}

impl<T: Nullable> Field for Option<T> {
    fn read(r: &mut Reader<'_>, ver: Ver) -> Result<Self, DecodeError> {
        T::read_nullable(r, ver)
    }

    fn write(&self, w: &mut Writer, ver: Ver) {
        T::write_nullable(self.as_ref(), w, ver);
    }

    fn min_size(_: Ver) -> usize {
        1
    }

    fn heap_bytes(&self) -> usize {
        self.as_ref().map_or(0, T::heap_bytes)
    }

    fn is_null(&self) -> bool {
        self.is_none()
    }

    fn write_non_null(&self, w: &mut Writer, ver: Ver) {
        match self {
            Some(value) => value.write(w, ver),
            None => T::default().write(w, ver),
        }
    }
}

macro_rules! numbers {
    ($($t:ty),*) => { $(
        impl Field for $t {
            fn read(r: &mut Reader<'_>, _: Ver) -> Result<Self, DecodeError> {
                r.array().map(Self::from_be_bytes)
            }

            fn write(&self, w: &mut Writer, _: Ver) {
                w.put(&self.to_be_bytes());
            }

            fn min_size(_: Ver) -> usize {
                size_of::<Self>()
            }
        }
    )* };
}

numbers!(i8, i16, u16, i32, i64, f64);

macro_rules! by_way_of {
    ($t:ty, $raw:ty, $from:expr, $to:expr) => {
        impl Field for $t {
            fn read(r: &mut Reader<'_>, ver: Ver) -> Result<Self, DecodeError> {
                <$raw>::read(r, ver).map($from)
            }

            fn write(&self, w: &mut Writer, ver: Ver) {
                <$raw>::write(&$to(*self), w, ver);
            }

            fn min_size(_: Ver) -> usize {
                size_of::<$raw>()
            }
        }
    };
}

by_way_of!(bool, i8, |n| n != 0, i8::from);
by_way_of!(ErrorCode, i16, Self::from_code, counted);

/// The one place that every error code of every response passes.
fn counted(code: ErrorCode) -> i16 {
    counters::count_error(code);
    code.code()
}

impl Field for Uuid {
    fn read(r: &mut Reader<'_>, _: Ver) -> Result<Self, DecodeError> {
        r.array().map(Self)
    }

    fn write(&self, w: &mut Writer, _: Ver) {
        w.put(&self.0);
    }

    fn min_size(_: Ver) -> usize {
        16
    }
}

/// Types whose length stands before them: read as nullable, with null refused.
macro_rules! prefixed {
    ($t:ty, $prefix:expr, $heap:expr, $($generic:tt)*) => {
        impl<$($generic)*> Field for $t {
            fn heap_bytes(&self) -> usize {
                $heap(self)
            }

            fn read(r: &mut Reader<'_>, ver: Ver) -> Result<Self, DecodeError> {
                Self::read_nullable(r, ver)?.ok_or(DecodeError::Null)
            }

            fn write(&self, w: &mut Writer, ver: Ver) {
                Self::write_nullable(Some(self), w, ver);
            }

            fn min_size(ver: Ver) -> usize {
                match $prefix {
                    _ if ver.flexible => 1,
                    Prefix::Short => 2,
                    Prefix::Long => 4,
                }
            }
        }
    };
}

prefixed!(String, Prefix::Short, Self::capacity,);
prefixed!(Bytes, Prefix::Long, Self::len,);
prefixed!(Vec<T>, Prefix::Long, list_bytes, T: Field);

fn list_bytes<T: Field>(list: &[T]) -> usize {
    list.iter().map(T::heap_bytes).fold(size_of_val(list), usize::saturating_add)
}

/// Replaces what is not UTF-8 with U+FFFD, as Kafka does: librdkafka sends a client id or commit
/// metadata in whatever encoding the application used.
///
/// A replacement takes three bytes, and the result must still fit the 16-bit length with which
/// responses and coordinator records repeat it.
#[cold]
fn replace_invalid(bytes: &[u8]) -> Result<String, DecodeError> {
    let fits = |length: usize| i16::try_from(length).is_ok();
    let text = fits(bytes.len()).then(|| String::from_utf8_lossy(bytes).into_owned());
    text.filter(|text| fits(text.len())).ok_or(DecodeError::BadUtf8)
}

impl Nullable for String {
    fn read_nullable(r: &mut Reader<'_>, ver: Ver) -> Result<Option<Self>, DecodeError> {
        let Some(n) = r.length(ver, Prefix::Short)? else { return Ok(None) };
        let bytes = r.take(n)?;
        let text = match std::str::from_utf8(bytes) {
            Ok(text) => text.to_owned(),
            Err(_) => replace_invalid(bytes)?,
        };

        if text.len() > TOPIC_NAME_LEN_MAX {
            r.long_name_bytes = r.long_name_bytes.saturating_add(text.len());
        }
        Ok(Some(text))
    }

    fn write_nullable(value: Option<&Self>, w: &mut Writer, ver: Ver) {
        w.length(ver, Prefix::Short, value.map(Self::len));
        w.put(value.map(Self::as_bytes).unwrap_or_default());
    }
}

/// Read as a slice of the frame: keep a copy, not the slice, where a value outlives its request.
impl Nullable for Bytes {
    fn read_nullable(r: &mut Reader<'_>, ver: Ver) -> Result<Option<Self>, DecodeError> {
        let Some(n) = r.length(ver, Prefix::Long)? else { return Ok(None) };
        r.take_bytes(n).map(Some)
    }

    fn write_nullable(value: Option<&Self>, w: &mut Writer, ver: Ver) {
        w.length(ver, Prefix::Long, value.map(Self::len));
        w.put(value.map(|b| &**b).unwrap_or_default());
    }
}

/// More elements no list may have, as in Kafka 4.4: empty ones take one byte in a frame, and many times that in
/// memory.
const ELEMENTS_MAX: usize = 1_000_000;

impl<T: Field> Nullable for Vec<T> {
    fn read_nullable(r: &mut Reader<'_>, ver: Ver) -> Result<Option<Self>, DecodeError> {
        let Some(n) = r.length(ver, Prefix::Long)? else { return Ok(None) };
        if n.saturating_mul(T::min_size(ver).max(1)) > r.remaining() {
            return Err(DecodeError::Truncated);
        }
        if n > ELEMENTS_MAX.min(r.elements_left) {
            return Err(DecodeError::TooMany);
        }
        r.elements_left = r.elements_left.saturating_sub(n);
        let enclosing = r.long_name_bytes;
        let left = r.copied_bytes_left.checked_sub(n.saturating_mul(enclosing));
        r.copied_bytes_left = left.ok_or(DecodeError::TooMany)?;
        // An element can be larger in memory than in the frame: at first no more space than the
        // frame itself takes, or a page, then the vector's own doubling as elements prove to be there.
        let justified = r.remaining().max(4096).checked_div(size_of::<T>()).unwrap_or_default();
        let mut out = Self::with_capacity(n.min(justified.max(1)));
        for _ in 0..n {
            out.push(T::read(r, ver)?);
            r.long_name_bytes = enclosing;
        }
        Ok(Some(out))
    }

    fn write_nullable(value: Option<&Self>, w: &mut Writer, ver: Ver) {
        w.length(ver, Prefix::Long, value.map(Self::len));
        for element in value.into_iter().flatten() {
            element.write(w, ver);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const COMPACT: Ver = Ver { v: 0, flexible: true };
    const PLAIN: Ver = Ver { v: 0, flexible: false };

    fn read<T: Field>(bytes: &[u8], ver: Ver) -> Result<T, DecodeError> {
        T::read(&mut Reader::new(&Bytes::copy_from_slice(bytes)), ver)
    }

    #[test]
    fn a_claimed_count_is_checked_before_anything_is_reserved() {
        let claim = [0x7f, 0xff, 0xff, 0xff, 1, 2, 3, 4];
        assert_eq!(read::<Vec<i32>>(&claim, PLAIN), Err(DecodeError::Truncated));
        assert_eq!(read::<Vec<String>>(&claim, PLAIN), Err(DecodeError::Truncated));
        assert_eq!(read::<Bytes>(&claim, PLAIN), Err(DecodeError::Truncated));
        let claim = [0xff, 0xff, 0xff, 0xff, 0x0f, 1, 2, 3, 4];
        assert_eq!(read::<Vec<String>>(&claim, COMPACT), Err(DecodeError::Truncated));
        assert_eq!(read::<Option<String>>(&claim, COMPACT), Err(DecodeError::Truncated));
    }

    #[test]
    fn a_list_has_an_end() {
        let list = |count: usize| {
            let bytes = [&i32::try_from(count).unwrap().to_be_bytes()[..], &vec![0; 2 * count]];
            read::<Vec<String>>(&bytes.concat(), PLAIN).map(|list| list.len())
        };
        assert_eq!(list(ELEMENTS_MAX), Ok(ELEMENTS_MAX));
        assert_eq!(list(ELEMENTS_MAX + 1), Err(DecodeError::TooMany));
    }

    #[test]
    fn elements_may_be_larger_in_memory_than_in_the_frame() {
        // 1000 empty lists of one byte each, which take 24 bytes each in memory.
        let mut bytes = vec![0xe9, 0x07];
        bytes.resize(1002, 1);
        let lists = read::<Vec<Vec<i32>>>(&bytes, COMPACT).unwrap();
        assert_eq!(lists.len(), 1000);
        bytes.pop();
        assert!(read::<Vec<Vec<i32>>>(&bytes, COMPACT).is_err());
    }

    #[test]
    fn null_and_text() {
        assert_eq!(read::<String>(&[0xff, 0xff], PLAIN), Err(DecodeError::Null));
        assert_eq!(read::<Option<String>>(&[0xff, 0xff], PLAIN), Ok(None));
        assert_eq!(read::<Vec<i8>>(&[0], COMPACT), Err(DecodeError::Null));
        assert_eq!(read::<String>(&[3, b'o', b'k'], COMPACT), Ok("ok".into()));
    }

    #[test]
    fn invalid_utf8_is_replaced_while_the_result_fits_a_string() {
        assert_eq!(read::<String>(&[3, 0xc3, 0x28], COMPACT), Ok("\u{fffd}(".into()));

        let invalid = |count: i16| {
            let bytes = [&count.to_be_bytes()[..], &vec![0xfc; count.unsigned_abs().into()]];
            read::<String>(&bytes.concat(), PLAIN).map(|text| text.len())
        };
        assert_eq!(invalid(10_922), Ok(32_766));
        assert_eq!(invalid(10_923), Err(DecodeError::BadUtf8));
    }

    #[test]
    fn bytes_are_slices_of_the_frame() {
        let frame = Bytes::from_static(&[4, 7, 8, 9]);
        let bytes = Bytes::read(&mut Reader::new(&frame), COMPACT).unwrap();
        assert_eq!(bytes.as_ptr(), frame[1..].as_ptr());
    }
}
