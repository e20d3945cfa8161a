//! Which resource is short, and the bounds of memory and threads. A scrape needs no authentication,
//! so nothing here names a principal or a client id.

use std::fmt;

use super::{page::Page, subject::Subject, table as t};
use crate::{
    os::process,
    sched::{
        memory::{Plan, REQUESTS, RESPONSES},
        overload::Resource,
        threads,
    },
};

pub(super) fn write(subject: &Subject, page: &mut Page<'_>) -> fmt::Result {
    let label = |resource: Resource| [("resource", resource.name())];
    let backlogs = Resource::ALL.map(|resource| (label(resource), resource.backlog()));
    page.each(&t::OVERLOADED, backlogs.map(|(labels, waiting)| (labels, waiting > 0)))?;
    page.each(&t::OVERLOAD_WAITING, backlogs)?;

    let budgets = [(Resource::RequestMemory, &REQUESTS), (Resource::ResponseMemory, &RESPONSES)];
    page.one(&t::MEMORY_BUDGET, Some(Plan::of(&subject.settings.layers).total()))?;
    page.each(&t::MEMORY_USED, budgets.map(|(of, budget)| (label(of), budget.used())))?;
    page.each(&t::MEMORY_LIMIT, budgets.map(|(of, budget)| (label(of), budget.capacity())))?;

    page.one(&t::THREADS, process::thread_count())?;
    page.one(&t::THREADS_MAX, Some(threads::max()))
}
