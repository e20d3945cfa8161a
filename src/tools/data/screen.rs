//! Standard output for records: bytes as they are for a pipe, and without control characters for a
//! terminal. Uses `output`.

use std::io::{self, IsTerminal as _, Write as _};

use crate::output::{harmless, note};

/// Collects what is to be printed, and prints it.
pub(crate) struct Screen {
    room: Vec<u8>,
    terminal: bool,
}

impl Screen {
    pub(crate) fn new() -> Self {
        Self { room: Vec::new(), terminal: io::stdout().is_terminal() }
    }

    /// Where to write.
    pub(crate) fn room(&mut self) -> &mut Vec<u8> {
        &mut self.room
    }

    /// Prints what was written.
    pub(crate) fn flush(&mut self) -> io::Result<()> {
        let mut out = io::stdout().lock();
        let written = match self.terminal {
            true => out.write_all(harmless(&String::from_utf8_lossy(&self.room)).as_bytes()),
            false => out.write_all(&self.room),
        };
        self.room.clear();
        written.and_then(|()| out.flush())
    }

    /// Adds one record by `write`, or nothing of it if that fails.
    pub(super) fn add<E>(
        &mut self,
        write: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
    ) -> Result<(), E> {
        let before = self.room.len();
        write(&mut self.room).inspect_err(|_| self.room.truncate(before))
    }
}

/// How a consumer ends when standard output fails. A closed pipe, as after `| head`, is no error.
pub(super) fn end_unwritable(cause: &io::Error) -> Result<(), String> {
    note("Unable to write to standard out, closing consumer.");
    match cause.kind() {
        io::ErrorKind::BrokenPipe => Ok(()),
        _ => Err(format!("ERROR Failed to write to standard out: {cause}")),
    }
}
