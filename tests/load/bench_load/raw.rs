//! Produce v7 requests of one record each over one connection, closed loop or paced: almost no cost
//! on this side, so the tail that is seen is the broker's and the kernel's.

use std::{
    io::{Read as _, Write as _},
    net::TcpStream,
    thread,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use anyhow::{Context as _, bail, ensure};
use common::batch::{Batch, produce_error, produce_request, record};

#[derive(clap::Args)]
pub(crate) struct Args {
    #[arg(long)]
    bootstrap: String,
    #[arg(long)]
    topic: String,
    #[arg(long, default_value_t = 1024)]
    size: usize,
    #[arg(long, default_value_t = 20_000)]
    count: usize,
    /// Requests a second, from the intended time; 0: closed loop.
    #[arg(long, default_value_t = 0.0)]
    rate: f64,
    #[arg(long, default_value_t = -1)]
    acks: i16,
}

impl Args {
    pub(crate) fn closed_loop(bootstrap: String) -> Self {
        Self { bootstrap, topic: "floor".into(), size: 1024, count: 20_000, rate: 0.0, acks: -1 }
    }
}

/// Requests before the measured ones.
const WARM_UP: usize = 200;

/// The whole frame, with one record of `size` bytes of text.
fn request(args: &Args) -> Vec<u8> {
    let mut state = 88_172_645_463_325_252u64;
    let text = std::iter::repeat_with(|| {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        b' ' + ((state >> 33) % 64) as u8
    });
    let value: Vec<u8> = text.take(args.size).collect();
    let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |d| d.as_millis() as i64);
    let batch = Batch::one(now).of(&record(0, value.len(), &value));
    produce_request("bench", &args.topic, args.acks, &batch)
}

fn exchange(socket: &mut TcpStream, frame: &[u8], response: &mut Vec<u8>) -> anyhow::Result<i16> {
    socket.write_all(frame)?;
    let mut length = [0u8; 4];
    socket.read_exact(&mut length)?;
    let length = u32::from_be_bytes(length) as usize;
    ensure!(length < 4096, "a response of {length} bytes");
    response.resize(length, 0);
    socket.read_exact(response)?;
    produce_error(response).context("the answer is cut short")
}

pub(crate) fn latency(args: &Args) -> anyhow::Result<()> {
    let mut frame = request(args);
    let mut socket = TcpStream::connect(&args.bootstrap)?;
    socket.set_nodelay(true)?;
    let (mut response, mut taken) = (Vec::new(), Vec::with_capacity(args.count));
    let mut began = Instant::now();
    for i in 0..args.count + WARM_UP {
        if i == WARM_UP {
            began = Instant::now();
        }
        frame[8..12].copy_from_slice(&(i as i32).to_be_bytes());
        let mut from = Instant::now();
        if args.rate > 0.0 && i >= WARM_UP {
            from = began + Duration::from_secs_f64((i - WARM_UP) as f64 / args.rate);
            thread::sleep(from.saturating_duration_since(Instant::now()));
        }
        let error = exchange(&mut socket, &frame, &mut response)?;
        if error != 0 {
            bail!("request {i}: error code {error}");
        }
        if i >= WARM_UP {
            taken.push(from.elapsed().as_nanos() as f64 / 1000.0);
        }
    }
    let seconds = began.elapsed().as_secs_f64();
    taken.sort_by(f64::total_cmp);
    let at = |share: f64| taken[((taken.len() - 1) as f64 * share) as usize];
    println!(
        "{{\"requests\":{},\"requests_s\":{:.0},\"p50\":{:.1},\"p99\":{:.1},\"p999\":{:.1},\
         \"max\":{:.1}}}",
        taken.len(),
        taken.len() as f64 / seconds,
        at(0.5),
        at(0.99),
        at(0.999),
        at(1.0)
    );
    Ok(())
}
