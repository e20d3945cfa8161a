//! A schema as requests, responses and the records of the log have it.

use std::collections::BTreeSet;

use md5::{Digest as _, Md5};
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};

use crate::{
    contract,
    schema::{Format, SOURCE_BYTES_MAX, SOURCES_MAX, Schema, Source, diff, frame::Guid},
    subject,
};

/// A version of another subject that a schema uses.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Reference {
    /// The type name, import path or URL in the schema.
    pub name: String,
    /// In the context of the schema, unless it names one.
    pub subject: String,
    /// In a request, -1 is the latest.
    pub version: i32,
}

impl std::str::FromStr for Reference {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let (name, target) =
            text.split_once('=').ok_or("expected a reference as NAME=SUBJECT[@VERSION]")?;
        let numbered =
            target.rsplit_once('@').and_then(|(subject, n)| Some((subject, n.parse().ok()?)));
        let (subject, version) = numbered.unwrap_or((target, -1));
        Ok(Self { name: name.to_owned(), subject: subject.to_owned(), version })
    }
}

/// What is absent or null is empty or 0.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Document {
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub subject: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_zero")]
    pub version: i32,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "is_zero")]
    pub id: i32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub guid: Option<String>,
    /// Empty for Avro.
    #[serde(deserialize_with = "nullable", skip_serializing_if = "String::is_empty")]
    pub schema_type: String,
    #[serde(deserialize_with = "nullable", skip_serializing_if = "Vec::is_empty")]
    pub references: Vec<Reference>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub metadata: Option<Value>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rule_set: Option<Value>,
    #[serde(deserialize_with = "nullable")]
    pub schema: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted: Option<bool>,
    /// The fields of other registries, which a soft delete writes back.
    #[serde(flatten)]
    pub other: Map<String, Value>,
}

fn nullable<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(d: D) -> Result<T, D::Error> {
    Option::deserialize(d).map(Option::unwrap_or_default)
}

const fn is_zero(number: &i32) -> bool {
    *number == 0
}

impl Document {
    /// # Errors
    /// Its type is unknown.
    pub fn format(&self) -> Result<Format, String> {
        if self.schema_type.is_empty() {
            Ok(Format::Avro)
        } else {
            Format::parse(&self.schema_type)
        }
    }

    /// Whether it is soft-deleted.
    #[must_use]
    pub fn is_deleted(&self) -> bool {
        self.deleted == Some(true)
    }

    /// As JSON.
    #[must_use]
    pub fn to_json(&self) -> String {
        // With room for escaped quotes and the other fields, so that it rarely has to grow.
        let mut json = Vec::with_capacity(self.schema.len() / 2 * 3 + 128);
        let written = serde_json::to_writer(&mut json, self).ok();
        written.and_then(|()| String::from_utf8(json).ok()).unwrap_or_default()
    }

    /// Its content for people.
    #[must_use]
    pub fn to_lines(&self) -> String {
        let mut out = diff::pretty(&self.schema);
        for Reference { name, subject, version } in &self.references {
            out += &format!("\nreference: {name}={subject}@{version}");
        }
        for (name, part) in [("metadata", &self.metadata), ("ruleSet", &self.rule_set)] {
            out.extend(part.iter().map(|part| format!("\n{name}: {part:#}")));
        }
        out
    }

    /// The GUID of its content, by Confluent's rule.
    #[must_use]
    pub fn digest(&self) -> Guid {
        let mut md5 = Md5::new_with_prefix(&self.schema);
        for Reference { name, subject, version } in &self.references {
            md5.update([name.as_bytes(), subject.as_bytes(), &version.to_be_bytes()].concat());
        }
        self.metadata.iter().chain(&self.rule_set).for_each(|part| contract::hash(part, &mut md5));
        Guid(md5.finalize().into())
    }

    /// Whether the two can share an id. MD5 does not prove that.
    #[must_use]
    pub fn has_content_of(&self, other: &Self) -> bool {
        (&self.schema, self.format(), &self.references, self.contract())
            == (&other.schema, other.format(), &other.references, other.contract())
    }

    /// For writers that run no rules: skipping one that encrypts would publish the plaintext.
    ///
    /// # Errors
    /// The rule that would change a record when it is written.
    pub fn check_no_transform(&self) -> Result<(), String> {
        let lists =
            ["domainRules", "encodingRules"].map(|key| self.rule_set.as_ref()?[key].as_array());
        let transforms = |rule: &&Value| {
            // A rule without a kind transforms.
            rule["kind"] != "CONDITION" && rule["mode"] != "READ" && rule["disabled"] != true
        };
        lists.into_iter().flatten().flatten().find(transforms).map_or(Ok(()), |rule| {
            Err(format!(
                "schema {} has the rule {} of type {}, which only a client's serializer can run",
                self.id, rule["name"], rule["type"]
            ))
        })
    }

    /// The metadata and the rule set, for comparing.
    pub(crate) fn contract(&self) -> [Option<Value>; 2] {
        [&self.metadata, &self.rule_set].map(|part| part.as_ref().and_then(contract::pruned))
    }

    /// The qualified subject and the version of each reference.
    pub fn targets(&self) -> impl Iterator<Item = (String, i32)> {
        self.references.iter().map(|r| (subject::qualify(&r.subject, &self.subject), r.version))
    }

    /// Compiles it with all that it refers to, which `find` gives by subject and version.
    ///
    /// # Errors
    /// Those of `find` and of [`Schema::compile`].
    pub fn compile(
        &self,
        mut find: impl FnMut(&str, i32) -> Result<Self, String>,
    ) -> Result<Schema, String> {
        let (mut sources, mut seen, mut bytes) = (Vec::new(), BTreeSet::new(), 0);
        let format = self.format()?;
        // Confluent's name for the root of a Protobuf schema.
        let mut path = vec![("default".to_owned(), self.clone(), 0)];
        while let Some((name, document, next)) = path.pop() {
            let Some(reference) = document.references.get(next).cloned() else {
                sources.push(Source { name, text: document.schema });
                continue;
            };
            let subject = subject::qualify(&reference.subject, &document.subject);
            path.push((name, document, next + 1));
            // Avro finds a type by the name in its definition, whatever the reference is called.
            if seen.insert((reference.name.clone(), None))
                && (format != Format::Avro
                    || seen.insert((subject.clone(), Some(reference.version))))
            {
                let referenced = find(&subject, reference.version)?;
                if referenced.format()? != format {
                    return Err(format!("the reference {subject} is not {}", format.name()));
                }
                bytes += referenced.schema.len();
                path.push((reference.name, referenced, 0));
            }
            if sources.len() + path.len() > SOURCES_MAX + 1 || bytes > SOURCE_BYTES_MAX {
                let mib = SOURCE_BYTES_MAX >> 20;
                return Err(format!("its references exceed {SOURCES_MAX} schemas or {mib} MiB"));
            }
        }
        Schema::compile(format, &sources)
    }
}
