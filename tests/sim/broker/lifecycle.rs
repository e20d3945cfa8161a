//! The messages between a broker and the controllers: registration, heartbeats and requests.

use std::path::Path;

use bytes::Bytes;
use vltava_app::{
    base::{ErrorCode, Uuid, ports::Fs},
    controller::{
        Command, Reply,
        command::{SubmitBody, SubmitCommand},
    },
    metadata::features,
    pb::controller as pb,
    replica::{handover::schedule, maintenance_driver},
};

use crate::{
    broker::{BrokerEvent, DATA, End, RequestKind},
    net::{Message, Place},
    plan::{MS, SECOND},
    quorum::SEATS,
    schema::HEARTBEAT_MS,
    world::{Event, World},
};

/// A request to the controller without a reply after this long is retried.
const WAIT_TIMEOUT_US: u64 = HEARTBEAT_MS * MS;

impl World {
    pub fn send_command(&mut self, b: usize, asked: RequestKind, command: Command) {
        let req = self.request();
        let Some(life) = self.life(b) else { return };
        life.requested.insert(req, asked);
        let (seat, number) = (life.seat, life.number);
        self.send(Place::Broker(b), Place::Seat(seat), Message::Request { req, command });
        let event = BrokerEvent::RequestTimeout { req };
        self.at(WAIT_TIMEOUT_US, Event::Broker { broker: b, life: number, event });
    }

    /// Registers, or sends a heartbeat.
    pub fn speak_up(&mut self, b: usize) {
        let (id, dir) = (self.brokers[b].id.0, self.brokers[b].dir_id);
        let witness = self.witness(b);
        let is_drained = self.drain(b);
        let Some(life) = self.life(b) else { return };
        let bytes = |id: &Uuid| Bytes::copy_from_slice(&id.0);
        if life.epoch < 0 {
            let range = |(name, r): (&str, vltava_app::metadata::VersionRange)| pb::FeatureRange {
                name: name.to_owned(),
                min: r.min.into(),
                max: r.max.into(),
            };
            let command = SubmitCommand::RegisterBroker(pb::RegisterBroker {
                broker_id: id,
                cluster_id: "cluster".to_owned(),
                incarnation_id: bytes(&life.incarnation),
                endpoints: Vec::new(),
                features: features::supported().map(range).collect(),
                rack: None,
                log_dirs: vec![bytes(&dir)],
                previous_broker_epoch: life.previous_epoch,
            });
            self.send_command(b, RequestKind::Registration, Command::Submit(command));
            return;
        }
        let (reporting, now) = (life.table.reporting(), life.table.clock.now());
        let report = life.table.report(reporting.iter().filter_map(|slot| slot.log_position(now)));
        life.report_version += 1;
        life.heartbeat_sent = now.mono;
        let request = pb::HeartbeatRequest {
            report_version: life.report_version,
            report: Some(report),
            broker_id: id,
            broker_epoch: life.epoch,
            metadata_offset: life.loader.image().position.offset,
            want_fence: false,
            witness,
            want_shut_down: is_drained,
            hands_over: true,
            confirms_reverts: true,
            ..pb::HeartbeatRequest::default()
        };
        self.send_command(b, RequestKind::Heartbeat, Command::Heartbeat(request));
    }

    fn heartbeat_in(&mut self, b: usize, us: u64) {
        let Some(life) = self.life(b).map(|l| l.number) else { return };
        self.at(us, Event::Broker { broker: b, life, event: BrokerEvent::Heartbeat });
    }

    /// Tries another controller, after a pause.
    fn moved(&mut self, b: usize, req: u64) {
        let Some(life) = self.life(b).map(|l| l.number) else { return };
        let event = BrokerEvent::RequestTimeout { req };
        self.at(20 * MS, Event::Broker { broker: b, life, event });
    }

    /// No reply came: tries another controller.
    pub fn on_request_timeout(&mut self, b: usize, req: u64) {
        let Some(life) = self.life(b) else { return };
        let Some(requested) = life.requested.remove(&req) else { return };
        life.seat = (life.seat + 1) % SEATS;
        match requested {
            RequestKind::Registration | RequestKind::Heartbeat => self.heartbeat_in(b, 20 * MS),
            RequestKind::ProducerId { partition } => {
                self.producer_id(b, partition, Err(ErrorCode::CoordinatorLoadInProgress));
            }
            RequestKind::Isr { requested, command, deadline } if self.now < deadline => {
                let again = command.clone();
                self.send_command(b, RequestKind::Isr { requested, command, deadline }, again);
            }
            RequestKind::Isr { requested, .. } => {
                self.on_isr_response(b, requested, Err(ErrorCode::RequestTimedOut));
            }
        }
    }

