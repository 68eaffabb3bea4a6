<?xml version="1.0" encoding="UTF-8"?>
<!-- Resolves the Java clients and the formatter. The test programs run as single source files. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>stele</groupId>
  <artifactId>client-tests</artifactId>
  <version>0</version>

  <dependencies>
    <dependency>
      <groupId>com.google.cloud</groupId>
      <artifactId>google-cloud-bigtable</artifactId>
      <version>2.84.0</version>
    </dependency>
    <dependency>
      <groupId>org.postgresql</groupId>
      <artifactId>postgresql</artifactId>
      <version>42.7.15</version>
    </dependency>
    <dependency>
      <groupId>org.apache.arrow</groupId>
      <artifactId>flight-sql-jdbc-driver</artifactId>
      <version>19.0.0</version>
    </dependency>
  </dependencies>

  <properties>
    <artifact>com.google.googlejavaformat:google-java-format:2.0.0:jar:all-deps</artifact>
    <mdep.stripVersion>true</mdep.stripVersion>
    <mdep.outputFile>classpath</mdep.outputFile>
  </properties>

  <build>
    <plugins>
      <plugin>
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.11.0</version>
      </plugin>
    </plugins>
  </build>
</project>
