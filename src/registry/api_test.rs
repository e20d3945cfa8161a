//! Tests of the API on a store, with the log in memory. Rows are a request, its body, and a part of the
//! response; `'` stands for `"`.

use std::collections::BTreeMap;

use serde_json::json;

use crate::{Limits, Request, User, api::Call, records::Record, store::Store};

#[derive(Default)]
pub(crate) struct Log {
    store: Store,
    records: Vec<Record>,
    lineage: &'static str,
    foreign_id_max: i32,
    now_ms: i64,
    bytes_max: Option<usize>,
    pub(crate) user_bytes_max: Option<usize>,
    is_read_only: bool,
    /// Who sends the requests, if not the node itself.
    pub(crate) user: Option<User>,
}

impl Log {
    fn of(records: &[(&str, &str)]) -> Self {
        let mut log = Self::default();
        let json = |text: &str| text.replace('\'', "\"");
        records.iter().for_each(|(key, value)| log.push((json(key).into(), Some(json(value)))));
        log
    }

    fn push(&mut self, (key, value): Record) {
        _ = self.store.apply(self.records.len() as i64, &key, value.as_deref().map(str::as_bytes));
        self.records.push((key, value));
    }

    /// As a node finds it after compaction has removed the tombstones, too.
    fn compacted(&self) -> Self {
        let last: BTreeMap<_, _> = self.records.iter().map(|(key, _)| key).zip(0..).collect();
        let mut log = Self::default();
        for (offset, (key, value)) in self.records.iter().enumerate() {
            let is_kept = last[key] == offset && value.is_some();
            log.push(if is_kept { (key.clone(), value.clone()) } else { Record::default() });
        }
        log
    }

    #[track_caller]
    pub(crate) fn expect(&mut self, rows: &[(&str, &str, &str)]) {
        for (line, body, part) in rows {
            let (method, target) = line.split_once(' ').unwrap();
            let done = Request::parse(method, target).and_then(|mut request| {
                request.body = body.replace('\'', "\"").into();
                let limits = Limits {
                    total: self.bytes_max.unwrap_or(usize::MAX),
                    per_user: self.user_bytes_max.unwrap_or(usize::MAX),
                };
                let call = Call {
                    store: &self.store,
                    request: &request,
                    user: &self.user.clone().unwrap_or_else(User::unrestricted),
                    lineage: self.lineage,
                    foreign_id_max: self.foreign_id_max,
                    now_ms: self.now_ms,
                    is_read_only: self.is_read_only,
                    is_inline: false,
                    limits,
                    is_late: &|| false,
                };
                call.decide()
            });
            let response = done.map_or_else(
                |e| e.to_json(),
                |outcome| {
                    outcome.records.into_iter().for_each(|record| self.push(record));
                    outcome.body
                },
            );
            assert!(response.contains(&part.replace('\'', "\"")), "{line} {body}: {response}");
            assert_eq!(self.store.bytes(), self.store.bytes_of(|_| true), "{line}");
        }
    }
}

const INT: &str = r"{'schema':'\'int\''}";
const LONG: &str = r"{'schema':'\'long\''}";
const STRING: &str = r"{'schema':'\'string\''}";
const BYTES: &str = r"{'schema':'\'bytes\''}";

