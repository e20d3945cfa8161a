//! Selecting topics by pattern, and reading their configs.

use std::collections::BTreeMap;

use super::{Admin, AdminError, configs::Kind};
use crate::{
    base::ErrorCode,
    pattern::{TopicPattern, escape_names},
    wire::api::configs::{
        DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResourceResult,
    },
};

pub type Configs = BTreeMap<String, Vec<DescribeConfigsResourceResult>>;

/// What the topics go by.
///
/// # Errors
/// See [`AdminError`].
pub async fn configs(admin: &mut Admin, names: &[String]) -> Result<Configs, AdminError> {
    some_configs(admin, names, None).await
}

/// As [`configs`], but only `key` if there is one.
///
/// # Errors
/// As [`configs`].
pub async fn some_configs(
    admin: &mut Admin,
    names: &[String],
    key: Option<&str>,
) -> Result<Configs, AdminError> {
    let resource = |name: &String| DescribeConfigsResource {
        resource_type: Kind::Topic as i8,
        resource_name: name.clone(),
        configuration_keys: key.map(|key| vec![key.to_owned()]),
    };
    let request = DescribeConfigsRequest {
        resources: names.iter().map(resource).collect(),
        ..Default::default()
    };
    let response = admin.call(&request, |_| ErrorCode::None).await?;
    let mut out = Configs::new();
    for result in response.results {
        AdminError::check(result.error_code, result.error_message)?;
        out.insert(result.resource_name, result.configs);
    }
    Ok(out)
}

/// A list of regular expressions separated by commas, each for a whole name (`IncludeList`).
///
/// # Errors
/// `Usage` if it is none.
pub fn filter(text: &str) -> Result<TopicPattern, AdminError> {
    parse(&alternatives(text))
}

/// As [`filter`], for a command that changes or deletes: a plain name selects only that topic.
///
/// # Errors
/// As [`filter`].
pub fn targets(text: &str) -> Result<TopicPattern, AdminError> {
    parse(&escape_names(&alternatives(text)))
}

fn alternatives(list: &str) -> String {
    list.trim().replace(',', "|").replace(' ', "").trim_matches(['"', '\'']).to_owned()
}

fn parse(text: &str) -> Result<TopicPattern, AdminError> {
    TopicPattern::parse(text).map_err(|_| AdminError::Usage(format!("{text} is an invalid regex.")))
}
