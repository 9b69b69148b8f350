<!-- One build of all Java projects, in which the Spring examples get the starter from this checkout. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>io.github.walpost</groupId>
  <artifactId>all-java</artifactId>
  <version>1</version>
  <packaging>pom</packaging>
  <modules>
    <module>../clients/spring</module>
    <module>../docs/examples/java</module>
    <module>../docs/examples/java/spring</module>
    <module>../test/bench/testdata/spring</module>
  </modules>
</project>
