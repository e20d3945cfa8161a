//! The config and the mode of a subject or a context.

use serde_json::{Map, Value, json};

use super::{Call, Decided, Outcome};
use crate::{
    access::{CONFIGURE, WRITE},
    contract,
    error::{Error, INVALID_CONFIG, INVALID_MODE, NO_CONFIG, NO_MODE, NO_SUBJECT, fail},
    records::{Key, Setting},
    subject,
};

/// The compatibility levels, the default first.
pub const LEVELS: [&str; 7] = [
    "BACKWARD",
    "BACKWARD_TRANSITIVE",
    "FORWARD",
    "FORWARD_TRANSITIVE",
    "FULL",
    "FULL_TRANSITIVE",
    "NONE",
];
const MODES: [&str; 4] = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];

fn one_of(key: &str, value: &Value, all: &[&str], code: u32) -> Result<Value, Error> {
    let given = value.as_str().unwrap_or_default();
    match all.iter().find(|known| known.eq_ignore_ascii_case(given)) {
        Some(known) => Ok((*known).into()),
        None => fail(code, format!("Invalid {key} '{given:.40}': use one of {}.", all.join(", "))),
    }
}

/// The stored form of a key of a config; `None` if it is unknown.
fn config_entry<'a>(key: &'a str, value: &Value) -> Result<Option<(&'a str, Value)>, Error> {
    let must_be = |is_right: bool, kind: &str| match is_right {
        true => Ok(value.clone()),
        false => fail(INVALID_CONFIG, format!("Invalid {key}: it must be {kind}.")),
    };
    Ok(Some(match key {
        "compatibility" | "compatibilityLevel" => {
            ("compatibilityLevel", one_of("compatibility level", value, &LEVELS, INVALID_CONFIG)?)
        }
        "compatibilityPolicy" => (key, one_of(key, value, &["STRICT", "LENIENT"], INVALID_CONFIG)?),
        "alias" | "compatibilityGroup" => (key, must_be(value.is_string(), "a string")?),
        "normalize" | "validateNewSchemas" | "validateRules" | "validateFields" => {
            (key, must_be(value.is_boolean(), "true or false")?)
        }
        "defaultMetadata" | "overrideMetadata" | "defaultRuleSet" | "overrideRuleSet" => {
            contract::check(value)?;
            contract::check_rules(value)?;
            (key, value.clone())
        }
        _ => return Ok(None),
    }))
}

fn stored(kind: Setting, subject: &str, mut value: Map<String, Value>, body: &Value) -> Outcome {
    value.extend((!subject.is_empty()).then(|| ("subject".to_owned(), subject.into())));
    let key = Key::Setting(kind, subject.to_owned()).to_bytes();
    let records = vec![(key, Some(Value::from(value).to_string()))];
    Outcome { body: body.to_string(), records, detail: body.to_string() }
}

impl Call<'_> {
    pub(super) fn setting(&self, kind: Setting, subject: &str) -> Decided {
        let inherits = subject.is_empty() || self.request.is("defaultToGlobal");
        let lacks =
            |what| format!("Subject '{subject}' does not have subject-level {what} configured");
        match (self.store.setting(kind, subject), kind) {
            (own, Setting::Mode) if self.is_read_only && (inherits || own.is_some()) => {
                Ok(json!({"mode": "READONLY"}).into())
            }
            _ if inherits => Ok(self.store.effective(kind, subject).into()),
            (Some(own), _) => Ok(json!(own).into()),
            (None, Setting::Config) => fail(NO_CONFIG, lacks("compatibility")),
            (None, Setting::Mode) => fail(NO_MODE, lacks("mode")),
        }
    }

    pub(super) fn put_config(&self, subject: &str) -> Decided {
        subject::check(subject, false)?;
        self.check_writable(subject)?;
        let mut config = self.store.setting(Setting::Config, subject).cloned().unwrap_or_default();
        let (given, mut echo) = (self.request.json::<Map<String, Value>>()?, Map::new());
        // Go sends both names of the level, of which one is empty.
        let is_set = |(key, value): &(&String, &Value)| {
            !value.is_null()
                && (**value != "" || ["alias", "compatibilityGroup"].contains(&&key[..]))
        };
        for (key, value) in given.iter().filter(is_set).rev() {
            if let Some((key, value)) = config_entry(key, value)? {
                echo.insert(key.replace("Level", ""), value.clone());
                config.insert(key.to_owned(), value);
            }
        }
        // Others' registrations under this subject would go there.
        if let Some(alias) = echo.get("alias").and_then(Value::as_str).filter(|a| !a.is_empty()) {
            self.user.require(WRITE, &subject::qualify(alias, subject))?;
            // Clients fetch references by subject, so it would change what existing ids mean.
            if self.store.versions_of(subject).next().is_some() {
                let why = format!(
                    "An alias would hide the versions of {subject}: delete them permanently, or \
                     give the alias another name."
                );
                return fail(Error::NOT_PERMITTED, why);
            }
        }
        if echo.is_empty() {
            return fail(INVALID_CONFIG, "The config has no known key, such as \"compatibility\".");
        }
        Ok(stored(Setting::Config, subject, config, &echo.into()))
    }

    pub(super) fn put_mode(&self, subject: &str) -> Decided {
        subject::check(subject, false)?;
        let mode = one_of("mode", &self.request.json::<Value>()?["mode"], &MODES, INVALID_MODE)?;
        if mode == "IMPORT" && self.store.effective(Setting::Mode, subject)["mode"] != mode {
            self.user.require(CONFIGURE, "")?;
            if !self.request.is("force") && self.store.within(subject).any(|v| !v.is_deleted()) {
                let why = "Cannot import since found existing subjects: add force=true.";
                return fail(Error::NOT_PERMITTED, why);
            }
        }
        let value = Map::from_iter([("mode".to_owned(), mode)]);
        Ok(stored(Setting::Mode, subject, value.clone(), &value.into()))
    }

    pub(super) fn delete_setting(&self, kind: Setting, subject: &str) -> Decided {
        if kind == Setting::Config {
            self.check_writable(subject)?;
        }
        if !subject.is_empty() && self.store.setting(kind, subject).is_none() {
            return fail(NO_SUBJECT, format!("Subject '{subject}' not found."));
        }
        let mut records = self.store.tombstones(&Key::Setting(kind, subject.to_owned()));
        if kind == Setting::Mode && self.request.is("recursive") {
            let is_inside = |name: &&str| *name != subject && subject::split(name).0 == subject;
            for name in self.store.configured(kind).filter(is_inside) {
                self.user.require(CONFIGURE, name)?;
                records.extend(self.store.tombstones(&Key::Setting(kind, name.to_owned())));
            }
        }
        let (body, detail) =
            (self.store.effective(kind, subject).to_string(), format!("{kind:?} deleted"));
        Ok(Outcome { body, records, detail })
    }
}
