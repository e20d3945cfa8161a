//! The query string, and links that carry it.

use std::{collections::BTreeMap, str::FromStr, sync::Arc};

tokio::task_local! {
    /// The path of the console's public URL, without a trailing slash.
    static PREFIX: Arc<str>;
}

/// Runs `request` so that its links begin with `prefix`.
pub fn under_prefix<F: Future>(prefix: Arc<str>, request: F) -> impl Future<Output = F::Output> {
    PREFIX.scope(prefix, request)
}

/// Keeps this request's prefix for `work` on another thread.
pub(super) fn keep_prefix<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let prefix = PREFIX.try_with(Arc::clone).unwrap_or_default();
    move || PREFIX.sync_scope(prefix, work)
}

/// The names and values of a query; of a name that comes twice the last value counts.
#[derive(Debug, Clone, Default)]
pub(super) struct Query(BTreeMap<String, String>);

impl Query {
    pub(super) fn parse(text: &str) -> Self {
        Self(form_urlencoded::parse(text.as_bytes()).into_owned().collect())
    }

    /// The value; empty if there is none.
    pub(super) fn get(&self, name: &str) -> &str {
        self.0.get(name).map(String::as_str).unwrap_or_default()
    }

    pub(super) fn set(&mut self, name: &str, value: &str) {
        self.0.insert(name.to_owned(), value.to_owned());
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (&**name, &**value))
    }

    /// Whether `name` passes the filter of a list, which ignores case.
    pub(super) fn finds(&self, name: &str) -> bool {
        name.to_lowercase().contains(&self.get("find").trim().to_lowercase())
    }

    /// The value as a number or the like; `None` if there is none, or it is none.
    pub(super) fn parsed<T: FromStr>(&self, name: &str) -> Option<T> {
        self.get(name).trim().parse().ok()
    }
}

/// The address of `path` for a browser. The empty path is that of the open page.
#[must_use]
pub fn href(path: &str) -> String {
    link(path, &[])
}

/// The same, with these names and values. Every link, form target and asset goes through here.
pub(super) fn link(path: &str, values: &[(&str, &str)]) -> String {
    let prefix = PREFIX.try_with(Arc::clone).ok().filter(|_| path.starts_with('/'));
    let path = format!("{}{path}", prefix.unwrap_or_default());
    if values.is_empty() {
        return path;
    }
    let mut query = form_urlencoded::Serializer::for_suffix(format!("{path}?"), path.len() + 1);
    values.iter().for_each(|(name, value)| {
        query.append_pair(name, value);
    });
    query.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_is_as_people_write_it() {
        assert_eq!(link("/broker", &[("id", "1"), ("as", "hex")]), "/broker?id=1&as=hex");
    }

    #[test]
    fn what_a_link_carries_comes_back_whole() {
        for name in ["a b", "<script>", "ü&x=1#%", ""] {
            let link = link("/topic", &[("name", name), ("n", "-7")]);
            let (path, query) = link.split_once('?').unwrap();
            let query = Query::parse(query);
            assert_eq!((path, query.get("name")), ("/topic", name));
            assert_eq!(query.parsed::<i64>("n"), Some(-7));
            assert!(!link.contains(['<', ' ', '#']), "{link}");
        }
        assert_eq!(Query::parse("%zz&=&n=x").parsed::<i64>("n"), None);
    }
}
