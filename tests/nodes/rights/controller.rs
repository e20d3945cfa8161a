//! gRPC on a controller listener needs ClusterAction, for as long as the connection is open.

use std::{
    collections::BTreeMap,
    io::{ErrorKind, Read as _, Write as _},
    net::TcpStream,
    time::{Instant, SystemTime, UNIX_EPOCH},
};

use vltava_app::security::oauth;

use super::{PLAIN, UNSIGNED, guarded, safe, vltava};
use crate::harness::{CLUSTER_ID, Cluster, Node, Roles, WAIT_TIMEOUT, eventually};

/// A controller that authenticates on its first listener, and not on its second.
fn controller() -> Node {
    let mut cluster = Cluster::unformatted(&[Roles::Controller]);
    let settings = cluster.settings("");
    let mut node = cluster.nodes.remove(0);
    node.configure(&format!(
        "{settings}listeners=CONTROLLER://{},OPEN://{}\n\
         controller.listener.names=CONTROLLER,OPEN\n\
         listener.security.protocol.map=CONTROLLER:SASL_PLAINTEXT,OPEN:PLAINTEXT,PLAINTEXT:PLAINTEXT\n\
         sasl.enabled.mechanisms=PLAIN,OAUTHBEARER\nsasl.mechanism.controller.protocol=PLAIN\n\
         listener.name.controller.plain.sasl.jaas.config={PLAIN} username=root password=r \
         user_root=r;\n\
         listener.name.controller.oauthbearer.sasl.server.callback.handler.class={UNSIGNED}\n\
         authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
         super.users=User:root\n",
        node.controller_address(),
        safe(&node)
    ));
    node.format(CLUSTER_ID, &[]);
    node.restart();
    node.await_log("This node is the active controller");
    node
}

/// Opens HTTP/2, and returns whether the server sends its settings.
fn is_served(stream: &mut TcpStream) -> bool {
    stream.set_read_timeout(Some(WAIT_TIMEOUT)).unwrap();
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").unwrap();
    next_frame(stream) == Some(4)
}

/// The type of the next frame; `None` once the connection is closed. Acks pings, so that the
/// keepalive is not what closes it.
fn next_frame(stream: &mut TcpStream) -> Option<u8> {
    let mut head = [0; 9];
    if let Err(e) = stream.read_exact(&mut head) {
        assert_ne!(e.kind(), ErrorKind::WouldBlock);
        return None;
    }
    let mut body = vec![0; usize::from(u16::from_be_bytes([head[1], head[2]]))];
    stream.read_exact(&mut body).ok()?;
    if head[3] == 6 {
        head[4] = 1;
        stream.write_all(&[&head[..], &body].concat()).ok()?;
    }
    Some(head[3])
}

fn await_close(stream: &mut TcpStream) {
    let start = Instant::now();
    while next_frame(stream).is_some() {
        assert!(start.elapsed() < WAIT_TIMEOUT, "the connection stays open");
    }
}

#[test]
fn an_anonymous_node_needs_cluster_action_and_loses_it_when_revoked() {
    let node = controller();
    let connect = || TcpStream::connect(safe(&node)).unwrap();
    assert!(!is_served(&mut connect()));
    let file = node.dir.join("root.properties");
    let login = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\n\
         sasl.jaas.config={PLAIN} username=root password=r;\n"
    );
    std::fs::write(&file, login).unwrap();
    let acls = |action: &str| {
        let words = format!(
            "acls --bootstrap-controller {} --command-config {} {action} --cluster \
             --allow-principal User:ANONYMOUS --operation ClusterAction",
            node.controller_address(),
            file.display()
        );
        println!("{}", vltava(&words.split(' ').collect::<Vec<_>>()));
    };
    acls("--add");
    eventually("the ACL applies", || is_served(&mut connect()));
    let mut open = connect();
    assert!(is_served(&mut open));
    acls("--remove --force");
    await_close(&mut open);
}

#[test]
fn a_connection_ends_with_its_token() {
    let node = controller();
    let now = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let ends = now() + 5;
    let claims = [("sub".to_owned(), "root".into()), ("exp".to_owned(), ends.into())];
    let token = oauth::message(&oauth::unsigned(&BTreeMap::from(claims)));
    let length = u32::try_from(token.len()).unwrap().to_be_bytes();
    let mut stream = TcpStream::connect(node.controller_address()).unwrap();
    stream.write_all(&[&b"NODE\0\0\0\x0bOAUTHBEARER"[..], &length, &token].concat()).unwrap();
    let mut response = [0; 5];
    stream.read_exact(&mut response).unwrap();
    assert_eq!(response, [1, 0, 0, 0, 0]);
    assert!(is_served(&mut stream));
    await_close(&mut stream);
    assert!(now() + 1 >= ends, "closed before the token expired");
}

#[test]
fn admission_by_host_comes_with_a_warning() {
    const WARNING: &str = "no controller listener authenticates";
    let node = guarded();
    assert!(is_served(&mut TcpStream::connect(node.controller_address()).unwrap()));
    node.await_log(WARNING);
    let findings = vltava(&["doctor", &node.config()]);
    assert!(findings.contains(WARNING), "{findings}");
}
