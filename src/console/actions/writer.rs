//! The producer of the forms, and the records that they give it.

use std::sync::mpsc;

use vltava_client::{
    ClientError,
    producer::{Outgoing, Producer},
};
use vltava_search::dead_letters;

use crate::{Page, admin::AdminError, base::ErrorCode, records::Entry};

const HEADERS_MAX: i32 = 10_000;

pub(super) type Headers = Vec<(Vec<u8>, Option<Vec<u8>>)>;

pub(super) struct NewRecord {
    pub(super) topic: String,
    pub(super) partition: Option<i32>,
    pub(super) key: Option<Vec<u8>>,
    pub(super) value: Option<Vec<u8>>,
    pub(super) headers: Headers,
}

impl Entry {
    /// A copy for `target`, or without one the dead letter as it was before it failed.
    pub(super) fn copy(&self, target: Option<&str>) -> Result<NewRecord, String> {
        let record = &self.record().ok_or("it is corrupt")?;
        if record.headers_count > HEADERS_MAX {
            return Err(format!("a copy may have {HEADERS_MAX} headers"));
        }
        let origin = dead_letters::origin(record).filter(|_| target.is_none());
        let topic = target.or_else(|| origin.as_ref().map(|origin| &*origin.topic));
        let topic = topic.ok_or("it is no dead letter, so name a topic")?.to_owned();
        // Share groups can leave the key and the value out.
        if origin.is_some() && record.key.is_none() && record.value.is_none() {
            return Err(
                "the dead letter is empty, so use Edit and resend, which loads its original"
                    .to_owned(),
            );
        }

        let headers = record
            .headers()
            .filter(|(name, _)| origin.is_none() || !dead_letters::is_diagnostic(name))
            .map(|(name, value)| (name.to_vec(), value.map(Vec::from)))
            .collect();
        Ok(NewRecord {
            topic,
            partition: origin.and_then(|origin| origin.partition),
            key: record.key.map(Vec::from),
            value: record.value.map(Vec::from),
            headers,
        })
    }
}

impl NewRecord {
    /// Leaves the partition to the key if the topic does not have the original one.
    pub(super) fn fit(&mut self, partitions: usize) {
        self.partition.take_if(|n| !usize::try_from(*n).is_ok_and(|n| n < partitions));
    }

    /// About its bytes in memory.
    pub(super) fn size(&self) -> usize {
        let headers = self.headers.iter().flat_map(|(name, value)| [Some(name), value.as_ref()]);
        let parts = headers.chain([self.key.as_ref(), self.value.as_ref()]);
        parts.flatten().map(|part| part.len() + 64).sum()
    }
}

/// A batch that was written.
#[derive(Default)]
pub(super) struct Written {
    pub(super) partition: i32,
    pub(super) offset: i64,
    records: usize,
}

pub(super) struct Writer {
    producer: Producer<()>,
    results: mpsc::Receiver<Result<Written, ClientError>>,
    /// The records that the brokers have acknowledged.
    pub(super) acknowledged: usize,
}

impl Writer {
    /// With the identity of `page`.
    pub(super) fn new(page: &Page) -> Result<Self, AdminError> {
        let properties = [
            ("bootstrap.servers", &*page.bootstrap),
            ("max.request.size", "67108864"),
            ("max.block.ms", "5000"),
            ("request.timeout.ms", "5000"),
            ("delivery.timeout.ms", "10000"),
        ];
        let properties = properties.map(|(key, value)| (key.to_owned(), value.to_owned())).into();

        let (sender, results) = mpsc::channel();
        let credentials = Some(page.credentials.clone());
        let producer = Producer::with_credentials(&properties, credentials, move |batch, notes| {
            let written =
                |offset| Written { partition: batch.partition.1, offset, records: notes.len() };
            _ = sender.send(batch.base_offset.map(written).map_err(ClientError::clone));
        });
        let producer = producer.map_err(|e| AdminError::Usage(e.to_string()))?;
        Ok(Self { producer, results, acknowledged: 0 })
    }

    /// Waits for all `records`, and returns the last batch. After an error, any of them may have
    /// been written.
    pub(super) async fn write(&mut self, records: &[NewRecord]) -> Result<Written, AdminError> {
        let mut outcome = Ok(Written::default());
        let expected = self.acknowledged + records.len();
        for record in records {
            let headers: Vec<_> =
                record.headers.iter().map(|(name, value)| (&name[..], value.as_deref())).collect();
            let outgoing = Outgoing {
                partition: record.partition,
                timestamp: None,
                key: record.key.as_deref(),
                value: record.value.as_deref(),
                headers: &headers,
            };
            if let Err((e, ())) = self.producer.send(&record.topic, outgoing, ()).await {
                outcome = Err(e);
                break;
            }
        }

        self.producer.flush().await;
        for result in self.results.try_iter() {
            self.acknowledged += result.as_ref().map_or(0, |batch| batch.records);
            outcome = outcome.and(result);
        }
        if outcome.is_ok() && self.acknowledged != expected {
            outcome = Err(ClientError::TimedOut("A record was not acknowledged.".to_owned()));
        }

        outcome.map_err(|e| AdminError::Rejected {
            code: match e {
                ClientError::Rejected { code, .. } if !code.is_retriable() => code,
                _ => ErrorCode::RequestTimedOut,
            },
            message: Some(e.to_string()),
        })
    }
}

/// `error` with a sentence about what was done before it.
pub(super) fn with_progress(error: &AdminError, progress: &str) -> AdminError {
    AdminError::Rejected {
        code: error.code().unwrap_or(ErrorCode::InvalidRequest),
        message: Some(format!("{}. {progress}", error.to_string().trim_end_matches('.'))),
    }
}
