//! `--list`: the groups, with their types and states if those are requested.

use super::{
    super::{
        admin::{Admin, AdminError, groups::type_name},
        output::{accept, print},
        table::{Cell, Table, Width, json},
    },
    Arguments,
};

/// States that groups of consumers can have.
const STATES: [&str; 7] = [
    "PreparingRebalance",
    "CompletingRebalance",
    "Stable",
    "Dead",
    "Empty",
    "Assigning",
    "Reconciling",
];

/// Types of consumer groups. Share and streams groups have their own tools.
const TYPES: [&str; 2] = ["Consumer", "Classic"];

/// Lists groups.
///
/// # Errors
/// See [`AdminError`]; `Usage` for a state or type that there is not.
pub(super) async fn list(admin: &mut Admin, a: &Arguments) -> Result<(), AdminError> {
    let states = named(a.state.as_deref(), &STATES, "Invalid state list", "Valid states are")?;
    let types = named(a.kind.as_deref(), &TYPES, "Invalid types list", "Valid types are")?;
    let groups = accept(admin.consumer_groups(&states, &types).await?);
    let longest = groups.iter().map(|g| g.group_id.chars().count()).max().unwrap_or(0).max(15);
    let shown = |column: &str| match column {
        "TYPE" => a.json || a.kind.is_some(),
        "STATE" => a.json || a.state.is_some(),
        _ => true,
    };
    let columns = [("GROUP", longest + 10), ("TYPE", 20), ("STATE", 20)];
    let columns = columns.into_iter().filter(|(name, _)| shown(name));
    let columns: Vec<_> = columns.map(|(name, width)| (name, Width::Fixed(width))).collect();
    let rows = groups.into_iter().map(|g| {
        let cells = [
            ("GROUP", g.group_id),
            ("TYPE", type_name(&g.group_type).to_owned()),
            ("STATE", g.group_state),
        ];
        cells
            .into_iter()
            .filter(|(name, _)| shown(name))
            .map(|(_, text)| Cell::Text(text))
            .collect()
    });
    let table = Table { columns, rows: rows.collect() };
    if a.json {
        _ = print(&json(table.objects()));
    } else if a.state.is_some() || a.kind.is_some() {
        _ = print(&(table.lines().join("\n") + "\n"));
    } else {
        _ = print(&table.rows.iter().flatten().map(|name| format!("{name}\n")).collect::<String>());
    }
    Ok(())
}

/// The names of `all` that `list` has, as the server writes them; an empty list is none.
fn named(
    list: Option<&str>,
    all: &[&str],
    invalid: &str,
    valid: &str,
) -> Result<Vec<String>, AdminError> {
    let list = list.unwrap_or_default();
    let each = list.split(',').map(str::trim).filter(|_| !list.is_empty()).map(|name| {
        let found = all.iter().find(|known| known.eq_ignore_ascii_case(name));
        let all = || all.join(", ");
        found
            .map(|known| (*known).to_owned())
            .ok_or_else(|| AdminError::usage(format!("{invalid} '{list}'. {valid}: {}", all())))
    });
    each.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn states_go_by_their_names_in_any_case() {
        let named = |list| named(list, &STATES, "Invalid state list", "Valid states are");
        assert_eq!(named(Some("stable, EMPTY")).unwrap(), ["Stable", "Empty"]);
        assert!(named(Some("")).unwrap().is_empty() && named(None).unwrap().is_empty());
        let bad = named(Some("stable,odd")).unwrap_err().to_string();
        assert!(
            bad.starts_with("Invalid state list 'stable,odd'. Valid states are: Prep"),
            "{bad}"
        );
    }
}
