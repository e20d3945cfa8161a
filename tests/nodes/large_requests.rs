//! Each array of each API at the limits of a request: the node responds or closes the connection,
//! stays under 1 GiB, and serves the next client.

use std::{
    io::{ErrorKind, Read as _, Write as _},
    net::TcpStream,
    time::Instant,
};

use bytes::Bytes;
use vltava_app::{
    base::Uuid,
    wire::{
        codec::to_bytes,
        frame::encode_request,
        message::Request,
        sample::{Sample, Shape, Source, Visitor, every_request},
    },
};

use crate::harness::{Node, Raw, WAIT_TIMEOUT, requests};

const PEAK_BYTES_MAX: u64 = 1 << 30;
const SAMPLE: usize = 4;
const SMALL: Shape =
    Shape { array: 0, length: 1, inner_length: 1, is_distinct: false, padding: 0, id: Uuid::ZERO };

struct Case {
    name: String,
    shape: Shape,
    encode: fn(Shape) -> Bytes,
}

fn encode<M: Request + Sample>(shape: Shape) -> Bytes {
    let version = M::KEY.max_version();
    let request = M::sample(&mut Source::shaped(shape), M::KEY.ver(version).unwrap());
    to_bytes(&encode_request(1, Some("test"), &request, version).unwrap()).unwrap()
}

struct Cases(Vec<Case>);

impl Visitor for Cases {
    fn visit<M: Request<Response: Sample> + Sample>(&mut self) {
        let size = |shape| encode::<M>(shape).len();
        for array in 0.. {
            let one = Shape { array, ..SMALL };
            let element = size(Shape { length: 2, ..one }) - size(one);
            if element == 0 {
                return;
            }
            // With the single elements of its inner arrays, it must stay within both limits.
            let inner = size(Shape { inner_length: 2, ..one }) - size(one);
            let length = if inner == 0 { 1_000_000 } else { 400_000 };
            let names = (size(Shape { padding: 10, ..one }) - size(one)) / 10;
            let mut shapes = vec![
                ("repeated", Shape { length, ..one }),
                ("distinct", Shape { length, is_distinct: true, ..one }),
            ];
            if inner > 0 {
                let nested = Shape { length: 999, inner_length: 1000, is_distinct: true, ..one };
                shapes.push(("nested", nested));
            }
            // A long name that is copied for each of its partitions.
            let padded = |inner_length| size(Shape { padding: 10, inner_length, ..one });
            if inner > 0 && names > 0 && padded(2) - padded(1) == inner {
                let wide = Shape { padding: 32_000, inner_length: 100_000, ..one };
                shapes.push(("wide", Shape { is_distinct: true, ..wide }));
            }
            if let Some(length) = 3000_usize.checked_div(names) {
                shapes.push(("long", Shape { length, padding: 32_000, is_distinct: true, ..one }));
            }
            self.0.extend(shapes.into_iter().map(|(kind, shape)| Case {
                name: format!("{}/{array}/{kind}", M::KEY.name()),
                shape,
                encode: encode::<M>,
            }));
        }
    }
}

/// The size of the response; `None` if the connection is closed.
fn exchange(node: &Node, frame: &[u8]) -> Result<Option<u64>, String> {
    let mut stream = TcpStream::connect(node.address()).unwrap();
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    let mut length = [0; 4];
    match stream.write_all(frame).and_then(|()| stream.read_exact(&mut length)) {
        Ok(()) => {
            let mut body = stream.take(u32::from_be_bytes(length).into());
            Ok(std::io::copy(&mut body, &mut std::io::sink()).ok())
        }
        Err(e) if e.kind() == ErrorKind::WouldBlock => Err("no response".to_owned()),
        Err(_) => Ok(None),
    }
}

/// A node with the topic `t`, and coordinators for that name.
async fn prepared() -> (Node, Uuid) {
    let node = Node::alone("");
    let id = node.make(&requests::create("t", 1, 1));
    let mut raw = Raw::connect(&node).await;
    for key_type in [0, 1] {
        raw.coordinator(key_type, "t").await;
    }
    (node, id)
}

fn check(node: &mut Node, name: &str, frame: &[u8]) -> Result<Option<u64>, String> {
    let began = Instant::now();
    let response = exchange(node, frame);
    let seconds = began.elapsed().as_secs_f32();
    if !node.is_running() || node.log().contains("panicked") || node.metadata().is_none() {
        return Err("the node failed".to_owned());
    }
    let peak = node.peak_bytes();
    let sizes = format!("{} bytes, response {response:?}, peak {} MiB", frame.len(), peak >> 20);
    println!("{name}: {sizes}, {seconds:.1} s");
    if peak > PEAK_BYTES_MAX { Err(sizes) } else { response }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_at_its_limits_gets_a_response_or_is_rejected() {
    let mut all = Cases(Vec::new());
    every_request(&mut all);
    let mut source = Source::new(1);
    let cases: Vec<&Case> = match std::env::var("LARGE") {
        Ok(part) => all.0.iter().filter(|c| part == "all" || c.name.contains(&part)).collect(),
        Err(_) => (0..SAMPLE).map(|_| &all.0[source.below(all.0.len())]).collect(),
    };
    assert!(!cases.is_empty(), "LARGE names no case");
    let mut failures = Vec::new();
    for Case { name, shape, encode } in cases {
        let (mut node, id) = prepared().await;
        if let Err(why) = check(&mut node, name, &encode(Shape { id, ..*shape })) {
            failures.push(format!("{name}: {why}"));
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

#[test]
fn nested_arrays_do_not_multiply_the_limit() {
    // DescribeConfigs v4: 90 topics with a million empty keys each.
    let mut body = vec![0, 32, 0, 4, 0, 0, 0, 1, 0, 0, 0, 91];
    for _ in 0..90 {
        body.extend([2, 2, b't', 0xc1, 0x84, 0x3d]);
        body.resize(body.len() + 1_000_000, 1);
        body.push(0);
    }
    body.extend([0, 0, 0]);
    let frame = [&u32::try_from(body.len()).unwrap().to_be_bytes()[..], &body].concat();
    let mut node = Node::alone("");
    assert_eq!(check(&mut node, "nested", &frame), Ok(None));
}
