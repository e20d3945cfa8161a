//! Does a consumer that catches up get only verified batches, and is each verified once?

use std::{cell::RefCell, ops::Range, path::Path, sync::Arc};

use vltava_app::{
    base::{
        Mono, Now, Offset, TopicPartition,
        ports::{Fs as _, OpenMode},
    },
    log::{
        CleanOptions, Cleaning, Cursor, FileCache, Log, LogAccess, LogConfig, LogDir, LogError,
        LogInit, ReadLimits, Recovery,
        gate::Reason,
        integrity::{PeerRead, Peers, ScrubScope, read_for_peer, repair, scrub},
    },
    record::{
        BatchHeader,
        batch::{CRC_FROM, batches, crc32c},
    },
    testing::{batches::Batch, clock::Seeded, corruption::Corruption, fs::SimFs},
};

const SEGMENT: &str = "/data/t-0/00000000000000000000.log";
/// No batch is fresh by then.
const LATER: i64 = 60_000;
const STEP_BYTES: usize = 256 << 10;
/// Leaves no room for a tight pass, so the general walk checks every batch.
const ONE_BATCH: usize = 1;
const ALL: Range<Offset> = 0..Offset::MAX;

fn at(ms: i64) -> Now {
    Now { mono: Mono(0).after_ms(ms), wall_ms: ms }
}

#[derive(Debug, Clone, Copy)]
struct Reader {
    shares: bool,
    allowance: usize,
    max_bytes: usize,
    ms: i64,
}

const CONSUMER: Reader =
    Reader { shares: true, allowance: STEP_BYTES, max_bytes: 1 << 20, ms: LATER };
const ALONE: Reader = Reader { shares: false, ..CONSUMER };

#[derive(Debug, PartialEq, Eq)]
enum Response {
    Records { slices: Vec<(u64, usize)>, offsets: Range<Offset>, available: usize },
    Corrupt(Range<Offset>),
}

struct Replica {
    fs: SimFs,
    log: RefCell<Log>,
}

impl LogAccess for Replica {
    fn with<R>(&self, f: impl FnOnce(&mut Log) -> R) -> R {
        f(&mut self.log.borrow_mut())
    }
}

impl Peers for Replica {
    fn count(&self) -> usize {
        1
    }

    fn read(&mut self, _: usize, offsets: Range<Offset>) -> Option<PeerRead> {
        read_for_peer(&self.log, offsets, at(LATER)).ok()
    }
}

impl Replica {
    fn open(fs: SimFs) -> Self {
        fs.create_dir_all(Path::new("/data")).unwrap();
        let files = Arc::new(FileCache::new(16));
        let (dir, _) = LogDir::open(Arc::new(fs.clone()), Path::new("/data"), files).unwrap();

        let config = LogConfig { compact: true, segment_ms: LATER / 2, ..LogConfig::default() };
        let init = LogInit {
            tp: TopicPartition::new("t", 0),
            topic_id: None,
            config: Arc::new(config),
            log_start: 0,
            first_dirty: None,
            recovery: Recovery::Clean,
        };
        Self { fs, log: RefCell::new(Log::open(dir, init, at(0)).unwrap()) }
    }

    /// With `bytes` in a closed segment.
    fn of(bytes: &[u8]) -> Self {
        let replica = Self::open(SimFs::new(1));
        replica.with(|log| log.append_follower(bytes, i32::MAX, at(0))).unwrap();
        assert!(replica.with(|log| log.roll_if_due(at(LATER))).unwrap());
        replica
    }

    /// As Kafka leaves it: the epochs and the end of the segment are unknown.
    fn without_summary(self) -> Self {
        self.log.into_inner().close_clean(at(0)).unwrap();
        self.fs.remove_file(&Path::new(SEGMENT).with_extension("summary")).unwrap();
        Self::open(self.fs.killed())
    }

