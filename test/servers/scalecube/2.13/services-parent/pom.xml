<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>io.scalecube</groupId>
  <artifactId>scalecube-services-parent</artifactId>
  <version>2.13.17</version>
  <packaging>pom</packaging>
</project>
