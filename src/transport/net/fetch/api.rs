//! A client of a JSON API, which keeps its connection.

use reqwest::{Method, header::CONTENT_TYPE, redirect::Policy};

use super::{Failure, TIMEOUT, builder, classify, parse, receive};
use crate::{base::ports::Fs, config::tls::Tls};

/// For the requests to one server.
pub struct Api {
    client: reqwest::Client,
    authorization: Option<String>,
}

impl Api {
    /// Reads the stores of `tls`.
    ///
    /// # Errors
    /// The URL or a store is invalid.
    pub fn open(
        url: &str,
        authorization: Option<String>,
        tls: Tls,
        fs: &dyn Fs,
    ) -> Result<Self, String> {
        // A redirect could turn a write into a GET, which then succeeds.
        let client = builder(&parse(url)?, tls, fs).map_err(|e| e.to_string())?;
        let client = client.timeout(TIMEOUT).redirect(Policy::none()).build();
        Ok(Self { client: client.map_err(|e| classify(e).to_string())?, authorization })
    }

    /// The body of a successful response.
    ///
    /// # Errors
    /// See [`Failure`].
    pub async fn send(
        &self,
        method: &str,
        url: &str,
        body: String,
        bytes_max: usize,
    ) -> Result<Vec<u8>, Failure> {
        let method = Method::from_bytes(method.as_bytes()).map_err(|e| e.to_string())?;
        let request =
            self.client.request(method, parse(url)?).header(CONTENT_TYPE, "application/json");
        receive(request.body(body), self.authorization.as_deref(), bytes_max).await
    }
}
