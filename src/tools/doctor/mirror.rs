//! What the cluster's mirror lacks or cannot see, as its brokers have stored that, and where it stalls.

use vltava_mirror::{freshness::STALE_NOTICE, named, state::settings};

use super::Finding;
use crate::{
    admin::{Admin, AdminError},
    config::mirror::{LATE, Mirror, Stage},
    mirror::{stale_topics, stalled},
};

pub(super) async fn examine(client: &mut Admin) -> Result<Vec<Finding>, AdminError> {
    let set = settings(client).await?;
    let Some(mirror) = Mirror::of(&set).or_else(|| Mirror::watched(&set)) else {
        return Ok(Vec::new());
    };

    let finding = |line| {
        let what = format!("the mirror of {} is incomplete: {line}", mirror.source);
        Finding::new(what, "see vltava mirror status")
    };
    let mut lines: Vec<_> =
        set.get(LATE).into_iter().flat_map(|text| text.lines()).map(str::to_owned).collect();

    if Mirror::of(&set).is_some_and(|mirror| mirror.stage != Stage::Ending) {
        let known = client.metadata(None).await?;
        let stale = stale_topics(client, &known).await?;
        lines.extend(stale.iter().map(|topic| format!("topic {topic} {STALE_NOTICE}")));

        let stalled = stalled(client).await?;
        lines.extend(
            (!stalled.is_empty()).then(|| {
                format!("the source sends no response, or errors, for {}", named(&stalled))
            }),
        );
    }
    Ok(lines.into_iter().map(finding).collect())
}
