//! Paths and functions of earlier releases. Only this crate's unit tests use them.
#![allow(clippy::missing_errors_doc, reason = "those of the functions that they call")]

use super::{
    Leftover, Log, LogDir, LogError, dir::removal::Removal, gate::Reason::Unstated, names::Fate,
};
use crate::base::{Mono, Now, Offset, PartitionId, TopicPartition, Uuid};

#[deprecated = "moved to `log::dir::flush_driver`"]
pub mod flush_driver {
    pub use crate::log::dir::flush_driver::*;
}
#[deprecated = "moved to `log`"]
pub mod retention {
    pub use crate::log::{DeletionReason, Expired};
}
#[deprecated = "moved to `log::producers::snapshot`"]
pub mod snapshot {
    pub use crate::log::producers::snapshot::*;
}

impl Log {
    /// As `truncate`, without a reason.
    #[cfg_attr(not(test), deprecated = "use `truncate`, which logs why the records go")]
    pub fn truncate_to(&mut self, offset: Offset, now: Now) -> Result<bool, LogError> {
        self.truncate(offset, Unstated, now)
    }

    /// As `truncate_fully`, without a reason.
    #[cfg_attr(not(test), deprecated = "use `truncate_fully`, which logs why the records go")]
    pub fn truncate_fully_and_start_at(
        &mut self,
        offset: Offset,
        log_start: Option<Offset>,
        now: Now,
    ) -> Result<bool, LogError> {
        self.truncate_fully(offset, log_start, Unstated, now)
    }

    /// As `delete_below`, without a reason.
    #[cfg_attr(not(test), deprecated = "use `delete_below`, which logs why the records go")]
    pub fn advance_log_start(&mut self, offset: Offset, now: Now) -> Result<bool, LogError> {
        self.delete_below(offset, Unstated, now)
    }
}

impl LogDir {
    /// As `delete_log`, without a reason.
    #[cfg_attr(not(test), deprecated = "use `delete_log`, which logs why the records go")]
    pub fn retire(
        &self,
        tp: &TopicPartition,
        fate: Fate,
        unique: Uuid,
        delay_ms: i64,
        now: Now,
    ) -> Result<(), LogError> {
        match fate {
            Fate::Delete => self.delete_log(tp, Unstated, unique, now.mono.after_ms(delay_ms)),
            Fate::Stray => self.keep_as_stray(tp, unique),
            Fate::Future => self.rename_log(tp, fate, unique).and_then(|_| self.sync_renames()),
        }
    }

    /// As `delete_leftover`, without a reason.
    #[cfg_attr(not(test), deprecated = "use `delete_leftover`, which logs why the records go")]
    pub fn remove_leftover(&self, leftover: &Leftover, due: Mono) {
        self.delete_leftover(leftover, Unstated, due);
    }

    /// As `delete_shelved`, without a reason.
    #[cfg_attr(not(test), deprecated = "use `delete_shelved`, which logs why the records go")]
    pub fn purge_shelved(
        &self,
        logs: &[((Uuid, PartitionId), Uuid)],
        now: Mono,
    ) -> Result<(), LogError> {
        self.delete_shelved(logs, Unstated, now)
    }

    /// Puts a removal on the list.
    #[cfg_attr(not(test), deprecated = "use `delete_log`, which logs why the records go")]
    pub fn schedule(&self, Removal { paths, dirs, due }: Removal) {
        let permit = Unstated.permit(&"unknown", format_args!("{paths:?}"));
        match dirs {
            true => self.schedule_dirs(&permit, paths, due),
            false => self.schedule_files(&permit, paths, due),
        }
    }
}
