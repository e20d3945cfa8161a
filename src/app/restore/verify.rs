//! `vltava restore verify`: reads every record that a restore would bring back.

use futures::{StreamExt as _, TryStreamExt as _, stream};

use super::{Plan, plan::CONCURRENCY};
use crate::{
    net::bucket::StoreError,
    pb::tier::Segment,
    record::batch::batches,
    tier::{
        Tier,
        list::is_skipped,
        names::{Folder, MANIFEST},
    },
};

/// The number of records in `segment`, transaction markers included.
async fn read(tier: &Tier, folder: &Folder, segment: &Segment) -> Result<u64, StoreError> {
    let (index, mut records) = (tier.load_index(folder, segment).await?, 0);
    for number in 0..index.layout.chunks.len() {
        let chunk = tier.load_chunk(folder, segment, &index, number).await?;
        let counts = batches(&chunk).map_while(Result::ok).map(|(header, _)| header.records_count);
        records += counts.map(|count| u64::from(count.unsigned_abs())).sum::<u64>();
    }
    Ok(records)
}

/// Adds what cannot be read to the problems of `plan`, and returns a line about what can.
pub(crate) async fn verify(tier: &Tier, plan: &mut Plan) -> Result<String, String> {
    if plan.sources.is_some() {
        return plan.verify_points(tier).await;
    }
    let (mut segments, mut records, mut bare) = (0, 0, 0);
    let mut problems = Vec::new();
    for (name, key, head) in plan.keyed_heads() {
        let folder = Folder::of(key, head);
        let mut all =
            tier.segments_of(&folder, head, head.start).await.map_err(|e| e.to_string())?;
        all.retain(|segment| !is_skipped(segment));
        let each = all.iter().map(async |segment| {
            let manifest = tier.store.get(&folder.object(segment, MANIFEST), Some(0..1)).await;
            Ok::<_, String>((read(tier, &folder, segment).await, manifest.is_ok()))
        });
        for (read, has_manifest) in
            stream::iter(each).buffered(CONCURRENCY).try_collect::<Vec<_>>().await?
        {
            match read {
                Ok(count) => (segments, records) = (segments + 1, records + count),
                Err(e) => problems.push(format!("{name}: {e}")),
            }
            bare += usize::from(!has_manifest);
        }
    }
    problems.retain(|problem| !plan.problems.contains(problem));
    plan.problems.extend(problems);
    plan.notes.extend((bare > 0).then(|| {
        format!("{bare} segments lack their manifest, which Apache Kafka and a rebuilt list need")
    }));
    Ok(format!("{records} records in {segments} segments match their checksums"))
}
