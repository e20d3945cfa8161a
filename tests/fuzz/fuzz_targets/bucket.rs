//! Any bytes as the objects of tiered storage: a value or an error. The input is a list; or a
//! manifest of Aiven's plug-in, a zero byte, then its indexes, which also stand for its log.
//!
//! `scripts/fuzz/run bucket`
#![no_main]

use bytes::Bytes;
use libfuzzer_sys::fuzz_target;
use vltava::{
    base::Uuid,
    tier::{adopt, foreign::Manifest, list, names},
};

fuzz_target!(|input: &[u8]| {
    let name = names::list_name(1, 0, Uuid::ZERO, input, names::ROOT);
    let list = list::decode(&name, &Bytes::copy_from_slice(input)).unwrap_or_default();
    _ = list::total(&list);
    let mut parts = input.splitn(2, |byte| *byte == 0);
    let (text, rest) = (parts.next().unwrap_or_default(), parts.next().unwrap_or_default());
    _ = names::parse_object(&String::from_utf8_lossy(text));
    let Ok(manifest) = Manifest::parse(text) else { return };
    if let (Ok(Some(frames)), Ok((layout, _))) = (manifest.frames(), manifest.layout(rest)) {
        for extent in layout.chunks.iter().filter_map(|chunk| chunk.extent) {
            frames.range(extent).and_then(|_| frames.decompress(extent, rest));
        }
    }
    let (bytes, described) = (manifest.bytes(), manifest.remote_log_segment_metadata);
    let all = vec![adopt::Candidate { id: Uuid::ZERO, bytes, described }];
    _ = adopt::chain(all, &[Default::default()], (100, 200));
});