    fn flip(&self, pos: usize, bit: usize) {
        let file = self.fs.open(Path::new(SEGMENT), OpenMode::ReadWrite).unwrap();
        let mut byte = [0];
        file.read_exact_at(&mut byte, pos as u64).unwrap();
        file.write_all_at(&[&[byte[0] ^ (1 << bit)]], pos as u64).unwrap();
    }

    /// Reads in steps, as a fetch does.
    fn fetch(&self, reader: Reader, offsets: Range<Offset>) -> Response {
        let limits =
            ReadLimits::new(offsets.end, reader.max_bytes, true, true).skipping_empty(true);
        let mut cursor = Cursor::with_allowance(0);
        cursor.shares = reader.shares;

        let read = loop {
            (cursor.allowance, cursor.is_cut) = (Some(reader.allowance), false);
            match self.with(|log| cursor.read(log, offsets.start, limits, at(reader.ms))) {
                Ok(_) if cursor.is_cut => {}
                Err(LogError::Unreadable(range)) => return Response::Corrupt(range.from..range.to),
                read => break read.unwrap(),
            }
        };
        Response::Records {
            slices: read.slices.iter().map(|slice| (slice.pos, slice.len)).collect(),
            offsets: read.base_offset..read.upper,
            available: read.available,
        }
    }

    /// The bytes that a fetch reads, in per cent of those that it returns.
    fn cost(&self, reader: Reader, offsets: Range<Offset>) -> usize {
        self.fs.take_bytes_read();
        let Response::Records { slices, .. } = self.fetch(reader, offsets) else {
            panic!("corrupt")
        };
        100 * self.fs.take_bytes_read() / slices.iter().map(|(_, len)| len).sum::<usize>()
    }
}

/// Batches of one record. Only the last two have the same key.
fn uniform(count: i64, value_bytes: usize) -> Vec<u8> {
    let batch = |n: i64| Batch {
        key: Some(n.min(count - 2).to_be_bytes().into()),
        ..Batch::of(1, value_bytes, 0)
    };
    (0..count).map(|n| batch(n).at(n, 0).bytes()).collect::<Vec<_>>().concat()
}

/// Batches of many sizes and some epochs. Compaction leaves gaps and empty batches.
fn varied(random: &mut Seeded, count: usize, is_compacted: bool) -> Vec<u8> {
    let (mut bytes, mut offset, mut epoch) = (Vec::new(), 0, 0);
    for _ in 0..count {
        epoch += i32::from(random.one_in(30));
        offset += 5 * i64::from(is_compacted && random.one_in(10));
        let value_bytes = if random.one_in(40) { 30_000 } else { 200 };
        let batch = Batch::of(1 + random.below(3), random.below(value_bytes), 0);
        let batch = batch.at(offset, epoch).bytes();

        let mut header = BatchHeader::read(&batch).unwrap();
        offset = header.next_offset();
        if is_compacted && random.one_in(count / 2) {
            (header.records_count, header.size) = (0, header.to_bytes().len());
            header.crc = crc32c(&header.to_bytes()[CRC_FROM..]);
            bytes.extend(header.to_bytes());
        } else {
            bytes.extend(batch);
        }
    }
    bytes
}

/// A corrupted replica, and the bytes that it should have if every change can be detected.
fn corrupted(seed: u64) -> (Replica, Option<Vec<u8>>) {
    let random = &mut Seeded::new(seed);
    let (is_compacted, has_summary) = (random.one_in(3), !random.one_in(3));
    let bytes = varied(random, 80, is_compacted);
    let replica = Replica::of(&bytes);
    let replica = if has_summary { replica } else { replica.without_summary() };

    // Mostly in the fields that no CRC covers.
    for _ in 0..random.below(4) {
        let pos: usize =
            batches(&bytes).flatten().take(random.below(80)).map(|(h, _)| h.size).sum();
        replica.flip(pos + random.below(CRC_FROM + 6), random.below(8));
    }
    let kinds = [Corruption::BitFlip, Corruption::ZeroedPage, Corruption::Truncated];
    if let Some(kind) = kinds.get(random.below(4)) {
        replica.fs.corrupt(Path::new(SEGMENT), kind, random).unwrap();
    }
    (replica, (has_summary && !is_compacted).then_some(bytes))
}

