//! DescribeAcls, CreateAcls, DeleteAcls (`AclApis`).

use super::{TIMEOUT_MS, each};
use crate::{
    base::ErrorCode,
    metadata::acls::AclFilter,
    pb::controller::{self as pb, submit_reply::Reply, submit_request::Command},
    server::{
        context::{Admin, Caller},
        forward::{Failure, code},
    },
    wire::api::acls::{
        AclCreationResult, AclDescription, CreateAclsRequest, CreateAclsResponse,
        DeleteAclsFilterResult, DeleteAclsMatchingAcl, DeleteAclsRequest, DeleteAclsResponse,
        DescribeAclsRequest, DescribeAclsResource, DescribeAclsResponse,
    },
};

const NO_AUTHORIZER: &str = "No Authorizer is configured.";

fn is_off(node: &dyn Admin) -> bool {
    node.settings().security.authorizer_class.is_empty()
}

/// DescribeAcls.
pub(crate) fn describe_acls(
    node: &dyn Admin,
    _: &Caller,
    r: DescribeAclsRequest,
) -> DescribeAclsResponse {
    let refused = |error_code, text: &str| DescribeAclsResponse {
        error_code,
        error_message: Some(text.to_owned()),
        ..Default::default()
    };
    if is_off(node) {
        return refused(ErrorCode::SecurityDisabled, NO_AUTHORIZER);
    }
    let codes = [r.resource_type_filter, r.pattern_type_filter, r.operation, r.permission_type];
    let [kind, pattern, operation, permission] = codes.map(i32::from);
    let names = (
        r.resource_name_filter.as_deref(),
        r.principal_filter.as_deref(),
        r.host_filter.as_deref(),
    );
    let filter = match AclFilter::new((kind, pattern, operation, permission), names) {
        Ok(filter) => filter,
        Err(why) => return refused(ErrorCode::InvalidRequest, why),
    };
    let image = node.image();
    let mut resources: Vec<DescribeAclsResource> = Vec::new();
    for (_, acl) in image.acls().matching(&filter) {
        let at = &acl.resource;
        let entry = AclDescription {
            principal: acl.principal.to_string(),
            host: acl.host.to_string(),
            operation: acl.operation.code(),
            permission_type: acl.permission.code(),
        };
        let (kind, pattern) = (at.kind.code(), at.pattern.code());
        let same = |r: &&mut DescribeAclsResource| {
            (r.resource_type, r.pattern_type) == (kind, pattern) && *r.resource_name == *at.name
        };
        match resources.last_mut().filter(same) {
            Some(last) => last.acls.push(entry),
            None => resources.push(DescribeAclsResource {
                resource_type: kind,
                resource_name: at.name.to_string(),
                pattern_type: pattern,
                acls: vec![entry],
            }),
        }
    }
    DescribeAclsResponse { resources, ..Default::default() }
}

/// CreateAcls.
pub(crate) async fn create_acls(
    node: &dyn Admin,
    _: &Caller,
    request: CreateAclsRequest,
) -> CreateAclsResponse {
    let count = request.creations.len();
    let results = if is_off(node) {
        vec![(ErrorCode::SecurityDisabled, Some(NO_AUTHORIZER.to_owned())); count]
    } else {
        let acls = request.creations.into_iter().map(|c| pb::Acl {
            resource_type: c.resource_type.into(),
            resource_name: c.resource_name,
            pattern_type: c.resource_pattern_type.into(),
            principal: c.principal,
            host: c.host,
            operation: c.operation.into(),
            permission_type: c.permission_type.into(),
        });
        each(node, Command::CreateAcls(pb::CreateAcls { acls: acls.collect() }), count).await
    };
    let results = results.into_iter();
    let results = results
        .map(|(error_code, error_message)| AclCreationResult { error_code, error_message })
        .collect();
    CreateAclsResponse { throttle_time_ms: 0, results }
}

/// DeleteAcls.
pub(crate) async fn delete_acls(
    node: &dyn Admin,
    _: &Caller,
    request: DeleteAclsRequest,
) -> DeleteAclsResponse {
    let count = request.filters.len();
    let done = if is_off(node) {
        Err(Failure::new(ErrorCode::SecurityDisabled, NO_AUTHORIZER))
    } else {
        let filters = request.filters.into_iter().map(|f| pb::AclFilter {
            resource_type: f.resource_type_filter.into(),
            resource_name: f.resource_name_filter,
            pattern_type: f.pattern_type_filter.into(),
            principal: f.principal_filter,
            host: f.host_filter,
            operation: f.operation.into(),
            permission_type: f.permission_type.into(),
        });
        let command = Command::DeleteAcls(pb::DeleteAcls { filters: filters.collect() });
        node.submit(command, TIMEOUT_MS).await
    };
    let filter_results = match done {
        Ok(Reply::DeleteAcls(reply)) => reply.results.into_iter().map(deleted).collect(),
        other => {
            let Failure { code: error_code, message: error_message } = Failure::of(other);
            let matching_acls = Vec::new();
            vec![DeleteAclsFilterResult { error_code, error_message, matching_acls }; count]
        }
    };
    DeleteAclsResponse { throttle_time_ms: 0, filter_results }
}

fn deleted(found: pb::DeletedAcls) -> DeleteAclsFilterResult {
    let small = |number: i32| i8::try_from(number).unwrap_or(0);
    let acls = found.acls.into_iter().map(|acl| DeleteAclsMatchingAcl {
        error_code: ErrorCode::None,
        error_message: None,
        resource_type: small(acl.resource_type),
        resource_name: acl.resource_name,
        pattern_type: small(acl.pattern_type),
        principal: acl.principal,
        host: acl.host,
        operation: small(acl.operation),
        permission_type: small(acl.permission_type),
    });
    DeleteAclsFilterResult {
        error_code: code(found.error),
        error_message: found.error_message,
        matching_acls: acls.collect(),
    }
}
