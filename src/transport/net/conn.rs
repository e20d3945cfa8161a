//! One task a connection: frames in, responses out in request order. While nothing is pending, a
//! request is read, handled and its response written by the same task without a hop.

use std::{
    collections::VecDeque,
    future::poll_fn,
    io,
    mem::take,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, ReadBuf},
    net::tcp::{OwnedReadHalf, OwnedWriteHalf},
    sync::watch,
    time::{Instant, Sleep},
};
use tracing::{debug, warn};

use super::{
    memory::Memory,
    owed::{self, Slot},
    pace::{self, Pace},
    quota::IdleSince,
    reader::{Frame, FrameReader},
    service::{ConnInfo, ConnLimits, Dispatch, QuotaAccount, Response, Service},
    spin::{self, Spin},
    stream::{self, Stream},
    tls::Session,
    writer::{Flushed, Writer},
};
use crate::{
    base::blocking::{self, Replaceable},
    sched::{Client, Flow, OnClose, memory, time_slice},
};

/// Responses wait for those of frames that are already here, and share a write, until so many bytes
/// of frames were dealt with: a fraction of a millisecond.
const COALESCED_BYTES_MAX: usize = 256 * 1024;
/// With so many bytes of responses waiting, no more are made.
const WAITING_BYTES_MAX: usize = 64 * 1024;
/// After a response of more than this nobody waits awake for the next request.
const SMALL_RESPONSE_BYTES: u64 = 4 * 1024;
/// So long one connection may be waited for awake before others get to run.
const AWAKE_MAX: Duration = Duration::from_millis(1);

/// A buffer is given up when nothing came for so long.
const BUFFER_KEPT: Duration = Duration::from_secs(2);
/// Bytes a second that a sender must reach at least.
const FRAME_BYTES_PER_SECOND: u64 = 32 * 1024;

/// Until when connections may finish what they owe; `None` while the listener serves.
pub(super) type Stop = watch::Receiver<Option<Instant>>;

/// Waits for the end and says until when there is time. An owner that is gone means now.
pub(super) async fn stopped(stop: &mut Stop) -> Instant {
    let until = stop.wait_for(Option::is_some).await.ok().and_then(|until| *until);
    until.unwrap_or_else(Instant::now)
}

/// Why a connection ended.
#[derive(Debug, thiserror::Error)]
enum End {
    #[error("closed by the peer")]
    ByPeer,
    #[error("close requested")]
    ByService,
    #[error("idle for {0:?}")]
    Idle(Duration),
    #[error("received only {received} of {need} bytes of a frame within {within:?}")]
    SlowFrame { received: usize, need: usize, within: Duration },
    #[error("the peer read no response data for {0:?}")]
    Stalled(Duration),
    #[error(
        "it held {0} bytes that other clients were waiting for, and transferred almost nothing for \
         {window:?}. Check that client and its network, or raise vltava.memory.budget.bytes",
        window = pace::WINDOW
    )]
    Withholding(usize),
    #[error(transparent)]
    BadLength(#[from] super::reader::BadLength),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the listener stopped")]
    Stopped,
    #[error("a request is blocked on a stalled log directory")]
    Abandoned,
}

struct Conn<'a, S: Service> {
    service: &'a S,
    info: &'a ConnInfo,
    limits: ConnLimits,
    session: S::Session,
    /// `None` where bytes go as they are.
    tls: Option<Box<Session>>,
    reader: FrameReader,
    writer: Writer,
    /// Whose response was last made, until it is sent.
    quota_account: Option<Arc<dyn QuotaAccount>>,
    owed: VecDeque<Slot>,
    /// No frame is dispatched any more; what is owed still goes out.
    draining: bool,
    /// When something last went in or out.
    active_at: Instant,
    /// When the frame that is being read began, or reading went on.
    frame_at: Option<Instant>,
    spin: Spin,
    /// Until when it is not read: its client has used up a quota.
    paused_until: Option<Instant>,
    /// While requests are waited for awake: when others are to run.
    yield_at: Option<Instant>,
    flow: Arc<Flow>,
    /// Whether it has just yielded: it then makes a step, however short its time slice is.
    has_yielded: bool,
    has_congestion_control: bool,
    /// The bytes of all dispatched frames.
    received: u64,
    pace: Pace,
    /// Notified each time it begins to wait.
    idle: &'a IdleSince,
}

