//! Does a restore give records to anyone who could not read them?

use super::*;

const OPEN: &str = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\n\
                    super.users=User:ANONYMOUS\nallow.everyone.if.no.acl.found=true\n";

#[test]
fn a_copy_is_not_open_to_more_users_than_its_original() {
    let (cluster, bucket, _) = saved(OPEN, &[], 10);
    let node = cluster.node(1);
    let allow =
        |what: &str| tool(node, &format!("acls --add --operation Read --allow-principal {what}"));
    allow("User:alice --topic t").unwrap();
    allow("User:eve --topic tmp- --resource-pattern-type prefixed").unwrap();
    point(node);

    assert_fails(run(node, " --topic t --as x"), "it has no ACLs");
    assert_fails(run(node, " --topic t --as tmp-x"), "it has (principal=User:eve");
    allow("User:bob --topic x").unwrap();
    run(node, " --topic t --as x").unwrap();

    let staging = Cluster::of(1, &(bucket.settings() + READ_ONLY));
    assert_fails(run(staging.node(1), " --topic t --as t"), "would let everyone in");
    let other_risk = run(staging.node(1), " --topic t --as t --accept missing-records");
    assert_fails(other_risk, "--accept wider-access");
    let output = run(staging.node(1), " --topic t --as t --accept wider-access").unwrap();
    assert!(output.contains("would let everyone in"), "{output}");
}

#[test]
fn the_acls_in_the_point_count_for_a_topic_that_the_cluster_lacks() {
    let (cluster, bucket, _) = saved(OPEN, &[], 10);
    let node = cluster.node(1);
    let alice = "--operation Read --allow-principal User:alice --topic";
    tool(node, &format!("acls --add {alice} t")).unwrap();
    point(node);

    let staging = Cluster::of(1, &(bucket.settings() + READ_ONLY + OPEN));
    assert_fails(run(staging.node(1), " --topic t --as t"), "it has no ACLs");

    tool(node, "topics --delete --topic t").unwrap();
    tool(node, "acls --remove --force --topic t").unwrap();
    point(node);
    assert_fails(run(node, " --topic t --as x"), "it has no ACLs");
    assert_fails(run(staging.node(1), " --undelete t"), "it has no ACLs");

    tool(node, &format!("acls --add {alice} x")).unwrap();
    run(node, " --topic t --as x").unwrap();
    tool(staging.node(1), &format!("acls --add {alice} t")).unwrap();
    run(staging.node(1), " --undelete t").unwrap();
}

#[test]
fn a_denial_that_went_with_its_topic_still_counts() {
    let (cluster, _bucket, _) = saved(&OPEN.replace("found=true", "found=false"), &[], 10);
    let node = cluster.node(1);
    tool(node, "acls --add --operation Read --allow-principal User:* --topic *").unwrap();
    tool(node, "acls --add --operation Read --deny-principal User:eve --topic t").unwrap();
    point(node);
    tool(node, "topics --delete --topic t").unwrap();
    tool(node, "acls --remove --force --topic t").unwrap();

    assert_fails(run(node, " --topic t --as x"), "it lacks (principal=User:eve");
}

#[test]
fn the_acls_that_the_manual_names_are_enough() {
    let (cluster, _bucket, _) = saved(&OPEN.replace("User:ANONYMOUS", "User:admin"), &[], 10);
    let node = cluster.node(1);
    let allow = "acls --add --allow-principal User:ANONYMOUS --operation";
    tool(node, &format!("{allow} Describe --topic t --topic x")).unwrap();
    tool(node, &format!("{allow} Alter --operation ClusterAction --cluster")).unwrap();
    eventually("they apply", || tool(node, "configs --describe --broker 1").is_err());

    run(node, " --topic t --as x").unwrap();
}