    pub fn on_reply(&mut self, b: usize, req: u64, reply: Reply) {
        let Some(life) = self.life(b) else { return };
        let Some(requested) = life.requested.remove(&req) else { return };
        if Self::error_of(&reply) == i32::from(ErrorCode::NotController.code()) {
            let hint = match &reply {
                Reply::Submit(r) => r.leader,
                Reply::Heartbeat(r) => r.leader,
                Reply::Nothing => None,
            };
            // One step back, as going on without a reply takes one forward.
            let hint = hint.map(|h| usize::try_from(h - 1000).unwrap() + SEATS - 1);
            life.seat = hint.unwrap_or(life.seat) % SEATS;
            life.requested.insert(req, requested);
            self.moved(b, req);
            return;
        }
        match (requested, reply) {
            (RequestKind::Registration, Reply::Submit(r)) => {
                if let (0, Some(SubmitBody::RegisterBroker(body))) = (r.error, r.reply)
                    && body.error == 0
                {
                    life.epoch = body.broker_epoch;
                }
                self.heartbeat_in(b, 10 * MS);
            }
            (RequestKind::Heartbeat, Reply::Heartbeat(r)) => self.take_heartbeat(b, &r),
            (RequestKind::ProducerId { partition }, reply) => {
                let actual = match reply {
                    Reply::Submit(r) => match r.reply {
                        Some(SubmitBody::AllocateProducerIds(r)) if r.error == 0 => Ok(r.first),
                        _ => Err(ErrorCode::CoordinatorLoadInProgress),
                    },
                    _ => Err(ErrorCode::CoordinatorLoadInProgress),
                };
                self.producer_id(b, partition, actual);
            }
            (RequestKind::Isr { requested, .. }, reply) => self.isr_replied(b, requested, reply),
            _ => {}
        }
    }

    fn take_heartbeat(&mut self, b: usize, r: &pb::HeartbeatReply) {
        self.renew_lease(b, r);
        let Some(life) = self.life(b) else { return };
        schedule::want(&life.table, &r.wanted_leaders);
        for wanted in &r.wanted_starts {
            if let Some(slot) = life.table.slot_of(wanted) {
                slot.adopt_start(wanted, life.table.clock.now());
            }
        }
        if r.error == i32::from(ErrorCode::StaleBrokerEpoch.code()) {
            // Another process, or a remnant of its last incarnation, took its id: it re-registers.
            (life.previous_epoch, life.epoch) = (life.epoch, -1);
            self.heartbeat_in(b, 20 * MS);
        } else if r.error != 0 {
            self.heartbeat_in(b, HEARTBEAT_MS * MS);
        } else if life.stopping && r.should_shut_down {
            self.stop_cleanly(b);
        } else if life.stopping {
            self.heartbeat_in(b, 50 * MS);
        } else {
            let begins = !life.running && !r.is_fenced;
            life.running |= !r.is_fenced;
            let pause = if r.is_fenced { 50 } else { HEARTBEAT_MS };
            self.heartbeat_in(b, pause * MS);
            if begins {
                self.begin_to_lead(b);
            }
        }
    }

    fn stop_cleanly(&mut self, b: usize) {
        if !self.may_stop(b) {
            // A full disk would make it an unclean stop, of which there are enough at this time.
            self.brokers[b].fs.free_disk();
        }
        if let Some(life) = self.life(b) {
            life.cleaner = None;
            let epoch = life.epoch;
            maintenance_driver::close_clean(&life.table, epoch);

            // A stop does not wait for a retention pass that has begun.
            let slots = life.table.all();
            let starts = || slots.iter().map(|slot| slot.lock().log.log_start_offset());
            let closed: Vec<_> = starts().collect();
            maintenance_driver::Work::Retention.run(&life.table);
            assert!(starts().eq(closed), "retention has changed a closed log");
        }
        let down = self.between(100 * MS, 2 * SECOND);
        let marker = Path::new(DATA).join(".kafka_cleanshutdown");
        let how = match self.brokers[b].fs.stat(&marker) {
            Ok(Some(_)) => End::Clean,
            _ => self.end_of_disk(),
        };
        self.end_broker(b, how, down);
    }
}
