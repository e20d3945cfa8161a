//! A store that is only read. Whatever the callers do and the credentials allow, no request that
//! changes the bucket is sent.

use std::{collections::BTreeMap, ops::Range};

use bytes::Bytes;

use super::{Call, Store, StoreError, Upload};

#[derive(Debug)]
pub(super) struct ReadOnly<S>(pub(super) S);

impl<S: Store> ReadOnly<S> {
    fn reject<T>(&self, name: &str) -> Call<'static, T> {
        let why = "the bucket is read-only here: vltava.remote.storage.read.only is true";
        let error = StoreError::Failed(self.url(name), why.to_owned());
        Box::pin(async { Err(error) })
    }
}

// `examine` keeps its default, as it would write.
impl<S: Store> Store for ReadOnly<S> {
    fn url(&self, name: &str) -> String {
        self.0.url(name)
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Call<'a, Bytes> {
        self.0.get(name, range)
    }

    fn put<'a>(&'a self, name: &'a str, _: Bytes) -> Call<'a, ()> {
        self.reject(name)
    }

    fn create<'a>(&'a self, name: &'a str, _: Bytes) -> Call<'a, ()> {
        self.reject(name)
    }

    fn upload<'a>(&'a self, name: &'a str) -> Call<'a, Box<dyn Upload>> {
        self.reject(name)
    }

    fn sizes<'a>(
        &'a self,
        prefix: &'a str,
        wanted: &'a (dyn Fn(&str) -> bool + Sync),
    ) -> Call<'a, BTreeMap<String, u64>> {
        self.0.sizes(prefix, wanted)
    }

    fn delete(&self, names: Vec<String>) -> Call<'_, ()> {
        self.reject(names.first().map_or("", String::as_str))
    }

    fn name_part_bytes_max(&self) -> usize {
        self.0.name_part_bytes_max()
    }
}
