//! Topics that are older than a policy, or came by a mirror or a restore.

use super::Finding;
use crate::{
    admin::{Admin, AdminError},
    apply::state::{Configs, State},
    config::policy::Policies,
};

pub(super) async fn examine(client: &mut Admin) -> Result<Vec<Finding>, AdminError> {
    let (mut state, mut out) = (State::default(), Vec::new());
    state.read_configs(client, &Configs::new()).await?;
    if !Policies::are_set(&state.configs) {
        return Ok(out);
    }
    let policies = Policies::parse(&state.configs).map_err(AdminError::Usage)?;
    state.read_topics(client, |_| true).await?;
    for (name, topic) in &state.topics {
        let found = state.violations(&policies, name, topic);
        out.extend((!found.is_empty()).then(|| {
            Finding::new(
                format!("topic {name} violates a policy: {}", found.join("; ")),
                "change the topic, or add it to vltava.policy.topic.exempt",
            )
        }));
    }
    Ok(out)
}
