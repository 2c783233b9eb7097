<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0"
         xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 http://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>

  <parent>
    <groupId>io.github.kindred-db</groupId>
    <artifactId>kindred-db-parent</artifactId>
    <version>0.9.0</version>
  </parent>

  <artifactId>kindred-db-examples</artifactId>
  <name>Kindred examples</name>
  <description>Small programs that use the client; a test runs each against a real cluster.</description>

  <properties>
    <maven.install.skip>true</maven.install.skip>
    <maven.deploy.skip>true</maven.deploy.skip>
  </properties>

  <dependencies>
    <dependency>
      <groupId>io.github.kindred-db</groupId>
      <artifactId>kindred-db-client</artifactId>
    </dependency>
    <dependency>
      <groupId>io.github.kindred-db</groupId>
      <artifactId>kindred-db-testing</artifactId>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>org.junit.jupiter</groupId>
      <artifactId>junit-jupiter</artifactId>
      <scope>test</scope>
    </dependency>
  </dependencies>
</project>