pub(super) struct ConnOptions {
    pub(super) limits: ConnLimits,
    /// Whether the listener configures one.
    pub(super) has_congestion_control: bool,
}

/// Serves `stream` until it ends. Ends by itself on `stop`, when all that is owed is sent.
pub(super) async fn serve<S: Service>(
    stream: Stream,
    info: ConnInfo,
    service: Arc<S>,
    ConnOptions { limits, has_congestion_control }: ConnOptions,
    memory: Arc<Memory>,
    idle: &IdleSince,
    stop: Stop,
) {
    let Stream { socket, tls } = stream;
    let conn = Conn {
        service: &*service,
        info: &info,
        limits,
        session: service.open(&info),
        tls,
        reader: FrameReader::new(memory, limits.frame_bytes_max),
        writer: Writer::default(),
        quota_account: None,
        owed: VecDeque::new(),
        draining: false,
        active_at: Instant::now(),
        frame_at: None,
        spin: Spin::default(),
        paused_until: None,
        yield_at: None,
        flow: Flow::current().unwrap_or_else(Flow::new),
        has_yielded: false,
        has_congestion_control,
        received: 0,
        pace: Pace::default(),
        idle,
    };
    let (rd, wr) = socket.into_split();
    let wr = Arc::new(wr);
    let (socket, peer) = (Arc::clone(&wr), info.peer.ip());
    let (flow, budget) = (Arc::clone(&conn.flow), Arc::clone(&conn.reader.memory.budget));
    // The request's outcome is unknown and responses are ordered, so the client has to reconnect.
    let close = move || {
        warn!(%peer, "Closing connection: {}", End::Abandoned);
        _ = rustix::net::shutdown((*socket).as_ref(), rustix::net::Shutdown::Both);
        [&budget, &*memory::RESPONSES].into_iter().for_each(|budget| budget.write_off(&flow));
    };
    let flow = Arc::clone(&conn.flow);
    let end = Replaceable::run(pin!(conn.run(rd, &wr, stop)), close).await;
    let end = end.unwrap_or(End::Abandoned);
    // Of another port each time: the same peer's next try is no other cause.
    let (listener, peer) = (&info.listener, info.peer.ip());
    match &end {
        End::Withholding(_) => {
            let Client { principal, id } = flow.client();
            let principal = principal.map(|principal| principal.to_string());
            warn!(%listener, %peer, principal, client_id = &*id, "Connection closed: {end}");
        }
        End::BadLength(_) | End::SlowFrame { .. } | End::Stalled(_) => {
            warn!(%listener, %peer, "Connection closed: {end}");
        }
        End::Io(e) if e.kind() == io::ErrorKind::UnexpectedEof => {
            tracing::error!(%listener, %peer, "Connection closed: {end}");
        }
        _ => debug!(%listener, %peer, "connection closed: {end}"),
    }
}