#[test]
fn versions_are_registered_deleted_and_never_share_an_id() {
    let mut log = Log::default();
    log.expect(&[
        (
            "GET /associations/resources/-/t",
            "",
            "{'error_code':404,'message':'HTTP 404 Not Found'}",
        ),
        ("GET /config/s", "", "40408"),
        ("PUT /config/other", "{'alias':'s'}", "alias"),
        ("GET /subjects?configured=true", "", "['other']"),
        ("POST /subjects/s/", INT, "40401"),
        ("POST /subjects/s/versions?normalize=False", INT, "'version':1,'id':1"),
        ("POST /subjects/s", LONG, "40403"),
        ("GET /subjects/s/versions/2", "", "40402"),
        ("GET /subjects/s/versions/0", "", "42202"),
        ("POST /subjects/s/versions", LONG, "'version':2,'id':2"),
        ("POST /subjects/s/versions", INT, "'version':1,'id':1"),
        ("GET /subjects/s/versions/-1", "", "'version':2"),
        ("DELETE /subjects/s/versions/1?permanent=true", "", "40407"),
        ("DELETE /subjects/s/versions/1", "", "1"),
        ("DELETE /subjects/s/versions/1", "", "40406"),
        ("POST /subjects/s/versions", INT, "long cannot be read as int"),
        ("DELETE /subjects/s", "", "[2]"),
        ("GET /schemas/ids/2", "", "long"),
        ("GET /subjects?deletedOnly=True", "", "['s']"),
        ("POST /subjects/s/versions", INT, "'version':3,'id':1"),
        ("DELETE /subjects/s/versions/2?permanent=true", "", "2"),
    ]);
    log.compacted().expect(&[
        ("GET /subjects/s/versions", "", "[3]"),
        ("GET /schemas/ids/2", "", "40403"),
        ("POST /subjects/s/versions", LONG, "'version':4,'id':3"),
    ]);
    let mut copy = Log { lineage: "another", now_ms: 1_000_000, ..log.compacted() };
    copy.expect(&[
        ("POST /subjects/s/versions", LONG, "'id':16001"),
        ("POST /subjects/:.lost:s/versions", INT, "'id':16001"),
        ("POST /subjects/:.lost:s/versions", LONG, "'id':16002"),
    ]);
}

#[test]
fn two_restores_of_one_point_continue_with_different_ids() {
    let mut log = Log::default();
    log.expect(&[("POST /subjects/s/versions", INT, "'id':1")]);

    for (now_ms, id) in [(1_000_000, "'id':16001"), (1_060_000, "'id':16961")] {
        let mut copy = Log { lineage: "restored", now_ms, ..log.compacted() };
        copy.expect(&[("POST /subjects/s/versions", LONG, id)]);
    }
}

/// The last id of the default context is 2, and that of `.c` is 1.
fn two_contexts() -> Log {
    let mut log = Log::default();
    log.expect(&[
        ("POST /subjects/a/versions", INT, "'id':1,"),
        ("POST /subjects/:.c:a/versions", INT, "'id':1,"),
        ("POST /subjects/b/versions", LONG, "'id':2,"),
    ]);
    log
}

#[test]
fn ids_skip_once_if_the_counters_do_not_add_up() {
    let mut running = two_contexts();
    running.compacted().expect(&[("POST /subjects/:.c:b/versions", LONG, "'id':2,")]);

    running.records[2..4].fill(Record::default());
    let mut started = Log { now_ms: 1_000_000, ..running.compacted() };
    started.expect(&[("POST /subjects/c/versions", STRING, "'id':16001,")]);

    // This node remembers the lost counter, which must not make the others skip again.
    started.records[6..].iter().for_each(|record| running.push(record.clone()));
    running.expect(&[("POST /subjects/d/versions", BYTES, "'id':16002,")]);
    Log { now_ms: 1_000_000, ..running.compacted() }.expect(&[
        ("POST /subjects/e/versions", r"{'schema':'\'null\''}", "'id':16003,"),
        ("POST /subjects/:.c:b/versions", LONG, "'id':16001,"),
    ]);
}

#[test]
fn a_change_without_an_id_does_not_hide_a_gap_before_it() {
    let mut running = two_contexts();
    running.records[4..].fill(Record::default());
    running.expect(&[("PUT /config", "{'compatibility':'NONE'}", "NONE")]);

    running.compacted().expect(&[("POST /subjects/c/versions", STRING, "'id':3,")]);
}

#[test]
fn ids_skip_once_if_a_log_is_shorter_when_it_is_read_again() {
    for (kept, first, second) in [(6, 3, 4), (4, 16_001, 16_002), (0, 16_001, 16_002)] {
        let old = two_contexts();
        let mut log = Log { store: old.store.emptied(), now_ms: 1_000_000, ..Log::default() };
        old.records[..kept].iter().for_each(|record| log.push(record.clone()));

        log.expect(&[
            ("POST /subjects/c/versions", STRING, &format!("'id':{first},")),
            ("POST /subjects/d/versions", BYTES, &format!("'id':{second},")),
        ]);
    }
}

