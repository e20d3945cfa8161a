//! Which owner of a bucket has last uploaded to each partition.

use std::collections::BTreeMap;

use crate::{
    metadata::tiers::Key,
    tier::{
        names::{self, WriterTag},
        owner_driver::Owner,
        ownership::Token,
    },
};

/// The name of each partition's newest root. `lists` are the paths below [`names::LISTS`].
pub(crate) fn newest_roots(lists: &[String]) -> BTreeMap<Key, &str> {
    let mut newest = BTreeMap::<Key, &str>::new();
    for path in lists {
        let name = path.rsplit('/').next().filter(|name| names::is_root(name));
        if let Some((key, name)) = names::key_of_list(path).zip(name) {
            newest.entry(key).and_modify(|root| *root = name.max(root)).or_insert(name);
        }
    }
    newest
}

/// The one of `owners` that has written the list `name`.
pub(crate) fn writer_of<'a>(name: &str, owners: &'a [Owner]) -> Option<&'a Owner> {
    let tag = WriterTag::of_list(name)?;
    owners.iter().rfind(|owner| WriterTag::of_lineage(Token::parse(&owner.token).lineage) == tag)
}