#[test]
fn the_tight_pass_and_the_general_walk_agree_on_corrupted_segments() {
    let mut findings = 0;
    for seed in 0..500 {
        let ((tight, original), (general, _)) = (corrupted(seed), corrupted(seed));
        let stored = tight.fs.read(Path::new(SEGMENT), u64::MAX).unwrap();
        let (mut from, mut random) = (0, Seeded::new(!seed));

        while from < tight.with(|log| log.log_end_offset()) {
            // A step that resumes just after a hole can take its header for a batch that does not
            // fit, and end the response early. The two readers resume at different offsets.
            let limit = random.below(100_000);
            let has_holes = !tight.with(|log| log.corruption()).is_empty();
            let reader = Reader { max_bytes: if has_holes { usize::MAX } else { limit }, ..ALONE };

            let offsets = from..from + 1 + random.below(200) as i64;
            let response = tight.fetch(reader, offsets.clone());
            let expected = general.fetch(Reader { allowance: ONE_BATCH, ..reader }, offsets);
            assert_eq!(response, expected, "seed {seed}, offset {from}");

            if let (Response::Records { slices, .. }, Some(original)) = (&response, &original) {
                for served in slices.iter().map(|(pos, len)| *pos as usize..*pos as usize + len) {
                    assert!(stored[served.clone()] == original[served], "seed {seed}, {from}");
                }
            }
            let (Response::Records { offsets, .. } | Response::Corrupt(offsets)) = response;
            from = offsets.end.max(from + 1);
        }

        let found = tight.with(|log| log.corruption());
        assert_eq!(found, general.with(|log| log.corruption()), "seed {seed}");
        findings += found.len();
    }
    assert!(findings > 500, "{findings}");
}

#[test]
fn a_batch_cannot_keep_the_epoch_of_its_predecessor() {
    let batch = |offset, epoch| Batch::default().at(offset, epoch).bytes();
    let replica = Replica::of(&[batch(0, 0), batch(1, 0), batch(2, 1), batch(3, 1)].concat());
    replica.flip(2 * batch(0, 0).len() + 15, 0);

    assert!(
        matches!(replica.fetch(ALONE, ALL), Response::Records { offsets, .. } if offsets == (0..2))
    );
    assert_eq!(replica.fetch(ALONE, 2..4), Response::Corrupt(2..3));
}

#[test]
fn sharing_never_changes_a_response() {
    for seed in 0..40 {
        let random = &mut Seeded::new(seed);
        let bytes = varied(random, 600, seed % 2 == 0);
        let (sharing, alone) = (Replica::of(&bytes), Replica::of(&bytes));
        let end = alone.with(|log| log.log_end_offset()) as usize;
        if random.one_in(3) {
            let pos = random.below(bytes.len());
            sharing.flip(pos, 0);
            alone.flip(pos, 0);
        }
        if random.one_in(3) {
            let index = Path::new(SEGMENT).with_extension("index");
            sharing.fs.corrupt(&index, &Corruption::BitFlip, random).unwrap();
        }

        for ms in (LATER..LATER + 2000).step_by(40) {
            let max_bytes = random.below(400_000);
            let allowance = random.below(STEP_BYTES);
            let reader = Reader { shares: true, allowance, max_bytes, ms };
            let from = random.below(end) as i64;
            let offsets = from..from + random.below(end) as i64;

            let expected = alone.fetch(Reader { shares: false, ..reader }, offsets.clone());
            assert_eq!(sharing.fetch(reader, offsets), expected, "seed {seed} at {ms}");
        }
    }
}

#[test]
fn further_consumers_read_next_to_nothing() {
    for (count, value_bytes) in [(6000, 100), (60, 16_000), (3, 900_000)] {
        let replica = Replica::of(&uniform(count, value_bytes));
        let costs = [
            replica.cost(CONSUMER, ALL),
            replica.cost(CONSUMER, ALL),
            replica.cost(CONSUMER, count / 4..count - 1),
            replica.cost(ALONE, ALL),
        ];
        assert!(matches!(costs, [100..115, ..15, ..15, 100..115]), "{value_bytes}: {costs:?}");
    }
}

