<?xml version="1.0" encoding="UTF-8"?>
<!-- Resolves two class paths. The server and the driver need different versions of the same libraries. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>stele</groupId>
  <artifactId>cassandra-comparison</artifactId>
  <version>0</version>
  <profiles>
    <profile>
      <id>server</id>
      <dependencies>
        <dependency>
          <groupId>org.apache.cassandra</groupId>
          <artifactId>cassandra-all</artifactId>
          <version>5.0.9</version>
        </dependency>
      </dependencies>
    </profile>
    <profile>
      <id>client</id>
      <dependencies>
        <dependency>
          <groupId>org.apache.cassandra</groupId>
          <artifactId>java-driver-core</artifactId>
          <version>4.19.4</version>
        </dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
