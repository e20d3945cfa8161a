//! What the machine takes for what a broker does: a thread that receives requests, takes their CRC
//! and appends them to files, or also decompresses them; that serves a file; that responds in a
//! closed loop; that syncs its writes. A broker can hardly be cheaper or faster, so these show
//! what a ratio can reach here.

use std::{
    fs,
    io::{self, Read as _, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    os::unix::fs::FileExt as _,
    path::PathBuf,
    thread,
    time::Instant,
};

use anyhow::Context as _;
use crc_fast::{CrcAlgorithm::Crc32Iscsi, checksum};
use rustix::fs::FallocateFlags;

use crate::{client::payloads, own_cpu, raw};

/// Bytes of a Fetch request, nearly.
const FETCH_REQUEST: [u8; 100] = [0; 100];
/// lz4's blocks in Kafka's batches.
const BLOCK_BYTES: usize = 64 << 10;
/// Space that is set aside at once: blocks found one by one cost more than the copy.
const RESERVE_BYTES: u64 = 16 << 20;
/// Bytes that wait for one sync.
const SYNC_BYTES: usize = 16 << 20;

#[derive(Clone, Copy, clap::ValueEnum)]
enum Work {
    /// Receive, take a CRC, append.
    Append,
    /// The same with lz4, and inflate.
    Inflate,
    /// Send a part of a file at each request.
    Serve,
    /// Append a record and answer, for the loop of `latency`; awake all the time.
    Answer,
    /// Write, and wait for the disk every 16 MiB; in MB/s.
    Sync,
}

#[derive(clap::Args)]
pub(crate) struct Args {
    /// Where files are written; they are removed at the end.
    #[arg(long)]
    folder: PathBuf,
    #[arg(long, value_enum, default_value_t = Work::Append)]
    work: Work,
    #[arg(long, default_value_t = 1500)]
    megabytes: usize,
    /// No power of two, as with batches: 1 MiB at its own multiple takes the kernel twice the time.
    #[arg(long, default_value_t = 993_361)]
    request_bytes: usize,
    /// Files that requests go to in turn.
    #[arg(long, default_value_t = 1)]
    files: usize,
}

/// Files that vanish with this.
struct Files(Vec<(PathBuf, fs::File)>);

impl Files {
    fn create(args: &Args) -> anyhow::Result<Self> {
        let create = |n| {
            let path = args.folder.join(format!("floor-{n}"));
            let file =
                fs::File::options().read(true).write(true).create(true).truncate(true).open(&path);
            Ok((path.clone(), file.with_context(|| format!("creating {}", path.display()))?))
        };
        (0..args.files).map(create).collect::<anyhow::Result<_>>().map(Self)
    }
}

impl Drop for Files {
    fn drop(&mut self) {
        for (path, _) in &self.0 {
            // Leftovers show in the directory.
            let _ = fs::remove_file(path);
        }
    }
}

pub(crate) fn floor(args: &Args) -> anyhow::Result<()> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?;
    let files = Files::create(args)?;
    let requests = args.megabytes * 1_000_000 / args.request_bytes;
    let spent = match args.work {
        Work::Append | Work::Inflate => append(args, &listener, address, requests, &files)?,
        Work::Serve => serve(args, &listener, address, requests, &files)?,
        Work::Answer => return serve_appends(listener, address, files),
        Work::Sync => return sync(args, &files),
    };
    let gigabytes = (requests * args.request_bytes) as f64 / 1e9;
    println!("{{\"cpu_s_gb\":{:.3}}}", spent / gigabytes);
    Ok(())
}

/// One request: its blocks, each with its length in front if they are compressed.
fn request(args: &Args) -> anyhow::Result<Vec<u8>> {
    let plain = payloads(args.request_bytes, args.request_bytes).concat();
    if !matches!(args.work, Work::Inflate) {
        return Ok(plain);
    }
    let mut out = Vec::new();
    for block in plain.chunks(BLOCK_BYTES) {
        let small = lz4::block::compress(block, None, false)?;
        out.extend((small.len() as u32).to_le_bytes());
        out.extend(small);
    }
    Ok(out)
}