#[test]
fn ids_skip_once_in_a_copy_without_the_log() {
    let mut log = Log { foreign_id_max: 1_000_000, now_ms: 100_000_000, ..Log::default() };
    log.expect(&[
        ("POST /subjects/s/versions", INT, "'id':1600001"),
        ("POST /subjects/s/versions", LONG, "'id':1600002"),
    ]);
}

#[test]
fn ids_skip_once_after_an_import_and_differ_between_clusters() {
    for (lineage, id) in [("one", "'id':12964497"), ("two", "'id':10449233")] {
        let mut log = Log { lineage, ..Log::default() };
        log.expect(&[
            ("PUT /mode", "{'mode':'IMPORT'}", "IMPORT"),
            ("POST /subjects/a/versions", r"{'id':7,'schema':'\'int\''}", "'id':7"),
            ("POST /subjects/b/versions", r"{'id':8,'schema':'\'string\''}", "'id':8"),
            ("PUT /mode", "{'mode':'READWRITE'}", "READWRITE"),
            ("POST /subjects/c/versions", LONG, id),
        ]);
    }
}

#[test]
fn the_guid_is_confluents() {
    let string = r"{'schema':'{\'type\':\'string\'}','metadata':null,'ruleSet':{'domainRules':[]}}";
    Log::default().expect(&[
        ("POST /subjects/s/versions", string, "'id':1"),
        ("GET /schemas/guids/095d71cf-1255-6b9d-5e33-0ad575b3df5d/schema", "", "'string'"),
    ]);
}

#[test]
fn references_hold_their_targets_and_match_when_inlined() {
    let fixed = r#"{"type":"fixed","name":"F","size":1}"#;
    let references = json!([{"name": "F", "subject": "a/b", "version": -1}]);
    let referring = json!({"schema": "[\"F\"]", "references": references}).to_string();
    Log::default().expect(&[
        ("POST /subjects/s/versions", &referring, "42201"),
        ("POST /subjects/a%2Fb/versions", &json!({"schema": fixed}).to_string(), "'id':1"),
        ("POST /subjects/s/versions", &referring, "'subject':'a/b','version':1}"),
        ("POST /subjects/s", &json!({"schema": format!("[{fixed}]")}).to_string(), "'id':2"),
        ("GET /subjects/a%2Fb/versions/1/referencedby", "", "[2]"),
        ("DELETE /subjects/a%2Fb", "", "42206"),
        ("PUT /config/a%2Fb", "{'alias':'s'}", "would hide the versions"),
        ("DELETE /subjects/s", "", "[1]"),
        ("DELETE /subjects/a%2Fb", "", "[1]"),
        ("DELETE /subjects/a%2Fb?permanent=true", "", "42206"),
    ]);
}

#[test]
fn a_guid_has_one_meaning_in_all_contexts() {
    let fixed = |size| {
        json!({"schema": json!({"type": "fixed", "name": "F", "size": size}).to_string()})
            .to_string()
    };
    let references = json!([{"name": "F", "subject": "f", "version": 1}]);
    let referring = json!({"schema": "[\"F\"]", "references": references}).to_string();
    let mut log = Log::default();
    for (context, size) in [("", 1), (":.same:", 1), (":.other:", 2)] {
        log.expect(&[
            (&format!("POST /subjects/{context}f/versions"), &fixed(size), "'id':1"),
            (&format!("POST /subjects/{context}s/versions"), &referring, "'id':2"),
            (&format!("POST /subjects/{context}t/versions"), &referring, "'id':2"),
        ]);
    }
    let store = log.compacted().store;
    let guid = |subject| store.version(subject, 1).unwrap().guid;
    assert!(guid("s") == guid(":.same:s") && guid("s") != guid(":.other:s"));
    assert!(guid(":.other:s") == guid(":.other:t"));
}

