//! The first listener self-test: each advertised address is dialled back once at boot. A failure is
//! said in one clear line and is never fatal: the most common cause of "it does not connect".

use std::{sync::Arc, time::Duration};

use tokio::net::TcpStream;

use crate::{
    net::{
        dial,
        handshake::{self, Failure},
        resolver,
    },
    server::Broker,
};

const TIMEOUT: Duration = Duration::from_secs(5);

/// Dials every address that this broker registered with.
pub(crate) async fn dial_back(broker: Arc<Broker>) {
    let image = broker.image();
    let Some(own) = image.brokers().get(broker.node_id) else { return };
    for at in &own.endpoints {
        let (name, host, port) = (&at.name, &at.host, at.port);
        // Slow DNS is no fault of advertised.listeners.
        _ = resolver::resolve(host, port).await;
        let dialled = dial::connect(host, port);
        let why = match tokio::time::timeout(TIMEOUT, dialled).await {
            Ok(Ok(socket)) => {
                if **name == *broker.settings.inter_broker_listener {
                    shake_hands(&broker, socket, host, port).await;
                }
                continue;
            }
            Ok(Err(e)) => e.to_string(),
            Err(_) => "no response within 5 s".to_owned(),
        };
        let is_remapped = broker.settings.listener(name).is_some_and(|l| l.endpoint.port != port);
        let advice = if is_remapped && **name != *broker.settings.inter_broker_listener {
            "That is expected if a container publishes the listener on that port; otherwise \
             advertise the port that it listens on"
        } else {
            "Clients will fail to connect unless they see the network differently; set \
             advertised.listeners to an address that they can reach"
        };
        tracing::warn!(
            "advertised.listeners: this node cannot reach itself at the advertised address \
             {name}://{host}:{port}: {why}. {advice}"
        );
    }
}

/// Checks whether other brokers would trust this one at its advertised address.
async fn shake_hands(broker: &Broker, socket: TcpStream, host: &str, port: u16) {
    let Some(tls) = &broker.credentials.tls else { return };
    let shaken = handshake::connect(socket, host, tls);
    if let Ok(Err(Failure::Rejected(why))) = tokio::time::timeout(TIMEOUT, shaken).await {
        tracing::warn!(
            "advertised.listeners: other brokers would not trust this broker at the advertised \
             address {host}:{port}: {why}"
        );
    }
}
