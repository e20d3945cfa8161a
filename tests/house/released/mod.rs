//! The public Rust paths of 0.1.0 and 0.2.0 still compile. `docs/upgrade.md` names the four types that do not.

#![allow(unused_imports, deprecated)]

macro_rules! paths {
    ($($($module:ident)::+ [$($item:ident)*])*) => {$(
        const _: () = {
            use vltava::$($module)::+ as module;
            $(use module::$item as _;)*
        };
    )*};
}

mod first;
mod lists;
mod second;
mod signatures;

#[test]
fn a_moved_module_has_the_items_of_its_new_place() {
    let old = vltava::config::properties::parse("a=b").unwrap();
    assert_eq!(old, vltava::config::load::properties::parse("a=b").unwrap());
}
