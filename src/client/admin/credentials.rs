//! How a client comes in: `security.protocol`, `ssl.*`, `sasl.mechanism` and `sasl.jaas.config` of its
//! properties, or the `KafkaClient` entry of the JAAS file that `KAFKA_OPTS` names.

use std::{collections::BTreeMap, path::Path, sync::Arc};

use crate::{
    base::ports::Fs,
    config::{
        SecurityProtocol, jaas,
        sasl::{Login, Mechanism},
        tls::Tls,
    },
    files,
    net::Credentials,
    os::OsFs,
};

const JAAS_BYTES_MAX: u64 = 1024 * 1024;

/// What `properties` say. The certificates that they name are read.
///
/// # Errors
/// One line with the property and the rule, without any secret.
pub fn of_client(properties: &BTreeMap<String, String>) -> Result<Credentials, String> {
    let protocol = properties.get("security.protocol").map_or("PLAINTEXT", |text| text.trim());
    let protocol = SecurityProtocol::from_name(protocol).ok_or_else(|| {
        let rule = "one of PLAINTEXT, SSL, SASL_PLAINTEXT, SASL_SSL";
        format!(
            "Invalid value {protocol} for configuration security.protocol: String must be {rule}"
        )
    })?;
    let options = std::env::var_os("KAFKA_OPTS").unwrap_or_default();
    let options = options.to_string_lossy().into_owned();
    let login = protocol.has_sasl().then(|| login(properties, &options)).transpose()?;
    let fs: Arc<dyn Fs> = Arc::new(OsFs);
    let credentials = Credentials::of(login, &fs);
    if !protocol.has_tls() {
        return Ok(credentials);
    }
    let given = |key: &str| properties.get(key).map(|value| (key.to_owned(), value.clone()));
    let tls = Tls::of(&given).map_err(|(key, rule)| format!("{key}: {rule}"))?;
    credentials.under(&tls, &OsFs).map_err(|e| e.to_string())
}

/// `options` are those of `KAFKA_OPTS`.
fn login(properties: &BTreeMap<String, String>, options: &str) -> Result<Arc<Login>, String> {
    let mechanism = properties.get("sasl.mechanism").map_or("GSSAPI", |text| text.trim());
    let by = Mechanism::of_client(mechanism).map_err(|how| {
        format!(
            "Invalid value {mechanism} for configuration sasl.mechanism: this tool authenticates \
             {how}"
        )
    })?;
    let key = "sasl.jaas.config";
    let (origin, module) = match (properties.get(key), jaas::file_of(options)) {
        (Some(text), _) => (key.to_owned(), jaas::parse_module(text)),
        (None, Some(path)) => {
            let text = files::read_lossy(Path::new(path), JAAS_BYTES_MAX)
                .map_err(|why| format!("java.security.auth.login.config in KAFKA_OPTS: {why}"))?;
            let text = jaas::expand_properties(&text, &files::environment());
            (path.to_owned(), text.and_then(|text| client_entry(&text, by)))
        }
        (None, None) => {
            return Err(format!(
                "{key} is missing: set it to the login module of sasl.mechanism {by}, or specify \
                 a JAAS file with a KafkaClient entry with -Djava.security.auth.login.config in \
                 KAFKA_OPTS"
            ));
        }
    };
    let given = |key: &str| properties.get(key).map(|value| (key.to_owned(), value.clone()));
    let login = module.and_then(|module| Login::of(by, &module, &given));
    login.map(Arc::new).map_err(|rule| format!("{origin}: {rule}"))
}

