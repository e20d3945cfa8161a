//! Reads and writes the backup's objects, and checks each against its checksum.
//!
//! A point begins with [`HEADER_BYTES`] that hold its sealed header, after two bytes of length. So a
//! listing of all points needs a small read of each.

use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message;

use super::{
    chain::is_page,
    names::{self, POINTS},
    point::Point,
};
use crate::{
    net::bucket::StoreError,
    pb::backup::{self as pb, Chain, Hash, Header, Link, Page, Source},
    tier::{Tier, backup_driver::ReadError},
};

const HEADER_BYTES: usize = 512;
/// Requests that one operation has in flight.
const CONCURRENCY: usize = 32;
/// No piece is longer than a piece and Kafka's largest batch.
const LINK_BYTES_MAX: u64 = 3 << 30;
/// After so many unreadable points, as with another key, a search reads only the headers.
const UNREADABLE_MAX: usize = 8;

/// The points in a tier's bucket.
#[derive(Debug, Clone, Copy)]
pub struct Bucket<'a>(pub &'a Tier);

/// What a listing of the points has found.
#[derive(Debug, Default)]
pub struct Newest {
    /// Of all points, in order.
    pub numbers: Vec<u64>,
    /// The newest that can be read.
    pub point: Option<Point>,
    /// Why the newer ones cannot. Of many, only the newest are named.
    pub problems: Vec<StoreError>,
}

