//! Reads what a client sends: OpenTelemetry's `MetricsData` (`metrics.proto` of opentelemetry-proto, 1.0) in
//! protobuf. Field by field, and only the numbers that are kept take memory: a decoder that makes a value
//! of each message would take a hundred times the bytes of a push of empty ones.

use std::collections::BTreeMap;

use crate::base::varint;

/// Most numbers of one push.
pub(super) const SAMPLES_MAX: usize = 1_000;
/// Longest name with labels, in bytes.
const TEXT_BYTES_MAX: usize = 512;
/// Most labels of a number.
const LABELS_MAX: usize = 16;

/// Names and values, in the client's order, each name once.
type Labels = Vec<(String, String)>;

/// A number that a client sent. Names are as OpenTelemetry's rules for Prometheus make them: letters,
/// digits and `_`.
#[derive(Debug, Clone, PartialEq)]
pub struct Sample {
    /// Without the ending `_total`, which counters get where they are shown.
    pub name: String,
    /// What distinguishes it from others of this name.
    pub labels: Labels,
    /// Whether it only grows.
    pub is_counter: bool,
    /// The number.
    pub value: f64,
}

/// All numbers of a push.
#[derive(Debug, Default)]
pub(super) struct Samples {
    /// By name and labels: clients send some twice.
    found: BTreeMap<(String, Labels), (bool, f64)>,
    /// How many were left out: they are too many, too long, or no plain number.
    pub(super) left_out: u64,
}

/// The bytes are not what they should be.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Malformed;

impl Samples {
    /// Reads a push.
    ///
    /// # Errors
    /// `Malformed`.
    pub(super) fn read(data: &[u8]) -> Result<Self, Malformed> {
        let mut out = Self::default();
        for resource_metrics in parts(data, 1) {
            let resource_metrics = resource_metrics?;
            let mut common = Vec::new();
            for resource in parts(resource_metrics, 1) {
                read_labels(resource?, 1, &mut common)?;
            }
            for scope in parts(resource_metrics, 2) {
                for metric in parts(scope?, 2) {
                    out.metric(metric?, &common)?;
                }
            }
        }
        Ok(out)
    }

    /// What was read, in the order of the names.
    pub(super) fn into_samples(self) -> impl Iterator<Item = Sample> {
        let sample =
            |((name, labels), (is_counter, value))| Sample { name, labels, is_counter, value };
        self.found.into_iter().map(sample)
    }

    fn metric(&mut self, metric: &[u8], common: &Labels) -> Result<(), Malformed> {
        let (mut name, mut data) = (String::new(), None);
        for field in Fields(metric) {
            match field? {
                (1, Value::Bytes(bytes)) => name = fit(text(bytes)?),
                // A gauge, or a sum.
                (5 | 7, Value::Bytes(bytes)) => data = Some(bytes),
                // Histograms and summaries.
                (9..=11, Value::Bytes(_)) => self.left_out += 1,
                _ => {}
            }
        }
        let Some(data) = data else { return Ok(()) };
        let (mut is_delta, mut is_counter) = (false, false);
        for field in Fields(data) {
            match field? {
                (2, Value::Number(temporality)) => is_delta = temporality == 1,
                (3, Value::Number(is_monotonic)) => is_counter = is_monotonic != 0,
                _ => {}
            }
        }
        let name = name.strip_suffix("_total").unwrap_or(&name);
        for point in parts(data, 1) {
            let mut labels = common.clone();
            let value = read_point(point?, &mut labels)?;
            let bytes = labels.iter().map(|(name, value)| name.len() + value.len()).sum::<usize>();
            let is_fit = !name.is_empty()
                && name.len() + bytes <= TEXT_BYTES_MAX
                && labels.len() <= LABELS_MAX
                && self.found.len() < SAMPLES_MAX;
            match value {
                // A client that does not know a number says so.
                Some(value) if value.is_nan() => {}
                // Cumulative sums were requested of clients.
                Some(value) if is_fit && !is_delta => {
                    self.found.insert((name.to_owned(), labels), (is_counter, value));
                }
                _ => self.left_out += 1,
            }
        }
        Ok(())
    }
}

