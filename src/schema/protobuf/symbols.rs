//! Finds the enum at a path into the JSON that `decode` writes.

use super::{Schema, well_known};
use crate::is_index;

impl Schema {
    pub(crate) fn symbols_at(&self, mut payload: &[u8], steps: &[&str]) -> Option<Vec<String>> {
        let mut kind = prost_reflect::Kind::Message(self.select(&mut payload).ok()?);
        let mut steps = steps.iter().peekable();
        while let Some(step) = steps.next() {
            let message = kind.as_message();
            // In the short notation, the members of a well-known type are not its fields.
            if message.is_some_and(|of| well_known::name_of(of).is_some()) {
                return None;
            }
            let Some(field) = message.and_then(|of| of.get_field_by_name(step)) else {
                return Some(Vec::new());
            };
            kind = field.kind();

            if field.is_map() {
                steps.next()?;
                let of_values = kind.as_message()?.get_field(2)?;
                kind = of_values.kind();
            } else if field.is_list() {
                steps.next_if(|step| is_index(step));
            }
        }

        // Of the aliases of a number, only one is ever printed.
        let of = kind.as_enum()?;
        let printed =
            of.values().filter(|value| of.get_value(value.number()).as_ref() == Some(value));
        Some(printed.map(|value| value.name().to_owned()).collect())
    }
}
