package shim;

import java.io.IOException;
import java.util.*;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.server.authorizer.*;
import org.apache.kafka.server.authorizer.AclDeleteResult.AclBindingDeleteResult;

/** A server's Authorizer, as far as tests use it to list, create and delete ACLs. */
record FakeAuthorizer(NodeProcess node) implements Fake {
    static Optional<Authorizer> of(NodeProcess node) {
        if (!node.hasAuthorizer()) return Optional.empty();
        return Optional.of(new FakeAuthorizer(node).as(Authorizer.class));
    }

    @Override
    @SuppressWarnings("unchecked")
    public Object call(String method, Object[] args) throws IOException {
        return switch (method) {
            case "acls" -> describe((AclBindingFilter) args[0]);
            case "createAcls" -> create((List<AclBinding>) args[1]);
            case "deleteAcls" -> delete((List<AclBindingFilter>) args[1]);
            default -> UNSUPPORTED;
        };
    }

    private List<AclBinding> describe(AclBindingFilter filter) throws IOException {
        DescribeAclsResponse response =
            node.anyBroker().send(new DescribeAclsRequest.Builder(filter));
        return DescribeAclsResponse.aclBindings(response.acls());
    }

    private List<?> create(List<AclBinding> acls) throws IOException {
        var request = new CreateAclsRequestData()
            .setCreations(acls.stream().map(CreateAclsRequest::aclCreation).toList());
        CreateAclsResponse response = node.anyBroker().send(new CreateAclsRequest.Builder(request));
        return response.results().stream()
            .map(result -> result.errorCode() == 0 ? AclCreateResult.SUCCESS : new AclCreateResult(
                Errors.forCode(result.errorCode()).exception(result.errorMessage())))
            .map(CompletableFuture::completedFuture)
            .toList();
    }

    private List<?> delete(List<AclBindingFilter> filters) throws IOException {
        var request = new DeleteAclsRequestData()
            .setFilters(filters.stream().map(DeleteAclsRequest::deleteAclsFilter).toList());
        DeleteAclsResponse response = node.anyBroker().send(new DeleteAclsRequest.Builder(request));
        return response.filterResults().stream()
            .map(result -> new AclDeleteResult(result.matchingAcls().stream()
                .map(DeleteAclsResponse::aclBinding).map(AclBindingDeleteResult::new).toList()))
            .map(CompletableFuture::completedFuture)
            .toList();
    }
}
