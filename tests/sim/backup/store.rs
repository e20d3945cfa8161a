//! The bad bucket of `tiered`, in which the backup's writes and deletions can also land twice.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use vltava_app::{
    net::bucket::{Call, Store, Upload},
    testing::clock::Seeded,
};

use crate::tiered::bucket::{Bucket, Weather};

#[derive(Debug, Clone)]
pub struct Echoing(pub Bucket);

impl Echoing {
    pub fn new(seed: u64) -> Self {
        let weather = Weather { rng: Seeded::new(seed), is_stormy: true, is_instant: false };
        Self(Bucket { objects: Arc::default(), weather: Arc::new(weather.into()) })
    }

    pub fn set_stormy(&self, is_stormy: bool) {
        self.0.weather.lock().unwrap().is_stormy = is_stormy;
    }

    /// The objects as they are now, in a store that responds at once.
    pub fn frozen(&self) -> Bucket {
        let objects = Arc::new(Mutex::new(self.0.objects.lock().unwrap().clone()));
        let weather = Weather { rng: Seeded::new(0), is_stormy: false, is_instant: true };
        Bucket { objects, weather: Arc::new(weather.into()) }
    }

    fn echo(&self, name: &str, effect: impl FnOnce(&mut BTreeMap<String, Bytes>) + Send + 'static) {
        let Weather { rng, is_stormy, .. } = &mut *self.0.weather.lock().unwrap();
        if *is_stormy && name.starts_with("vltava/backup") && rng.one_in(10) {
            let (objects, delay) = (self.0.objects.clone(), rng.below(20_000) as u64);
            tokio::spawn(async move {
                tokio::time::sleep(Duration::from_millis(delay)).await;
                effect(&mut objects.lock().unwrap());
            });
        }
    }
}

impl Store for Echoing {
    fn url(&self, name: &str) -> String {
        self.0.url(name)
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Call<'a, Bytes> {
        self.0.get(name, range)
    }

    fn put<'a>(&'a self, name: &'a str, content: Bytes) -> Call<'a, ()> {
        let (key, again) = (name.to_owned(), content.clone());
        self.echo(name, move |all| _ = all.insert(key, again));
        self.0.put(name, content)
    }

    fn create<'a>(&'a self, name: &'a str, content: Bytes) -> Call<'a, ()> {
        let (key, again) = (name.to_owned(), content.clone());
        self.echo(name, move |all| _ = all.entry(key).or_insert(again));
        self.0.create(name, content)
    }

    fn upload<'a>(&'a self, name: &'a str) -> Call<'a, Box<dyn Upload>> {
        self.0.upload(name)
    }

    fn sizes<'a>(
        &'a self,
        prefix: &'a str,
        wanted: &'a (dyn Fn(&str) -> bool + Sync),
    ) -> Call<'a, BTreeMap<String, u64>> {
        self.0.sizes(prefix, wanted)
    }

    fn delete(&self, names: Vec<String>) -> Call<'_, ()> {
        let again = names.clone();
        self.echo(names.first().map_or("", |name| name), move |all| {
            again.iter().for_each(|name| _ = all.remove(name));
        });
        self.0.delete(names)
    }
}