impl<S: Service> Conn<'_, S> {
    async fn run(mut self, mut rd: OwnedReadHalf, wr: &OwnedWriteHalf, mut stop: Stop) -> End {
        let mut timer = pin!(tokio::time::sleep_until(self.deadline()));
        let mut stopped = pin!(stopped(&mut stop));
        loop {
            if !self.has_congestion_control && self.flow.is_replication() {
                super::congestion::set_for_follower(wr.as_ref());
                self.has_congestion_control = true;
            }
            match self.advance(wr) {
                Ok(Flushed::SliceEnded) => {
                    tokio::task::yield_now().await;
                    self.has_yielded = true;
                    continue;
                }
                Ok(Flushed::Cold) => match self.writer.warm().await {
                    Ok(()) => {
                        self.pace.reset();
                        continue;
                    }
                    Err(e) => return e.into(),
                },
                Ok(Flushed::Done | Flushed::Full) => {}
                Err(end) => return end,
            }
            if self.draining && self.owed.is_empty() && self.writer.is_empty() {
                return self.farewell(wr);
            }
            if self.yield_at.is_some_and(|at| at <= self.active_at) {
                // Nobody may be looking after the other connections while this thread does not. The
                // first time this wakes who does; after that only tasks of this thread wait.
                tokio::task::yield_now().await;
                self.yield_at = Some(self.active_at + AWAKE_MAX);
            }
            if self.wait_awake(wr) {
                if self.yield_at.is_none() {
                    spin::set_reactor_wakeups(wr.as_ref(), false);
                }
                self.yield_at.get_or_insert(self.active_at);
                continue;
            }
            if self.yield_at.take().is_some() {
                spin::set_reactor_wakeups(wr.as_ref(), true);
            }
            self.arm(timer.as_mut());
            self.idle.set(self.is_idle().then_some(self.active_at));
            let may_read = self.may_read();
            if !may_read {
                self.reader.withdraw_claim();
            }
            let is_muted = self.flow.muted().is_some();
            let may_take = self.writer.memory_bytes() < WAITING_BYTES_MAX;
            let read = read_some(&mut self.reader, &mut rd, self.tls.as_deref_mut());
            tokio::select! {
                biased;
                response = owed::next(&mut self.owed), if may_take && !self.owed.is_empty() => {
                    self.accept_all(response);
                }
                is_open = unmuted(&self.flow, wr), if is_muted => {
                    if !is_open {
                        return End::ByPeer;
                    }
                }
                ready = wr.writable(), if !self.writer.is_empty() => {
                    if let Err(e) = ready {
                        return e.into();
                    }
                }
                read = read, if may_read => match read {
                    Ok(true) => {}
                    // A pending request may have muted the connection during this wait.
                    Ok(false) if self.flow.muted() == Some(OnClose::Finish) => {}
                    Ok(false) => return End::ByPeer,
                    Err(e) => return e.into(),
                },
                () = timer.as_mut() => {
                    if let Some(end) = self.overdue(wr) {
                        return end;
                    }
                }
                _ = &mut stopped, if !self.draining => {
                    self.draining = true;
                }
            }
        }
    }

    /// Whether it owes nothing and nothing of a request is here.
    fn is_idle(&self) -> bool {
        self.owed.is_empty() && self.writer.is_empty() && !self.reader.is_mid_frame()
    }

    /// Waits for a small request on the processor where that has paid. Whether something came;
    /// the end of the stream and errors are left to the ordinary way.
    fn wait_awake(&mut self, wr: &OwnedWriteHalf) -> bool {
        let waits = self.may_dispatch() && self.is_idle() && self.reader.expects_small();
        if self.tls.is_some() || !waits || time_slice::is_contended() {
            return false;
        }
        let reader = &mut self.reader;
        let socket = wr.as_ref();
        self.spin.wait(self.limits.spin, || reader.fill_now(socket))
    }

    /// Dispatches the frames that are here and writes what can be written.
    fn advance(&mut self, wr: &OwnedWriteHalf) -> Result<Flushed, End> {
        loop {
            let mut bytes = 0;
            let mut is_over = false;
            while bytes < COALESCED_BYTES_MAX && self.reader.is_mid_frame() && self.may_dispatch() {
                // A pipelining client is never waited for, and the runtime cannot preempt a task.
                is_over = !take(&mut self.has_yielded) && time_slice::is_over();
                if is_over {
                    break;
                }
                let limit = self.service.frame_bytes_max(&self.session);
                self.reader.limit(limit.unwrap_or(self.limits.frame_bytes_max));
                let Some(frame) = self.reader.next_frame()? else { break };
                bytes += frame.bytes.len();
                self.dispatch(frame)?;
            }
            let was_held_back = bytes >= COALESCED_BYTES_MAX || !self.may_dispatch();

            let before = self.writer.written();
            let flushed = self.flush(wr)?;
            if self.writer.written() > before {
                self.active_at = Instant::now();
                // What takes long to read is not followed by a request at once.
                if self.owed.is_empty() && self.writer.written() - before <= SMALL_RESPONSE_BYTES {
                    self.spin.note_response(self.active_at);
                }
            }

            if is_over {
                return Ok(Flushed::SliceEnded);
            }
            if !was_held_back || flushed != Flushed::Done || !self.may_dispatch() {
                return Ok(flushed);
            }
        }
    }

    fn flush(&mut self, wr: &OwnedWriteHalf) -> io::Result<Flushed> {
        let Some(quota_account) = self.quota_account.take() else {
            return self.writer.flush(wr.as_ref(), self.tls.as_deref_mut());
        };
        let began = Instant::now();
        let flushed = self.writer.flush(wr.as_ref(), self.tls.as_deref_mut())?;
        quota_account.sending_took(began.elapsed());
        self.quota_account = (flushed != Flushed::Done).then_some(quota_account);
        Ok(flushed)
    }

    fn may_dispatch(&self) -> bool {
        // A throttled client must not keep memory for the length of its pause.
        let is_paused = self.paused_until.is_some() && !self.reader.has_claim();
        !self.draining
            && !is_paused
            && self.flow.muted().is_none()
            && self.owed.len() < self.limits.in_flight_max
            && self.writer.memory_bytes() < WAITING_BYTES_MAX
    }

    /// A peer that takes no responses has no further requests read.
    fn may_read(&self) -> bool {
        self.writer.is_empty() && self.may_dispatch()
    }

    /// Whether the next bytes are up to the sender.
    fn is_reading(&self) -> bool {
        self.may_read() && !self.reader.needs_claim()
    }

    fn dispatch(&mut self, frame: Frame) -> Result<(), End> {
        if blocking::is_abandoned() {
            return Err(End::Abandoned);
        }
        self.active_at = Instant::now();
        self.spin.arrived(self.active_at, self.limits.spin);
        self.frame_at = self.reader.is_mid_frame().then_some(self.active_at);
        self.received += frame.bytes.len() as u64;
        self.flow.count_request();

        let offered = frame.claim.map(|claim| self.flow.offer_request_memory(claim));
        let dispatched = self.service.call(self.info, &mut self.session, frame.bytes);
        let claim = offered.and_then(|()| self.flow.take_request_memory());

        match dispatched {
            Dispatch::Ready(response) if self.owed.is_empty() => self.accept(response),
            Dispatch::Ready(response) => self.owed.push_back(Slot::Ready(response)),
            Dispatch::Pending(future) => self.owed.push_back(Slot::Pending(future, claim)),
            Dispatch::NoResponse => {}
            Dispatch::Close => return Err(End::ByService),
        }
        self.reader.recycle();
        Ok(())
    }

    /// Accepts a response that was waited for, and those behind it that are ready, for one write.
    fn accept_all(&mut self, first: Response) {
        self.active_at = Instant::now();
        self.accept(first);

        while self.writer.memory_bytes() < WAITING_BYTES_MAX
            && let Some(response) = owed::take_ready(&mut self.owed)
        {
            self.accept(response);
        }
    }

    fn accept(&mut self, response: Response) {
        self.writer.push(response.chunks);
        if response.quota_account.is_some() {
            self.quota_account = response.quota_account;
        }
        if !response.pause.is_zero() {
            self.paused_until = Some(Instant::now() + response.pause);
        }
        if response.close_after {
            self.draining = true;
            // What came later gets no response.
            self.owed.clear();
        }
    }

    /// Notifies the peer that nothing follows.
    fn farewell(&mut self, wr: &OwnedWriteHalf) -> End {
        if let Some(tls) = &mut self.tls {
            tls.end();
            // A full socket has no room for it: the end of the stream says the same.
            _ = tls.send(wr.as_ref());
        }
        match rustix::net::shutdown(wr.as_ref(), rustix::net::Shutdown::Write) {
            Ok(()) | Err(rustix::io::Errno::NOTCONN) => End::Stopped,
            Err(e) => io::Error::from(e).into(),
        }
    }

    fn frame_time(&self) -> Duration {
        let bytes = u64::try_from(self.reader.frame_bytes()).unwrap_or(u64::MAX);
        self.limits.frame + Duration::from_secs(bytes / FRAME_BYTES_PER_SECOND)
    }

    /// The moment by which something must have happened.
    fn deadline(&self) -> Instant {
        let reading = self.is_reading();
        let idle_at = self.active_at + self.limits.idle;
        if let Some(until) = self.paused_until {
            return until;
        }
        match self.frame_at {
            Some(began) if reading && self.reader.is_mid_frame() => began + self.frame_time(),
            _ if reading && self.reader.held_bytes() > 0 => {
                idle_at.min(self.active_at + BUFFER_KEPT)
            }
            _ => idle_at,
        }
    }

    /// Sets the timer if it would ring too late. One that rings too early is reset then, which
    /// is cheaper than with every frame.
    fn arm(&mut self, timer: Pin<&mut Sleep>) {
        // The time in which we do not read is not the sender's.
        let awaits_frame = self.reader.is_mid_frame() && self.is_reading();
        self.frame_at = awaits_frame.then(|| self.frame_at.unwrap_or_else(Instant::now));

        if (awaits_frame && self.reader.has_claim()) || !self.writer.is_empty() {
            self.pace.on_wait(self.moved(), Instant::now());
        } else {
            self.pace.reset();
        }

        let deadline = self.pace.deadline().into_iter().fold(self.deadline(), Instant::min);
        if deadline < timer.deadline() || timer.is_elapsed() {
            timer.reset(deadline);
        }
    }

    /// The bytes of its life, in both directions.
    fn moved(&self) -> u64 {
        self.received + self.reader.held_len() as u64 + self.writer.written()
    }

    /// Fails if the peer is too slow for the memory that it holds.
    fn check_pace(&mut self, wr: &OwnedWriteHalf, now: Instant) -> Result<(), End> {
        let before = self.writer.written();
        let flushed = self.flush(wr)?;
        if self.writer.written() > before {
            self.active_at = now;
        }
        self.pace.on_wait(self.moved(), now);
        let awaits_peer = flushed == Flushed::Full || self.writer.written() == before;
        let is_slow = awaits_peer && self.pace.deadline() <= Some(now);
        self.pace.reset();

        let budgets = [&self.reader.memory.budget, &*memory::RESPONSES];
        let bytes = budgets.iter().map(|budget| budget.withheld_by(&self.flow)).sum();
        if is_slow && bytes > 0 { Err(End::Withholding(bytes)) } else { Ok(()) }
    }

    /// What has not happened in time, if anything.
    fn overdue(&mut self, wr: &OwnedWriteHalf) -> Option<End> {
        let now = Instant::now();
        if self.pace.deadline().is_some_and(|deadline| deadline <= now)
            && let Err(end) = self.check_pace(wr, now)
        {
            return Some(end);
        }

        if now < self.deadline() {
            return None;
        }
        if self.paused_until.take().is_some() {
            self.active_at = now;
            return None;
        }
        if self.is_reading() && self.reader.is_mid_frame() {
            let (received, need) = (self.reader.held_len(), self.reader.frame_bytes());
            return Some(End::SlowFrame { received, need, within: self.frame_time() });
        }
        if !self.reader.is_mid_frame() {
            self.reader.release();
        }
        if now < self.active_at + self.limits.idle {
            return None;
        }
        if !self.writer.is_empty() {
            return Some(End::Stalled(self.limits.idle));
        }
        if self.owed.is_empty() && !self.reader.needs_claim() {
            return Some(End::Idle(self.limits.idle));
        }
        // It waits for us.
        self.active_at = now;
        None
    }
}

