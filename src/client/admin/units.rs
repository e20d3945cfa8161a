//! Durations and sizes with units, such as `7d` and `10GiB`. Synchronous.

type Units = &'static [(&'static str, i64)];

const DURATIONS: Units =
    &[("d", 86_400_000), ("h", 3_600_000), ("m", 60_000), ("s", 1_000), ("ms", 1)];
const SIZES: Units = &[
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("TB", 1_000_000_000_000),
    ("GB", 1_000_000_000),
    ("MB", 1_000_000),
    ("KB", 1_000),
    ("B", 1),
];

fn units_of(key: &str) -> Option<Units> {
    if key.ends_with(".ms") {
        return Some(DURATIONS);
    }
    (key.ends_with(".bytes") || key.ends_with("_byte_rate")).then_some(SIZES)
}

/// The value of the config or quota `key` as a broker takes it.
pub fn expand(key: &str, value: &str) -> Result<String, String> {
    let Some(units) = units_of(key) else { return Ok(value.to_owned()) };
    let invalid = |rule: &str| {
        let names: Vec<_> = units.iter().map(|(name, _)| *name).collect();
        format!("Invalid {key} {value}: {rule} ({}).", names.join(", "))
    };

    let Some(at) = value.find(char::is_alphabetic) else {
        // Whoever types 7 means days, and would lose every record.
        if key.contains("retention.") && matches!(value.parse(), Ok(1..1_000_i64)) {
            return Err(invalid("a retention below 1000 needs a unit"));
        }
        return Ok(value.to_owned());
    };

    // Case matters: 1M could be meant as a month, and 1Gb as bits.
    let (digits, unit) = value.split_at(at);
    let factor = units.iter().find(|(name, _)| *name == unit);
    let count = digits.trim().parse::<i64>().ok().filter(|count| *count >= 0);
    let product = count.zip(factor).and_then(|(count, (_, factor))| count.checked_mul(*factor));
    let rule = "use a whole number that fits 64 bits, alone or with a unit";
    product.map(|product| product.to_string()).ok_or_else(|| invalid(rule))
}

/// `value` in a larger unit, if one divides it.
pub fn abbreviate(key: &str, value: &str) -> Option<String> {
    let value = value.parse::<i64>().ok().filter(|value| *value > 0)?;
    let divides = |(_, factor): &&(&str, i64)| *factor > 1 && value % factor == 0;
    units_of(key)?.iter().find(divides).map(|(name, factor)| format!("{}{name}", value / factor))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_is_expanded_and_a_doubtful_value_is_rejected() {
        assert_eq!(expand("retention.bytes", "10 GiB").unwrap(), "10737418240");
        for (value, ms) in [("7d", "604800000"), ("7ms", "7"), ("-1", "-1"), ("1000", "1000")] {
            assert_eq!(expand("retention.ms", value).unwrap(), ms);
        }
        for value in ["7", "1M", "1GiB", "-1d", "1.5h", "999999999999999d", "é"] {
            assert!(expand("retention.ms", value).unwrap_err().contains(value));
        }
        assert_eq!(abbreviate("retention.ms", "604800000").unwrap(), "7d");
    }
}
