//! A bucket that is slow, fails, loses responses and completes writes late.

use std::{
    collections::BTreeMap,
    ops::Range,
    sync::{Arc, Mutex},
    time::Duration,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use tokio::time::sleep;
use vltava_app::{
    net::bucket::{Call, Store, StoreError, Upload},
    testing::clock::Seeded,
};

/// What happens to requests, for the bucket and for the controller.
#[derive(Debug)]
pub struct Weather {
    pub rng: Seeded,
    pub is_stormy: bool,
    /// Requests take no time, as an oracle needs it.
    pub is_instant: bool,
}

/// Runs `effect` as a request that may fail. After `None` it may have run, or may still.
pub async fn request<T: Send + 'static>(
    weather: &Mutex<Weather>,
    effect: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    if weather.lock().unwrap().is_instant {
        return Some(effect());
    }
    let (fate, before, after) = {
        let Weather { rng, is_stormy, .. } = &mut *weather.lock().unwrap();
        let longest = if *is_stormy && rng.one_in(30) { 4000 } else { 40 };
        let mut pause = || Duration::from_millis(rng.below(longest) as u64);
        let (before, after) = (pause(), pause());
        (if *is_stormy { rng.below(45) } else { 3 }, before, after)
    };
    sleep(before).await;
    let done = match fate {
        0 => None,
        1 => {
            _ = effect();
            None
        }
        2 => {
            tokio::spawn(async move {
                sleep(after * 20).await;
                effect()
            });
            None
        }
        _ => Some(effect()),
    };
    sleep(after).await;
    done
}

#[derive(Debug, Clone)]
pub struct Bucket {
    pub objects: Arc<Mutex<BTreeMap<String, Bytes>>>,
    pub weather: Arc<Mutex<Weather>>,
}

impl Bucket {
    fn call<T: Send + 'static>(
        &self,
        effect: impl FnOnce(&mut BTreeMap<String, Bytes>) -> T + Send + 'static,
    ) -> Call<'static, T> {
        let Self { objects, weather } = self.clone();
        Box::pin(async move {
            let done = request(&weather, move || effect(&mut objects.lock().unwrap())).await;
            done.ok_or_else(|| StoreError::Failed("an object".into(), "503".into()))
        })
    }
}

impl Store for Bucket {
    fn url(&self, name: &str) -> String {
        name.to_owned()
    }

    fn get<'a>(&'a self, name: &'a str, range: Option<Range<u64>>) -> Call<'a, Bytes> {
        let key = name.to_owned();
        Box::pin(async move {
            let all = self.call(move |all| all.get(&key).cloned()).await?;
            let all = all.ok_or_else(|| StoreError::Missing(name.to_owned()))?;
            Ok(range.map_or_else(|| all.clone(), |r| all.slice(r.start as usize..r.end as usize)))
        })
    }

    fn put<'a>(&'a self, name: &'a str, content: Bytes) -> Call<'a, ()> {
        let key = name.to_owned();
        self.call(move |all| _ = all.insert(key, content))
    }

    fn create<'a>(&'a self, name: &'a str, content: Bytes) -> Call<'a, ()> {
        let key = name.to_owned();
        self.call(move |all| _ = all.entry(key).or_insert(content))
    }

    fn upload<'a>(&'a self, name: &'a str) -> Call<'a, Box<dyn Upload>> {
        Box::pin(
            async move { Ok(Box::new(Pieces(self.clone(), name.to_owned(), Vec::new())) as _) },
        )
    }

    fn sizes<'a>(
        &'a self,
        prefix: &'a str,
        wanted: &'a (dyn Fn(&str) -> bool + Sync),
    ) -> Call<'a, BTreeMap<String, u64>> {
        let stem = format!("{prefix}/");
        Box::pin(async move {
            let below = move |all: &mut BTreeMap<String, Bytes>| {
                let sized = |(name, content): (&String, &Bytes)| {
                    Some((name.strip_prefix(&stem)?.to_owned(), content.len() as u64))
                };
                all.iter().filter_map(sized).collect::<Vec<_>>()
            };
            Ok(self.call(below).await?.into_iter().filter(|(name, _)| wanted(name)).collect())
        })
    }

    fn delete(&self, names: Vec<String>) -> Call<'_, ()> {
        self.call(move |all| names.iter().for_each(|name| _ = all.remove(name)))
    }
}

struct Pieces(Bucket, String, Vec<u8>);

impl Upload for Pieces {
    fn write(&mut self, piece: Bytes) -> Call<'_, ()> {
        self.2.extend(piece);
        self.0.call(|_| ())
    }

    fn finish(self: Box<Self>) -> Call<'static, ()> {
        let Self(bucket, name, content) = *self;
        bucket.call(move |all| _ = all.insert(name, content.into()))
    }

    fn abort(self: Box<Self>) -> BoxFuture<'static, ()> {
        Box::pin(async {})
    }
}
