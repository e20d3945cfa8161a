//! The options by which the admin tools find their cluster, the same in all of them.

use std::path::PathBuf;

use clap::Args;

use crate::admin::{Admin, AdminError, Bootstrap, ClientProperties};

/// For tools that ask brokers only.
#[derive(Debug, Args)]
pub(crate) struct Servers {
    /// REQUIRED: the Kafka servers to connect to.
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    /// Property file containing configs to be passed to the client.
    #[arg(long, value_name = "FILE")]
    pub(crate) command_config: Option<PathBuf>,
}

impl Servers {
    /// A client; `timeout_ms` is for each request, where the tool has such an option.
    ///
    /// # Errors
    /// `Usage`: no address, none that can be one, or the file cannot be read.
    pub(crate) fn admin(&self, timeout_ms: Option<u64>) -> Result<Admin, AdminError> {
        self.connect(|_| timeout_ms)
    }

    /// A client with a timeout that the client's file may override.
    pub(crate) fn admin_with_default(&self, timeout_ms: u64) -> Result<Admin, AdminError> {
        self.connect(|p| (!p.all.contains_key("default.api.timeout.ms")).then_some(timeout_ms))
    }

    fn connect(
        &self,
        timeout_ms: impl FnOnce(&ClientProperties) -> Option<u64>,
    ) -> Result<Admin, AdminError> {
        let missing = || AdminError::usage("Missing required argument \"[bootstrap-server]\"");
        let servers = self.bootstrap_server.clone().ok_or_else(missing)?;
        let properties = ClientProperties::read(self.command_config.as_deref());
        let mut properties = properties.map_err(AdminError::Usage)?;
        if let Some(ms) = timeout_ms(&properties) {
            properties = properties.within(ms);
        }
        Admin::new(&Bootstrap::Servers(servers), properties)
    }
}

/// For tools that ask brokers or controllers.
#[derive(Debug, Args)]
pub(crate) struct Nodes {
    /// The Kafka servers to connect to.
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap_server: Option<String>,
    /// The Kafka controllers to connect to.
    #[arg(long, value_name = "HOST:PORT")]
    bootstrap_controller: Option<String>,
    /// Property file containing configs to be passed to the client.
    #[arg(long, value_name = "FILE")]
    command_config: Option<PathBuf>,
}

impl Nodes {
    /// A client.
    ///
    /// # Errors
    /// `Usage`: not one kind of address, none that can be one, or the file cannot be read.
    pub(crate) fn admin(&self) -> Result<Admin, AdminError> {
        let to = match (&self.bootstrap_server, &self.bootstrap_controller) {
            (Some(servers), None) => Bootstrap::Servers(servers.clone()),
            (None, Some(controllers)) => Bootstrap::Controllers(controllers.clone()),
            (Some(_), Some(_)) => {
                let text = "You cannot specify both --bootstrap-controller and --bootstrap-server.";
                return Err(AdminError::usage(text));
            }
            (None, None) => {
                let text = "You must specify either --bootstrap-controller or --bootstrap-server.";
                return Err(AdminError::usage(text));
            }
        };
        let properties = ClientProperties::read(self.command_config.as_deref());
        Admin::new(&to, properties.map_err(AdminError::Usage)?)
    }
}
