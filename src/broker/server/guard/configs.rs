//! Configuration: by the resource that it belongs to (`ConfigHelper`, `ConfigAdminManager`). Nothing of a
//! value is read, resolved or checked before.

use std::sync::Arc;

use super::{Access, Guarded, Verdict, mirror, partly, registry, take_denied};
use crate::{
    base::ErrorCode::{
        self, ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed,
    },
    config::mirror::ORIGIN,
    metadata::acls::Operation,
    server::context::Role,
    wire::api::configs::{
        AlterConfigsRequest, AlterConfigsResourceResponse, AlterConfigsResponse,
        DescribeConfigsRequest, DescribeConfigsResponse, DescribeConfigsResult,
        IncrementalAlterConfigsRequest, IncrementalAlterConfigsResponse,
    },
};

/// Kafka's numbers of resources that have configuration.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

/// The error if they may not; kinds of resources that nobody knows are the handler's to refuse.
fn rejection(access: &Access, operation: Operation, kind: i8, name: &str) -> Option<ErrorCode> {
    let by_cluster = match (kind, access.role) {
        (BROKER_LOGGER, Role::Controller) if operation == Operation::AlterConfigs => {
            Operation::ClusterAction
        }
        _ => operation,
    };
    let (allowed, code) = match kind {
        TOPIC => (access.topic(operation, name), TopicAuthorizationFailed),
        GROUP => (access.group(operation, name), GroupAuthorizationFailed),
        BROKER | BROKER_LOGGER | CLIENT_METRICS => {
            (access.cluster(by_cluster), ClusterAuthorizationFailed)
        }
        _ => return None,
    };
    (!allowed).then_some(code)
}

impl Guarded for DescribeConfigsRequest {
    fn guard(&mut self, access: &Arc<Access>) -> Verdict<DescribeConfigsResponse> {
        let mut codes = Vec::new();
        let denied = take_denied(&mut self.resources, |r| {
            let operation = Operation::DescribeConfigs;
            let code = rejection(access, operation, r.resource_type, &r.resource_name);
            codes.extend(code);
            code.is_none()
        });
        partly(denied, |reply: &mut DescribeConfigsResponse, denied| {
            reply.results.extend(denied.into_iter().zip(codes).map(|(resource, error_code)| {
                DescribeConfigsResult {
                    error_code,
                    error_message: None,
                    resource_type: resource.resource_type,
                    resource_name: resource.resource_name,
                    configs: Vec::new(),
                }
            }));
        })
    }
}

/// `AlterConfigOp.OpType.DELETE`.
const DELETE: i8 = 1;

macro_rules! altered {
    ($($request:ident => $response:ident, but $unknown:expr, |$e:ident| $deletes:expr;)*) => { $(
        impl Guarded for $request {
            fn guard(&mut self, access: &Arc<Access>) -> Verdict<$response> {
                let mut codes: Vec<(ErrorCode, Option<&str>)> = Vec::new();
                let denied = take_denied(&mut self.resources, |r| {
                    if $unknown == Some(r.resource_type) {
                        return true;
                    }
                    let operation = Operation::AlterConfigs;
                    let code = rejection(access, operation, r.resource_type, &r.resource_name);
                    let code = code.map(|code| (code, None)).or_else(|| {
                        let changes = r.configs.iter().map(|$e| {
                            ($e.name.as_str(), $e.value.as_deref().filter(|_| !$deletes))
                        });
                        // Tools send back what they read; the controller rejects any other origin.
                        let changes: Vec<_> =
                            changes.filter(|c| !matches!(*c, (ORIGIN, Some(_)))).collect();
                        if !access.may_protect(&r.resource_name, &changes) {
                            return Some((ClusterAuthorizationFailed, Some(registry::DENIED)));
                        }
                        let denied = (ClusterAuthorizationFailed, Some(mirror::DENIED));
                        (!access.may_change_mirror(&changes)).then_some(denied)
                    });
                    codes.extend(code);
                    code.is_none()
                });
                partly(denied, |reply: &mut $response, denied| {
                    let refused = denied.into_iter().zip(codes);
                    reply.responses.extend(refused.map(|(resource, (error_code, message))| {
                        AlterConfigsResourceResponse {
                            error_code,
                            error_message: message.map(str::to_owned),
                            resource_type: resource.resource_type,
                            resource_name: resource.resource_name,
                        }
                    }));
                })
            }
        }
    )* };
}

altered! {
    // It cannot change loggers, for any caller: the handler says so.
    AlterConfigsRequest => AlterConfigsResponse, but Some(BROKER_LOGGER), |e| e.value.is_none();
    IncrementalAlterConfigsRequest => IncrementalAlterConfigsResponse, but None,
        |e| e.config_operation == DELETE;
}