impl Bucket<'_> {
    /// The numbers of all points, in order.
    ///
    /// # Errors
    /// The request failed.
    pub async fn numbers(self) -> Result<Vec<u64>, StoreError> {
        let all = self.0.store.list(POINTS, &|_| true).await?;
        Ok(all.iter().filter_map(|name| names::parse_point(name)).collect())
    }

    fn parse_header(self, number: u64, content: &[u8]) -> Result<(Header, Hash), ReadError> {
        let name = names::point(number);
        let block = content.get(..HEADER_BYTES);
        let sealed = block.and_then(|block| {
            let (length, rest) = block.split_first_chunk()?;
            let (sealed, padding) = rest.split_at_checked(u16::from_be_bytes(*length).into())?;
            padding.iter().all(|byte| *byte == 0).then_some(sealed)
        });
        let (block, sealed) =
            block.zip(sealed).ok_or_else(|| self.0.corrupt(&name, "its header is invalid"))?;

        let header: Header = self.0.unseal(&name, sealed)?;
        if header.number != number || header.oldest > number {
            return Err(self.0.corrupt(&name, format!("it is point {}", header.number)).into());
        }
        Ok((header, names::hash(block)))
    }

    pub(super) async fn hashed_header(self, number: u64) -> Result<(Header, Hash), ReadError> {
        let block = self.0.store.get(&names::point(number), Some(0..HEADER_BYTES as u64)).await?;
        self.parse_header(number, &block)
    }

    /// The header of each point in `numbers`, or why it cannot be read.
    pub async fn headers(self, numbers: &[u64]) -> Vec<Result<Header, StoreError>> {
        let read = |number: u64| async move {
            let header = self.hashed_header(number).await;
            header.map(|(header, _)| header).map_err(ReadError::into_store_error)
        };
        stream::iter(numbers.to_vec()).map(read).buffered(CONCURRENCY).collect().await
    }

    async fn read_point(self, number: u64) -> Result<Point, ReadError> {
        let name = names::point(number);
        let content = self.0.store.get(&name, None).await?;
        let has_readable_body = || {
            let body = content.get(HEADER_BYTES..).unwrap_or_default();
            self.0.unseal::<pb::Point>(&name, body).is_ok()
        };
        let (header, hash) = match self.parse_header(number, &content) {
            // Both parts have the same key.
            Err(ReadError::WrongKey(_)) if has_readable_body() => {
                return Err(self.0.corrupt(&name, "its header has changed").into());
            }
            parsed => parsed?,
        };

        let sealed = &content[HEADER_BYTES..];
        if header.body != Some(names::hash(sealed)) {
            return Err(self.0.corrupt(&name, "its checksum is wrong").into());
        }
        let body: pb::Point = self.0.unseal(&name, sealed)?;
        let is_sorted = body.partitions.is_sorted_by_key(super::point::key_of);
        if !is_sorted || body.metadata.is_none() {
            return Err(self.0.corrupt(&name, "its content is invalid").into());
        }
        Ok(Point { header, body, hash })
    }

    /// One point.
    ///
    /// # Errors
    /// As the store's.
    pub async fn point(self, number: u64) -> Result<Point, StoreError> {
        self.read_point(number).await.map_err(ReadError::into_store_error)
    }

    /// The point that `source` names.
    pub(super) async fn point_of(self, source: Source) -> Result<Point, StoreError> {
        let point = self.point(source.number).await?;
        match point.source() == source {
            true => Ok(point),
            false => Err(self.0.corrupt(&names::point(source.number), "it has been replaced")),
        }
    }

    /// `numbers` without the last ones whose headers cannot be read.
    async fn skip_unreadable(self, mut numbers: Vec<u64>) -> Result<Vec<u64>, StoreError> {
        let newest_first: Vec<_> = numbers.iter().rev().copied().collect();
        let read = move |number: u64| self.hashed_header(number);
        let mut headers = stream::iter(newest_first).map(read).buffered(CONCURRENCY);

        while let Some(header) = headers.next().await {
            match header {
                Ok(_) => break,
                Err(ReadError::Store(failed)) if failed.is_request_failure() => return Err(failed),
                Err(_) => _ = numbers.pop(),
            }
        }
        Ok(numbers)
    }

    /// Lists the points, and reads the newest that can be read.
    ///
    /// # Errors
    /// A request failed.
    pub async fn newest(self) -> Result<Newest, StoreError> {
        let mut newest = Newest { numbers: self.numbers().await?, ..Newest::default() };
        let mut untried = newest.numbers.clone();
        while let Some(number) = untried.pop() {
            match self.read_point(number).await {
                Ok(point) => return Ok(Newest { point: Some(point), ..newest }),
                Err(ReadError::Store(failed)) if failed.is_request_failure() => return Err(failed),
                Err(unreadable) => newest.problems.push(unreadable.into_store_error()),
            }
            if newest.problems.len() >= UNREADABLE_MAX {
                untried = self.skip_unreadable(untried).await?;
            }
        }
        Ok(newest)
    }

    /// Creates a point. `None` if another writer has created one with its number.
    pub(super) async fn create(
        self,
        header: Header,
        body: pb::Point,
    ) -> Result<Option<Point>, StoreError> {
        let name = names::point(header.number);
        let sealed_body = self.0.seal(&name, &body)?;
        let header = Header { body: Some(names::hash(&sealed_body)), ..header };
        let sealed_header = self.0.seal(&name, &header)?;

        assert!(sealed_header.len() + 2 <= HEADER_BYTES, "a header has only numbers");
        let mut content = (sealed_header.len() as u16).to_be_bytes().to_vec();
        content.extend(sealed_header);
        content.resize(HEADER_BYTES, 0);
        let hash = names::hash(&content);
        content.extend(sealed_body);

        self.0.store.create(&name, content.into()).await?;
        let found = self.0.store.get(&name, Some(0..HEADER_BYTES as u64)).await?;
        Ok((names::hash(&found) == hash).then_some(Point { header, body, hash }))
    }

    /// The bytes of a piece or a page.
    pub(super) async fn content(self, link: &Link) -> Result<Bytes, StoreError> {
        let name = names::object(names::object_of(link));
        let Link { position, length, hash, .. } = *link;
        if position.max(length) > LINK_BYTES_MAX {
            return Err(self.0.corrupt(&name, "its place in the point is invalid"));
        }

        self.0.fetch_pace.take(length).await;
        let content = self.0.store.get(&name, Some(position..position + length)).await;
        self.0.fetches.count(content.as_ref().ok().map(|_| length));
        let content = content?;

        let hashed = content.clone();
        match self.0.offload(move || hash == Some(names::hash(&hashed))).await {
            true => Ok(content),
            false => Err(self.0.corrupt(
                &name,
                format!("the checksum of {length} bytes at position {position} is wrong"),
            )),
        }
    }

    async fn read_page(self, link: Link) -> Result<Vec<Link>, ReadError> {
        let content = self.content(&link).await?;
        Ok(self.0.unseal::<Page>(&names::object(names::object_of(&link)), &content)?.links)
    }

    /// The pieces of a page.
    pub(super) async fn page(self, link: &Link) -> Result<Vec<Link>, StoreError> {
        self.read_page(*link).await.map_err(ReadError::into_store_error)
    }

    /// The pieces that `link` stands for.
    pub(super) async fn pieces_of(self, link: Link) -> Result<Vec<Link>, StoreError> {
        if is_page(&link) { self.page(&link).await } else { Ok(vec![link]) }
    }

    /// All links of `chain`, with the pieces of its pages.
    pub(super) async fn links(self, chain: &Chain) -> Result<Vec<Link>, StoreError> {
        self.read_links(chain).await.map_err(ReadError::into_store_error)
    }

    /// The same, for a caller that acts on a key that does not fit.
    pub(super) async fn read_links(self, chain: &Chain) -> Result<Vec<Link>, ReadError> {
        let pages: Vec<_> = chain.links.iter().copied().filter(is_page).collect();
        let each = stream::iter(pages).map(|page| self.read_page(page)).buffered(CONCURRENCY);
        let mut links: Vec<Link> = each.try_concat().await?;
        links.extend(&chain.links);
        Ok(links)
    }

    /// Writes an object of [`names::DATA`].
    pub(super) async fn put(self, id: names::ObjectId, content: Bytes) -> Result<(), StoreError> {
        let length = content.len() as u64;
        self.0.copy_pace.take(length).await;
        let done = self.0.store.put(&names::object(id), content).await;
        self.0.copies.count(done.as_ref().ok().map(|()| length));
        done
    }

    /// `message` as the content of the object `id`.
    pub(super) fn sealed(self, id: names::ObjectId, m: &impl Message) -> Result<Bytes, StoreError> {
        self.0.seal(&names::object(id), m).map(Bytes::from)
    }
}
