//! The console's search and the lines of its downloads, for `vltava consume` and `vltava produce`. This
//! is all that the tools use of the console. Synchronous: the caller fetches records and schemas.

use std::collections::btree_map::Entry;

use vltava_client::fetched::Message;
use vltava_schema::frame::Part;

use super::{
    binary,
    decoder::Decoder,
    export::Row,
    reading::{Reading, Schemas, readable},
    text::{Form, Wanted},
};
pub use super::{
    encoding::Encoding,
    export::{Format, INCOMPLETE, one_line},
    request::parse_time,
};
pub use crate::schemas::registry::{Lookup, Missing};

/// The decoders for keys and values.
pub const DECODERS: &[&str] = Decoder::NAMES;
/// Binary data can look framed, with another id in every record.
const CACHED_MAX: usize = 1_000;

/// What a search makes of a record.
pub enum Verdict {
    Match {
        line: Vec<u8>,
        /// Why the line has a part that is not decoded.
        undecoded: Option<String>,
    },
    Mismatch,
    /// It may match, but could not be searched for this reason.
    Unknown(String),
}

/// A search in the committed records of one topic.
pub struct Search {
    wanted: Wanted,
    form: Form,
    decoders: [Decoder; 2],
    internal: Option<&'static str>,
    schemas: Schemas,
    unseen: Vec<String>,
}

impl Search {
    /// The arguments are the fields of the console's form. An empty `find` matches everything.
    ///
    /// # Errors
    /// What is invalid, and the rule.
    pub fn new(
        topic: &str,
        find: &str,
        form: &str,
        key_as: &str,
        value_as: &str,
    ) -> Result<Self, String> {
        let form = Form::named(form);
        let wanted = Wanted::parse(form, find)?;
        Ok(Self {
            unseen: if let Wanted::Field(filter) = &wanted { filter.paths() } else { Vec::new() },
            wanted,
            form,
            decoders: [Decoder::parse("key-as", key_as)?, Decoder::parse("value-as", value_as)?],
            internal: binary::internal_table(topic),
            schemas: Schemas::new(),
        })
    }

    /// The fields of the query that no record had so far.
    pub fn unseen(&self) -> &[String] {
        &self.unseen
    }

    fn reading(&self) -> Reading<'_> {
        let Self { ref wanted, form, decoders, internal, ref schemas, .. } = *self;
        Reading { wanted, form, decoders, decodes: internal.is_none(), internal, schemas }
    }

    /// Without a `format`, the line is the value alone.
    ///
    /// # Errors
    /// Those of `look_up`, which is called for schema ids that are not cached.
    pub fn examine(
        &mut self,
        message: &Message<'_>,
        format: Option<Format>,
        look_up: impl Fn(Part, i32) -> Result<Lookup, String>,
    ) -> Result<Verdict, String> {
        let Message { partition, offset, timestamp, ref record, .. } = *message;
        if self.schemas.len() > CACHED_MAX {
            self.schemas.clear();
        }
        for (column, part, bytes) in [(1, Part::Value, record.value), (0, Part::Key, record.key)] {
            if let Some((id, _)) = self.reading().frame(column, bytes)
                && let Entry::Vacant(entry) = self.schemas.entry(id)
            {
                entry.insert(look_up(part, id)?);
            }
        }

        let decoded = self.reading().decode(record);
        let mut unseen = std::mem::take(&mut self.unseen);
        let is_match = self.reading().is_match(record, &decoded, &mut unseen);
        self.unseen = unseen;

        let row = Row { partition, offset, timestamp, mark: None, record, decoded: &decoded };
        let line = match (is_match, format) {
            (Err(why), _) => return Ok(Verdict::Unknown(why)),
            (Ok(false), _) => return Ok(Verdict::Mismatch),
            (Ok(true), Some(format)) => format.line(&row, &self.schemas).into_bytes(),
            (Ok(true), None) => {
                [readable(record.value, &decoded[1]).unwrap_or_default(), b"\n"].concat()
            }
        };
        Ok(Verdict::Match { line, undecoded: decoded.into_iter().flatten().find_map(Result::err) })
    }
}