#[test]
fn a_step_reads_little_more_than_its_allowance() {
    let replica = Replica::of(&uniform(6000, 100));
    let limits = ReadLimits::new(Offset::MAX, usize::MAX, true, true).skipping_empty(true);

    // Each reader gets further than the last one.
    for _ in 0..3 {
        let mut cursor = Cursor::with_allowance(STEP_BYTES);
        cursor.shares = true;
        replica.fs.take_bytes_read();
        replica.with(|log| cursor.read(log, 0, limits, at(LATER))).unwrap();

        assert_eq!((cursor.is_cut, cursor.allowance), (true, Some(0)));
        assert!(replica.fs.take_bytes_read() < STEP_BYTES + (16 << 10));
    }
}

#[test]
fn a_verification_expires_after_a_second_even_if_it_is_used_and_extended() {
    let replica = Replica::of(&uniform(1000, 900));
    let after = |ms| Reader { ms: LATER + ms, ..CONSUMER };

    replica.fetch(after(0), 0..500);
    replica.fetch(after(100), 0..700);
    replica.fetch(after(600), ALL);
    assert!(replica.cost(after(999), ALL) < 10);

    assert!(replica.cost(after(1000), 700..1000) < 20);
    assert!(replica.cost(after(1000), 0..500) >= 100);
}

#[test]
fn a_log_remembers_few_verifications() {
    let replica = Replica::of(&uniform(1000, 900));
    replica.fetch(CONSUMER, 0..500);
    for from in (600..700).step_by(2) {
        replica.fetch(CONSUMER, from..from + 1);
    }
    assert!(replica.cost(CONSUMER, 0..500) >= 100);
}

/// Asserts that `change` ends the sharing of offsets that it does not even touch.
#[track_caller]
fn assert_invalidates(change: impl FnOnce(&Replica)) {
    let replica = Replica::of(&uniform(1000, 900));
    replica.fetch(CONSUMER, 0..500);
    assert!(replica.cost(CONSUMER, 0..500) < 10);

    change(&replica);
    assert!(replica.cost(CONSUMER, 0..500) >= 100);
}

fn find_corruption(replica: &Replica) {
    replica.flip(900_000, 0);
    replica.fetch(ALONE, 600..1000);
    assert_eq!(replica.with(|log| log.corruption()).len(), 1);
}

#[test]
fn recorded_corruption_invalidates() {
    assert_invalidates(find_corruption);
}

#[test]
fn a_repair_invalidates() {
    assert_invalidates(|replica| {
        find_corruption(replica);
        repair(&replica.log, &mut Replica::of(&uniform(1000, 900)), &[], at(LATER)).unwrap();
        assert_eq!(replica.with(|log| log.corruption()), []);
    });
}

#[test]
fn a_truncation_invalidates() {
    assert_invalidates(|replica| {
        replica.with(|log| log.truncate(600, Reason::LostTail, at(LATER))).unwrap();
    });
}

#[test]
fn a_scrub_reopens_the_file_and_invalidates() {
    assert_invalidates(|replica| {
        scrub(&replica.log, ScrubScope::All, at(LATER), &mut |_| true).unwrap();
    });
}

#[test]
fn a_compaction_invalidates() {
    assert_invalidates(|replica| {
        let now = at(LATER);
        let dirty_range = replica.with(|log| log.dirty_range(1000, now)).unwrap().unwrap();
        let work = replica.with(|log| log.begin_cleaning(dirty_range));

        let opts = CleanOptions {
            map_bytes: 1 << 20,
            map_load: 0.9,
            buffer_bytes: 4096,
            secret: [1, 2],
            now,
        };
        let mut pace = |_| true;
        let mut cleaning = Cleaning::new(replica, &work, opts, &mut pace);
        cleaning.index().and_then(|()| cleaning.rewrite()).unwrap();
    });
}
