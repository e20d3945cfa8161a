//! Times in the form that `--date-format` specifies (`java.text.SimpleDateFormat`), in UTC. Uses
//! nothing.
//!
//! Not `jiff`'s formatting, which reads `strftime` patterns: these must be Java's.

use crate::base::civil::Civil;

/// A pattern whose letters are all known.
#[derive(Debug, Clone)]
pub(super) struct DateFormat(Vec<Part>);

#[derive(Debug, Clone)]
enum Part {
    Text(String),
    /// A letter, and how often it stands there.
    Field(char, usize),
}

impl Default for DateFormat {
    fn default() -> Self {
        let year = [Part::Field('y', 4)].into_iter();
        let rest = [
            ('-', 'M', 2),
            ('-', 'd', 2),
            (' ', 'H', 2),
            (':', 'm', 2),
            (':', 's', 2),
            (':', 'S', 3),
        ];
        let rest = rest.into_iter().flat_map(|(sign, letter, width)| {
            [Part::Text(sign.to_string()), Part::Field(letter, width)]
        });
        Self(year.chain(rest).collect())
    }
}

impl std::str::FromStr for DateFormat {
    type Err = String;

    fn from_str(pattern: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        let mut rest = pattern;
        while let Some(first) = rest.chars().next() {
            if let Some(quoted) = rest.strip_prefix('\'') {
                let (text, behind) = quoted
                    .split_once('\'')
                    .ok_or_else(|| format!("Unterminated quote in --date-format {pattern}"))?;
                parts.push(Part::Text(if text.is_empty() { "'" } else { text }.to_owned()));
                rest = behind;
                continue;
            }
            let behind = rest.trim_start_matches(first);
            let width = (rest.len() - behind.len()) / first.len_utf8();
            parts.push(match first {
                'y' | 'M' | 'd' | 'H' | 'm' | 's' | 'S' => Part::Field(first, width),
                letter if letter.is_ascii_alphabetic() => {
                    return Err(format!(
                        "Illegal pattern character '{letter}' in --date-format {pattern}: \
                         supported are y, M, d, H, m, s and S"
                    ));
                }
                sign => Part::Text(sign.to_string().repeat(width)),
            });
            rest = behind;
        }
        Ok(Self(parts))
    }
}

impl DateFormat {
    /// The moment `ms` milliseconds after the Unix epoch.
    pub(super) fn format(&self, ms: i64) -> String {
        let at = Civil::from_unix_ms(ms);
        let mut out = String::new();
        for part in &self.0 {
            let (letter, width) = match part {
                Part::Text(text) => {
                    out.push_str(text);
                    continue;
                }
                Part::Field(letter, width) => (*letter, *width),
            };
            let number = match letter {
                'y' if width == 2 => at.year % 100,
                'y' => at.year,
                'M' => at.month.into(),
                'd' => at.day.into(),
                'H' => at.hour.into(),
                'm' => at.minute.into(),
                's' => at.second.into(),
                _ => at.millisecond.into(),
            };
            out.push_str(&format!("{number:0width$}"));
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_are_javas() {
        let of = |pattern: &str| pattern.parse::<DateFormat>().map(|f| f.format(1_795_405_276_042));
        let kafkas = "yyyy-MM-dd HH:mm:ss:SSS";
        assert_eq!(of(kafkas).unwrap(), "2026-11-23 03:41:16:042");
        assert_eq!(DateFormat::default().format(1_795_405_276_042), of(kafkas).unwrap());
        assert_eq!(of("yy/M/d'T'H''").unwrap(), "26/11/23T3'");
        assert!(of("EEE").unwrap_err().contains("'E'"));
        assert!(of("'x").is_err());
    }
}