/// A `NumberDataPoint`: its value, if it has one, and its own labels after those of `labels`.
fn read_point(point: &[u8], labels: &mut Labels) -> Result<Option<f64>, Malformed> {
    read_labels(point, 7, labels)?;
    let mut value = None;
    for field in Fields(point) {
        match field? {
            (4, Value::Number(bits)) => value = Some(f64::from_bits(bits)),
            (6, Value::Number(n)) => value = Some(n.cast_signed() as f64),
            _ => {}
        }
    }
    Ok(value)
}

/// Adds the labels that field `number` of `message` has, each a `KeyValue`.
fn read_labels(message: &[u8], number: u64, labels: &mut Labels) -> Result<(), Malformed> {
    for pair in parts(message, number) {
        let (mut name, mut value) = (String::new(), None);
        for field in Fields(pair?) {
            match field? {
                (1, Value::Bytes(bytes)) => name = fit(text(bytes)?),
                (2, Value::Bytes(any)) => value = read_any(any)?,
                _ => {}
            }
        }
        let is_new = !name.is_empty() && labels.iter().all(|(known, _)| *known != name);
        if let Some(value) = value.filter(|_| is_new && labels.len() <= LABELS_MAX) {
            labels.push((name, value));
        }
    }
    Ok(())
}

/// An `AnyValue` as text, if it is a plain one.
fn read_any(any: &[u8]) -> Result<Option<String>, Malformed> {
    let mut out = None;
    for field in Fields(any) {
        out = match field? {
            (1, Value::Bytes(bytes)) => Some(text(bytes)?.chars().take(TEXT_BYTES_MAX).collect()),
            (2, Value::Number(n)) => Some((n != 0).to_string()),
            (3, Value::Number(n)) => Some(n.cast_signed().to_string()),
            (4, Value::Number(bits)) => Some(f64::from_bits(bits).to_string()),
            _ => out,
        }
    }
    Ok(out)
}

fn text(bytes: &[u8]) -> Result<&str, Malformed> {
    std::str::from_utf8(bytes).map_err(|_| Malformed)
}

/// A name with `_` for all that Prometheus does not take; none that is too long.
fn fit(name: &str) -> String {
    if name.len() > TEXT_BYTES_MAX {
        return String::new();
    }
    let fit = |c: char| if c.is_ascii_alphanumeric() { c } else { '_' };
    let name: String = name.chars().map(fit).collect();
    // Names that begin with two of them are Prometheus' own.
    let name = name.trim_start_matches('_');
    if name.starts_with(|c: char| c.is_ascii_digit()) {
        format!("_{name}")
    } else {
        name.to_owned()
    }
}

/// The messages, texts and the like that field `number` of `message` has.
fn parts(message: &[u8], number: u64) -> impl Iterator<Item = Result<&[u8], Malformed>> {
    Fields(message).filter_map(move |field| match field {
        Ok((n, Value::Bytes(part))) if n == number => Some(Ok(part)),
        Ok(_) => None,
        Err(e) => Some(Err(e)),
    })
}

/// The value of a field.
#[derive(Debug, PartialEq, Eq)]
enum Value<'a> {
    /// A number, or the bits of one.
    Number(u64),
    /// A text or a message.
    Bytes(&'a [u8]),
}

/// The fields of a message, by number. Ends after an error.
struct Fields<'a>(&'a [u8]);

impl<'a> Iterator for Fields<'a> {
    type Item = Result<(u64, Value<'a>), Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.0.is_empty() {
            return None;
        }
        let field = self.field();
        if field.is_none() {
            self.0 = &[];
        }
        Some(field.ok_or(Malformed))
    }
}

impl<'a> Fields<'a> {
    fn field(&mut self) -> Option<(u64, Value<'a>)> {
        let key = self.varint()?;
        let value = match key & 7 {
            0 => Value::Number(self.varint()?),
            1 => Value::Number(u64::from_le_bytes(*self.take(8)?.first_chunk()?)),
            2 => {
                let len = usize::try_from(self.varint()?).ok()?;
                Value::Bytes(self.take(len)?)
            }
            5 => Value::Number(u32::from_le_bytes(*self.take(4)?.first_chunk()?).into()),
            _ => return None,
        };
        Some((key >> 3, value))
    }

    fn varint(&mut self) -> Option<u64> {
        varint::read_u64(&mut self.0).ok()
    }

