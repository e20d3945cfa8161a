//! The limits on schemas and records. `docs/schema-registry.md` states them.

/// Room for the deepest input, in an unoptimized build. Only the pages that are touched take memory.
pub const STACK_BYTES: usize = 128 << 20;
/// Of a schema with all that it refers to.
pub const SOURCE_BYTES_MAX: usize = 4 << 20;
/// Direct and indirect references of a schema.
pub const SOURCES_MAX: usize = 500;
/// The estimated memory that a compiled schema may take.
pub const WEIGHT_MAX: usize = 64 << 20;
/// The largest key or value that is checked or printed.
pub(crate) const PAYLOAD_BYTES_MAX: usize = 8 << 20;
/// The same in the web console. Decoded, Protobuf can take 200 times as much memory.
pub(crate) const SHOWN_BYTES_MAX: usize = 512 << 10;
/// A namespace is copied into every name under it.
pub(crate) const NAME_BYTES_MAX: usize = 256;
/// Levels of a JSON document or of a record.
pub(crate) const DEPTH_MAX: usize = 200;
/// Levels of a comparison, which follows references.
pub(crate) const COMPARED_DEPTH_MAX: usize = 1_000;
/// Reasons that one comparison gives.
pub(crate) const PROBLEMS_MAX: usize = 20;

/// The steps that a search may still take.
#[derive(Debug)]
pub struct Budget(usize);

impl Default for Budget {
    /// For one comparison: about a second.
    fn default() -> Self {
        Self(2_000_000)
    }
}

impl Budget {
    /// In proportion, so that a batch of small records is no more work than one large record.
    pub(crate) const fn for_record(bytes: usize) -> Self {
        Self(bytes.saturating_mul(50).saturating_add(5_000))
    }

    pub(crate) fn spend(&mut self, steps: usize) -> Result<(), String> {
        let left = self.0.checked_sub(steps);
        self.0 = left.unwrap_or(0);
        left.map(drop).ok_or_else(|| "it is too complex: checking it takes too many steps".into())
    }
}

/// The estimated memory of a schema so far.
pub(crate) struct Weight(pub(crate) usize);

impl Weight {
    pub(crate) fn add(&mut self, bytes: usize) -> Result<(), String> {
        self.0 = self.0.saturating_add(bytes);
        if self.0 > WEIGHT_MAX { Err("it has too many types and fields".into()) } else { Ok(()) }
    }
}

pub(crate) fn check_size(bytes: usize, max: usize) -> Result<(), String> {
    if bytes > max { Err(format!("it is larger than {} KiB", max >> 10)) } else { Ok(()) }
}

/// Returns the depth of the next level.
pub(crate) fn descend(depth: usize, max: usize) -> Result<usize, String> {
    if depth < max { Ok(depth + 1) } else { Err(format!("it exceeds {max} levels of nesting")) }
}

pub(crate) fn check_name(name: &str) -> Result<usize, String> {
    match name.len() {
        length @ ..=NAME_BYTES_MAX => Ok(length),
        _ => Err(format!("it has a name of more than {NAME_BYTES_MAX} bytes")),
    }
}

/// Errors quote their input, and end with the reason.
pub(crate) fn shorten(text: String) -> String {
    if text.len() <= 400 {
        return text;
    }
    let (head, tail) = (text.floor_char_boundary(150), text.floor_char_boundary(text.len() - 200));
    format!("{}…{}", &text[..head], &text[tail..])
}
