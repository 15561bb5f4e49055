<?xml version="1.0" encoding="UTF-8"?>
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>scalebus</groupId>
  <artifactId>rocketmq-stand-in</artifactId>
  <version>1</version>
  <dependencies>
    <!-- It brings Apache's network layer and message store. -->
    <dependency>
      <groupId>org.apache.rocketmq</groupId>
      <artifactId>rocketmq-tiered-store</artifactId>
      <version>5.5.1</version>
    </dependency>
  </dependencies>
</project>
