<configuration>
  <property><name>fs.contract.supports-strict-exceptions</name><value>false</value></property>
  <property><name>fs.contract.create-visibility-delayed</name><value>true</value></property>
  <property><name>fs.contract.supports-hflush</name><value>false</value></property>
  <property><name>fs.contract.supports-hsync</name><value>false</value></property>
  <property><name>fs.contract.supports-unbuffer</name><value>false</value></property>
  <property><name>fs.contract.test.random-seek-count</name><value>50</value></property>
</configuration>
