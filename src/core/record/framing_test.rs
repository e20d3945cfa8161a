//! A batch that is stored as it arrives must be readable by the Java consumer.

use std::io::Write as _;

use bytes::Bytes;
use lz4_flex::frame::{FrameEncoder, FrameInfo};

use super::{
    BatchBuilder, Codec, Compression, ProduceContext, Rules, Scratch,
    batch::{self, BATCH_BODY_AT},
    decompress, validate,
};
use crate::base::ErrorCode;

const NOW: i64 = 1_700_000_000_000;
const SNAPPY_VERSION_0: [u8; 16] = *b"\x82SNAPPY\0\0\0\0\0\0\0\0\x01";
const EMPTY_BLOCK: [u8; 5] = [1, 0, 0, 0, 0];
const END_MARK: [u8; 4] = [0; 4];

fn batch_of(codec: Codec) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::of(codec));
    for _ in 0..2 {
        builder.append(NOW, None, Some(&[b'v'; 50]), &[]).unwrap();
    }
    builder.finish()
}

fn payload_of(codec: Codec) -> Vec<u8> {
    batch_of(codec)[BATCH_BODY_AT..].to_vec()
}

fn produce(codec: Codec, payload: &[u8]) -> Result<(), ErrorCode> {
    let mut bytes = [&batch_of(codec)[..BATCH_BODY_AT], payload].concat();
    let length = bytes.len() as i32 - 12;
    bytes[8..12].copy_from_slice(&length.to_be_bytes());
    batch::seal(&mut bytes);

    let context = ProduceContext { now_ms: NOW, api_version: 12 };
    let validated = validate(&bytes.into(), &Rules::default(), context, &mut Scratch::default());
    validated.map(drop).map_err(|rejection| rejection.code)
}

fn lz4_with_checksums() -> Vec<u8> {
    let info = FrameInfo::new().content_checksum(true).block_checksums(true);
    let mut encoder = FrameEncoder::with_frame_info(info, Vec::new());
    encoder.write_all(&payload_of(Codec::None)).unwrap();
    encoder.finish().unwrap()
}

fn lz4_ending_with(end: &[u8]) -> Vec<u8> {
    [payload_of(Codec::Lz4).strip_suffix(&END_MARK).unwrap(), end].concat()
}

/// One block: literals, a match for the end of the last value, and one literal.
fn lz4_without_final_literals() -> Vec<u8> {
    let records = payload_of(Codec::None);
    let (literals, last) = (&records[..records.len() - 11], records[records.len() - 1]);
    let block = [&[0xf6, literals.len() as u8 - 15], literals, &[1, 0, 0x10, last]].concat();
    [&payload_of(Codec::Lz4)[..7], &(block.len() as u32).to_le_bytes(), &block, &END_MARK].concat()
}

/// One raw block.
fn zstd_with_window(log: u8, has_content_size: bool) -> Vec<u8> {
    let records = payload_of(Codec::None);
    let block = ((records.len() as u32) << 3 | 1).to_le_bytes();
    let size = (records.len() as u32).to_le_bytes();
    let (flags, size) = if has_content_size { (0x80, &size[..]) } else { (0, &[][..]) };
    [&[0x28, 0xb5, 0x2f, 0xfd, flags, (log - 10) << 3], size, &block[..3], &records[..]].concat()
}

#[test]
fn a_payload_that_is_truncated_anywhere_is_rejected() {
    let usual = [Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];
    let usual = usual.map(|codec| (codec, payload_of(codec)));

    for (codec, payload) in usual.into_iter().chain([(Codec::Lz4, lz4_with_checksums())]) {
        assert_eq!(produce(codec, &payload), Ok(()), "{codec:?}");
        for length in 0..payload.len() {
            let actual = produce(codec, &payload[..length]);
            assert_eq!(actual, Err(ErrorCode::InvalidRecord), "{codec:?}, {length} bytes");
        }
    }
}

#[test]
fn framing_that_java_cannot_read_is_rejected_but_stays_readable_in_a_log() {
    let snappy = payload_of(Codec::Snappy);
    let lz4 = lz4_with_checksums();

    for (name, codec, payload) in [
        ("no content checksum", Codec::Lz4, lz4[..lz4.len() - 4].to_vec()),
        ("an empty block, and no end mark", Codec::Lz4, lz4_ending_with(&EMPTY_BLOCK)),
        ("no final literals", Codec::Lz4, lz4_without_final_literals()),
        ("a second header of version 0", Codec::Snappy, [&snappy[..], &SNAPPY_VERSION_0].concat()),
        ("a window of 256 MiB", Codec::Zstd, zstd_with_window(28, false)),
    ] {
        assert_eq!(produce(codec, &payload), Err(ErrorCode::InvalidRecord), "{name}");

        let mut scratch = Scratch::default();
        let stored = decompress(codec, &payload, 1000, &mut scratch).unwrap();
        assert_eq!(stored[..], payload_of(Codec::None), "{name}");
    }
}

#[test]
fn unusual_framing_that_java_reads_is_accepted() {
    assert_eq!(produce(Codec::Lz4, &lz4_ending_with(&[0, 0, 0, 0x80])), Ok(()));
    assert_eq!(produce(Codec::Lz4, &lz4_ending_with(&[0, 0, 0, 0, 1, 2, 3])), Ok(()));
    assert_eq!(
        produce(Codec::Lz4, &lz4_ending_with(&[&EMPTY_BLOCK[..], &END_MARK].concat())),
        Ok(())
    );
    assert_eq!(produce(Codec::Zstd, &zstd_with_window(27, false)), Ok(()));
    assert_eq!(produce(Codec::Zstd, &zstd_with_window(28, true)), Ok(()));

    let snappy = [&SNAPPY_VERSION_0, &payload_of(Codec::Snappy)[SNAPPY_VERSION_0.len()..]].concat();
    assert_eq!(produce(Codec::Snappy, &snappy), Ok(()));
}