fn append(
    args: &Args,
    listener: &TcpListener,
    address: SocketAddr,
    requests: usize,
    files: &Files,
) -> anyhow::Result<f64> {
    let request = request(args)?;
    let mut here = vec![0; request.len()];
    let sender = thread::spawn(move || -> io::Result<()> {
        let mut to = TcpStream::connect(address)?;
        (0..requests).try_for_each(|_| to.write_all(&request))
    });
    let mut from = listener.accept()?.0;
    let mut reserved = vec![0; args.files];
    let (before, mut block, mut sum) = (own_cpu(), vec![0; BLOCK_BYTES], 0);
    for n in 0..requests {
        from.read_exact(&mut here)?;
        sum ^= checksum(Crc32Iscsi, &here);
        let mut rest = here.as_slice();
        while matches!(args.work, Work::Inflate) && !rest.is_empty() {
            let (len, after) = rest.split_first_chunk::<4>().context("a length")?;
            let (small, after) = after.split_at(u32::from_le_bytes(*len) as usize);
            let size = Some(BLOCK_BYTES as i32);
            sum ^= lz4::block::decompress_to_buffer(small, size, &mut block)? as u64;
            rest = after;
        }
        let (file, at) = (&files.0[n % args.files].1, (n / args.files * here.len()) as u64);
        let reserved = &mut reserved[n % args.files];
        if at + here.len() as u64 > *reserved {
            rustix::fs::fallocate(file, FallocateFlags::KEEP_SIZE, *reserved, RESERVE_BYTES)?;
            *reserved += RESERVE_BYTES;
        }
        file.write_all_at(&here, at)?;
    }
    let spent = own_cpu() - before;
    std::hint::black_box(sum);
    sender.join().map_err(|_| anyhow::anyhow!("panic"))??;
    Ok(spent)
}

fn serve(
    args: &Args,
    listener: &TcpListener,
    address: SocketAddr,
    requests: usize,
    files: &Files,
) -> anyhow::Result<f64> {
    /// Parts of the file that are sent in turn.
    const PARTS: usize = 500;
    let part = request(args)?;
    let mut file = &files.0[0].1;
    (0..PARTS).try_for_each(|_| file.write_all(&part))?;
    let size = part.len();
    let reader = thread::spawn(move || -> io::Result<()> {
        let mut from = TcpStream::connect(address)?;
        from.set_nodelay(true)?;
        let mut here = vec![0; size];
        (0..requests).try_for_each(|_| {
            from.write_all(&FETCH_REQUEST)?;
            from.read_exact(&mut here)
        })
    });
    let mut to = listener.accept()?.0;
    to.set_nodelay(true)?;
    let before = own_cpu();
    for n in 0..requests {
        to.read_exact(&mut [0; FETCH_REQUEST.len()])?;
        let (mut at, mut left) = ((n % PARTS * size) as u64, size);
        while left > 0 {
            left -= rustix::fs::sendfile(&to, file, Some(&mut at), left)?;
        }
    }
    let spent = own_cpu() - before;
    reader.join().map_err(|_| anyhow::anyhow!("panic"))??;
    Ok(spent)
}

fn sync(args: &Args, files: &Files) -> anyhow::Result<()> {
    let (mut file, piece, began) = (&files.0[0].1, request(args)?, Instant::now());
    for n in 1..=args.megabytes * 1_000_000 / piece.len() {
        file.write_all(&piece)?;
        if n * piece.len() % SYNC_BYTES < piece.len() {
            file.sync_data()?;
        }
    }
    file.sync_data()?;
    println!("{{\"mb_s\":{:.0}}}", args.megabytes as f64 / began.elapsed().as_secs_f64());
    Ok(())
}

fn serve_appends(listener: TcpListener, address: SocketAddr, files: Files) -> anyhow::Result<()> {
    thread::spawn(move || -> io::Result<()> {
        let (mut with, mut at) = (listener.accept()?.0, 0);
        with.set_nodelay(true)?;
        with.set_nonblocking(true)?;
        let (mut frame, mut have) = (vec![0; 64 << 10], 0);
        loop {
            match with.read(&mut frame[have..]) {
                Ok(0) => return Ok(()),
                Ok(n) => have += n,
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => continue,
                Err(e) => return Err(e),
            }
            let whole = frame.first_chunk().map_or(0, |len| 4 + u32::from_be_bytes(*len) as usize);
            if have < 12 || have < whole {
                continue;
            }
            files.0[0].1.write_all_at(&frame[..have], at)?;
            at += have as u64;
            // The correlation id, one topic without a name, one partition without an error.
            let mut response = [0; 52];
            response[3] = 48;
            response[4..8].copy_from_slice(&frame[8..12]);
            (response[11], response[17]) = (1, 1);
            with.write_all(&response)?;
            have = 0;
        }
    });
    raw::latency(&raw::Args::closed_loop(address.to_string()))
}