/// The login module for `mechanism` in the text of a JAAS file.
fn client_entry(text: &str, mechanism: Mechanism) -> Result<jaas::LoginModule, String> {
    let modules = jaas::parse_sections(text)?.remove("KafkaClient").ok_or(
        "Could not find a 'KafkaClient' entry in the JAAS configuration: add one, or set \
         sasl.jaas.config",
    )?;
    let class = mechanism.module();
    let found = modules.into_iter().find(|module| module.class == class);
    found.ok_or_else(|| {
        format!("KafkaClient has no {class}, which sasl.mechanism {mechanism} requires")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tokens_are_had_where_the_properties_say() {
        const MODULE: &str =
            "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
        const URL: &str = "sasl.oauthbearer.token.endpoint.url";
        const ID: &str = "sasl.oauthbearer.client.credentials.client.id";
        let of = |options: &str, more: &[(&str, &str)]| {
            let module = format!("{MODULE} {options};");
            let all = [
                ("security.protocol", "SASL_PLAINTEXT"),
                ("sasl.mechanism", "OAUTHBEARER"),
                ("sasl.jaas.config", &module),
            ];
            of_client(&all.iter().chain(more).map(|(k, v)| ((*k).into(), (*v).into())).collect())
        };
        let (both, url) = ("clientId=a clientSecret=secret scope=s", (URL, "https://h/token"));
        let came = of(both, &[url, (ID, "b")]).unwrap();
        let client = came.login.unwrap().source.as_ref().unwrap().client.clone().unwrap();
        assert_eq!(
            (&*client.id, client.scope.as_deref()),
            ("b", Some("s")),
            "the key counts first"
        );
        assert!(came.tokens.is_some());
        let login = of("", &[(URL, "file:/token")]).unwrap().login.unwrap();
        assert_eq!(login.source.as_ref().unwrap().client, None);
        for (options, more, why) in [
            ("clientSecret=secret", &[url][..], "client.id or the option clientId"),
            (both, &[(URL, "ldap://h")], "is not a file:, http: or https: URL"),
            (both, &[], "token.endpoint.url must be set"),
        ] {
            let error = of(options, more).unwrap_err();
            assert!(error.contains(why) && !error.contains("secret "), "{error}");
        }
    }

    #[test]
    fn the_jaas_file_applies_unless_the_properties_have_a_module() {
        let (plain, kerberos) = (Mechanism::Plain.module(), Mechanism::Gssapi.module());
        let file = tempfile::NamedTempFile::new().unwrap();
        let options = format!("-Xmx1G -Djava.security.auth.login.config={}", file.path().display());
        let of = |text: &str, lines: &[(&str, &str)]| {
            std::fs::write(file.path(), text).unwrap();
            login(&lines.iter().map(|(k, v)| ((*k).into(), (*v).into())).collect(), &options)
        };
        let both = format!(
            "KafkaClient {{ {kerberos} required useTicketCache=true serviceName=kafka;\n\
             {plain} required username=alice password=secret; }};"
        );
        let by_plain = ("sasl.mechanism", "PLAIN");
        assert_eq!(of(&both, &[by_plain]).unwrap().user, "alice");
        assert!(of(&both, &[]).unwrap().kerberos.as_ref().unwrap().uses_ticket_cache);
        let own = format!("{plain} required username=bob password=secret;");
        assert_eq!(of(&both, &[by_plain, ("sasl.jaas.config", &own)]).unwrap().user, "bob");
        for (text, lines, why) in [
            (both.replace("Client", "Server"), &[by_plain][..], "find a 'KafkaClient' entry"),
            (both.clone(), &[("sasl.mechanism", "SCRAM-SHA-256")], "KafkaClient has no org."),
            (both.clone(), &[("sasl.kerberos.service.name", "x")], "serviceName is kafka, but"),
            (both.replace("serviceName", "x"), &[], "No serviceName defined"),
            (both.replace("=true", "=false"), &[], "needs useKeyTab=true"),
        ] {
            let error = of(&text, lines).unwrap_err();
            assert!(error.contains(why) && !error.contains("secret"), "{why}: {error}");
        }
    }

    #[test]
    fn a_client_comes_in_as_its_properties_say() {
        const MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule required";
        let of = |lines: &[(&str, &str)]| {
            let all = lines.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
            of_client(&all)
        };
        assert_eq!(of(&[]), Ok(Credentials::default()));
        let sasl = ("security.protocol", "SASL_PLAINTEXT");
        let plain = ("sasl.mechanism", "PLAIN");
        let module = format!("{MODULE} username=\"alice\" password=\"secret\";");
        let login = of(&[sasl, plain, ("sasl.jaas.config", &module)]).unwrap().login.unwrap();
        assert_eq!((&*login.user, login.password.expose()), ("alice", "secret"));
        let half = format!("{MODULE} password=secret;");
        let ssl = ("security.protocol", "ssl");
        assert!(of(&[ssl]).unwrap().tls.is_some());
        for (lines, why) in [
            (&[("security.protocol", "TLS")][..], "security.protocol: String must be one of"),
            (&[ssl, ("ssl.truststore.location", "/none")][..], "/none: no such file"),
            (&[sasl][..], "the login module of sasl.mechanism GSSAPI"),
            (&[sasl, ("sasl.mechanism", "X")][..], "X for configuration sasl.mechanism"),
            (&[sasl, plain][..], "sasl.jaas.config is missing"),
            (&[sasl, plain, ("sasl.jaas.config", &half)][..], "needs username and password"),
        ] {
            let error = of(lines).unwrap_err();
            assert!(error.contains(why) && !error.contains("secret"), "{error}");
        }
    }
}
