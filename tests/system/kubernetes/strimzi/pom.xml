<?xml version="1.0" encoding="UTF-8"?>
<!-- Strimzi's Secret provider, with which Apache Kafka reads the same file as Vltava. Maven only copies it. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>vltava</groupId><artifactId>strimzi-provider</artifactId>
  <version>1</version><packaging>pom</packaging>
  <dependencies>
    <dependency>
      <groupId>io.strimzi</groupId><artifactId>kafka-kubernetes-config-provider</artifactId>
      <version>1.2.2</version>
    </dependency>
  </dependencies>
</project>
