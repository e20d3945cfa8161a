//! DescribeAcls, CreateAcls, DeleteAcls. Uses `base`.
//!
//! Codes are those of `ResourceType`, `PatternType`, `AclOperation` and `AclPermissionType`.

use crate::base::ErrorCode;

messages! {
    /// Requests the ACLs that fit a filter. Key 29.
    request DescribeAclsRequest(DescribeAcls) => DescribeAclsResponse {
        resource_type_filter: i8;
        /// Null for any.
        resource_name_filter: Option<String>;
        pattern_type_filter: i8, default 3;
        /// Null for any.
        principal_filter: Option<String>;
        /// Null for any.
        host_filter: Option<String>;
        operation: i8;
        permission_type: i8;
    }

    /// The ACLs, by resource.
    response DescribeAclsResponse(DescribeAcls) {
        throttle_time_ms: i32;
        error_code: ErrorCode;
        error_message: Option<String>;
        resources: Vec<DescribeAclsResource>;
    }

    /// A resource that has ACLs.
    part DescribeAclsResource {
        resource_type: i8;
        resource_name: String;
        pattern_type: i8, default 3;
        acls: Vec<AclDescription>;
    }

    /// Who may, or may not, do what from where.
    part AclDescription {
        /// Such as `User:alice`.
        principal: String;
        host: String;
        operation: i8;
        permission_type: i8;
    }

    /// Adds ACLs. Key 30.
    request CreateAclsRequest(CreateAcls) => CreateAclsResponse {
        creations: Vec<AclCreation>;
    }

    /// A new ACL.
    part AclCreation {
        resource_type: i8;
        resource_name: String;
        resource_pattern_type: i8, default 3;
        /// Such as `User:alice`.
        principal: String;
        host: String;
        operation: i8;
        permission_type: i8;
    }

    /// What became of each, in the order of the request.
    response CreateAclsResponse(CreateAcls) {
        throttle_time_ms: i32;
        results: Vec<AclCreationResult>;
    }

    /// What became of one.
    part AclCreationResult {
        error_code: ErrorCode;
        error_message: Option<String>;
    }

    /// Removes the ACLs that fit filters. Key 31.
    request DeleteAclsRequest(DeleteAcls) => DeleteAclsResponse {
        filters: Vec<DeleteAclsFilter>;
    }

    /// Which ACLs to remove.
    part DeleteAclsFilter {
        resource_type_filter: i8;
        /// Null for any.
        resource_name_filter: Option<String>;
        pattern_type_filter: i8, default 3;
        /// Null for any.
        principal_filter: Option<String>;
        /// Null for any.
        host_filter: Option<String>;
        operation: i8;
        permission_type: i8;
    }

    /// What each filter removed, in the order of the request.
    response DeleteAclsResponse(DeleteAcls) {
        throttle_time_ms: i32;
        filter_results: Vec<DeleteAclsFilterResult>;
    }

    /// What one filter removed.
    part DeleteAclsFilterResult {
        error_code: ErrorCode;
        error_message: Option<String>;
        matching_acls: Vec<DeleteAclsMatchingAcl>;
    }

    /// An ACL that fitted, and whether it is gone.
    part DeleteAclsMatchingAcl {
        error_code: ErrorCode;
        error_message: Option<String>;
        resource_type: i8;
        resource_name: String;
        pattern_type: i8, default 3;
        principal: String;
        host: String;
        operation: i8;
        permission_type: i8;
    }
}
