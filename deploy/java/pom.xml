<?xml version="1.0" encoding="UTF-8"?>
<!-- The Java test kit. `cargo xtask jar` builds the same jar without Maven. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>keepright</groupId>
  <artifactId>keepright-testing</artifactId>
  <version>0.1.0</version>
  <description>A ZooKeeper-compatible server for tests, with fault injection</description>
  <licenses>
    <license><name>MIT</name></license>
    <license><name>Apache-2.0</name></license>
  </licenses>

  <properties>
    <maven.compiler.release>8</maven.compiler.release>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <!-- The location of the program that the jar contains. -->
    <program.directory>${project.basedir}/../../target/release</program.directory>
    <program.name>keepright</program.name>
  </properties>

  <!-- The tested application chooses its own versions of both libraries. -->
  <dependencies>
    <dependency>
      <groupId>org.junit.jupiter</groupId>
      <artifactId>junit-jupiter-api</artifactId>
      <version>5.9.2</version>
      <scope>provided</scope>
    </dependency>
    <dependency>
      <groupId>org.apache.zookeeper</groupId>
      <artifactId>zookeeper</artifactId>
      <version>3.8.0</version>
      <scope>provided</scope>
      <exclusions>
        <exclusion><groupId>*</groupId><artifactId>*</artifactId></exclusion>
      </exclusions>
    </dependency>
  </dependencies>

  <build>
    <resources>
      <resource>
        <directory>${program.directory}</directory>
        <includes><include>${program.name}</include></includes>
        <targetPath>keepright/${os.name}-${os.arch}</targetPath>
      </resource>
      <resource>
        <directory>../..</directory>
        <includes><include>LICENSE-*</include></includes>
        <targetPath>META-INF</targetPath>
      </resource>
    </resources>
    <!-- Debian 12 has these versions, so the build also works with its offline repository. -->
    <plugins>
      <plugin><artifactId>maven-resources-plugin</artifactId><version>3.3.0</version></plugin>
      <plugin><artifactId>maven-compiler-plugin</artifactId><version>3.10.1</version></plugin>
      <plugin><artifactId>maven-jar-plugin</artifactId><version>3.3.0</version></plugin>
      <plugin><artifactId>maven-install-plugin</artifactId><version>3.1.0</version></plugin>
      <!-- This plugin is disabled, because the tests are in tests/system/book. -->
      <plugin>
        <artifactId>maven-surefire-plugin</artifactId>
        <version>2.22.2</version>
        <executions><execution><id>default-test</id><phase>none</phase></execution></executions>
      </plugin>
      <plugin>
        <artifactId>maven-enforcer-plugin</artifactId>
        <version>3.1.0</version>
        <executions>
          <execution>
            <goals><goal>enforce</goal></goals>
            <configuration>
              <rules>
                <requireFilesExist>
                  <message>Build the program first: cargo build --release -p keepright</message>
                  <files><file>${program.directory}/${program.name}</file></files>
                </requireFilesExist>
              </rules>
            </configuration>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>

  <profiles>
    <profile>
      <id>windows</id>
      <activation><os><family>windows</family></os></activation>
      <properties><program.name>keepright.exe</program.name></properties>
    </profile>
  </profiles>
</project>
