//! A topic inherits most configs from its broker, and brokers may disagree. A mirror or a restore
//! must choose one value for all replicas, and too much data is the error that can be corrected.

use std::cmp::Ordering;

const POLICY: &str = "cleanup.policy";

/// Of two values of `key`, one that keeps and accepts all records that either does.
#[must_use]
pub fn keeping_most(key: &str, a: &str, b: &str) -> String {
    if key == POLICY && a != b {
        let in_both = |policy: &&str| b.split(',').any(|other| other.trim() == *policy);
        return a.split(',').map(str::trim).filter(in_both).collect::<Vec<_>>().join(",");
    }
    let rank = |text: &str| {
        text.parse::<f64>().ok().map(|number| match key {
            "retention.ms" | "retention.bytes" if number < 0.0 => f64::INFINITY,
            "flush.messages" | "flush.ms" => -number,
            _ => number,
        })
    };
    // Among words the first wins: `false` for unclean elections, and the producer's `CreateTime`.
    let order = rank(a).zip(rank(b)).map_or_else(|| b.cmp(a), |(a, b)| a.total_cmp(&b));
    if order == Ordering::Less { b } else { a }.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_value_that_keeps_most_wins_in_either_order() {
        for (key, a, b, most) in [
            ("retention.ms", "-1", "86400000", "-1"),
            ("retention.bytes", "9", "10", "10"),
            ("max.message.bytes", "1048588", "5000000", "5000000"),
            ("min.cleanable.dirty.ratio", "0.5", "0.75", "0.75"),
            ("flush.messages", "1", "9223372036854775807", "1"),
            ("unclean.leader.election.enable", "true", "false", "false"),
            ("message.timestamp.type", "LogAppendTime", "CreateTime", "CreateTime"),
            (POLICY, "compact,delete", "compact", "compact"),
            (POLICY, "compact", "delete", ""),
        ] {
            assert_eq!([keeping_most(key, a, b), keeping_most(key, b, a)], [most, most], "{key}");
        }
    }
}
