//! The files of a secure cluster as text, and what to do with them. Uses nothing.

use std::path::{Path, PathBuf};

/// What the certificates of nodes have for an organizational unit. It makes them one principal.
pub(super) const NODES: &str = "nodes";
/// More controllers than these would only cost time.
const CONTROLLERS_MAX: usize = 3;
const SCRAM: &str = "org.apache.kafka.common.security.scram.ScramLoginModule required";

/// What the files say.
pub(super) struct Cluster {
    pub(super) id: String,
    /// Of the nodes, by their ids from 1 on; not empty.
    pub(super) hosts: Vec<String>,
    /// Where a node has its files.
    pub(super) config_dir: PathBuf,
    pub(super) data_dir: PathBuf,
    pub(super) port: u16,
    /// That of the administrator.
    pub(super) password: String,
}

impl Cluster {
    /// What `--add-scram` takes.
    pub(super) fn administrator(&self) -> String {
        format!("SCRAM-SHA-512=[name=admin,password={}]", self.password)
    }

    /// `server.properties` of the host at this place.
    pub(super) fn server(&self, at: usize) -> String {
        let host = self.hosts.get(at).map_or("localhost", String::as_str);
        let (clients, brokers, controllers) = (self.port, self.port + 1, self.port + 2);
        let quorum = self.hosts.iter().take(CONTROLLERS_MAX).enumerate();
        let quorum: Vec<_> =
            quorum.map(|(at, host)| format!("{}@{host}:{controllers}", at + 1)).collect();
        let bound = if self.hosts == ["localhost"] { host } else { "" };
        let decides = at < CONTROLLERS_MAX;
        let (roles, listener) = match decides {
            true => ("broker,controller", format!(",CONTROLLER://{bound}:{controllers}")),
            false => ("broker", String::new()),
        };
        let (own, data) = (self.config_dir.display(), self.data_dir.display());
        format!(
            "# Node {node} of the cluster {id}, at {host}.\n\
             process.roles={roles}\n\
             node.id={node}\n\
             controller.quorum.voters={quorum}\n\
             log.dirs={data}\n\
             \n\
             # Clients use SASL over TLS. Brokers and controllers use mutual TLS.\n\
             listeners=CLIENTS://{bound}:{clients},BROKERS://{bound}:{brokers}{listener}\n\
             advertised.listeners=CLIENTS://{host}:{clients},BROKERS://{host}:{brokers}\n\
             listener.security.protocol.map=CLIENTS:SASL_SSL,BROKERS:SSL,CONTROLLER:SSL\n\
             inter.broker.listener.name=BROKERS\n\
             controller.listener.names=CONTROLLER\n\
             ssl.keystore.type=PEM\n\
             ssl.keystore.location={own}/node.pem\n\
             ssl.truststore.type=PEM\n\
             ssl.truststore.location={own}/ca.pem\n\
             ssl.client.auth=required\n\
             sasl.enabled.mechanisms=SCRAM-SHA-512\n\
             listener.name.clients.scram-sha-512.sasl.jaas.config={SCRAM};\n\
             \n\
             # Access is controlled by ACLs. Nodes and admin are super users.\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
             ssl.principal.mapping.rules=RULE:^OU={NODES},CN=.*$/{NODES}/,DEFAULT\n\
             super.users=User:admin;User:{NODES}\n",
            node = at + 1,
            id = self.id,
            quorum = quorum.join(","),
        )
    }

    /// The properties of clients who log in as `user`. `authority` is its certificate as PEM text.
    pub(super) fn client(&self, user: &str, authority: &str) -> String {
        let servers = self.hosts.iter().take(3).map(|host| format!("{host}:{}", self.port));
        let password = if user == "admin" { self.password.as_str() } else { "PASSWORD" };
        format!(
            "bootstrap.servers={}\n\
             security.protocol=SASL_SSL\n\
             sasl.mechanism=SCRAM-SHA-512\n\
             sasl.jaas.config={SCRAM} username=\"{user}\" password=\"{password}\";\n\
             ssl.truststore.type=PEM\n\
             ssl.truststore.certificates={}\n",
            servers.collect::<Vec<_>>().join(","),
            authority.trim_end().replace('\n', "\\n"),
        )
    }

    /// What lies in `output`, and what comes next.
    pub(super) fn steps(&self, output: &Path, alone: bool) -> String {
        let server = format!("{}:{}", self.hosts.first().map_or("", String::as_str), self.port);
        let (own, id, output) = (self.config_dir.display(), &self.id, output.display());
        let start = format!("  kafka-server-start.sh {own}/server.properties");
        let nodes = if alone {
            let node =
                format!("The node's configuration. Its storage is formatted. Start it:\n{start}");
            vec![
                ("server.properties", node),
                ("node.pem", "The node's certificate and key.".to_owned()),
            ]
        } else {
            let dirs = format!(
                "One per host. Copy it there as {own}, give it to the node's user (chown -R),\n\
                 then run once as that user:\n\
                 \x20 cd {own}\n  kafka-storage.sh format -t {id} -c server.properties \\\n    \
                 --add-scram \"$(cat administrator)\" && rm administrator\nStart it:\n{start}"
            );
            vec![("HOST/", dirs)]
        };
        let others = [
            ("admin.properties", "Client configuration for the super user admin. Keep it secret."),
            ("client.properties", "Template for other clients: replace USER and PASSWORD."),
            ("ca.pem", "The CA certificate, for non-Java clients."),
            (
                "ca-key.pem",
                "The CA key, to sign new node certificates. Keep it secret and off the nodes.",
            ),
        ];
        let others = others.map(|(file, what)| (file, what.to_owned()));
        let files = nodes.into_iter().chain(others);
        let files = files
            .map(|(file, what)| format!("  {file}\n      {}\n", what.replace('\n', "\n      ")));
        format!(
            "The files of cluster {id} were written to {output}:\n\n{}\n\
             With the nodes running, create a user and allow it to write to a topic:\n  \
             to=\"--bootstrap-server {server} --command-config {output}/admin.properties\"\n  \
             kafka-configs.sh $to --alter --entity-type users --entity-name alice \\\n    \
             --add-config 'SCRAM-SHA-512=[password=NEW-PASSWORD]'\n  \
             kafka-topics.sh $to --create --topic orders\n  \
             kafka-acls.sh $to --add --allow-principal User:alice --producer --topic orders\n",
            files.collect::<String>(),
        )
    }
}
