<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>scalebus</groupId>
  <artifactId>rsocket</artifactId>
  <version>1</version>
  <dependencies>
    <dependency>
      <groupId>io.rsocket</groupId>
      <artifactId>rsocket-transport-netty</artifactId>
      <version>1.1.5</version>
    </dependency>
  </dependencies>
</project>
