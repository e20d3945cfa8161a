//! Record batches (magic 2) and Produce requests, written by hand: so cheap that the broker's time is
//! seen and not a client's, and free to lie.

/// Appends a zigzag varint.
fn varint(out: &mut Vec<u8>, value: i64) {
    let mut zigzag = ((value << 1) ^ (value >> 63)).cast_unsigned();
    while zigzag > 127 {
        out.push((zigzag as u8 & 127) | 128);
        zigzag >>= 7;
    }
    out.push(zigzag as u8);
}

/// A record without key and headers, `delta` after the first of its batch. Its value is said to have
/// `claimed` bytes.
pub fn record(delta: i64, claimed: usize, value: &[u8]) -> Vec<u8> {
    let mut body = vec![0u8];
    varint(&mut body, 0);
    varint(&mut body, delta);
    varint(&mut body, -1);
    varint(&mut body, claimed as i64);
    body.extend_from_slice(value);
    varint(&mut body, 0);
    let mut out = Vec::new();
    varint(&mut out, body.len() as i64);
    out.extend_from_slice(&body);
    out
}

/// What a batch says of itself.
#[derive(Debug, Clone, Copy)]
pub struct Batch {
    /// Codec, timestamp type, transactional, control.
    pub attributes: i16,
    /// Offset of the last record after the first.
    pub last_delta: i32,
    /// How many records there are.
    pub count: i32,
    /// Milliseconds since the Unix epoch, of all records.
    pub time_ms: i64,
    /// Producer id, its epoch and the first sequence; -1 each for none.
    pub producer: (i64, i16, i32),
}

impl Batch {
    /// One record of a producer without an id.
    pub fn one(time_ms: i64) -> Self {
        Self { attributes: 0, last_delta: 0, count: 1, time_ms, producer: (-1, -1, -1) }
    }

    /// The whole batch with these records; its CRC is right.
    pub fn of(&self, records: &[u8]) -> Vec<u8> {
        let (id, epoch, sequence) = self.producer;
        let mut body = Vec::with_capacity(records.len() + 40);
        body.extend_from_slice(&self.attributes.to_be_bytes());
        body.extend_from_slice(&self.last_delta.to_be_bytes());
        body.extend_from_slice(&self.time_ms.to_be_bytes());
        body.extend_from_slice(&self.time_ms.to_be_bytes());
        body.extend_from_slice(&id.to_be_bytes());
        body.extend_from_slice(&epoch.to_be_bytes());
        body.extend_from_slice(&sequence.to_be_bytes());
        body.extend_from_slice(&self.count.to_be_bytes());
        body.extend_from_slice(records);
        let crc = crc_fast::checksum(crc_fast::CrcAlgorithm::Crc32Iscsi, &body) as u32;
        let mut out = 0i64.to_be_bytes().to_vec();
        out.extend_from_slice(&(body.len() as i32 + 9).to_be_bytes());
        out.extend_from_slice(&(-1i32).to_be_bytes());
        out.push(2);
        out.extend_from_slice(&crc.to_be_bytes());
        out.extend_from_slice(&body);
        out
    }
}

/// A Produce v7 request for partition 0 of `topic`, with its length; the correlation id stands at
/// bytes 8 to 11.
pub fn produce_request(client: &str, topic: &str, acks: i16, records: &[u8]) -> Vec<u8> {
    let text = |out: &mut Vec<u8>, value: &str| {
        out.extend_from_slice(&(value.len() as i16).to_be_bytes());
        out.extend_from_slice(value.as_bytes());
    };
    let mut out = vec![0u8; 4];
    out.extend_from_slice(&[0, 0, 0, 7, 0, 0, 0, 1]);
    text(&mut out, client);
    out.extend_from_slice(&(-1i16).to_be_bytes());
    out.extend_from_slice(&acks.to_be_bytes());
    out.extend_from_slice(&30_000i32.to_be_bytes());
    out.extend_from_slice(&1i32.to_be_bytes());
    text(&mut out, topic);
    out.extend_from_slice(&1i32.to_be_bytes());
    out.extend_from_slice(&0i32.to_be_bytes());
    out.extend_from_slice(&(records.len() as i32).to_be_bytes());
    out.extend_from_slice(records);
    let length = (out.len() - 4) as i32;
    out[..4].copy_from_slice(&length.to_be_bytes());
    out
}

/// The error code in the response, without its length, to a [`produce_request`].
pub fn produce_error(response: &[u8]) -> Option<i16> {
    // The correlation id, one topic: its name, one partition: its index, then the code.
    let name = u16::from_be_bytes([*response.get(8)?, *response.get(9)?]);
    let at = 4 + 4 + 2 + usize::from(name) + 4 + 4;
    Some(i16::from_be_bytes([*response.get(at)?, *response.get(at + 1)?]))
}
