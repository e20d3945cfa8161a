//! Checks a Protobuf record without building it, which would take many times its size.

use std::collections::BTreeSet;

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor, Syntax};

use super::Schema;
use crate::{
    frame::{read_unsigned, take},
    limits::descend,
    output::Written,
};

/// As in Google's parsers.
const DEPTH_MAX: usize = 100;
const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const SIZED: u64 = 2;
const GROUP: u64 = 3;
const GROUP_END: u64 = 4;
const FIXED_32: u64 = 5;

impl Schema {
    pub(crate) fn check(&self, mut payload: &[u8]) -> Written {
        let of = self.select(&mut payload)?;
        message(Some(&of), &mut payload, None, 0)
    }
}

/// How many of the fields in `payload` the message knows; `None` if it does not match.
pub(super) fn fit(of: &MessageDescriptor, mut payload: &[u8]) -> Option<usize> {
    message(Some(of), &mut &*payload, None, 0).ok()?;
    let numbers = std::iter::from_fn(|| {
        let tag = read_unsigned(&mut payload).ok()?;
        value(&mut payload, tag & 7).ok().and_then(|_| u32::try_from(tag >> 3).ok())
    });
    Some(numbers.filter(|number| of.get_field(*number).is_some()).count())
}

/// Reads to the end of `rest`, or of the `group`. Unknown fields are allowed: clients pass them on.
fn message(
    of: Option<&MessageDescriptor>,
    rest: &mut &[u8],
    group: Option<u32>,
    depth: usize,
) -> Written {
    let (depth, mut required) = (descend(depth, DEPTH_MAX)?, BTreeSet::new());
    let is_required = |field: &FieldDescriptor| field.cardinality() == Cardinality::Required;
    while !rest.is_empty() || group.is_some() {
        let tag = read_unsigned(rest)?;
        let number = u32::try_from(tag >> 3).ok().filter(|number| *number > 0);
        let (number, wire) = (number.ok_or("it has an invalid field number")?, tag & 7);
        if wire == GROUP_END && group == Some(number) {
            break;
        }
        match of.and_then(|of| of.get_field(number)) {
            None if wire == GROUP => message(None, rest, Some(number), depth)?,
            None => _ = value(rest, wire)?,
            Some(known) => {
                required.extend(is_required(&known).then_some(number));
                let done = field(&known, wire, rest, depth);
                done.map_err(|why| format!("field {}: {why}", known.name()))?;
            }
        }
    }
    let of = of.filter(|of| of.parent_file().syntax() == Syntax::Proto2);
    let mut fields = of.into_iter().flat_map(MessageDescriptor::fields).filter(is_required);
    match fields.find(|field| !required.contains(&field.number())) {
        Some(field) => Err(format!("the required field {} is missing", field.name())),
        None => Ok(()),
    }
}

fn field(of: &FieldDescriptor, wire: u64, rest: &mut &[u8], depth: usize) -> Written {
    let kind = of.kind();
    let expected = if of.is_group() { GROUP } else { kind.wire_type() as u64 };
    if wire == SIZED && of.is_list() && [VARINT, FIXED_32, FIXED_64].contains(&expected) {
        let mut packed = value(rest, wire)?;
        while !packed.is_empty() {
            value(&mut packed, expected)?;
        }
        return Ok(());
    }
    match &kind {
        _ if wire != expected => Err(format!("wire type {wire} is not that of {kind:?}")),
        Kind::Message(inner) if of.is_group() => {
            message(Some(inner), rest, Some(of.number()), depth)
        }
        Kind::Message(inner) => message(Some(inner), &mut value(rest, wire)?, None, depth),
        Kind::String => {
            Ok(str::from_utf8(value(rest, wire)?).map(drop).or(Err("it is not UTF-8"))?)
        }
        _ => value(rest, wire).map(drop),
    }
}

fn value<'a>(rest: &mut &'a [u8], wire: u64) -> Result<&'a [u8], String> {
    let size = match wire {
        VARINT => read_unsigned(rest).map(|_| 0)?,
        FIXED_32 => 4,
        FIXED_64 => 8,
        SIZED => usize::try_from(read_unsigned(rest)?).unwrap_or(usize::MAX),
        _ => return Err(format!("it has the invalid wire type {wire}")),
    };
    take(rest, size)
}
