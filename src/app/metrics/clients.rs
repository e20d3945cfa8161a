//! What clients sent of themselves (KIP-714), under their own names.

use std::{collections::BTreeMap, fmt};

use super::{
    page::{Page, printable},
    table::{self as t, Kind},
};
use crate::server::{
    Broker,
    client_metrics::{Client, Sample},
};

/// Labels that each number of a client has; those of the same name that it sent are left out.
const OWN: [&str; 2] = ["client_instance_id", "client_id"];

pub(super) fn write(broker: &Broker, page: &mut Page<'_>) -> fmt::Result {
    let clients = broker.client_metrics.clients(broker.clock.now().mono);
    let clients: Vec<_> = clients.iter().map(|(id, client)| (id.to_string(), client)).collect();
    let shows = |(_, client): &&(String, &Client)| !client.samples.is_empty();
    let info = clients.iter().filter(shows).map(|(id, client)| {
        let software = &client.software;
        let labels = [
            (OWN[0], id.into()),
            (OWN[1], printable(&client.name)),
            ("client_software_name", printable(&software.name)),
            ("client_software_version", printable(&software.version)),
            ("client_source_address", client.host.trim_start_matches('/').into()),
        ];
        (labels, 1)
    });
    page.each(&t::CLIENT_INFO, info)?;
    page.one(&t::CLIENT_LEFT_OUT, Some(broker.client_metrics.left_out()))?;
    let mut by_name: BTreeMap<&str, Vec<(&str, &Client, &Sample)>> = BTreeMap::new();
    for (id, client) in &clients {
        // Nobody speaks for the broker.
        for sample in client.samples.iter().filter(|sample| !t::is_ours(&sample.name)) {
            by_name.entry(&sample.name).or_default().push((id, client, sample));
        }
    }
    for (name, samples) in by_name {
        let is_counter = samples.iter().any(|(_, _, sample)| sample.is_counter);
        let kind = if is_counter { Kind::Counter } else { Kind::Gauge };
        let samples = samples.into_iter().map(|(id, client, sample)| {
            let own = [(OWN[0], id.into()), (OWN[1], printable(&client.name))];
            let sent = sample.labels.iter().filter(|(name, _)| !OWN.contains(&name.as_str()));
            let sent: Vec<_> =
                sent.map(|(name, value)| (name.as_str(), printable(value))).collect();
            ((own, sent), sample.value)
        });
        page.sent(name, kind, samples)?;
    }
    Ok(())
}
