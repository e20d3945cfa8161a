//! What a listener needs to take Kerberos tickets: as whom, with which keytab, and which users the names in
//! tickets stand for (`KerberosLogin`, `KerberosShortNamer`); and what a client needs to get them.
//! Uses `endpoint`, `jaas`, `layers`,
//! `principals`.

use std::fmt;

use regex::Regex;

use super::{
    endpoint::listener_prefix,
    jaas::LoginModule,
    layers::Layers,
    principals::{Pattern, Replacement},
    sasl::{self, Mechanism},
};

/// A listener's Kerberos config.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KerberosConfig {
    /// For whom tickets have to be, as `kafka/host@REALM` or without the realm.
    pub principal: String,
    /// The file with its keys.
    pub keytab: String,
    /// Who comes with a ticket.
    pub names: NameRules,
}

/// The key that names the service.
pub(crate) const SERVICE_NAME: &str = "sasl.kerberos.service.name";

/// How a client gets its tickets: the options of `Krb5LoginModule`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KerberosLogin {
    /// The first component of the brokers' principals.
    pub service: String,
    /// The client; without one, the owner of the ticket cache.
    pub principal: Option<String>,
    /// The file with the client's keys.
    pub keytab: Option<String>,
    /// Whether a ticket from `kinit` is used before the keytab.
    pub uses_ticket_cache: bool,
    /// That ticket's file, unless it is the default one.
    pub ticket_cache: Option<String>,
}

impl KerberosLogin {
    /// `service` is the value of [`SERVICE_NAME`].
    pub(super) fn of(module: &LoginModule, service: Option<String>) -> Result<Self, String> {
        let service = match (service.filter(|s| !s.is_empty()), option(module, "serviceName")) {
            (Some(key), Some(option)) if key != option => {
                return Err(format!("serviceName is {option}, but {SERVICE_NAME} is {key}"));
            }
            (key, option) => key.or(option).ok_or_else(|| {
                format!("No serviceName defined: set {SERVICE_NAME}, usually to kafka")
            })?,
        };
        let is_set = |name| option(module, name).is_some_and(|v| v.eq_ignore_ascii_case("true"));
        let (principal, uses_ticket_cache) =
            (option(module, "principal"), is_set("useTicketCache"));
        let keytab =
            option(module, "keyTab").filter(|_| is_set("useKeyTab") && principal.is_some());
        if keytab.is_none() && !uses_ticket_cache {
            return Err("the login module needs useKeyTab=true with keyTab and principal, or \
                        useTicketCache=true after kinit"
                .to_owned());
        }
        let (keytab, ticket_cache) = (keytab.map(path_of), option(module, "ticketCache"));
        Ok(Self { service, principal, keytab, uses_ticket_cache, ticket_cache })
    }

    /// A node authenticates as its listener's principal, to peers with the same service name.
    pub(super) fn of_node(module: &LoginModule, opts: &KerberosConfig) -> Option<Self> {
        let only_accepts =
            option(module, "isInitiator").is_some_and(|v| v.eq_ignore_ascii_case("false"));
        let own = opts.principal.split(['/', '@']).next().map(str::to_owned);
        Self::of(module, option(module, "serviceName").or(own)).ok().filter(|_| !only_accepts)
    }
}

fn option(module: &LoginModule, name: &str) -> Option<String> {
    let given = module.options.get(name);
    given.map(|text| text.expose().trim().to_owned()).filter(|text| !text.is_empty())
}

/// As Java takes it: a path, or one with its scheme.
fn path_of(keytab: String) -> String {
    match keytab.split_at_checked(5) {
        Some((scheme, path)) if scheme.eq_ignore_ascii_case("file:") => path.to_owned(),
        _ => keytab,
    }
}

