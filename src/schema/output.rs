//! JSON text of a bounded length. A schema's names are repeated for every element, so the output can be
//! far larger than the record.

use std::fmt::Display;

use base64::{Engine as _, engine::general_purpose::STANDARD};

use crate::base::civil::Civil;

const BYTES_MAX: usize = 2 << 20;

pub(super) type Written = Result<(), String>;

pub(super) struct Json {
    pub(super) text: String,
    /// `None` if the text is discarded.
    bytes_max: Option<usize>,
}

impl Default for Json {
    fn default() -> Self {
        Self { text: String::new(), bytes_max: Some(BYTES_MAX) }
    }
}

impl Json {
    pub(super) const fn large() -> Self {
        Self { text: String::new(), bytes_max: Some(64 * BYTES_MAX) }
    }

    pub(super) const fn discarded() -> Self {
        Self { text: String::new(), bytes_max: None }
    }

    pub(super) fn raw(&mut self, text: impl Display) -> Written {
        let Some(max) = self.bytes_max else { return Ok(()) };
        self.text.push_str(&text.to_string());
        match self.text.len() <= max {
            true => Ok(()),
            false => Err(format!("it is larger than {} MiB as JSON", max >> 20)),
        }
    }

    pub(super) fn string(&mut self, text: &str) -> Written {
        self.bytes_max.map_or(Ok(()), |_| self.raw(serde_json::Value::from(text)))
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) -> Written {
        self.string(&STANDARD.encode(bytes))
    }

    /// JSON has no numbers for NaN and the infinities. They get Java's names.
    pub(super) fn float(&mut self, value: impl Into<f64> + std::fmt::Debug + Copy) -> Written {
        let text = format!("{value:?}");
        match value.into().is_finite() {
            true => self.raw(text),
            false => self.string(&text.replace("inf", "Infinity")),
        }
    }

    /// ISO 8601 for a count of `10^-digits` seconds since the Unix epoch.
    pub(super) fn time(&mut self, ticks: i128, digits: u32, zone: &str) -> Written {
        let per_second = 10_i128.pow(digits);
        let Ok(ms) = i64::try_from(ticks.div_euclid(per_second) * 1000) else {
            return self.raw(ticks);
        };
        let Civil { year, month, day, hour, minute, second, .. } = Civil::from_unix_ms(ms);
        let (fraction, width) = (ticks.rem_euclid(per_second), digits as usize);
        let time = format!("{hour:02}:{minute:02}:{second:02}.{fraction:0width$}");
        self.string(&format!("{year:04}-{month:02}-{day:02}T{time}{zone}"))
    }

    /// `unscaled`, in big-endian two's complement, times `10^-scale`; as bytes beyond 128 bits.
    pub(super) fn decimal(&mut self, unscaled: &[u8], scale: usize) -> Written {
        let sign = unscaled.first().map_or(0, |first| i128::from(first.cast_signed() >> 7));
        let push = |sum: i128, byte: &u8| sum.checked_mul(256)?.checked_add((*byte).into());
        let Some(value) = unscaled.iter().try_fold(sign, push).filter(|_| scale <= 100) else {
            return self.bytes(unscaled);
        };
        let mut digits = format!("{:01$}", value.unsigned_abs(), scale + 1);
        if scale > 0 {
            digits.insert(digits.len() - scale, '.');
        }
        self.raw(format_args!("{}{digits}", if value < 0 { "-" } else { "" }))
    }

    pub(super) fn array<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        write: impl FnMut(&mut Self, T) -> Written,
    ) -> Written {
        self.sequence(['[', ']'], items, write)
    }

    pub(super) fn object<K: AsRef<str>, T>(
        &mut self,
        fields: impl IntoIterator<Item = (K, T)>,
        mut write: impl FnMut(&mut Self, T) -> Written,
    ) -> Written {
        self.sequence(['{', '}'], fields, |out, (name, value)| {
            out.string(name.as_ref())?;
            out.raw(':')?;
            write(out, value)
        })
    }

    fn sequence<T>(
        &mut self,
        [open, close]: [char; 2],
        items: impl IntoIterator<Item = T>,
        mut write: impl FnMut(&mut Self, T) -> Written,
    ) -> Written {
        self.raw(open)?;
        for (index, item) in items.into_iter().enumerate() {
            if index > 0 {
                self.raw(',')?;
            }
            write(self, item)?;
        }
        self.raw(close)
    }
}