#[test]
fn a_rule_that_transforms_records_is_not_skipped() {
    let with = |rule| crate::document::Document {
        rule_set: Some(json!({"domainRules": [rule]})),
        ..Default::default()
    };
    let encrypt =
        json!({"name": "pii", "kind": "TRANSFORM", "type": "ENCRYPT", "mode": "WRITEREAD"});
    assert!(with(encrypt).check_no_transform().unwrap_err().contains("ENCRYPT"));
    assert_eq!(with(json!({"kind": "CONDITION", "mode": "WRITE"})).check_no_transform(), Ok(()));
}

#[test]
fn an_id_that_another_registry_gave_twice_is_reported() {
    let mut store = Store::default();
    let mut add = |subject: &str, schema: &str| {
        let key = json!({"keytype": "SCHEMA", "subject": subject, "version": 1, "magic": 1});
        let value = json!({"id": 5, "schema": schema}).to_string();
        store.apply(0, key.to_string().as_bytes(), Some(value.as_bytes())).unwrap()
    };
    assert_eq!([add("a", "1"), add("b", "1"), add(":.c:a", "2")], [None, None, None]);
    assert!(add("c", "2").unwrap().contains("id 5 names two schemas, of a and of c"));
}

#[test]
fn modes_and_contexts() {
    let imported = r"{'schema':' \'int\'','id':7,'version':3}";
    let proto = "{'schemaType':'PROTOBUF','schema':'message M {}'}";
    Log::default().expect(&[
        ("POST /subjects/s/versions", imported, "42205"),
        ("PUT /mode", "{'mode':'import'}", "IMPORT"),
        ("POST /subjects/s/versions", imported, "'version':3,'id':7"),
        ("POST /subjects/s/versions", imported, "'AVRO','schema':' "),
        ("POST /subjects/t/versions", &imported.replace("int", "long"), "42205"),
        ("PUT /mode", "{'mode':'READONLY'}", "READONLY"),
        ("POST /subjects/s/versions", INT, "'id':7"),
        ("POST /subjects/s/versions", LONG, "42205"),
        ("POST /contexts/.c/subjects/s/versions", proto, "'subject':':.c:s','version':1,'id':1"),
        ("GET /schemas/ids/1", "", "40403"),
        ("GET /schemas/ids/1?subject=s&format=serialized", "", "'PROTOBUF','schema':'Cgdk"),
        ("GET /contexts", "", "['.','.c']"),
        ("DELETE /contexts/.c", "", "42211"),
    ]);
}

#[test]
fn the_records_of_other_registries_are_served_and_deleted_for_good() {
    let value =
        |id| format!(r"{{'id':{id},'schema':'{{\'type\':\'int\'}}','deleted':false,'x':1}}");
    let mut log = Log::of(&[
        ("{'subject':'k','version':1,'magic':0,'keytype':'SCHEMA'}", &value(5)),
        ("{'keytype':'SCHEMA','subject':'r','version':1,'magic':1,'seq':1,'node':0}", &value(6)),
        ("{'keytype':'SCHEMA','subject':'lost','version':1,'magic':1,'seq':1,'node':1}", &value(6)),
        ("{'keytype':'SCHEMA','subject':'bad','version':1,'magic':1}", "{'id':9,'schema':'?'}"),
        ("{'keytype':'CONFIG','subject':null,'magic':0}", "{'compatibilityLevel':'FULL'}"),
        ("{'keytype':'FUTURE'}", "{}"),
    ]);
    log.expect(&[
        ("GET /subjects", "", "['bad','k','r']"),
        ("GET /config/k?defaultToGlobal=true", "", "FULL"),
        ("POST /subjects/k/versions", INT, "'id':5"),
        ("DELETE /subjects/k/versions/1", "", "1"),
        ("DELETE /subjects/k?permanent=true", "", "[1]"),
        ("DELETE /subjects/r", "", "[1]"),
        ("DELETE /subjects/r?permanent=true", "", "[1]"),
    ]);
    log.compacted().expect(&[
        ("GET /subjects?deleted=true", "", "['bad']"),
        ("POST /subjects/k/versions", INT, "'id':16777217"),
    ]);
}

