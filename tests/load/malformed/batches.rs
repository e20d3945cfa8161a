//! Record batches that lie, by Produce v7: each must get its Kafka error code.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    time::Duration,
};

use common::batch::{Batch, produce_error, produce_request, record};

use crate::{Verdicts, seeds::TOPIC};

const CORRUPT_MESSAGE: i16 = 2;
const MESSAGE_TOO_LARGE: i16 = 10;
const INVALID_RECORD: i16 = 87;

const GZIP: i16 = 1;
const LZ4: i16 = 3;
const ZSTD: i16 = 4;

/// A batch of `count` records (so it says) with these attributes; the CRC is right.
fn batch(attributes: i16, last_delta: i32, count: i32, records: &[u8]) -> Vec<u8> {
    Batch { attributes, last_delta, count, ..Batch::one(1_700_000_000_000) }.of(records)
}

/// A valid batch of two records.
pub(crate) fn good() -> Vec<u8> {
    let records = [record(0, 5, b"first"), record(1, 6, b"second")].concat();
    batch(0, 1, 2, &records)
}

fn zeros(bytes: usize) -> impl std::io::Read {
    std::io::repeat(0).take(bytes as u64)
}

/// `bytes` zeros in one gzip member. Compressing them all takes minutes in a debug build, so one
/// flushed block is repeated.
fn gzipped_zeros(bytes: usize) -> anyhow::Result<Vec<u8>> {
    const HEADER: [u8; 10] = [0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0xff];
    const LAST_BLOCK: [u8; 2] = [3, 0];
    let piece = vec![0; 1 << 20];
    let mut block = flate2::write::DeflateEncoder::new(Vec::new(), flate2::Compression::best());
    block.write_all(&piece)?;
    block.flush()?;
    let (mut piece_crc, mut crc) = (flate2::Crc::new(), flate2::Crc::new());
    piece_crc.update(&piece);
    let mut out = HEADER.to_vec();
    for _ in 0..bytes / piece.len() {
        out.extend(block.get_ref());
        crc.combine(&piece_crc);
    }
    out.extend(LAST_BLOCK);
    out.extend(crc.sum().to_le_bytes());
    out.extend(crc.amount().to_le_bytes());
    Ok(out)
}

/// Streams of a few hundred kilobytes that decompress to `bytes`.
fn bombs(bytes: usize) -> anyhow::Result<Vec<(&'static str, Vec<u8>)>> {
    let mut lz4 = lz4_flex::frame::FrameEncoder::new(Vec::new());
    std::io::copy(&mut zeros(bytes / 8), &mut lz4)?;
    let zstd = zstd::encode_all(zeros(bytes), 1)?;
    Ok(vec![
        ("gzip bomb", batch(GZIP, 0, 1, &gzipped_zeros(bytes)?)),
        ("lz4 bomb", batch(LZ4, 0, 1, &lz4.finish()?)),
        ("zstd bomb", batch(ZSTD, 0, 1, &zstd)),
    ])
}

/// The error code of the only partition; `None` when the node closed the connection.
fn produce(bootstrap: &str, records: &[u8]) -> anyhow::Result<Option<i16>> {
    let mut socket = TcpStream::connect(bootstrap)?;
    socket.set_read_timeout(Some(Duration::from_secs(20)))?;
    let mut response = [0u8; 4];
    if socket.write_all(&produce_request("malformed", TOPIC, -1, records)).is_err()
        || socket.read_exact(&mut response).is_err()
    {
        return Ok(None);
    }
    let mut body = vec![0u8; (u32::from_be_bytes(response) as usize).min(4096)];
    socket.read_exact(&mut body)?;
    Ok(produce_error(&body))
}

/// Tries each batch; the topic is made by the first.
pub(crate) fn run(bootstrap: &str, verdicts: &mut Verdicts) -> anyhow::Result<()> {
    create(bootstrap)?;
    let mut crc = good();
    crc[17] ^= 1;
    let mut magic = good();
    magic[16] = 9;
    let mut longer = good();
    longer[11] ^= 64;
    let one = record(0, 5, b"first");
    let mut cases: Vec<(&str, Vec<u8>, &[i16])> = vec![
        ("a valid batch", good(), &[0]),
        ("wrong CRC", crc, &[CORRUPT_MESSAGE]),
        ("unknown magic", magic, &[CORRUPT_MESSAGE, INVALID_RECORD, 43, 76]),
        ("wrong batch length", longer, &[CORRUPT_MESSAGE, INVALID_RECORD]),
        (
            "more records claimed than there",
            batch(0, 4, 5, &one),
            &[INVALID_RECORD, CORRUPT_MESSAGE],
        ),
        ("negative record count", batch(0, 0, -5, &one), &[INVALID_RECORD, CORRUPT_MESSAGE]),
        (
            "2^31-1 records claimed",
            batch(0, i32::MAX - 1, i32::MAX, &one),
            &[INVALID_RECORD, CORRUPT_MESSAGE],
        ),
        (
            "a value longer than its record",
            batch(0, 0, 1, &record(0, 1 << 30, b"x")),
            &[INVALID_RECORD, CORRUPT_MESSAGE],
        ),
        ("no bytes at all", Vec::new(), &[INVALID_RECORD, CORRUPT_MESSAGE, MESSAGE_TOO_LARGE]),
        (
            "compressed bytes that are none",
            batch(GZIP, 0, 1, b"not gzip"),
            &[INVALID_RECORD, CORRUPT_MESSAGE],
        ),
        (
            "over max.message.bytes",
            batch(0, 0, 1, &record(0, 2 << 20, &vec![7; 2 << 20])),
            &[MESSAGE_TOO_LARGE],
        ),
    ];
    for (name, bytes) in bombs(512 << 20)? {
        cases.push((name, bytes, &[MESSAGE_TOO_LARGE, INVALID_RECORD, CORRUPT_MESSAGE]));
    }
    for (name, bytes, allowed) in cases {
        let code = produce(bootstrap, &bytes)?;
        let ok = code.is_some_and(|c| allowed.contains(&c));
        verdicts.say(name, ok, &format!("error code {code:?}, one of {allowed:?} wanted"));
    }
    Ok(())
}

fn create(bootstrap: &str) -> anyhow::Result<()> {
    use rdkafka::{ClientConfig, producer::BaseProducer, producer::Producer as _};
    let client: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", bootstrap)
        .set("allow.auto.create.topics", "true")
        .create()?;
    for _ in 0..100 {
        let metadata = client.client().fetch_metadata(Some(TOPIC), Duration::from_secs(10))?;
        if metadata.topics().first().is_some_and(|t| t.error().is_none()) {
            return Ok(());
        }
        std::thread::sleep(Duration::from_millis(50));
    }
    anyhow::bail!("topic {TOPIC} could not be made")
}