    fn take(&mut self, len: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(len)?;
        self.0 = rest;
        Some(taken)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A message, text or the like as field `number`.
    fn part(number: u8, bytes: &[u8]) -> Vec<u8> {
        let len = u16::try_from(bytes.len()).unwrap();
        let len = [(len & 0x7f) as u8 | 0x80, (len >> 7) as u8];
        [&[number << 3 | 2], &len[..], bytes].concat()
    }

    fn label(number: u8, name: &str, value: &str) -> Vec<u8> {
        let value = part(2, &part(1, value.as_bytes()));
        part(number, &[part(1, name.as_bytes()), value].concat())
    }

    /// A whole number with labels of its own.
    fn point(n: i64, labels: &[(&str, &str)]) -> Vec<u8> {
        let value = [&[6 << 3 | 1], &n.to_le_bytes()[..]].concat();
        let labels = labels.iter().flat_map(|(name, value)| label(7, name, value));
        part(1, &labels.chain(value).collect::<Vec<_>>())
    }

    /// A push of metrics: each with its name, the number of its kind, and the data.
    fn push(metrics: &[(&str, u8, Vec<u8>)]) -> Vec<u8> {
        let metric = |(name, kind, data): &(&str, u8, Vec<u8>)| {
            part(2, &[part(1, name.as_bytes()), part(*kind, data)].concat())
        };
        let scope = part(2, &metrics.iter().flat_map(metric).collect::<Vec<_>>());
        part(1, &[part(1, &label(1, "client.rack", "r\"1")), scope].concat())
    }

    /// A push with one gauge.
    pub(in super::super) fn gauge(name: &str, n: i64) -> Vec<u8> {
        push(&[(name, 5, point(n, &[]))])
    }

    fn read(data: &[u8]) -> (Vec<Sample>, u64) {
        let samples = Samples::read(data).unwrap();
        let left_out = samples.left_out;
        (samples.into_samples().collect(), left_out)
    }

    #[test]
    fn numbers_are_read_with_the_labels_of_client_and_point() {
        // Cumulative, and only growing.
        let sum = [point(7, &[("node.id", "1")]), vec![2 << 3, 2, 3 << 3, 1]].concat();
        let delta = [point(7, &[]), vec![2 << 3, 1, 3 << 3, 1]].concat();
        let (samples, left_out) = read(&push(&[
            ("org.apache.kafka.b.total", 7, sum),
            ("a", 5, [point(-1, &[]), point(-2, &[])].concat()),
            ("delta", 7, delta),
            ("histogram", 9, point(1, &[])),
            ("unknown", 5, part(1, &[&[4 << 3 | 1], &f64::NAN.to_le_bytes()[..]].concat())),
        ]));
        let rack = || ("client_rack".to_owned(), "r\"1".to_owned());
        let a = Sample { name: "a".into(), labels: vec![rack()], is_counter: false, value: -2.0 };
        let b = Sample {
            name: "org_apache_kafka_b".into(),
            labels: vec![rack(), ("node_id".into(), "1".into())],
            is_counter: true,
            value: 7.0,
        };
        assert_eq!(samples, [a, b], "the last of two that are the same counts");
        assert_eq!(left_out, 2);
    }

    #[test]
    fn odd_names_and_too_many_numbers_are_left_out() {
        for (name, want) in [("__name__", "name__"), ("1é", "_1_"), ("", ""), ("_", "")] {
            assert_eq!(fit(name), want);
        }
        let long = "x".repeat(TEXT_BYTES_MAX);
        let (samples, left_out) = read(&push(&[
            ("a", 5, point(1, &[("l", long.as_str())])),
            (long.as_str(), 5, point(1, &[])),
            ("", 5, point(1, &[])),
        ]));
        assert_eq!((samples.len(), left_out), (0, 3));
        let mut many = Vec::new();
        for n in 0..SAMPLES_MAX + 5 {
            many.extend(push(&[(format!("m{n}").as_str(), 5, point(1, &[]))]));
        }
        let (samples, left_out) = read(&many);
        assert_eq!((samples.len(), left_out), (SAMPLES_MAX, 5));
    }

    #[test]
    fn damaged_pushes_are_refused_or_read_and_never_panic() {
        let whole = push(&[("a", 5, point(1, &[("l", "x")]))]);
        assert!(Samples::read(&whole[..whole.len() - 1]).is_err());
        for at in 0..whole.len() {
            let _ = Samples::read(&whole[..at]);
            for flip in [0x01, 0x80, 0xff] {
                let mut changed = whole.clone();
                changed[at] ^= flip;
                let _ = Samples::read(&changed);
            }
        }
    }
}