#[test]
fn a_registry_above_its_limit_serves_and_shrinks_but_does_not_grow() {
    const FULL: &str = "exceeds vltava.registry.max.bytes=1:";
    let mut log = Log::default();
    log.expect(&[
        ("POST /subjects/a/versions", INT, "'id':1"),
        ("POST /subjects/b/versions", LONG, "'id':2"),
        ("PUT /mode", "{'mode':'READONLY'}", "READONLY"),
    ]);

    let mut log = Log { bytes_max: Some(1), ..log.compacted() };
    log.expect(&[
        ("PUT /mode", "{'mode':'READWRITE'}", "{'mode':'READWRITE'}"),
        ("POST /subjects/a/versions", INT, "'id':1"),
        ("POST /subjects/c/versions", INT, FULL),
        ("PUT /config/c", "{'compatibility':'NONE'}", FULL),
        ("DELETE /subjects/a/versions/1", "", "1"),
        ("DELETE /subjects/a?permanent=true", "", "[1]"),
        ("DELETE /subjects/b", "", "[1]"),
    ]);

    log.bytes_max = Some(log.store.bytes());
    log.expect(&[
        ("POST /subjects/c/versions", INT, "42209"),
        ("DELETE /subjects/b?permanent=true", "", "[1]"),
        ("POST /subjects/c/versions", INT, "'version':1"),
    ]);
}

#[test]
fn metadata_counts_by_its_memory_and_not_by_its_text() {
    let tags: Vec<_> = (0..2000).map(|n| format!("'{n}'")).collect();
    let metadata = format!("{{'sensitive':[{}]}}", tags.join(","));
    let mut log = Log { bytes_max: Some(4 * metadata.len()), ..Log::default() };
    log.expect(&[
        ("PUT /config/a", &format!("{{'defaultMetadata':{metadata}}}"), "42209"),
        (
            "POST /subjects/a/versions",
            &format!(r"{{'schema':'\'int\'','metadata':{metadata}}}"),
            "42209",
        ),
    ]);
}

fn record(fields: &str) -> String {
    let schema = format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#);
    json!({"schema": schema}).to_string()
}