/// Waits until `flow` is no longer muted; false if its work is to be cancelled first. It needs no
/// wake-up, as a mute ends while the pending responses are polled, just before this.
async fn unmuted(flow: &Flow, wr: &OwnedWriteHalf) -> bool {
    let mut closed = Box::pin(stream::closed(wr.as_ref()));
    poll_fn(|cx| match flow.muted() {
        None => Poll::Ready(true),
        Some(OnClose::Finish) => Poll::Pending,
        Some(OnClose::Cancel) => closed.as_mut().poll(cx).map(|()| false),
    })
    .await
}

/// Reads what there is, or claims the memory for it; false at the end of the stream. Without a
/// buffer it first waits for something to read, so that idle connections hold none.
async fn read_some(
    reader: &mut FrameReader,
    rd: &mut OwnedReadHalf,
    tls: Option<&mut Session>,
) -> io::Result<bool> {
    if reader.needs_claim() {
        reader.claim().await;
        return Ok(true);
    }
    if let Some(tls) = tls {
        if reader.is_bare() && tls.peek().is_empty() {
            rd.readable().await?;
        }
        return Ok(reader.fill(&mut Decrypted { tls, rd }).await? > 0);
    }
    while reader.is_bare() {
        rd.readable().await?;
        match rd.try_read_buf(reader.first_buffer()) {
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => reader.recall(),
            done => return Ok(done? > 0),
        }
    }
    Ok(reader.fill(rd).await? > 0)
}

/// What arrives under TLS.
struct Decrypted<'a> {
    tls: &'a mut Session,
    rd: &'a mut OwnedReadHalf,
}

impl AsyncRead for Decrypted<'_> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        to: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { tls, rd } = self.get_mut();
        tls.poll_read(rd, cx, to)
    }
}
