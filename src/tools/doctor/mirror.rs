//! What the cluster's mirror lacks or cannot see, as its brokers have stored that.

use vltava_mirror::state::settings;

use super::Finding;
use crate::{
    admin::{Admin, AdminError},
    config::mirror::{LATE, Mirror},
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
    Ok(set.get(LATE).into_iter().flat_map(|text| text.lines()).map(finding).collect())
}