#[test]
fn a_subject_with_an_ill_typed_default_evolves() {
    for (of, default) in [
        (r#""string""#, "null"),
        (r#""int""#, r#""0""#),
        (r#""boolean""#, r#""false""#),
        (r#"["null","string"]"#, "0"),
        (r#"{"type":"array","items":"int"}"#, "null"),
        (r#""long""#, "1.5"),
    ] {
        let old = format!(r#"{{"name":"a","type":{of},"default":{default}}}"#);
        let new = record(&format!(r#"{old},{{"name":"b","type":["null","int"],"default":null}}"#));
        Log::default().expect(&[
            ("POST /subjects/s/versions", &record(&old), "'version':1"),
            ("POST /subjects/s/versions?normalize=true", &new, "set validateNewSchemas to false"),
            ("POST /subjects/s/versions", &new, "'version':2"),
            ("PUT /config", "{'validateFields':true}", "true"),
            ("POST /subjects/t/versions", &new, "the default of the field R.a"),
        ]);
    }
}

#[test]
fn a_rule_that_clients_cannot_read_or_run_is_rejected() {
    let with = |list: &str, rule: &str| {
        format!(
            r"{{'schema':'\'int\'','ruleSet':{{'{list}':[{{'name':'r','type':'CEL',{rule}}}]}}}}"
        )
    };
    let mut log = Log::default();
    for (list, rule, response) in [
        ("domainRules", "'mode':'READWRITE'", "must be one of WRITE, READ, WRITEREAD"),
        ("domainRules", "'kind':'condition'", "must be one of TRANSFORM, CONDITION"),
        ("encodingRules", "'mode':'UPGRADE'", "42210"),
        ("migrationRules", "'kind':'TRANSFORM'", "it needs a mode"),
        ("domainRule", "'mode':'WRITE'", "domainRule is no list of rules"),
        ("domainRules", "'mode':'READ'},{'name':'r','type':'CEL'", "a name of its own"),
        ("domainRules", "'tags':'PII'", "tags must be an array"),
        ("domainRules", "'disabled':'no'", "true or false"),
        ("domainRules", "'kind':'CONDITION','mode':'WRITE','params':{'a':'b'}", "'version':1"),
    ] {
        log.expect(&[("POST /subjects/s/versions", &with(list, rule), response)]);
    }

    let misspelt = "{'domainRules':[{'name':'r','type':'CEL','mode':'READWRITE'}]}";
    log.expect(&[
        ("PUT /config", &format!("{{'defaultRuleSet':{misspelt}}}"), "42210"),
        ("GET /schemas?ruleType=CEL", "", "'subject':'s'"),
        ("GET /schemas?ruleType=ENCRYPT", "", "[]"),
    ]);

    let stored = format!(r"{{'id':1,'schema':'\'int\'','ruleSet':{misspelt}}}");
    Log::of(&[("{'keytype':'SCHEMA','subject':'s','version':1,'magic':1}", &stored)]).expect(&[
        ("POST /subjects/s", INT, "'id':1"),
        ("POST /subjects/s/versions", LONG, "The rule r in domainRules is invalid"),
        ("POST /subjects/s/versions", r"{'schema':'\'long\'','ruleSet':{}}", "'version':2"),
    ]);
}

#[test]
fn only_a_hard_delete_drops_the_settings_of_a_subject() {
    Log::default().expect(&[
        ("PUT /config/s", "{'compatibility':'FULL'}", "FULL"),
        ("POST /subjects/s/versions", INT, "'schemaType':'AVRO'"),
        ("DELETE /subjects/s", "", "[1]"),
        ("GET /config/s", "", "FULL"),
        ("POST /subjects/s/versions", LONG, "'version':2"),
        ("GET /subjects/s/versions?deletedAsNegative=true", "", "[-1,2]"),
        ("DELETE /subjects/s", "", "[2]"),
        ("DELETE /subjects/s?permanent=true", "", "[1,2]"),
        ("GET /config/s", "", "40408"),
    ]);
}

#[test]
fn a_normalized_schema_is_found_by_its_original_text() {
    let json = |text: &str| json!({"schemaType": "JSON", "schema": text}).to_string();
    let given = json(r#"{"type":"string","minLength":1}"#);
    Log::default().expect(&[
        ("POST /subjects/s/versions?normalize=true", &given, "'id':1"),
        ("POST /subjects/s", &given, "'id':1"),
        ("POST /subjects/t/versions", &json(r#"{"type":"string","title":"t"}"#), "'id':2"),
        ("POST /subjects/t", &json(r#"{"title":"t","type":"string"}"#), "40403"),
    ]);
}

#[test]
fn the_mode_is_what_a_write_would_meet() {
    let mut log = Log::default();
    log.expect(&[
        ("PUT /mode/:.c:s", "{'mode':'READONLY'}", "READONLY"),
        ("PUT /mode/:.c:", "{'mode':'READONLY'}", "READONLY"),
        ("DELETE /mode/:.c:?recursive=true", "", "READONLY"),
        ("GET /mode/:.c:s?defaultToGlobal=true", "", "READWRITE"),
    ]);

    log.is_read_only = true;
    log.expect(&[("GET /mode", "", "READONLY"), ("GET /mode/s", "", "40409")]);
}

#[test]
fn a_foreign_log_is_strictest_until_a_level_is_set() {
    let mut log = Log::default();
    log.store.note_foreign();
    log.expect(&[
        ("GET /config", "", "FULL_TRANSITIVE"),
        ("POST /subjects/s/versions", INT, "'version':1"),
        ("POST /subjects/s/versions", LONG, "the previous registry stored no level"),
        ("PUT /config", "{'compatibility':'BACKWARD'}", "BACKWARD"),
        ("POST /subjects/s/versions", LONG, "'version':2"),
    ]);
}
