"""The CPU of a broker, path by path, for tests/bench/paths.

| module | job |
|---|---|
| `rows` | the list of paths |
| `reads`, `writes`, `groups`, `connections`, `background` | the paths |
| `server`, `records` | what they share: topics, the CPU meter, batches, and checked reads |
| `runner`, `report` | the warm-up and the alternating runs; the table |

A path is an asynchronous generator. It prepares a server, and then yields the `Cost` of one run after the other.
It checks a run's work before it yields, because an error response is cheaper than the work.

| paths | work | check |
|---|---|---|
| `read-1`, `read-100` | a consumer reads 200 MB that nobody has read for seconds | offsets, and each response's last batch |
| `reread-1`, `reread-100` | it reads the same 10 MB repeatedly | the same |
| `read-cold` | as `read-100`, but evicted from the page cache | offsets, and bytes from the disk |
| `read-tls` | as `read-100`, but over TLS | offsets |
| `read-committed` | as `read-100`, but a fifth of the transactions are aborted | offsets, and the aborted transactions |
| `produce-CODEC`, `recompress` | batches of 100 records | end offsets, and the stored codec |
| `transactions` | one record for each partition, and a commit | a `read_committed` consumer gets all |
| `commits`, `groups` | offset commits; 50 groups that follow a producer and commit | fetched and committed offsets |
| `share` | a share group accepts a backlog of 100 MB | each record is delivered once |
| `connect`, `connect-tls`, `connect-scram` | new connections: plain, a full handshake (P-256), SCRAM-SHA-256 | error codes |
| `metadata` | Metadata of 2,000 partitions | the size of each response |
| `compaction` | one partition with 500,000 keys, half of them written twice | the number of remaining records |
| `recovery` | a start after 200 MB and `kill -9`, until each partition takes a write | all records are read back |
| `replicated` | three nodes, batches of 500 KB, `acks=all` | the size of each replica |
| `rebuild-1`, `rebuild-100` | three nodes; 200 MB are assigned a second replica | the ISR, and equal segments |

Requests come in a closed loop, without fetch sessions. Topics have 10 partitions, and values are about 150 B of JSON.
The brokers stay up and alternate in six runs of about a second or less. The table has medians, and the range of the ratios.
CPU is that of the brokers' processes, including idle work and Vltava's spin wait, but not the kernel's writeback.

Kafka is warmed up for each path. A run counts only if its compiler threads used under 15 % as much CPU as the rest.
A figure in brackets does not count: Kafka did not become steady, or at most half of its runs count.
That always applies to `recovery`, which starts a new JVM.

Paths send encoded requests. A real client batches more for a slower broker, so the brokers would not get the same work.
"""