/// Reads what is set for the listener `name`, whose login module is `module`.
///
/// # Errors
/// A key and the rule that it breaks.
pub(super) fn read(
    name: &str,
    module: Option<&LoginModule>,
    layers: &Layers,
) -> Result<KerberosConfig, (String, String)> {
    let key = sasl::module_key(name, Mechanism::Gssapi);
    let option = |name: &str| option(module?, name);
    let Some((keytab, principal)) = option("keyTab").zip(option("principal")) else {
        let rule = format!(
            "listener {name} enables GSSAPI (Kerberos) but has no keytab: set it to \"{} required \
             useKeyTab=true keyTab=\\\"/etc/kafka.keytab\\\" \
             principal=\\\"kafka/host@REALM\\\";\", specify a JAAS file with \
             -Djava.security.auth.login.config in KAFKA_OPTS, or set other mechanisms in {}",
            Mechanism::Gssapi.module(),
            sasl::ENABLED
        );
        return Err((key, rule));
    };
    if !option("useKeyTab").is_some_and(|text| text.eq_ignore_ascii_case("true")) {
        return Err((key, "a server requires a keytab: set useKeyTab=true".into()));
    }
    let own = |key: &str| format!("{}{key}", listener_prefix(name));
    let service = own(SERVICE_NAME);
    let named: Option<String> = layers.get(&service);
    let served = principal.split(['/', '@']).next().unwrap_or_default();
    if let Some(named) = named.filter(|named| !named.is_empty() && named != served) {
        let rule = format!("is {named}, but the principal of the login module is {principal}");
        return Err((service, rule));
    }
    let rules = own("sasl.kerberos.principal.to.local.rules");
    let list: Vec<String> = layers.get(&rules);
    let names = NameRules::parse(&list).map_err(|rule| (rules, rule))?;
    Ok(KerberosConfig { principal, keytab: path_of(keytab), names })
}

/// Rules in their order (`sasl.kerberos.principal.to.local.rules`): the first that applies names the user.
#[derive(Clone)]
pub struct NameRules {
    text: String,
    rules: Vec<Rule>,
}

#[derive(Clone)]
enum Rule {
    /// `DEFAULT`: the first part of a name of our own realm.
    Default,
    /// `RULE:[parts:format](whole)s/from/to/g/case`.
    Rewrite(Box<Rewrite>),
}

