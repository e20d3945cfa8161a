"""Apache Kafka's own integration tests, against the Vltava binary.

The tests come from Kafka's published jars (`pom.xml`), and each starts a cluster of its own.
`java/Patcher.java` rewrites Kafka's two server classes so that they start the binary instead.
`classes.txt` lists the test classes, and `expected.txt` the cases that do not pass.
"""
