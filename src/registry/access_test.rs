//! Tests of what the ACLs of a topic allow in the registry.

use std::sync::Arc;

use serde_json::json;

use crate::{
    User,
    api_test::Log,
    base::{Principal, Uuid},
    metadata::{
        Delta, Image, Record,
        acls::{Acl, Operation, PatternKind, Permission, ResourceKind, ResourcePattern},
    },
    security::authorizer::Authorizer,
};

const DENIED: &str = "40301";

/// A user with Read on this topic alone.
fn reader_of(topic: &str) -> User {
    user_with(Operation::Read, PatternKind::Literal, &[(topic, Permission::Allow)])
}

fn user_with(operation: Operation, pattern: PatternKind, rules: &[(&str, Permission)]) -> User {
    let principal: Principal = "User:reader".parse().unwrap();
    let mut delta = Delta::new(&Image::default());
    for (id, &(topic, permission)) in (1..).zip(rules) {
        let acl = Acl {
            resource: ResourcePattern { kind: ResourceKind::Topic, pattern, name: topic.into() },
            principal: principal.clone(),
            host: "*".into(),
            operation,
            permission,
        };
        delta.replay(&Record::Acl { id: Uuid([id; 16]), acl: Arc::new(acl) }, 0).unwrap();
    }

    let acls = (Arc::new(Authorizer::new("", false)), delta.image().acls().clone());
    User { principal, acls: Some(acls), ..User::unrestricted() }
}

/// An Avro record with one field, whose type may be version 1 of the subject of that name.
fn record(name: &str, field: &str) -> String {
    let schema = json!({"type": "record", "name": name, "fields": [{"name": "f", "type": field}]});
    let is_named = field.contains('.');
    let reference = is_named.then(|| json!({"name": field, "subject": field, "version": 1}));
    json!({"schema": schema.to_string(), "references": Vec::from_iter(reference)}).to_string()
}

#[test]
fn a_reader_gets_the_versions_that_its_schemas_refer_to() {
    let mut log = Log::default();
    log.expect(&[
        ("POST /subjects/a.Country/versions", &record("a.Country", "int"), "'id':1"),
        ("POST /subjects/a.Address/versions", &record("a.Address", "a.Country"), "'id':2"),
        ("POST /subjects/orders-value/versions", &record("Order", "a.Address"), "'id':3"),
        ("POST /subjects/a.Country/versions", &record("a.Country", "long"), "'id':4"),
        ("POST /subjects/a.Secret/versions", &record("a.Secret", "int"), "'id':5"),
        ("DELETE /subjects/orders-value", "", "[1]"),
    ]);

    log.user = Some(reader_of("orders"));
    log.expect(&[
        ("GET /subjects/a.Address/versions/1?deleted=true", "", "'id':2"),
        ("GET /subjects/a.Country/versions/1", "", "'id':1"),
        ("GET /schemas/ids/1", "", "Country"),
        ("POST /subjects/a.Country", &record("a.Country", "int"), "'id':1"),
        ("POST /subjects/a.Address", &record("a.Address", "a.Country"), "'id':2"),
        // Only those versions, and only to read them.
        ("GET /subjects/a.Country/versions/latest", "", DENIED),
        ("GET /subjects/a.Country/versions/9", "", DENIED),
        ("POST /subjects/a.Country", &record("a.Country", "long"), DENIED),
        ("GET /schemas/ids/4", "", DENIED),
        ("GET /subjects/a.Country/versions/1/referencedby", "", DENIED),
        ("POST /subjects/a.Address/versions", &record("a.Address", "int"), DENIED),
        ("GET /subjects/a.Secret/versions/1", "", DENIED),
        ("GET /subjects/missing/versions/1", "", DENIED),
        ("POST /compatibility/subjects/orders-value/versions", &record("O", "a.Secret"), DENIED),
    ]);

    log.user = None;
    log.expect(&[("DELETE /subjects/orders-value?permanent=true", "", "[1]")]);
    log.user = Some(reader_of("orders"));
    log.expect(&[("GET /schemas/ids/2", "", DENIED)]);
}

#[test]
fn a_subject_follows_a_topic_only_with_its_own_record_name() {
    let titled = |title: &str| {
        json!({"schemaType": "JSON", "schema": json!({"title": title}).to_string()}).to_string()
    };
    let proto = "{'schemaType':'PROTOBUF','schema':'package p; message A { message B {} }'}";
    let mut log = Log::default();
    log.expect(&[
        ("POST /subjects/orders-shop.Order/versions", &record("shop.Order", "int"), "'id':1"),
        ("POST /subjects/orders-p.A.B/versions", proto, "'id':2"),
        ("POST /subjects/orders-eu-shop.Order/versions", &record("shop.Order", "long"), "'id':3"),
        ("POST /subjects/orders-eu-value/versions", &titled("eu-value"), "'id':4"),
        ("POST /subjects/orders-Other/versions", &titled("Order"), "'id':5"),
    ]);

    log.user = Some(reader_of("orders"));
    log.expect(&[
        ("GET /schemas/ids/1", "", "Order"),
        ("GET /subjects/orders-shop.Order/versions/latest", "", "'id':1"),
        ("GET /schemas/ids/2", "", "PROTOBUF"),
        ("GET /schemas/ids/3", "", DENIED),
        ("GET /subjects/orders-eu-value/versions/1", "", DENIED),
        ("GET /schemas/ids/4", "", DENIED),
        ("GET /schemas/ids/5", "", DENIED),
    ]);

    let rules = [("orders", Permission::Allow), ("orders-shop.Order", Permission::Deny)];
    log.user = Some(user_with(Operation::Read, PatternKind::Literal, &rules));
    log.expect(&[("GET /schemas/ids/1", "", DENIED), ("GET /schemas/ids/2", "", "PROTOBUF")]);
}

#[test]
fn the_contexts_that_a_tenant_has_emptied_count_against_their_limit() {
    let mut log = Log::default();
    log.user =
        Some(user_with(Operation::All, PatternKind::Prefixed, &[(":.bo", Permission::Allow)]));
    log.user_bytes_max = Some(8000);
    let subject = |n: usize| format!("/subjects/:.bo{n}{}:s", "x".repeat(900));

    for n in 0..4 {
        log.expect(&[
            (&format!("POST {}/versions", subject(n)), &record("R", "int"), "'id':1"),
            (&format!("DELETE {}", subject(n)), "", "[1]"),
            (&format!("DELETE {}?permanent=true", subject(n)), "", "[1]"),
        ]);
    }
    log.user_bytes_max = Some(6000);
    log.expect(&[(
        &format!("POST {}/versions", subject(4)),
        &record("R", "int"),
        "user.max.bytes",
    )]);
}