#[derive(Clone)]
struct Rewrite {
    text: String,
    /// Of names with so many parts.
    parts: usize,
    format: Vec<Piece>,
    whole: Option<Pattern>,
    change: Option<(Pattern, Replacement, bool)>,
    case: Case,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Piece {
    Text(String),
    /// The realm is 0, the parts of the name follow.
    Part(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Case {
    Kept,
    Lower,
    Upper,
}

/// How a rule is written (`KerberosShortNamer.RULE_PARSER`).
const RULE: &str =
    r"\ARULE:\[(\d+):([^\]]*)\](?:\(([^)]*)\))?(?:s/([^/]*)/([^/]*)/(g)?)?/?([LU])?\z";

impl NameRules {
    /// Reads rules.
    ///
    /// # Errors
    /// What is wrong, with the rule.
    pub fn parse(list: &[String]) -> Result<Self, String> {
        let form = Regex::new(RULE).map_err(|e| e.to_string())?;
        let rule = |text: &String| match text.as_str() {
            "DEFAULT" => Ok(Rule::Default),
            text => match rewrite(&form, text) {
                Ok(rule) => Ok(Rule::Rewrite(Box::new(rule))),
                Err(why) => Err(format!("{text}: {why}")),
            },
        };
        Ok(Self { text: list.join(","), rules: list.iter().map(rule).collect::<Result<_, _>>()? })
    }

    /// The user who is called `parts` in `realm`. `home` is our own realm.
    ///
    /// # Errors
    /// No rule applies, or one gives what is no user's name.
    pub fn user(&self, parts: &[String], realm: &str, home: &str) -> Result<String, String> {
        let name = || format!("{}@{realm}", parts.join("/")).escape_debug().to_string();
        // `KerberosName.parse`: a sign that parts names must not make one name look like another.
        if parts.len() > 2 || parts.iter().any(|part| part.is_empty() || part.contains(['/', '@']))
        {
            return Err(format!("{} is not a valid user or service principal", name()));
        }
        for rule in &self.rules {
            let (user, by) = match rule {
                Rule::Default if realm == home => (parts.first().cloned(), "DEFAULT"),
                Rule::Default => continue,
                Rule::Rewrite(rule) => (rule.apply(parts, realm)?, rule.text.as_str()),
            };
            match user {
                None => {}
                Some(user) if user.is_empty() || user.contains(['/', '@']) => {
                    return Err(format!(
                        "{by} produces \"{user}\" from {}, which is not a valid user name",
                        name()
                    ));
                }
                Some(user) => return Ok(user),
            }
        }
        Err(format!(
            "no rule in sasl.kerberos.principal.to.local.rules ({}) applies to {}{}",
            self.text,
            name(),
            if realm == home {
                String::new()
            } else {
                format!("; DEFAULT applies only to realm {home}")
            }
        ))
    }
}

impl Rewrite {
    fn apply(&self, parts: &[String], realm: &str) -> Result<Option<String>, String> {
        if parts.len() != self.parts {
            return Ok(None);
        }
        let too_slow = || format!("{}: matching takes too long; simplify the pattern", self.text);
        let pieces = self.format.iter().filter_map(|piece| match piece {
            Piece::Text(text) => Some(text.as_str()),
            Piece::Part(0) => Some(realm),
            Piece::Part(n) => parts.get(n - 1).map(String::as_str),
        });
        let base: String = pieces.collect();
        if let Some(whole) = &self.whole
            && !whole.is_match(&base).ok_or_else(too_slow)?
        {
            return Ok(None);
        }
        let changed = match &self.change {
            None => base,
            Some((from, to, repeated)) => {
                let limit = usize::from(!repeated);
                from.replace(&base, limit, to).ok_or_else(too_slow)?
            }
        };
        Ok(Some(match self.case {
            Case::Kept => changed,
            Case::Lower => changed.to_lowercase(),
            Case::Upper => changed.to_uppercase(),
        }))
    }
}

fn rewrite(form: &Regex, text: &str) -> Result<Rewrite, String> {
    let found = form.captures(text).ok_or(
        "a rule must be DEFAULT or RULE:[parts:format](pattern)s/from/to/g, optionally followed \
         by /L or /U",
    )?;
    let part = |n: usize| found.get(n).map(|part| part.as_str());
    let parts: usize =
        part(1).and_then(|n| n.parse().ok()).ok_or("the number of components is too large")?;
    let change = match part(4).zip(part(5)) {
        None => None,
        Some((from, to)) => {
            let from = Pattern::parse(from)?;
            let to = Replacement::parse(to, from.groups())?;
            Some((from, to, part(6).is_some()))
        }
    };
    Ok(Rewrite {
        text: text.to_owned(),
        parts,
        format: format(part(2).unwrap_or_default(), parts)?,
        whole: part(3).map(Pattern::parse_anchored).transpose()?,
        change,
        case: match part(7) {
            Some("L") => Case::Lower,
            Some(_) => Case::Upper,
            None => Case::Kept,
        },
    })
}

/// Reads `$1@$0`; a name has so many `parts`.
fn format(text: &str, parts: usize) -> Result<Vec<Piece>, String> {
    let mut pieces = text.split('$');
    let mut out = vec![Piece::Text(pieces.next().unwrap_or_default().to_owned())];
    for piece in pieces {
        let digits = piece.len() - piece.trim_start_matches(|c: char| c.is_ascii_digit()).len();
        let (number, rest) = piece.split_at(digits);
        let number = number.parse().ok().filter(|n| *n <= parts);
        let number =
            number.ok_or_else(|| format!("$ must be followed by a number from 0 to {parts}"))?;
        out.extend([Piece::Part(number), Piece::Text(rest.to_owned())]);
    }
    Ok(out)
}

impl PartialEq for NameRules {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for NameRules {}

impl fmt::Debug for NameRules {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_may_quote_its_realm() {
        let rule = r"RULE:[1:$1@$0](.*@\QEXAMPLE.COM\E$)s/@\QEXAMPLE.COM\E$///L".to_owned();
        let rules = NameRules::parse(&[rule]).unwrap();
        assert_eq!(rules.user(&["Alice".to_owned()], "EXAMPLE.COM", "HOME").unwrap(), "alice");
        assert!(rules.user(&["Alice".to_owned()], "EXAMPLE-COM", "HOME").is_err());
    }

    fn user(rules: &str, name: &str) -> Result<String, String> {
        let rules: Vec<_> = rules.split(',').map(|rule| rule.trim().to_owned()).collect();
        let (name, realm) = name.split_once('@').unwrap();
        let parts: Vec<_> = name.split('/').map(str::to_owned).collect();
        NameRules::parse(&rules)?.user(&parts, realm, "HOME")
    }

    #[test]
    fn the_first_rule_that_applies_names_the_user() {
        let rules = "RULE:[1:$1@$0](.*@OTHER)s/@.*//, RULE:[2:$1-$2](app-.*)s/(.)-(.)/$2.$1/g/U, \
                     RULE:[2:$1](kafka)s/k/K/, RULE:[1:$1](ADMIN)/L, DEFAULT";
        for (name, found) in [
            ("alice@HOME", "alice"),
            ("alice@OTHER", "alice"),
            ("app/host@HOME", "APH.POST"),
            ("kafka/host@HOME", "Kafka"),
            ("ADMIN@HOME", "admin"),
            ("db/host@HOME", "db"),
        ] {
            assert_eq!(user(rules, name).as_deref(), Ok(found), "{name}");
        }
        let error = user(rules, "alice@THIRD").unwrap_err();
        assert!(error.contains("to alice@THIRD; DEFAULT applies only to realm HOME"), "{error}");
        let error = user("RULE:[2:$1/$2]", "db/host@HOME").unwrap_err();
        assert!(error.contains("produces \"db/host\" from db/host@HOME"), "{error}");
        assert!(user("RULE:[1:$1]s/.*//", "alice@HOME").is_err(), "nobody has an empty name");
        assert!(user(rules, "a/b/c@HOME").is_err(), "Kafka takes two parts at most");
    }

    #[test]
    fn what_is_no_rule_is_told() {
        for (text, why) in [
            ("default", "a rule must be DEFAULT or RULE:"),
            ("DEFAULT/L", "a rule must be DEFAULT or RULE:"),
            ("RULE:[1:$1](a)x", "a rule must be DEFAULT or RULE:"),
            ("RULE:[1:$2]", "$ must be followed by a number from 0 to 1"),
            ("RULE:[1:$]", "$ must be followed by a number from 0 to 1"),
            ("RULE:[1:$1](a[)", "invalid pattern"),
            ("RULE:[1:$1]s/a/$1/", "has no group 1"),
        ] {
            let error = NameRules::parse(&[text.to_owned()]).unwrap_err();
            assert!(error.starts_with(text) && error.contains(why), "{text}: {error}");
        }
    }

    proptest::proptest! {
        /// Any text ends in rules or an error, and rules give any name a result.
        #[test]
        fn any_text_is_rules_or_an_error(
            rule in r"RULE:\[[0-2]:[$0-9a@]{0,6}\](\([a.*|]{0,4}\))?(s/[a.*(|)]{0,4}/[$0-9a]{0,4}/g?)?",
            name in ".{0,9}",
        ) {
            if let Ok(rules) = NameRules::parse(&[rule]) {
                let _ = rules.user(&[name.clone(), name], "HOME", "HOME");
            }
        }
    }
}
